# The console's pages, in Chromium, show no more certainty than they have, and each long list can be paged.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.history_interval = 300ms' ]);

$node->sql('create extension qlog_jobs; alter table qlog_stored_schedules disable trigger guard');
browser_tests_ok($node, 'certainty.js',
	'restart' => sub { $node->restart; },
	'stay down for a second' => sub { $node->stop; sleep 1; $node->start; },
	'crash' => sub { $node->stop('immediate'); $node->start; });
$node->stop;

done_testing();
