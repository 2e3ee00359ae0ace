# A conditional read, a purge and metrics in a queue that is too long to be dealt with message by message.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my ($db, $other) = map { QlogWire->to($node) } 1, 2;

sub result
{
	my ($sql, $wire) = @_;
	my $result = ($wire // $db)->query($sql);

	return $result->{error} // join ' ', grep { /[^|]/ } map { join '|', map { $_ // 'NULL' } @$_ } @{ $result->{rows} };
}

# Makes the queue anew. Message n is {"n": n, "k": n % 1000}, in one of so many groups.
sub fill
{
	my ($count, $groups) = @_;
	my $headers = $groups ? "jsonb_build_object('x-pgmq-group', n % $groups)" : 'null::jsonb';

	$db->value(q{select pgmq.drop_queue('q'), pgmq.create('q')});
	return $db->value("select count(*) from (select pgmq.send_batch('q', array_agg(jsonb_build_object('n', n, 'k', n % 1000)), array_agg($headers))"
		  . " from generate_series(1, $count) n) sent");
}

sub find
{
	my ($condition, $qty, $vt) = @_;

	return "select msg_id, read_ct from pgmq.read('q', @{[ $vt // 3600 ]}, @{[ $qty // 1 ]}, '$condition');";
}

sub flights { return $db->value(q{select objects from qlog_stat_memory where kind = 'flight'}); }

$db->value('create extension pgmq');

# ---- Conditional reads

fill(20_000);
is(result(find('{"n": 3}') . find('{"n": 20000}') . find('{"n": -1}')), '3|1 20000|1', 'a match is found at both ends');
is(flights(), 3, 'and only the first two of those that were skipped take memory');
is(result(q{select msg_id, read_ct, vt > now() + '50 min' from pgmq.q_q where read_ct > 0 order by 1}), '3|1|t 20000|1|t', 'both are read and hidden');
is(result(find('{"n": 3}') . find('{"n": 20000}')), '', 'so a second read finds neither');
is(result(find('{"k": 500}', 3)), '500|1 1500|1 2500|1', 'one read takes near and far ones');
is(result(q{select count(*) from pgmq.read('q', 3600, null, '{"k": 700}')}), 20, 'and all, if it has no limit');
cmp_ok(flights(), '<=', 1010, 'the memory for skipped messages is bounded');

is(result('begin;' . find('{"k": 900}', 2) . 'select read_ct from pgmq.q_q where msg_id = 1900'), '900|1 1900|1 1', 'an open transaction sees its read');
is(result(find('{"k": 900}', 2) . q{select msg_id, read_ct from pgmq.read('q', 3600, 3)}, $other), '2900|1 3900|1 1|1 2|1 4|1',
	'others pass over its messages, and get those that it has skipped');
is(result('rollback;' . find('{"k": 900}', 2)), '900|1 1900|1', 'a rollback undoes the reads');

is(result(find('{"n": 15000}', 1, 1)), '15000|1', 'a far message is read for a second');
is(result(q{select msg_id, read_ct from pgmq.read_with_poll('q', 0, 1, 180, 100, '{"n": 15000}')}), '15000|2', 'and comes back');
is(result(q{select msg_id, read_ct from pgmq.read_with_poll('q', 3600, 1, 180, 10, '{"n": 15000}')}), '15000|3', 'also after a time of 0');
is(result(find('{"n": 16001}') . q{select read_ct from pgmq.set_vt('q', 16001, 7200);} . find('{"n": 16002}') . q{select pgmq.archive('q', 16002)}),
	'16001|1 1 16002|1 t', 'it can be set for later or archived in the same transaction');
$node->kill9_everything;
$node->start;
($db, $other) = map { QlogWire->to($node) } 1, 2;
is(result(q{select msg_id, read_ct, vt > now() + '90 min' from pgmq.q_q where msg_id in (15000, 16001, 16002) order by 1; select read_ct from pgmq.a_q;
	select pgmq.delete('q', 15000); select count(*), count(distinct msg_id) from pgmq.q_q}), '15000|3|f 16001|1|t 1 t 19998|19998', 'a crash keeps all that');

fill(3000);
is(result(q{select queue_subscribe('q', 'audit', 'oldest')}) . result(find('{"n": 2999}')), 't2999|1', 'a queue with a second group');
is(result(q{select count(*), bool_and(payload::jsonb->'n' = to_jsonb(position + 1)) from queue_pop('q', 3000, 'audit')}), '3000|t', 'which notices nothing');

fill(3000);
$db->value(q{select queue_pause('q', 'both')});
is(result(find('{"n": 2999}')), '', 'a paused queue gives nothing');

fill(3000);
$db->value(q{select queue_set('q', 'rate_period', '1 day'), queue_set('q', 'rate_limit', '1')});
cmp_ok(scalar(grep { result(find("{\"n\": $_}")) } 2997 .. 2999), '<=', 1, 'a rate limit holds for far messages');

fill(3000);
$db->value(q{select queue_set('q', 'concurrency_limit', '2')});
is(scalar(grep { result(find("{\"n\": $_}")) } 2996 .. 2999), 2, 'so does a limit of concurrency');

# The delayed message enters its group behind the second one, which the read leases first and then hands back.
fill(1);
$db->value(q{select pgmq.delete('q', 1), queue_set('q', 'concurrency_limit', '1')});
$db->value(q{select pgmq.send('q', '{}', '{"x-pgmq-group": "a"}', 1), pgmq.send('q', '{}', '{"x-pgmq-group": "a"}', 0)});
$node->poll_sql(q{select ready from qlog_stat_queues where queue = 'q'}, 2);
is(result(q{select msg_id from pgmq.read_grouped('q', 3600, 5)}), 2, 'a message that a read hands back takes no place from an earlier one');

fill(6000, 7);
is(result(find('{"k": 5}', 4) . find('{"k": 5}', 4)), '5|1 1005|1 2005|1 3005|1 4005|1 5005|1', 'the lowest ids of all groups come first');
fill(6000, 750);
is(result(find('{"n": 5999}') . q{select count(*) from pgmq.read('q', 3600, 9, '{"k": 5}')}), '5999|1 6', 'many groups hide no match');

# Messages are searched as text first, which must not miss another spelling.
my @spellings = ('{"a": 100}', '{"a": 1e2}', '{"a": 100.00}', '{"a": 1000}', '{"\u0061": 10.0E1, "s": "\u0078"}', '{"s": "x", "t": "\" 1e2"}', '{"s": "a\/b"}',
	'{"s": "a/b", "b": true}', '{"s": "a\"b", "b": false}', '[{"a": -0}, 0.50]', '"x"', '{"s": "\u0000"}');

fill(1);
$db->value("select queue_push('q', '$_')") foreach @spellings;
foreach my $condition ('{"a": 100}', '{"a": 100.0}', '{"s": "x"}', '{"s": "a/b"}', '{"s": "a\"b"}', '{"b": true}', '[{"a": 0}]', '[0.5]', '"x"')
{
	is(result("select msg_id from pgmq.read('q', 0, 99, '$condition')"),
		result("select msg_id from pgmq.q_q where message @> '$condition' order by 1") || 'some', "the condition $condition");
}

# ---- Purges

my $left = q{select count(*) from pgmq.q_q};

sub fill_all_states
{
	fill(5000, 3);
	$db->value($_) foreach q{select pgmq.read('q', 3600, 5)}, q{select pgmq.read('q', 0, 5)}, q{select pgmq.send('q', '1', 3600)},
	  q{select pgmq.set_vt('q', array[1, 20, 4900], 3600)};
	return;
}

fill_all_states();
is(result(q{select queue_length, queue_visible_length, total_messages from pgmq.metrics('q')}), '5001|4993|5001', 'metrics counts all states');
is(result(qq{begin; select pgmq.send('q', '2'); savepoint s; select pgmq.purge_queue('q'); $left; select pgmq.delete('q', 7), pgmq.purge_queue('q');
	select count(*) from pgmq.read('q', 0, 9)}), '5002 5002 0 f|0 0', 'a purge empties the queue for its transaction');
cmp_ok($db->value(q{select sum(used_bytes) from pg_backend_memory_contexts where name = 'qlog transaction'}), '<', 100_000, 'without memory for each message');
is(result("rollback to s; $left; rollback"), 5002, 'a rollback undoes it');

is(result(q{begin; select pgmq.purge_queue('q'); select pgmq.send('q', '3')}), '5001 5003', 'a purge is open');
$other->send_query(q{insert into pgmq.q_q (message) values ('4')});
$node->poll_sql(q{select count(*) = 1 from pg_locks where locktype = 'advisory' and not granted});
$db->value('commit');
$other->result;
is(result(q{select message from pgmq.q_q order by 1; select message from pgmq.pop('q', 9)}), '3 4 3 4', 'later sends stay, also those that had to wait');

fill(3000);
is(result(q{begin; select pgmq.purge_queue('q')}), 3000, 'another purge is open');
$other->send_query(q{select queue_push('q', '5')});
$node->poll_sql(q{select count(*) = 1 from pg_locks where locktype = 'userlock' and not granted});
$db->value('commit');
$other->result;
is(result(q{select message from pgmq.q_q}), 5, 'queue_push waits too, and its message stays');

fill_all_states();
is(result(q{select pgmq.delete('q', 3000); select count(*) from pgmq.pop('q', 2); select count(*) from pgmq.set_vt('q', array[2, 4000, 5001], 0);
	select pgmq.purge_queue('q')}) . ' ' . result($left), 't 2 3 4998 0', 'a purge after other changes');
fill_all_states();
is(result('truncate pgmq.q_q') . result($left), 0, 'TRUNCATE');
fill(3000);
is(result(q{select queue_subscribe('q', 'audit', 'oldest')}) . ' ' . result(q{select pgmq.purge_queue('q')}) . ' '
	  . result(qq{$left; select count(*) from queue_pop('q', 3000, 'audit')}), 't 3000 0 3000', 'a second group keeps its messages');
$node->stop;
done_testing();
