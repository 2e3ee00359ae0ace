# Builds and runs the images of src/packaging/Containerfile with buildah, which needs root, but no daemon and no registry.
# Their bases come from test/containers. QLOG_IMAGES names a directory that keeps the images for the next run.
#
# All containers share one network, which has nothing but its loopback.

package QlogContainers;

use strict;
use warnings;

# The test starts again with mounts of its own, so that none outlasts it.
BEGIN
{
	exec 'unshare', '--mount', $^X, (map { "-I$_" } @INC), $0 if $> == 0 && !$ENV{HAS_OWN_MOUNTS}++;
}

use Exporter 'import';
use IPC::Run ();
use JSON::PP;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep);

our @EXPORT = qw(await output_of);

my $source = $ENV{TEST_SOURCE};
my ($scratch, $network, @buildah, @containers, @mounts);
my @build_flags = qw(--isolation chroot --pull-never --layers);
my @arguments = map { ('--build-arg', $_) } qw(NODE=localhost/base-node MICROMAMBA=localhost/base-micromamba DEB_BUILD_OPTIONS=noopt);

END
{
	local $?;
	$_->remove foreach @containers;
	system 'umount', $_ foreach reverse @mounts;
}

# Returns what a command prints, and dies if it fails.
sub output_of
{
	my (@command) = @_;
	my ($out, $errors);

	IPC::Run::run(\@command, '<', \undef, '>', \$out, '2>', \$errors) or die "@command failed:\n$out$errors";
	return $out =~ s/\n\z//r;
}

# Repeats the code until it is true, and returns false if that takes too long.
sub await
{
	my ($code) = @_;
	my $deadline = time + $PostgreSQL::Test::Utils::timeout_default;

	until ($code->())
	{
		return 0 if time > $deadline;
		sleep 0.3;
	}
	return 1;
}

# Makes the network, and the images localhost/base-postgres, localhost/base-node and localhost/base-micromamba.
sub set_up
{
	$scratch = PostgreSQL::Test::Utils::tempdir;
	my $store = $ENV{QLOG_IMAGES} // $scratch;
	my $context = "$store/context";

	@buildah = ('buildah', '--root', "$store/root", '--runroot', "$store/run", '--storage-driver', 'overlay');
	output_of('mkdir', '-p', $context);
	unless (-e "$context/debian.tar")
	{
		my ($mirror) = grep { !/-security/ } output_of('apt-get', 'indextargets', '--format', '$(CREATED_BY) $(ORIGIN) $(REPO_URI)') =~ /^Packages Debian (.*)/mg;

		# Only sid has PostgreSQL 18. Its release file counts as expired where a mirror stands still.
		output_of(qw(mmdebstrap --variant=minbase --dpkgopt=force-unsafe-io), '--aptopt=Acquire::Check-Valid-Until "false"',
			'--aptopt=APT::Install-Recommends "false"', 'sid', "$context/new.tar", $mirror);
		rename "$context/new.tar", "$context/debian.tar" or die $!;
	}
	output_of('sh', '-c', '"$0" >"$1"', "$source/test/lib/pack_node.sh", "$context/node.tar");
	output_of(qw(install -m 755), "$source/test/containers/entrypoint.sh", $context);
	output_of('sh', '-c', 'install "$(command -v micromamba)" "$0"', $context);
	output_of(qw(install -m 644 /etc/ssl/certs/ca-certificates.crt), "$context/certificates.crt");
	output_of(@buildah, 'build', @build_flags, '-f', "$source/test/containers/Containerfile", '--target', $_, '-t', "localhost/base-$_", $context)
	  foreach qw(postgres node micromamba);

	$network = "$scratch/network";
	append_to_file($network, '');
	output_of('unshare', "--net=$network", qw(ip link set lo up));
	push @mounts, $network;
	return;
}

