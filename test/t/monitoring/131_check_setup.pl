# qlog_check_setup(): each check passes on a sound server, and finds each fault that it is meant for.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main',
	init => { allows_streaming => 1, extra => ['--allow-group-access'] },
	conf => [ 'qlog.disk_high_pct = 99', 'qlog.disk_low_pct = 98', 'qlog.state_memory = 4MB', 'qlog.dedup_memory = 1MB',
		'max_replication_slots = 2' ]);
my $others = "select string_agg(name || ' ' || status, ', ') from qlog_check_setup() where status <> 'ok'";

# The check must give this status, with these words in its detail or hint.
sub finds
{
	my ($name, $status, $words, $on) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return like(($on // $node)->sql("select status, detail, hint from qlog_check_setup() where name = '$name'"),
		qr/^$status\|.*\Q$words/, "$name: $status, $words");
}

# Replaces all earlier overrides of postgresql.conf by these lines.
sub override
{
	truncate($node->data_dir . '/postgresql.auto.conf', 0) or die $!;
	$node->append_conf('postgresql.auto.conf', $_) foreach @_;
	return;
}

sub reload_with
{
	my $loaded = $node->sql('select pg_conf_load_time()');

	override(@_);
	$node->reload;
	return $node->poll_sql("select pg_conf_load_time() <> '$loaded'");
}

sub restart_with { override(@_); return $node->restart }

$node->sql("select queue_create('q'); create role plain; create role watcher in role pg_monitor");
is($node->sql("set role watcher; $others"), '', 'a sound server passes every check');
is($node->sqlstate("set role plain; $others"), '42501', 'the function is for pg_monitor');
my ($table) = slurp_file("$ENV{TEST_INPUTS}/doc/reference/server.md") =~ /^\| check \| looks at \|\n(.*?)\n\n/ms;
is($node->sql("select string_agg(name, ' ') from qlog_check_setup()"),
	join(' ', grep { $_ ne 'citus' } map { /`(\w+)`/g } $table =~ /^\|([^|]*)\|/mg), 'the page lists every check');

override("shared_preload_libraries = 'qlog_other'");
finds('preload', 'error', 'files do not preload');
override("shared_preload_libraries = 'other, \"\$libdir/qlog.so\"'");
finds('preload', 'ok', 'files name it');
override("= '");
finds('preload', 'error', 'cannot be read');

# No mark can be set below the level of an almost empty disk.
my ($disk_pct) = (run_command([ 'df', '-P', $node->data_dir ]))[0] =~ /(\d+)%/;
foreach (
	[ 'qlog.disk_high_pct = 100', 'warning', 'thresholds are off' ],
	[ 'qlog.disk_low_pct = 99', 'warning', 'no gap' ],
	$disk_pct > 2 ? [ 'qlog.disk_low_pct = 1', 'warning', 'more than 1% full' ] : (),
	[ 'qlog.disk_reserve = 0', 'warning', 'no reserve' ],
	[ "qlog.debug_fault = 'measure=ENOSPC'", 'error', 'qlog.data_directory is more than 99% full' ])
{
	reload_with($_->[0]);
	finds('disk_marks', $_->[1], $_->[2]);
}
reload_with("qlog.debug_fault = 'reserve=ENOSPC'", 'qlog.disk_reserve = 2MB', 'fsync = off');
$node->wait_for_log(qr/the disk is full/);
finds('disk_marks', 'error', 'whole reserve');
finds('durability', 'error', 'fsync is off');
reload_with('qlog.default_replication = none');
finds('durability', 'warning', 'new queues are empty');
reload_with();

# Empty files stand for the logs of a thousand queues.
my $many = $node->qlog_dir . '/many';
mkdir $many or die $!;
append_to_file("$many/$_", '') foreach 1 .. 2000;
reload_with('recovery_init_sync_method = fsync');
finds('start_sync', 'warning', 'Set recovery_init_sync_method to syncfs');
reload_with('recovery_init_sync_method = syncfs');
finds('start_sync', 'ok', 'whole file systems');
unlink glob "$many/*";
rmdir $many or die $!;
reload_with();

foreach my $mode (0440, 0600)
{
	chmod $mode, $node->qlog_dir . '/qlog/LANES' or die $!;
	finds('file_modes', 'error', 'LANES" has the wrong owner or mode');
}
chmod 0640, $node->qlog_dir . '/qlog/LANES' or die $!;

# Standbys.
my $standby = QlogLine::standby('second', $node);
$node->wait_for_catchup($standby);
$standby->sql('select from qlog_queues');
is($standby->sql($others), 'synchronous_standbys skipped, moved_queues skipped', 'a sound standby passes all checks that it can make');
finds('synchronous_standbys', 'skipped', 'Only a primary', $standby);
finds('synchronous_standbys', 'warning', 'No standby is synchronous');
foreach (
	[ 'secnod', 'async', 'error', '1 needed, 0 ready. No standby named "secnod"' ],
	[ 'ANY 1 (second, third)', 'quorum', 'warning', '1 ready. No standby named "third"' ],
	[ '2 (*)', 'sync', 'error', '2 needed, 1 ready.|' ],
	[ '"Second"', 'sync', 'ok', '1 needed, 1 ready' ])
{
	reload_with("synchronous_standby_names = '$_->[0]'");
	$node->poll_sql('select sync_state from pg_stat_replication', $_->[1]);
	finds('synchronous_standbys', $_->[2], $_->[3]);
}
reload_with('synchronous_standby_names = second', 'synchronous_commit = local');
finds('synchronous_standbys', 'warning', 'do not wait');
$standby->append_conf('postgresql.conf', 'qlog.shards = 7');
$standby->restart;
is($standby->sqlstate('select from qlog_queues'), '55006', 'a standby with another layout cannot follow');
finds('service', 'error', 'out of service', $standby);
$standby->stop;

$node->sql("select pg_create_physical_replication_slot('away', true)");
finds('replication_slots', 'warning', '"away" is inactive');
reload_with('max_slot_wal_keep_size = 0');
finds('replication_slots', 'ok', '1 of 2');
$node->sql("select pg_create_physical_replication_slot('spare')");
finds('replication_slots', 'warning', 'No replication slot is free');
$node->sql('select pg_switch_wal(); checkpoint') until $node->sql("select count(*) from pg_replication_slots where wal_status = 'lost'");
finds('replication_slots', 'error', '"away" has lost WAL');
is($node->sql(q{select severity, detail ~ '"away"' from qlog_health where finding = 'standby_slot_lost'}), 'critical|t', 'qlog_health names that slot alone');
$node->sql('select pg_drop_replication_slot(slot_name) from pg_replication_slots');

# Memory: the warning must be there by the time that pushes are refused.
$node->poll_sql('select not pushes_refused from qlog_stat_log');
is($node->sqlstate(q{do $$ begin loop perform queue_push('state', '1', delay => n * interval '1 h') from generate_series(1, 500) n; commit; end loop; end $$}),
	'53200', 'state memory is filled');
finds('memory', 'warning', 'qlog.state_memory and restart');
$node->sql("select queue_drop('state')");
$node->poll_sql('select state_memory_used < state_memory_limit / 2 from qlog_stat_log');

# A base backup skips a symbolic link, even if its target is inside PGDATA.
foreach my $case ([ 'qlog/qlog', $node->basedir . '/logs' ], [ 'qlog', $node->data_dir . '/queues' ])
{
	my ($link, $target) = ($node->data_dir . "/$case->[0]", $case->[1]);

	$node->stop;
	rename $link, $target and symlink $target, $link or die $!;
	$node->start;
	finds('directories', 'warning', "/$case->[0]\" is a symbolic link");
	$node->stop;
	unlink $link and rename $target, $link or die $!;
	$node->start;
}
finds('directories', 'ok', 'inside PGDATA');

# A refused start, with more faults that need a restart.
my $outside = $node->basedir . '/outside';
mkdir $outside and chmod 0777, $outside or die $!;
restart_with("qlog.data_directory = '$outside'", "shared_preload_libraries = 'plpgsql, qlog'", 'max_worker_processes = 8',
	'max_wal_senders = 0', 'qlog.allow_gap = on');
$node->poll_sql('select state from qlog_stat_server', 'out of service');
finds('service', 'error', 'mode 0777');
finds('file_modes', 'error', 'mode 0777');
finds('directories', 'warning', 'outside" is outside PGDATA');
finds('memory', 'skipped', 'not loaded');
finds('preload_order', 'warning', 'List qlog first');
finds('worker_slots', 'warning', 'max_worker_processes is 8');
finds('wal_level', 'warning', 'max_wal_senders is 0');
finds('durability', 'warning', 'qlog.allow_gap is on');

restart_with('max_worker_processes = 0', 'wal_level = minimal', 'max_wal_senders = 0');
finds('worker_slots', 'error', 'No worker slot');
finds('service', 'warning', 'not started');
finds('wal_level', 'warning', 'minimal');

restart_with('hot_standby = off');
finds('wal_level', 'warning', 'hot_standby is off');

restart_with("shared_preload_libraries = ''");
like($node->sql($others), qr/^preload error(, \w+ skipped)+$/, 'without preloading, the first check says so');
$node->stop;
done_testing();
