# The findings about what restores and imports leave: their hints are true and harmless, and they end with their causes.
# The dumps come from the database "shop". They are restored beside the second queue, in a database of "keeper".

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogHints;
use Test::More;

my $node = hints_server('client_min_messages = error');
my $q = $QlogHints::QUEUE;

$node->sql(
	q{create role keeper; alter database postgres owner to keeper; create database shop owner app;
	create role importer; create table saved (m qlog_export_row); grant all on saved to public});

sub in_shop { return $node->safe_psql('shop', $_[0]) }

sub tool_ok
{
	my (@command) = @_;
	my $result = run_tool($node, @command);

	return is($result->{status}, 0, "$command[0] succeeds") || diag $result->{errors};
}

sub payloads
{
	return $node->sql(
		"select string_agg(payload::text, ' ' order by payload::text) from qlog_messages where queue = $_[0]");
}

# Finishes the staged queue's first job, and returns its step. A held job stays, and gives the SQLSTATE of its hold.
sub steps_found
{
	return $node->sql("select steps_found($q)");
}

$node->sql(
	q{create extension qlog_jobs;
	create function steps_found(queue text) returns text language plpgsql as $$
	declare
		job record;
		steps text;
	begin
		select * into strict job from queue_pop(queue, wait => '1 min');
		begin
			select coalesce(min(name), 'none') into steps from job_records(job.lease_id, job.message_id);
			perform job_ack(job.lease_id, job.message_id);
		exception when sqlstate 'QL004' then
			steps := sqlstate;
			perform queue_release(job.lease_id);
		end;
		return steps;
	end $$});

