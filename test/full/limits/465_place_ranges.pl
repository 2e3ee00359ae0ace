# Bounds on `place` shorten the scan of a statement without a page, such as a DELETE, and leave its rows as they are.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none', 'jit = off' ]);
my $session = QlogWire->to($node);

$node->sql(q{
	select queue_create('q', '{"lease": "1h"}'), queue_subscribe('q', 'other');
	select count(queue_push('q', to_json(n), case when n % 2 = 0 then 'k' || n % 40 else '' end, delay => (n % 5 = 0)::int * interval '1 day')) from generate_series(1, 1500) n;
	select queue_reject(min(lease_id)) from queue_pop('q', 200, partition => '');
	select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('q', 150, partition => '');
	select count(*) from queue_pop('q', 30, partition => '');

	-- Return the conditions, out of n random ones, under which the rows differ from those of a copy of the table.
	create function wrong_ranges(n int) returns setof text language plpgsql as $$
	declare
		operators text[] := '{<, <=, =, >=, >}';
		states text[] := '{ready, leased, retrying, delayed, dead}';
		condition text;
		same boolean;
	begin
		create temp table twin as table qlog_messages;
		for i in 1 .. n loop
			select string_agg(format('place %s %L', operators[1 + floor(random() * 5)], substr(place, 1, (array[8, 16, 20, 20])[1 + floor(random() * 4)])), ' and ')
				into condition from (select place from twin order by random() limit 1 + i % 2) b;
			condition := condition || case when i % 3 = 0 then format(' and state = %L', states[1 + i % 5]) else '' end;
			execute format('select array(select place from qlog_messages where %1$s order by 1) = array(select place from twin where %1$s order by 1)', condition) into same;
			if not same then
				return next condition;
			end if;
		end loop;
		drop table twin;
	end $$});

is($node->sql('select count(distinct state) from qlog_messages'), 5, 'every state has messages');
is($node->sql('select from setseed(0.31); select wrong_ranges(120)'), '', 'a range has the rows that a table has');
is($node->sql(q{begin; select from setseed(0.31); do $$ begin perform queue_push('q', '0') from generate_series(1, 500); end $$; select wrong_ranges(30); rollback}),
	'', "also with the transaction's own pushes");
is($node->sql(q{prepare below(bytea) as select count(*) from qlog_messages where place < $1; set plan_cache_mode = force_generic_plan;
	execute below(null); execute below('\xff')}), "0\n3000", 'a bound may be a parameter, or NULL');
is($node->sql(q{select sum((select count(*) from qlog_messages m where m.place <= first.place)) from (select place from qlog_messages order by place limit 10) first}),
	55, 'each rescan has its own bound');
is($node->sql(q{create temp sequence calls; select count(*) from qlog_messages where place > substr('\x00'::bytea, 1, sign(nextval('calls'))::int); select currval('calls')}),
	"3000\n3000", 'a volatile bound is evaluated only for the rows');

# The keys k1 to k2000 have one message each.
$node->sql(q{select count(queue_push('keys', to_json(n), 'k' || n)) from generate_series(1, 2000) n});
my ($low, $high) = map { $node->sql("select quote_literal(place) from qlog_messages where queue = 'keys' and partition = 'k$_'") } 1001, 1050;
my $range = "queue = 'keys' and place between $low and $high";

foreach my $statement ("update qlog_messages set visible_at = now() where $range", "delete from qlog_messages where $range")
{
	my $plan = $session->value("explain (analyze, format json) $statement");

	is(join(' ', $plan =~ /"Rows Removed by Filter": (\d+).*"Range Of": "(\w+)"/s), '0 place', substr($statement, 0, 6) . ' reads only the range');
}
is($node->sql(q{select count(*), count(*) filter (where payload::text::int between 1001 and 1050) from qlog_messages where queue = 'keys'}),
	'1950|0', 'and the DELETE has removed it');

done_testing();
