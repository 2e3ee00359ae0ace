# Slow workers on default settings, in a seeded order. Each writes a row for each of its jobs and answers without `strict`,
# often after its lease has expired, and sometimes rolls back. In the end each job has exactly one row, and a standby agrees.
#
# QLOG_SEED replays the choices of a run.

use strict;
use warnings;

use QlogLine;
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} || 1;
srand($seed);
note "seed $seed";

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my $standby = QlogLine::standby('standby', $node);
$node->sql(q{create table paid (job int); select queue_create('q')});

my (@sessions, @held, %seen);
my $jobs = 0;

sub pick { my (@choices) = @_; return $choices[ rand @choices ] }
sub connect_all { return @sessions = map { QlogWire->to($node) } 1 .. 3 }

sub push_jobs
{
	pick(@sessions)->value(sprintf(q{select queue_push('q', '%d', %s)}, ++$jobs, pick('null', 'null', q{'a'}, q{'b'}))) foreach 0 .. rand 4;
	return;
}

sub pop_jobs
{
	my $rows = pick(@sessions)->query(q{select lease_id, message_id, payload from queue_pop('q', } . pick(1, 1, 3, 6) . ')')->{rows};

	push @held, { lease => $rows->[0][0], jobs => $rows } if @{ $rows // [] };
	return;
}

sub expire
{
	my $worker = pick(@held) // return;

	$sessions[0]->value("select queue_renew($worker->{lease}, '1 ms')");
	1 while $sessions[0]->value("select count(*) from qlog_leases where lease_id = $worker->{lease}");
	return $worker->{is_late} = 1;
}

sub take_away
{
	my $worker = pick(@held) // return;

	return $node->sql("set application_name = operator; select queue_release($worker->{lease})");
}

# A worker finishes one of its jobs, or all that are left. After a rollback it tries again later.
sub finish
{
	my $worker = pick(@held) // return;
	my $db = pick(@sessions);
	my @done = rand() < 0.4 ? $worker->{jobs}[0] : @{ $worker->{jobs} };
	my $is_whole = @done == @{ $worker->{jobs} } && !$worker->{has_answered} && rand() < 0.7;
	my $ids = $is_whole ? '' : sprintf(", '{%s}'", join ',', map { $_->[1] } @done);
	my $rows = join ', ', map { "($_->[2])" } @done;

	$db->value("begin; insert into paid values $rows; select " . pick(('queue_ack') x 5, 'queue_reject') . "($worker->{lease}$ids)");
	return $db->value('rollback') if rand() < 0.15;
	$seen{ ($worker->{is_late} ? 'late ' : '') . ($db->query('commit')->{error} // 'commit') }++;
	$worker->{has_answered} = 1;
	splice @{ $worker->{jobs} }, 0, scalar @done;
	return @held = grep { @{ $_->{jobs} } } @held;
}

connect_all();
foreach my $step (1 .. 1200)
{
	pick((\&push_jobs) x 5, (\&pop_jobs) x 14, (\&expire) x 8, (\&finish) x 20, \&take_away)->();
	next if $step != 600;

	# A worker whose pop the crash has undone goes on with a lease that the server does not know.
	$node->stop('immediate');
	$node->start;
	connect_all();
}
note join ', ', map { "$_: $seen{$_}" } sort keys %seen;
cmp_ok($seen{$_} // 0, '>=', 10, "the run has many a $_") foreach 'commit', 'late commit', 'late QL001';

# A quick worker does the rest, without waiting for the delays of the retries.
$node->sql(q{select count(queue_release(lease_id)) from qlog_leases; update qlog_messages set visible_at = now() where state = 'delayed'});
while ($sessions[0]->value(q{select count(*) from qlog_messages where state <> 'dead'}))
{
	$sessions[0]->value(q{insert into paid select payload::text::int from queue_pop('q', 100, auto_ack => true)});
}
is($node->sql('select count(*), count(distinct job) from paid'), "$jobs|$jobs", 'each job has one row');

my $digest = q{select digest from qlog_state_digest('q')};
ok($standby->poll_sql($digest, $node->sql($digest)), 'the standby has the same state');

done_testing();
