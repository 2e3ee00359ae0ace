# The findings about the server and its limits: their hints are true and harmless, and they end with their causes.
# At the end, each finding of the reference must be staged in one of the tests hints_of_*.pl. The exceptions are listed.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogHints;
use QlogWire;
use Test::More;

QlogNode::plain_layout();

my $node = hints_server('qlog.state_memory = 4MB', 'qlog.max_leases_per_cursor = 3000', 'qlog.scrub_interval = 0',
	'wal_level = replica', 'max_wal_senders = 2', 'max_replication_slots = 2');
my $q = $QlogHints::QUEUE;

# Gives the setting that a hint names a value, and then reloads or restarts as the hint says.
sub raise_setting
{
	my ($hint, $value) = @_;
	my ($setting, $how) = $hint =~ /[Rr]aise ([\w.]+) and (reload|restart)/ or die "no setting in: $hint";
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	like($hint, qr/superuser/, "$setting needs a superuser");
	$node->sql("alter system set $setting = '$value'");
	$node->$how;
	return ok($node->poll_sql("show $setting", $value), "and a $how");
}

sub reload_with
{
	my ($setting, $value) = @_;

	$node->sql("alter system set $setting = '$value'");
	$node->reload;
	return $node->poll_sql("show $setting", $value);
}

