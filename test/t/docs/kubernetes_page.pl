# The queries for Kubernetes, as a member of pg_monitor: that for KEDA in each state of a queue, and those for CloudNativePG.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main');
my ($need) = example_block('kubernetes_workers.yaml')->{code} =~ /^ +query: \|\n(.*)/ms;

page_database($node, 'shop');
$node->safe_psql('shop', 'create extension qlog_jobs schema qlog');
$node->sql('create role watcher in role pg_monitor');

sub as_watcher
{
	my ($sql) = @_;

	return $node->safe_psql('shop', "set role watcher; set search_path = pg_catalog; begin read only; $sql; commit");
}

# ---- KEDA

sub pushes
{
	my ($count, @arguments) = @_;

	return 'select queue_push(' . join(', ', "'mail'", 'to_json(n)', @arguments) . ") from generate_series(1, $count) n";
}

sub pops
{
	my ($count, $lease) = @_;

	return sprintf q{select from queue_pop('mail', %d, lease => '%s')}, $count, $lease // '1 h';
}

my $nack = q{select queue_nack(lease_id) from qlog_leases where queue = 'mail'};
my $snooze = q{select queue_release(lease_id, delay => '1 day') from qlog_leases where queue = 'mail'};
my $conflict = q{select queue_fail(lease_id, sqlstate => '40001') from queue_pop('mail')};
my $finish = q{select from queue_pop('mail', auto_ack => true)};
my @expired = (pushes(100, "ttl => '1 ms'"), 'select pg_sleep(0.01)');
my $two_keys = pushes(100, "partition => 'k' || n % 2");

# A state has its name, the query's result, the queue's options and the statements that lead to it.
my @states = (
	[ 'waiting jobs', 100, '{}', pushes(100) ],
	[ 'running jobs', 5, '{}', pushes(5), pops(5) ],
	[ 'delayed jobs', 0, '{}', pushes(100, "delay => '1 h'") ],
	[ 'due delays', 10, '{}', pushes(10, "delay => '100 ms'") ],
	[ 'later retries', 0, '{"retry_delay": "1 h"}', pushes(10), pops(10), $nack ],
	[ 'due retries', 10, '{"retry_delay": "100 ms"}', pushes(10), pops(10), $nack ],
	[ 'due conflicts', 3, '{}', pushes(3), ($conflict) x 3 ],
	[ 'sleeping jobs', 0, '{}', pushes(10), pops(10), $snooze ],
	[ 'a dead worker', 10, '{}', pushes(10), pops(10, '100 ms') ],
	[ 'dead letters', 0, '{"retry_limit": 0}', pushes(10), pops(10), $nack ],
	[ 'a pause', 0, '{}', pushes(100), q{select queue_pause('mail', 'both')} ],
	[ 'a paused group', 0, '{}', pushes(100), q{select queue_pause('mail', 'pop', consumer_group => '')} ],
	[ 'an open rate limit', 1, '{"rate_limit": 1}', pushes(100) ],
	[ 'a used rate limit', 0, '{"rate_limit": 2, "rate_period": "1 day"}', pushes(100), $finish ],
	[ 'long jobs behind a rate limit', 6, '{}', pushes(100), pops(5), q{select queue_set('mail', 'rate_limit', '1')} ],
	[ 'an open concurrency limit', 3, '{"concurrency_limit": 3}', pushes(100), pops(2) ],
	[ 'a full concurrency limit', 3, '{"concurrency_limit": 3}', pushes(100), pops(3) ],
	[ 'a busy key', 1, '{}', pushes(100, "partition => 'k'"), pops(1) ],
	[ 'a missing queue', 0, '{}', q{select queue_drop('mail')} ],
	[ 'two idle keys', 2, '{}', $two_keys ],
	[ 'two keys after their pops', 2, '{}', $two_keys, pops(1), pops(1) ],
	[ 'two keys with three places each', 6, '{"partition_concurrency": 3}', $two_keys ],

	# The reference says that these count until a worker pops.
	[ 'expired jobs', 100, '{}', @expired ],
	[ 'expired jobs after a pop', 0, '{}', @expired, pops(1) ]);

foreach my $state (@states)
{
	my ($name, undef, $options, @statements) = @$state;
	my $sql = join ";\n", "select queue_create('mail', '$options')", @statements;

	$node->safe_psql('shop', $sql =~ s/'mail'/'$name'/gr);
}
$node->poll_query_until('shop', q{select count(*) = 0 from qlog_leases where queue = 'a dead worker'}) or die 'the lease stays';
foreach my $state (@states)
{
	my ($name, $expected) = @$state;
	my $found;

	# Wait for the timer, which makes jobs due.
	eval { $node->wait_until(sub { ($found = as_watcher($need =~ s/'mail'/'$name'/r)) eq $expected }, $name); 1 } or diag $@;
	is($found, $expected, "with $name, the need for workers is $expected");
}

# ---- CloudNativePG

sub entries_of
{
	my ($file) = @_;

	return slurp_file("$ENV{TEST_INPUTS}/doc/monitoring/$file") =~ /^(qlog_\w+):\n((?:  .*\n)+)/mg;
}

my %entries = entries_of('cloudnativepg.yml');
my %released = entries_of('postgres_exporter.yml');

is_deeply([ sort keys %entries ], [ sort keys %released ], 'CloudNativePG gets each query of postgres_exporter');
unlike(join('', values %entries), qr/^  (?:master|primary):/m, 'CloudNativePG asks the standbys too');
foreach my $name (sort keys %entries)
{
	my ($query, $metrics) = $entries{$name} =~ /^  query: \|\n(.*)^  metrics:\n(.*)/ms;
	my $columns = join ', ', map { qq{"$_"} } $metrics =~ /^ +- (\w+):/mg;
	my $rows = as_watcher("prepare metric as select count(*) from (select $columns from ($query) q) m; execute metric");

	# This server has no standby, handler, schedule or held flow.
	my $is_empty = $name =~ /follower|replication|handler|schedule|flows/;
	is($rows > 0, !$is_empty, "$name can be prepared, and has its columns and rows");
	is($metrics, $released{$name} =~ s/.*^  metrics:\n//msr, "$name has the series of postgres_exporter");
}

my ($predicate) = $entries{qlog_flows} =~ /predicate_query: (.*)/;
is(as_watcher($predicate), 't', 'flows are read if the database has qlog_jobs');
$node->safe_psql('shop', 'drop extension qlog_jobs');
is(as_watcher($predicate), 'f', 'flows are left out without qlog_jobs');
$node->stop;

done_testing();
