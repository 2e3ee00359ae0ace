# A message that is released with a delay is delayed for purges, cancels, views and exports, also in a replay and on a standby.

use strict;
use warnings;

use QlogLine;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', "qlog.retention_naptime = '20 ms'");
my $standby = QlogLine::standby('standby', $node);

sub postpone
{
	my ($queue, $arguments, $delay) = @_;

	my $lease = $node->sql("select min(lease_id) from queue_pop('$queue', $arguments)");
	return $node->sql("select queue_release($lease, delay => '" . ($delay // '1 day') . "')");
}

sub states
{
	return $node->sql("select string_agg(consumer_group || payload || ' ' || state, ', ' order by payload::text, consumer_group)
		from qlog_messages where queue = '$_[0]'");
}

# 1 and 2 are postponed, 2 after a failure. 3 was pushed for later, 4 has failed, 5 was handed back, and 6 is new.
sub fill
{
	my ($queue, $replication) = @_;

	$node->sql("select queue_create('$queue', '{\"dedup_until\": \"done\", \"replication\": \"" . ($replication // 'auto') . "\"}');
		select queue_push('$queue', '1', dedup_id => 'one'), queue_push('$queue', '2', 'key'), queue_push('$queue', '3', delay => '1 day'),
			queue_push('$queue', '4'), queue_push('$queue', '5'), queue_push('$queue', '6', 'key')");
	$node->sql("select queue_nack(lease_id, retry_after => '0 s') from queue_pop('$queue', partition => 'key')");
	postpone($queue, "partition => '$_'") foreach '', 'key';
	$node->sql("select queue_nack(lease_id, retry_after => '1 day') from queue_pop('$queue', partition => '')");
	postpone($queue, "partition => ''", '0 s');
	return;
}

my $delayed = '1 delayed, 2 delayed, 3 delayed';
my $others = '4 retrying, 5 ready, 6 ready';

fill($_) foreach qw(whole parts cancel);
is(states('whole'), "$delayed, $others", 'the states');
is($node->sql("select payload from qlog_delayed_messages where queue = 'whole' order by payload::text"), "1\n2\n3", 'the view lists all delayed messages');
$node->sql("select queue_create('imported'); select queue_import('imported', m, null) from queue_export('whole') m");
is($node->sql("select count(*) from qlog_messages a join qlog_messages b using (message_id, state, visible_at)
	where a.queue = 'whole' and b.queue = 'imported' and state = 'delayed'"), 3, 'an import keeps their due times');

is($node->sql("select queue_cancel_delayed('cancel', 'key'), queue_cancel_delayed('cancel')"), '1|2', 'a cancel counts them');
is(states('cancel'), $others, 'and leaves the others');
is($node->sql("select payload from queue_pop('cancel', partition => 'key', auto_ack => true)"), 6, 'their key goes on');

$node->sql("select queue_create('groups'), queue_subscribe('groups', 'g'); select queue_push('groups', '1'), queue_push('groups', '2')");
postpone('groups', $_) foreach '2', "1, 'g'";
is($node->sql("select queue_cancel_delayed('groups')"), 2, 'a message counts once');
is(states('groups'), 'g2 ready', 'a group that has not postponed it keeps it');

is($node->sql("select queue_purge('whole'), queue_purge('whole'), queue_purge('parts', ''), queue_purge('parts', 'key')"), '3|3|2|1', 'a purge counts the others');
is(states($_), $delayed, "$_: and leaves the delayed ones") foreach qw(whole parts);
is($node->sql("select queue_purge('whole'); select ready, delayed from qlog_stat_queues where queue = 'whole'"), "0\n0|3", 'also the next time');
$node->sql("select queue_push('whole', '7', dedup_id => 'one')");
is(states('whole'), $delayed, 'they keep their dedup ids');

# The next failure makes a postponed message a retry again.
$node->sql("select queue_push('again', '1')");
$node->sql("select queue_nack(lease_id, retry_after => '0 s') from queue_pop('again')");
postpone('again', 1);
is($node->sql("begin; update qlog_messages set visible_at = now() where queue = 'again';
	select state, attempt from qlog_messages where queue = 'again'; commit"), 'ready|1', 'a postponed message keeps its attempts');
$node->sql("select queue_nack(lease_id, retry_after => '1 day') from queue_pop('again')");
is(states('again') . ', ' . $node->sql("select queue_purge('again')"), '1 retrying, 1', 'a purge takes it after another failure');

# So many flights are freed ahead of the decision.
$node->sql("select queue_create('many'); select count(queue_push('many', to_json(i))) from generate_series(1, 3000) i");
postpone('many', 1000, $_) foreach '1 day', '1 day', '0 s';
is($node->sql("select queue_purge('many'); select count(*) from qlog_messages where queue = 'many'"), "1000\n2000", 'a large purge');

# Retention goes through the queues in turn, so it has passed all once it has twice emptied one.
$node->sql("select queue_push('parts', '8'); select queue_pop('parts', auto_ack => true)");
foreach (1, 2)
{
	$node->sql("select queue_push('witness', '1'); select queue_pop('witness', auto_ack => true)");
	$node->poll_sql("select count(*) = 0 from queue_peek('witness', '', 0)");
}
is(states('parts'), $delayed, 'the removal of a later, finished message leaves them');

fill('switched', 'none');
$node->sql("select queue_purge('switched'); select queue_set('switched', 'replication', 'wal')");
is(states('switched'), $delayed, 'so does a switch of replication');
QlogLine::same($standby, $node, 'the standby agrees');

# The standby applies a purge only when the message is due, and after a checkpoint of its own.
$node->sql("select queue_push('late', '1')");
$node->sql("select queue_nack(lease_id, retry_after => '0 s') from queue_pop('late')");
postpone('late', 1, '2 s');
QlogLine::same($standby, $node, 'before it lags');
$standby->sql('select pg_wal_replay_pause()');
$standby->poll_sql("select pg_get_wal_replay_pause_state() = 'paused'");
$node->sql("select queue_purge('late')");
$standby->poll_sql("select state = 'ready' from qlog_messages where queue = 'late'");
$standby->restart;
QlogLine::same($standby, $node, 'and after it has lagged');

$node->kill9_everything;
$node->start;
is(states('whole') . '; ' . states('groups'), "$delayed; g2 ready", 'a replay agrees');
$node->restart;
$node->sql("select queue_push('whole', '7', dedup_id => 'one'); update qlog_messages set visible_at = now() where queue = 'whole'");
$node->poll_sql("select ready = 3 from qlog_stat_queues where queue = 'whole'");
is($node->sql("select payload from queue_pop('whole', 9, max_partitions => 9) order by payload::text"), "1\n2\n3", 'they are delivered in the end');
is($node->sql("select queue_cancel_delayed('parts'); select count(*) from qlog_messages where queue = 'parts'"), "3\n0", 'or cancelled');

done_testing();