subtest 'limit_memory, limit_state_memory and the alert QlogQueueStarved' => sub {
	my $untried = "select ready + blocked from qlog_stat_queues where queue = $q";
	my $fail_all = sub {
		1 while as('app', "select count(*) > 0 and queue_nack(min(lease_id)) > 0 from queue_pop($q, 2000) having count(*) > 0") eq 't';
	};

	stage('{"retry_delay": "1 h"}');
	push_many(50_000);
	$fail_all->();
	unlike(hint_of('limit_memory'), qr/purge|cancel|delete/i, 'the hint removes nothing');

	my $before = $node->sql($untried);
	my $alert = alert_of('QlogQueueStarved');

	cmp_ok($before, '>', 10_000, 'many jobs were never tried');
	like($alert, qr/may manage .* removes the queue's retrying jobs for good/, 'the alert says what it removes');
	follow($alert, 'manager');
	is(states(), "ready $before", 'and removes only that');
	ended('limit_memory', 'with the retries');

	$fail_all->();
	hint_of('limit_state_memory');
	raise_setting(hint_of('limit_memory'), '32MB');
	ended($_, 'with more memory') foreach qw(limit_memory limit_state_memory);
};

subtest 'limit_leases' => sub {
	stage();
	push_many(2500);
	as('app', "select count(*) from queue_pop($q, 2500, lease => '1 h')");
	raise_setting(hint_of('limit_leases'), 10_000);
	ended('limit_leases', 'with a higher limit');
	is(states(), 'leased 2500', 'the leases have lasted');
};

subtest 'limit_waiters' => sub {
	stage();
	reload_with('qlog.max_waiters', 1);

	my $waiter = QlogWire->to($node, user => 'app');

	$waiter->send_query("call queue_wait($q, '10 min')");
	raise_setting(hint_of('limit_waiters'), 10);
	ended('limit_waiters', 'with a higher limit');
	$waiter->abandon;
};

subtest 'handler_waiting' => sub {
	my $gate = QlogWire->to($node);

	stage();
	reload_with('qlog.max_handler_workers', 2);
	$gate->value('select pg_advisory_lock(1)');
	$node->sql(
		"create function hang() returns void language sql as 'select pg_advisory_xact_lock_shared(1)';
		select handler_set($q, 'hang', workers => 2)");
	push_many(2);
	$node->poll_wait_event('advisory');
	$node->sql(q{select handler_set('second', 'hang'); select queue_push('second', '1')});
	raise_setting(hint_of('handler_waiting'), 6);
	ended('handler_waiting', 'with more processes');
	$gate->close;
	$node->sql(q{select queue_drop('second')});
};

subtest 'standby_away and standby_slot_lost' => sub {
	$node->sql(q{create role replicator replication; select pg_create_physical_replication_slot('gone', true)});
	like(hint_of('standby_away'), qr/REPLICATION .* gives up the WAL/, 'an unused slot');
	follow(hint_of('standby_away'), 'replicator');
	ended('standby_away', 'with the slot');

	$node->sql(q{select pg_create_physical_replication_slot('lost', true)});
	reload_with('max_slot_wal_keep_size', 0);
	$node->sql(q{insert into orders values (1); select pg_switch_wal(); checkpoint})
	  until $node->sql(q{select count(*) from pg_replication_slots where wal_status = 'lost'});
	follow(hint_of('standby_slot_lost'), 'replicator');
	ended('standby_slot_lost', 'with the slot');
};

subtest 'pushes_refused, limit_disk, limit_checkpoint_store and duty_failing' => sub {
	stage();
	push_many(2);
	reload_with('qlog.disk_high_pct', 99);
	$node->fault('measure=ENOSPC');
	like(hint_of('pushes_refused'), qr/^Consumers still work\. held_by in qlog_files/, 'a full disk');
	like(hint_of('limit_disk'), qr/^Make room on/, 'needs room');
	is(as('app', "select count(*) from queue_pop($q, auto_ack => true)"), 1, 'consumers work');
	is(as('watcher', "select count(held_by) > 0 from qlog_files where queue = $q"), 't', 'a monitor sees the files');
	reload_with('qlog.disk_high_pct', 100);
	$node->fault('');
	ended('pushes_refused', 'with room');

	$node->fault('store=EIO');
	$node->sqlstate("select queue_pop($q); select qlog_checkpoint()");
	like(hint_of($_), qr/No checkpoint can be stored.* last_error in qlog_stat_workers/, "$_: a failing store is not a full one")
	  foreach qw(pushes_refused limit_checkpoint_store);
	like(hint_of('duty_failing'), qr/retried automatically/, 'its duty fails');
	is(as('watcher', q{select count(last_error) from qlog_stat_workers where role = 'checkpointer'}), 1, 'a monitor sees why');
	$node->fault('');
	ended($_, 'with the fault') foreach qw(pushes_refused limit_checkpoint_store duty_failing);
};

subtest 'damage' => sub {
	stage();
	as('app', "set qlog.compression_level = 0; select queue_push($q, '\"intact\"'); select queue_push($q, '1')");
	$node->sql('select qlog_checkpoint(true)');

	my $file = $node->log_dir($node->sql("select log_id from qlog_queues where queue = $q")) . '/r00000001.qlog';

	QlogNode::patch($file, index(slurp_file($file), 'intact'), 'broken');
	$node->sqlstate("select queue_pop($q)");

	my $hint = hint_of('damage');

	is(as('watcher', 'select distinct queue from qlog_verify()'), "o'q", 'a monitor finds the queue');
	like(follow($hint =~ s/'queue'/$q/r, 'none'), qr/: would be restored from the WAL"/, 'a superuser sees that nothing is lost');
	is(hint_of('damage'), $hint, 'which changes nothing');
	$node->sql("select qlog_repair($q, dry_run => false)");
	ended('damage', 'with the repair');
};

subtest 'traces_dropped' => sub {
	my $sweeper = q{from pg_stat_activity join qlog_stat_workers using (pid) where role = 'sweeper'};

	# Pushes a burst while nobody stores the traces. Returns the numbers of its events and of those that were dropped.
	my $burst = sub {
		$node->poll_sql("select buffered_bytes = 0 and exists (select $sweeper) from qlog_stat_traces");

		my ($events, $dropped) = split /\|/, $node->sql('select events, dropped from qlog_stat_traces');

		$node->freeze($node->sql("select backend_type $sweeper"));
		as('app', "select count(*) from queue_push_batch($q, array_fill('1'::text, array[100000]))") foreach 1 .. 3;

		my $counts = $node->sql("select events - $events, dropped - $dropped from qlog_stat_traces");

		$node->thaw;
		return split /\|/, $counts;
	};

	stage('{"trace_every": 1}');
	cmp_ok(($burst->())[1], '>', 0, 'a burst overflows the buffer');
	like(hint_of('traces_dropped'), qr/^No message is affected\. .*may manage .*trace_every.* restarts/, 'the hint');
	is($node->sql("select ready from qlog_stat_queues where queue = $q"), 300_000, 'no message is affected');

	my $raise = "select queue_set($q, 'trace_every', '100')";

	is($node->sqlstate("set role watcher; $raise"), '42501', 'the option needs more than pg_monitor');
	harmless('raising it', sub { as('manager', $raise) });

	my ($events, $dropped) = $burst->();

	ok($events > 0 && $events < 4000, 'the same burst then records fewer events') or diag $events;
	is($dropped, 0, 'and none is dropped');
	like(hint_of('traces_dropped'), qr/lasts until the server restarts/, 'the finding lasts');
	$node->restart;
	ended('traces_dropped', 'with a restart');
	produces_ok();
};

subtest 'server_down' => sub {
	$node->sql('alter system set max_worker_processes = 0');
	$node->restart;
	like(hint_of('server_down'), qr/qlog_check_setup\(\) says why/, 'the hint');
	like(as('watcher', q{select hint from qlog_check_setup() where status = 'error'}), qr/max_worker_processes/, 'and it does');
	$node->sql('alter system reset max_worker_processes');
	$node->restart;
	ended('server_down', 'with a restart');
};

$node->stop;

# Each finding is staged. These causes of a finding cannot be:
# - commit_waiting for a worker of Citus needs a server with Citus. citus/citus_two_phase covers it there.
#
# These findings end only with time or with a restart:
# - unread_removed and failed_expired end a day after the removal.
# - jobs_held, if one follows its advice to wait, ends after a day. jobs/recreated_queue simulates that day.
# - traces_dropped ends with a restart.
my $staged = join '', map { slurp_file($_) } glob "$ENV{TEST_INPUTS}/test/{t,full}/monitoring/hints_of_*.pl";
my $reference = slurp_file("$ENV{TEST_INPUTS}/doc/reference/server.md");

# The names in the first column of the reference's table that has this head.
sub names_in
{
	my ($head) = @_;
	my ($table) = $reference =~ /^\Q$head\E\n(.*?)\n\n/ms;

	return map { /`(\w+)`/g } $table =~ /^\| ([^|]*) \|/mg;
}

my @codes = names_in('| code | means | alert |');
my @limits = map { "limit_$_" } names_in('| resource | at its limit | alert |');

# A test asks for one hint, or for several in a loop.
my %is_staged = map { $_ => 1 } map { split ' ' } $staged =~ /hint_of\('(\w+)'/g,
  $staged =~ /hint_of\(\$_\)[^;]*foreach qw\(([^)]*)\)/g;

cmp_ok(scalar @codes, '>', 30, 'the reference lists the findings');
cmp_ok(scalar @limits, '>', 10, 'and the limits');
is_deeply([ grep { !$is_staged{$_} } @codes, @limits ], [], 'each is staged');

done_testing();
