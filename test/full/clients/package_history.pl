# history() of both packages serves a page for support, tells alike of gaps, works through a router, and explains an extension that is too old.
# Needs: pgbouncer python3-pytest python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogPackages;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};

local $ENV{PYTHONPATH} = "$inputs/doc/clients/python";
suites_ok(pytest('python3', 'test_history.py'));
direct_suite_ok(node_test([], 'history.test.js'));

my $node = QlogNode->started('main', conf => ['fsync = off']);

local $ENV{PGUSER} = $node->sql('select current_user');
local @ENV{qw(PGHOST PGPORT PACKAGE)} = ($node->host, $node->port, "$inputs/doc/clients/node");

# both_give(WANTED, WHAT, DATABASE, QUEUE, KIND, JOB [, LIMIT]): WANTED is a text or a pattern.
sub both_give
{
	my ($wanted, $what, @arguments) = @_;

	foreach my $program ([ 'python3', 'history.py' ], [ 'node', 'history.cjs' ])
	{
		IPC::Run::run([ $program->[0], "$inputs/test/clients/$program->[1]", @arguments ], '<', \undef, '&>', \my $output);
		like($output, ref $wanted ? $wanted : qr/\A\Q$wanted\E\z/, "$program->[1]: $what");
	}
	return;
}

# Pushes a job that fails once and is then acknowledged, and returns its id.
sub run_job
{
	my ($database, $queue, $dedup_id) = @_;
	my $id = $node->safe_psql($database, "select queue_push('$queue', '1', dedup_id => '$dedup_id')");

	$node->safe_psql($database, "select $_(lease_id) from queue_pop('$queue')") foreach qw(queue_nack queue_ack);
	return $id;
}

$node->sql(q{select queue_create('jobs'), queue_create('unrecorded', '{"history": false}')});
both_give('; incomplete; not recorded from ever for ever', 'a queue without a history', 'postgres', 'unrecorded', message_id => run_job('postgres', 'unrecorded', 'a'));

my $before = run_job('postgres', 'jobs', 'before');
both_give('failed acked; complete', 'a job', 'postgres', 'jobs', message_id => $before);

# The clean stop stores the job's events, so that the crash loses none of them.
$node->restart;
$node->stop('immediate');
$node->start;
my $after = run_job('postgres', 'jobs', 'after');
both_give('failed acked; incomplete; crash', 'a job from before a crash', 'postgres', 'jobs', message_id => $before);
both_give('failed acked; complete', 'a later job', 'postgres', 'jobs', message_id => $after);
both_give('failed acked; incomplete; crash', 'a dedup id, which has no time', 'postgres', 'jobs', dedup_id => 'after');
both_give('acked; complete', 'a limit that ends after the crash', 'postgres', 'jobs', dedup_id => 'after', 1);
both_give('; incomplete; crash', 'an id from the far future', 'postgres', 'jobs', message_id => 'ffffffff-ffff-7fff-8fff-ffffffffffff');

$node->sql(q{create role support login; select queue_grant('jobs', 'support', 'pop'); revoke select on qlog_messages from public});
{
	local $ENV{PGUSER} = 'support';

	both_give('failed acked; complete; no view', 'a role without qlog_messages', 'postgres', 'jobs', message_id => $after);
}

$node->sql('create database old');
$node->safe_psql('old', q{create extension qlog version '3.0'; select queue_create('jobs')});
both_give(qr/^42703 the extension qlog is outdated.*ALTER EXTENSION qlog UPDATE/, 'the extension 3.0', 'old', 'jobs', message_id => $after);

SKIP:
{
	skip 'this PostgreSQL has no PL/Proxy', 6 unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
	my $address = $node->connstr;
	my $needs_update = qr/^42883 the history and priorities need qlog_router 1\.4.*ALTER EXTENSION qlog_router UPDATE.*ALTER EXTENSION qlog UPDATE/;

	$node->sql('create database router');
	$node->safe_psql('router', qq{create extension qlog_router version '1.3' cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '$address dbname=old');
		create user mapping for public server qlog; select qlog_router.spread('{0}')});
	my $routed = run_job('router', 'jobs', 'routed');
	both_give($needs_update, 'the router 1.3', 'router', 'jobs', message_id => $routed);
	$node->safe_psql('router', 'alter extension qlog_router update');
	both_give($needs_update, 'a node with the extension 3.0', 'router', 'jobs', message_id => $routed);
	$node->safe_psql('old', 'alter extension qlog update');
	both_give('failed acked; complete; no view', 'the router after both updates', 'router', 'jobs', message_id => $routed);
}
$node->stop;

done_testing();
