# To tell which group a message is for, a view must read its payload. It does so only after a redrive, and within a bound.

use strict;
use warnings;

use QlogCost;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $PAYLOAD_BYTES = 900_000;
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.compression_level = 0', 'qlog.segment_size = 4MB' ]);

# Returns how many large payloads one reading of the ages amounts to. After a restart, their sizes are not in memory.
sub payloads_read
{
	$node->restart;
	$node->sql('select count(*) from qlog_queues');

	my $query = 'select count(behind) from qlog_stat_backlog';

	cost_of($node, $query);
	return int(cost_of($node, $query)->{bytes} / $PAYLOAD_BYTES);
}

prepare_costs($node);
$node->sql(q{select queue_create('mail'), queue_subscribe('mail', 'audit'); select queue_push('mail', '0')});
$node->sql(q{select queue_reject(lease_id) from queue_pop('mail'); select queue_pop('mail', 1, 'audit', auto_ack => true)});
$node->sql("select queue_push('mail', to_json(repeat('x', $PAYLOAD_BYTES)), '$_')") foreach 0 .. 19;

# Small messages keep the average size low, and close the files of the large ones.
$node->sql(q{select count(queue_push('mail', to_json(repeat('x', 1000)), (n % 20)::text)) from generate_series(1, 1000) n})
  foreach 1 .. 5;
my $log = $node->log_dir($node->sql('select log_id from qlog_queues'));
$node->wait_until(sub { !grep { !-e "$log/r0000000$_.qidx" } 1 .. 6 }, 'the closed files have indexes');

is(payloads_read(), 0, 'beside a dead letter, the view reads no large payload');
is($node->sql(q{select queue_redrive('mail', only_group => true)}), 1, 'the dead letter is redriven');
cmp_ok(payloads_read(), '<=', 2, 'after a redrive, the view reads at most two of twenty large payloads');

done_testing();
