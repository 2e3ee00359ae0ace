# The deaths that wait for a runner's report, at ten times the bounds of a claim and of the groups (doc/internals/budgets.md).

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

# Two payloads of 600 kB reach the megabyte of a claim.
$node->sql(q{select queue_create('large', '{"retry_limit": 0}');
	select queue_push('large', rpad(n::text, 600000)::json) from generate_series(1, 20) n;}
	  . q{select queue_pop('large', lease => '1 ms');} x 20);
$node->poll_sql(q{select dead from qlog_stat_queues where queue = 'large'}, 20);
is($node->sql(q{select count(distinct claim), count(*), count(distinct n) from report('{large}', '')}),
	'10|20|20', 'a claim ends with the letter that reaches its bytes');

# Among the deaths by expiry are single rejects and nacks, and more rejects in a row than a claim has letters.
my @endings = (qw(expiry reject expiry nack expiry expiry), ('reject') x (2 * $claim_letters), 'expiry');
$node->sql(q{select queue_create('mixed', '{"retry_limit": 0}')});
foreach my $n (1 .. @endings)
{
	my $ending = $endings[ $n - 1 ];
	$node->sql(qq{select queue_push('mixed', '$n');}
		  . ($ending eq 'expiry' ? q{select queue_pop('mixed', lease => '1 ms')} : qq{select queue_$ending(lease_id) from queue_pop('mixed')}));
	$node->poll_sql(q{select dead from qlog_stat_queues where queue = 'mixed'}, $n);
}
is($node->sql(q{select string_agg(n::text, ' ') from report('{mixed}', '')}),
	'1 3 5 6 ' . @endings, 'a claim has no letter that an answer has made');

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
is($node->sql(q{select count(*) from qlog_dead_letters where queue like 'q%'}), 10 * $groups_max, 'every dead letter is kept');
$node->stop;

done_testing();
