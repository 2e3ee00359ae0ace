# Many transactions answer one lease at once. Some commit, some roll back or are killed, and a twin table must agree with the queue:
# on the primary, after a crash, on a standby and after its promotion. QLOG_SEED changes the fates, QLOG_ROUNDS their number.

use strict;
use warnings;

use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use QlogSize;
use Test::More;

my $rounds = $ENV{QLOG_ROUNDS} // sized(2, 3);
my $seed = ($ENV{QLOG_SEED} // 1) eq 'draw' ? int rand 1e6 : $ENV{QLOG_SEED} // 1;
note "seed $seed";
srand $seed;

my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ 'synchronous_commit = local', "synchronous_standby_names = 'nobody'", 'max_connections = 30', 'autovacuum = off' ]);
$node->sql('create table pushed(n int); create table done(n int)');
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

my $main = QlogWire->to($node);
my ($q, $lease, %id);
my $last = 0;

sub await { my ($sql) = @_; $node->wait_until(sub { $main->value($sql) eq 't' }, $sql); return }

# Send a statement in a new session, and return the session once it waits in this event.
sub waits_in
{
	my ($event, $sql) = @_;
	my $session = QlogWire->to($node);

	$session->send_query($sql);
	await("select wait_event is not distinct from '$event' from pg_stat_activity where pid = " . $session->pid);
	return $session;
}

sub signal { my ($how, $session) = @_; $main->value("select pg_${how}_backend(" . $session->pid . ')'); return $session->result }

# While this session waits for a standby, a transaction with NOTIFY stops just before its commit record. Its answers are pinned by then.
sub close_gate { return waits_in('SyncRep', 'set synchronous_commit = on; insert into done values (null); notify gate') }

