# Work that a COMMIT does in several holds of the state lock is still all or nothing: answers in parts, and purges and seeks that
# free their slots ahead of the decision. The server is killed between two holds.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('slices', init => { allows_streaming => 1 }, conf => ['max_connections = 10']);

# A new queue q whose 6000 messages are out in 60 leases, which the table `held` lists.
sub fresh
{
	$node->sql(q{
		set client_min_messages = error;
		select queue_drop(queue) from qlog_queues;
		drop table if exists held;
		select queue_create('q', '{"lease": "1h"}'), queue_create('out');
		select count(queue_push('q', i::text)) from generate_series(1, 6000) i;
		create table held as select p.lease_id, p.message_id, p.position from generate_series(1, 60) i, queue_pop('q', 100 + 0 * i) p;
		select qlog_checkpoint()});
	return;
}

# Of q: unfinished, leased and dead messages; then the messages in `out`.
sub counts
{
	return $node->sql(q{select g.lag, g.leased, dead, (select ready from qlog_stat_queues where queue = 'out')
		from qlog_stat_consumer_groups g join qlog_stat_queues using (queue) where queue = 'q'});
}

# Runs SQL up to a stop point and crashes there, with or without a checkpoint of the half-done work.
sub crash_at
{
	my ($point, $sql, $checkpoint) = @_;
	my $session = $node->stop_at($point, $sql);

	$node->sql('select qlog_checkpoint()') if $checkpoint;
	$node->kill9_everything;
	$session->finish;
	$node->start;
	return;
}

my $leases = '(select distinct lease_id from held) l';
my $work = "select count(queue_push('out', queue_ack(lease_id)::text, dedup_id => lease_id::text)) from $leases";

fresh();
crash_at('between-parts', $work, 1);
is(counts(), '6000|6000|0|0', 'a crash before the commit record undoes the acks that were logged');
is($node->sqlstate("begin; $work; create temp table a(i int primary key) on commit delete rows;
	create temp table b(i int references a); commit"), '0A000', 'PostgreSQL refuses a COMMIT whose parts are logged');
is(counts(), '6000|6000|0|0', 'that undoes them too');
crash_at('commit-event-between-parts', $work, 1);
is(counts(), '0|0|0|60', 'the leases can be answered again, and a crash after the commit record keeps all acks and pushes');

# The answers to each lease are scattered over the transaction, and some are rolled back.
fresh();
is($node->sql(qq{begin;
	savepoint s; select sum(queue_ack(lease_id)) from $leases; rollback to s;
	select sum(queue_ack(lease_id, array[message_id, message_id])) from held where position % 100 = 7;
	select sum(queue_ack(lease_id, array[message_id])) from held where position % 100 = 7;
	select sum(queue_reject(lease_id)) from $leases; commit}), "6000\n60\n0\n5940", 'each message is answered once');
is(counts(), '0|0|5940|0', 'and all answers take effect');
$node->sql("select queue_purge_dead('q', message_ids => array(select message_id from held where position % 20 = 0))");
crash_at('commit-event-between-parts', "select queue_redrive('q', batch => 6000)", 0);
is(counts(), '5640|0|0|0', 'a redrive that was partly settled is completed');

fresh();
crash_at('commit-event-between-slices', "select queue_seek('q', '', '', 10)", 1);
is(counts(), '5990|0|0|0', 'a seek that had freed some slots is completed');

fresh();
$node->sql("select queue_nack(lease_id, retry_after => '1h') from held where position % 200 = 0");
crash_at('commit-event-between-slices', "select queue_purge('q')", 1);
is(counts(), '3000|3000|0|0', 'so is a purge, which leaves the leased messages');

fresh();
my $ack = 'select queue_ack(min(lease_id)) from held where position = 0';
$node->sql("begin; $ack; select queue_seek('q', '', '', 10); commit");
is($node->sql($ack), 100, 'an ack that commits with a large seek is remembered');

# The decision of a purge has room for two undecided entries per backend. This transaction has more parts than that.
fresh();
$node->sql(q{select queue_push('out', '0')});
my $session = $node->stop_at('commit-event-after-decision',
	"begin; select queue_purge('out'); select count(queue_push('out', '1', (i / 500)::text, i::text)) from generate_series(1, 100000) i; commit");
$node->sql(q{select queue_push('q', '0')});    # writes the decision out
$node->kill9_everything;
$session->finish;
$node->start;
is(counts(), '6001|6000|0|100000', 'a replayed purge keeps all parts of a transaction that was undecided');
$node->sql("begin; select queue_purge('out'); select count(queue_push('out', '1', (i / 500)::text, 'b' || i)) from generate_series(1, 90000) i; commit");
is(counts(), '6001|6000|0|90000', 'and so does the purge itself');

# The WAL only refers to a large redrive. A standby that gives it up must give up both of its halves.
fresh();
$node->sql("select queue_reject(lease_id) from $leases; select qlog_checkpoint()");
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->append_conf('postgresql.conf', 'qlog.allow_gap = on');
$standby->start;
$node->sql("select queue_redrive('q', batch => 6000)");
$node->wait_for_catchup($standby);
$node->stop;
$standby->promote;
is($standby->sql("select ready + dead from qlog_stat_queues where queue = 'q'"), 6000, 'each letter is kept or redriven');
$standby->stop;

done_testing();
