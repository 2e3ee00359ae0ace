# A start after a crash reads the logs for dedup ids only where there are some. Reads are counted by the kernel.

use strict;
use warnings;

use List::Util qw(sum);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

plan skip_all => 'the kernel does not count reads' unless -r '/proc/self/io';
QlogNode::plain_layout();

my $node = QlogNode->started('main',
	conf => [ 'fsync = off', "qlog.segment_size = '1MB'", 'qlog.preallocate = 0', 'qlog.compression_level = 0', "qlog.checkpoint_timeout = '1h'",
		'qlog.debug_snapshots = off', 'qlog.scrub_interval = 0' ]);

# Kills the server after this work, which no checkpoint has. Returns the bytes that the start has read.
sub crash_after
{
	my ($work) = @_;

	$node->sql("select qlog_checkpoint(); $work");
	$node->kill9_everything;
	$node->start;
	$node->sql('select count(*) from qlog_queues');
	my $pid = $node->sql("select pid from qlog_stat_workers where role = 'checkpointer'");
	return (slurp_file("/proc/$pid/io") =~ /rchar: (\d+)/)[0];
}

$node->sql(q{select count(*) from generate_series(1, 16) k, queue_push_batch('keys', array_fill(to_json(repeat('x', 2000 + k))::text, array[1000]),
	(select array_agg('k' || i) from generate_series(1, 1000) i))});
my $log = $node->qlog_dir . '/qlog/q1';
$node->wait_until(sub { $node->sql('select qlog_checkpoint()'); (() = glob "$log/*.qids") >= 30 }, 'the indexes of the closed files');
my $size = sum(map { -s } glob "$log/*.qlog");

my $bytes = crash_after(q{select queue_push('keys', '1', 'k1')});
cmp_ok($bytes, '<', $size / 4, "without dedup ids, a start reads $bytes bytes of a log of $size");
is($node->sql(q{select depth from qlog_stat_queues}), 16_001, 'and all messages are back');

# Each queue gets its first id after the checkpoint, in another kind of record.
my %pushes = (
	solo => q{select queue_push('solo', '1', dedup_id => 'd')},
	joint => q{begin; create temp table t(); select queue_push('joint', '1', dedup_id => 'd'); commit},
	delayed => q{select queue_push('delayed', '1', dedup_id => 'd', delay => '1 day')},
	packed => q{set qlog.compression_level = 1; select queue_push('packed', to_json(repeat('x', 2000))::text, dedup_id => 'd')},
	batch => q{select count(*) from queue_push_batch('batch', array['1', '2', '3'], dedup_ids => array[null, null, 'd'])});
my @queues = sort keys %pushes;
$node->sql("select queue_create('$_')") for @queues;
$bytes = crash_after(join ';', @pushes{@queues}, q{select queue_push('keys', '1', 'k2')});
cmp_ok($bytes, '<', $size / 4, "the ids of other queues do not make it read that log ($bytes bytes)");
foreach my $queue (@queues)
{
	is($node->sql(qq{select queue_push('$queue', '2', dedup_id => 'd') \\gset\nselect deduplicated from qlog_stat_queues where queue = '$queue'}),
		1, "$queue: the id is remembered");
}
$node->stop;

done_testing();
