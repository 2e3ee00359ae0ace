# A producer and two workers with the package for Python pass the trials of the example programs.

use strict;
use warnings;

use QlogClient;
use Test::More;

plan skip_all => 'psycopg 3 is not installed' if system('python3', '-c', 'import psycopg') != 0;

my $node = client_server();

my $producer = { place => 'the producer', output => "2 UUID\n", code => <<'CODE' };
import psycopg
from qlog_pg import assert_pushed, push, push_batch

with psycopg.connect() as db:
    push(db, "urgent", {"id": 1, "amount": 10}, headers={"from": "shop"}, dedup_id="payment-1", ttl="1 h")
    ids = push_batch(db, "payments", [{"id": 2, "amount": 20}, {"id": 3, "amount": 30}])
    print(len(ids), type(ids[0]).__name__)
    assert_pushed(db, "payments", {"id": 2, "amount": 20}, count=1)
CODE

my $worker = { place => 'the worker', code => <<'CODE' };
from qlog_pg import Runner

def pay(job):
    job.db.execute("INSERT INTO payment VALUES (%(id)s, %(amount)s)", job.payload)

runner = Runner("", {"urgent": pay, "payments": pay}, concurrency=1)
runner.stop_on_signals()
runner.run()
CODE

my $async = { place => 'the worker with asyncio', code => <<'CODE' };
import asyncio
from qlog_pg import AsyncRunner

async def pay(job):
    db = await job.db()
    await db.execute("INSERT INTO payment VALUES (%(id)s, %(amount)s)", job.payload)

runner = AsyncRunner("", {"urgent": pay, "payments": pay}, concurrency=1)
runner.stop_on_signals()
asyncio.run(runner.run())
CODE

my $answers = { place => 'the program with Reject and Snooze', output => "mail for payment 3\n", code => <<'CODE' };
from qlog_pg import Reject, Runner, Snooze

def mail(job):
    if job.payload["id"] == 1:
        raise Reject("unknown customer")
    if job.payload["id"] == 2:
        raise Snooze("1 h")
    print("mail for payment", job.payload["id"])
    runner.stop()

runner = Runner("", {"urgent": mail, "payments": mail}, concurrency=1)
runner.run()
CODE

$ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
producer_ok($producer, [ 'python3', save_block($producer, 'push.py') ]);
answers_ok($answers, [ 'python3', save_block($answers, 'answers.py') ]);
worker_ok([ 'python3', save_worker($worker, 'worker.py') ]);
worker_ok([ 'python3', save_worker($async, 'async_worker.py') ]);
$node->stop;

done_testing();
