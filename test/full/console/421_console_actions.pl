# Each action of the console, in Chromium. The extension is in a schema whose name needs quotes.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0);

$node->sql('create schema "Odd $1 schema"; create extension qlog schema "Odd $1 schema"');
browser_tests_ok($node, 'actions.js');
$node->stop;

done_testing();
