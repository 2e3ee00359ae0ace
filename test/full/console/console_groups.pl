# The pause and the limits of a consumer group in the console, in Chromium.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

browser_tests_ok($node, 'groups.js');
$node->stop;

done_testing();
