#!/usr/bin/perl
# The list of PostgreSQL's internals in src/pg/README.md: only its files use its symbols, and each row
# has a test. Prints TAP. It reads text only and needs no build.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(any uniq);

# Families of internals that need a row even if the list has none of them yet.
my $always = qr/^(?:AfterTrigger\w+|AtEO(?!Xact_GUC)\w+|At(?:Sub)?(?:Abort|Commit|Start)_\w+|PreCommit_\w+
	|CheckDeadLock\w*|CatalogTuple\w+|ExecSimpleRelation\w+|OpenPipeStream)$/x;

my ($table) = text_of('src/pg/README.md') =~ /^## What qlog assumes of PostgreSQL\n(.*?)^## /ms;
my (%names_in, %allowed, @missing, @unused, @untested, @unlisted);

foreach my $file (@pg)
{
	$names_in{$file} = { map { $_ => 1 } code_of($file) =~ /\w+/g };
}

# Is this the name of a regression test or of a TAP test?
sub test_exists
{
	my ($name) = @_;

	return -f "sql/$name.sql" || any { m{^test/(?:t|full)/\w+/$name\.pl$} } @tracked;
}

my @rows = $table =~ /^\| (`.*)\|$/mg;
foreach my $row (@rows)
{
	my ($file_cell, $symbol_cell, undef, undef, $test_cell) = split /\|/, $row;
	my @files = map { "src/pg/$_" } $file_cell =~ /`(.*?)`/g;
	my @tests = ($test_cell // '') =~ /\w+/g;

	push @missing, grep { !-f } @files;
	push @untested, "$files[0]: no test" unless @tests;
	push @untested, map { "$files[0]: no test $_" } grep { !test_exists($_) } @tests;
	foreach my $symbol ($symbol_cell =~ /`(.*?)`/g)
	{
		$allowed{$symbol}{$_} = 1 foreach @files;
		push @unused, "$files[0]: $symbol" unless any { $names_in{$_}{$symbol} } @files;
	}
}

foreach my $file (@pg)
{
	my @internals = grep { exists $allowed{$_} || /$always/ } sort keys %{ $names_in{$file} };

	push @unlisted, map { "$file: $_" } grep { !$allowed{$_}{$file} } @internals;
}

rule('the list of internals names files that are there', @rows ? uniq @missing : 'the list has no rows');
rule('each of its symbols is used', @unused);
rule('each of its rows names tests that are there', @untested);
rule('a file uses only the internals that src/pg/README.md lists for it', @unlisted);
done_linting();
