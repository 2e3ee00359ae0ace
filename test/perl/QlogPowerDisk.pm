# QlogPowerDisk: gives a test ext4 file systems of its own, on image files, whose power it can cut.
#
#   use QlogPowerDisk '2G', '64M';             one size for each disk
#   my $disk = QlogPowerDisk::directory();     where the first disk is mounted; directory(1) is the second
#   QlogPowerDisk::move(1, "$disk/logs");      mounts the second disk there instead
#   QlogPowerDisk::unmount(1);                 takes the second disk away, until QlogPowerDisk::mount(1)
#   QlogPowerDisk::cut();                      from now on all I/O fails, and what was not synced is lost
#   QlogPowerDisk::restore();                  mounts the disks again, once no process uses them
#
# Mounting takes root, so the test needs a line "# Needs root"; without root it is skipped. Only this module keeps that privilege.
# The test goes on in a child, as the owner of its directory, so this comes before anything that has side effects. The mount is in a
# namespace of its own, and goes away with the last process.

package QlogPowerDisk;

use strict;
use warnings;

use Cwd qw(abs_path);
use Fcntl qw(O_DIRECTORY O_NOFOLLOW O_RDONLY);
use IO::Handle;
use POSIX ();
use Socket qw(AF_UNIX PF_UNSPEC SOCK_STREAM);

my $EXT4_IOC_SHUTDOWN = 0x8004587d;
my $EXT4_GOING_FLAGS_NOLOGFLUSH = 2;

my $home = abs_path($ENV{TESTDIR} || '.');
my @mount_points;    # of each disk; only root's process follows the moves
my $to_root;

sub directory { return "$home/disk" . ($_[0] // 0) }
sub move { return _ask("move $_[0] " . abs_path($_[1])) }
sub mount { return _ask("mount $_[0]") }
sub unmount { return _ask("unmount $_[0]") }
sub cut { return _ask('cut') }
sub restore { return _ask('restore') }

sub _ask
{
	my ($request) = @_;

	print {$to_root} "$request\n";
	my $answer = readline($to_root) // "no answer\n";
	die "$request: $answer" if $answer ne "ok\n";
	return;
}

sub _skip
{
	my ($reason) = @_;

	print "1..0 # SKIP $reason\n";
	exit 0;
}

sub _image { return directory($_[0]) . '.img' }
sub _mount { return system(qw(mount -t ext4 -o loop), _image($_[0]), $mount_points[ $_[0] ]) == 0 }
sub _unmount { return system('umount', $mount_points[ $_[0] ]) == 0 }

# The file behind the loop device that an open file is on, or '' on any other device.
sub _backing_file
{
	my ($handle) = @_;
	my $device = (stat $handle)[0];
	my $major = ($device >> 8) & 0xfff;
	my $minor = ($device & 0xff) | (($device >> 12) & 0xffffff00);

	open(my $file, '<', "/sys/dev/block/$major:$minor/loop/backing_file") or return '';
	chomp(my $path = readline($file) // '');
	close $file;
	return $path;
}

# The ioctl stops whichever file system the handle is on, so this very handle is checked first.
sub _cut
{
	my $flags = pack('L', $EXT4_GOING_FLAGS_NOLOGFLUSH);

	# One disk may be mounted on the other, so all are opened before the first is stopped.
	my @handles;
	foreach my $disk (0 .. $#mount_points)
	{
		sysopen($handles[$disk], $mount_points[$disk], O_RDONLY | O_DIRECTORY | O_NOFOLLOW) or die "cannot open the disk: $!\n";
		die "the directory is not on the test's image\n" if _backing_file($handles[$disk]) ne _image($disk);
	}
	foreach my $handle (@handles)
	{
		ioctl($handle, $EXT4_IOC_SHUTDOWN, $flags) or die "ioctl: $!\n";
		close $handle;
	}
	return;
}

sub _restore
{
	_unmount($_) or die "cannot unmount\n" foreach reverse 0 .. $#mount_points;
	_mount($_) or die "cannot mount\n" foreach 0 .. $#mount_points;
	return;
}

sub _move
{
	my ($disk, $path) = @_;

	die "the path is not on the first disk\n" if index($path, directory() . '/') != 0;
	_unmount($disk) or die "cannot unmount\n";
	$mount_points[$disk] = $path;
	_mount($disk) or die "cannot mount\n";
	return;
}

# Answers the test until it has ended, and exits as it has.
sub _serve
{
	my ($to_test, $pid) = @_;
	my %actions = (
		cut => \&_cut,
		restore => \&_restore,
		move => \&_move,
		mount => sub { _mount(@_) or die "cannot mount\n" },
		unmount => sub { _unmount(@_) or die "cannot unmount\n" });

	while (my $request = readline $to_test)
	{
		chomp $request;
		my ($action, @arguments) = split / /, $request, 3;
		print {$to_test} eval { $actions{$action}->(@arguments); "ok\n" } // $@;
	}
	waitpid($pid, 0);
	exit($? == 0 ? 0 : 1);
}

sub import
{
	my ($class, @sizes) = @_;
	my ($user, $group) = (stat $home)[ 4, 5 ];

	_skip('only root can mount an image') if $> != 0;
	if (!$ENV{QLOG_POWER_DISK})
	{
		_skip('there are no mount namespaces here') if system(qw(unshare --mount true)) != 0;
		exec 'env', 'QLOG_POWER_DISK=1', 'unshare', '--mount', $^X, (map { "-I$_" } @INC), $0 or die $!;
	}
	foreach my $disk (0 .. $#sizes)
	{
		$mount_points[$disk] = directory($disk);
		mkdir directory($disk) or die "cannot make the mount point: $!";
		system('truncate', '-s', $sizes[$disk], _image($disk)) == 0 or die 'cannot make the image';
		system(qw(mkfs.ext4 -q -E), "root_owner=$user:$group", _image($disk)) == 0 or die 'cannot format the image';
		_mount($disk) or _skip('no image can be mounted here');
	}

	socketpair($to_root, my $to_test, AF_UNIX, SOCK_STREAM, PF_UNSPEC) or die "socketpair: $!";
	$_->autoflush(1) foreach $to_root, $to_test;
	my $pid = fork // die "fork: $!";
	if ($pid != 0)
	{
		close $to_root;
		_serve($to_test, $pid);
	}
	close $to_test;
	$) = "$group $group";    ## no critic (RequireLocalizedPunctuationVars)
	POSIX::setgid($group);
	POSIX::setuid($user);
	die 'cannot give up root' if $< == 0 || $> == 0;
	return;
}

1;
