# The deaths that wait for a runner's report, at ten times the bounds of shared/deaths.c (src/budgets.md).

use strict;
use warnings;

use QlogNode;
use Test::More;

my ($claim_letters, $groups_max) = (16, 1024);
my $node = QlogNode->started('main', conf => [ 'qlog.shards = 2', 'synchronous_commit = off', 'log_statement = none' ]);

# Claims and confirms until nothing is left, as a runner does, and returns each reported message.
$node->sql(q{
	create function report(queues text[], group_name text) returns table (claim int, n int) language plpgsql as $$
	declare
		deaths record;
	begin
		claim := 0;
		loop
			for deaths in select * from qlog_claim_deaths(queues, group_name) loop
				claim := claim + 1;
				return query select claim, payload::text::int from qlog_messages
					where queue = deaths.queue and place >= deaths.first_place and place < deaths.end_place;
				perform qlog_confirm_deaths(deaths.queue, group_name, deaths.end_place);
			end loop;
			exit when not found;
		end loop;
	end $$});

my $letters = 10 * $claim_letters;
$node->sql(qq{select queue_create('long', '{"retry_limit": 0}');
	select queue_push('long', to_json(n)) from generate_series(1, $letters) n;}
	  . q{select queue_pop('long', lease => '1 ms');} x $letters);
$node->poll_sql(q{select dead from qlog_stat_queues where queue = 'long'}, $letters);
is($node->sql(q{select count(distinct claim), count(*), count(distinct n) from report('{long}', '')}),
	"10|$letters|$letters", 'ten claims report each death once');

# Each queue has 64 groups with one death each. The deaths of one queue are over before those of the next begin.
my $queues = 10 * $groups_max / 64;
$node->sql(qq{
	create view groups as select '' as name union all select 'g' || g from generate_series(1, 63) g;
	do \$\$ begin for q in 1 .. $queues loop
		perform queue_create('q' || q, '{"retry_limit": 0}');
		perform queue_subscribe('q' || q, name) from groups where name <> '';
		commit;
		perform queue_push('q' || q, to_json(q));
		commit;
		perform queue_pop('q' || q, consumer_group => name, lease => '1 ms') from groups;
		commit;
		while (select dead from qlog_stat_queues where queue = 'q' || q) < 64 loop
			perform pg_sleep(0.001);
			commit;
		end loop;
	end loop; end \$\$});

my $oldest_kept = $queues - $groups_max / 64 + 1;
is( $node->sql(qq{select count(*), min(n), max(n)
		from groups, report(array(select 'q' || q from generate_series(1, $queues) q), name)}),
	"$groups_max|$oldest_kept|$queues", 'only the groups with the newest deaths are reported');
is($node->sql(q{select count(*) from qlog_dead_letters where queue <> 'long'}), 10 * $groups_max, 'every dead letter is kept');
$node->stop;

done_testing();
