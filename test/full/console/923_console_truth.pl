# The console, in Chromium, does not flatter: cancelled ticks, failing handlers, who runs a job, and the buttons of dialogs.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

browser_tests_ok($node, 'truth.js');
$node->stop;

done_testing();
