# A merged index that cannot be pruned stays valid. The failure is logged, raises no alarm, and a start tries again.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $node = QlogNode->started(
	'main',
	conf => [
		'fsync = off', 'qlog.segment_size = 1MB', 'qlog.compression_level = 0',
		'qlog.retention_naptime = 100ms', 'qlog.reclaim_naptime = 100ms',
		'qlog.checkpoint_timeout = 100ms', 'qlog.snapshot_interval = 1s'
	]);

$node->sql(q{select queue_push('mail', '"old"')});
$node->sql(q{select queue_reject(lease_id) from queue_pop('mail')});
$node->sql(q{select count(queue_push('mail', to_json(repeat('x', 400)), n::text)) from generate_series(1, 1000) n})
  foreach 1 .. 12;

my $index = $node->log_dir($node->sql('select log_id from qlog_queues')) . '/dirx-00000001-00000004.qdx';
$node->wait_until(sub { -e $index }, 'four files have a merged index');
my $size = -s $index;

# A directory takes the name under which the new index is written.
mkdir "$index.tmp" or die $!;
$node->sql(q{select count(*) from queue_pop('mail', 2000, auto_ack => true)}) foreach 1 .. 6;
$node->wait_for_log(qr/could not prune a merged index/);
is($node->sql(q{select count(*) from qlog_health where detail like '%prune%'}), 0, 'a failed prune is no finding');
is(-s $index, $size, 'the old index stays');

$node->stop;
rmdir "$index.tmp" or die $!;
$node->start;
$node->wait_until(sub { -s $index < $size / 4 }, 'the next start prunes the index');
is($node->sql('select payload from qlog_dead_letters'), '"old"', 'the old message can still be read');
$node->stop;

done_testing();
