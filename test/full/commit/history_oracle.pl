# Seeded random work, with kills and a promotion, keeps its own record in a table. Outside the reported gaps, the history and
# its totals must equal that record. Inside them the history may lack rows, but must invent none.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use Test::More;

my $node = QlogLine::primary('first', 'archive_mode = off');

# An event is recorded between `began` and the commit of its step. A nack outlasts a rollback, so a kill in the middle of a step
# can leave a true row that the table lacks. `steps` therefore notes each step in a transaction before it.
$node->sql(q{
	create table record (queue text, message_id uuid, consumer_group text, outcome text, detail text, step int);
	create table steps (step serial, began timestamptz, ended timestamptz);
	select queue_create(q, '{"retry_limit": -1, "retry_delay": 0, "lease": "1 h", "partition_concurrency": 1000}'), queue_subscribe(q, 'other')
	from unnest('{a, b}'::text[]) q;

	create function answer(q text, g text, step int) returns void language plpgsql as $$
	declare
		outcome text := ('{acked, acked, acked, failed, conflict, postponed, dead, rolled back, auto}'::text[])[1 + floor(random() * 9)];
		detail text := case when outcome in ('failed', 'conflict', 'dead') then 'error ' || step end;
		lease bigint;
		ids uuid[];
	begin
		begin
			select min(lease_id), array_agg(message_id) into lease, ids
			from queue_pop(q, 1 + floor(random() * 8)::int, consumer_group => g, auto_ack => outcome = 'auto');
			if lease is null then return; end if;
			case outcome
				when 'acked' then perform queue_ack(lease, array[id]) from unnest(ids) id;
				when 'failed' then perform queue_nack(lease, reason => detail, retry_after => '0');
				when 'conflict' then perform queue_fail(lease, sqlstate => 'QL001', reason => detail);
				when 'postponed' then perform queue_release(lease, delay => '1 ms');
				when 'dead' then perform queue_reject(lease, reason => detail);
				when 'rolled back' then perform queue_ack(lease); raise exception 'undo';
				else outcome := 'acked';
			end case;
		exception when raise_exception then null;
		end;
		insert into record select q, unnest(ids), g, outcome, detail, step;
	end $$;

	create procedure work(seed float8, n int) language plpgsql as $$
	declare
		q text; g text; dice float8; this int;
	begin
		perform setseed(seed);
		for i in 1 .. n loop
			insert into steps (began) values (clock_timestamp()) returning step into this;
			commit;
			q := case when random() < 0.5 then 'a' else 'b' end;
			g := case when random() < 0.5 then '' else 'other' end;
			dice := random();
			if dice < 0.2 then
				perform queue_push(q, '1', 'p' || floor(random() * 3), 'job ' || this || ' ' || k) from generate_series(1, 6) k;
			elsif dice < 0.25 then
				with gone as (delete from qlog_messages where queue = q and consumer_group = g and random() < 0.1 returning message_id)
				insert into record select q, message_id, g, 'deleted', null, this from gone;
			elsif dice < 0.28 then
				insert into record select q, message_id, g, 'redriven', null, this from qlog_dead_letters where queue = q and consumer_group = g;
				perform queue_redrive(q, consumer_group => g, only_group => true);
			else
				perform answer(q, g, this);
			end if;
			update steps set ended = clock_timestamp() where step = this;
			commit;
		end loop;
	end $$;

	create view windows as select step, began, ended, coalesce(lead(began) over (order by step), 'infinity') as next from steps;
	create view history as select queue, message_id, consumer_group, outcome, detail, step, ended is null as is_cut
	from queue_history() join windows on ended_at >= began and ended_at < next;
	create view invented as
	select queue, message_id, consumer_group, outcome, detail, step from history where not is_cut or outcome not in ('failed', 'conflict', 'postponed', 'rolled back')
	except all select * from record;
	create view certain as with gaps as materialized (select * from queue_history_gaps())
	select step from windows where ended is not null and not exists (select from gaps where began <= until and least(next, ended + '1 s') >= since);
	create view missing as select * from record where step in (select * from certain)
	except all select queue, message_id, consumer_group, outcome, detail, step from history;
	create view miscounted as
	(select queue, consumer_group, outcome, count(*) from queue_history() group by 1, 2, 3
	 except select queue, consumer_group, replace(key, '_', ' '), value::bigint from queue_history_totals() t, jsonb_each_text(to_jsonb(t))
	 where key not in ('queue', 'consumer_group', 'since', 'until', 'held_p50', 'held_p95', 'complete'));
	set client_min_messages = error});

my $seed = $ENV{QLOG_SEED} || 1;

sub work { my ($steps) = @_; return sprintf('call work(%f, %d)', ($seed++ % 1000) / 1000, $steps) }
sub differences { return $node->sql('set client_min_messages = error; select (select count(*) from invented), (select count(*) from missing), (select count(*) from miscounted)') }

# Works for longer than a gap reaches back, so that each round has steps outside of it. Then kills the server in the middle of more work.
sub work_and_kill
{
	my $start = $node->sql('select now()');

	$node->sql(work(200)) while $node->sql("select now() < '$start'::timestamptz + '9 s'") eq 't';

	my $done = $node->sql('select max(step) from steps');
	my $session = QlogWire->to($node);

	$session->send_query(work(1_000_000));
	$node->poll_sql("select max(step) > $done + 50 from steps");
	$node->kill9_everything;
	return;
}

my $standby = QlogLine::standby('second', $node);
$node->sql(work(600));
$node->restart;
is(differences(), '0|0|0', 'without a kill, the history and its totals equal the record');
is($node->sql('select count(*) = (select count(*) from steps) from certain'), 't', 'and there is no gap');
is($node->sql('select count(distinct outcome) from record'), 8, 'the work has had each outcome');
foreach my $round (1 .. 2)
{
	work_and_kill();
	$node->start;
	is(differences(), '0|0|0', "after kill $round");
}
work_and_kill();
$standby->promote;
$node = $standby;
$node->sql(work(300));
is(differences(), '0|0|0', 'after a promotion');
cmp_ok($node->sql('select count(*) from certain'), '>', 700, 'many steps lie outside the gaps');

# The planted faults: an ack that the record has not seen, and an event that the history has not.
$node->sql(q{select queue_push('a', '1'); select count(*) from queue_pop('a', auto_ack => true)});
like(differences(), qr/^1\|0\|0$/, 'the oracle catches a row too many');
$node->sql(q{insert into record select queue, message_id, consumer_group, outcome, detail, step from record join certain using (step) limit 1});
like(differences(), qr/^1\|1\|0$/, 'and a missing one');

done_testing();
