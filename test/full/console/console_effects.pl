# What each action of the console does to flows, long jobs, ordered keys, leases, a ttl and several groups, in Chromium.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 60' ], init => { allows_streaming => 1 });
my $standby = QlogNode->new('standby');

$node->sql('create extension qlog_jobs');
$node->sql('create database deserted');
$node->safe_psql('deserted', q{
	create extension qlog; set application_name = 'mailer';
	select queue_push_batch('mail', '{1, 2, 3}'::text[]); select from queue_pop('mail', lease => '1 h')});
$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
local $ENV{STANDBY_PORT} = $standby->port;

browser_tests_ok(
	$node, 'effects.js',
	'wait for the standby' => sub { $node->wait_for_catchup($standby); },
	'stop' => sub { $node->stop; },
	'start' => sub { $node->start; });
$_->stop foreach $standby, $node;

done_testing();
