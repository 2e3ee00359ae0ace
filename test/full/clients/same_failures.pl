# An SQL handler, both runners and a worker in plain SQL meet the same seeded failures (clients/same_failures). Each must show the
# attempts and dead letters that follow from the rule in doc/reference/failures.md. QLOG_SEED draws other failures.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use List::Util 'shuffle';
use PostgreSQL::Test::Utils;
use QlogFailures;
use QlogNode;
use QlogWire;
use Test::More;

my $RETRY_LIMIT = 3;
my $FREE_CONFLICTS = 16;

my @errors = qw(error 22012 deferred temp_file_limit);
my @rejects = qw(reject);
my @conflicts = qw(40001 40P01 55P03);
my @waits = qw(snooze refusal outage full paused);

# What the reason of a dead letter must say of its last failure.
my %text = (
	(map { $_ => "planned $_" } qw(error reject 40001 40P01)),
	22012 => 'division by zero', deferred => 'twice_n_key', temp_file_limit => 'temp_file_limit', '55P03' => 'could not obtain lock');

# The rule. Returns the attempt of each run, and the failure that makes a dead letter, if any does.
sub by_the_rule
{
	my @failures = @_;
	my ($attempt, $conflicts, @attempts) = (1, 0);

	foreach my $failure (@failures)
	{
		push @attempts, $attempt;
		$attempt++ if grep { $_ eq $failure } @errors;
		$attempt++ if (grep { $_ eq $failure } @conflicts) && ++$conflicts > $FREE_CONFLICTS;
		return ("@attempts", $failure) if $attempt > $RETRY_LIMIT + 1 || grep { $_ eq $failure } @rejects;
	}
	return (join(' ', @attempts, $attempt), undef);
}

sub draw
{
	my ($n, @kinds) = @_;

	return map { $kinds[ rand @kinds ] } 1 .. $n;
}

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
note "QLOG_SEED=$seed";
srand $seed;

# Each kind comes alone first. These jobs share a queue, because none has more than the free conflicts.
my @mixed = (
	(map { [ ($_) x 4 ] } @errors, @rejects),
	(map { [ ($_) x $FREE_CONFLICTS ] } @conflicts),
	(map { [ ($_) x 35 ] } @waits),
	map { [ shuffle(draw(rand 6, @errors), draw(rand 17, @conflicts), draw(rand 25, @waits), draw(rand 1.3, @rejects)) ] } 1 .. 20);

# In a consumer group, only one job in 20 seconds begins to lose attempts to conflicts. So each of these has a queue of its own.
my @lasting = (
	[ draw(20, @conflicts) ],
	[ draw(30, @waits), draw(18, @conflicts) ],
	[ shuffle(draw(19, @conflicts), draw(20, @waits)) ],
	[ shuffle(draw(19, @conflicts), draw(10, @waits), ('error') x 2) ]);

my $dir = "$ENV{TEST_INPUTS}/test/clients/same_failures";
my %command = (python => [ 'python3', "$dir/runner.py" ], node => [ 'node', "$dir/runner.js" ], plain => [ 'python3', "$dir/plain.py" ]);
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none', 'max_connections = 50', 'max_worker_processes = 16' ]);
my ($db, $locker) = map { QlogWire->to($node) } 1, 2;
my (@jobs, @workers);

END { local $?; $_->kill_kill(grace => 1) foreach @workers; }

sub push_job
{
	my ($queue, $failures) = @_;
	my $id = push @jobs, { queue => $queue, failures => $failures };

	$db->value(qq{create sequence runs_$id;
		select queue_push('$queue', json_build_object('id', $id, 'failures', '{@{[ join ',', @$failures ]}}'::text[]))});
	$jobs[-1]{id} = $id;
	return $jobs[-1];
}

sub run_to_the_end
{
	return $node->wait_until(
		sub {
			skip_waits($db);
			$db->value('select count(queue_end_back_off(queue)) from qlog_queues');
			return $db->value(q{select count(*) = 0 from qlog_messages where state <> 'dead'}) eq 't';
		},
		'all jobs to end');
}

$node->sql('create extension qlog_jobs');
$node->safe_psql('postgres', slurp_file("$dir/schema.sql"));
$locker->value('begin; lock locked');
local @ENV{qw(PGHOST PGPORT PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'postgres', "$ENV{TEST_INPUTS}/doc/clients/python");
local $ENV{PGUSER} = $db->value('select current_user');

foreach my $consumer ('handler', sort keys %command)
{
	my @queues = map {"$consumer $_"} 'mixed', map {"lasting $_"} 0 .. $#lasting;

	$db->value(qq{select queue_create('$_', '{"retry_limit": $RETRY_LIMIT, "lease": "1 h"}')}) foreach @queues;
	if ($consumer eq 'handler')
	{
		$db->value("select handler_set('$_', 'handle')") foreach @queues;

		# A handler runs a job once more in a new process, for free, if it meets an error that it has never seen after another.
		# So it gets to know each error first, from jobs that are not compared.
		foreach my $error (@errors)
		{
			push_job($queues[0], [ ($error) x 2, 'reject' ])->{is_warm_up} = 1;
			run_to_the_end();
		}
	}
	else
	{
		push @workers, IPC::Run::start([ @{ $command{$consumer} }, @queues ], '<', '/dev/null', '&>', $node->logfile . ".$consumer");
	}
	push_job($queues[0], $_) foreach @mixed;
	push_job($queues[ $_ + 1 ], $lasting[$_]) foreach 0 .. $#lasting;
}
run_to_the_end();
$node->wait_until(sub { $db->value(q{select count(*) = (select count(*) from qlog_messages) from qlog_dead_letters}) eq 't' }, 'the dead letters');

my %attempts;
my $log = slurp_file($node->logfile);
push @{ $attempts{$1} }, $2 while $log =~ /LOG:  job (\d+) has attempt (\d+)/g;
foreach my $job (grep { !$_->{is_warm_up} } @jobs)
{
	my ($attempts, $fatal) = by_the_rule(@{ $job->{failures} });
	my $rows = $db->value("select count(*) from done where id = $job->{id}");
	my $reason = $db->value("select reason from qlog_dead_letters where payload->>'id' = '$job->{id}'");

	$reason = $text{$fatal} if $fatal && index($reason // '', $text{$fatal}) >= 0;
	is_deeply(
		{ attempts => "@{ $attempts{ $job->{id} } }", rows => $rows, dead => $reason },
		{ attempts => $attempts, rows => $fatal ? 0 : 1, dead => $fatal && $text{$fatal} },
		"$job->{queue}: @{ $job->{failures} }");
}
$_->kill_kill(grace => 1) foreach splice @workers;
$node->stop;

done_testing();
