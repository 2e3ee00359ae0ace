# Every ack ends its flow's member, and the acks of other jobs write no rows.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql('create extension qlog_jobs; create role worker');

my $db = QlogWire->to($node);
my $queues = 0;
my ($queue, $flow);

# Opens a flow with two members in a new queue. By default, it stops at a failure.
sub open_flow
{
	my $on_failure = shift // 'stop';

	$queue = 'q' . ++$queues;
	$flow = $db->value("begin; select flow_open('after $queue', on_failure => '$on_failure')");
	$db->value("select count(*) from flow_push_batch('$flow', '$queue', array['1', '2'], array['ann', 'bob']); commit");
	return;
}

sub lease { return $node->sql("select min(lease_id) from queue_pop('$queue', 2, lease => '1 h')") }

# Returns the states of the members, and the numbers of outcomes and of follow-ups.
sub ending
{
	$db->value('call job_upkeep()');
	$node->poll_sql("select state <> 'open' from job_flows where flow_id = '$flow'");
	return $node->sql("select string_agg(state, ','), (select count(*) from job_outcomes where queue = '$queue'),
		(select count(*) from qlog_messages where queue = 'after $queue') from flow_members('$flow')");
}

foreach my $ack (
	'select queue_ack(lease_id) from queue_pop(QUEUE, 2)',
	'select queue_ack(lease_id, array[message_id], true) from queue_pop(QUEUE, 2)',
	'select queue_ack_all(array[(select lease_id from queue_pop(QUEUE)), (select lease_id from queue_pop(QUEUE))])',
	'select from queue_pop(QUEUE, 2, auto_ack => true)',
	'select from queue_pop_json(QUEUE, 2, auto_ack => true)',
	'select job_ack(lease_id, message_id) from queue_pop(QUEUE); select queue_ack(lease_id) from queue_pop(QUEUE)',
	'begin isolation level serializable; select from queue_pop(QUEUE, 2, auto_ack => true); commit',
	q{select queue_grant(QUEUE, 'worker', 'pop'); set local role worker; select from queue_pop(QUEUE, 2, auto_ack => true)})
{
	open_flow();
	$db->value($ack =~ s/QUEUE/'$queue'/gr);
	is(ending(), 'done,done|2|1', $ack);
}
is($node->sql("select partition, attempt, result is null from job_outcomes where queue = '$queue' order by 1"), "ann|1|t\nbob|1|t", 'the outcomes have no result');

# The member is newer than the snapshot of the pop that waits for it.
my $waiter = QlogWire->to($node);
my $awaited = 'q' . ($queues + 1);
$waiter->value("set default_transaction_isolation = 'repeatable read'; select queue_create('$awaited')");
$waiter->send_query("select from queue_pop('$awaited', 2, wait => '5 s', auto_ack => true)");
$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where query ~ '^select from queue_pop' and state = 'active' and wait_event is not null});
open_flow();
is($waiter->result->{error}, undef, 'a waiting pop under REPEATABLE READ commits');
$db->value("select from queue_pop('$queue', 2, auto_ack => true)");
is(ending(), 'done,done|2|1', 'and ends its members');

# The lease comes from another session.
foreach my $ack (
	'select queue_ack(LEASE, strict => false)',
	q{call queue_next(QUEUE, LEASE, wait => '0')},
	q{select queue_transaction('[{"op": "ack", "lease_id": LEASE}]')})
{
	open_flow();
	my $lease = lease();
	$db->value($ack =~ s/QUEUE/'$queue'/r =~ s/LEASE/$lease/r);
	is(ending(), 'done,done|2|1', $ack);
}

open_flow();
my $lease = lease();
$db->value("select queue_renew($lease, '10 ms')");
$node->poll_sql("select count(*) = 0 from qlog_leases where lease_id = $lease");
is(join('|', map({ $db->value("select queue_ack($lease)") } 1, 2), ending()), '2|2|done,done|2|1', 'a late ack, and its repetition');

open_flow();
$lease = lease();
$db->value("begin; savepoint s; select queue_ack($lease); rollback to s; commit");
is($db->value("select string_agg(state, ',') from flow_members('$flow')"), 'running,running', 'an ack that is rolled back ends nothing');
$db->value("begin; savepoint s; select queue_ack($lease); rollback to s; select queue_reject($lease); commit");
is(ending(), 'dead,dead|0|1', 'nor does a reject in its place');

open_flow('hold');
$lease = lease();
$db->value("delete from qlog_messages where queue = '$queue' and partition = 'ann'");
is($db->value("select queue_ack($lease)"), 1, 'the rows of members do not fail the COMMIT of a miss');

# The transaction goes on to change the queue.
foreach my $change (q{queue_purge('QUEUE')}, q{queue_seek('QUEUE', '', to_end => true)}, q{queue_unsubscribe('QUEUE', '', force => true)},
	q{queue_rename('QUEUE', 'QUEUE renamed')}, q{queue_drop('QUEUE')})
{
	open_flow();
	is($node->sqlstate('begin; select queue_ack(' . lease() . '); select ' . $change =~ s/QUEUE/$queue/gr . '; commit'), undef,
		"the ack of members commits beside $change");
}

# Other jobs.
open_flow();
$db->value("select queue_subscribe('$queue', 'search'), queue_push('plain', '1', headers => '{\"quick\": \"qlog_flows\"}')");
$db->value("select from queue_pop('$queue', 2, 'search', auto_ack => true)");
is($db->value("select count(*) from job_outcomes where queue = '$queue'"), 0, 'a group for which the flow does not wait stores nothing');

my $plain = $db->value(q{select lease_id from queue_pop('plain', lease => '1 h')});
$lease = lease();
$node->restart;
$db = QlogWire->to($node);
is(join('|', $db->value("select queue_ack_all(array[$lease, $plain])"), ending()), '3|done,done|2|1', 'a lease from before a restart');
is($db->value(q{select count(*) from _qlog_jobs.known_queues where name = 'plain'}), 0, 'qlog_jobs has no row for the other queue');

done_testing();
