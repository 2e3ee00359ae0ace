# The recipes of doc/howto/throttling.md keep their limits with concurrent workers, of which one dies.
# Needs: python3-psycopg
#
# Each worker is a session that runs the page's own pop. In each round, all idle workers pop at the same time.
# Leases last an hour unless the test ends them, so nothing depends on the speed of the machine.

use strict;
use warnings;

use IPC::Run ();
use List::Util 'max';
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $page = 'doc/howto/throttling.md';
my ($make_exports, $pop_export, $make_calls, $pop_call) = map { $_->{code} } page_blocks($page, 'sql');
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $runner;

END { local $? = $?; $runner->kill_kill(grace => 1) if $runner; }

srand 916;
page_database($node, $_) foreach qw(pasted shop);
page_sql_ok($node, 'pasted', $page, 'app');

sub session { return QlogWire->to($node, dbname => 'shop', user => 'app') }

my $db = session();

sub end_lease
{
	my ($lease) = @_;

	$db->value("select queue_renew($lease, '1 ms')");
	return $node->wait_until(sub { !$db->value("select count(*) from qlog_leases where lease_id = $lease") }, 'the end of a lease');
}

# Lets the workers without a job pop at once. Returns those that got one.
sub pop_together
{
	my ($pop, @workers) = @_;
	my @idle = grep { !$_->{job} } @workers;

	$_->{session}->send_query($pop) foreach @idle;
	foreach my $worker (@idle)
	{
		my $result = $worker->{session}->result;

		die $result->{message} if $result->{error};
		$worker->{job} = $result->{rows}[0];
	}
	return grep { $_->{job} } @idle;
}

# Acknowledges the worker's job, and returns its columns after the lease.
sub finish
{
	my ($worker) = @_;
	my ($lease, @columns) = @{ delete $worker->{job} };

	$worker->{session}->value("select queue_ack($lease, strict => true)");
	return @columns;
}

# Drops the worker's connection, and starts it again. Returns the lease that it has left behind.
sub kill_worker
{
	my ($worker) = @_;

	$worker->{session}->abandon;
	$worker->{session} = session();
	return delete($worker->{job})->[0];
}

subtest 'at most three jobs at once' => sub {
	my @workers = map { { session => session() } } 1 .. 8;
	my (@done, @counts);

	$db->value("$make_exports; select queue_set('exports', 'lease', '1 h')");
	my @busy = pop_together($pop_export, @workers);
	is(scalar @busy, 3, 'three of eight workers get a job');

	my $lease = kill_worker($busy[0]);
	is(scalar pop_together($pop_export, @workers), 0, "a dead worker's job keeps its place");
	end_lease($lease);
	is(scalar pop_together($pop_export, @workers), 1, 'until its lease ends');

	$db->value(q{select queue_set('exports', 'partition_concurrency', '5')});
	is(scalar pop_together($pop_export, @workers), 2, 'a higher limit holds at once');
	push @done, map { finish($_) } grep { $_->{job} } @workers;
	$db->value(q{select queue_set('exports', 'partition_concurrency', '3')});

	@busy = pop_together($pop_export, @workers);
	$db->value("select queue_nack(${\ delete($busy[0]{job})->[0]}, retry_after => '1 h')");
	is(scalar pop_together($pop_export, @workers), 1, 'a job that waits for its retry has no place');
	$db->value(q{update qlog_messages set visible_at = now() where queue = 'exports' and state = 'retrying'});

	my $waiter = session();
	$waiter->send_query(q{call queue_wait('exports', '1 h')});
	$node->wait_until(sub { $db->value(q{select waiting from qlog_stat_queues where queue = 'exports'}) }, 'a waiter');
	push @done, finish($busy[1]);
	is($waiter->result->{error}, undef, 'an ack wakes a worker that waits for a place');

	$node->wait_until(
		sub {
			pop_together($pop_export, @workers);
			@busy = grep { $_->{job} } @workers;
			push @counts, scalar @busy;
			push @done, map { finish($_) } grep { rand() < 0.6 } @busy;
			return @done == 30;
		},
		'all exports');
	is(max(@counts), 3, 'three jobs have run at once, and never more');
	is_deeply([ sort { $a <=> $b } @done ], [ 1 .. 30 ], 'each job is done once');

	$db->value(q{select count(queue_push('exports', '0')) from generate_series(1, 8)});
	is(scalar pop_together($pop_export, @workers), 8, 'jobs without a partition are not limited');
};

subtest 'a rate for each tenant' => sub {
	my @workers = map { { session => session() } } 1 .. 5;
	my (%began_before, %done, @too_early, $has_died);
	my $clock = 'select extract(epoch from clock_timestamp())';

	# The one retry is for the dead worker's job, so a release that cost an attempt would make a dead letter.
	$db->value("$make_calls; select queue_set('calls', 'lease', '1 h'), queue_set('calls', 'retry_limit', '1')");
	$node->wait_until(
		sub {
			my $before = $db->value($clock);
			my @started = pop_together($pop_call, @workers);
			my $after = $db->value($clock);

			# A pop lies between the two readings of the clock, so a slow machine only widens the measured gap.
			foreach my $worker (@started)
			{
				my (undef, $tenant, $number) = @{ $worker->{job} };

				push @too_early, "$tenant $number" if $after - ($began_before{$tenant} // 0) < 2;
				$began_before{$tenant} = $before;
				if ($tenant eq 'bob' && !$has_died++) { end_lease(kill_worker($worker)) }
				else                                  { $done{$tenant} .= (finish($worker))[1] }
			}
			return !$db->value(q{select depth from qlog_stat_queues where queue = 'calls'});
		},
		'all calls');
	is("@too_early", '', "no job starts within two seconds of its tenant's last, not even the dead worker's");
	is_deeply(\%done, { ann => 123, bob => 123, cy => 123 }, "each tenant's jobs are done once, in order");
	cmp_ok($db->value(q{select popped from qlog_stat_queues where queue = 'calls'}), '<=', 30, 'an early job is not popped again and again');

	$db->value(q{update turn set next_at = now() + '1 h' where tenant = 'ann'});
	$db->value(q{select queue_push('calls', '4', 'ann'), queue_push('calls', '1', 'dan')});
	is(join(' ', map { finish($_) } map { pop_together($pop_call, $_) } @workers), 'dan 1', 'a tenant that waits holds up no other');
};

subtest 'the rate in a runner' => sub {
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');
	local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";

	$db->value(q{delete from qlog_messages where queue = 'calls'});
	my $start = $db->value(q{select now(), count(queue_push('calls', to_json(n), 'eve')) from generate_series(1, 2) n});
	$runner = IPC::Run::start([ 'python3', '-c', (page_blocks($page, 'python'))[0]{code} ], '<', \undef, '>', \my $printed);
	$node->wait_until(sub { $runner->pump_nb; $printed =~ /eve 2\n/ }, 'both calls');
	is($printed, "eve 1\neve 2\n", 'both jobs run once');
	is($db->value("select next_at >= timestamptz '$start' + '4 s' from turn where tenant = 'eve'"), 't', 'in two turns');
	$runner->kill_kill(grace => 1);
	undef $runner;
};
$node->stop;

done_testing();
