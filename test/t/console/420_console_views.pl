# What the console shows, in Chromium: each view, a poison message from its error to its row, markup in every text, and the keyboard.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['qlog.history_interval = 1s'], extension => 0);

$node->sql('create extension qlog_own_schema cascade');
browser_tests_ok($node, 'views.js');
$node->stop;

done_testing();
