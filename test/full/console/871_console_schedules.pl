# Handlers and schedules in the console, in Chromium: dead, held and forgotten ones among healthy ones, also with older extensions.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

browser_tests_ok($node, 'schedules.js');
$node->stop;

done_testing();
