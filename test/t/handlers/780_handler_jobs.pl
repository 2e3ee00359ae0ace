# What a job can and cannot do to its background process, and to the other jobs. sql/handlers.sql has the rest.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['deadlock_timeout = 50ms']);

# A payload is a name and a statement. gate() waits until a sequence is set, which even an old snapshot sees.
$node->sql(q{
	create role worker login; create role stranger;
	create table done(n serial, name text, attempt int, pid int, seen text);
	create sequence gates;
	grant all on done, done_n_seq, gates to worker;
	create function obey(m qlog_message) returns void language plpgsql as $$
	declare
		seen text;
	begin
		execute coalesce(m.payload->>2, 'select');
		execute coalesce(m.payload->>1, 'select null') into seen using m;
		insert into done(name, attempt, pid, seen) values (m.payload->>0, m.attempt, pg_backend_pid(), seen);
	end $$;
	create function gate(name text) returns void language plpgsql as $$
	begin
		perform set_config('application_name', name, true);
		while (select last_value from gates) = 1 loop
			perform pg_sleep(0.02);
		end loop;
	end $$;
	create function open_gates() returns bigint return setval('gates', 2);
	create function deaf() returns void language plpgsql as $$
	begin
		loop
			begin
				perform pg_sleep(600);
			exception when query_canceled then null;
			end;
		end loop;
	end $$;
	create function job(name text, question text default null, deed text default null) returns uuid
	return queue_push('q', json_build_array(name, question, deed))});

# Begins anew with the queue q, whose handler has these arguments.
sub begin_anew
{
	my ($arguments) = @_;

	return $node->sql(qq{truncate done; select setval('gates', 1); select queue_drop('q', true); select queue_create('q', '{"retry_limit": 0}');
		select queue_grant('q', 'worker', 'all'); set role worker; select handler_set('q', 'obey', $arguments)});
}

# Waits until the queue is empty, and returns the jobs that are done and the reasons of the dead letters.
sub outcome
{
	$node->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'q' and state <> 'dead'});
	$node->poll_sql(q{select ready + blocked + leased = 0 from qlog_stat_queues where queue = 'q'});
	return $node->sql(q{select (select string_agg(concat(name, '#', attempt, ' ' || seen), ', ' order by name) from done),
		(select string_agg(concat(payload->>0, ': ', reason), ', ' order by payload->>0) from qlog_dead_letters where queue = 'q')});
}

sub await_gate
{
	my ($name) = @_;

	return $node->poll_sql("select count(*) = 1 from pg_stat_activity where application_name = '$name'");
}

$node->sql(q{
	create table invoices(id int);
	create function bill(payload jsonb) returns void language sql as $$ insert into invoices values ((payload->>'order')::int) $$;
	select handler_set('billing', 'bill');
	select queue_push('billing', json_build_object('order', i)) from generate_series(1, 100) i});
$node->poll_sql(q{select acked from qlog_stat_queues where queue = 'billing'}, 100);
is($node->sql('select count(*), count(distinct id) from invoices'), '100|100', 'a function and one call do each job once');

$node->sql(q{begin; select queue_create('new'); select handler_set('new', 'bill', 'named'); select queue_push('new', '{"order": 0}'); commit});
ok($node->poll_sql('select count(*) from invoices where id = 0', 1), 'also for a named group of a queue that is just being created');

begin_anew('batch => 1');
$node->sql(q{select job('a', 'select current_user || '' '' || session_user', 'reset role; reset session authorization')});
is(outcome(), 'a#1 worker worker|', 'RESET ROLE gains nothing');

my $state = q{select concat_ws('' '', current_setting(''work_mem''), current_setting(''search_path''), current_user,
	(select count(*) from pg_class where relnamespace = pg_my_temp_schema()), (select count(*) from pg_cursors where name = ''c''),
	(select count(*) from pg_prepared_statements), (select count(*) from pg_locks where locktype = ''advisory''))};
my $litter = q{set work_mem = 100; create temp table t(); declare c cursor with hold for select; prepare p as select;
	select pg_advisory_lock(1); set search_path = public; set role stranger; reset role};
$node->sql('grant stranger to worker');
foreach my $batch (1, 10)
{
	begin_anew("batch => $batch");
	$node->sql("select job('a', null, '$litter'), job('b', 'select 1 / 0', '$litter'), job('c', '$state')");
	is(outcome(), 'a#1, c#1 4MB public, pg_temp worker 0 0 0 0|b: division by zero', "nothing reaches the next job, in batches of $batch");
}
$node->sql('revoke stranger from worker');

begin_anew(q{batch => 10, timeout => '300 ms'});
$node->sql(q{select job('hangs', 'select pg_sleep(600)')});
like(outcome(), qr/\|hangs: the handler exceeded its time limit of 300 ms/, 'a function that hangs is cancelled, and that counts');

