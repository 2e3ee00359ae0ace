# A page by pushed_at or visible_at has the rows of a full sort after any history, and reads little more than these rows.

use strict;
use warnings;

use QlogClock qw(set_clock start_shifted);
use QlogExactDump qw(run_tool);
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->new('main');
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', "$_\n") foreach 'fsync = off', 'log_statement = none', 'jit = off';
start_shifted($node);

$node->sql(q{
	create extension qlog;
	create function bytes_read() returns bigint language sql as $$ select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint $$;
	create function pick(variadic choices text[]) returns text language sql as $$ select choices[1 + floor(random() * cardinality(choices))::int] $$;

	-- Return the statements, out of n random ones, whose rows differ from those of a copy of the table.
	create function wrong_pages(n int) returns setof text language plpgsql as $$
	declare
		key text;
		bound text;
		query text;
		ours text[];
		theirs text[];
		has_tie_breaker boolean;
		total bigint;
	begin
		create temp table twin as select * from qlog_messages where queue = 'q';
		select count(*) into total from twin;
		for i in 1 .. n loop
			key := pick('pushed_at', 'visible_at');
			has_tie_breaker := random() < 0.5;
			execute format('select quote_nullable(%s) || ''::timestamptz'' from twin offset %s limit 1', key, floor(random() * total)) into bound;
			query := format('select array(select %s::text from %%s m where queue = ''q'' and %s and %s and %s order by m.%s %s %s %s limit %s offset %s)',
				case when has_tie_breaker then format('(%s, place)', key) else key end,

				-- The end of a lease is computed from two clocks, so two scans may differ by a microsecond.
				case key when 'visible_at' then 'state <> ''leased''' else 'true' end,
				pick('true', 'true', 'true', 'state = ''ready''', 'state = ''delayed''', 'state in (''retrying'', ''leased'')', 'consumer_group = ''other''',
					'partition = ''''', 'position between 300 and 2000', 'payload::text ~ ''7$'''),
				pick('true', key || pick(' < ', ' <= ', ' > ', ' >= ', ' = ') || bound, bound || ' < ' || key, format('(%s, 1) > (%s, 0)', key, bound)),
				key, pick('asc', 'desc'), pick('', 'nulls first', 'nulls last', 'nulls last'), case when has_tie_breaker then ', place' else '' end,
				pick('1', '7', '50', '200'), pick('0', '0', '20'));
			execute format(query, 'qlog_messages') into ours;
			execute format(query, 'twin') into theirs;
			if ours is distinct from theirs then
				return next format(query, 'qlog_messages');
			end if;
		end loop;
		drop table twin;
	end $$;

	-- Most messages go to the default partition, in commits of 1 to 20. Some have a key, and some are delayed or rolled back.
	create procedure push_some() language plpgsql as $$
	begin
		for i in 1 .. 40 loop
			perform queue_push('q', to_json(n)) from generate_series(1, 1 + floor(random() * 20)::int) n;
			perform queue_push('q', to_json(i), 'k' || i % 7), queue_push('q', to_json(i), delay => (1 + random()) * interval '1 day');
			commit;
		end loop;
	end $$;

	create function import_at(at timestamptz) returns boolean language sql as $$
		select queue_import('q', jsonb_populate_record(null::qlog_export_row, jsonb_build_object('payload', '7', 'pushed_at', at)), null) $$});

# ---- Results

my $seed = 0;

