# What ends a running job: its time limit, transaction_timeout, and the delete of its message.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main');

# A payload is a name and a statement. hang() takes a lock, and goes on until a sequence is set.
$node->sql(q{
	create table done (name text, attempt int);
	create table orders (line text);
	create sequence gate;
	create function obey(m qlog_message) returns void language plpgsql as $$
	begin
		insert into done values (m.payload->>0, m.attempt);
		execute coalesce(m.payload->>1, 'select');
	end $$;
	create function obey_all(messages qlog_message[]) returns void language sql as 'select obey(m) from unnest(messages) as m';
	create function hang() returns void language plpgsql as $$
	begin
		lock orders;
		while (select last_value from gate) = 1 loop
			perform pg_sleep(0.02);
		end loop;
	end $$;
	create function deaf() returns void language plpgsql as $$
	begin
		lock orders;
		loop
			begin
				perform pg_sleep(600);
			exception when query_canceled then null;
			end;
		end loop;
	end $$;
	create function job(name text, deed text default null) returns uuid return queue_push('q', json_build_array(name, deed))});

my $locks = q{select count(*) from pg_locks where relation = 'orders'::regclass};

sub begin_anew
{
	my ($arguments) = @_;

	return $node->sql(qq{truncate done; select setval('gate', 1), queue_drop('q', true); select queue_create('q', '{"retry_limit": 0}');
		select handler_set('q', $arguments)});
}

# Waits until the queue is worked off, and returns the jobs that are done and the reasons of the dead letters.
sub outcome
{
	$node->poll_sql(q{select count(*) = 0 from qlog_messages where queue = 'q' and state <> 'dead'});
	$node->poll_sql(q{select running from qlog_handlers}, 0);
	return $node->sql(q{select (select string_agg(concat(name, '#', attempt), ' ' order by name) from done),
		(select string_agg(concat(payload->>0, ': ', reason), ', ' order by payload->>0) from qlog_dead_letters)});
}

# Waits until a job has the lock, and deletes the message of this name.
sub delete_at_work
{
	my ($name) = @_;

	$node->poll_sql($locks, 1);
	return $node->sql("delete from qlog_messages where payload->>0 = '$name' returning message_id");
}

