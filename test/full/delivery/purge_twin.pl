# Purges and seeks to the end run beside producers, leases and delays, and leave what a DELETE leaves in a table.
# The server is killed before and during their COMMITs, and a standby must show the same jobs. QLOG_SEED chooses the run.
#
# The table `jobs` has a row for each job and group, which only a purge or a seek deletes. The states are in a table of their own,
# so that consumers do not wait for the DELETE's locks.

use strict;
use warnings;

use IPC::Run;
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // 1;
srand $seed;
note "seed $seed";

my $node = QlogNode->new('main');
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', 'fsync = off');
$node->start;
$node->sql(q{create extension if not exists qlog;
	select queue_create('q'), queue_subscribe('q', 'second');
	create table jobs (grp text, id int, key text);
	create table states (grp text, id int, state text)});
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

my @groups = ('', 'second');
my @keys = ('', '', 'a', 'b', 'c');
my ($admin, $db) = map { QlogWire->to($node) } 1, 2;
my $last_id = 0;
my %leases;    # by group and id
my %doomed;    # the rows that the open transaction has deleted, and by which call

sub pick { return $_[ rand @_ ] }
sub rows { my $result = $_[0]->query($_[1]); die "$_[1]: $result->{message}" if $result->{error}; return @{ $result->{rows} } }
sub set_state { return "update states set state = '$_[2]' where grp = '$_[0]' and id = $_[1]" }

