# On a file system that lacks something, qlog works or says what is missing (doc/operations/memory-and-disk.md).
# A preloaded library imitates the traits that the variable TRAITS lists.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use Test::More;

my $library = QlogPlatform::library('traits', <<'C');
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#define HAS(trait) (strstr(getenv("TRAITS"), trait) != NULL)
#define REAL(function) ((__typeof__(&function)) dlsym(RTLD_NEXT, #function))
#define FAIL(error) (errno = (error), -1)
#define POPULATE_WRITE 23

int
fsync(int fd)
{
	struct stat st;

	return HAS("no_directory_sync") && fstat(fd, &st) == 0 && S_ISDIR(st.st_mode) ? FAIL(EINVAL) : 0;
}

int
fcntl(int fd, int command, ...)
{
	va_list		arguments;
	void	   *argument;

	va_start(arguments, command);
	argument = va_arg(arguments, void *);
	va_end(arguments);
	return command == F_SETLK && HAS("no_locks") ? FAIL(ENOLCK) : REAL(fcntl)(fd, command, argument);
}

void *
mmap(void *address, size_t length, int protection, int flags, int fd, off_t offset)
{
	char		link[64];
	char		path[4096] = "";

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, ".mdb") && (HAS("fuse") || HAS("9p")))
		return (void *) (long) FAIL(HAS("fuse") ? ENODEV : EINVAL);
	return REAL(mmap)(address, length, protection, flags, fd, offset);
}

int
madvise(void *address, size_t length, int advice)
{
	if (advice == POPULATE_WRITE && (HAS("no_room_to_overwrite") || HAS("old_kernel")))
		return FAIL(HAS("old_kernel") ? EINVAL : EFAULT);
	return REAL(madvise)(address, length, advice);
}

int
fallocate(int fd, int mode, off_t offset, off_t length)
{
	return HAS("compresses") ? ftruncate(fd, offset + length) : REAL(fallocate)(fd, mode, offset, length);
}

int
statfs(const char *path, struct statfs *fs)
{
	int			rc = REAL(statfs)(path, fs);

	fs->f_type = HAS("btrfs") ? 0x9123683e : HAS("zfs") ? 0x2fc12fc1 : 0xef53;
	return rc;
}

int
statvfs(const char *path, struct statvfs *fs)
{
	int			free_mb = HAS("small") ? 12 : 1000;

	*fs = (struct statvfs) {.f_frsize = 1 << 20, .f_blocks = free_mb + 1, .f_bfree = free_mb, .f_bavail = free_mb};
	return 0;
}
C
my $node = QlogNode->new('main');

sub restart_on
{
	my ($traits) = @_;

	$node->stop;
	local @ENV{qw(LD_PRELOAD TRAITS)} = ($library, $traits);
	$node->start;
	return;
}

sub error_of_push
{
	return ($node->psql('postgres', "\\set VERBOSITY verbose\nselect queue_push('q', '1')"))[2];
}

sub disk_check
{
	$node->poll_sql('select disk_reserve > 0 from qlog_stat_log');
	return $node->sql(q{select status, detail from qlog_check_setup() where name = 'disk_marks'});
}

$node->init;
$node->append_conf('postgresql.conf', "fsync = on\nqlog.disk_high_pct = 85");
restart_on('no_directory_sync');
$node->sql('create extension qlog; create table t as select 1');
is(error_of_push(), '', 'a first start and a new queue need no sync of a directory');

foreach my $case (
	[ 'no_locks', qr/58030.*HINT:  The file system must support fcntl\(\) locks/s ],
	[ 'fuse', qr/58030.*HINT:  The file system must support shared mmap/s ],
	[ '9p', qr/58030.*HINT:  The file system must support shared mmap/s ],
	[ 'no_room_to_overwrite', qr/53100.*lock file of the store.*HINT:  Make room/s ])
{
	my ($trait, $error) = @$case;

	restart_on($trait);
	like(error_of_push(), $error, "$trait: a push says what is missing");
	is($node->sql('table t'), 1, "$trait: tables work");
}

restart_on('old_kernel small');
is($node->sql('select count(*) from qlog_messages'), 1, 'the queues open if the kernel cannot probe the lock file');
is(disk_check(), 'ok|The disks are at most 80% full.', 'a small ext4 draws no warning');

restart_on('btrfs');
like(disk_check(), qr/^ok\|.*reserve does not protect it. It has 1000 MB free/, 'a healthy btrfs gets a remark, but no warning');

foreach my $trait (qw(zfs compresses))
{
	unlink $node->qlog_dir . '/pgsql_tmp.qlog_reserve' or die "reserve: $!";
	restart_on("$trait small");
	like(disk_check(), qr/^warning\|.*reserve does not protect it. It has 12 MB free/, "$trait: few free bytes draw a warning");
	is(error_of_push(), '', "$trait: few free bytes refuse no push");
}
$node->stop;

done_testing();
