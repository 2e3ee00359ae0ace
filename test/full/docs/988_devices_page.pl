# The scripts mount_log.sh and refill_mounts.sh of doc/examples, on two ext4 images: the mounts by UUID, a device that fails, a restore and a rebuilt standby.
# The test has a mount namespace and an /etc/fstab of its own. Root runs only the commands that the test sends to it.
#
# Needs: e2fsprogs mount
# Needs root

use strict;
use warnings;

use Cwd qw(abs_path);
use IO::Handle;
use POSIX ();
use Socket qw(AF_UNIX PF_UNSPEC SOCK_STREAM);

my ($home, $to_root, @devices);

sub skip_all
{
	print "1..0 # SKIP $_[0]\n";
	exit 0;
}

# Attaches a new image. The device stays while the returned handle is open, and goes away by itself afterwards.
sub attach
{
	my ($image) = @_;

	system('truncate', '-s', '32M', $image) == 0 && system(qw(mkfs.ext4 -q), $image) == 0 or die "cannot make $image";
	open(my $losetup, '-|', qw(losetup --find --show), $image) or die "losetup: $!";
	my $device = readline($losetup) // skip_all('there are no loop devices here');
	close $losetup;
	chomp $device;
	open(my $handle, '<', $device) or die "$device: $!";    ## no critic (RequireBriefOpen)
	system('losetup', '--detach', $device) == 0 or die "cannot release $device";
	push @devices, $device;
	return $handle;
}

# This comes before the modules of PostgreSQL, which make files as they are loaded.
BEGIN
{
	$home = abs_path($ENV{TESTDIR} || '.');
	my ($user, $group) = (stat $home)[ 4, 5 ];

	skip_all('only root can mount an image') if $> != 0;
	if (!$ENV{QLOG_OWN_MOUNTS})
	{
		skip_all('there are no mount namespaces here') if system(qw(unshare --mount true)) != 0;
		exec 'env', 'QLOG_OWN_MOUNTS=1', "BLKID_FILE=$home/blkid", 'unshare', '--mount', $^X, (map { "-I$_" } @INC), $0 or die $!;
	}
	skip_all('/etc/fstab cannot be replaced here') if system("touch '$home/fstab' && mount --bind '$home/fstab' /etc/fstab") != 0;
	my @handles = map { attach("$home/disk$_.img") } 1, 2;

	socketpair($to_root, my $to_test, AF_UNIX, SOCK_STREAM, PF_UNSPEC) or die "socketpair: $!";
	$_->autoflush(1) foreach $to_root, $to_test;
	my $pid = fork // die "fork: $!";
	if ($pid != 0)
	{
		close $to_root;
		while (my $script = readline $to_test)
		{
			print {$to_test} system('env', "TMPDIR=$home", 'bash', '-e', '-c', pack('H*', $script =~ s/\n//r)), "\n";
		}
		waitpid($pid, 0);
		exit($? == 0 ? 0 : 1);
	}
	close $_ foreach $to_test, @handles;
	$) = "$group $group";    ## no critic (RequireLocalizedPunctuationVars)
	POSIX::setgid($group);
	POSIX::setuid($user);
	die 'cannot give up root' if $< == 0 || $> == 0;
}

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my ($move, $refill) = map { "bash '$ENV{TEST_INPUTS}/doc/examples/$_.sh'" } qw(mount_log refill_mounts);
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'qlog.shards = 3', 'qlog.segment_size = 1MB', 'wal_keep_size = 64MB' ]);
my $pgdata = abs_path($node->data_dir);

sub as_root
{
	print {$to_root} unpack('H*', "PGDATA='$pgdata'\n$_[0]"), "\n";
	return readline($to_root) eq "0\n";
}

sub as_owner { return system_log('bash', '-e', '-c', "export PGDATA='$pgdata'\n$_[0]") == 0 }

sub fill
{
	return $_[0]->sql(q{with added as (insert into twin select queue, nextval('numbers') from qlog_queues, generate_series(1, 10) returning *)
		select count(queue_push(queue, payload::text)) from added});
}

