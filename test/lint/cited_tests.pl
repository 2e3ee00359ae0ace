#!/usr/bin/perl
# Pages cite a test by its name, such as 070_reserve, and each cited test exists. Prints TAP. It reads text only and needs no build.
#
# Most numbers and names on a page mean something else, so a citation is known by its form or by its place.
# rules.pl checks that each name in doc/internals/protocol.md belongs to the stage that stands before it.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(first uniq);

my @tap_tests = map { m{^test/(?:t/\w+|full/\w+|long)/(\w+)\.pl$} } @tracked;
my @other_tests = map { m{^(?:sql|test/(?:unit|fuzz|lint|isolation/specs))/(\w+)\.\w+$} } @tracked;
my %is_test = map { $_ => 1 } @tap_tests, @other_tests;
my %name_of_number = map { substr($_, 0, 3) => $_ } grep { /^\d{3}_/ } @tap_tests;

# Three digits that are no part of a name, or of a figure such as 1,200, 0.125 or SHA-256.
my $number = qr/(?<![\w.,:-])\d{3}(?!\w|[.,]\d)/;

# The underscore must be followed by a letter, because 100_000 is a figure.
my $numbered_name = qr/\b\d{3}_[a-z]\w*/;

# What stands before a test in a path, or in an argument of test/run.
my $folder = qr{\b(?:tap|long|(?:t|full)/\w+)/};

# Returns the parts of a page that hold nothing but citations, by line number: lines that begin with "Tests:", and
# the cells below a heading "test" or "tests".
sub lists_of_tests
{
	my ($page) = @_;
	my (%list_at, $column, $in_table);

	each_line(text_of($page), sub {
		my ($line, $line_number) = @_;
		my @cells = $line =~ /^\|/ ? split /(?<!\\)\|/, $line : ();

		# The first row of a table has the headings.
		$column = first { $cells[$_] =~ /^ tests? (?:\(|$)/ } 0 .. $#cells unless $in_table;
		$in_table = @cells > 0;
		$list_at{$line_number} = $cells[$column] if $in_table && defined $column;
		$list_at{$line_number} = $line if $line =~ /^Tests: /;
	});

	# Brackets hold sizes, and the simulator's scenarios have no files.
	return map { $_ => $list_at{$_} =~ s/\(.*?\)|simulator[^;]*//gr } keys %list_at;
}

sub cited_names
{
	my ($line, $list) = @_;

	return uniq(
		$line =~ /($numbered_name)/g,
		$line =~ /$folder([a-z]\w*)(?![\w*])/g,                     # a star makes it a pattern
		$line =~ /\b(?:[Tt]he test|TAP test|tap) `([a-z]\w*)`/g,
		$list =~ /`([a-z]\w*)`/g);
}

sub bare_numbers
{
	my ($line, $list) = @_;
	my @after_names;

	# "`bad_days`, 907" goes on with a list of tests. A word after the number would be its unit.
	while ($line =~ /(\w+)`?(?:,| and| or| to) `?(?=($number)(?! \w))/g)
	{
		push @after_names, $2 if $is_test{$1};
	}
	return uniq(
		@after_names,
		$line =~ /(?:\b(?:tests?|tap) `?|$folder)($number)/gi,
		$line =~ /(?=0)($number)/g,                                 # no figure begins with a zero
		(map { /($number)/g } $line =~ /(?:TESTS="?|test\/run )([\w\/ ]+)/g),
		$list =~ /($number)/g);
}

my (@unknown, @bare);
foreach my $page (grep { /\.md$/ } @tracked)
{
	my %list_at = lists_of_tests($page);

	each_line(text_of($page), sub {
		my ($line, $line_number) = @_;
		my $list = $list_at{$line_number} // '';

		push @unknown, map { "$page:$line_number: $_" } grep { !$is_test{$_} } cited_names($line, $list);
		push @bare, map { "$page:$line_number: $_ (" . ($name_of_number{$_} // 'no such test') . ')' } bare_numbers($line, $list);
	});
}

rule('each test that a page cites is there', @unknown);
rule('no page cites a test by a bare number', @bare);
done_linting();
