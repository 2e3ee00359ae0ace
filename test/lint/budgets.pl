#!/usr/bin/perl
# The manual does not grow: each user's page has a ceiling of words, and so have all ceilings together.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(sum);

# Raise or add a ceiling only by lowering another. This sum may fall, but never rise.
my $ALL_CEILINGS = 115963;

my %ceilings = (
	'README.md' => 997,
	'doc/README.md' => 389,
	'doc/benchmarks.md' => 7064,
	'doc/concepts.md' => 626,
	'doc/containers.md' => 707,
	'doc/reference/guarantees.md' => 837,
	'doc/howto/celery.md' => 2024,
	'doc/howto/deploy.md' => 669,
	'doc/howto/django.md' => 878,
	'doc/howto/example-workers.md' => 604,
	'doc/howto/failures.md' => 708,
	'doc/howto/find-a-job.md' => 500,
	'doc/howto/frameworks.md' => 753,
	'doc/howto/go.md' => 585,
	'doc/howto/handlers.md' => 718,
	'doc/howto/java.md' => 650,
	'doc/howto/load-and-export.md' => 836,
	'doc/howto/long-jobs.md' => 1553,
	'doc/node.md' => 485,
	'doc/howto/other-clients.md' => 326,
	'doc/howto/results.md' => 1231,
	'doc/howto/patterns.md' => 920,
	'doc/howto/pgmq.md' => 1137,
	'doc/howto/php.md' => 616,
	'doc/howto/producer.md' => 1280,
	'doc/python.md' => 417,
	'doc/howto/rails.md' => 1888,
	'doc/howto/scheduling.md' => 1226,
	'doc/howto/services.md' => 2123,
	'doc/howto/several-services.md' => 942,
	'doc/howto/other-languages.md' => 1772,
	'doc/howto/switch.md' => 838,
	'doc/howto/inspect.md' => 1052,
	'doc/howto/testing.md' => 1080,
	'doc/howto/order-and-limits.md' => 1988,
	'doc/howto/workers.md' => 1278,
	'doc/install.md' => 667,
	'doc/kubernetes.md' => 812,
	'doc/reference/limits.md' => 1285,
	'doc/operations/backup.md' => 1227,
	'doc/operations/blue-green.md' => 967,
	'doc/operations/citus-workers.md' => 2506,
	'doc/operations/several-servers.md' => 1183,
	'doc/operations/console.md' => 2078,
	'doc/operations/damage.md' => 1310,
	'doc/operations/devices.md' => 1157,
	'doc/operations/memory-and-disk.md' => 1455,
	'doc/operations/erase.md' => 1459,
	'doc/operations/failover.md' => 720,
	'doc/operations/going-live.md' => 212,
	'doc/operations/memory.md' => 1212,
	'doc/operations/monitoring.md' => 1416,
	'doc/operations/replication.md' => 967,
	'doc/operations/router.md' => 824,
	'doc/operations/troubleshooting.md' => 2098,
	'doc/operations/upgrade-postgresql.md' => 832,
	'doc/operations/upgrade.md' => 1777,
	'doc/reference.md' => 1531,
	'doc/reference/checks.md' => 1376,
	'doc/reference/consume.md' => 3857,
	'doc/reference/dumps.md' => 1099,
	'doc/reference/failures.md' => 1205,
	'doc/reference/flows.md' => 1661,
	'doc/reference/handlers.md' => 3960,
	'doc/reference/jobs.md' => 856,
	'doc/reference/messages.md' => 1040,
	'doc/reference/metrics.md' => 848,
	'doc/reference/node.md' => 921,
	'doc/reference/options.md' => 1570,
	'doc/reference/outcomes.md' => 1176,
	'doc/reference/packages.md' => 3263,
	'doc/reference/push.md' => 1932,
	'doc/reference/python.md' => 1073,
	'doc/reference/views.md' => 3501,
	'doc/reference/queues.md' => 2866,
	'doc/reference/server.md' => 5325,
	'doc/reference/settings.md' => 1238,
	'doc/reference/steps.md' => 4263,
	'doc/reference/transactions.md' => 963,
	'doc/operations/security.md' => 1515,
	'doc/tour.md' => 315,
	'doc/sql.md' => 748,
);

# The changelog and the developers' pages.
my %is_exempt = map { $_ => 1 } 'doc/changelog.md', glob 'doc/internals/*.md';
my %words_of = map { $_ => scalar(() = text_of($_) =~ /\S+/g) } grep { m{^(README|doc/.*)\.md$} && !$is_exempt{$_} } @tracked;
my $sum = sum(values %ceilings);

rule("each user's page has a ceiling",
	map { "$_: give it a ceiling in test/lint/budgets.pl, and lower other ceilings by as much" } grep { !$ceilings{$_} } sort keys %words_of);
rule('each ceiling has a page', grep { !exists $words_of{$_} } sort keys %ceilings);
rule('no page has more words than its ceiling, as wc counts',
	map { "$_ has $words_of{$_} words, and its ceiling is $ceilings{$_}. Drop a fact, or simplify a rule. Never shorten its sentences." }
	  grep { $ceilings{$_} && $words_of{$_} > $ceilings{$_} } sort keys %words_of);
rule("the ceilings add up to at most $ALL_CEILINGS words", $sum <= $ALL_CEILINGS ? () : "They add up to $sum. Raise or add a ceiling only by lowering another.");

done_linting();
