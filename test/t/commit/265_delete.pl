# Deletes and reschedules while others work on the message, and kills at each step of their commit (doc/protocol.md, C17).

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

# ---- The message changes between the call and COMMIT

$node->sql(q{select queue_create('r', '{"retry_limit": 0}')});
my $id = push_one('r');
$one->value('begin; insert into t values (1); ' . delete_sql('r', $id));
is($node->sql("select count(*) from queue_pop('r', auto_ack => true)"), 1, 'an uncommitted delete holds up no consumer');
is(commit_error($one), '40001', 'and fails with its table changes if the ack commits first');

$id = push_one('r');
$one->value('begin; insert into t values (1); ' . delete_sql('r', $id));
$two->value("begin; insert into done values (1); select queue_ack(lease_id) from queue_pop('r')");
is(commit_error($one) . ' ' . commit_error($two), 'none 40001', 'if the delete commits first, the ack fails');

$id = push_one('r', "delay => '1 h'");
$one->value('begin; insert into t values (2); ' . delete_sql('r', $id));
$node->sql("select queue_reschedule('r', '{$id}', clock_timestamp() + '20 ms')");
$node->poll_sql("select ready = 1 from qlog_stat_queues where queue = 'r'");
is(commit_error($one) . ' ' . counts($node, 'r'), 'none 0|0|0|0', 'a delete follows a message into its partition');

$id = push_one('r');
$one->value('begin; insert into t values (3); ' . later_sql('r', $id));
$node->sql("select queue_reject(lease_id) from queue_pop('r')");
is(commit_error($one) . ' ' . counts($node, 'r'), 'none 0|0|1|0', 'a reschedule follows one into the dead letters');
$node->sql(delete_sql('r', $id));

# ---- Others meet the claim

$id = push_one('r');
during('commit-event-before-settle', later_sql('r', $id), sub {
	my $lease = $node->sql("select lease_id from queue_pop('r')");

	is($node->sqlstate("select queue_ack($lease)"), '40001', 'a claimed message is delivered, but cannot be acknowledged');
	is($node->sql("select queue_nack($lease)") . ' ' . counts($node, 'r'), '1 0|0|1|0', 'and does not become a dead letter');
	$one->send_query(later_sql('r', $id));
	ok($one->busy(0.1), 'a second reschedule waits');
});
is($one->result->{rows}[0][0] . ' ' . counts($node, 'r'), '1 0|0|1|0', 'two reschedules leave one message');

during('finish-after-claims', later_sql('r', $id), sub {
	$one->send_query("select queue_cancel('r', '$id')");
	$node->poll_wait_event('transactionid');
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
	$one->value('begin; insert into t values (4); ' . delete_sql('r', $id));
	$one->send_query('commit');
	ok($one->busy(0.1), 'a delete waits for an ack that is committing');
});
is($one->result->{error}, '40001', 'and then fails');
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
$standby->stop;

# ---- Full memory

$node = QlogNode->started('small', conf => ["qlog.state_memory = '4MB'"]);
$node->sql("select queue_create('full')");
1 until $node->sqlstate("select count(queue_push('full', '1', delay => '1 h')) from generate_series(1, 2000)");
is($node->sqlstate("select count(queue_push('full', '1', delay => '1 h')) from generate_series(1, 2000)"), '53200', 'delayed messages fill the memory');
is($node->sql("select count(*) from queue_delete('full', array(select message_id from qlog_delayed_messages limit 100))"), 100, 'a delete still works');
$node->stop;
done_testing();
