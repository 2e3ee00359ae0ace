#!/usr/bin/perl
# The pages that a newcomer reads from top to bottom keep to a budget of words. All other pages are as long as their subject needs.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use Lint;

my %budgets = ('README.md' => 1000, 'doc/tutorial.md' => 800, 'doc/operations/going-live.md' => 300);

foreach my $page (sort keys %budgets)
{
	my $words = () = text_of($page) =~ /\S+/g;

	rule("$page has fewer than $budgets{$page} words, as wc counts ($words)",
		$words < $budgets{$page} ? () : 'Move a section to another page of the manual. Never shorten its sentences.');
}

done_linting();