sub agrees
{
	my ($count, $name) = @_;
	my $twin = $node->sql('select * from twin order by payload');

	is(scalar(split /\n/, $twin), $count, "$name: the twin has $count rows");
	is($node->sql('select queue, payload from qlog_messages order by payload::text::int'), $twin, "$name: the queues agree with it");
	is($node->sql('select shared_logs from qlog_devices'), "{qlog/q3}\n{qlog/q1}\n{qlog/q2}", "$name: two logs are on devices of their own");
	return;
}

$node->sql(q{create table twin (queue text, payload int); create sequence numbers; select queue_create('q' || i) from generate_series(1, 3) i});
fill($node);
$node->stop;

ok(as_root("$move '$pgdata/qlog/qlog/q$_' $devices[$_ - 1]"), "log $_ is moved") foreach 1, 2;
like(slurp_file('/etc/fstab'), qr{\A(?:UUID=[-0-9a-f]{36} \Q$pgdata\E/qlog/qlog/q[12] ext4 .*\n){2}\z}, 'fstab names both by UUID');
$node->start;
agrees(30, 'after the move');

# ---- a device fails ----

my $log = "$pgdata/qlog/qlog/q1";
fill($node);
$node->sql('select qlog_checkpoint()');
my $mark = -s $node->logfile;
my $bystander = IPC::Run::start([ 'psql', '-Xq', '-d', $node->connstr('postgres'), '-c', 'select pg_sleep(3600)' ],
	'>', \my $slept, '2>', \my $ended, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));
$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'});
as_root("test \$(findmnt -n -o SOURCE --mountpoint '$log') = $devices[0]; mount -o remount,abort '$log'") or die 'cannot stop the device';
$node->psql('postgres', q{begin; insert into twin select queue, 1000 from qlog_queues where directory = 'qlog/q1';
	select queue_push(queue, '1000') from qlog_queues where directory = 'qlog/q1'; commit; select qlog_checkpoint()});
$bystander->finish;
like(slurp_file($node->logfile, $mark), qr/PANIC:  could not (?:sync|write to) the log/, 'a failing device is a PANIC');
like($ended, qr/crash of another server process/, 'which ends a session that uses no queue');
$node->poll_sql('select count(*) >= 60 from twin');
my $rows = $node->sql('select count(*) from twin');
is($node->sqlstate(q{select queue_push('q3', '0')}), '58030', 'the tables come back, but no queue');
$node->stop;
ok(as_root("umount '$log'; fsck.ext4 -p $devices[0] >&2 || test \$? = 1; mount '$log'"), 'the device is checked, and mounted again');
$node->start;
agrees($rows, 'after the failure');
is($node->sql(q{select count(*) from qlog_health where finding = 'backups_fail'}), 1, 'fsck has made lost+found again');
as_root("rmdir '$log/lost+found'") or die 'cannot remove lost+found';

# ---- a restore ----

$node->backup('base');
$node->sql(q{select queue_create('later')});
fill($node);
$node->stop;
ok(as_owner("$refill empty"), 'PGDATA is emptied');
is((run_command([ 'find', $pgdata, '-mindepth', '1', '-printf', '%P\n' ]))[0] =~ s/q2/q1/r, "qlog\nqlog/qlog\nqlog/qlog/q1\nqlog/qlog/q1", 'only the mount points are left');
ok(as_owner("$refill restore '" . $node->backup_dir . "/base'"), 'the backup is copied in');
$node->start;
agrees($rows, 'after the restore');
$node->stop;

# ---- the server becomes a standby of another one ----

my $primary = QlogNode->new('primary');
$primary->init_from_backup($node, 'base');
$primary->start;
fill($primary);
ok(as_owner(qq{$refill empty; $refill standby "} . $primary->connstr . '"'), 'the standby is rebuilt');
$node->append_conf('postgresql.conf', 'port = ' . $node->port);
$node->start;
fill($primary);
$primary->poll_sql(q{select count(*) = 1 from pg_stat_replication where replay_lsn = pg_current_wal_flush_lsn()});
$node->promote;
agrees($rows + 60, 'the promoted standby');
$_->stop foreach $node, $primary;

done_testing();
