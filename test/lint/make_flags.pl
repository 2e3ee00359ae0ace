#!/usr/bin/perl
# make takes a packager's flags as PGXS does, and make install uses sudo only where it must. Prints TAP.
#
# It only asks make what it would run. test/long/other_prefixes.pl builds and installs.

use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;

delete @ENV{qw(MAKEFLAGS MAKELEVEL MFLAGS DEBUG METER SAN COVERAGE)};
my $dir = tempdir(CLEANUP => 1);
my $pg_config = $ENV{PG_CONFIG} || 'pg_config';

# Returns the commands that make would run. Root may write anywhere, so it asks as another user.
sub commands
{
	my ($arguments) = @_;
	my $as_user = $> == 0 ? 'setpriv --reuid=65534 --regid=65534 --clear-groups' : '';
	my $said = `$as_user make -s -n -C '$dir/tree' CC=compiler PG_CONFIG='$pg_config' $arguments`;

	die "make $arguments has failed" if $? != 0;
	return split /\n/, $said =~ s/\\\n//gr;
}

sub lacking { my ($flag, @commands) = @_; return scalar grep { !/ \Q$flag\E(?: |$)/ } @commands }
sub count_sudo { return scalar grep { /\bsudo / } commands("-o all -o qlog.so install @_") }

# A copy has no objects, and any user can read it.
mkdir "$dir/$_" or die $! foreach qw(tree open closed);
system("tar -c --exclude=node_modules Makefile qlog.control sql src doc/man | tar -x -C '$dir/tree' && chmod -R a+rX '$dir'") == 0
  or die 'could not copy the tree';
unlink "$dir/tree/src/bin/qlog_dump";
chmod 0777, "$dir/open";
chmod 0555, "$dir/closed";

my @calls = grep { /^compiler / } commands(q{PG_CFLAGS='-DOF_C -Wundef' PG_CPPFLAGS='-DOF_CPP -DNDEBUG' PG_LDFLAGS=-L/of/ld});
my @compilations = grep { / -c / } @calls;
my @links = grep { !/ -c / } @calls;
my @sources = glob 'src/{core/*,pg/*,store,bin}/*.c src/pg/shared/precompiled.h';

is(scalar @compilations, scalar @sources, 'each source file is compiled');
is(lacking($_, @compilations), 0, "each compilation has $_") foreach qw(-DOF_C -Wundef -DOF_CPP);
is(scalar @links, 2, 'the library and qlog_dump are linked');
is(lacking('-L/of/ld', @links), 0, 'both with PG_LDFLAGS');
is(scalar(grep { m{ src/core/} && / -DNDEBUG / } @compilations), 0, 'the core keeps its assertions');

my $two_objects = 'build/gcc/src/core/base/bytes.o build/gcc/src/pg/base/args.o';
is_deeply([ commands("$two_objects prefix='$dir/open'") ], [ commands($two_objects) ], 'a prefix changes no compilation');

my %targets = map { $_ => "$dir/open/not/yet/$_" } qw(pkglibdir bindir datadir MANDIR);
my $open = join ' ', map { "$_='$targets{$_}'" } sort keys %targets;
is(count_sudo($open), 0, 'no sudo for directories that the user can create');
ok(count_sudo($open, "$_='$dir/closed/new'") > 0, "sudo for a closed $_") foreach sort keys %targets;
is(count_sudo("DESTDIR='$dir/open'"), 0, 'no sudo with DESTDIR');

done_testing();
