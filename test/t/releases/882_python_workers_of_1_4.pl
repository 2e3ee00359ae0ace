# The real Python package of 1.4 and today's take turns with the same long jobs, before and after the update of qlog_jobs.
# Needs: python3-psycopg

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogNode;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my %package = (old => PostgreSQL::Test::Utils::tempdir, new => "$inputs/doc/clients/python");
my ($worker, $log);

END { local $?; $worker->kill_kill(grace => 1) if $worker; }

system_or_bail('tar', '-xf', QlogHistory::archive('1.4', 'python'), '-C', $package{old});

my $node = QlogNode->started('main');
$node->sql(q{
	create extension qlog_jobs version '1.4';
	create function job_records(employee int) returns text return 'no sign of version 1.5';
	select queue_create('orders', '{"retry_limit": 0}');
	create table book (n serial, job text, what text);
	create table job (name text, id uuid)});
local @ENV{qw(PGUSER PGHOST PGPORT PGDATABASE)} = ($node->sql('select current_user'), $node->host, $node->port, 'postgres');

sub stop_worker
{
	$worker->kill_kill(grace => 1) if $worker;
	undef $worker;

	# A last pop of the killed worker must not take the next job.
	$node->poll_sql(q{select count(pg_terminate_backend(pid)) = 0 from pg_stat_activity where application_name = 'worker'});
	return;
}

# Replaces the worker. That happens only while it holds no job.
my $workers = 0;

sub switch_to
{
	my ($which, @arguments) = @_;

	stop_worker();
	local @ENV{qw(PYTHONPATH PGAPPNAME)} = ($package{$which}, 'worker');
	$log = $node->logfile =~ s/\.log$/_worker/r . ++$workers . '.log';
	$worker = IPC::Run::start([ 'python3', "$inputs/test/clients/jobs/orders_of_1_4.py", @arguments ], '<', '/dev/null', '>>', $log, '2>&1');
	return;
}

sub add { return $node->sql("insert into job select '$_[0]', queue_push('orders', '\"$_[0]\"')"); }
sub send_event { return $node->sql("select job_send('orders', id, '$_[1]') from job where name = '$_[0]'"); }
sub book_of { return $node->sql("select string_agg(what, ' ' order by n) from book where job = '$_[0]'"); }

sub until_waits_for
{
	my ($name, $what) = @_;

	return $node->poll_sql("select s.state = 'delayed' and waits_for = '$what' from job, job_status('orders', id) s where name = '$name'");
}

sub until_closed { return $node->poll_sql("select count(*) > 0 from book where (job, what) = ('$_[0]', 'closed')"); }

switch_to('old');
add($_) foreach qw(sleeps waits);
until_waits_for('sleeps', 'night');
until_waits_for('waits', 'paid');

switch_to('new');
add('plain');
until_closed('plain');
is(book_of('plain'), 'charged shipped closed', "today's package runs steps on qlog_jobs 1.4");

switch_to('new', 0);
add('refused');
$node->wait_until(sub { slurp_file($log) =~ /ALTER EXTENSION qlog_jobs UPDATE/ }, 'the advice to update');
is(book_of('refused'), '', 'but with step_retries, it runs no step there');

# The job comes back every few seconds. The update must not catch it inside a function of 1.4.
$node->sql(q{select queue_pause('orders')});
$node->poll_sql('select count(*) = 0 from qlog_leases');
$node->sql(q{alter extension qlog_jobs update; select queue_resume('orders')});
until_waits_for('refused', 'approved');
is(book_of('refused'), 'charged', 'after the update, the same worker stores the failure, although the job had only one attempt');

stop_worker();
send_event('refused', 'approved');
switch_to('old');
$node->wait_until(sub { slurp_file($log) =~ /are held/ }, 'the old worker to meet the job');
$node->poll_sql(q{select state = 'delayed' from qlog_messages where payload::text = '"refused"'});
$node->sql(q{select queue_pause('orders')});
$node->poll_sql('select count(*) = 0 from qlog_leases');
is(book_of('refused'), 'charged', 'a worker of 1.4 neither runs the failed step again, nor takes it for a success');

# Without step_retries, the step would succeed now.
switch_to('new');
$node->sql(q{select queue_resume('orders')});
until_closed('refused');
is(book_of('refused'), 'charged refunded closed', 'the failure stays stored, whatever the options are');

send_event('waits', 'paid');
$node->sql(q{
	update _qlog_jobs.steps set deadline = now() where name = 'night';
	update qlog_messages set visible_at = now() where queue = 'orders' and payload::text = '"sleeps"'});
foreach my $name (qw(sleeps waits))
{
	until_closed($name);
	is(book_of($name), 'charged shipped closed', "a job that $name since 1.4 finishes");
}
is($node->sql('select sum(nacked + dead) from qlog_stat_queues'), 0, 'no job has lost an attempt');
stop_worker();
$node->stop;

done_testing();
