# make test-of names the tests that were written for a file, beside those that were measured.
#
# Each subtest adds commits to a small repository, and asks for the tests of one of its files.
# Needs: git python3

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use Test::More;

my $home = PostgreSQL::Test::Utils::tempdir;

sub shell
{
	my ($commands) = @_;

	system_or_bail('sh', '-ec', "cd '$home/whole'; $commands");
	return;
}

# Adds a line to each of these C files and TAP tests, and commits all changes.
sub commit
{
	my @files = map { /\.c$/ ? "src/core/room/$_" : "test/t/room/$_.pl" } @_;

	append_to_file("$home/whole/$_", "a line of $_\n") foreach @files;
	shell('git add -A; git -c user.name=test -c user.email=test@example.org commit -qm change');
	return;
}

# Returns the names of a file's TAP tests, and in a list also what the program has said about them.
sub tests_of
{
	my ($file, $clone) = @_;
	my $tree = "$home/" . ($clone // 'whole');
	my ($words, $said) = run_command([ 'python3', '-B', "$tree/test/coverage/tests_of.py", "$tree/src/core/room/$file" ]);
	my $names = join ' ', $words =~ m{tap/(\w+)}g;

	return wantarray ? ($names, $said) : $names;
}

mkdir "$home/whole" or die "mkdir: $!";
shell(qq{
	git init -q
	mkdir -p src/core/room test/t/room test/coverage
	cp '$ENV{TEST_INPUTS}'/test/coverage/*.py test/coverage
	echo src/core/room/a.c tap/cheap >test/coverage/tests.txt});

subtest 'a commit ties its files to its tests' => sub {
	commit(qw(a.c for_a));
	commit(qw(b.c for_b));
	is(tests_of('a.c'), 'cheap for_a', 'a measured file');
	is(tests_of('b.c'), 'cheap for_b', 'a file that is newer than the measurement');
};

subtest 'a test may come some commits later' => sub {
	commit('c.c');
	commit('d.c');
	commit('late');
	commit('unrelated');
	is(tests_of('c.c'), 'cheap late', 'it belongs to the commits since the last new test');
	is(tests_of('b.c'), 'cheap for_b', 'and not to those before them');
};

subtest 'renames are followed, and removed tests are left out' => sub {
	shell('git mv src/core/room/b.c src/core/room/moved.c; git mv test/t/room/for_b.pl test/t/room/renamed.pl');
	shell('git rm -q test/t/room/late.pl');
	commit();
	is(tests_of('moved.c'), 'cheap renamed', 'both have new names');
	is(tests_of('c.c'), 'cheap', 'its test is gone');
};

subtest 'the run stays short' => sub {
	commit('e.c', map {"together_$_"} 1 .. 5);
	commit(qw(e.c with_e_alone));
	is(tests_of('e.c'), 'cheap together_1 together_2 with_e_alone', 'only the three closest tests are added');

	commit('a.c', map {"sweep_$_"} 1 .. 51);
	is(tests_of('a.c'), 'cheap for_a', 'a very large commit adds none');
};

subtest 'a shallow clone' => sub {
	shell("git clone -q --depth 1 'file://$home/whole' ../shallow");
	my ($names, $said) = tests_of('a.c', 'shallow');

	is($names, 'cheap', 'has the measured tests');
	like($said, qr/Without the whole git history/, 'and says what it lacks');
};

done_testing();
