# A statement that a role may not run is refused at once. If it waited for a lock of qlog, others would wait behind it.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql(
	q{create extension qlog_jobs; create role guest; create role team; grant create on database postgres to team;
	create schema of_guest authorization guest; create schema of_team authorization team; alter schema _qlog_jobs owner to team;
	create foreign table load (payload text) server queue_copy options (queue 'parts');
	select queue_create('after'), queue_create('parts'), queue_push('mail', '1')});
my $holder = QlogWire->to($node);

# Returns the SQLSTATE of a role's statement, which is 55P03 if it has waited.
sub outcome
{
	my ($role, $statement) = @_;

	return $node->sqlstate("set lock_timeout = '100 ms'; set role $role; $statement");
}

$holder->value(q{begin; select flow_push(flow_open('after'), 'parts', '1'), schedule_set('parts', 'tick', '0 0 1 1 *'), count(*) from qlog_queues});
foreach my $statement ('drop extension qlog_jobs', 'drop extension if exists missing, qlog cascade', 'alter extension qlog set schema of_guest')
{
	is(outcome('guest', $statement), '42501', "beside an open flow, a guest cannot $statement");
	is(outcome('none', $statement), '55P03', 'while the owner waits for the flow');
}
is($node->sqlstate(q{select job_step(lease_id, message_id, 'one') from queue_pop('mail')}), undef, 'steps go on');
$holder->value('rollback');

$holder->value('begin; create extension pgmq');
is(outcome('guest', 'alter schema of_team rename to other'), '42501', "beside an installation, a role cannot rename another's schema");
is(outcome('guest', 'alter schema of_guest rename to other'), '42501', 'nor its own without CREATE on the database');
is(outcome('team', 'alter schema _qlog_jobs rename to other'), '42501', 'nor that of an extension');
is(outcome('team', 'alter schema of_team rename to other'), '55P03', 'while a permitted rename waits');
$holder->value('rollback');

$holder->value('begin; alter schema _qlog_jobs rename to other');
is(outcome('guest', $_), '42501', "beside a rename, a guest cannot $_")
  foreach q{comment on extension qlog_jobs is ''}, 'alter extension qlog_jobs add schema of_guest', 'create extension pgmq';
$holder->value('rollback');

$holder->value(q{begin; select set_config('search_path', '', true); set local check_function_bodies = off; insert into public.load values ('1')});
is(outcome('guest', q{insert into qlog_dumped_queues values ('new')}), '42501', 'beside a restore, a guest cannot define a queue');
is(outcome('team', q{insert into qlog_dumped_queues values ('new')}), '55P03', 'while a role that may create queues waits');
$holder->value('rollback');
$node->stop;

done_testing();
