# Runners of both packages and handlers in the server work off keys, delays, retries, locks, schedules, flows and long jobs
# for QLOG_SECONDS, beside a standby.
# Files turn over and outcomes expire quickly. All counts must equal those of twin tables, and no memory, descriptors, files,
# shared objects or tables may go on growing. Messages also pass 10,000 sleeping jobs, whose disk must stay flat.
#
# QLOG_SEED sets the jobs, which test/clients/soak/load.sql makes. Each sample is written at once to samples.json, beside the servers' logs.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use JSON::PP ();
use List::Util qw(max reduce sum0);
use PostgreSQL::Test::Utils;
use QlogGauges;
use QlogGrowth;
use QlogLine;
use QlogNode;
use QlogWire;
use Test::More;
use Time::HiRes qw(sleep time);

my $seconds = $ENV{QLOG_SECONDS} || 240;
my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $inputs = $ENV{TEST_INPUTS};
my $rounds_per_second = 3;
my (%runners, @samples, %samples_by_follower);

END { local $?; $_->kill_kill(grace => 1) foreach values %runners; }

die 'QLOG_SECONDS must be at least 120, because the first quarter of the run has to fill all caches' if $seconds < 120;

# By default malloc gives free memory back or not, as the last large block decides, and a backend's size jumps between two levels.
# With this variable it keeps the top of its heap, and always maps large blocks by themselves.
local $ENV{MALLOC_TRIM_THRESHOLD_} = 1 << 30;

# Caches are as small as they can be, so that they fill and turn over too.
QlogNode::plain_layout();
my $primary = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => [
	'max_connections = 50', 'max_worker_processes = 16', 'shared_buffers = 32MB', 'log_statement = none', 'hot_standby_feedback = on', 'autovacuum_naptime = 5s',
	'checkpoint_timeout = 30s', 'min_wal_size = 32MB', 'max_wal_size = 64MB',
	map { "qlog.$_" } 'segment_size = 1MB', 'preallocate = 256kB', 'seal_age = 3s', 'index_memory = 256kB', 'dedup_memory = 1MB',
	'checkpoint_timeout = 500ms', 'snapshot_interval = 3s', 'retention_naptime = 1s', 'reclaim_naptime = 1s', 'sweep_naptime = 2s',
	'scrub_interval = 5s', 'history_interval = 1s', 'history_retention = 5s', 'max_handler_workers = 6' ]);
$primary->sql(slurp_file("$inputs/test/clients/soak/load.sql"));
$primary->sql('call add_sleepers()');
$primary->sql('call set_handlers()');
$primary->sql("select pg_create_physical_replication_slot('standby', true)");
my $standby = QlogLine::standby('standby', $primary, "primary_slot_name = 'standby'");
my @nodes = ($primary, $standby);

# The follower's buffer grows to the size of a segment of the stash, 16 MB, which the load would reach only after the warm-up.
$primary->sql(q{select queue_create('bulk', '{"compression_level": 0}')});
$primary->sql("select count(queue_push('bulk', repeat('x', 100000)::bytea)) from generate_series(1, 10)") foreach 1 .. 36;
$primary->sql("select queue_drop('bulk')");

sub session { return QlogWire->to($_[0], settings => { application_name => $_[1] }); }

my ($producer, $locker) = map { session($primary, $_) } qw(producer locker);
my %monitors = map { $_->name => session($_, 'monitor') } @nodes;

my $home = PostgreSQL::Test::Utils::tempdir;
system_or_bail('sh', '-ec', "cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/soak/worker.* .");
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} =
  ($primary->host, $primary->port, $primary->sql('select current_user'), 'postgres', "$inputs/doc/clients/python");

sub start_runner
{
	my ($name, @program) = @_;

	$runners{$name} = IPC::Run::start([ @program, "$home/$name.heap" ], '<', '/dev/null', '>>', $primary->logfile =~ s/\.log$/_$name.log/r, '2>&1');
	return $primary->wait_until(sub { -e "$home/$name.heap" }, "the $name runner to start");
}

