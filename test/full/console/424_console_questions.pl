# The console on a bad day, in Chromium: true figures, finding a job, workers, flows, stopping work, and the log of actions.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

browser_tests_ok($node, 'questions.js');
$node->stop;

done_testing();
