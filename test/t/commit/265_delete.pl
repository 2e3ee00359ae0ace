# Deletes and reschedules while others work on the message, and kills at each step of their commit (doc/internals/protocol.md, C17).

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', "deadlock_timeout = '100ms'");
my $standby = QlogLine::standby('standby', $node);
my ($one, $two) = map { QlogWire->to($node) } 1, 2;
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';

sub push_one { my ($queue, $more) = @_; return $node->sql("select queue_push('$queue', '1'" . ($more ? ", $more" : '') . ')') }
sub delete_sql { my ($queue, @ids) = @_; return "select count(*) from queue_delete('$queue', '{" . join(',', @ids) . "}')" }
sub later_sql { my ($queue, @ids) = @_; return "select count(*) from queue_reschedule('$queue', '{" . join(',', @ids) . "}', now() + '1 h')" }
sub counts { return $_[0]->sql("select ready, leased, delayed, dead from qlog_stat_queues where queue = '$_[1]'") }
sub rows { return $_[0]->sql("select count(*) from qlog_messages where queue = '$_[1]'") }
sub commit_error { return $_[0]->query('commit')->{error} // 'none' }

# Runs the code while a session stands at a point of its commit.
sub during
{
	my ($point, $sql, $code) = @_;
	my $session = $node->stop_at($point, $sql);

	$code->();
	append_to_file($go_on, '');
	$session->finish;
	unlink $go_on;
	return;
}

# ---- The message changes before the call has locked it

# Stops a call before its lock, runs the code, and lets the call commit.
sub before_lock { return during('lock-before-claim', @_) }

$node->sql(q{select queue_create('r', '{"retry_limit": 0}')});
my $id = push_one('r');
$two->value("begin; insert into done values (1); select queue_ack(lease_id) from queue_pop('r')");
$one->value('begin; insert into t values (1); ' . delete_sql('r', $id));
is(commit_error($one) . ' ' . commit_error($two), 'none 40001', 'if the delete commits first, the ack fails');

$id = push_one('r', "delay => '1 h'");
before_lock(delete_sql('r', $id), sub {
	$node->sql("select queue_reschedule('r', '{$id}', clock_timestamp() + '20 ms')");
	$node->poll_sql("select ready = 1 from qlog_stat_queues where queue = 'r'");
});
is(counts($node, 'r'), '0|0|0|0', 'a delete follows a message into its partition');

$id = push_one('r');
before_lock(later_sql('r', $id), sub { $node->sql("select queue_reject(lease_id) from queue_pop('r')") });
is(counts($node, 'r'), '0|0|1|0', 'a reschedule follows one into the dead letters');
$node->sql(delete_sql('r', $id));

$node->sql("select queue_create('g'), queue_subscribe('g', 'slow')");
$id = push_one('g');
before_lock(delete_sql('g', $id), sub { $node->sql("select queue_reject(lease_id) from queue_pop('g')") });
is(rows($node, 'g'), 0, 'a delete takes the dead letter of one group and the message of another');

$id = push_one('g');
$node->sql("select queue_reject(lease_id) from queue_pop('g')");
$two->value("begin; select queue_redrive('g')");
$one->send_query(delete_sql('g', $id));
$node->poll_sql('select count(*) = 1 from pg_locks where not granted');
$two->query('commit');
is($one->result->{rows}[0][0] . ' ' . rows($node, 'g'), '1 0', 'a delete follows a letter that is redriven while it waits');

# The slow group still has the original, and both groups have the redriven copy, which is then delayed.
$id = push_one('g');
$node->sql("select queue_reject(lease_id) from queue_pop('g')");
$node->sql("select queue_redrive('g', only_group => false)");
$node->sql(later_sql('g', $id));
is($node->sql("with gone as (delete from qlog_messages where queue = 'g' returning 1) select count(*) from gone") . ' ' . rows($node, 'g'),
	'3 0', 'a delete does not take the original for the delayed copy');

$id = push_one('snooze');
my $held = $node->sql("select lease_id from queue_pop('snooze', lease => '1 h')");
$node->sql('begin; ' . later_sql('snooze', $id) . "; select queue_ack($held); commit");
is(rows($node, 'snooze'), 0, 'an ack overrides a reschedule of its own transaction');

# ---- Others meet the claim

$node->sql("select queue_create('k')");
$id = push_one('r');
during('finish-after-claims', delete_sql('r', $id) . "; select queue_push('k', '1', dedup_id => 'k')", sub {
	$one->send_query("select queue_push('k', '2', dedup_id => 'k'), queue_purge('r')");
	$node->poll_sql('select count(*) = 1 from pg_locks where not granted');
});
is(($one->result->{error} // 'none') . ' ' . rows($node, 'k'), 'none 1', 'a delete and a purge that push one dedup id both commit');

$id = push_one('r', "delay => '1 h'");
during('finish-after-claims', later_sql('r', $id), sub {
	$one->send_query("select queue_cancel_delayed('r')");
	$node->poll_wait_event('virtualxid');
});
is($one->result->{rows}[0][0] . ' ' . counts($node, 'r'), '1 0|0|0|0', 'queue_cancel_delayed waits for a claim');

# The second message is due after the claimed one, and the third, in another partition, shows that both are due.
$id = push_one('order', "'p', delay => '1 s'");
during('finish-after-claims', later_sql('order', $id), sub {
	my $claimed = $node->sql("select count(*) from qlog_delayed_messages where queue = 'order'");

	$node->sql("select queue_push('order', '2', 'p', delay => '1 s'), queue_push('order', '3', 'q', delay => '1100 ms')");
	$node->poll_sql("select count(*) = 1 from qlog_messages where queue = 'order' and partition = 'q' and state = 'ready'");
	is($node->sql("select state from qlog_messages where queue = 'order' and payload::text = '2'"),
		$claimed ? 'delayed' : 'ready', 'a delayed message does not overtake a claimed one');
});
$node->poll_sql("select ready = 2 and delayed = 1 from qlog_stat_queues where queue = 'order'");

$node->sql("select count(*) from queue_push_batch('twice', array_fill('1'::text, '{3000}'))");
during('commit-event-before-settle', "update qlog_messages set visible_at = now() + '1 h' where queue = 'twice'", sub {
	QlogLine::replayed($standby, $node);
	my ($rows, $warning);

	# A reader waits only so long for the follower, and then warns.
	$standby->wait_until(
		sub {
			(undef, $rows, $warning) = $standby->psql('postgres', "select count(*) from qlog_messages where queue = 'twice'");
			return $warning !~ /behind its tables/;
		},
		'the follower');
	is($rows, 3000, 'a standby without the decisions shows no rescheduled message twice');
});

$id = push_one('r');
during('commit-event-before-settle', later_sql('r', $id), sub {
	is($node->sql("select count(*) from queue_pop('r')"), 0, 'a message stays locked until its entry is settled');
	$one->send_query(later_sql('r', $id));
	ok($one->busy(0.1), 'a second reschedule waits');
});
is($one->result->{rows}[0][0] . ' ' . counts($node, 'r'), '1 0|0|1|0', 'two reschedules leave one message');

during('finish-after-claims', later_sql('r', $id), sub {
	$one->send_query("select queue_cancel('r', '$id')");
	$node->poll_wait_event('virtualxid');
});
is($one->result->{rows}[0][0] . ' ' . counts($node, 'r'), 't 0|0|0|0', 'a cancel waits for the claim, and takes the copy');

# On a busy machine the message may fire before it is claimed, which must end the same way.
$id = push_one('r', "delay => '300 ms'");
during('finish-after-claims', later_sql('r', $id), sub { $node->sql('select pg_sleep(0.35)') });
is(counts($node, 'r'), '0|0|1|0', 'a claimed message does not fire');
$node->sql(delete_sql('r', $id));

$id = push_one('r');
my $lease = $node->sql("select lease_id from queue_pop('r', lease => '1 h')");
during('commit-event-before-settle', "insert into done values (2); select queue_ack($lease)", sub {
	is($node->sqlstate("set lock_timeout = '10ms'; " . delete_sql('r', $id)), '55P03', 'the wait for an ack obeys lock_timeout');
	$one->send_query(delete_sql('r', $id));
	ok($one->busy(0.1), 'a delete waits for an ack that is committing');
});
is($one->result->{rows}[0][0], 0, 'and then finds nothing');

my @pair = map { push_one('vouch') } 1, 2;
my $ended = $node->sql("select min(lease_id) from queue_pop('vouch', 2)");
$node->sql(later_sql('vouch', $pair[1]));
$node->sql("select queue_ack($ended, '{$pair[0]}')");
sub repeated_acks { return $_[0]->sql("select queue_ack($ended, '{$pair[0]}'), queue_ack($ended, '{$pair[1]}')") }
is(repeated_acks($node), '1|0', 'a lease vouches only for the message that was acknowledged');
QlogLine::same($standby, $node, 'after the races');

# ---- Kills

# Fills a queue with 40 messages in each state, and returns their ids.
sub fill
{
	my ($queue) = @_;
	my @ids = split /\n/, $node->sql("select queue_push('$queue', '1', delay => case when g > 160 then interval '1 h' end) from generate_series(1, 200) g");

	$node->sql(qq{select queue_reject(min(lease_id)) from queue_pop('$queue', 40);
		select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('$queue', 40);
		select count(*) from queue_pop('$queue', 40, lease => '1 h'); select queue_push('o', '1')});
	return @ids;
}

my $n = 10;
foreach my $case ([ 'finish-after-claims', 0 ], [ 'after-wal-insert', 0 ], [ 'commit-event-before-settle', 1 ], [ 'commit-event-after-decision', 1 ])
{
	my ($point, $committed) = @$case;
	my ($gone, $moved) = ('gone' . ++$n, "moved$n");
	my $session = $node->stop_at($point, "insert into t values ($n); " . delete_sql($gone, fill($gone)) . '; ' . later_sql($moved, fill($moved)));

	$node->sql('select qlog_checkpoint()') if $point eq 'commit-event-before-settle';
	$node->kill9_everything;
	$session->kill_kill;
	$node->start;
	is(join(' ', $node->sql("select count(*) from t where n = $n"), counts($node, $gone), counts($node, $moved)),
		$committed ? '1 0|0|0|0 0|0|200|0' : '0 40|40|80|40 40|40|80|40', "killed at $point: row and messages agree");
}
is(repeated_acks($node), '1|0', 'a replay remembers the same acks');
QlogLine::same($standby, $node, 'after the kills');

# A standby that has the commit record, but not the decision. The scattered messages take several entries.
my @ids = split /\n/, $node->sql("select queue_push_batch('many', array_fill('1'::text, '{1200}'))");
my $session = $node->stop_at('commit-event-between-parts', delete_sql('many', @ids[ map { 2 * $_ } 0 .. 599 ]) . '; ' . later_sql('many', $ids[1]));
QlogLine::replayed($standby, $node);
$node->kill9_everything;
$session->kill_kill;
$standby->promote;
is(counts($standby, 'many'), '599|0|1|0', 'a promotion completes a delete that was half settled');
is(counts($standby, "moved$n"), '0|0|200|0', 'and rescheduled messages go on waiting');
is(repeated_acks($standby), '1|0', 'and the same acks are remembered');
$standby->stop;

# ---- Full memory

$node = QlogNode->started('small', conf => ["qlog.state_memory = '4MB'"]);
$node->sql("select queue_create('full')");
$node->sql("select count(*) from queue_push_batch('full', array_fill('1'::text, '{8000}'))");

# Pushes batches of delayed messages until one is refused although a checkpoint has freed what it can. Returns the SQLSTATE.
sub fill_memory
{
	my ($batch) = @_;
	my $sql = "select qlog_checkpoint(); select count(queue_push('full', '1', delay => '1 h')) from generate_series(1, $batch)";
	my $refusal;

	$refusal = $node->sqlstate($sql) && $node->sqlstate($sql) until $refusal;
	return $refusal;
}
is(fill_memory(2000), '53200', 'delayed messages fill the memory');
is($node->sqlstate("update qlog_messages set visible_at = now() + '1 h' where state = 'ready' and position < 4000"), '53200', 'rescheduling adds no more');
is($node->sql("select ready from qlog_stat_queues where queue = 'full'"), 8000, 'and leaves the messages ready');
fill_memory(200);
is($node->sqlstate("delete from qlog_messages where state = 'ready' and position % 2 = 1"), '53200', 'nor does a delete that leaves many gaps');
is($node->sql("select count(*) from queue_delete('full', array(select message_id from qlog_delayed_messages limit 100))"), 100, 'a delete still works');
$node->stop;
done_testing();