sub check_pages
{
	my ($history, $database) = @_;

	$seed++;
	is($node->safe_psql($database // 'postgres', "select from setseed($seed / 100.0); select wrong_pages(30)"), '', $history);
	return;
}

# Each history lies between ordinary pushes.
sub check_after
{
	my ($history, $statements) = @_;

	$node->sql("select setseed($seed / 100.0); $statements; call push_some()");
	return check_pages($history);
}

check_after('plain pushes', q{select queue_create('q', '{"lease": "1 h", "partition_concurrency": 100}'), queue_subscribe('q', 'other'); call push_some()});
check_after('acks, leases, retries and dead letters', q{
	select count(*) from queue_pop('q', 30, partition => '', auto_ack => true);
	select queue_reject(min(lease_id)) from queue_pop('q', 20, partition => '');
	select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('q', 150, partition => '');
	select count(*) from queue_pop('q', 40, partition => '');
	select queue_nack(min(lease_id), retry_after => '2 h') from queue_pop('q', 300, partition => '', consumer_group => 'other')});
check_after('deletes, reschedules and a redrive', q{
	delete from qlog_messages where queue = 'q' and state = 'ready' and consumer_group = '' and random() < 0.05;
	select queue_reschedule('q', array(select message_id from qlog_messages where queue = 'q' and state = 'delayed' and random() < 0.2), now());
	update qlog_messages set visible_at = now() + random() * interval '3 h' + '1 h' where queue = 'q' and state = 'ready' and random() < 0.02;
	select queue_redrive('q', batch => 10)});

my ($first, $second) = map { QlogWire->to($node) } 1 .. 2;
$first->query(q{begin; create table written (); select count(queue_push('q', to_json(n))) from generate_series(1, 30) n});
$node->sql('call push_some()');
$first->query('commit');
check_pages('commits in another order than their pushes');

$second->query(q{begin; select count(queue_push('q', to_json(n), delay => n % 2 * interval '1 h')) from generate_series(1, 60) n;
	select queue_reject(min(lease_id)) from queue_pop('q', 20, partition => '');
	select queue_reschedule('q', array(select message_id from qlog_messages where queue = 'q' and state = 'ready' and position % 97 = 0), now() + '5 min')});
is($second->value(q{select string_agg(w, E'\n') from setseed(0.5), wrong_pages(30) w}), undef, "the transaction's own changes");
$second->query('rollback');
$_->close foreach $first, $second;

check_after('an import from the future', q{select import_at(now() + '1 day')});
check_after('an import from the past', q{select import_at(now() - interval '1 day'), import_at('epoch')});

# In a queue without any other history, the step back is all that breaks the order.
my $push_stepped = q{select count(queue_push('stepped', to_json(n))) from generate_series(1, 100) n;};
$node->sql($push_stepped x 5);
set_clock(-3600);
$node->sql($push_stepped x 5);
foreach my $order ('pushed_at', 'pushed_at desc', 'visible_at', 'visible_at desc')
{
	my $page = "select pushed_at from %s where queue = 'stepped' order by $order limit 50";

	is($node->sql(sprintf $page, 'qlog_messages'), $node->sql(sprintf $page, '(table qlog_messages offset 0) m'), "one step back, by $order");
}
check_after('a clock that was set back', 'select');
set_clock(0);
check_after('imports in no order', q{select count(import_at(now() - random() * interval '2 h')) from generate_series(1, 100)});

$node->kill9_everything;
start_shifted($node);
check_pages('after a crash');
check_after('new pushes behind the old ones', 'call push_some()');

my $dump = run_tool($node, 'pg_dump', 'postgres')->{output};
$node->sql('create database restored');
is(run_tool($node, qw(psql -X -q -v ON_ERROR_STOP=1 restored), \$dump)->{status}, 0, 'a dump is restored');
check_pages('after a restore', 'restored');

$node->sleep_mode('always');
$node->poll_sql("select objects > 0 from qlog_checkpoint(), qlog_stat_memory where kind = 'sleeping_partition'");
check_pages('sleeping partitions');
$node->sleep_mode('never');

# ---- Costs

$node->sql(q{
	create procedure fill(q text, delay interval) language plpgsql as $$
	begin
		for i in 1 .. 500 loop
			perform queue_push(q, to_json(md5(random()::text) || md5(random()::text)), delay => fill.delay) from generate_series(1, 20);
			commit;
		end loop;
	end $$;
	call fill('plain', '0');
	call fill('delayed', '1 day')});

# Return the pages that read over a twentieth of the bytes of a full scan. Each is the first of its kind, unless the queue is `warm`.
sub dear_pages
{
	my ($server, $queue, $key, $warm) = @_;
	my $session = QlogWire->to($server);
	my $rows = "qlog_messages where queue = '$queue'";
	my $bytes_of = sub {
		my $before = $session->value('select bytes_read()');

		$session->query($_[0]);
		return $session->value('select bytes_read()') - $before;
	};
	my $middle = $session->value("select quote_literal(percentile_disc(0.5) within group (order by $key)) from $rows");
	my $whole = $bytes_of->("select count(payload) from $rows");
	my @pages = map { "select payload from $rows $_ limit 50" } "order by $key", "order by $key desc", "order by $key, message_id",
		"order by $key desc, message_id desc", "and $key > $middle order by $key", "and $key < $middle order by $key desc";

	# The session reads its part of the catalog now.
	$session->query(s/'$queue'/'missing'/r) foreach @pages;
	$session->query($pages[0]) if $warm;
	my %bytes = map { $_ => $bytes_of->($_) } @pages;
	my @dear = map { "$_: $bytes{$_} of $whole bytes" } grep { $bytes{$_} > $whole / 20 } @pages;
	$session->close;
	return join "\n", @dear;
}

is(dear_pages($node, 'plain', $_), '', "a page by $_ reads little") foreach qw(pushed_at visible_at);
is(dear_pages($node, 'delayed', 'pushed_at'), '', 'so does one of delayed messages');

# Paging by visible_at would skip rows if the deadline of a lease changed from one reading to the next.
$node->sql(q{select queue_create('leased'); select count(queue_push('leased', '1', n::text)) from generate_series(1, 200) n});
$node->sql(q{select count(*) from queue_pop('leased', 200, lease => '1 h')});
my $deadlines = q{select visible_at from qlog_messages where queue = 'leased' union select leased_until from qlog_leases where queue = 'leased'};
my %deadlines = map { $_ => 1 } map { split /\n/, $node->sql($deadlines) } 1 .. 5;
is(scalar keys %deadlines, 1, 'a lease shows one deadline, in all partitions, views and sessions');
$node->sql(q{select queue_drop('leased')});

# A standby only replays, so it has to check the order. It then checks only what is new.
my $standby = $node->synchronous_standby('standby');
my $all = 'select count(*) from qlog_messages';
$standby->poll_sql($all, $node->sql($all));
is(dear_pages($standby, 'plain', $_, 'warm'), '', "a standby's second page by $_ reads little") foreach qw(pushed_at visible_at);

foreach my $time (q{now() + '2 days'}, q{now() - interval '2 days'})
{
	$node->sql("call push_some(); select import_at($time); call push_some()");
	$standby->poll_sql($all, $node->sql($all));
	foreach my $order ('pushed_at nulls last', 'pushed_at desc nulls last')
	{
		my $page = "select pushed_at from %s where queue = 'q' order by $order limit 50";

		is($standby->sql(sprintf $page, 'qlog_messages'), $node->sql(sprintf $page, '(table qlog_messages offset 0) m'), "a standby by $order, after $time");
	}
}

done_testing();
