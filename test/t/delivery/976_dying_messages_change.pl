# A message that has used up its attempts waits for the timer to make it a dead letter. Meanwhile its queue is purged, or gets a higher retry limit.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

sub letters_of { return $node->sql("select string_agg(payload::text, ' ' order by payload::text) from qlog_dead_letters where queue = '$_[0]'") }

foreach my $queue (qw(purged raised unchanged))
{
	$node->sql(qq{select queue_create('$queue', '{"retry_limit": 0, "retry_delay": "0"}'); select queue_push_batch('$queue', '{1,2}')});
}
$node->freeze('qlog timer');
$node->sql("begin; select queue_pop('$_'); rollback;" x 2) foreach qw(purged raised unchanged);
is($node->sql(q{select sum(ready), sum(delayed) from qlog_stat_queues}), '0|6', 'the messages wait for the timer');
$node->sql(q{select queue_purge('purged'); select queue_set('raised', 'retry_limit', '5')});
$node->thaw;

# The timer takes the messages in the order of their failures.
$node->poll_sql(q{select count(*) = 2 from qlog_dead_letters where queue = 'unchanged'});
is(letters_of('unchanged'), '1 2', 'without a change they become dead letters');
is(letters_of('purged'), '', 'purged messages do not');
$node->sql(q{select queue_push('purged', '3')});
is($node->sql(q{select payload, attempt from queue_pop('purged', 5)}), '3|1', 'and their queue delivers a later message');
is(letters_of('raised'), '', 'a higher retry limit saves the messages');
is($node->sql(q{select payload, attempt from queue_pop('raised', 5)}), "1|2\n2|2", 'and they are delivered again');
$node->stop;

done_testing();
