# A long job that is imported into a recreated queue resumes after its steps, or is held and named by qlog_health.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs without_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);

$node->sql(
	q{create role billing; create role deputy in role billing; create role web; create role producer; create role guest;
	grant create on database postgres to billing, web;
	create table saved (queue text, m qlog_export_row); grant all on saved to public;
	create function resume(queue text) returns text language plpgsql as $$
	declare
		job record;
		steps text;
	begin
		select * into strict job from queue_pop(queue, wait => '1 min');
		begin
			select coalesce(min(name), 'afresh') into steps from job_records(job.lease_id, job.message_id);
			perform job_ack(job.lease_id, job.message_id);
		exception when sqlstate 'QL004' then
			steps := 'held';
			perform queue_release(job.lease_id);
		end;
		return steps;
	end $$});

# Saves a job of billing's that has done one step, and drops its queue. Returns the job's id.
sub drop_with_job
{
	my ($queue) = @_;
	my $id = $node->sql("set role billing; select queue_push('$queue', '1', 'key', 'once', '{}')");

	$node->sql(
		qq{select job_step(lease_id, message_id, 'charge') from queue_pop('$queue');
		insert into saved select '$queue', m from queue_export('$queue') m; select queue_drop('$queue')});
	return $id;
}

# Creates the queue again with further grants, and imports the job.
sub import_job
{
	my ($queue, $owner, $importer) = @_;

	$node->sql(
		qq{set role $owner;
		select queue_create('$queue'), queue_grant('$queue', 'web', 'all'), queue_grant('$queue', 'producer', 'push');
		set role $importer; select queue_import(queue, m, null) from saved where queue = '$queue'});
	return;
}

sub resume { return $node->sql("select resume('$_[0]')") }

