# Long jobs in the console, in Chromium: their list, their time lines, the locks that block them, flows, and buttons without effect.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => ['fsync = off']);

browser_tests_ok($node, 'long_jobs.js');
$node->stop;

done_testing();
