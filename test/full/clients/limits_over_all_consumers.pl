# A queue's limits hold over a worker in SQL, a handler and both runners together.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50' ]);
my ($db, $worker) = map { QlogWire->to($node) } 1, 2;
my @runners;

END { local $? = $?; $_->kill_kill(grace => 1) foreach @runners; }

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, 'postgres', $db->value('select current_user'));
local @ENV{qw(PYTHONPATH QLOG_AGENT)} = ("$ENV{TEST_INPUTS}/doc/clients/python", 'threads');

# Each job waits at a gate, which is an advisory lock. Its payload has the form of test/clients/cases.
$db->value(q{
	create extension qlog_jobs;
	create table ran (tenant int, n int, began timestamptz, ended timestamptz);
	create function work(tenant int, n int) returns void language plpgsql as $$
	declare began timestamptz := clock_timestamp();
	begin
		perform pg_advisory_xact_lock_shared(1), pg_sleep(0.02);
		insert into ran values (tenant, n, began, clock_timestamp());
	end $$;
	create function handle(payload json) returns void language plpgsql as $$ begin execute payload #>> '{steps,0,1}'; end $$;
	select queue_create('jobs', '{"lease": "1 h", "concurrency_limit": 5, "partition_rate_limit": 4, "fair_partitions": true}');
	select count(queue_push('jobs', format('{"n": %s, "steps": [["sql", "select work(%s, %1$s)"]]}', n / 8, n % 8), (n % 8)::text))
	from generate_series(0, 95) n;
	select pg_advisory_lock(1)});

sub start_runner
{
	my ($program, $agent, $slots) = @_;
	my $config = qq({"options": {"concurrency": $slots}, "queues": {"jobs": {}}, "drain": false});

	push @runners, IPC::Run::start([ $program, "$ENV{TEST_INPUTS}/test/clients/cases/$agent", $config ], '<', \undef, '>', '/dev/null');
	return;
}

sub await_at_gate
{
	my ($count) = @_;
	my $waiting = q{select count(*) from pg_locks where locktype = 'advisory' and not granted};

	return $node->wait_until(sub { $db->value($waiting) >= $count }, "$count jobs at the gate");
}

my $one_job = q{select handle(payload), queue_ack(lease_id) from queue_pop('jobs')};

$worker->send_query($one_job);
$db->value(q{select handler_set('jobs', 'handle')});
start_runner('python3', 'agent.py', 1);
await_at_gate(3);
start_runner('node', 'agent.js', 10);
await_at_gate(5);
is($db->value(q{select leased from qlog_stat_queues where queue = 'jobs'}), 5, 'a runner with ten slots gets the two places that the others leave');
is($db->value(q{select count(*) from queue_pop('jobs')}), 0, 'a further pop finds nothing');

my $opened = $db->value('select now(), pg_advisory_unlock(1)');
is($worker->result->{error}, undef, 'the worker in SQL finishes its job');
$node->wait_until(sub { $worker->value($one_job); !$db->value(q{select depth from qlog_stat_queues where queue = 'jobs'}) }, 'all jobs');

is($db->value('select max((select count(*) from ran where began <= job.began and ended > job.began)) from ran job'), 5, 'never more than five jobs run');
is( $db->value(q{select string_agg(jobs, ' ') from (select string_agg(n::text, ',' order by began) jobs from ran group by tenant) tenants}),
	join(' ', (join ',', 0 .. 11) x 8),
	"each tenant's jobs run once, in order");

# Only job 0 of a tenant was popped before the gate opened. A slow machine makes no job earlier.
is($db->value("select count(*) from ran where n > 0 and began < timestamptz '$opened' + (n - 1) / 4 * interval '1 s'"), 0, 'no tenant exceeds four jobs a second');

$_->kill_kill(grace => 1) foreach splice @runners;
$node->stop;

done_testing();