sub finding
{
	my ($queue, $column, $role) = @_;
	return $node->sql('set role ' . ($role // 'none') . "; select $column from qlog_health where finding = 'jobs_held' and queue = '$queue'");
}

sub follow_hint
{
	my ($queue, $id, $role) = @_;

	$node->sql("set role $role; " . finding($queue, 'hint') =~ s/.*(SELECT .*)'ID'.*/$1'$id'/r);
	return;
}

sub pass_a_day
{
	$node->sql(q{call job_upkeep(); update _qlog_jobs.steps set recorded_at = recorded_at - interval '25 h'; call job_upkeep()});
	return;
}

# Drops the queue of such a job in an old version, and imports the job after the update.
sub drop_with_job_in
{
	my ($version, $queue) = @_;
	my $id = $node->sql("set role billing; select queue_push('$queue', '1', 'key', 'once', '{}')");

	$node->sql('drop extension if exists qlog_jobs; ' . old_jobs($node, $version));
	with_old_jobs(
		$node, 'postgres', qq{select _qlog_jobs.register(_qlog_jobs.qlog_id_of('$queue'));
		select job_step(lease_id, message_id, 'charge') from queue_pop('$queue');
		insert into saved select '$queue', m from queue_export('$queue') m});
	($version eq '1.6' ? \&without_jobs : \&with_old_jobs)->($node, 'postgres', "select queue_drop('$queue')");
	$node->sql('alter extension qlog_jobs update');
	import_job($queue, 'billing', 'billing');
	return $id;
}

subtest 'a queue that was dropped before the update' => sub {
	drop_with_job_in('1.7', 'of_1_7');
	is(resume('of_1_7'), 'charge', 'version 1.7 has noted the owner');

	my $old_id = drop_with_job_in('1.6', 'of_1_6');
	is(resume('of_1_6'), 'held', 'version 1.6 has not');
	like(finding('of_1_6', 'hint'), qr/as a superuser/, 'so the hint asks for a superuser');
	follow_hint('of_1_6', $old_id, 'none');
	is(resume('of_1_6'), 'charge', 'who ends the hold');
};

subtest "an importer with the old owner's rights" => sub {
	foreach my $importer (qw(billing deputy none))
	{
		drop_with_job("by_$importer");
		$node->sql('call job_upkeep()');
		import_job("by_$importer", 'billing', $importer);
		is(finding("by_$importer", 'detail'), '', "role $importer: nothing is held");
		pass_a_day() if $importer eq 'deputy';
		is(resume("by_$importer"), 'charge', "role $importer: the job resumes");
	}
};

subtest 'an importer without those rights' => sub {
	my $id = drop_with_job('kept');
	my $detail = 'Jobs are held, because queue "kept" has steps under the same ids.';

	$node->sql('call job_upkeep()');
	import_job('kept', 'billing', 'web');
	is(finding('kept', 'detail', 'billing'), "$detail They include $id.", 'qlog_health names the job at once');
	is(finding('kept', 'detail', $_), $detail, "$_ sees no id") foreach 'producer', 'pg_monitor';
	is(finding('kept', 'detail', 'guest'), '', 'and other roles see nothing');

	$node->sql('select qlog_checkpoint()');
	$node->stop('immediate');
	$node->start;
	pass_a_day();
	is($node->sql('select count(*) from job_removals'), 0, 'the job does not count as removed');
	like(finding('kept', 'hint'), qr/queue, run this as role billing/, 'upkeep finds it again after a crash');
	follow_hint('kept', $id, 'web');
	is(resume('kept'), 'held', 'that importer cannot end the hold');
	follow_hint('kept', $id, 'billing');
	is($node->sql(q{select count(*) from qlog_messages where queue = 'kept'}), 1, "the hint's statement adds no message");
	is(resume('kept'), 'charge', 'the owner ends the hold, and the steps have outlasted the day');
	is(finding('kept', 'detail'), '', 'the finding is gone');
};

subtest 'the id alone neither opens nor keeps the steps' => sub {
	my @queues = qw(other_owner other_payload);

	drop_with_job($_) foreach @queues, 'deleted';
	$node->sql(q{update saved set m.payload = '2' where queue = 'other_payload'});
	import_job('other_owner', 'web', 'none');
	import_job('other_payload', 'billing', 'billing');
	import_job('deleted', 'billing', 'web');
	is(resume($_), 'held', "$_ is held") foreach @queues;
	$node->sql(q{select queue_purge('deleted'); call job_upkeep()});
	is(finding('deleted', 'detail'), '', 'a deleted job is not named');
	pass_a_day();
	is(resume($_), 'afresh', "$_ begins after a day") foreach @queues;
	is($node->sql('call job_upkeep(); select count(*), (select count(*) from _qlog_jobs.held_jobs) from _qlog_jobs.steps'),
		'0|0', 'and nothing is left');
};

subtest 'a held job that is not due yet' => sub {
	my $id = drop_with_job('delayed');

	import_job('delayed', 'billing', 'web');
	$node->sql(q{update qlog_messages set visible_at = now() + '7 days' where queue = 'delayed'});
	pass_a_day();
	follow_hint('delayed', $id, 'billing');
	$node->sql(q{update qlog_messages set visible_at = now() where queue = 'delayed'});
	is(resume('delayed'), 'charge', 'keeps its steps too');
};

subtest 'a hold that only a worker meets' => sub {
	my $id = $node->sql(q{set role billing; select queue_push('first', '1')});

	$node->sql(
		q{select queue_create('second'); select queue_import('second', m, null) from queue_export('first') m;
		select job_step(lease_id, message_id, 'charge') from queue_pop('second')});
	is(resume('first'), 'held', 'the job is held');
	$node->sql('call job_upkeep()');
	like(finding('first', 'detail'), qr/queue "second" has steps.*$id/, 'and named after the next upkeep');
};

subtest 'a hold after a restore' => sub {
	my $query = q{select queue, hint ~ 'qlog_finish_move' from qlog_health where finding = 'jobs_held'};

	# The dump of an earlier release gives the messages new ids.
	$node->sql('create foreign table everything (queue text, payload json) server queue_copy; create database copy');
	$node->safe_psql('copy', old_dump($node, 'postgres', 'everything'));
	is($node->safe_psql('copy', $query), 'second|t', 'is reported for the queue with steps');
	$node->safe_psql('copy', 'select qlog_finish_move()');
	is($node->safe_psql('copy', $query), '', 'until the move is finished');
};
$node->stop;

done_testing();
