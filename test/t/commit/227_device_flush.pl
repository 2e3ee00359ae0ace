# syncfs() is used only where it is known to work, and only for the logs on its device. It is followed by the sync of a file there, because
# XFS may send no cache flush otherwise. A preloaded library notes the syncs, and names the devices, the file system and the kernel.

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
#include <sys/stat.h>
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

/* The journal and the logs of q7 and q9 seem to lie on another device. */
static int
is_apart(const char *path)
{
	return strstr(path, "/q0/") != NULL || strstr(path, "/q7/") != NULL || strstr(path, "/q9/") != NULL;
}

int
stat(const char *path, struct stat *st)
{
	int			rc = fstatat(AT_FDCWD, path, st, 0);

	st->st_dev += is_apart(path);
	return rc;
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
		note(strstr(path, "/q0/") != NULL ? "system" : is_apart(path) ? "apart" : "queue");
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

sub push_to { return "select count(queue_push('q' || i, '1')) from generate_series(1, $_[0]) i;" }

my $push = push_to(80);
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

# The syncs of the commit of this SQL: syncfs, and then the later ones in alphabetical order. Only those flush the device.
sub syncs_of
{
	my ($sql) = @_;

	$node->sql("$push select qlog_checkpoint()");
	my ($pid) = split /\n/, $node->sql("select pg_backend_pid(); $sql");
	my @syncs = slurp_file($events) =~ /^$pid (\w+)$/mg;
	my ($at) = grep { $syncs[$_] eq 'syncfs' } 0 .. $#syncs;
	return join ' ', defined $at ? ('syncfs', sort @syncs[ $at + 1 .. $#syncs ]) : sort @syncs;
}

crash_into('xfs', '5.17.0');
like(slurp_file($events), qr/^(\d+) syncfs\n(?:\1 system\n)+(?:\1 queue\n)+(?:\1 apart\n){2}/m,
	'after syncfs, a start flushes the device and syncs each log on the other one');
is(syncs_of($push), 'syncfs apart apart queue', 'XFS: so does a commit');

# The lease is written to the system log.
is(syncs_of("select from queue_pop('q1', lease => '1 h'); $push"), 'syncfs apart apart queue system', 'also with the system log');
is(syncs_of(push_to(17)), join(' ', ('apart') x 2, ('queue') x 15), 'the logs of another device do not count towards a syncfs');

crash_into('ext4', '6.1.0');
is(syncs_of($push), 'syncfs apart apart queue', 'ext4: the same');

$node->append_conf('postgresql.conf', 'qlog.sync_method = syncfs');
foreach my $case ([ 'fuse', '6.1.0' ], [ 'ext4', '5.16.20' ])
{
	crash_into(@$case);
	is(syncs_of($push), join(' ', ('apart') x 2, ('queue') x 78), "@$case: each file is synced, whatever the setting");
	unlike(slurp_file($events), qr/syncfs/, "@$case: at the start too");
}

$node->stop;
done_testing();