# Builds a target of the Containerfile, or its last stage, and returns the image's name.
sub build
{
	my ($target) = @_;
	my $image = 'localhost/qlog-' . ($target // 'default');

	output_of(@buildah, 'build', @build_flags, @arguments, '--build-arg', 'BASE=localhost/base-postgres',
		'-f', "$source/src/packaging/Containerfile", ($target ? ('--target', $target) : ()), '-t', $image, $source);
	return $image;
}

# Runs "make extension-image", and returns a directory with the image's files.
sub extension_files
{
	output_of('make', '-C', $source, 'extension-image', "ENGINE=@buildah", "ENGINE_FLAGS=@build_flags @arguments", 'BASE=localhost/base-postgres');
	return output_of(@buildah, 'mount', __PACKAGE__->new('localhost/qlog-extension')->{name});
}

# Returns a directory on a new file system of 40 GB that is 90% full. Its image file is sparse.
sub nearly_full_disk
{
	my $disk = "$scratch/disk";

	output_of('truncate', '--size=40G', "$disk.img");
	output_of('mkfs.ext4', '-q', '-m', 0, '-E', 'lazy_journal_init=1', "$disk.img");
	mkdir $disk or die $!;
	output_of('mount', '-o', 'loop,noinit_itable', "$disk.img", $disk);
	push @mounts, $disk;
	my ($free) = output_of('df', '--output=avail', '-B1', $disk) =~ /(\d+)/;
	output_of('fallocate', '--length', int(0.9 * $free), "$disk/ballast");
	return $disk;
}

# Returns the start of a command line that runs a program of this system in the containers' network.
sub in_network { return ('nsenter', "--net=$network") }

# new(IMAGE, environment => {...}, volumes => ['DIRECTORY:PATH', ...], command => [...])
sub new
{
	my ($class, $image, %options) = @_;
	my $name = output_of(@buildah, qw(from --pull-never --add-host server:127.0.0.1), $image);
	my $self = bless { environment => {}, volumes => [], %options, image => $image, name => $name, log => "$scratch/" . @containers . '.log' }, $class;

	push @containers, $self;

	# If a volume is mounted where the image declares one, buildah 1.28 takes either of the two.
	output_of(@buildah, 'config', '--volume', '/var/lib/postgresql-', $name) if grep { m{:/var/lib/postgresql$} } @{ $self->{volumes} };
	return $self;
}

# Each program gets process ids of its own, so that its children end with it.
sub command_line
{
	my ($self, @command) = @_;
	my $environment = $self->{environment};

	return (in_network(), qw(unshare --pid --mount-proc --kill-child), @buildah, qw(run --isolation chroot),
		(map { ('--env', "$_=$environment->{$_}") } keys %$environment), (map { ('--volume', $_) } @{ $self->{volumes} }),
		$self->{name}, '--', @command);
}

# Starts the image's entry point, which "buildah run" does not do by itself.
sub start
{
	my ($self) = @_;
	my $config = decode_json(output_of(@buildah, 'inspect', $self->{name}))->{OCIv1}{config};
	my @command = map { @{ $_ // [] } } $config->{Entrypoint}, $self->{command} // $config->{Cmd};

	$self->{process} = IPC::Run::start([ $self->command_line(@command) ], '<', '/dev/null', '&>', $self->{log});
	return $self;
}

# Returns what a command prints in a twin of the container. Two runs in one container would remove each other's mount points.
sub run
{
	my ($self, @command) = @_;

	$self->{twin} //= __PACKAGE__->new($self->{image}, %$self{qw(environment volumes)});
	return output_of($self->{twin}->command_line(@command));
}

sub output { return slurp_file($_[0]{log}) }

# Kills all processes of the container, and deletes what is not in a volume.
sub remove
{
	my ($self) = @_;

	return if $self->{removed}++;
	if (my $process = $self->{process})
	{
		# "unshare" has one child, and the kernel lets that go only when all others are gone.
		my $pid = $process->{KIDS}[0]{PID};

		kill 'KILL', split ' ', slurp_file("/proc/$pid/task/$pid/children") if -e "/proc/$pid";
		$process->finish;
		note "the output of $self->{name}:\n", $self->output unless Test::More->builder->is_passing;
	}
	output_of(@buildah, 'rm', $self->{name});
	return;
}

1;
