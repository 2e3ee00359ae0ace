# syncfs() is used only where it is known to work, and is followed by the sync of a file on each device, because XFS may
# send no cache flush otherwise. A preloaded library notes the syncs, and names the file system and the kernel.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use Test::More;

QlogNode::plain_layout();

my $events = "$PostgreSQL::Test::Utils::tmp_check/events";
my $library = QlogPlatform::library('syncs', <<'C');
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

static void
note(const char *what)
{
	int			out = open(getenv("EVENTS"), O_WRONLY | O_APPEND | O_CREAT, 0600);

	dprintf(out, "%d %s\n", getpid(), what);
	close(out);
}

int
syncfs(int fd)
{
	note("syncfs");
	return 0;
}

int
fdatasync(int fd)
{
	char		link[64];
	char		path[4096] = "";

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, ".qlog") != NULL)
		note(strstr(path, "/q0/") != NULL ? "system" : "queue");
	return 0;
}

int
fstatfs(int fd, struct statfs *fs)
{
	fs->f_type = strtol(getenv("FILE_SYSTEM"), NULL, 16);
	return 0;
}

int
uname(struct utsname *name)
{
	int			rc = ((int (*) (struct utsname *)) dlsym(RTLD_NEXT, "uname")) (name);

	strcpy(name->release, getenv("KERNEL"));
	return rc;
}
C
my %magic = (xfs => '58465342', ext4 => 'ef53', fuse => '65735546');
my $journal = PostgreSQL::Test::Utils::tempdir();
my $node = QlogNode->started('main', conf => [ "qlog.checkpoint_timeout = '1h'", "qlog.journal_directory = '$journal/j'" ]);

$node->sql(q{set qlog.default_replication = none; select count(queue_create('q' || i)) from generate_series(1, 80) i});
my $push = q{select count(queue_push('q' || i, '1')) from generate_series(1, 80) i;};
$node->sql($push);

sub crash_into
{
	my ($file_system, $kernel) = @_;
	local @ENV{qw(LD_PRELOAD EVENTS FILE_SYSTEM KERNEL)} = ($library, $events, $magic{$file_system}, $kernel);

	$node->kill9_everything;
	unlink $events;
	$node->start;
	$node->sql('select count(*) from qlog_queues');
	return;
}

# The syncs of the commit of this SQL.
sub syncs_of
{
	my ($sql) = @_;

	$node->sql("$push select qlog_checkpoint()");
	my ($pid) = split /\n/, $node->sql("select pg_backend_pid(); $sql");
	return join ' ', slurp_file($events) =~ /^$pid (\w+)$/mg;
}

crash_into('xfs', '5.17.0');
like(slurp_file($events), qr/^(\d+) syncfs\n(?:\1 system\n)+\1 queue$/m, 'a start flushes both devices after syncfs');
is(syncs_of($push), 'syncfs queue', 'XFS: a commit syncs a file after syncfs');

# The lease is written to the system log, which lies on the other device.
like(syncs_of("select from queue_pop('q1', lease => '1 h'); $push"), qr/syncfs (?:queue system|system queue)$/, 'and one on each device');

crash_into('ext4', '6.1.0');
is(syncs_of($push), 'syncfs queue', 'ext4: the same');

$node->append_conf('postgresql.conf', 'qlog.sync_method = syncfs');
foreach my $case ([ 'fuse', '6.1.0' ], [ 'ext4', '5.16.20' ])
{
	crash_into(@$case);
	is(syncs_of($push), join(' ', ('queue') x 80), "@$case: each file is synced, whatever the setting");
	unlike(slurp_file($events), qr/syncfs/, "@$case: at the start too");
}

$node->stop;
done_testing();