# The limit also applies to the two good jobs, so it leaves them time on a busy machine.
begin_anew(q{batch => 10, timeout => '6 s'});
my $log = -s $node->logfile;
$node->sql(q{select job('a'), job('deaf', 'select deaf()'), job('z')});
is(outcome(), 'a#1, z#1|deaf: the handler exceeded its time limit of 6 s', 'so it does for one that catches every cancel, and for no other');
ok($node->log_contains('ending the process of handler public.obey', $log), 'its process was ended');
ok(!$node->log_contains('reinitializing', $log), 'and the server has not restarted');

begin_anew('batch => 10');
$node->sql(q{select job('a', null, 'select gate(''first'')'), job('b')});
await_gate('first');
$node->sql(q{select pg_cancel_backend(pid) from pg_stat_activity where application_name = 'first'});
is(outcome(), 'b#1|a: canceling statement due to user request', 'an operator can cancel one job');

begin_anew('batch => 10');
$node->sql(q{select job('a'), job('b', null, 'select gate(''first'')')});
await_gate('first');
$node->sql(q{select pg_terminate_backend(pid, 60000) from pg_stat_activity where application_name = 'first'; select open_gates()});
is(outcome(), 'a#1, b#1|', 'the end of a process undoes its batch, and costs no attempt');

# The first job has run when it is deleted, and the last has not.
begin_anew('batch => 10');
$node->sql(q{select job('a'), job('b', null, 'select gate(''first'')'), job('c')});
await_gate('first');
$node->sql(q{delete from qlog_messages where queue = 'q' and payload->>0 <> 'b'; select open_gates()});
is(outcome(), 'b#1|', 'a message that is deleted meanwhile leaves no rows');

begin_anew('batch => 10');
$node->sql(q{select job('a', null, 'select gate(''first'')'), job('b')});
await_gate('first');
$node->sql(q{alter function obey owner to stranger; select open_gates()});
$node->poll_sql(q{select held ~ 'its owner stranger could replace it' from qlog_handlers where queue = 'q'});
is($node->sql('select name from done'), 'a', 'a function that is given away is not called again, even in the same batch');
$node->sql('alter function obey owner to current_user');
is(outcome(), 'a#1, b#1|', 'and its messages have lost no attempt');

begin_anew('batch => 1');
$node->sql(q{select job('a', null, 'select gate(''first'')'), job('b')});
await_gate('first');
$node->sql(q{alter role worker nologin; select open_gates()});
$node->poll_sql(q{select held ~ 'log in' from qlog_handlers where queue = 'q'});
is($node->sql('select name from done'), 'a', 'a process stops working when its role may no longer log in');
$node->sql('alter role worker login');
is(outcome(), 'a#1, b#1|', 'until it may again');

$node->sql('create extension qlog_jobs');
begin_anew('outcomes => true');
$node->sql(q{select job('a', null, 'select gate(''first'')')});
await_gate('first');
$node->sql('drop extension qlog_jobs; select open_gates()');
$node->poll_sql(q{select held ~ 'qlog_jobs' from qlog_handlers where queue = 'q'});
$node->sql('create extension qlog_jobs');
is(outcome(), 'a#1|', 'an extension that is dropped during a job costs it no attempt');

# Two workers take two locks in opposite order.
begin_anew('workers => 2');
$node->sql(q{select job('a', null, 'select pg_advisory_xact_lock(1), gate(''first''), pg_advisory_xact_lock(2)'),
		job('b', null, 'select pg_advisory_xact_lock(2), gate(''second''), pg_advisory_xact_lock(1)')});
await_gate($_) foreach qw(first second);
$node->sql('select open_gates()');
is(outcome(), 'a#1, b#1|', 'a deadlock costs no attempt');

# The other worker may finish both jobs before the victim has reported its error.
ok($node->poll_sql(q{select last_error ~ 'deadlock' from qlog_handlers where queue = 'q'}), 'and there was one');

# Each job counts the rows of all earlier ones, so one of the two must fail, perhaps only at COMMIT.
$node->sql(q{alter role worker set default_transaction_isolation = serializable;
	select pg_terminate_backend(pid, 60000) from pg_stat_activity where usename = 'worker'});
begin_anew('workers => 2');
$node->sql(q{select job('a', 'select count(*) from done', 'select count(*) from done; select gate(''first'')'),
		job('b', 'select count(*) from done', 'select count(*) from done; select gate(''second'')')});
await_gate($_) foreach qw(first second);
$node->sql('select open_gates()');
like(outcome(), qr/^a#1 (?:0, b#1 1|1, b#1 0)\|$/, 'nor does a serialization failure');
$node->stop;

done_testing();
