# Stored failures and waits for any event: beside other sessions, with an old snapshot, over an update, a crash and a restore, and in a
# background handler. The rows that C writes behave as those of a query do.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs);
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql(old_jobs($node, '1.4') . q{; select queue_create('long', '{"lease": "1 h", "retry_limit": -1, "retry_delay": "0"}')});
my ($db, $worker, $sender) = map { QlogWire->to($node) } 1 .. 3;
my ($id, $job, $lease);

sub pop_job
{
	($lease, $id) = split ' ', $db->value(q{select lease_id || ' ' || message_id from queue_pop('long', wait => '60 s')});
	$job = "$lease, '$id'";
	return;
}

sub new_job
{
	$db->value(q{delete from qlog_messages where queue = 'long'});
	$db->value("select queue_push('long', '" . ($_[0] // 0) . "')");
	return pop_job();
}

sub send_event { return "select job_send('long', '$id', '$_[0]')" }
sub wait_for_any { return "select concat(state, winner) from job_wait_for_any($job, '{a,b}', " . ($_[0] // 'null') . ')' }
sub suspend { return "select job_suspend($job, '{a,b}')" }
sub fail_step { return "select state from job_fail_step($job, '$_[0]', 'Error', 'text')" }

new_job();
with_old_jobs($node, 'postgres', "select job_step($job, 'one'), job_wait_for($job, 'a'); select job_suspend($job, 'a')");
$db->value('alter extension qlog_jobs update');
is($db->value("select concat(last_step_name, wait_names) from job_long_jobs()"), 'one{a}', 'a job that version 1.4 left waiting is listed');
$db->value(send_event('a'));
pop_job();
is($worker->value("select string_agg(name || ' ' || state, ', ') from job_resume($job)"), 'one done, a done', 'and goes on with job_resume');
is($worker->value(wait_for_any()), 'donea', 'or with a wait for any event');

# The sender's transaction begins and ends at each place of the worker's way into sleep.
new_job();
$sender->value('begin; ' . send_event('b'));
is($worker->value(wait_for_any()), 'waiting', 'an open sender holds no worker');
$worker->value(suspend());
$sender->value('commit');
pop_job();
is($worker->value(wait_for_any()), 'doneb', 'the job comes back by itself, and sees the event');

new_job();
$worker->value('begin; ' . wait_for_any());
$sender->send_query(send_event('b'));
$node->poll_wait_event('transactionid');
$worker->value('commit');
is($sender->result->{rows}[0][0], 'sent', 'an event waits for a wait that is being stored');
$worker->value(suspend());
pop_job();
is($worker->value(wait_for_any()), 'doneb', 'and the job does not fall asleep');

foreach my $end ('commit', 'rollback')
{
	new_job();
	$worker->value(wait_for_any());
	$sender->value('begin; ' . send_event('b'));
	is($worker->value(suspend()), 1, 'a job is suspended beside an open sender');
	$sender->value($end);
	pop_job();
	is($worker->value(wait_for_any()), $end eq 'commit' ? 'doneb' : 'waiting', "it comes back by itself, and sees the $end");
}

$sender->value('begin; ' . send_event('a'));
$db->value(send_event('b'));
is($worker->value(wait_for_any()), 'doneb', 'an event that has committed does not wait for an open sender');
$sender->value('commit');
is($worker->value(wait_for_any()), 'doneb', 'and stays the winner, although the other was sent first');

new_job();
$worker->value(wait_for_any("'1 h'"));
$sender->value('begin; ' . send_event('a'));
$db->value("update _qlog_jobs.steps set deadline = clock_timestamp() where message_id = '$id' and kind = 'any'");
is($worker->value(wait_for_any()), 'waiting', 'a wait does not time out while an event that was sent in time is open');
$sender->value('commit');
is($worker->value(wait_for_any()), 'donea', 'and that event wins');

# No snapshot hides what the job has stored.
new_job(1);
$worker->value('begin isolation level repeatable read; select 1');
$db->value(fail_step('ship'));
is($worker->query("select job_step($job, 'ship')")->{error}, '55000', 'an old snapshot cannot do a step that has failed');
$worker->value('rollback; begin isolation level repeatable read; select 1');
$db->value("select job_step($job, 'refund')");
is($worker->value("savepoint s; select job_give_up($job, 'ship')"), 'f', 'nor give it new tries after its compensation');
is($worker->query('rollback to s; ' . fail_step('refund'))->{error}, '23505', 'nor let a step fail that is done');
$worker->value('rollback');

$db->value("begin; select job_step($job, 'twice')");
$worker->send_query("select job_step($job, 'twice')");
$node->poll_wait_event('transactionid');
$db->value('commit');
is($worker->result->{message}, 'step "twice" is done already', 'of two open transactions, one stores a step');

$worker->value('begin isolation level repeatable read; select 1');
my $flow = $db->value(q{select f from flow_open('after') f, flow_push(f, 'parts', '1')});
my $member = $db->value(q{select format('%s, %L', lease_id, message_id) from queue_pop('parts')});
$worker->value("select job_ack($member, '7'); commit");
is($db->value("select state || result from _qlog_jobs.members where flow_id = '$flow'"), 'done7', 'an ack ends a member that is newer than its snapshot');

# One job has compensated, one is between two tries, and one is given up in a transaction that a crash ends.
my $compensated = 'ship failed, refund done, twice done';
$db->value("select queue_release($lease, delay => '1 h'), queue_push('long', '2')");
pop_job();
$db->value("select job_fail_step($job, 'ship', 'Error', 'text', 1, '1 h')");
$db->value("select job_suspend($job, 'ship'), queue_push('long', '3')");
pop_job();
$db->value(fail_step('ship'));
$worker->value("begin; select job_give_up($job, 'ship')");
$node->kill9_everything;
$node->start;

my $look = q{select string_agg(look, '; ' order by payload::text) from qlog_messages, lateral (
	select string_agg(name || ' ' || state, ', ') look from job_history('long', message_id)) h where queue = 'long'};
my $stored = "$compensated; ship retrying; ship failed";
is($node->sql($look), $stored, 'after a crash, a failure is stored unless its job is dead');

# This dump of an earlier release gives the messages new ids.
$node->sql(q{create foreign table long_copy (payload json, payload_bytes bytea, partition text, dedup_id text, headers json, deliver_at timestamptz)
	server queue_copy options (queue 'long');
	create function resume(m qlog_message) returns void language plpgsql as $$
	begin
		perform from job_records(m.lease_id, m.message_id);
		perform job_give_up(m.lease_id, m.message_id, 'ship');
	end $$});
$node->sql('create database copy');
$node->safe_psql('copy', old_dump($node, 'postgres', 'long_copy'));
sub in_copy { return $node->safe_psql('copy', @_) }
in_copy(q{select handler_set('long', 'resume', workers => 0); call handler_run('long')});
is(in_copy(q{select count(*) from qlog_messages where queue = 'long' and last_error is not null}), 0, 'a handler puts a held job off, at no attempt');
in_copy('select qlog_finish_move()');
is(in_copy($look), $stored, 'after a restore, each job has its failures');
in_copy(q{select queue_reschedule('long', array_agg(message_id), now()) from qlog_messages where queue = 'long'});
$node->poll_query_until('copy', q{select count(*) = 3 from qlog_messages where queue = 'long' and state = 'ready'}) or die;
in_copy(q{call handler_run('long')});
is(in_copy($look), "$compensated; ship retrying; ship dead", 'and only the uncaught one gets new tries');

# A trigger fires as the table's owner, and a further index and a constraint are maintained.
$node->sql(q{create role app; select queue_create('audited'), queue_grant('audited', 'app', 'all');
	create table audit (what text);
	create function audit() returns trigger language plpgsql as $$ begin insert into public.audit values (tg_table_name || ' ' || tg_op); return null; end $$;
	create unique index by_result on _qlog_jobs.outcomes ((result::text));
	alter table _qlog_jobs.steps add check (name <> 'forbidden');}
	  . join '', map { "create trigger audit after $_ for each row execute function audit();" }
	  ('insert on _qlog_jobs.steps', 'insert on _qlog_jobs.outcomes', 'update on _qlog_jobs.members'));
my $run = q{set role app; select flow_push(flow_open('audited'), 'audited', '1') is null; select job_step(lease_id, message_id, '%s'),
	job_ack(lease_id, message_id, '8') from queue_pop('audited') where headers->>'qlog_flow' is not null};
$node->sql(sprintf $run, 'one');
is($node->sql(q{select string_agg(what, ', ' order by ctid) from audit}), 'steps INSERT, outcomes INSERT, members UPDATE', 'triggers fire');
is($node->sqlstate(sprintf $run, 'two'), '23505', 'an index is maintained');
is($node->sqlstate(sprintf $run, 'forbidden'), '23514', 'a constraint is checked');

# This comes last, because its handler makes the server run job_upkeep, which would fire those triggers too.
$node->sql(q{create table rows (n int);
	create function nap(m qlog_message) returns void language plpgsql as $$
	begin
		if not exists (select from job_records(m.lease_id, m.message_id)) then
			insert into rows values (m.payload::text::int);
			perform job_step(m.lease_id, m.message_id, 'row');
		end if;
		if not job_sleep(m.lease_id, m.message_id, 'nap', '50 ms') then
			perform job_suspend(m.lease_id, m.message_id, 'nap');
		else
			insert into rows values (-m.payload::text::int);
		end if;
	end $$;
	select queue_create('naps', '{"retry_limit": 0}'), handler_set('naps', 'nap');
	select count(queue_push('naps', n::text, 'key')) from generate_series(1, 4) n});
ok($node->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'naps'}), 'a background handler runs jobs that sleep');
is($node->sql(q{select string_agg(n::text, ' ' order by ctid), (select count(*) from job_long_jobs('naps')) from rows}), '1 -1 2 -2 3 -3 4 -4|0',
	'in the order of their partition, and deletes their records');
$node->stop;

done_testing();
