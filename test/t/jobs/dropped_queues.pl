# No table keeps rows for a dropped queue, and the id of such a queue stays for as long as any row can have it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started(
	'main',
	extension => 0,
	conf => [
		'fsync = off', 'jit = off', 'autovacuum = off', 'client_min_messages = error', 'qlog.shards = 2',
		'wal_level = logical', 'max_wal_senders = 4', 'max_worker_processes = 16', 'wal_retrieve_retry_interval = 100ms'
	]);
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

my $names = q{select string_agg(name, ' ' order by name) from _qlog_jobs.known_queues};

my %is_outdated;

sub in_db { return $is_outdated{ $_[0] } ? with_old_jobs($node, $_[0], $_[1]) : $node->safe_psql($_[0], $_[1]) }

sub make_database
{
	my ($name, $version) = @_;

	$node->sql("create database $name");
	in_db($name, $version ? old_jobs($node, $version, 'cascade') : 'create extension qlog_jobs cascade');
	return;
}

# Finishes a job with an outcome.
sub work
{
	my ($database, $queue, $keep) = @_;

	return in_db(
		$database, qq{select queue_push('$queue', '1');
		select job_ack(lease_id, message_id, '"$keep"', keep => '$keep') from queue_pop('$queue')});
}

sub expire { return in_db($_[0], "update _qlog_jobs.outcomes set expires_at = now() where result::text = '\"$_[1]\"'") }

# Runs upkeep twice without its pause, and returns the names that are still known.
sub known
{
	my ($database) = @_;

	in_db($database, q{select setval('_qlog_jobs.gone_mark', 0); call job_upkeep()}) foreach 1, 2;
	return in_db($database, $names);
}

subtest 'short-lived queues, from before and after the update' => sub {
	make_database('aged', '1.9');
	my $churn = join '', map {
		qq{select queue_push('import $_', '1');
		select job_ack(lease_id, message_id, '"1 h"', keep => '1 h') from queue_pop('import $_');
		select queue_drop('import $_');}
	} 1 .. 120;

	$is_outdated{aged} = 1;
	work('aged', 'stays', '1 day');
	in_db('aged', $churn);
	expire('aged', '1 h');
	is(in_db('aged', 'call job_upkeep(); select count(*) from _qlog_jobs.known_queues'), 121, 'version 1.9 keeps its ids');
	$is_outdated{aged} = 0;
	in_db('aged', "alter extension qlog_jobs update; $churn");
	expire('aged', '1 h');
	known('aged');
	is(known('aged'), 'stays', 'only the id of the remaining queue is left');
	is(in_db('aged', 'select count(*) from _qlog_jobs.gone_queues'), 0, 'and no note');
	is(in_db('aged', 'select queue, result from job_outcomes'), 'stays|"1 day"', 'its outcome is still read');
};

subtest 'rows that outlive their queue' => sub {
	make_database('shop');
	work('shop', 'outcome', '1 h');
	in_db(
		'shop', q{select queue_create('after'), queue_create('member'), queue_create('open');
		select flow_push(flow_open('after', '1'), 'member', '1');
		select queue_push('step', '1'); select job_step(lease_id, message_id, 'charge') from queue_pop('step');
		select queue_push('permitted', '1'); select job_step(lease_id, message_id, 'charge') from queue_pop('permitted');
		select _qlog_jobs.register(_qlog_jobs.qlog_id_of('open'));
		set search_path = _qlog_jobs, public;
		select permit(message_id, consumer_group, queue_id, qlog_id_of('open'))
		from steps where name_of(queue_id) = 'permitted';
		select queue_drop(name) from unnest('{outcome, after, member, step, open}'::text[]) as name});
	is(known('shop'), 'after member open outcome permitted step', 'an outcome, a flow, a member, a step and a permit keep ids');

	work('shop', 'outcome', '1 day');
	is(in_db('shop', 'select result from job_outcomes'), '"1 day"', 'a queue that comes back has only its own outcomes');
	expire('shop', '1 h');
	is(known('shop'), 'after member open outcome permitted step', 'its old id goes with the old outcome');
	is(in_db('shop', 'select result from job_outcomes'), '"1 day"', 'and the new one stays');

	in_db(
		'shop', q{update _qlog_jobs.known_queues set missing_since = missing_since - interval '1 year';
		update _qlog_jobs.steps set recorded_at = recorded_at - interval '2 days' where kind = 'removal';
		delete from _qlog_jobs.steps where kind = 'permit'});
	is(known('shop'), 'outcome permitted', 'upkeep ends the flow and the removed job, and then forgets their queues');
};

subtest 'a transaction that is open at the drop' => sub {
	make_database('late');
	work('late', 'after', '1 h');
	expire('late', '1 h');
	my $session = $node->background_psql('late');
	$session->query_safe('begin; select pg_current_xact_id()');
	in_db('late', q{select queue_drop('after')});
	is(known('late'), 'after', 'it keeps the id, because it may have written rows with it');
	$session->query_safe('commit');
	$session->quit;
	is(known('late'), '', 'but only until it ends');
};

subtest 'a restore' => sub {
	make_database('source');
	work('source', 'stays', '1 day');
	in_db(
		'source', q{select queue_push('step', '1'); select job_step(lease_id, message_id, 'charge') from queue_pop('step');
		select queue_drop('step')});
	work('source', 'unused', '1 h');
	in_db('source', q{select queue_drop('unused'); delete from _qlog_jobs.outcomes where result::text = '"1 h"'});
	make_database('restored');
	my $load = 'pg_dump -a source %s | psql -Xq -v ON_ERROR_STOP=1 restored';

	system_or_bail('sh', '-ec', sprintf $load, '-t _qlog_jobs.known_queues');
	is(known('restored'), 'stays step unused', 'upkeep leaves the ids alone while the other tables are still to come');
	system_or_bail('sh', '-ec', sprintf $load, '-T _qlog_jobs.known_queues');
	in_db('restored', 'select qlog_finish_move()');
	is(known('restored'), 'stays step', 'the end of the move lets the unused id go');
	is(in_db('restored', 'select queue from job_outcomes'), 'stays', 'the outcomes are whole');
};

subtest 'a subscriber' => sub {
	make_database($_) foreach 'blue', 'green';
	work('blue', $_, '1 h') foreach 'dropped here', 'dropped there';
	in_db(
		'blue', q{create publication jobs for table _qlog_jobs.known_queues, _qlog_jobs.outcomes;
		select pg_create_logical_replication_slot('green', 'pgoutput')});
	my $connection = $node->connstr('blue') =~ s/'//gr;
	in_db('green', "create subscription green connection '$connection' publication jobs with (create_slot = false)");
	$node->poll_query_until('green', "select bool_and(srsubstate in ('r', 's')) from pg_subscription_rel")
	  or die 'no first copy';

	in_db('green', q{select queue_create('dropped here'); call job_upkeep(); select queue_drop('dropped here')});
	in_db('blue', q{select queue_drop('dropped there'); delete from _qlog_jobs.outcomes});
	$node->poll_query_until('green', 'select count(*) = 0 from _qlog_jobs.outcomes') or die 'no changes';
	is(known('green'), 'dropped here dropped there', "it deletes none of the publisher's ids");
	is(known('blue'), 'dropped here', 'the publisher forgets its dropped queue');
	ok($node->poll_query_until('green', $names, 'dropped here'), 'and the subscriber follows');
	in_db('green', 'drop subscription green');
};
$node->stop;

done_testing();
