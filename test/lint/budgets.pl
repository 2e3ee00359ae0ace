#!/usr/bin/perl
# The users' manual stays short. It is the README and the pages in doc, without doc/internals and the upgrade notes.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(sum);

my $CEILING = 66_000;

my $words = sum map { scalar(() = text_of($_) =~ /\S+/g) } grep { m{^(?:README|doc/(?!internals/|upgrading/).*)\.md$} } @tracked;

print "## The users' manual has $words words.\n";
rule("the users' manual has at most $CEILING words, as wc counts",
	$words <= $CEILING ? () : "It has $words. Drop a fact, or simplify a rule. Never shorten its sentences.");

done_linting();
