# Each action of the console changes exactly the listed rows, under each filter, in queues that QLOG_SEED fills.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none' ]);

local $ENV{QLOG_SEED} = $ENV{QLOG_SEED} || 1 + int rand 1e9;
browser_tests_ok($node, 'exact.js');
$node->stop;

done_testing();