begin_anew(q{'obey', batch => 10});
$node->sql(q{select job('a'), job('b', 'select hang()'), job('c')});
my $id = delete_at_work('b');
ok($node->poll_sql($locks, 0), 'the delete of a running job frees its locks');
is(outcome(), 'a#1 c#1|', 'it leaves no rows, and the others of its batch lose nothing');
is($node->sql('select failed, last_error from qlog_handlers'), '0|', 'that is no failure');
ok($node->log_contains(qq{stopped the handler's function for message $id of queue "q"}), 'the log names the message');

begin_anew(q{'obey_all', batch => 10});
$node->sql(q{select job('a'), job('b', 'select hang()'), job('c')});
delete_at_work('b');
is(outcome(), 'a#1 c#1|', 'a call for a whole batch is stopped, and the other messages come again at no cost');

begin_anew(q{'obey', batch => 10});
$node->sql(q{select job('a'), job('b', 'select deaf()'), job('c')});
delete_at_work('b');
is(outcome(), 'a#1 c#1|', 'a function that catches each cancel is stopped too');
is($node->sql('select last_error from qlog_handlers'), 'the handler went on after its message was deleted', 'the last error says why its process has ended');

begin_anew(q{'obey'});
$node->sql(q{select job('a', 'copy orders from program ''sleep 600''')});
delete_at_work('a');
is(outcome(), '|', 'and so is a program that the function has started');

foreach my $function (qw(hang deaf))
{
	begin_anew(q{'obey', batch => 10});
	$node->sql(qq{select job('a'), job('b', 'select $function()'), job('c')});
	$node->poll_sql($locks, 1);
	$node->sql(q{select queue_create('other'); select queue_drop('other'); begin; select queue_drop('q'); rollback});
	is($node->sql($locks), 1, "$function: the drop of another queue and a rollback stop nothing");
	$node->sql(q{select queue_drop('q')});
	ok($node->poll_sql($locks, 0), "$function: queue_drop stops the job");
	$node->poll_sql(q{select count(*) from pg_locks where relation = 'done'::regclass}, 0);
	is($node->sql(q{select count(*) from done where name <> 'a'}), 0, "$function: it leaves no rows, and the next job does not run");
}

# This program ignores the cancel, and ends when its file is removed.
my $file = $node->data_dir . '/program_runs';
begin_anew(q{'obey'});
$node->sql(q{select job('a', $$copy orders from program 'trap "" INT; touch program_runs; while [ -e program_runs ]; do sleep 0.1; done'$$)});
$node->wait_until(sub { -e $file }, 'the program');
delete_at_work('a');
is($node->sql('select state, running from qlog_handlers'), 'running|1', 'a job that has not stopped yet is still shown');
unlink $file;
is(outcome(), '|', 'and is undone when it stops');

begin_anew(q{'obey', workers => 0});
$node->sql(q{select job('a', 'select hang()'), job('b')});
my $session = $node->background_psql('postgres');
$session->query_until(qr/begun/, "\\echo begun\ncall handler_run('q');\n");
delete_at_work('a');
is($session->query_safe('select name from done'), 'b', 'handler_run goes on with the next job');
$session->quit;

# The job keeps its transaction through everything that must not stop it.
begin_anew(q{'obey', batch => 10});
$node->sql(q{select queue_push('q', '["a", "select hang()"]', dedup_id => 'same'), job('b')});
$node->poll_sql($locks, 1);
my $transaction = $node->sql("select virtualtransaction from pg_locks where relation = 'orders'::regclass");
$node->sql(q{begin; delete from qlog_messages where payload->>0 = 'a'; rollback});
$node->sql(q{delete from qlog_messages where payload->>0 = 'b'});
$node->sql(q{select queue_push('q', '["c"]', dedup_id => 'same', on_duplicate => 'replace')});
$node->sql(q{select queue_pause('q', 'pop')});
is($node->sql('select state, running, held from qlog_handlers'), 'running|1|', 'a running handler is not held, although its queue is paused');
is($node->sql("select virtualtransaction from pg_locks where relation = 'orders'::regclass"), $transaction, 'the job is still at work');
$node->sql(q{select queue_resume('q'), setval('gate', 2)});
is(outcome(), 'a#1 c#1|', 'a rollback, the delete of a later job and a replacement interrupt nothing');

begin_anew(q{'obey'});
$node->sql(q{select job('a', 'select hang()')});
$node->poll_sql($locks, 1);
$node->sql(q{select pg_terminate_backend(pid, 60000) from pg_locks where relation = 'orders'::regclass});
$node->poll_sql($locks, 1);
is($node->sql('select state, running, held from qlog_handlers'), 'running|1|', 'nor is it held when it runs a job again');
delete_at_work('a');
outcome();

begin_anew(q{'obey'});
$id = $node->sql(q{select job('a', 'select 1 / 0')});
outcome();
ok($node->log_contains(qq{WARNING: .*message $id of queue "q" failed: division by zero}), 'the line of a failure has the queue and the message');

begin_anew(q{'obey', timeout => '300 ms'});
$node->sql(q{select job('a', 'copy orders from program ''sleep 600''')});
is(outcome(), '|a: the handler exceeded its time limit of 300 ms', 'the time limit ends a program');

# The first commit of a temporary table adds a callback for the exit, which rolls back. If that ran before qlog's, the
# job that forces the exit would not be charged, and would run again in a new process. Job b hangs only in a process
# with a temporary schema, so such a second run would succeed. The restart leaves no other process that could take b.
subtest 'a job forces an exit after a temporary table' => sub {
	my $reason = 'the handler exceeded its time limit of 300 ms';

	begin_anew(q{'obey'});
	$node->restart;
	$node->sql(q{select job('a', $$create temp table t (); select handler_set('q', timeout => '300 ms')$$),
		job('b', 'select deaf() where pg_my_temp_schema() <> 0')});
	is(outcome(), "a#1|b: $reason", 'its first run is charged');
	is($node->sql('select last_error from qlog_handlers'), $reason, 'the last error names the time limit');
};

SKIP:
{
	skip 'transaction_timeout is new in PostgreSQL 17', 4 if $node->pg_version < 17;
	$node->sql(q{create role slow login superuser; alter role slow set transaction_timeout = '3s'; create sequence calls});
	begin_anew(q{'obey', workers => 0});
	$node->sql(q{select job('a'), job('b', 'select nextval(''calls''), pg_sleep(600)'), job('c');
		set role slow; select handler_set('q', 'obey', workers => 1, batch => 10)});
	is(outcome(), 'a#1 c#1|b: the handler exceeded transaction_timeout', 'transaction_timeout costs the slow job an attempt, and no other');
	cmp_ok($node->sql('select last_value from calls'), '<=', 2, 'that job has run at most once for free');
	begin_anew(q{'obey', workers => 0});
	$node->sql(q{select job(n::text, 'select pg_sleep(0.2)') from generate_series(1, 20) as n;
		set role slow; select handler_set('q', 'obey', workers => 1, batch => 20)});
	my $log = -s $node->logfile;
	like(outcome(), qr/^(?:\d+#1 ?){20}\|$/, 'short jobs finish, although their batch would take too long');
	ok(!$node->log_contains('transaction timeout', $log), 'because it commits in time');
}
$node->stop;

done_testing();