# Asks each server what a dashboard would ask. Replay may cancel a query on the standby, for which it has no other way.
sub look_around
{
	foreach my $view (qw(qlog_metrics qlog_health qlog_files qlog_leases qlog_stat_partitions qlog_messages job_flows job_progress qlog_handlers qlog_schedules))
	{
		my ($failure) = grep { $_->{error} && $_->{error} !~ /^40/ } map { $_->query("select count(v::text) from $view v") } values %monitors;

		die "$view: $failure->{error} $failure->{message}" if $failure;
	}
	return;
}

sub take_sample
{
	my ($elapsed) = @_;
	my %sample = (
		QlogGauges::tables($monitors{primary}),
		(map { (QlogGauges::server_processes($_, $monitors{ $_->name }), QlogGauges::shared_state($_, $monitors{ $_->name }), QlogGauges::disk($_)) } @nodes),
		(map { QlogGauges::processes("$_ runner", $runners{$_}{KIDS}[0]{PID}) } keys %runners),
		(map { $_->name . ' disk: sleepers, bytes' => $monitors{ $_->name }->value("select sum(bytes) from qlog_files where queue = 'sleepers'") } @nodes),
		'node runner: heap, bytes' => slurp_file("$home/node.heap"),
		'python runner: heap, blocks' => slurp_file("$home/python.heap"));

	$_ += 0 foreach values %sample;
	push @samples, \%sample;
	my $follower = $monitors{standby}->value("select coalesce(max(pid), 0) from qlog_stat_workers where role = 'checkpointer'");
	push @{ $samples_by_follower{$follower} }, \%sample;
	return append_to_file($primary->logfile =~ s{[^/]*$}{samples.json}r, JSON::PP->new->canonical->encode({ %sample, second => int $elapsed }) . "\n");
}

# The locker keeps its locks from one round to the next, and every third time it rolls its changes back.
sub play_round
{
	my ($round) = @_;

	$producer->value("select add_jobs($round)");
	$producer->value('select pass_sleepers()');
	$producer->value('select add_flow(random() < 0.15)') if $round % 2 == 0;
	$producer->value("begin; select add_jobs($round), add_flow(false); rollback") if $round % 10 == 0;
	$locker->value('select cancel_flows()') if $round % 4 == 0;
	$locker->value('begin; select lock_and_change()') if $round % 4 == 1;
	$locker->value($round % 3 ? 'commit' : 'rollback') if $round % 4 == 2;
	$primary->sql("call use_and_drop('passing_$round')") if $round % 8 == 3;
	return;
}

# A slow machine gets fewer rounds instead of a backlog, which would look like a leak.
sub wait_for_backlog
{
	return $primary->wait_until(sub {
		$_->reap_nb foreach values %runners;
		$runners{$_}->pumpable or die "the $_ runner has ended" foreach keys %runners;
		$producer->value("select sum(depth) < 100 from qlog_stat_queues where queue not in ('unread', 'sleepers')") eq 't';
	}, 'the runners to catch up');
}

# Ends with a whole cycle of four rounds, after which no lock is held.
sub soak
{
	my $began = time;
	my $next_sample = $began;

	for (my $round = 0; time < $began + $seconds || $round % 4; $round++)
	{
		my $next_round = time + 1 / $rounds_per_second;

		play_round($round);
		wait_for_backlog() if $round % 4 == 3;    # No lock is held in this round.
		look_around() if $round % 20 == 0;
		if (time >= $next_sample)
		{
			take_sample(time - $began);
			$next_sample = time + max(2, $seconds / 400);
		}
		sleep max(0, $next_round - time);
	}
	return;
}

