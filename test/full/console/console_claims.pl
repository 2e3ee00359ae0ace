# The console's pages claim only what they know: of missing workers, a server that hangs, handlers after a restart, and finished jobs.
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

# A worker has taken one job of each queue, and is gone. The time in which it would ask again passes during the other tests.
$node->sql('create database deserted');
$node->safe_psql('deserted', q{
	create extension qlog; set application_name = 'mailer';
	create function nothing(jsonb) returns int return 1;
	select queue_create(queue, options::jsonb) from (values
		('full', '{"concurrency_limit": 1}'), ('ordered', '{"ordered": true}'), ('paused', '{"ordered": true}'), ('sleeping', '{"ordered": true}'),
		('slow', '{"rate_limit": 1, "rate_period": "1 day"}'), ('handled', '{"rate_limit": 1, "rate_period": "1 day"}')) as v (queue, options);
	select queue_push_batch(queue, '{1, 2, 3}'::text[]) from qlog_queues;
	select from unnest('{full, ordered, paused}'::text[]) as queue, queue_pop(queue, lease => '1 h');
	select from queue_pop('slow', auto_ack => true);
	select queue_release(lease_id, delay => '1 day') from queue_pop('sleeping');
	select queue_pause('paused', 'pop'), handler_set('handled', 'nothing')});
$node->sql('create database old');
$node->safe_psql('old', q{create extension qlog version '3.0'});
$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
local $ENV{STANDBY_PORT} = $standby->port;

browser_tests_ok(
	$node, 'claims.js',
	'wait for the standby' => sub { $node->wait_for_catchup($standby); },
	'restart' => sub { $node->restart; });
$_->stop foreach $standby, $node;

done_testing();