sub job { my ($n, $answer) = @_; return "insert into done values ($n); select queue_" . ($answer // 'ack') . "($lease, '{$id{$n}}')" }
sub stopped { my ($sql) = @_; return waits_in('object', "$sql; notify gate") }

# Push twelve messages to a new queue, lease them, and return their numbers.
sub lease_twelve
{
	my ($key) = @_;
	my @numbers = $last + 1 .. $last + 12;

	$last += 12;
	$q = "q$last";
	$main->value(qq{select queue_create('$q', '{"lease": "1 h", "retry_delay": "0 s"}')});
	$main->value("insert into pushed select generate_series($numbers[0], $last);
		select count(queue_push('$q', to_json(n), $key)) from generate_series($numbers[0], $last) n");
	my $rows = $main->query("select payload, message_id, lease_id from queue_pop('$q', 12)")->{rows};
	%id = map { @$_[ 0, 1 ] } @$rows;
	$lease = $rows->[0][2];
	return @numbers;
}

# Each number is done or still has its message, and never both.
sub twins_agree
{
	my ($server, $name) = @_;
	my $there = q{select n from done where n is not null union all select payload::text::int from qlog_messages where state <> 'dead'};

	return is($server->sql("(table pushed except all ($there)) union all (($there) except all table pushed)"), '', $name);
}

foreach my $round (1 .. $rounds)
{
	my @numbers = shuffle lease_twelve($round % 2 ? 'null' : "'key'");
	my $gate = close_gate();
	my %jobs = map { $_ => stopped(job($_, rand() < 0.25 ? 'reject' : 'ack')) } @numbers[ 0 .. 7 ];
	my %rivals = map { $_ => waits_in('virtualxid', job($_)) } @numbers[ 0 .. 2 ];
	my %outcome;

	is($main->value(job($numbers[8])), 1, "round $round: a ninth job commits beside eight others on the lease");
	is($main->value("select queue_renew($lease) > now()"), 't', "round $round: and so does a renewal");
	is_deeply([ map { $main->value('select (pg_blocking_pids(' . $rivals{$_}->pid . '))[1]') } @numbers[ 0 .. 2 ] ],
		[ map { $jobs{$_}->pid } @numbers[ 0 .. 2 ] ], "round $round: a second answer to a message waits for the first");
	foreach my $n (shuffle @numbers[ 0, 1 + int rand 2, 3 .. 5 ])
	{
		signal(rand() < 0.5 ? 'cancel' : 'terminate', delete $jobs{$n});
		$outcome{$n} = delete($rivals{$n})->result->{error} // 'commits' if $rivals{$n};
		$main->value('select qlog_checkpoint()') if rand() < 0.4;
	}
	is_deeply([ values %outcome ], [ ('commits') x 2 ], "round $round: it commits once the first has rolled back");
	if ($round % 3 == 0)
	{
		$node->kill9_everything;
		$node->start;
		$main = QlogWire->to($node);
	}
	else
	{
		signal('cancel', $gate);
		is_deeply([ map { $_->result->{error} } values %jobs ], [ (undef) x 3 ], "round $round: the remaining jobs commit");
		is_deeply([ map { $_->result->{error} } values %rivals ], ['40001'], "round $round: and then the second answer fails");
	}
	twins_agree($node, "round $round: rows and messages agree");
	is($main->query(job($numbers[8]))->{error}, 'QL002', "round $round: a repeated job is recognized");
	is($main->value("select queue_release($lease)"), $round % 3 == 0 ? 9 : 6, "round $round: the others are still leased");
	$node->wait_for_catchup($standby);
	twins_agree($standby, "round $round: the standby agrees");
}

# A nack, a delete and the lease's time are held up by the pinned message alone.
my @n = lease_twelve('null');
my $gate = close_gate();
my $job = stopped(job($n[5]));
is($main->value("select queue_nack($lease, '{$id{$n[0]}}', '1 h')"), 1, 'a nack of another message does not wait');
is($main->value("select count(*) from (select from qlog_messages where queue = '$q' for update skip locked) s"), 11, 'SKIP LOCKED skips only the pinned message');
is($main->query("set local lock_timeout = 10; " . job($n[5]))->{error}, '55P03', 'lock_timeout ends the wait for a pin');
my $delete = waits_in('virtualxid', "delete from qlog_messages where queue = '$q' and message_id = '$id{$n[5]}'");
$main->value(qq{select queue_push('later', '0')});
$main->value("select queue_renew($lease, '1 ms')");
$main->value(q{select count(*) from queue_pop('later', lease => '2 ms')});
await(q{select count(*) = 0 from qlog_leases where queue = 'later'});
is($main->value("select count(*) from qlog_leases where lease_id = $lease"), 1, 'a lease with a pin outlives its time');
signal('cancel', $gate);
is($job->result->{error}, undef, 'so the job commits');
is($delete->result->{tag}, 'DELETE 0', 'and a delete that has waited finds nothing');
await("select count(*) = 0 from qlog_leases where lease_id = $lease");
$main->value(q{select queue_drop('later')});
twins_agree($node, 'then the rest of the lease expires');

# A pin lasts until qlog's callback of the commit. PostgreSQL has cleared the usual copy of the transaction's virtual
# id by then. A job is stopped in that callback, and a nack of its message must still find a transaction to wait for.
subtest 'a pin can be waited for after the commit record' => sub {
	my ($n) = lease_twelve('null');
	my $committer = $node->stop_at('commit-event-before-settle', job($n));
	is($main->value("select count(*) from done where n = $n"), 1, 'PostgreSQL has committed the job');

	my $nack = QlogWire->to($node);
	my $blockers = 'pg_blocking_pids(' . $nack->pid . ')';
	my $awaited = "select query from pg_stat_activity where pid = any ($blockers)";
	$nack->send_query("select queue_nack($lease, '{$id{$n}}')");
	$node->wait_until(sub { !$nack->busy || $main->value($awaited) }, 'the nack to wait or to end');
	is($main->value($awaited), job($n), 'a nack waits for that job');

	append_to_file($node->data_dir . '/pgsql_tmp.qlog_step', '');
	$committer->finish;
	is_deeply($nack->result->{rows}, [ [0] ], 'and then finds nothing to give back');
	is($main->value("select queue_release($lease)"), 11, 'the other messages are still leased');
	$nack->close;
};

# A key's order holds.
@n = lease_twelve("'key'");
$gate = close_gate();
$job = stopped(job($n[5]));
is($main->value("select queue_release($lease, '{$id{$n[6]}}')"), 6, 'the messages of a key behind a pinned one are given back at once');
my $release = waits_in('virtualxid', "select queue_release($lease, '{$id{$n[2]}}')");
is($main->value("select count(*) from queue_pop('$q')"), 0, 'an earlier one waits, and nothing of the key is delivered meanwhile');
signal('cancel', $job);
is($release->result->{rows}[0][0], 4, 'after the rollback it takes that message along');
$main->value(job($_)) foreach @n[ 1, 0 ];
my $rows = $main->query("select payload, lease_id from queue_pop('$q', 12)")->{rows};
is_deeply([ map { $_->[0] } @$rows ], [ @n[ 2 .. 11 ] ], 'and the key goes on in its order');

# The standby is promoted while jobs are undecided.
$lease = $rows->[0][1];
my @jobs = map { stopped(job($_)) } @n[ 2 .. 5 ];
signal('cancel', $jobs[1]);
$main->value(job($_)) foreach @n[ 3, 6 ];
$node->wait_for_catchup($standby);
$node->kill9_everything;
$standby->promote;
twins_agree($standby, 'a promoted standby agrees');
is($standby->sql("select queue_ack($lease)"), 8, 'and has no pin left');
$standby->stop;

done_testing();
