# Failures across queues, the search by payload, and what the console tells of runners, in Chromium.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 60' ], init => { allows_streaming => 1 });
my $standby = QlogNode->new('standby');

$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
local $ENV{STANDBY_PORT} = $standby->port;

browser_tests_ok($node, 'failures.js', 'wait for the standby' => sub { $node->wait_for_catchup($standby); });
$_->stop foreach $standby, $node;

done_testing();
