# One of many logs lies on a device of its own, which is mounted inside PGDATA, and both devices lose their power. syncfs() on the first
# device does not reach that log, and yet nothing is lost that a commit, a checkpoint or a start has made durable.
#
# Needs: e2fsprogs mount
# Needs root

use strict;
use warnings;

use QlogPowerDisk '1G', '128M';

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $QUEUES = 80;
my $node = QlogNode->new('main');
my $pgdata = QlogPowerDisk::directory() . '/pgdata';

mkdir $pgdata, 0700 or die "$pgdata: $!";
symlink $pgdata, $node->data_dir or die "symlink: $!";
$node->init;

# No background process syncs what a commit has left behind. With syncfs, PostgreSQL's own start does not reach the second device either.
$node->append_conf('postgresql.conf', join "\n", 'fsync = on', 'restart_after_crash = off', 'recovery_init_sync_method = syncfs',
	'qlog.default_replication = none', 'qlog.checkpoint_timeout = 1h', 'qlog.log_flush_interval = 1min');
$node->start;
$node->sql("create extension qlog; select count(queue_create('q' || i)) from generate_series(1, $QUEUES) i");
$node->stop;

my $log = "$pgdata/qlog/qlog/q" . $QUEUES / 2;
system_or_bail('mv', glob("$log/*"), QlogPowerDisk::directory(1));
QlogPowerDisk::move(1, $log);
system_or_bail('sync', '--file-system', $pgdata, $log);
isnt((stat $log)[0], (stat $pgdata)[0], 'one log is on another device');
$node->start;

sub push_to_all { return "select count(queue_push('q' || i, '$_[0]')) from generate_series(1, $QUEUES) i;" }
sub count_of { return $node->sql("select count(*) from qlog_messages where payload::text = '$_[0]'") }

# The death of the processes writes nothing to the disks, so it may come first.
sub cut_power
{
	$node->kill9_everything;
	QlogPowerDisk::cut();
	QlogPowerDisk::restore();
	$node->start;
	return;
}

$node->sql(push_to_all(1));
cut_power();
is(count_of(1), $QUEUES, 'a commit is durable on both devices');

$node->sql('set synchronous_commit = off;' . push_to_all(2) . 'select qlog_checkpoint()');
cut_power();
is(count_of(2), $QUEUES, 'a checkpoint syncs the logs of both devices');

my $session = $node->stop_at('after-write-before-sync', push_to_all(3));
$node->kill9_everything;
$session->finish;
$node->start;
is(count_of(3), $QUEUES, 'a start serves a commit that was written but not synced');
cut_power();
is(count_of(3), $QUEUES, 'it has synced that commit on both devices');

is($node->sql('select * from qlog_verify()'), '', 'the logs have no damage');
$node->stop;

done_testing();
