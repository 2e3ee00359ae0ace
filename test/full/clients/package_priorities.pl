# Priorities in both packages, also through a router. A server that would ignore a priority refuses it, and takes all other pushes.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-django
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPackages;
use QlogRelease qw(old_jobs);
use Test::More;

my $packages = "$ENV{TEST_INPUTS}/doc/clients";

local $ENV{PYTHONPATH} = "$packages/python";
suites_ok(pytest('python3', 'test_priorities.py'));
direct_suite_ok(node_test([], 'priorities.test.js'));

# Each program tries the ways to push that its arguments name, and prints a line for each.
my %programs = (
	Python => [ 'python3', '-c', <<'PYTHON' ],
import sys, psycopg, qlog_pg as q
def shared(db, **options):
    with q.Producer() as producer:
        producer.push("q", 1, **options)
def ticking(db):
    runner = q.Runner("", {"ticks": lambda job: runner.stop()}, schedules=[q.Schedule("py", "* * * * * *", queue="ticks", priority=5)])
    runner.run()
ways = {
    "plain": lambda db: (q.push(db, "q", 1, priority=0, on_duplicate="error"), q.push_batch(db, "q", [1], on_duplicate="error"), shared(db, on_duplicate="error")),
    "push": lambda db: (q.push(db, "q", 1, priority=5), q.push(db, "q", b"1", priority=5)),
    "batch": lambda db: (q.push_batch(db, "q", [1], priority=5), q.push_batch(db, "q", [b"1"], priority=5)),
    "mixed": lambda db: q.push_batch(db, "q", [1, 2], priority=[0, 5]),
    "producer": lambda db: shared(db, priority=5),
    "schedule": ticking,
    "follow-up": lambda db: q.flow_open(db, "ends", 1, priority=5),
    "member": lambda db: q.push(db, "q", 1, flow=q.flow_open(db, "ends", 1), priority=5)}
for way in sys.argv[1:]:
    try:
        with psycopg.connect() as db:
            ways[way](db)
        print("done")
    except psycopg.Error as error:
        print(error.sqlstate, str(error).splitlines()[0])
PYTHON
	'Node.js' => [ 'node', '-e', "const q = require('$packages/node');\n" . <<'NODE' ]);
const { Client } = require('pg');
const shared = (options, producer = new q.Producer()) => producer.push('q', 1, options).finally(() => producer.close());
const [plain, urgent] = [{ priority: 0, onDuplicate: 'error' }, { priority: 5 }];
const ways = {
  plain: async (db) => [await q.push(db, 'q', 1, plain), await q.pushBatch(db, 'q', [1], plain), await shared(plain)],
  push: async (db) => [await q.push(db, 'q', 1, urgent), await q.push(db, 'q', Buffer.from('1'), urgent)],
  batch: async (db) => [await q.pushBatch(db, 'q', [1], urgent), await q.pushBatch(db, 'q', [Buffer.from('1')], urgent)],
  mixed: (db) => q.pushBatch(db, 'q', [1, 2], { priority: [0, 5] }),
  producer: () => shared(urgent),
  schedule() {
    const runner = new q.Runner({}, { ticks: () => void runner.stop() }, { schedules: [{ name: 'js', cron: '* * * * * *', queue: 'ticks', ...urgent }] });
    return runner.run();
  },
  'follow-up': (db) => q.flowOpen(db, 'ends', 1, urgent),
  member: async (db) => q.push(db, 'q', 1, { flow: await q.flowOpen(db, 'ends', 1), ...urgent }),
};
(async () => {
  for (const way of process.argv.slice(1)) {
    const db = new Client();
    await db.connect();
    await db.query('BEGIN');
    console.log(await ways[way](db).then(() => 'done', (error) => `${error.code} ${error.message.split('\n')[0]}`));
    await db.query('COMMIT');
    await db.end();
  }
})();
NODE

my $node = QlogNode->started('old', extension => 0, conf => ['fsync = off']);

local @ENV{qw(PGHOST PGPORT PGUSER)} = ($node->host, $node->port, $node->sql('select current_user'));

sub both_give
{
	my ($wanted, $what, $database, @ways) = @_;
	local $ENV{PGDATABASE} = $database;

	foreach my $name (sort keys %programs)
	{
		my ($out, $err) = run_command([ @{ $programs{$name} }, @ways ]);
		my @lines = split /\n/, $out;

		like($lines[$_] // $err, $wanted, "$name, $what: $ways[$_]") foreach 0 .. $#ways;
	}
	return;
}

sub urgent_jobs { return $node->sql(q{select count(*) from qlog_messages where queue = 'q' and headers->>'qlog_priority' = '5'}) }

my @routed = qw(push batch mixed producer schedule);
my $has_router = $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");

$node->sql(q{create extension qlog version '3.0'; select queue_create('q'), queue_create('ticks');} . old_jobs($node, '3.0'));
both_give(qr/^done/, 'the extension 3.0', 'postgres', 'plain');
both_give(qr/^42883 the extension qlog is outdated.*ALTER EXTENSION qlog UPDATE/, 'the extension 3.0', 'postgres', @routed, 'follow-up', 'member');
if ($has_router)
{
	$node->sql('create database router');
	$node->safe_psql('router', qq{create extension qlog_router version '1.3' cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=postgres');
		create user mapping for public server qlog; select qlog_router.spread('{0}')});
	foreach my $version ('1.3', '1.4')
	{
		$node->safe_psql('router', "set client_min_messages = warning; alter extension qlog_router update to '$version'");
		both_give(qr/^done/, "the router $version before 3.0", 'router', 'plain');
		both_give(qr/^42883 .*priorities need qlog_router 1\.4, and qlog 4\.0 on its nodes/, "the router $version before 3.0", 'router', @routed);
	}
}
is(urgent_jobs(), 0, 'no priority was stored to be ignored');

$node->sql('alter extension qlog update; alter extension qlog_jobs update');
both_give(qr/^done/, 'after the update', 'postgres', 'plain', @routed, 'follow-up', 'member');
is(urgent_jobs(), 14, 'the priorities are stored');
if ($has_router)
{
	both_give(qr/^done/, 'the router after the update', 'router', 'plain', @routed);
	is(urgent_jobs(), 26, 'the router passes them on');
}
$node->stop;

done_testing();
