# Cross-compiles qlog for arm64, and runs Debian's PostgreSQL for arm64 with it in an emulator. The SQL tests must pass there, and
# each architecture must open what the other has stored. The emulator keeps the order of memory accesses that its host has.
# QLOG_ARM64 names a directory of the test's user that keeps the packages and the build for the next run.
#
# Debian has no GCC 16 for cross-compiling, so clang compiles, with the linker and the startup files of Debian's cross compiler.
#
# Needs: clang-22 gcc-aarch64-linux-gnu qemu-user

use strict;
use warnings;

use Config;
use PostgreSQL::Test::Utils;
use QlogEveryState;
use QlogNode;
use Test::More;

plan skip_all => 'needs an x86-64 host' unless $Config{archname} =~ /^x86_64/;

my $inputs = $ENV{TEST_INPUTS};
my $scratch = PostgreSQL::Test::Utils::tempdir;
my $kept = $ENV{QLOG_ARM64} // $scratch;
my $root = "$kept/root";
my ($major) = `postgres --version` =~ /(\d+)/;

# Unpacks the packages for arm64 from this system's sources. With a state of its own, apt needs no privilege.
sub make_root
{
	my @apt = ('apt-get', '-q', '-y', map { ('-o', $_) } 'APT::Architecture=arm64', 'APT::Architectures=arm64', 'Debug::NoLocking=true',
		"Dir::State=$scratch", 'Dir::State::status=/dev/null', "Dir::Cache=$scratch");

	system_or_bail('mkdir', '-p', $root, "$scratch/lists/partial", "$scratch/archives/partial");
	system_or_bail(@apt, 'update');
	system_or_bail(@apt, qw(install --download-only --no-install-recommends), "postgresql-$major",
		qw(libc6-dev libpq-dev liblmdb-dev libzstd-dev libxxhash-dev libkrb5-dev));

	# The headers depend on a compiler for arm64, which is not needed.
	system_or_bail('env', '-C', "$scratch/archives", @apt, 'download', "postgresql-server-dev-$major");
	system_or_bail('dpkg-deb', '--extract', $_, $root) foreach glob "$scratch/archives/*.deb";
	return;
}

# Returns the path of a script that runs one of PostgreSQL's programs in the emulator.
sub emulated
{
	my ($program) = @_;

	append_to_file("$scratch/$program", qq{#!/bin/sh\nexec qemu-aarch64 -L '$root' '$root/usr/lib/postgresql/$major/bin/$program' "\$@"\n});
	chmod 0755, "$scratch/$program" or die $!;
	return "$scratch/$program";
}

make_root() unless -d $root;
my $postgres = emulated('postgres');
my @make = ('make', '-s', '-C', "$kept/source", 'PG_CONFIG=' . emulated('pg_config'), 'CC=clang-22',
	"COPT=--target=aarch64-linux-gnu --sysroot=$root -g0");

system_or_bail('mkdir', '-p', "$kept/source");
system_or_bail('cp', '-r', '--preserve=timestamps', (map { "$inputs/$_" } qw(Makefile qlog.control src sql doc)), "$kept/source");

# With DESTDIR, make does not try to run the server. pg_config already names places in the root.
ok(run_log([ @make, qw(-j2 DEBUG=1 WERROR=1 DESTDIR=/ install install-pgmq) ]), 'qlog builds for arm64 without a warning')
  or BAIL_OUT('there is nothing to run');

sub start_on_arm64
{
	my ($node) = @_;

	system_or_bail('pg_ctl', '-w', '-D', $node->data_dir, '-l', $node->logfile, '-p', $postgres, 'start');
	$node->_update_pid(1);
	return like($node->sql('select version()'), qr/ on aarch64-/, $node->name . ' runs on arm64');
}

# The expected files name the user.
local $ENV{PGUSER} = 'postgres';

sub new_cluster
{
	my ($name) = @_;
	my $node = QlogNode->new($name);

	# These are the defaults, which the expected files assume.
	$node->init(extra => [qw(-U postgres)]);
	$node->append_conf('postgresql.conf', "wal_level = replica\nmax_wal_senders = 10\nqlog.history_interval = 1min");
	return $node;
}

# The files are left by a clean shutdown in one round, and need recovery in the other.
foreach my $end ('a shutdown', 'a kill')
{
	foreach my $writer ('x86', 'arm64')
	{
		my $node = new_cluster("$writer, $end" =~ s/\W+/_/gr);

		$writer eq 'x86' ? $node->start : start_on_arm64($node);
		fill_work($node, '1.0');
		$node->safe_psql('work', 'select qlog_checkpoint()');
		$node->safe_psql('work', "select queue_create('tail'); select queue_push('tail', to_json(repeat('é', n)), 'é' || n % 7) from generate_series(1, 500) n");
		my $contents = work_contents($node);

		$end eq 'a kill' ? $node->kill9_everything : $node->stop;
		$writer eq 'x86' ? start_on_arm64($node) : $node->start;
		is(work_contents($node), $contents, "the other architecture finds all that $writer has left at $end");
		is($node->safe_psql('work', "select queue_push('tail', '0', 'é0'); select count(*) from queue_pop('tail', 999, partition => 'é0')") =~ s/.*\n//r,
			72, 'it finds a key that is not ASCII');
		$node->safe_psql('work', "select queue_drop('tail')");
		finish_work_ok($node);
		is($node->safe_psql('work', 'select * from qlog_damage'), '', 'no file is damaged');
		$node->stop;
	}
}

my ($regress) = run_command([ @make, 'show-regress' ]);
my @specs = map { m{(\w+)\.spec$} } glob "$inputs/test/isolation/specs/*.spec";
my $isolation = $ENV{PG_REGRESS} =~ s{regress/pg_regress$}{isolation/pg_isolation_regress}r;

foreach my $suite ([ 'regress', $ENV{PG_REGRESS}, $inputs, split ' ', $regress ], [ 'isolation', $isolation, "$inputs/test/isolation", @specs ])
{
	my ($kind, $program, $directory, @tests) = @$suite;
	my $node = new_cluster($kind);
	my $out = "$scratch/$kind";
	my @options = ('--host=' . $node->host, '--port=' . $node->port, "--dbname=qlog_$kind", '--encoding=UTF8', '--bindir=',
		"--inputdir=$directory", "--outputdir=$out");

	start_on_arm64($node);
	ok(run_log([ $program, @options, @tests ]), 'all ' . @tests . " tests of $kind pass on arm64") or diag slurp_file("$out/regression.diffs");
	$node->stop;
}

done_testing();
