# A user without sudo follows doc/install.md: first into a prefix of its own, which PostgreSQL 18 finds through
# extension_control_path, and then into the environment of conda-forge that has PostgreSQL and the libraries.
#
# Needs from conda-forge: postgresql=18 lmdb zstd xxhash gcc_linux-64=16 sysroot_linux-64=2.17
# Needs root

use strict;
use warnings;

use File::Temp qw(tempdir);
use IPC::Run ();
use QlogPage;
use Test::More;

plan skip_all => 'needs micromamba' unless $ENV{TEST_CONDA};
plan skip_all => 'needs root' unless $> == 0;

my $conda = $ENV{TEST_CONDA};
my $home = tempdir('qlog-prefixes.XXXXXX', DIR => '/tmp', CLEANUP => 1);
my ($uid, $gid) = (getpwnam 'nobody')[ 2, 3 ];
my @blocks = map { $_->{code} } page_blocks('doc/install.md', 'sh');
my ($settings) = grep { /extension_control_path/ } map { $_->{code} } page_blocks('doc/install.md', 'ini');

# Runs a script as the user, in its copy of the tree. Returns the output, and dies if the script fails.
sub as_user
{
	my ($script) = @_;
	my @environment = (
		"HOME=$home", "CONDA_PREFIX=$conda", "PATH=$home/bin:$conda/bin:/usr/bin:/bin", 'LC_ALL=C.UTF-8',
		"PGHOST=$home", 'PGDATABASE=postgres', "PGDATA=$home/data", 'MAKEFLAGS=-s -j2');
	my @command = ('setpriv', "--reuid=$uid", "--regid=$gid", '--clear-groups', 'env', '-i', @environment);
	my ($output, $errors);

	IPC::Run::run([ @command, 'sh', '-ec', "cd $home/tree; $script" ], '<', \undef, '>', \$output, '2>', \$errors)
	  or die "$script: $output$errors";
	chomp $output;
	return $output;
}

sub put
{
	my ($name, $text) = @_;

	open(my $file, '>', "$home/$name") or die $!;
	print $file $text;
	close $file;
	return chmod 0755, "$home/$name";
}

# Makes a server with these settings, and runs a job through a crash, a dump and the installed programs.
sub try_server
{
	my ($conf, $prefix) = @_;
	my $start = "pg_ctl -s -w -l $home/log";

	put('more.conf', "shared_preload_libraries = qlog\nqlog.disk_high_pct = 100\nlisten_addresses = ''\n"
		  . "unix_socket_directories = '$home'\n$conf");
	as_user(qq{rm -rf "\$PGDATA"; initdb -N -A trust; cat $home/more.conf >>"\$PGDATA/postgresql.conf"; $start start});
	as_user(q{psql -Xc "create extension qlog_jobs cascade; select queue_push('q', '7')"});
	as_user("$start -m immediate restart; createdb copy; pg_dump | psql -Xq -v ON_ERROR_STOP=1 copy");
	as_user(q{psql -X copy -c "select qlog_finish_move()" -c "select job_ack(lease_id, message_id, payload) from queue_pop('q')"});
	is(as_user(q{psql -XAt copy -c "select result from job_outcomes"}), 7, 'a job outlives a crash and a dump');

	my $maps = as_user(q{psql -XAtc "select pg_read_file('/proc/self/maps')"});
	like($maps, qr{\Q$prefix\E/lib/(?:postgresql/)?qlog\.so}, 'the server has loaded the library from there');
	like($maps, qr{\Q$conda\E/lib/lib$_}, "with conda's $_") foreach qw(lmdb zstd xxhash);
	as_user("$start stop");
	like(as_user(qq{$prefix/bin/qlog_dump --verify "\$PGDATA/qlog" && echo verified}), qr/verified$/, 'qlog_dump runs');
	return;
}

END { local $?; as_user('pg_ctl -s -m immediate stop') if $home && -e "$home/data/postmaster.pid" }

mkdir "$home/$_" or die $! foreach qw(tree bin);
system("tar -c -C '$ENV{TEST_SOURCE}' --exclude=node_modules Makefile qlog.control sql src doc/man | tar -x -C $home/tree") == 0
  or die 'could not copy the tree';
system('chown', '-R', "$uid:$gid", $home) == 0 or die 'could not give the tree away';
put('bin/sudo', "#!/bin/sh\necho 'this user has no sudo' >&2\nexit 1\n");

# Optimization would only make the test slower.
my $compiler = as_user('pg_config --cc');
put("bin/$compiler", qq{#!/bin/sh\nexec $conda/bin/$compiler "\$@" -O0 -g0 -U_FORTIFY_SOURCE\n});

subtest 'a prefix of its own, beside a PostgreSQL that the user cannot write' => sub {
	my ($install) = grep { /prefix=/ } @blocks;

	as_user($install =~ s{/opt/qlog}{$home/extras}gr);
	ok(!-e "$conda/lib/qlog.so", "PostgreSQL's own directories get nothing");
	try_server($settings =~ s{/opt/qlog}{$home/extras}gr, "$home/extras");
};

subtest "conda's prefix" => sub {
	my ($install) = grep { /CONDA_PREFIX/ } @blocks;
	my @directories = map { "$conda/$_" } qw(bin lib share/extension share/man share/man/man1 share);

	# The files may be hard links into a cache, so only directories change their owner.
	chown $uid, $gid, @directories;
	as_user('rm qlog.so src/bin/qlog_dump build/gcc/src/bin/qlog_dump');
	as_user($install =~ s/^conda install.*\n//mr);
	try_server('', $conda);
	as_user('make uninstall');
	is_deeply([ map { glob "$_/qlog*" } @directories ], [], 'make uninstall leaves nothing');
};

done_testing();
