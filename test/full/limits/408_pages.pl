# ORDER BY with LIMIT on qlog_messages and on pgmq's tables gives the rows of a sorted full scan, and its cost does not grow with the queue.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.segment_size = '1MB'", 'fsync = off', 'log_statement = none', 'jit = off' ]);
my $session = QlogWire->to($node);

$node->sql(q{
	create extension pgmq;
	create function steps() returns bigint language c as 'qlog', 'qlog_debug_steps';
	create function bytes_read() returns bigint language sql as $$ select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint $$;
	create function pick(variadic choices text[]) returns text language sql as $$ select choices[1 + floor(random() * cardinality(choices))::int] $$;

	-- Return the statements, out of n random ones, whose rows differ from those of a copy of the table.
	create function wrong_pages(source text, n int, keys text[], tie text, conditions text[]) returns setof text language plpgsql as $$
	declare
		key text;
		bound text;
		query text;
		ours text[];
		theirs text[];
		unique_order boolean;
		total bigint;
	begin
		execute 'create temp table twin as table ' || source;
		select count(*) into total from twin;
		for i in 1 .. n loop
			key := pick(variadic keys);
			unique_order := random() < 0.5;
			execute format('select quote_nullable(%s) from twin offset %s limit 1', key, floor(random() * total)) into bound;
			query := format('select array(select %s::text from %%s where %s and %s order by %s %s %s %s limit %s offset %s)',
				case when unique_order then format('(%s, %s)', key, tie) else key end, pick(variadic conditions),
				pick('true', 'true', key || pick(' < ', ' <= ', ' > ', ' >= ') || bound, bound || ' < ' || key, format('(%s, 1) > (%s, 0)', key, bound)),
				'm.' || key, pick('asc', 'desc'), pick('', '', 'nulls first', 'nulls last'), case when unique_order then ', ' || tie else '' end,
				pick('1', '7', '50', '300'), pick('0', '0', '20'));
			execute format(query, source || ' m') into ours;
			execute format(query, 'twin m') into theirs;
			if ours is distinct from theirs then
				return next format(query, source || ' m');
			end if;
		end loop;
		drop table twin;
	end $$});

# ---- Results

# Each state has more messages than one slice, in a queue with few partitions and in one with many. Ids and places disagree,
# because delayed messages fall due and letters are redriven. The messages fill several files, in records of one and of many.
$node->sql(q{
	create procedure mix(q text, keys int) language plpgsql as $$
	begin
		perform queue_create(q, '{"lease": "1h", "partition_concurrency": 1000}'), queue_subscribe(q, 'other');
		commit;
		for round in 1 .. 3 loop
			perform queue_push(q, to_json(n), 'k' || n % keys, delay => interval '1 day' + n * 7919 % 101 * interval '1 s') from generate_series(1, 150) n;
			perform queue_push(q, to_json((select string_agg(md5(random()::text), '') from generate_series(n, n + 40)))) from generate_series(1, 400) n;
			commit;
			for n in 1 .. 300 loop
				perform queue_push(q, to_json(n), 'k' || n % keys);
				if n % 3 = 0 then commit; end if;
			end loop;
			perform from queue_pop(q, 60, partition => '', auto_ack => true);
			perform queue_reject(lease_id) from (select distinct lease_id from queue_pop(q, 70, max_partitions => 70)) l;
			perform queue_reject(lease_id) from (select distinct lease_id from queue_pop(q, 70, consumer_group => 'other', max_partitions => 70)) l;
			perform queue_nack(lease_id, retry_after => '1 h') from (select distinct lease_id from queue_pop(q, 110, max_partitions => 110)) l;
			perform from queue_pop(q, 60, partition => '');
			perform from queue_pop(q, 30, max_partitions => 20), queue_pop(q, 1, consumer_group => 'other') other;
			commit;
			delete from qlog_messages where queue = q and random() < 0.05 and consumer_group = '' and state <> 'delayed';
			commit;
			perform queue_reschedule(q, array(select message_id from qlog_messages where queue = q and state = 'delayed' and random() < 0.1), now());
			commit;
			perform queue_redrive(q, batch => 10);
			commit;
			update qlog_messages set visible_at = now() + '2 h' where queue = q and state = 'leased' and random() < 0.1;
			commit;
		end loop;
	end $$});
