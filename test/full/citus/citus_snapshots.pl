# On the coordinator of a real Citus, a job finds its producer's rows, in a local table and in a distributed one.

use strict;
use warnings;

use QlogCitus;
use Test::More;

my ($coordinator) = QlogCitus->grown_database;
my ($worker, $producer) = map { $coordinator->session } 1, 2;
my $id = 0;

$coordinator->sql(q{create table local_orders (tenant int, id bigint); select queue_create('jobs')});

# Citus would send a join with a distributed table to a worker, together with the pop.
$coordinator->sql(q{create function found_orders(wanted int) returns table (tenant int, id bigint) language plpgsql
	as $$ begin return query select o.tenant::int, o.id::bigint from orders o where o.tenant = 7 and o.id = wanted; end $$});
my %readers = (local_orders => 'local_orders', orders => 'found_orders(payload::text::int)');

foreach my $table (sort keys %readers)
{
	foreach my $level ('read committed', 'repeatable read')
	{
		my $job = "select count(*) || ' ' || count(id) from queue_pop('jobs', wait => '5 s', auto_ack => true) left join $readers{$table} on tenant = 7 and id = payload::text::int";

		$id++;
		$worker->value("set default_transaction_isolation = '$level'");
		$worker->send_query($job);
		$coordinator->poll_sql(q{select waiting = 1 from qlog_stat_queues where queue = 'jobs'});
		$producer->value("begin; insert into $table (tenant, id) values (7, $id); select queue_push('jobs', '$id'); commit");

		# The statement that has waited may leave the message to the next one.
		my $result = $worker->result;
		my $first = $result->{message} // $result->{rows}[0][0];

		is($first eq '0 0' ? $worker->value($job) : $first, '1 1', "$table, $level: the job has its row");
	}
}

$worker->send_query(q{select payload from queue_pop('jobs', wait => '5 s')});
$coordinator->poll_sql(q{select waiting = 1 from qlog_stat_queues where queue = 'jobs'});
$producer->value(q{begin; insert into orders (tenant, id) values (7, 9); select queue_push('jobs', '9'); commit});
is($worker->result->{rows}[0][0], 9, 'a plain pop returns the message that woke it');

done_testing();
