# The findings about the server and its limits: their hints are true and harmless, and they end with their causes.
# At the end, each finding of the reference must be staged in one of these three tests, or be listed with its own test.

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
	like(follow($hint =~ s/'queue'/$q/r, 'none'), qr/,1,"messages cannot be read/, 'a superuser sees the message');
	is(hint_of('damage'), $hint, 'which changes nothing');
	$node->sql("select qlog_repair($q, dry_run => false)");
	ended('damage', 'with the repair');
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

# These findings need a standby, a dump, a mount or much data, so they are staged in the tests of those subjects.
my %staged_in = (
	backups_fail => 'space/987_device_messages',
	commit_waiting => 'citus/citus_mock',
	copied_flows_held => 'jobs/640_flows_in_copies',
	copies_need_memory => 'limits/memory_growth',
	dump_incomplete => 'copies/exact_dump_gaps',
	dump_keeps_files => 'copies/exact_dump_files',
	follower_behind => 'replication/117_follower_kills',
	jobs_held => 'jobs/recreated_queue',
	restore_incomplete => 'copies/exact_restore_queues',
	standby_lacks_queues => 'damage/986_swapped_logs',
	traces_dropped => 'monitoring/170_traces');
my $tests = "$ENV{TEST_INPUTS}/test/t";
my $staged = join '', map { slurp_file("$tests/monitoring/hints_of_$_.pl") } qw(queues tasks server);
my ($table) = slurp_file("$ENV{TEST_INPUTS}/doc/reference/server.md") =~ /^\| code \| means \|\n(.*?)\n\n/ms;
my @codes = grep { $_ ne 'limit_' } map { /`(\w+)`/g } $table =~ /^\| ([^|]*) \|/mg;

cmp_ok(scalar @codes, '>', 30, 'the reference lists the findings');
is_deeply([ grep { $staged_in{$_} ? slurp_file("$tests/$staged_in{$_}.pl") !~ /'$_'/ : $staged !~ /hint_of\('$_'/ } @codes ],
	[], 'each is staged');

done_testing();
