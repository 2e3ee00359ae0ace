# The Python and Node.js packages through qlog_router, whose acks commit at once.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogBatches;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

plan skip_all => 'this PostgreSQL has no PL/Proxy' unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
$node->sql('create database router');
$node->safe_psql('router', qq{
	create extension qlog_router cascade;
	create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=postgres');
	create user mapping for public server qlog;
	select qlog_router.spread('{0}')});
local @ENV{qw(PGPORT PGDATABASE PGUSER PYTHONPATH)} = ($node->port, 'router', $node->sql('select current_user'), "$ENV{TEST_INPUTS}/doc/clients/python");

# The first attempt fails, and the second stops the worker.
system_or_bail('timeout', $PostgreSQL::Test::Utils::timeout_default, 'python3', '-c', q{
import psycopg
from qlog_pg import Runner, push, push_batch
with psycopg.connect() as db:
    push(db, "python", 1, headers={"h": 1}, ttl="1 h", dedup_id=1, on_duplicate="ignore")
    push_batch(db, "python", [2], headers=[{"h": 2}], delay="1 h", dedup_ids=[2], on_duplicate="ignore")
worker = Runner("", {"python": lambda job: worker.stop() if job.attempt == 2 else 1 / 0})
worker.run()});
system_or_bail('timeout', $PostgreSQL::Test::Utils::timeout_default, 'node', '-e', q{
const { Runner, push, pushBatch } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);
const pool = new (require('pg').Pool)({ allowExitOnIdle: true });
const worker = new Runner({}, { node: ({ db, attempt }) => (attempt === 2 ? worker.stop() : db.query('SELECT 1/0')) });
push(pool, 'node', 1, { headers: { h: 1 }, ttl: '1 h', dedupId: 1, onDuplicate: 'ignore' })
  .then(() => pushBatch(pool, 'node', [2], { headers: [{ h: 2 }], delay: '1 h', dedupIds: [2], onDuplicate: 'ignore' }))
  .then(() => worker.run());});

is($node->sql("select nacked, acked, delayed from qlog_stat_queues where queue = '$_'"), '1|1|1', "$_ acknowledges only after the handler's success")
  foreach qw(python node);

# With default options, a job without retries outlasts a conflict. Its refusal then holds up the queue's other job.
my %refused = (
	python => [ 'python3', '-c', q{
from qlog_pg import Runner, Unavailable
calls = []
def handle(job):
    calls.append(job)
    if len(calls) == 1:
        job.db.execute("DO 'BEGIN RAISE lock_not_available; END'")
    worker.stop()
    raise Unavailable("4 min")
worker = Runner("", {"python refused": handle}, on_death=print)
worker.run()} ],
	node => [ 'node', '-e', q{
const { Runner, Unavailable } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);
let calls = 0;
async function handle({ db }) {
  if (++calls === 1) await db.query("DO 'BEGIN RAISE lock_not_available; END'");
  worker.stop();
  throw new Unavailable('4 min');
}
const worker = new Runner({}, { 'node refused': handle }, { onDeath: console.log });
worker.run();} ]);
foreach my $name (sort keys %refused)
{
	my $queue = "'$name refused'";

	$node->sql(qq{select queue_create($queue, '{"retry_limit": 0}'); select queue_push($queue, '1')});
	system_or_bail('timeout', $PostgreSQL::Test::Utils::timeout_default, @{ $refused{$name} });
	is($node->sql("select state, last_error ~ 'unavailable' from qlog_messages where queue = $queue"), 'retrying|t', "$name lets the node judge both");
	$node->sql("select queue_push($queue, '2')");
	is($node->sql("select count(*) from queue_pop($queue)"), 0, 'and the node pauses the queue');
}
batches_ok($node, 'router', 'public');
$node->stop;

done_testing();
