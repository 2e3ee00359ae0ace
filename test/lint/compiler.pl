#!/usr/bin/perl
# An older compiler gets one message from each goal that builds, and gcc-16 is preferred. Prints TAP.
# test/versions follows the message in each of its roots.

use strict;
use warnings;

use File::Temp qw(tempdir);
use Test::More;

my $dir = tempdir(CLEANUP => 1);
my $cc = $ENV{CC} || 'gcc';
my $pg_config = $ENV{PG_CONFIG} || 'pg_config';
delete @ENV{qw(CC DEBUG MAKEFLAGS MAKELEVEL MFLAGS)};

system("tar -c --exclude=node_modules Makefile qlog.control sql src test/lib test/sim | tar -x -C '$dir'") == 0 or die 'could not copy the tree';

# Returns what make prints, without its own lines about a failure, and whether it succeeds.
sub make
{
	my ($arguments) = @_;
	my $said = `make -s --no-print-directory -C '$dir' PG_CONFIG='$pg_config' DEPS=build $arguments 2>&1`;

	return ($said =~ s/^make: \*\*\*.*\n//gmr, $? == 0);
}

# The real compiler, which claims to be of that kind and version. Every clang claims to be GCC 4.
sub claiming
{
	my ($macro, $version) = @_;

	return "CC='$cc -w -U__clang_major__ -D__GNUC__=4 -D$macro=$version'";
}

foreach my $goal (qw(all demo test deb))
{
	my ($said, $succeeds) = make(claiming('__GNUC__', 15) . " $goal");

	ok(!$succeeds, "make $goal refuses GCC 15");
	like($said, qr{\Aqlog needs GCC 16 [^\n]*\n[^\n]* src/packaging/install_gcc\.sh[^\n]*\n\z}, '... and says only how to get GCC 16');
}
ok(-x 'src/packaging/install_gcc.sh', 'the script that the message names exists');
like((make('CC=no-such-compiler check-compiler'))[0], qr/\Aqlog needs GCC 16 /, 'a missing compiler gets the same message');

foreach my $case ([ '__GNUC__', 16, 1 ], [ '__GNUC__', 17, 1 ], [ '__clang_major__', 21, 0 ], [ '__clang_major__', 22, 1 ])
{
	my ($macro, $version, $is_accepted) = @$case;

	is(0 + (make(claiming($macro, $version) . ' check-compiler'))[1], $is_accepted, "$macro $version");
}

mkdir "$dir/bin" or die $!;
symlink '/bin/true', "$dir/bin/gcc-16" or die $!;
local $ENV{PATH} = "$dir/bin:$ENV{PATH}";
like((make('-n CC=gcc build/gcc/src/core/base/bytes.o'))[0], qr/^gcc-16 .* -c /m, 'gcc-16 takes the place of gcc');
like((make('-n CC=$(uname -m)-linux-gnu-gcc build/gcc/src/core/base/bytes.o'))[0], qr/^gcc-16 .* -c /m, '... also under its long name');
like((make('-n CC=other build/gcc/src/core/base/bytes.o'))[0], qr/^other .* -c /m, '... but not that of another compiler');

done_testing();
