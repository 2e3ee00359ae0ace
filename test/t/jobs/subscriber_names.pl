# On a logical subscriber, a queue gets the results and steps of its name only with the rights of their owner.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0,
	conf => [ 'fsync = off', 'jit = off', 'wal_level = logical', 'max_wal_senders = 10',
		'max_worker_processes = 16', 'wal_retrieve_retry_interval = 100ms' ]);
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

$node->sql('create role billing; create role web');

sub in_db { return $node->safe_psql($_[0], "set client_min_messages = error; $_[1]") }

sub make_database
{
	my ($name, $version) = @_;

	$node->sql("create database $name; grant create on database $name to billing, web");
	in_db($name, $version ? old_jobs($node, $version, 'cascade') : 'create extension qlog_jobs cascade');
	return;
}

# Leaves a result and a step in each queue.
sub work
{
	my ($database, $role, @queues) = @_;

	with_old_jobs(
		$node, $database, qq{set role $role; select queue_push('$_', '1'), queue_push('$_', '2');
		select job_ack(lease_id, message_id, '1') from queue_pop('$_');
		select job_step(lease_id, message_id, 'token') from queue_pop('$_')}) foreach @queues;
	return;
}

sub subscribe
{
	my ($subscriber, $publisher) = @_;
	my $connection = $node->connstr($publisher) =~ s/'//gr;

	in_db(
		$publisher, qq{create publication jobs for table _qlog_jobs.known_queues, _qlog_jobs.outcomes, _qlog_jobs.steps, _qlog_jobs.flows;
		select pg_create_logical_replication_slot('$subscriber', 'pgoutput')});
	in_db($subscriber, "create subscription $subscriber connection '$connection' publication jobs with (create_slot = false)");
	$node->poll_query_until($subscriber, "select bool_and(srsubstate in ('r', 's')) from pg_subscription_rel") or die 'no first copy';
	return;
}

# Returns the queues whose results the role sees, and those whose steps it sees.
sub seen
{
	my ($database, $role) = @_;
	return in_db(
		$database, qq{call job_upkeep(); set role $role;
		select (select string_agg(queue, ' ' order by queue) from job_outcomes), (
			select string_agg(queue, ' ' order by queue) from _qlog_jobs.steps_to_read join job_queues using (queue_id))});
}

subtest 'a publisher that names the owners' => sub {
	make_database($_) foreach 'shop', 'reports';
	work('shop', 'billing', 'own', 'taken');
	work('shop', 'web', 'given');
	subscribe('reports', 'shop');
	in_db('shop', q{select queue_owner('given', 'billing')});
	work('shop', 'billing', 'later');
	$node->poll_query_until('reports', 'select count(*) = 4 from _qlog_jobs.steps') or die 'no changes';

	in_db(
		'reports', q{set role billing; select queue_create('own');
		set role web; select queue_create('taken'), queue_create('given'), queue_create('other'); select queue_rename('other', 'later')});
	is(seen('reports', 'web'), '|', 'another role gets nothing, nor does a former owner');
	is(seen('reports', 'billing'), 'own|own', 'the owner gets its rows');

	in_db('reports', 'drop subscription reports');
	is(seen('reports', 'web'), '|', 'the rows stay closed without the subscription');
	$node->sql('create database restored');
	system_or_bail('sh', '-ec', 'pg_dump reports | psql -Xq -v ON_ERROR_STOP=1 restored');
	is(seen('restored', 'web') . seen('restored', 'billing'), '|own|own', 'and in a dump');

	my $warnings = ($node->psql('reports', 'select qlog_finish_move()'))[2];
	is(join(' ', $warnings =~ /queue "(\w+)" does not get the results/g), 'given later taken', 'the end of the move warns');
	is(seen('reports', 'web'), '|', 'and opens nothing');
	in_db('reports', q{select queue_owner('taken', 'billing'); select qlog_finish_move()});
	is(seen('reports', 'billing'), 'own taken|own taken', 'its hint brings the rows to their owner');
};

subtest 'a publisher of version 1.7' => sub {
	make_database($_, '1.7') foreach 'blue', 'green';
	work('blue', 'billing', 'own', 'taken');
	subscribe('green', 'blue');
	in_db(
		'green', q{alter extension qlog_jobs update;
		set role billing; select queue_create('own'); set role web; select queue_create('taken'), queue_create('later')});
	work('blue', 'billing', 'later');
	$node->poll_query_until('green', 'select count(*) = 3 from _qlog_jobs.steps') or die 'no changes';
	in_db('green', 'select qlog_finish_move()');
	is(seen('green', 'web'), '|', 'the rows from before and after the update are closed');
	in_db('green', q{select queue_drop('taken'), queue_drop('later'); drop subscription green; select qlog_finish_move()});
	is(seen('green', 'billing'), 'own|own', 'a finished move keeps its rows');

	$node->sql('create database old_dump');
	system_or_bail('sh', '-ec', 'pg_dump blue | psql -Xq -v ON_ERROR_STOP=1 old_dump');
	is(seen('old_dump', 'billing'), 'later own taken|later own taken', 'and so does a dump of that version');
	is(in_db('blue', 'alter extension qlog_jobs update; select distinct owner from _qlog_jobs.known_queues'),
		'billing', 'the update notes the owners');
};
$node->stop;

done_testing();
