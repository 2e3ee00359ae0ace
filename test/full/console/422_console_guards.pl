# What the console refuses, and what it says on bad days, in Chromium.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['max_connections = 60'], init => { allows_streaming => 1 });
my $standby = QlogNode->new('standby');

$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
local @ENV{qw(STANDBY_PORT CONSOLE_PORT)} = ($standby->port, PostgreSQL::Test::Cluster::get_free_port());

browser_tests_ok(
	$node, 'guards.js',
	'wait for the standby' => sub { $node->wait_for_catchup($standby); },
	'stop' => sub { $node->stop; },
	'start with a wrong layout' => sub { $node->append_conf('postgresql.auto.conf', 'qlog.shards = 7'); $node->start; },
	'start with the right layout' => sub { $node->sql('alter system reset qlog.shards'); $node->restart; });
$_->stop foreach $standby, $node;

done_testing();
