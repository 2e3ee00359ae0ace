# A start that cannot read a message still reads the dedup ids of all others. After the repair, a producer that repeats its pushes adds only the lost one.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $node = QlogNode->started('main');

sub push_all
{
	my ($queue) = @_;

	$node->sql(qq{select queue_push('$queue', '["message $_.", "${\ ('x' x 2000)}"]', dedup_id => 'id $_')}) foreach 1 .. 6;
	return;
}

foreach my $starts (1, 2)
{
	my $queue = "q$starts";

	$node->sql(qq{select queue_create('$queue', '{"compression_level": 0}')});
	push_all($queue);

	my $file = $node->log_dir($node->sql("select log_id from qlog_queues where queue = '$queue'")) . '/r00000001.qlog';

	$node->stop;
	QlogNode::patch($file, index(slurp_file($file), 'message 3.') + 500, "\0" x 512);
	$node->start;
	is($node->sqlstate("select queue_push('$queue', '0')"), 'XX001', "start $starts: the queue is out of service");
	$node->restart if $starts == 2;
	is($node->sql("select sum(messages) from qlog_repair('$queue', dry_run => false)"), 1, "start $starts: the repair gives up one message");
	push_all($queue);
	is($node->sql("select string_agg(substring(payload->>0 from '\\d+'), ' ' order by message_id) from qlog_messages where queue = '$queue'"),
		'1 2 4 5 6 3', "start $starts: only that one is stored again");
}
$node->stop;

done_testing();