sub drain
{
	$locker->value('select cancel_flows()');
	$primary->wait_until(sub {
		$locker->value('select lock_and_change()');
		$locker->value(q{select sum(depth + delayed + dead) = 0 and not exists (select from job_flows where state = 'open')
						 from qlog_stat_queues where queue not in ('ticks', 'sleepers')}) eq 't';
	}, 'all jobs to end');
	$primary->poll_sql("select depth = 0 from qlog_stat_queues where queue = 'after'");
	$primary->poll_sql('select not exists (select from _qlog_jobs.outcomes) and not exists (select from _qlog_jobs.steps)');
	$_->signal('TERM') foreach values %runners;
	ok(delete($runners{$_})->finish, "the $_ runner stops cleanly") foreach sort keys %runners;
	$primary->sql('select schedule_set(queue, name, paused => true) from qlog_schedules');
	$primary->poll_sql("select depth = 0 from qlog_stat_queues where queue = 'ticks'");
	return;
}

sub none_ok
{
	my ($query, $name) = @_;

	# The planner expects to reach the limit early, and would join the tables in quadratic time.
	return is($primary->sql("set enable_nestloop = off; $query limit 10"), '', $name);
}

sub twins_ok
{
	my $counts = 'select queue, pushed, acked, removed_unread from';

	is($primary->sql("$counts qlog_stat_queues where queue not in ('ticks', 'sleepers') order by queue collate \"C\""),
		$primary->sql("$counts twin_counts order by queue collate \"C\""), 'the counters of the queues equal those of the twin tables');
	is($primary->sql("select sum(deduplicated) from qlog_stat_queues where queue <> 'ticks'"), $primary->sql('select last_value from duplicates'), 'and so do the duplicates');
	none_ok(q{select id, kind, count(turn) from job left join done using (id) left join removed using (message_id) group by id, removed.message_id
			  having count(turn) <> (kind not in ('plain', 'reject', 'cancelled', 'unread') and removed.message_id is null)::int}, 'each table change happens once');
	none_ok('select id from done except select id from job', 'no job of a rollback has run');
	none_ok(q{select id, kind, count(r) from job left join removed r using (message_id) group by id
			  having count(r) <> (kind = 'reject' or (kind in ('held', 'waits') and id % 2 = 0))::int}, 'only rejected jobs have died, and each deletion has happened once');
	none_ok("select id from job join done using (id) where kind = 'delayed' and at < due", 'no delayed job has run early');
	none_ok(q{select * from (select id, lag(id) over (partition by queue, key order by turn) as earlier from job join done using (id)
			  where key is not null and due is null and queue <> 'batch') turns where earlier > id}, 'the jobs of each key are in order');
	none_ok(q{select id, kind, names from job left join removed using (message_id)
			  left join (select id, string_agg(name, ' ' order by name) as names from stepped group by id) s using (id)
			  where kind in ('steps', 'waits') and names is distinct from case when removed.message_id is null then 'first second' else 'first' end},
		'each step has run once, and a job that was deleted in its wait has gone no further');
	none_ok(q{select id, kind, count(e) from job left join removed r using (message_id)
			  left join expired e on e.result::text = id::text group by id, r.message_id
			  having count(e) <> (queue in ('node', 'python', 'shared', 'server') and kind <> 'cancelled' and r.message_id is null)::int},
		'each finished job has had one outcome with its result, which has expired');
	none_ok("select * from expired where age < '4 s'", 'no outcome has expired early');
	none_ok('select flow from flow left join followed f using (flow) group by flow, cancelled having count(f) <> (not cancelled)::int',
		'each follow-up has run once, unless its flow was cancelled');
	none_ok(q{select flow from followed left join (select flow, array_agg(id order by id) as ids from job where kind <> 'reject' group by flow) j using (flow)
			  where results <> coalesce(ids, '{}')}, 'with all results');
	none_ok('select schedule, tick from ticked group by 1, 2 having count(*) > 1', 'no tick has run twice');
	is($primary->sql("select acked, pushed - depth from qlog_stat_queues where queue = 'ticks'"), $primary->sql('select count(*), count(*) from ticked'), 'and none is lost');
	is($primary->sql("select missed + (select count(*) from ticked where schedule = name) from qlog_schedules where name = 'server'"),
		$primary->sql("select extract(epoch from last_at - (table first_tick))::int + 1 from qlog_schedules where name = 'server'"),
		'the server has pushed each of its ticks, or counted it as missed');
	is($primary->sql('select count(distinct schedule) from ticked'), 5, 'all schedules have ticked');
	is($primary->sql('select count(distinct runner) from done'), 3, 'both runners and the server have worked');
	is($primary->sql("select count(*) from qlog_handlers where held is null and done > 0"), 4, 'each handler has worked, and none is held');
	return;
}

