# An application keeps its queues on the coordinator of a real Citus, while each node is killed again and again. Every transaction is about
# one tenant. Both packages push orders, and run plain and long jobs beside a handler. The table orders is the twin of the queues:
# each of its rows must get each part of its invoice once. QLOG_ONE_PHASE=1 undoes qlog_citus_two_phase(), and the test must then fail.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use List::Util 'shuffle';
use PostgreSQL::Test::Utils;
use QlogCitus;
use Test::More;
use Time::HiRes 'sleep';

my ($coordinator, @workers) = (QlogCitus->grown_database)[ 0 .. 2 ];
my $seed = $ENV{QLOG_SEED} // 1;
my $dir = PostgreSQL::Test::Utils::tempdir;
my @queues = qw(handler node node_long python python_long);

$seed = int rand 1e9 if $seed eq 'draw';
note "seed $seed";
srand $seed;

# Each program places orders until the file "enough" exists, and prints those that were confirmed. Python has the even ids.
append_to_file("$dir/shop.py", <<'PYTHON');
import itertools, os, sys, threading, time
import psycopg
from qlog_pg import Runner, push

def place_orders(queues):
    ids = itertools.count(0, 2)
    while not os.path.exists("enough"):
        try:
            with psycopg.connect(autocommit=True) as db:
                while not os.path.exists("enough"):
                    order = next(ids)
                    tenant, queue = order % 13, queues[order % len(queues)]
                    with db.transaction():
                        db.execute("INSERT INTO orders VALUES (%s, %s, %s)", [tenant, order, queue])
                        push(db, queue, [tenant, order], partition=str(tenant))
                    print(order, flush=True)
        except psycopg.Error:
            time.sleep(0.3)
    print("done", flush=True)

def bill(job, part="total"):
    job.db.execute("INSERT INTO invoices VALUES (%s, %s, %s)", [*job.payload, part])

def bill_in_steps(job):
    job.step("deposit", lambda: bill(job, "deposit"))
    bill(job)

threading.Thread(target=place_orders, args=[sys.argv[1:]], daemon=True).start()
Runner("", {"python": bill, "python_long": bill_in_steps}, concurrency=2).run()
PYTHON
append_to_file("$dir/shop.mjs", <<'JS');
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Runner, push } from 'qlog-pg';

async function placeOrders(queues) {
  let order = -1;
  while (!existsSync('enough')) {
    const db = new pg.Client().on('error', () => {});
    try {
      await db.connect();
      while (!existsSync('enough')) {
        order += 2;
        const [tenant, queue] = [order % 13, queues[order % queues.length]];
        await db.query('BEGIN');
        await db.query('INSERT INTO orders VALUES ($1, $2, $3)', [tenant, order, queue]);
        await push(db, queue, [tenant, order], { partition: String(tenant) });
        await db.query('COMMIT');
        console.log(String(order));
      }
    } catch {
      await sleep(300);
    }
    void db.end();
  }
  console.log('done');
}

async function bill(job, part) {
  await job.db.query('INSERT INTO invoices VALUES ($1, $2, $3)', [...job.payload, part]);
}

void placeOrders(process.argv.slice(2));
await new Runner({}, {
  node: (job) => bill(job, 'total'),
  async node_long(job) {
    await job.step('deposit', () => bill(job, 'deposit'));
    await bill(job, 'total');
  },
}, { concurrency: 2 }).run();
JS
mkdir "$dir/node_modules";
symlink "$ENV{TEST_INPUTS}/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;

# A worker's commit takes 50 ms, as on a slow disk, so that most kills fall into one.
$coordinator->sql('select qlog_citus_two_phase(false)') if $ENV{QLOG_ONE_PHASE};
$coordinator->sql(qq{select queue_create('$_', '{"lease": "5 s", "retry_limit": -1, "retry_delay": "500 ms", "retry_delay_max": "500 ms"}')}) foreach @queues;
$coordinator->sql(
	q{create function linger() returns trigger language plpgsql as 'begin perform pg_sleep(0.05); return null; end';
	  create constraint trigger linger after insert on orders initially deferred for each row execute function linger();
	  create constraint trigger linger after insert on invoices initially deferred for each row execute function linger();
	  create function bill(job jsonb) returns void language plpgsql as $$
	    declare customer int := job->0; id bigint := job->1; begin insert into invoices values (customer, id, 'total'); end $$;
	  select handler_set('handler', 'bill'), queue_drop('mail')});

local @ENV{qw(PGHOST PGPORT PGDATABASE PYTHONPATH)} = ($coordinator->host, $coordinator->port, 'shop', "$ENV{TEST_INPUTS}/doc/clients/python");
my %commands = (python => [qw(python3 -B shop.py)], node => [qw(node shop.mjs)]);
my @programs = map { IPC::Run::start([ @{ $commands{$_} }, @queues ], '<', \undef, '>', "$dir/$_.out", init => sub { chdir $dir }) } sort keys %commands;

sub printed { return map { split /\n/, slurp_file("$dir/$_.out") } keys %commands }

# Waits until each queue has finished a further job, so that the next kill meets all consumers at work.
sub await_work
{
	my $session = $coordinator->session;
	my $count = sub { return { map { @$_ } @{ $session->query('select queue, acked from qlog_stat_queues')->{rows} } } };
	my $before = $count->();

	return $coordinator->wait_until(sub { my $now = $count->(); return !grep { $now->{$_} == $before->{$_} } @queues }, 'a job of each queue');
}

my @victims = map { shuffle($coordinator, @workers) } 1 .. ($ENV{QLOG_ROUNDS} // 7);
foreach my $victim (@victims)
{
	await_work();
	sleep rand 0.3;
	$victim->kill9_everything;
	$victim->revive;
}
append_to_file("$dir/enough", '');
$coordinator->wait_until(sub { @programs == grep { $_ eq 'done' } printed() }, 'the last orders');
$coordinator->poll_sql(q{select count(*) = 0 from qlog_messages where state <> 'dead'});
$_->poll_sql('select count(*) = 0 from pg_prepared_xacts') foreach @workers;
$_->kill_kill foreach @programs;

my %stored = map { $_ => 1 } split /\n/, $coordinator->sql('select id from orders');
note scalar(@victims), ' kills among ', scalar(keys %stored), ' orders';
is_deeply([ grep { /^\d+$/ && !$stored{$_} } printed() ], [], 'each confirmed order is stored');
is($coordinator->sql('select count(distinct (id % 2, queue)) from orders'), 2 * @queues, 'both packages have pushed to each queue');
is($coordinator->sql('select last_error from qlog_messages'), '', 'no job has died');
is($coordinator->sql('select count(*) from invoices i where not exists (select from orders o where (o.tenant, id) = (i.tenant, order_id))'),
	0, 'no message lacks its order');
foreach my $queue (@queues)
{
	is( $coordinator->sql(
			"select count(*) filter (where n = 0) || ' lost, ' || count(*) filter (where n > 1) || ' repeated'
			 from (select count(order_id) as n from orders o left join invoices i on i.tenant = o.tenant and order_id = id and part = '$_'
			       where queue = '$queue' group by o.tenant, id) counted"),
		'0 lost, 0 repeated',
		"each order of $queue has one $_") foreach 'total', $queue =~ /long/ ? 'deposit' : ();
}

$_->stop foreach $coordinator, @workers;
done_testing();
