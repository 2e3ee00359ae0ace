# A pop takes only the messages that its snapshot sees. The others stay in the queue, in order and uncounted.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main');
my ($worker, $other) = map { QlogWire->to($node) } 1 .. 2;
my $serial = 0;
my $q;

$node->sql(<<~'SQL');
	create extension pgmq;
	create table orders (id int);
	create table copies (payload json);
	select lo_from_bytea(1, 'a file');
	create function orders_seen() returns bigint language plpgsql stable as $$ begin return count(*) from orders; end $$;
	create function orders_now() returns bigint language plpgsql as $$ begin return count(*) from orders; end $$;
	create function see() returns trigger language plpgsql stable as $$ begin perform from orders; return new; end $$;
	create table watched (payload json);
	create trigger see before insert on watched for each row execute function see();
	create table checked (payload json check (orders_seen() > 0));
	create procedure work(queue text) language plpgsql as $$ declare job record; begin
	  for round in 1 .. 2 loop
	    for job in select * from queue_pop(queue, wait => '5 s', auto_ack => true) loop insert into copies values ('"worked"'); end loop;
	    commit;
	  end loop;
	end $$
	SQL

sub expand { return $_[0] =~ s/QUEUE/'$q'/gr }
sub column { return $_[0]{error} // join ' ', map { $_->[0] // 'null' } @{ $_[0]{rows} } }

# The first column of the worker's result, or its SQLSTATE.
sub run { return column($worker->query(expand($_[0]))) }
sub elsewhere { return $other->value(expand($_[0])) }
sub fresh { $q = 'q' . ++$serial; return elsewhere('select queue_create(QUEUE)') }
sub snapshot { return run('begin isolation level repeatable read; select from orders') }
sub order { return elsewhere("insert into orders values ($_[0]); select queue_push(QUEUE, '$_[0]'" . ($_[1] // '') . ')') }
sub take { return run('select payload from queue_pop(QUEUE, 100, auto_ack => true' . ($_[0] // '') . ')') }
sub waiters { return $node->poll_sql("select waiting from qlog_stat_queues where queue = '$q'", $_[0]) }

sub take_anew
{
	run('commit');
	return take(@_);
}

fresh();
order(1, ", 'key'");
snapshot();
order($_, ", 'key'") foreach 2, 3;
is(take(), '1', 'the seen part of a partition');
run('commit');
is(run(q{select payload || '/' || attempt from queue_pop(QUEUE, 9)}), '2/1 3/1', 'the rest comes in order, at its first attempt');
is(run('select popped from qlog_stat_queues where queue = QUEUE'), 3, 'and is counted once');

foreach my $limit ('', ', max_bytes => 1000')
{
	fresh();
	order(1, ", 'old'");

	my $held = elsewhere('select lease_id from queue_pop(QUEUE)');

	snapshot();
	elsewhere(q{select count(queue_push(QUEUE, '2', n::text)) from generate_series(1, 3500) n});
	elsewhere("select queue_release($held)");
	is(take($limit), '1', "a seen message behind thousands of unseen partitions$limit");
	is(take($limit), '', 'and nothing else');
	run('commit');
}

fresh();
order(1);
snapshot();
order(2);

my @leases = map { elsewhere('select lease_id from queue_pop(QUEUE)') } 1, 2;

elsewhere("select queue_nack($_)") foreach reverse @leases;
is(take(), '1', 'an unseen retry does not hide a seen one');
is(take(", wait => '5 s'"), '', 'a wait ends at an unseen message');
is(take(", wait => '5 s'"), '40001', 'the second such wait fails');
is(join(' ', sort split ' ', take_anew(", wait => '5 s'")), '1 2', 'and a new transaction gets the messages');

fresh();
order(1, ", delay => '500 ms'");
snapshot();
is(take(", wait => '5 s'"), '1', 'a message that falls due is as old as its push');
order(2, ", delay => '50 ms'");
is(take(", wait => '5 s'"), '', 'so a short delay does not hide a new push');
is(take_anew(", wait => '5 s'"), '2', 'which the next transaction gets');

fresh();
snapshot();
elsewhere('insert into orders values (1)');
elsewhere(q{select queue_push(QUEUE, '1')});
is(take(), '', 'a producer that commits its row, and then the push by itself');
is(take_anew(), '1', 'is seen by the next transaction');

fresh();
elsewhere(q{begin; insert into orders values (1); select queue_push(QUEUE, '1', 'slow')});
$node->sql(expand(q{insert into orders values (2); select queue_push(QUEUE, '2', 'quick')}));
snapshot();
elsewhere('commit');
is(take(), '2', 'a producer that was running at the snapshot is not seen, unlike a later one');
is(take_anew(), '1', 'until the next transaction');

fresh();
order(1);
elsewhere('select queue_reject(lease_id) from queue_pop(QUEUE)');
snapshot();
elsewhere('insert into orders values (1); select queue_redrive(QUEUE)');
is(take(), '', 'a redrive counts as a push');
is(take_anew(), '1', 'which the next transaction sees');

foreach my $level ('read committed', 'repeatable read')
{
	fresh();

	my $id = order(1);

	elsewhere(q{select queue_release(lease_id, delay => '1 h') from queue_pop(QUEUE)});
	run("begin isolation level $level");
	$worker->send_query(expand(q{select payload, (select count(*) from orders) from queue_pop(QUEUE, wait => '5 s')}));
	waiters(1);
	elsewhere("insert into orders values (1); select queue_reschedule(QUEUE, '{$id}', now())");
	is(column($worker->result), '', "$level: so does a reschedule");
	is(take_anew(), '1', 'which the next snapshot sees');
}

fresh();
snapshot();
$worker->send_query(expand(q{select payload from queue_pop(QUEUE, wait => '5 s')}));
waiters(1);

my $plain = QlogWire->to($node);

$plain->send_query(expand(q{select payload from queue_pop(QUEUE, wait => '5 s', auto_ack => true)}));
waiters(2);
order(1);
is(column($worker->result) . '|' . column($plain->result), '|1', 'the wake-up passes to a waiter that may take the message');
run('commit');

# Returns the result of a statement that waits while a message is pushed.
sub woken
{
	my ($level, $sql) = @_;

	fresh();
	run("set default_transaction_isolation = '$level'");
	$worker->send_query(expand($sql =~ s/POP/queue_pop(QUEUE, wait => '5 s', auto_ack => true)/r));
	waiters(1);
	order(1);
	return column($worker->result);
}

# Each statement, and whether it gets the message that woke it under READ COMMITTED and under SERIALIZABLE.
foreach my $case (
	[ 'select payload from POP', 1, 1 ],
	[ "select messages->0->'payload' from queue_pop_json(QUEUE, wait => '5 s')", 1, 1 ],
	[ "select queue_ack(lease_id) from queue_pop(QUEUE, wait => '5 s')", 1, 1 ],
	[ "select n from (select distinct payload::text::int n, rank() over (order by attempt) from POP) p join (values (1), (2)) v (n) using (n)", 1, 1 ],
	[ 'insert into copies select payload from POP returning payload', 1, 0 ],
	[ 'select payload, orders_now() from POP', 1, 0 ],
	[ 'begin; select payload from POP', 1, 0 ],
	[ 'insert into watched select payload from POP returning payload', 0, 0 ],
	[ 'insert into checked select payload from POP returning payload', 0, 0 ],
	[ 'select payload, orders_seen() from POP', 0, 0 ],
	[ 'select payload, now(), random(), to_json(headers) from POP', 1, 1 ],
	[ 'select payload, lo_get(payload::text::oid) from POP', 0, 0 ],
	[ "select payload from POP where loread(lo_open(payload::text::oid, 262144), 1) <> ''", 0, 0 ],
	[ "select payload from POP, query_to_xml('table orders limit ' || payload, true, true, '')", 0, 0 ],
	[ "select payload, table_to_xml('orders', true, true, '') from POP", 0, 0 ],
	[ 'select payload, (select count(*) from orders) from POP', 0, 0 ],
	[ 'with m as (select * from POP), u as (update orders set id = id where id = -1) select payload from m', 0, 0 ])
{
	my ($sql, @gets) = @$case;

	foreach my $level ('read committed', 'serializable')
	{
		my $gets = shift @gets;

		is(woken($level, $sql), $gets ? '1' : '', "$level: $sql");
		is(take_anew(), $gets ? '' : '1', $gets ? 'the message is taken' : 'the next call gets it');
	}
}

is(woken('repeatable read', 'call work(QUEUE)') . run(q{select count(*) from copies where payload::text = '"worked"'}), '1',
	"a procedure's loop gets the message after its COMMIT");

fresh();
run('reset default_transaction_isolation');

my $read_file = q{select encode(lo_get(payload::text::oid), 'escape') from queue_pop(QUEUE, wait => '5 s')};

$worker->send_query(expand($read_file));
waiters(1);
elsewhere(q{select queue_push(QUEUE, to_json(lo_from_bytea(0, 'new file')::bigint))});
is(column($worker->result) . '|' . run($read_file), '|new file', "a job finds its producer's large object");
run(q{set default_transaction_isolation = 'repeatable read'});

# The server cannot know that the pop's transaction will go on.
foreach my $case ([ 'select count(*) from orders', '40001', '1' ], [ 'select 2', '1 2', '' ])
{
	my ($next, $result, $left) = @$case;

	fresh();
	$worker->send_execute(sql => expand(q{select payload from queue_pop(QUEUE, wait => '5 s', auto_ack => true)}));
	$worker->send_execute(sql => $next, sync => 1);
	waiters(1);
	order(1);
	is(column($worker->result), $result, "a pipeline with one snapshot that goes on with $next");
	is(take(), $left, 'keeps the message only if it has failed');
}

# The advisory lock stops the block after it has taken its snapshot.
fresh();
elsewhere('truncate orders; select pg_advisory_lock(1)');
$worker->send_query(expand(<<~'SQL'));
	do $$ declare lease bigint; acked bigint; messages json; begin
	  perform pg_advisory_xact_lock(1);
	  call queue_next(QUEUE, lease, acked => acked, messages => messages);
	  raise notice '% %', json_array_length(messages), orders_now();
	end $$
	SQL
$node->poll_wait_event('advisory');
order(1);
elsewhere('select pg_advisory_unlock(1)');
is_deeply($worker->result->{notices}, ['1 1'], 'the caller of queue_next sees the rows of its messages');
run('reset default_transaction_isolation');

$q = 'numbered';
elsewhere(q{select pgmq.create(QUEUE); select pgmq.send(QUEUE, '{"n": 1}')});
snapshot();
elsewhere(q{select pgmq.send(QUEUE, '{"n": 2}') from generate_series(1, 1500); select pgmq.send(QUEUE, '{"n": 3}')});
is(run('select msg_id from pgmq.read(QUEUE, 30, 9)'), '1', 'pgmq.read takes the seen message');
is(run("select msg_id from pgmq.$_"), '', "pgmq.$_ takes no other")
  foreach q{read(QUEUE, 30, 9, '{"n": 3}')}, q{read(QUEUE, 30, 9, '{"n": 2}')}, 'read_grouped(QUEUE, 30, 9)', 'pop(QUEUE)';
run('commit');
is(run(q{select read_ct from pgmq.read(QUEUE, 30, 9, '{"n": 3}')}), '1', 'and none of them counts as read');

# Records that have left the memory index.
$node->append_conf('postgresql.conf', "qlog.index_memory = '256kB'");
$node->restart;
($worker, $other) = map { QlogWire->to($node) } 1 .. 2;

sub flood { elsewhere(q{select count(queue_push(QUEUE, '2', n::text)) from generate_series(1, 1000) n}) foreach 1 .. 12; return }

fresh();
order(1, ", 'old'");
flood();
snapshot();
is(take(", partition => 'old'"), '1', 'an old backlog is seen without the index');
run('commit');

fresh();
snapshot();
flood();
is(take(), '40001', 'where the index cannot tell, the pop refuses');
run('rollback');
snapshot();
is(run('select count(*) from queue_pop(QUEUE, 100)'), 100, 'and a new transaction gets the messages');
run('commit');

done_testing();