# Saves a job of app's that has done a step, and drops its queue. Returns the job's id.
sub drop_with_job
{
	stage();

	my $id = as('app', "select queue_push($q, '1')");

	as('app',
		"select job_step(lease_id, message_id, 'charge') from queue_pop($q);
		delete from saved; insert into saved select m from queue_export($q) m; select queue_drop($q)");
	return $id;
}

# Makes the queue anew for this owner. A role that lacks the rights of the old owner then imports the job.
sub import_job
{
	my ($owner, @groups) = @_;

	$node->sql('call job_upkeep()');
	as($owner, "select queue_create($q), queue_grant($q, 'importer', 'all')");
	as($owner, "select queue_subscribe($q, '$_')") foreach @groups;
	as('importer', "select queue_import($q, m, null) from saved");
	return is(steps_found(), 'QL004', 'the job is held');
}

sub hold_ends
{
	my ($how) = @_;

	$node->wait_until(sub { $node->sql('call job_upkeep()'); findings() !~ /jobs_held/ }, 'upkeep');
	return ended('jobs_held', $how);
}

subtest 'jobs_held: an old version has not noted the owner' => sub {
	my $id = drop_with_job();

	$node->sql("update _qlog_jobs.known_queues set owner = null, last_access = null where name = $q");
	import_job('app');
	like(hint_of('jobs_held'), qr/run this as a superuser:/, 'the hint');
	follow(hint_of('jobs_held') =~ s/'ID'/'$id'/r, 'none');
	hold_ends('with that');
	is(steps_found(), 'charge', 'the job has its step');
};

subtest 'jobs_held: the job has come unchanged' => sub {
	my $id = drop_with_job();

	import_job('app');
	like(hint_of('jobs_held'), qr/^If the job has come unchanged from that queue, run this as role app:/, 'the hint');
	follow(hint_of('jobs_held') =~ s/'ID'/'$id'/r, 'app');
	is(states(), 'ready 1', 'it adds no message');
	hold_ends('with that');
	is(steps_found(), 'charge', 'the job has its step');
	produces_ok();
};

subtest 'jobs_held: another group has finished the job' => sub {
	my $id = drop_with_job();

	import_job('app', 'audit');
	as('app', "select queue_pop($q, 1, 'audit', auto_ack => true)");
	is(states(), 'ready 1', 'only the held group has the message');
	like(hint_of('jobs_held'), qr/A consumer group that has finished the message then gets it again/, 'the hint warns');
	follow(hint_of('jobs_held') =~ s/'ID'/'$id'/r, 'app');
	is(states(), 'ready 1, audit ready 1', 'and rightly so');
	hold_ends('with that');
	is(steps_found(), 'charge', 'the job has its step');
};

subtest 'jobs_held: the queue has another owner' => sub {
	my $id = drop_with_job();

	import_job('keeper');
	like(hint_of('jobs_held'), qr/give its new queue to role app, and run this as that role/, 'the hint');
	harmless('the change of owner', sub { $node->sql("select queue_owner($q, 'app')") });
	follow(hint_of('jobs_held') =~ s/'ID'/'$id'/r, 'app');
	hold_ends('with that');
	is(steps_found(), 'charge', 'the job has its step');
	produces_ok();
};

subtest 'jobs_held: it is another job' => sub {
	my $id = drop_with_job();

	import_job('app');
	produces_ok();
	like(hint_of('jobs_held'), qr/If it is another job, delete it/, 'the hint');
	spares_other('deleting it', sub { as('app', "delete from qlog_messages where queue = $q and message_id = '$id'") });
	is(payloads($q), '0', "the producer's message stays");
	hold_ends('with the job');
};

subtest 'copied_flows_held, and jobs_held after a restore' => sub {
	my $flows = "select string_agg(payload #>> '{}', ' ') from qlog_messages where queue = 'after'";
	my $tasks = q{select (select held is not null from qlog_handlers where queue = 'idle'),
		(select held is not null from qlog_schedules where queue = 'idle')};

	# The member of one flow is in the dump. That of the other is left behind. The messages get new ids.
	as('app', "select queue_drop($q)");
	$node->sql('drop extension qlog_jobs; create extension qlog_jobs');
	in_shop(
		qq{create extension qlog_jobs cascade; set role app;
		select queue_create(name) from unnest(array['after', 'parts', 'spare', 'idle', $q]) name;
		select flow_push(flow_open('after', '"brought"'), 'parts', '1');
		select flow_push(flow_open('after', '"behind"', 'hold'), 'spare', '2');
		select queue_push($q, '3');
		select job_step(lease_id, message_id, 'charge') from queue_pop($q);
		create function job() returns void language sql as '';
		select handler_set('idle', 'job'), schedule_set('idle', 's', '1000 days');
		create foreign table parts_copy (payload json, headers json) server queue_copy options (queue 'parts');
		create foreign table jobs_copy (payload json, headers json) server queue_copy options (queue $q)});
	my $script = old_dump($node, 'shop', qw(parts_copy jobs_copy));
	tool_ok(qw(psql -Xq -v ON_ERROR_STOP=1 postgres), \$script);

	like(hint_of('copied_flows_held'),
		qr/owner of the database then calls qlog_finish_move\(\).* starts the copied handlers .* gives up/,
		'the hint for flows');
	like(hint_of('jobs_held'), qr/let the owner of the database call qlog_finish_move\(\)/, 'the hint for jobs');
	as('app', q{select job_ack(lease_id, message_id) from queue_pop('parts')});
	is($node->sql("call job_upkeep(); $flows"), '', 'the follow-up of a finished flow is held');
	is($node->sql($tasks), 't|t', 'so are the handler and the schedule');
	produces_ok();

	is($node->sqlstate('set role watcher; select qlog_finish_move()'), '42501', 'the call needs more than pg_monitor');
	$node->sql('grant app to keeper');
	harmless('it', sub { as('keeper', 'select qlog_finish_move()') });
	ended($_, 'with the call') foreach qw(copied_flows_held jobs_held);
	ok($node->poll_sql($tasks, 'f|f'), 'the handler and the schedule start');
	ok($node->poll_sql("call job_upkeep(); $flows", 'brought'), 'the finished flow has its follow-up');
	ok($node->poll_sql('call job_upkeep(); select cause, flows from job_held_flows', 'member|1'),
		'the member that was left behind is given up');
	is(steps_found(), 'charge', 'the long job has its step');
	produces_ok();
};

$node->stop;
done_testing();
