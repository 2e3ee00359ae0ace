# A handler's job that needs qlog_jobs waits while that extension is missing, whatever its retry_limit. Any other missing function is its own fault.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);

# The payload is a statement, with the lease and the id as its parameters.
$node->sql(q{
	create function run(m qlog_message) returns void language plpgsql as $$
		begin execute m.payload #>> '{}' using m.lease_id, m.message_id; end $$;
	select queue_create(q, '{"retry_limit": 0}'), handler_set(q, 'run') from unnest('{steps, names, typos}'::text[]) q});

sub push_statements
{
	my ($queue, @statements) = @_;

	return $node->sql(join ';', map { "select queue_push('$queue', to_json(\$s\$$_\$s\$::text))" } @statements);
}

sub states { return "select state, count(*) from qlog_messages where queue = '$_[0]' group by 1" }

push_statements('steps', q{select job_step($1, $2, 'one')}, q{select * from public.job_records($1, $2)}, 'select 1');
ok($node->poll_sql(states('steps'), 'retrying|2'), 'jobs with steps wait, and the job behind them is done');

my $command;
$node->wait_until(sub { ($command) = $node->sql(q{select held from qlog_handlers where queue = 'steps'}) =~ /missing: run (.*)/ }, 'the hold');
is($command, 'CREATE EXTENSION qlog_jobs', 'the handler names the command');

my @routines = split /\n/, $node->sql(q{begin; create extension qlog_jobs;
	select distinct proname from pg_proc where pronamespace = 'public'::regnamespace and proname ~ '^(job|flow)_'; rollback});
cmp_ok(scalar @routines, '>', 30, 'qlog_jobs has its routines');
push_statements('names', map { "select $_()" } @routines);
ok($node->poll_sql(states('names'), 'retrying|' . @routines), 'a call of any of them waits');
$node->sql(q{select queue_drop('names')});

push_statements('typos', map { "select $_(1)" } qw(job_process my_job_step job_step_two));
ok($node->poll_sql(states('typos'), 'dead|3'), 'other missing functions make dead letters');

$node->sql($command);
ok($node->poll_sql(q{select acked, dead from qlog_stat_queues where queue = 'steps'}, '3|0'), 'the jobs go on once the extension is there');

push_statements('typos', 'select job_step(1)');
ok($node->poll_sql(states('typos'), 'dead|4'), 'from then on, a call with wrong arguments is a failure');
$node->stop;

done_testing();
