#!/usr/bin/perl
# The manual does not grow: each user's page has a ceiling of words, and so have all ceilings together.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(sum);

# Raise or add a ceiling only by lowering another. This sum may fall, but never rise.
my $ALL_CEILINGS = 63991;

my %ceilings = (
	'README.md' => 927,
	'doc/README.md' => 227,
	'doc/benchmarks.md' => 1921,
	'doc/changelog.md' => 654,
	'doc/concepts.md' => 571,
	'doc/howto/celery.md' => 1106,
	'doc/howto/django.md' => 687,
	'doc/howto/failures.md' => 1420,
	'doc/howto/frameworks.md' => 588,
	'doc/howto/handlers.md' => 612,
	'doc/howto/inspect.md' => 859,
	'doc/howto/long-jobs.md' => 1324,
	'doc/howto/order-and-limits.md' => 963,
	'doc/howto/other-languages.md' => 1546,
	'doc/howto/pgmq.md' => 778,
	'doc/howto/rails.md' => 850,
	'doc/howto/results.md' => 887,
	'doc/howto/scheduling.md' => 936,
	'doc/howto/services.md' => 769,
	'doc/howto/several-services.md' => 915,
	'doc/howto/switch.md' => 680,
	'doc/howto/testing.md' => 657,
	'doc/howto/workers.md' => 1189,
	'doc/install.md' => 638,
	'doc/node.md' => 811,
	'doc/operations/backup.md' => 1360,
	'doc/operations/console.md' => 594,
	'doc/operations/going-live.md' => 432,
	'doc/operations/memory-and-disk.md' => 1490,
	'doc/operations/monitoring.md' => 1004,
	'doc/operations/replication.md' => 1269,
	'doc/operations/security.md' => 1518,
	'doc/operations/several-servers.md' => 1185,
	'doc/operations/troubleshooting.md' => 1728,
	'doc/operations/upgrade.md' => 1586,
	'doc/python.md' => 785,
	'doc/reference.md' => 1151,
	'doc/reference/consume.md' => 1687,
	'doc/reference/failures.md' => 1525,
	'doc/reference/guarantees.md' => 1144,
	'doc/reference/handlers.md' => 2084,
	'doc/reference/jobs.md' => 4391,
	'doc/reference/limits.md' => 706,
	'doc/reference/packages.md' => 3204,
	'doc/reference/push.md' => 1711,
	'doc/reference/queues.md' => 2246,
	'doc/reference/server.md' => 4337,
	'doc/reference/settings.md' => 1197,
	'doc/reference/views.md' => 2480,
	'doc/sql.md' => 662,
);

# A user need not read these folders, but they are no place for what a page has no room for.
my %folder_ceilings = ('doc/internals/' => 27000, 'doc/upgrading/' => 9000, 'doc/examples/' => 13000);

sub words_in { return scalar(() = text_of($_[0]) =~ /\S+/g) }

my %words_of = map { $_ => words_in($_) } grep { m{^(?:README|doc/(?!internals/|upgrading/).*)\.md$} } @tracked;
my $sum = sum(values %ceilings);

rule("each user's page has a ceiling",
	map { "$_: give it a ceiling in test/lint/budgets.pl, and lower other ceilings by as much" } grep { !$ceilings{$_} } sort keys %words_of);
rule('each ceiling has a page', grep { !exists $words_of{$_} } sort keys %ceilings);
rule('no page has more words than its ceiling, as wc counts',
	map { "$_ has $words_of{$_} words, and its ceiling is $ceilings{$_}. Drop a fact, or simplify a rule. Never shorten its sentences." }
	  grep { $ceilings{$_} && $words_of{$_} > $ceilings{$_} } sort keys %words_of);
rule("the ceilings add up to at most $ALL_CEILINGS words", $sum <= $ALL_CEILINGS ? () : "They add up to $sum. Raise or add a ceiling only by lowering another.");
rule('no folder has more words than its ceiling',
	grep { my $folder = $_; $folder_ceilings{$folder} < sum(map { words_in($_) } grep { /^\Q$folder/ } @tracked) } sort keys %folder_ceilings);

done_linting();
