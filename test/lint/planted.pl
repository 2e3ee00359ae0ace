#!/usr/bin/perl
# Each rule of the project's own lints can fail. For each lint, this plants the faults of PlantedFaults.pm in a copy of the tree,
# and expects each rule to report its own. A rule without a planted fault fails too. Prints TAP.

use strict;
use warnings;

use Cwd 'getcwd';
use File::Basename 'basename';
use File::Temp 'tempdir';
use FindBin;
use lib $FindBin::Bin;
use Lint qw(@tracked text_of);
use List::Util 'any';
use PlantedFaults;
use Test::More;

my $top = getcwd();
my $copies = tempdir(CLEANUP => 1);

# The lints share one copy of the files, through hard links. A fault therefore replaces the file that it changes.
mkdir "$copies/clean" or die "$copies/clean: $!\n";
open(my $tar, '|-', "tar -c -T - | tar -x -C $copies/clean") or die "tar: $!\n";
print $tar map { "$_\n" } @tracked;
close $tar or die "could not copy the tree\n";

# Returns the offences that a lint reports in a tree with its planted faults, by the name of each rule.
sub offences_of
{
	my ($lint) = @_;

	system('cp', '-al', "$copies/clean", "$copies/$lint") == 0 or die "could not copy the tree\n";
	chdir "$copies/$lint" or die "$copies/$lint: $!\n";
	$_->{plant}->() foreach @{ $FAULTS{$lint} // [] };

	my $output = qx{test/lint/$lint 2>&1};

	chdir $top or die "$top: $!\n";
	like($output, qr/^1\.\.\d+\n\z/m, "$lint runs to its end");
	return $output =~ /^(?:not )?ok \d+ - (.*)\n((?:#   .*\n)*)/mg;
}

foreach my $lint (map { basename($_) } grep { m{^test/lint/\w+\.pl$} && text_of($_) =~ /^done_linting\(\);$/m } @tracked)
{
	my %offences_of = offences_of($lint);
	my @faults = @{ $FAULTS{$lint} // [] };

	foreach my $fault (@faults)
	{
		my @rules = grep { index($_, $fault->{rule}) >= 0 } keys %offences_of;

		like(@rules == 1 ? $offences_of{ $rules[0] } : 'these words are not those of one rule',
			$fault->{reported}, "$lint: \"$fault->{rule}\" catches its fault");
	}
	is(join("\n", grep { my $rule = $_; !any { index($rule, $_->{rule}) >= 0 } @faults } sort keys %offences_of),
		'', "each rule of $lint has a fault in test/lint/PlantedFaults.pm");
}

done_testing();
