# The history and the latency histograms: their sums, who sees them, and the limits of the ring.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.history_interval = '50ms'", 'qlog.shards = 2' ]);

# Waits for a sample whose period began after this call. A sample gets its time after its reading, so the first one may have read earlier.
sub sampled
{
	my $now = $node->sql('select clock_timestamp()');

	return $node->poll_sql("select count(*) >= 3 from qlog_stat_log_history where at > '$now'");
}

sub last_sample { return $node->sql("select $_[0] from (select *, max(at) over () from qlog_stat_history) h where at = max") }

sampled();
$node->sql(q{
	select queue_create('q'), queue_create('idle'), queue_subscribe('q', 'slow');
	select count(queue_push('q', '1')) from generate_series(1, 10);
	select pg_sleep(0.26);
	select queue_nack(lease_id) from queue_pop('q');
	select queue_reject(lease_id) from queue_pop('q');
	select count(*) from queue_pop('q', 4, auto_ack => true);
	create role guest});
sampled();
is($node->sql('select queue, sum(pushed), sum(popped), sum(acked), sum(nacked), sum(expired) from qlog_stat_history group by 1'),
	'q|10|6|4|1|0', 'the periods add up to the traffic, and an idle queue has no rows');
is(last_sample("depth, dead, live_bytes > 0, wait_p50, at - oldest_age = (select pushed_at from queue_peek('q', batch => 1))"),
	'10|1|t||t', 'the backlog is that of the slowest group');
is($node->sql("select le_seconds, count, sum_seconds > 1.3 from qlog_stat_latency where queue = 'q' and le_seconds in (0.25, 'Infinity')"),
	"0.25|0|\nInfinity|5|t", 'each first delivery counts with its wait');
is( $node->sql(q{select min(wait_p50) >= '0.25 s', bool_and(wait_p99 >= wait_p50),
		max(wait_p99) <= (select last_pop - pushed_at from qlog_stat_queues, queue_peek('q', batch => 1) where queue = 'q')
		from qlog_stat_history}),
	't|t|t', 'the quantiles never exceed the longest wait');
is($node->sql('select sum(entries) >= 7, sum(fsyncs) >= 3, bool_and(sync_p99 >= sync_p50), max(active_queues) from qlog_stat_log_history'),
	't|t|t|1', 'the server has a history too');

my $guest = 'set role guest; select distinct queue from qlog_stat_history union all select distinct kind from qlog_stat_latency';
is($node->sql($guest), '', 'a role without privileges sees nothing');
$node->sql("select queue_grant('q', 'guest', 'push'), queue_rename('q', 'renamed')");
is($node->sql($guest), "renamed\nwait", 'a privilege shows the queue, under its present name');
is($node->sqlstate('set role guest; table qlog_stat_log_history'), '42501', 'but not the server');

$node->sql(q{select queue_drop('renamed');
	select count(queue_create('n' || i * 41 % 111)) from generate_series(1, 110) i;
	select count(*) from generate_series(1, 110) i, queue_push_batch('n' || i, array_fill('1'::text, array[i]))});
sampled();
is(last_sample('count(distinct queue), min(depth), max(depth)'), '100|11|110', 'a sample keeps the hundred busiest queues');

my $oldest = $node->sql('select min(at) from qlog_stat_log_history');
$node->sql("select count(queue_drop(queue)) from qlog_queues; alter system set qlog.history_interval = '1ms'");
$node->reload;
$node->poll_sql("select min(at) > '$oldest' from qlog_stat_log_history");
$node->sql('alter system set qlog.history_interval = 0');
$node->reload;
$node->poll_sql("select max(at) < now() - interval '0.2 s' from qlog_stat_log_history");
is($node->sql('select count(*), bool_and(at > lag) from (select at, lag(at) over () from qlog_stat_log_history) h'),
	'1440|t', 'the ring keeps the newest 1440 samples in order');

# The full ring outlasts a crash and a restart. With this interval no new sample comes.
$node->sql("select queue_push('kept', '1'); alter system set qlog.history_interval = '10ms'");
$node->reload;
sampled();
$node->sql("alter system set qlog.history_interval = '1d'");
$node->restart;
$node->poll_sql('select count(*) = 1440 from qlog_stat_log_history');
is(last_sample('queue, depth'), 'kept|1', 'the history outlasts a restart');

my $all = 'table qlog_stat_history; table qlog_stat_log_history';
my $before = $node->sql($all);
$node->kill9_everything;
$node->start;
$node->poll_sql('select count(*) = 1440 from qlog_stat_log_history');
is($node->sql($all), $before, 'and a crash');

$node->stop;
open(my $file, '+<', $node->qlog_dir . '/HISTORY') or die $!;
seek $file, 16, 0;
print {$file} 'damaged!';
close $file or die $!;
$node->start;
$node->wait_until(sub { $node->log_contains('HISTORY" has damaged samples: 1') }, 'the damage to be reported');
is($node->sql("select count(*) from qlog_stat_log_history; select payload from queue_pop('kept')"), "1439\n1", 'damage costs one sample, and no message');

$node->stop;
done_testing();
