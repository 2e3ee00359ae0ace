# Three ext4 file systems hold the shared logs, two of them mounted inside PGDATA. One fills up, each mounted one is missing at a start,
# and all lose their power. A standby from a base backup has no mounts, and gets every message.
#
# Needs: e2fsprogs mount
# Needs root

use strict;
use warnings;

use QlogPowerDisk '1G', '64M', '64M';

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $RESERVE = 4 * 1024 * 1024;
my $node = QlogNode->new('main');
my $pgdata = QlogPowerDisk::directory() . '/pgdata';

mkdir $pgdata, 0700 or die "$pgdata: $!";
symlink $pgdata, $node->data_dir or die "symlink: $!";
$node->init(allows_streaming => 1);

# There are enough logs for a commit to use syncfs, and no background process syncs what a commit has left behind.
$node->append_conf('postgresql.conf', join "\n", 'fsync = on', 'restart_after_crash = off', 'recovery_init_sync_method = syncfs',
	'qlog.shards = 20', 'qlog.segment_size = 1MB', 'qlog.disk_reserve = 4MB', 'qlog.disk_high_pct = 100', 'qlog.disk_low_pct = 80',
	'qlog.checkpoint_timeout = 1h', 'qlog.log_flush_interval = 1min',
	'qlog.retention_naptime = 1s', 'qlog.reclaim_naptime = 1s');
$node->start;
$node->sql(q{create extension qlog; create table twin (queue text, payload text);
	select count(queue_create('sent' || i, '{"replication": "wal"}')) from generate_series(1, 20) i;
	select count(queue_create('local' || i, '{"replication": "none"}')) from generate_series(1, 20) i});
$node->stop;

sub log_of { return "$pgdata/qlog/qlog/q$_[0]" }

foreach my $disk (1, 2)
{
	system_or_bail('mv', glob(log_of($disk) . '/*'), QlogPowerDisk::directory($disk));
	QlogPowerDisk::move($disk, log_of($disk));
}
system_or_bail('sync', '--file-system', $pgdata, log_of(1), log_of(2));
$node->start;
$node->poll_sql('select cardinality(shared_logs), reserve_bytes from qlog_devices', "18|$RESERVE\n1|$RESERVE\n1|$RESERVE");
ok(!$node->log_contains("are not qlog's"), 'lost+found is no stray');

# Each message gets a row in the twin table. With $with_row false that follows in a transaction of its own.
sub push_to_all
{
	my ($payload, $kind, $with_row) = @_;
	my $queues = "qlog_queues where queue like '$kind%'";
	my $work = "select count(queue_push(queue, '$payload')) from $queues; insert into twin select queue, '$payload' from $queues;";

	$node->sql($with_row ? "begin; $work commit" : $work);
	return;
}

sub agrees
{
	my ($server, $kind, $name) = @_;

	is( $server->sql("select queue, payload::text from qlog_messages where queue like '$kind%' order by queue collate \"C\", payload::text::int"),
		$node->sql("select * from twin where queue like '$kind%' order by queue collate \"C\", payload::int"), $name);
	return;
}

sub cut_power
{
	$node->kill9_everything;
	QlogPowerDisk::cut();
	QlogPowerDisk::restore();
	return;
}

# ---- the power is cut ----

push_to_all(1, 'local', 0);
push_to_all(2, 'sent', 0);
push_to_all(3, '', 1);
cut_power();
$node->start;
is($node->sql('select count(*) from twin'), 80, 'the twin table has all commits');
agrees($node, '', 'after a power cut, every committed message is there');

# ---- a device is missing, after a power cut and after a clean stop ----

foreach my $disk (1, 2)
{
	push_to_all(10 + $disk, '', 0);
	$disk == 1 ? cut_power() : $node->stop;
	QlogPowerDisk::unmount($disk);
	my $mark = -s $node->logfile;
	$node->start;
	is($node->sqlstate(q{select queue_push('sent1', '0')}), 'XX001', "without device $disk, the queues are refused");
	ok($node->log_contains("qlog/q$disk/", $mark), 'the server log names the lost log');
	$node->stop;
	is_deeply([ glob log_of($disk) . '/*' ], [], 'nothing is written into the mount point');
	QlogPowerDisk::mount($disk);
	$node->start;
	agrees($node, '', 'with the device, every message is back');
}

# ---- a device fills up ----

my $full = $node->sql(q{select queue from qlog_queues where directory = 'qlog/q2' and queue like 'local%'});
my $other = $node->sql(q{select queue from qlog_queues where directory = 'qlog/q1' and queue like 'local%'});
my $megabyte = "select count(queue_push('$full', payload_bytes => (select string_agg(sha256((random() + i + j)::text::bytea), '') from generate_series(1, 3200) j)))
	from generate_series(1, 10) i";

$node->sql("select queue_purge('$full'); delete from twin where queue = '$full'");
my $pushed = 0;
my $state;
$pushed += 10 while $pushed < 1000 && !defined($state = $node->sqlstate($megabyte));
is($state, '53100', "the device is full after $pushed messages");
$node->sql('alter system set qlog.disk_high_pct = 85');
cut_power();
$node->start;
$node->poll_sql('select shared_logs from qlog_devices where stops_pushes', '{qlog/q2}');
is($node->sqlstate("select queue_push('$other', '0')"), '53100', 'it stops the pushes to another device too');
is($node->sql("select count(*) from qlog_messages where queue = '$full'"), $pushed, 'it has lost nothing in a power cut');

my $acked = 0;
$acked += $node->sql("select queue_ack(min(lease_id)) from queue_pop('$full', 10)") foreach 1 .. $pushed / 10;
is($acked, $pushed, 'consumers empty the queue');
$node->wait_until(sub { $node->sql('select qlog_checkpoint(true); select pushes_refused from qlog_stat_log') =~ /f$/ }, 'reclaim to make room');
push_to_all(20, '', 1);
agrees($node, '', 'reclaim makes room, and pushes go on');

# ---- a base backup and a standby need no mounts ----

# A backup's checkpoint would wait for the next flush of the logs.
$node->append_conf('postgresql.conf', 'qlog.log_flush_interval = 100ms');
$node->restart;

my $check = q{select detail from qlog_check_setup() where name = 'directories'};
like($node->sql($check), qr{cannot read ".*/q1/lost\+found", so base backups fail}, "the check warns of root's lost+found");
my (undef, $error) = run_command([ 'pg_basebackup', '--checkpoint=fast', '--no-sync', '-d', $node->connstr, '-D', $node->backup_dir . '/failed' ]);
like($error, qr/lost\+found.*Permission denied/, 'a base backup does fail there');
rmdir log_of($_) . '/lost+found' or die "lost+found: $!" foreach 1, 2;
is($node->sql($check), 'All directories of qlog are inside PGDATA.', 'without lost+found, the check is content');

$node->backup('backup');
is_deeply([ glob $node->backup_dir . '/backup/qlog/qlog/*/pgsql_tmp*' ], [], 'a base backup has no reserves');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'backup', has_streaming => 1);
$standby->start;
push_to_all(30, 'sent', 1);
$node->wait_for_catchup($standby);
$standby->promote;
agrees($standby, 'sent', 'a promoted standby has every replicated message');
is($standby->sql('select cardinality(shared_logs) from qlog_devices'), 20, 'its logs are on one device');
is($_->sql('select * from qlog_verify()'), '', $_->name . ': the logs have no damage') foreach $node, $standby;
$_->stop foreach $standby, $node;

done_testing();
