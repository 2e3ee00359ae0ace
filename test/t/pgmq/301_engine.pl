# What qlog's own functions and options do to a queue of pgmq, and the JSON that its reads return.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
$node->sql('create extension pgmq');

sub ids { return $node->sql("select string_agg(msg_id || '/' || read_ct, ' ') from $_[0]") }
sub dead { return $node->poll_sql("select dead = $_[1] from qlog_stat_queues where queue = '$_[0]'") }

# ---- A retry limit counts reads, however they end

$node->sql(q{select pgmq.create('r'); select queue_set('r', 'retry_limit', '1'); select pgmq.send_batch('r', '{1, 2}')});
is(join(', ', map { ids("pgmq.read('r', $_, 9)") } 0, 3600, 3600), '1/1 2/1, 1/2, 2/2', 'a limit of one retry allows two reads');
$node->sql(q{select pgmq.set_vt('r', 1, 7200), pgmq.set_vt('r', 2, 0)});
dead('r', 1);
is(ids('pgmq.q_r'), '1/2', 'a message that is given back becomes a dead letter, and one that gets more time stays');
$node->restart;
dead('r', 1);
is($node->sql("select pgmq.delete('r', 1)"), 't', 'also over a restart');
$node->sql("select queue_redrive('r')");
is(ids("pgmq.read('r', 3600, 9)") . $node->sql("select pgmq.delete('r', 2)"), '2/1t', 'a redriven letter keeps its id');

# ---- A second consumer group

$node->sql(q{select pgmq.create('g'); select queue_subscribe('g', 'audit'); select pgmq.send_batch('g', '{1, 2, 3, 4, 5, 6}')});
is($node->sql(q{select pgmq.delete('g', msg_id) from pgmq.read('g', 30, 1); select msg_id from pgmq.pop('g');
	select pgmq.archive('g', 5); select count(*) from pgmq.set_vt('g', 4, 3600); select pgmq.purge_queue('g')}), "t\n2\nt\n1\n3",
	'the calls work beside a second group');
is($node->sql(q{select count(*) from pgmq.q_g; select count(*) from queue_pop('g', 9, 'audit', auto_ack => true)}), "0\n6", 'which loses nothing');

# ---- A redrive shows no group a number twice

$node->sql(q{select pgmq.create('two'); select queue_subscribe('two', 'g'); select pgmq.send_batch('two', '{1, 2}')});
$node->sql(q{select queue_reject(lease_id, array[message_id]) from queue_pop('two', 2, 'g')});
dead('two', 2);
is($node->sql(q{select queue_redrive('two', 'g', 1); select queue_redrive('two', 'g', to_queue => 'two')}), "1\n1", 'another group redrives');
is(ids('pgmq.q_two'), '1/0 2/0', 'the default group has each id once');
is($node->sql(q{select pgmq.archive('two', 1)}) . ids("pgmq.read('two', 3600, 9)"), 't2/1', 'and does not read what it has archived');
is($node->sql(q{select pgmq.archive('two', 1); select pgmq.archive('two', 2); select count(*) from pgmq.q_two}), "f\nt\n0", 'nor archive it twice');
is($node->sql(q{select payload from queue_pop('two', 9, 'g', auto_ack => true)}), "1\n2", 'the group that failed gets the messages again');

# ---- What would cut the table off from its queue

$node->sql(q{select pgmq.create('Kept'); select pgmq.send('Kept', '1')});
is($node->sqlstate("select $_"), '2BP01', "$_ is refused") for "queue_drop('kept')", "queue_rename('kept', 'other')";
is($node->sqlstate("select $_"), '22023', "$_ is refused") for "queue_reset('kept', 'numbered')", "queue_set('kept', 'numbered', 'off')";
is($node->sql(q{select queue_length from pgmq.metrics_all() where queue_name = 'Kept'}), 1, 'the queue keeps its message');
is($node->sql(q{drop foreign table pgmq.q_kept; select queue_rename('kept', 'other'); select queue_drop('other')}), "\nt",
	'without its table it can be renamed and dropped');

# ---- The order of a group within a transaction

$node->sql(q{select pgmq.create('f'); select pgmq.send_batch('f', '{1, 2, 3}')});
is($node->sql(q{begin; select count(*) from pgmq.set_vt('f', 1, 3600); select count(*) from pgmq.read_grouped('f', 30, 9); rollback}), "1\n0",
	'a first message that is set for later holds its group up');
is($node->sql(q{begin; select pgmq.delete('f', 1); select msg_id from pgmq.read_grouped('f', 30, 9); commit}), "t\n2\n3", 'a deleted one does not');

# ---- Retention

$node->sql(q{alter system set qlog.retention_naptime = '100ms'; select pg_reload_conf();
	select pgmq.create('t'); select pgmq.send('t', '1'); select queue_set('t', 'retention', '1 ms')});
$node->poll_sql('select count(*) = 0 from pgmq.q_t');
is($node->sql(q{select pgmq.delete('t', 1), pgmq.send('t', '2')}), 'f|2', 'retention removes messages, and the counter goes on');

# ---- Payloads

$node->sql(<<'END');
select pgmq.create('j');
create table docs as select row_number() over () as id, doc from unnest(array[
	'{}', '[]', '""', '0', '-0', '-7', '999999999999999999', '-999999999999999999', '9223372036854775808', '0.10', '-0.000', 'true', 'false', 'null',
	'{"b": 1, "a": 2, "a": 3}', '{"a": 1, "a": 2}', '{"aa": 1, "b": 2}', '{"": {"a": [], "b": {}}, "é": [[], [null]]}', '{"a":1}', ' [1,2] ', '[1, 2] ',
	'1e3', '[1E-2, 2]', '"a\"b\\\\c\/\b\f\n\r\t"', '"\\\\"', '["\"", "\u00e9\ud83d\ude00"]', '{"a\n": "\\", "b\t": 1}',
	repeat('[', 40) || repeat(']', 40), repeat('9', 200), (select jsonb_agg(n)::text from generate_series(1, 100) n),
	(select jsonb_object_agg(n, n / 4.0)::text from generate_series(1, 100) n)]) doc;
select count(queue_push('j', doc)) from (select doc from docs order by id) d;
END
is($node->sql(q{select count(*), count(*) filter (where message = doc::jsonb and message::text = doc::jsonb::text
	and pg_column_size(message::text::jsonb) = pg_column_size(doc::jsonb)) from pgmq.pop('j', 99) join docs on id = msg_id}), '31|31',
	'a read returns what a cast to jsonb gives');
$node->sql(q{select queue_push('j', '"\u0000"'::text); select queue_push('j', '\x00ff'::bytea)});
is($node->sql(q{select string_agg(message #>> '{}', ' ') from pgmq.pop('j', 9)}), '"\u0000" \x00ff', 'what jsonb cannot hold comes as a string');

done_testing();