# A runner puts off its answer to a locked message. A standby cancels queries, warns of its lag, or starts its follower again
# (doc/internals/protocol.md, F6). All that depends on timing. A handler in the server warns of each planned failure.
sub complaints
{
	my ($node) = @_;
	my $expected = join '|', 'due to lock timeout', 'conflict with recovery', 'queues of this standby are behind',
	  'transactions were shown before their decisions came', 'WARNING:  message .* failed: planned$';

	return grep { /(?:WARNING|ERROR|PANIC|TRAP):|terminated by signal/ && !/$expected/ } split /^/, slurp_file($node->logfile);
}

# Log files are numbered from 1, so those that are missing below the highest number have been deleted.
sub files_turned_over
{
	my ($node) = @_;
	my @logs = map { [ map { /(\d+)\.qlog$/ } glob "$_/r*.qlog" ] } glob $node->log_dir('*');

	return sum0 map { max(0, @$_) - @$_ } @logs;
}

sub growth_ok
{
	# A follower that starts again is a new process, with its own level of memory. So the one that has lived longest is judged alone.
	my $of_follower = qr/^standby qlog checkpointer:/;
	my $longest = reduce { @$a > @$b ? $a : $b } values %samples_by_follower;
	my @verdicts = grep { $_->{gauge} !~ $of_follower } QlogGrowth::verdicts(@samples);

	push @verdicts, grep { $_->{gauge} =~ $of_follower } QlogGrowth::verdicts(@$longest);
	diag sprintf '%-64s %10s %10s', 'gauge', 'early', 'late';
	diag sprintf '%-64s %10d %10d%s', @$_{qw(gauge early late)}, $_->{grows} ? '  GROWS' : '' foreach grep { $_->{early} || $_->{late} } @verdicts;
	return is(join('; ', map { "$_->{gauge}: from $_->{early} to $_->{late}" } grep { $_->{grows} } @verdicts), '', 'none of ' . @verdicts . ' gauges goes on growing');
}

note "seed $seed";
$producer->value("select setseed(1.0 / ($seed + 1))");
start_runner('node', 'node', '--expose-gc', "$home/worker.mjs");
start_runner('python', 'python3', "$home/worker.py");
soak();
drain();
twins_ok();
QlogLine::same($standby, $primary, 'the standby');
foreach my $node (@nodes)
{
	is($node->sql('select * from qlog_damage'), '', $node->name . ': no file is damaged');
	is(join('', complaints($node)), '', $node->name . ': the log has no crash, error or warning');
	is($node->sql("select count(*), sum(payload::text::int) from qlog_messages where queue = 'sleepers' and state = 'delayed'"),
		'10000|50005000', $node->name . ': all sleepers still sleep');
	cmp_ok(max(map { $_->{ $node->name . ' disk: sleepers, bytes' } } @samples), '<', 12 << 20, $node->name . ': their disk has stayed small');
	cmp_ok(files_turned_over($node), '>=', 50, $node->name . ': files have turned over');
}
growth_ok();
diag sprintf '%d s, %d samples, %d jobs, %d steps, %d expired outcomes, %d flows, %d ticks; %d log files turned over on the primary and %d on the standby', $seconds, scalar @samples,
  (map { $primary->sql("select count(*) from $_") } qw(job stepped expired flow ticked)), map { files_turned_over($_) } @nodes;
$standby->stop;

done_testing();