$node->sql("select setseed(0.31); call mix('few', 3); call mix('many', 200)");
$node->sql(q{select setseed(0.31); select pgmq.create('p');
	select count(*) from pgmq.send_batch('p', array(select to_jsonb(n) from generate_series(1, 600) n));
	select count(*) from pgmq.send_batch('p', array(select to_jsonb(n) from generate_series(1, 300) n), 3600);
	select count(*) from generate_series(1, 600) n, pgmq.send('p', to_jsonb(n), jsonb_build_object('x-pgmq-group', 'g' || n % 50));
	select count(*) from pgmq.read('p', 3600, 200);
	delete from pgmq.q_p where random() < 0.1;
	update pgmq.q_p set vt = now() + '1 h' where random() < 0.1});
$node->poll_sql("select count(*) = 0 from qlog_messages where state = 'delayed' and visible_at < now() + '1 min'");
is($node->sql("select queue, state, count(*) from unnest('{few,many}'::text[]) queue cross join unnest('{ready,leased,retrying,delayed,dead}'::text[]) state
	left join qlog_messages using (queue, state) group by 1, 2 having count(*) <= 128"), '', 'each state has many messages');

my $conditions = q{array(select q || ' and ' || c from unnest(array['queue = ''few''', 'queue = ''many''', 'true']) q,
	unnest(array['true', 'true', 'state = ''ready''', 'state = ''leased''', 'state = ''retrying''', 'state = ''delayed''', 'state = ''dead''',
		'state in (''leased'', ''dead'')', 'consumer_group = ''other''', 'partition = ''k1''', 'partition in ('''', ''k2'')', 'attempt = 1',
		'position between 100 and 700', 'payload::text ~ ''7$''']) c)};

# The end of a lease is computed from two clocks, so two scans may differ by a microsecond.
sub check_pages
{
	my ($name, $n) = @_;

	$session->query('select setseed(0.31)');
	is($session->value("select string_agg(w, E'\\n') from wrong_pages('qlog_messages', $n, '{place,message_id,position}', 'place', $conditions) w"),
		undef, "$name: pages by place, id and position");
	is($session->value("select string_agg(w, E'\\n') from wrong_pages('qlog_messages', $n / 6, '{visible_at}', 'place',
		array['state = ''delayed''', 'state in (''delayed'', ''dead'')', 'state = ''delayed'' and partition = ''k1''']) w"), undef, "$name: by time");
	is($session->value("select string_agg(w, E'\\n') from wrong_pages('pgmq.q_p', $n / 3, '{msg_id}', 'read_ct', array['true', 'read_ct = 1', 'vt > now()']) w"),
		undef, "$name: by msg_id");
	return;
}

# Follow a queue from page to page, and return the number of rows and of places.
$node->sql(q{create function follow(q text, op text, direction text, out rows bigint, out places bigint) language plpgsql as $$
	declare
		seen bytea[] := '{}';
		page bytea[] := array[case op when '>' then '\x'::bytea else '\xffffffffffffffffff' end];
	begin
		while cardinality(page) > 0 loop
			execute format('select array(select place from qlog_messages where queue = $1 and place %s $2 order by place %s limit 99)', op, direction)
				into page using q, page[cardinality(page)];
			seen := seen || page;
		end loop;
		select count(*), count(distinct p) into rows, places from unnest(seen) p;
	end $$});

check_pages('committed', 240);
foreach my $queue (qw(few many))
{
	my $all = $node->sql("select count(*) from qlog_messages where queue = '$queue'");

	is($node->sql("select * from follow('$queue', '>', 'asc'), follow('$queue', '<', 'desc') back"), "$all|$all|$all|$all", "$queue: the pages have each row once");
}

$session->query(q{begin; select count(queue_push('few', to_json(n), delay => n % 2 * interval '1 h')) from generate_series(1, 60) n, pgmq.send('p', to_jsonb(n));
	select queue_reject(min(lease_id)) from queue_pop('few', 20, partition => '');
	select queue_reschedule('few', array(select message_id from qlog_messages where queue = 'few' and state in ('delayed', 'ready') and partition = 'k1' and random() < 0.1),
		now() + '5 min');
	delete from qlog_messages where queue = 'many' and state = 'dead' and random() < 0.2});
check_pages('own changes', 72);
$session->query('rollback');

$node->sleep_mode('always');
$node->poll_sql("select objects >= 50 from qlog_checkpoint(), qlog_stat_memory where kind = 'sleeping_partition'");
foreach my $order ('place', 'place desc', 'message_id', 'message_id desc')
{
	my $page = "select place from %s where queue = 'many' and state = 'ready' and partition <> '' order by $order, place limit 200";

	$node->sql('select qlog_checkpoint()');
	is($node->sql(sprintf $page, 'qlog_messages'), $node->sql(sprintf $page, '(table qlog_messages offset 0) m'), "sleepers by $order");
}
$node->sleep_mode('never');

# After a start, the flights come from the checkpoint.
$session->close;
$node->restart;
$session = QlogWire->to($node);
check_pages('after a start', 72);

# ---- Costs

# Each state has a queue of its own, with one partition or with a key for each message. In "mixed", half of the messages retry, and 250 behind
# them are leased.
$node->sql(q{
	create procedure fill(size text, n int) language plpgsql as $$
	declare
		q text;
		state text;
		keyed boolean;
	begin
		for state, keyed in select * from unnest('{ready,leased,retrying,delayed,dead,mixed}'::text[]) s, unnest('{f,t}'::boolean[]) k loop
			q := concat_ws('_', size, state, case when keyed then 'keys' end);
			perform queue_create(q, '{"lease": "1h"}');
			perform queue_push(q, to_json(md5(i::text)), case when keyed then i::text else '' end, delay => (state = 'delayed')::int * interval '1 day')
				from generate_series(1, n) i;
			commit;
			for i in 1 .. case state when 'mixed' then n / 500 + 1 when 'ready' then 0 when 'delayed' then 0 else n / 250 end loop
				perform case when state = 'dead' then queue_reject(lease_id) when state = 'retrying' or state = 'mixed' and i <= n / 500 then queue_nack(lease_id, retry_after => '1 h') end
					from (select distinct lease_id from queue_pop(q, 250, max_partitions => 250)) l;
				commit;
			end loop;
		end loop;
		perform pgmq.create(size);
		perform from pgmq.send_batch(size, array(select to_jsonb(md5(i::text)) from generate_series(1, n) i));
	end $$});
$node->sql("call fill('small', 1000); call fill('large', 10000)");

# Return the rows that the scan gives to the sort, its steps in the state, and the bytes that it reads.
sub cost_of
{
	my ($query) = @_;

	$session->query($query);
	my @before = split / /, $session->value("select steps() || ' ' || bytes_read()");
	my $plan = $session->value("explain (analyze, format json) $query");
	my @after = split / /, $session->value("select steps() || ' ' || bytes_read()");
	my @rows = $plan =~ /"Actual Rows": (\d+)/g;

	return { page => $rows[0], rows => $rows[-1], steps => $after[0] - $before[0], bytes => $after[1] - $before[1] };
}

# SIZE stands for small or large, and MIDDLE for a value of the key from the middle of the rows.
sub check_cost
{
	my ($rows, $key) = @_;
	my @grown;

	foreach my $page ("order by $key", "order by $key desc", "and $key > MIDDLE order by $key", "and $key < MIDDLE order by $key desc")
	{
		my %cost;

		foreach my $size (qw(small large))
		{
			my $from = $rows =~ s/SIZE/$size/r;
			my $middle = $page !~ /MIDDLE/ ? '' : $session->value("select quote_literal(percentile_disc(0.5) within group (order by $key)) from $from");

			$cost{$size} = cost_of("select * from $from " . $page =~ s/MIDDLE/$middle/r . ' limit 50');
		}
		my %slack = (rows => 1500, steps => 1000, bytes => 200_000);

		$slack{rows} = 0 if $key eq 'place';
		push @grown, "$page: $cost{large}{page} rows" if $cost{large}{page} != 50;
		push @grown, map { "$page: $_ $cost{small}{$_} to $cost{large}{$_}" } grep { $cost{large}{$_} > 3 * $cost{small}{$_} + $slack{$_} } sort keys %slack;
	}
	is(join("\n", @grown), '', "$rows by $key: ten times the messages cost no more");
	return;
}

foreach my $keys ('', '_keys')
{
	check_cost("qlog_messages where queue = 'SIZE_$_$keys' and state = '$_'", 'place') foreach qw(ready leased retrying delayed dead);
	check_cost("qlog_messages where queue = 'SIZE_mixed$keys' and state = '$_'", 'place') foreach qw(leased retrying);
	check_cost("qlog_messages where queue = 'SIZE_ready$keys'", 'message_id');
}
check_cost("qlog_messages where queue = 'SIZE_mixed' and state = 'ready'", 'place');
check_cost("qlog_messages where queue = 'SIZE_delayed' and partition = ''", 'place');
check_cost("qlog_messages where queue = 'SIZE_ready'", 'position');
check_cost('pgmq.q_SIZE where true', 'msg_id');
cmp_ok(cost_of("select * from qlog_messages where queue = 'large_delayed' and state = 'delayed' order by visible_at limit 50")->{bytes}, '<', 150_000,
	'the next messages to fall due are found without reading the others');

done_testing();
