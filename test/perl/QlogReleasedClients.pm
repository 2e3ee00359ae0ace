# Runs a release's tests of the packages, unchanged, on today's packages. See test/releases/clients/README.md.

package QlogReleasedClients;

use strict;
use warnings;

use Exporter 'import';
use File::Basename 'dirname';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogSize;
use Test::More;

our @EXPORT = qw(released_tests_ok);

# Does today's tree still have every line of a released TAP file, and of the programs that it names? Then today's tests repeat it.
sub is_repeated
{
	my ($tree, $today, $test) = @_;
	my $text = slurp_file("$tree/test/t/$test.pl");
	my @in_packages = map { ("src/clients/python/tests/$_", "src/clients/node/test/$_") } $text =~ /\b(\w+\.py|\w+\.test\.js)\b/g;
	my @folders = map { dirname($_) } $text =~ m{\b(test/clients/\w+/[\w.]+)}g;

	# A test may also name a whole folder of programs.
	push @folders, $text =~ m{\b(test/clients/\w+)"}g;

	# QlogDjango names the programs of these tests.
	push @folders, 'test/clients/jobs/django' if $text =~ /QlogDjango/;
	foreach my $path ("test/t/$test.pl", grep { -e "$tree/$_" } @in_packages, @folders)
	{
		my ($differences) = run_command([ qw(diff -rN), "$tree/$path", "$today/$path" ]);
		return 0 if $differences =~ /^</m;
	}
	return 1;
}

# released_tests_ok(RELEASE, TEST...): each TEST is a TAP file of the release below test/t, without its ending.
sub released_tests_ok
{
	my ($release, @tests) = @_;
	my $today = $ENV{TEST_INPUTS};
	my $folder = "$today/test/releases/clients";
	my $tree = PostgreSQL::Test::Utils::tempdir;

	system_or_bail('tar', '-xf', QlogHistory::archive($release, 'tests'), '-C', $tree);
	if (!is_full_run() && !$ENV{TEST_NAMED})
	{
		@tests = grep { !is_repeated($tree, $today, $_) } @tests;
		plan skip_all => "today's tests have all that these have" if !@tests;
	}

	# The release's examples come last, so that they replace today's.
	system_or_bail('sh', '-ec', qq{
		cd '$tree'
		cp '$today/qlog.control' .
		cp -n '$today/test/clients/schema.sql' test/clients
		cp -r '$today/doc/clients/python' '$today/doc/clients/node' doc/clients
		cp -r src/clients/* doc/clients
		cp -r '$folder/python/.' doc/clients/python});

	local $ENV{TEST_INPUTS} = $tree;
	local $ENV{PYTHONPATH} = "$folder/python";
	local $ENV{NODE_OPTIONS} = "--require $folder/node/private_names.js";
	foreach my $test (@tests)
	{
		my @command = ($^X, (map {"-I$_"} @INC), "$tree/test/t/$test.pl");
		my $finished = IPC::Run::run(\@command, '<', \undef, '>', \my $results, '2>', \my $errors);
		my @results = $results =~ /^((?:not )?ok .*)/mg;

		ok(!/^not/, "$test: " . s/^(not )?ok //r) foreach @results;
		ok($finished && $results =~ /^1\.\./m, "$test runs to its end") or diag $errors;
	}
	return;
}

1;