sub push_job
{
	my ($id, $key, $is_delayed) = (++$last_id, pick(@keys), rand() < 0.2);
	my ($state, $delay) = $is_delayed ? ('delayed', q{, delay => '1 h'}) : ('ready', '');

	# The rows come first and alone, so that the push is queue-only at times.
	$db->value("insert into jobs select g, $id, '$key' from unnest('{\"\", second}'::text[]) g;
		insert into states select g, $id, '$state' from unnest('{\"\", second}'::text[]) g");
	return $db->value("select queue_push('q', '$id', '$key'$delay)" . (rand() < 0.5 ? ', pg_current_xact_id()' : ''));
}

sub answer
{
	my ($job) = @_;
	my ($group, $id) = split /:/, $job;
	my $lease = delete $leases{$job};
	my %answers = (
		done => "queue_ack($lease)",
		ready => pick("queue_release($lease)", "queue_nack($lease, null, '0')"),
		retrying => "queue_nack($lease, null, '1 h')",
		snoozed => "queue_release($lease, null, '1 h')",
		dead => "queue_reject($lease)");

	# A table would not have handed out a deleted row. So such a job is not given a state that outlives its call.
	my $state = pick(qw(done done ready ready retrying), $doomed{$job} ? () : qw(snoozed dead));

	$db->value("select $answers{$state}");
	return $db->value(set_state($group, $id, $state));
}

sub pop_job
{
	my $group = pick(@groups);
	my ($row) = rows($db, "select lease_id, payload from queue_pop('q', 1, '$group', lease => '1 h')") or return;
	my $job = "$group:$row->[1]";

	die "job $job is delivered, and is not ready" unless rows($db, set_state($group, $row->[1], 'leased') . " and state = 'ready' returning 1");
	$leases{$job} = $row->[0];
	return ($doomed{$job} // '') eq 'purge' ? answer($job) : undef;
}

sub make_due
{
	my ($row) = pick(rows($db, q{select grp, id, state from jobs join states using (grp, id) where state in ('delayed', 'snoozed') order by id, grp})) or return;
	my ($group, $id, $state) = @{ $row // return };
	my @whom = $state eq 'delayed' ? @groups : $group;

	$db->value("update qlog_messages set visible_at = now() where queue = 'q' and payload::text = '$id'" . (@whom == 1 ? " and consumer_group = '$group'" : ''));
	$db->value(set_state($_, $id, 'ready')) foreach @whom;
	return;
}

# A reschedule would wait for a purge that is committing.
sub work
{
	my ($steps, $is_committing) = @_;

	foreach (1 .. $steps)
	{
		my $dice = rand;

		if ($dice < 0.3) { push_job() }
		elsif ($dice < 0.65) { pop_job() }
		elsif ($dice < 0.9) { answer(pick(sort keys %leases)) if %leases }
		elsif (!$is_committing) { make_due() }
	}
	return;
}

sub call
{
	my ($key, $group) = (rand() < 0.4 ? pick(@keys) : undef, pick(@groups));
	my $kind = rand() < 0.7 ? 'purge' : 'seek';
	my ($argument, $in_key) = defined $key ? (", '$key'", "and key = '$key'") : ('', '');
	my $takes = $kind eq 'purge' ? q{state in ('ready', 'retrying')} : "jobs.grp = '$group' and state not in ('delayed', 'dead', 'done')";

	$admin->value($kind eq 'purge' ? "select queue_purge('q'$argument)" : "select queue_seek('q', '$group'$argument, to_end => true)");
	$doomed{"$_->[0]:$_->[1]"} = $kind
	  foreach rows($admin, "delete from jobs using states s where (s.grp, s.id) = (jobs.grp, jobs.id) and $takes $in_key returning s.grp, s.id");
	return;
}

my $in_table = q{select coalesce(string_agg(format('%s:%s%s', grp, id, case when state in ('dead', 'leased') then ' ' || state end), ', ' order by id, grp), '')
	from jobs join states using (grp, id) where state <> 'done'};
my $in_queue = q{select coalesce(string_agg(format('%s:%s%s', consumer_group, payload, case when state in ('dead', 'leased') then ' ' || state end),
	', ' order by payload::text::int, consumer_group), '') from qlog_messages where queue = 'q'};
my $lags = q{select (select sum(lag) from qlog_stat_consumer_groups where queue = 'q') -
	(select count(*) from jobs join states using (grp, id) where state not in ('done', 'dead', 'delayed'))};

sub restart
{
	$node->kill9_everything;
	$node->start;
	return ($admin, $db) = map { QlogWire->to($node) } 1, 2;
}

# Commits, and works while the commit record is written and the decision is not.
sub commit_slowly
{
	my ($kills) = @_;
	my $mark = -s $node->logfile;
	my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';

	$admin->send_query(q{set qlog.debug_stop = 'commit-event-before-settle'; commit});
	$node->wait_until(sub { $node->log_contains('stopped at', $mark) }, 'the COMMIT to stop');
	work(4, 1);
	$db->value('select qlog_checkpoint()') if rand() < 0.5;
	work(4, 1);
	return restart() if $kills;
	append_to_file($go_on, '');
	$admin->result;
	unlink $go_on;
	return $admin->value('reset qlog.debug_stop');
}

$db->value("select queue_push('q', '0', '$_', ttl => '1 h')") foreach @keys;
$db->value(q{select queue_purge('q')});
foreach my $round (1 .. 150)
{
	my $end = $round % 25 == 0 ? pick('killed', 'killed in COMMIT', 'killed in COMMIT') : pick('commit', 'commit', 'slow', 'slow', 'rollback');

	work(12);
	$admin->value('begin');
	foreach (1 .. pick(1, 1, 2))
	{
		call();
		work(int rand 12);
	}
	if ($end eq 'killed') { restart() }
	elsif ($end eq 'commit' || $end eq 'rollback') { $admin->value($end) }
	else { commit_slowly($end ne 'slow') }
	delete @leases{ keys %doomed } unless $end eq 'killed' || $end eq 'rollback';
	%doomed = ();

	my $expected = $db->value($in_table);
	is($db->value($in_queue) . ' | ' . $db->value($lags), "$expected | 0", "round $round, $end") or last;
	next if $round % 10 != 0;
	$node->wait_for_catchup($standby);
	ok(eval { $standby->poll_sql($in_queue, $expected) && $standby->poll_sql($lags, 0) }, 'the standby has the same jobs') or diag $@;
}

# Producers push without a pause. Each job whose number was drawn after a call must outlive it.
$db->value(q{create sequence numbers; create table sales (id bigint); select queue_create('busy')});
my $script = $node->basedir . '/producer.sql';
append_to_file($script,
	q{with s as (insert into sales values (nextval('numbers')) returning id) select queue_push('busy', id::text::json, (id % 200)::text) from s;});
my $producers = IPC::Run::start([ 'pgbench', '-n', '-c', 4, '-T', 600, '-f', $script, $node->connstr('postgres') ], '>', \my $out, '2>&1');
my ($later, $lost) = (0, 0);

foreach my $round (1 .. 150)
{
	$admin->value('begin; select ' . ($round % 3 ? q{queue_purge('busy')} : q{queue_seek('busy', '', to_end => true)}));
	my $drawn = $admin->value(q{select nextval('numbers')});
	$node->wait_until(sub { $db->value("select count(*) > 3 from sales where id > $drawn") eq 't' }, 'the producers');
	$admin->value('commit');

	# A job shows only when the earlier pushes to its partition have ended.
	my $ids = $db->value("select array_agg(id) from sales where id > $drawn");
	my $missing = "select count(*) from (select unnest('$ids'::bigint[]) except select payload::text::bigint from qlog_messages where queue = 'busy') m";
	$later += $ids =~ tr/,//;
	$lost += $node->settled(0, sub { $db->value($missing) });
}
$producers->kill_kill;
is($lost, 0, "of $later jobs that were pushed after a call, none is lost");

done_testing();
