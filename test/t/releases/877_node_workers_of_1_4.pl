# The Node.js package of 1.4 beside today's. Jobs that it has left asleep or waiting finish after the update of qlog_jobs.
# It never runs a step again whose failure is stored, nor takes that for a success.
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogNode;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $old_package = QlogHistory::archive('1.4', 'node');
my $node = QlogNode->started('main', conf => ['fsync = off']);
my $home = PostgreSQL::Test::Utils::tempdir;
my $worker;

END { local $?; $worker->kill_kill(grace => 1) if $worker; }

system_or_bail('sh', '-ec', qq{
	cd '$home'
	mkdir -p old/node_modules/qlog-pg new/node_modules
	tar -xf '$old_package' -C old/node_modules/qlog-pg
	cp -r '$inputs/doc/clients/node' new/node_modules/qlog-pg
	for each in old new; do cp '$inputs/test/clients/jobs/orders_of_1_4.mjs' \$each; done});
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, $node->sql('select current_user'), 'postgres');

$node->sql(q{
	create extension qlog_jobs version '1.4';
	create function job_records(employee int) returns text return 'no sign of version 1.5';
	select queue_create('orders', '{"lease": "1 h"}');
	create table job (name text, id uuid);
	create table done (name text, what text, number serial)});

# work_until(PACKAGE, ARGUMENT, CONDITION): runs a worker until the condition holds, and lets it stop.
sub work_until
{
	my ($package, $argument, $condition) = @_;

	$worker = IPC::Run::start([ 'node', "$home/$package/orders_of_1_4.mjs", $argument ], '<', '/dev/null', '>', "$home/log", '2>&1');
	$node->wait_until($condition, "the $package worker");
	$worker->signal('TERM');
	$worker->finish;
	undef $worker;
	return;
}

sub holds { my ($query) = @_; return sub { $node->sql($query) eq 't' }; }
sub add { my ($name) = @_; return $node->sql("insert into job values ('$name', queue_push('orders', '\"$name\"'))"); }
sub steps_of { my ($name) = @_; return $node->sql("select string_agg(what, ' ' order by number) from done where name = '$name'"); }

my $emptied = holds("select count(*) = 0 from qlog_messages where queue = 'orders'");

add($_) foreach qw(sleeps waits);
work_until('old', 'ship', holds("select count(*) = 2 from job, job_status('orders', id) where state = 'delayed' and waits_for is not null"));
$node->sql('alter extension qlog_jobs update');
$node->sql("select job_send('orders', id, 'go') from job where name = 'waits'");

# The sleep has a day to go, so the test moves its end.
$node->sql("update _qlog_jobs.steps set deadline = now() where kind = 'sleep'");
$node->sql("select queue_reschedule('orders', array[id], now()) from job where name = 'sleeps'");
work_until('new', 'ship', $emptied);
is(steps_of($_), 'charge ship', "a job of 1.4 that $_ finishes after the update, with each step once") foreach qw(sleeps waits);

add('fails');
work_until('new', 'fail', holds("select waits_for = 'go' and state = 'delayed' from job, job_status('orders', id) where name = 'fails'"));
$node->sql("select job_send('orders', id, 'go') from job where name = 'fails'");
work_until('old', 'ship', sub { slurp_file("$home/log") =~ /could not resume jobs with steps.*QL004/ });
is(steps_of('fails'), 'charge refund', 'a worker of 1.4 does not run a step whose failure is stored');
is($node->sql("select count(*), sum(nacked) from qlog_messages join qlog_stat_queues using (queue) where queue = 'orders'"),
	'1|0', 'it leaves the job to others, at no attempt');

$node->sql("select queue_reschedule('orders', array[id], now()) from job where name = 'fails'");
work_until('new', 'ship', $emptied);
is(steps_of('fails'), 'charge refund', "today's worker finishes the job on the same branch");
$node->stop;

done_testing();
