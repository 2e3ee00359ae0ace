#!/usr/bin/perl
# What the core library and the module need from outside and show to it, as nm sees it. The core
# must link into programs that have no PostgreSQL, allocate nothing while serving, and never end
# the process. Prints TAP. Needs the build (make DEBUG=1 objects).
#
# symbols.allow lists what is allowed: a line "NAME..." for every object file of the library, a
# line "OBJECT: NAME..." for one of them (FILE or ROOM/FILE, without .o). A * stands for anything.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Lint;

my $build = 'build/' . (($ENV{CC} || 'gcc') =~ /clang/ ? 'clang' : 'gcc') . '-debug';
my $library = "$build/libqlogcore.a";
my $module = 'qlog.so';

# The symbols of each object file: object => type => [names].
sub symbols_of
{
	my (@files) = @_;
	my %found;
	foreach my $line (split /\n/, `nm -A -P @files 2>/dev/null`)
	{
		next unless $line =~ m{(\w+/\w+)\.o: (\S+) (\w)};
		push @{ $found{$1}{$3} }, $2 =~ s/@.*//r;
	}
	return %found;
}

# A pattern that matches any of the names, in which * stands for anything.
sub pattern_of
{
	my $any = join '|', map { join '.*', map { quotemeta } split /\*/, $_, -1 } @_;
	return qr/^(?:$any)$/;
}

my (@everywhere, @for_object);
open(my $list, '<', "$FindBin::Bin/symbols.allow") or die "no list of symbols: $!\n";
while (my $line = <$list>)
{
	$line =~ s/#.*//;
	my ($object, $names) = $line =~ /^(?:([\w*\/]+):)?(.*)/;
	push @for_object, [ pattern_of($object, "*/$object"), pattern_of(split ' ', $names) ] if defined $object;
	push @everywhere, split ' ', $names unless defined $object;
}
close $list;
my $everywhere = pattern_of(@everywhere);

my %objects = symbols_of(map { "$build/$_" =~ s/c$/o/r } glob 'src/core/*/*.c src/store/*.c');
my (%defined, @unknown, @global);
foreach my $object (values %objects)
{
	foreach my $type (qw(T D B R W V C))
	{
		$defined{$_} = 1 foreach @{ $object->{$type} || [] };
	}
}
foreach my $name (sort keys %objects)
{
	foreach my $symbol (sort @{ $objects{$name}{U} || [] })
	{
		next if $defined{$symbol} || $symbol =~ $everywhere;
		next if grep { $name =~ $_->[0] && $symbol =~ $_->[1] } @for_object;
		push @unknown, "$name.o needs $symbol";
	}
	push @global, map { "$name.o: $_" }
	  grep { !/^q[cs]_/ } map { @{ $objects{$name}{$_} || [] } } qw(T D B R C);
	push @unknown, map { "$name.o: writable variable $_" }
	  map { @{ $objects{$name}{$_} || [] } } qw(D B C);
}

die "$library is not built\n" unless %objects;
rule('the core needs only what symbols.allow lists, and has no global variable', @unknown);
rule('names of the core begin with qc_, of the store with qs_', sort @global);

if (-f $module)
{
	my @shown = split /\n/, `nm -D -P --defined-only $module`;
	rule('the module does not show the core to the server',
		grep { /^q[cs]_/ } map { (split ' ')[0] } @shown);
}
done_linting();
