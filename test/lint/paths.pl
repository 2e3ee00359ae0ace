#!/usr/bin/perl
# Each reader's path through the manual keeps to its budget of words. doc/README.md lists the pages of a path below its heading.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use List::Util 'sum';
use Lint;

# A developer skips what is only for the other language: its pages, its sections and its examples.
my %python = (pages => qr{/(python|django-tasks)\.md$}, section => 'In Python', code => 'python');
my %node = (pages => qr{/node\.md$}, section => 'In Node.js', code => 'js');
my @paths = (
	{ reader => 'a developer in SQL', heading => 'For SQL', budget => 6500 },
	{ reader => 'a developer in Python', heading => 'For Python and Node.js', skips => \%node, budget => 8000 },
	{ reader => 'a developer in Node.js', heading => 'For Python and Node.js', skips => \%python, budget => 8000 },
	{ reader => 'an operator', heading => 'For operators', budget => 7000 });

# Counts the words that a reader sees, in prose and in code. The targets of links and the bars of tables are none.
sub words_of
{
	my ($page, $skips) = @_;
	my $text = text_of($page);

	if ($skips)
	{
		return 0 if $page =~ $skips->{pages};
		$text =~ s/^```$skips->{code}\n.*?^```$//msg;
		$text =~ s/^### \Q$skips->{section}\E\n.*?(?=^###? |\z)//msg;
	}
	$text =~ s/\]\([^)\s]*\)|<!--.*?-->|^ *```.*//mg;
	return scalar grep { /[[:alnum:]]/ } split ' ', $text;
}

foreach my $path (@paths)
{
	my ($list) = text_of('doc/README.md') =~ /^## $path->{heading}\n(.*?)^## /ms or die "doc/README.md lacks $path->{heading}\n";
	my %words = map { $_ => words_of($_, $path->{skips}) } map { "doc/$_" =~ s{^doc/\.\./}{}r } $list =~ /^- \[.*?\]\((.*?)\)/mg;
	my $total = sum values %words;
	my @advice = (
		'Move a rare fact to the reference or to a recipe. Never shorten its sentence.',
		map { "$_ has $words{$_} words" } sort { $words{$b} <=> $words{$a} } keys %words);

	rule("$path->{reader} reads at most $path->{budget} words ($total)", $total > $path->{budget} ? @advice : ());
}

my $readme = () = text_of('README.md') =~ /\S+/g;
rule("README.md has fewer than 1,000 words, as wc counts ($readme)", $readme < 1000 ? () : 'Move a section to a page of the manual.');

done_linting();
