# Where the views stop reading records for an exact age, the estimate still hides no waiting message.
# figures.pl checks the ages within these limits.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

# The default group gets so many letters back, in so many partitions. The group "idle" has finished the originals.
sub redrive
{
	my ($queue, $messages, $partitions) = @_;

	$node->sql("select queue_create('$queue'), queue_subscribe('$queue', 'idle')");
	$node->sql("select count(queue_push('$queue', to_json(n), (n % $partitions)::text)) from generate_series(1, $messages) n");
	for (my $left = $messages; $left > 0; $left -= 10_000)
	{
		$node->sql("select count(*) from queue_pop('$queue', 10000, 'idle', auto_ack => true)");
		$node->sql("select queue_reject(min(lease_id)) from queue_pop('$queue', 10000)");
	}
	return is($node->sql("select queue_redrive('$queue', only_group => true)"), $messages, "$queue: the letters are redriven");
}

sub findings_of_idle
{
	my ($queue) = @_;

	return $node->sql("select string_agg(finding, ' ' order by finding) from qlog_health(idle => '1 us', behind => '1 us')
		where queue = '$queue' and consumer_group = 'idle'");
}

foreach my $case ([ 'few', 1000, 50 ], [ 'many_partitions', 200, 200 ], [ 'many_copies', 20_000, 1 ])
{
	my ($queue) = @$case;

	redrive(@$case);
	is(findings_of_idle($queue), '', 'few: copies for another group raise no finding') if $queue eq 'few';
	$node->sql("select queue_push('$queue', '0', '" . ($queue eq 'many_partitions' ? 'last' : 0) . "')");
	is(findings_of_idle($queue), 'behind no_consumer', "$queue: they hide no message behind them");
	$node->sql("select queue_drop('$queue')");
}

# Each queue has only a named group, and two messages.
$node->sql("select queue_create('q$_'), queue_subscribe('q$_', 'mail'), queue_unsubscribe('q$_', '')") foreach 1 .. 20;
$node->sql("select count(queue_push('q' || n, '$_')) from generate_series(1, 20) n") foreach 1, 2;

# Returns the number of queues whose oldest_ready_age is that of this message.
sub dated_by
{
	my ($payload) = @_;

	return $node->sql(qq{
		create temp table before as select clock_timestamp();
		create temp table ages as select queue, oldest_ready_age from qlog_stat_queues;
		select count(*) from ages join qlog_messages using (queue)
		where payload::text = '$payload' and oldest_ready_age >= (table before) - pushed_at});
}

is(dated_by(1), 20, 'with few queues, each is as old as its first message');
$node->sql("select queue_create('empty' || n) from generate_series($_ * 30, $_ * 30 + 29) n") foreach 1 .. 8;
cmp_ok(dated_by(1), '>=', 8, 'with many, the first ones are');
is(dated_by(2), 20, 'and all are at least as old as their last push');

done_testing();
