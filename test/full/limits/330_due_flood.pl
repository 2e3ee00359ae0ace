# A flood of delayed messages that come due together keeps its order, and holds up no other queue.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogBadDay;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ["qlog.state_memory = '4MB'"]);

sub stop_workers_at
{
	my ($point) = @_;

	$node->sql("alter system set qlog.debug_stop = '$point'; select pg_reload_conf()");
	$node->poll_sql('show qlog.debug_stop', $point);
	return;
}

# Nothing is moved from here to the next start, at which all that was pushed meanwhile is overdue.
sub stop_timer
{
	my $mark = -s $node->logfile;

	stop_workers_at('delay-after-log');
	$node->wait_until(
		sub {
			$node->sql("select queue_push('bait', '1', delay => '10 ms')");
			return $node->log_contains('stopped at "delay-after-log"', $mark);
		},
		'the timer to stop');
	return;
}

sub start_when_overdue
{
	my ($point) = @_;

	$node->poll_sql('select max(visible_at) < now() from qlog_messages');
	$node->kill9_everything;
	$node->append_conf('postgresql.auto.conf', "qlog.debug_stop = '$point'");
	$node->start;
	return;
}

sub push_last
{
	$node->poll_sql('select max(visible_at) < now() from qlog_messages');
	$node->sql("select queue_push('calm', '1', delay => '10 ms')");
	return;
}

$node->sql("select queue_create('flood'), queue_create('calm'), queue_create('bait')");
stop_timer();
$node->sql(QlogBadDay::batches(3000, "queue_push('flood', i::text, delay => (1 + i * 7919 % 500) * interval '1 ms')"));
$node->sql("create table due as select message_id, visible_at, position from qlog_messages where queue = 'flood' and state = 'delayed'");
push_last();
start_when_overdue('');
$node->poll_sql('select sum(delayed) = 0 from qlog_stat_queues');
is($node->sql(q{select count(*), count(*) filter (where visible_at < before) from
	(select d.visible_at, lag(d.visible_at) over (order by m.position) as before from qlog_messages m join due d using (message_id)) moved}),
	'3000|0', 'the flood arrives in the order of its due times');
cmp_ok($node->sql(q{select count(*) from qlog_messages where queue = 'flood' and pushed_at < (select pushed_at from qlog_messages where queue = 'calm')}),
	'<=', 128, 'the message of another queue waits for one entry at most');

# An entry takes nine of these large messages, although all that are due were noted for it.
$node->sql("select queue_purge('flood'), queue_purge('calm')");
stop_timer();
$node->sql("select queue_push('flood', to_json(repeat('x', 500000))::text, delay => '10 ms')") foreach 1 .. 20;
push_last();
start_when_overdue('');
$node->poll_sql('select sum(delayed) = 0 from qlog_stat_queues');
cmp_ok($node->sql(q{select count(*) from qlog_messages where queue = 'flood' and pushed_at < (select pushed_at from qlog_messages where queue = 'calm')}),
	'<=', 9, '... also if that entry is cut short');

# The keys of this flood do not fit into memory together, and no checkpoint comes to evict them.
$node->sql("select queue_purge('flood'), queue_purge('calm')");
stop_timer();
$node->sql(QlogBadDay::batches(15_000, "queue_push('flood', '1', 'k' || i, delay => '10 ms')"));

# The checkpointer hands the timer its duty, so it must run until the timer is about to move the first messages.
my $mark = -s $node->logfile;
start_when_overdue('delay-after-read');
$node->wait_for_log(qr/stopped at "delay-after-read"/, $mark);
$node->sql('select qlog_checkpoint()');
$node->freeze('qlog checkpointer');
stop_workers_at('');
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
my ($waiting, $before) = (-1, 0);
while ($waiting != $before)
{
	$before = $waiting;
	$node->sql("select queue_push('calm', '1', delay => '100 ms')");
	$node->poll_sql("select count(*) = 1 from queue_pop('calm', auto_ack => true)");
	$waiting = $node->sql("select delayed from qlog_stat_queues where queue = 'flood'");
}
cmp_ok($waiting, '>', 0, 'other queues get their messages while the flood waits for memory');
$node->thaw;
$node->poll_sql("select delayed = 0 from qlog_stat_queues where queue = 'flood'");
is($node->sql("select ready from qlog_stat_queues where queue = 'flood'"), 15_000, 'with checkpoints it arrives whole');
$node->stop;

done_testing();
