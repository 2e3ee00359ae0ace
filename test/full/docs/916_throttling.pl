# The SQL of doc/howto/order-and-limits.md does what it says. Its recipe for a slow rate holds with concurrent workers, of which one dies.
# Needs: python3-psycopg
#
# Each worker is a session that runs the recipe's own pop. In each round, all idle workers pop at the same time.
# Leases last an hour unless the test ends them, so nothing depends on the speed of the machine.

use strict;
use warnings;

use IPC::Run ();
use List::Util qw(maxstr sum);
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $page = 'doc/howto/order-and-limits.md';
my @recipes = map { example_block($_) } qw(time_windows.sql slow_rate.sql);
my ($batch_by_time, $debounce) = $recipes[0]{code} =~ /(.*)^(SELECT queue_push\('previews'.*)/ms;
my ($make_calls, $pop_call) = $recipes[1]{code} =~ /(.*)^(SELECT .*? FROM pop_in_turn.*)/ms;
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $runner;

END { local $? = $?; $runner->kill_kill(grace => 1) if $runner; }

page_database($node, $_) foreach qw(pasted shop);
page_sql_ok($node, 'pasted', $page, 'app');
block_sql_ok($node, 'pasted', $_, 'app') foreach @recipes, example_block('raise_priority.sql');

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

# Repeats a push of the recipe, with a window of a second in place of five minutes, until it has met three windows.
# Returns the number of pushes in each window, by its end.
sub push_steadily
{
	my ($block) = @_;
	my ($push) = $block =~ s/5 min/1 s/gr =~ /^(SELECT .*?);/ms;
	my %pushes;

	$node->wait_until(
		sub {
			$db->value("begin; $push");
			$pushes{ $db->value(q{select window_end('1 s')}) }++;
			$db->value('commit');
			return keys %pushes == 3;
		},
		'three windows');
	return %pushes;
}

subtest "the limits of the page's queues" => sub {
	my $pasted = QlogWire->to($node, dbname => 'pasted', user => 'app');
	my $push = sub { $pasted->value("select count(queue_push('$_[0]', to_json(n), partition => $_[1])) from generate_series(1, $_[2]) n") };
	my $pop = sub { $pasted->value("select coalesce(string_agg(partition, ' ' order by partition), '') from queue_pop($_[0])") };

	$push->('exports', q{'ann'}, 5);
	is($pop->(q{'exports', 10}), 'ann ann', 'partition_concurrency limits one tenant');
	$push->('exports', q{'tenant ' || n % 10}, 30);
	is($pasted->value(q{select count(*) from queue_pop('exports', 10)}), 3, 'concurrency_limit limits all together');
	is($pop->(q{'exports', 10}), '', 'and then nothing is delivered');

	$push->('syncs', q{case when n <= 3 then 'ann' else 'bob' end}, 4);
	is($pop->(q{'syncs', 10, auto_ack => true}), 'ann bob', 'each tenant has a rate of its own');
	is($pasted->value(q{select partition || ' ' || reason || ' ' || messages from qlog_blocked_partitions where queue = 'syncs'}),
		'ann rate 2', 'and the view says who waits for it');

	$push->('renders', q{'ann'}, 20);
	is($pop->(q{'renders', 5}), 'ann ann ann ann ann', 'a tenant who is alone gets the workers');
	$push->('renders', q{'bob'}, 20);
	is($pop->(q{'renders'}), 'bob', 'a tenant with fewer leases is preferred') foreach 1, 2;
};

subtest 'raising a job' => sub {
	my $pasted = QlogWire->to($node, dbname => 'pasted', user => 'app');
	my $push = sub { $pasted->value("select queue_push('raised', $_[0])") };
	my $raise = sub { $pasted->value("select raise_priority('raised', '$_[0]', $_[1])") };
	my ($running, $plain, $low, $delayed, $named) =
	  map { $push->($_) } q{'1'}, q{'2'}, q{'3', headers => '{"h": 1}', priority => -5}, q{'4', delay => '1 h'}, q{'5', 'ann', priority => -9};

	$pasted->value(q{select queue_pop('raised', lease => '1 h')});
	is(join('', map { $raise->($_, 1) } $running, $low, $delayed, $named), 'fttf', 'a waiting or delayed job without a partition is raised');
	is($pasted->value(qq{select state from qlog_messages where queue = 'raised' and message_id = '$delayed'}), 'delayed', 'the delay stays');
	is($pasted->value(q{select message_id || (headers->>'h') from queue_pop('raised')}), "${low}1", 'and so do the id and the headers');

	$push->(q{'6', dedup_id => 'a'});
	$push->(q{'6', dedup_id => 'a', priority => 2, on_duplicate => 'replace'});
	is($pasted->value(q{select string_agg(payload::text, ' ') from generate_series(1, 9) n, queue_pop('raised', least(n, 1))}), '6 2 5',
		'a replacement raises a job too');

	$push->(q{'7'});
	$push->($_) foreach q{'8', 'bob'}, q{'9', 'bob', priority => 1};
	is($pasted->value(q{select payload from queue_pop('raised')}), 8, 'and so does an urgent job behind it');
};

subtest 'windows of time' => sub {
	$db->value($batch_by_time =~ s/^SELECT.*//msr);
	is($db->value(q{select window_end('1 h') = date_trunc('hour', now(), 'UTC') + '1 h'}), 't', 'all pushes of a window are due at its end');

	my %pushes = push_steadily($batch_by_time);
	my $clicks = 3 * sum values %pushes;
	$node->wait_until(sub { $db->value(q{select ready from qlog_stat_queues where queue = 'clicks'}) == $clicks }, 'the last window');
	is($db->value("select now() >= '${\ maxstr keys %pushes}'"), 't', 'the clicks wait for the end of their window');

	push_steadily($debounce);
	is($db->value(q{select count(*) from qlog_messages where queue = 'previews'}), 3, 'steady pushes leave one job for each window');
	is($db->value(q{select count(*) from qlog_messages where queue = 'previews' and visible_at > window_end('1 s')}), 0, 'none waits beyond its window');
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
	$runner = IPC::Run::start([ 'python3', '-c', example_block('slow_rate.py')->{code} ], '<', \undef, '>', \my $printed);
	$node->wait_until(sub { $runner->pump_nb; $printed =~ /eve 2\n/ }, 'both calls');
	is($printed, "eve 1\neve 2\n", 'both jobs run once');
	is($db->value("select next_at >= timestamptz '$start' + '4 s' from turn where tenant = 'eve'"), 't', 'in two turns');
	$runner->kill_kill(grace => 1);
	undef $runner;
};

$node->stop;

done_testing();
