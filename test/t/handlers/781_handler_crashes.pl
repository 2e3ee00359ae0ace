# A message whose handler crashes the server uses up its attempts, and the other messages of its batch do not.

use strict;
use warnings;

use QlogHandlerPools qw(prepare handle);
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['restart_after_crash = on']);
my $stuck = q{select pid from pg_stat_activity where backend_type = 'qlog handler' and wait_event = 'PgSleep'};
my $dead = q{select attempts, reason from qlog_dead_letters};
my $crashes = 0;

prepare($node);
$node->sql(handle('q', undef, 'batch => 10') . q{select queue_set('q', 'retry_limit', '1'); create role poison;
	select queue_push_batch('q', array['1', '{"gate": "poison"}', '3'])});
while ($crashes < 10)
{
	$node->poll_sql("select exists ($stuck) or exists ($dead)");
	last if $node->sql($dead) ne '';
	my $pid = $node->sql($stuck) or next;

	$node->crash_process($pid);
	$crashes++;
}
is($crashes, 3, 'the first crash is free, and each further one costs an attempt');
is($node->sql($dead), '2|the server crashed while the handler had the message', 'the dead letter says why');
$node->poll_sql(q{select acked from qlog_stat_queues where queue = 'q'}, 2);
is($node->sql(q{select string_agg(payload::text || '#' || attempt, ' ' order by payload) from done}), '1#1 3#1', 'the others are done once, in their first attempt');
$node->stop;

done_testing();
