# The column runnable of qlog_stat_consumer_groups equals the jobs that run plus those that single pops then get, on random queues.

use strict;
use warnings;

use QlogNode;
use QlogSize;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $db = QlogWire->to($node);

srand($ENV{QLOG_SEED} // 1);

sub chance { return rand() < $_[0] }
sub one_of { return $_[ rand @_ ] }
sub runnable { return $db->value("select runnable from qlog_stat_consumer_groups where queue = '$_[0]' and consumer_group = '$_[1]'") }

# Pops single jobs until none is left, and returns their number. A pop may find nothing while it scans or rouses partitions.
$db->value(q{create function take_all(q text, g text) returns int language plpgsql as $$
	declare n int := 0; misses int := 0;
	begin
		while misses < 3 loop
			perform from queue_pop(q, 1, g, lease => '1000 h');
			if found then n := n + 1; misses := 0; else misses := misses + 1; end if;
		end loop;
		return n;
	end $$});

# A leased job runs, unless it lies behind another one in an ordered partition.
sub running
{
	my ($queue, $group, $options) = @_;
	my ($default, $named) = map { $_ ? 'true' : 'false' } $options->{ordered}, !$options->{partition_concurrency};

	return $db->value("select coalesce(sum(case when case partition when '' then $default else $named end then 1 else n end), 0)
		from (select partition, count(*) n from qlog_messages where queue = '$queue' and consumer_group = '$group' and state = 'leased' group by 1) p");
}

sub compare
{
	my ($queue, $group, $options, $what) = @_;
	my ($counted, $running) = (runnable($queue, $group), running($queue, $group, $options));

	is($counted, $running + $db->value("select take_all('$queue', '$group')"), "$queue: $what");
	is(runnable($queue, $group), running($queue, $group, $options), "$queue: after the pops, only those that run");
	return $counted;
}

sub fill { my ($queue, $jobs, $key) = @_; return $db->value("select count(queue_push('$queue', to_json(n), $key)) from generate_series(1, $jobs) n") }

# The periods are so long that no token arrives during a comparison.
my %values;
foreach my $round (1 .. sized(150, 1000))
{
	my ($queue, $group) = ("q$round", '');
	my %options = (retry_delay => '"1000 h"', retry_delay_max => '"1000 h"');
	my @events;

	$options{ordered} = 'true' if chance(0.3);
	$options{partition_concurrency} = one_of(1, 2, 5) if chance(0.5);
	$options{concurrency_limit} = one_of(1, 4, 15) if chance(0.25);
	@options{qw(rate_limit rate_period)} = (one_of(1, 60, 200), '"1 day"') if chance(0.25);
	@options{qw(partition_rate_limit partition_rate_period)} = (one_of(1, 2), '"1 min"') if chance(0.25);
	$options{fair_partitions} = 'true' if chance(0.2);
	$db->value("select queue_create('$queue', '{" . join(', ', map { qq{"$_": $options{$_}} } sort keys %options) . "}')");
	fill($queue, one_of(0, 3, 12), 'null');
	fill($queue, one_of(0, 2, 9, 30), "'k' || n % " . one_of(1, 3, 7)) foreach 1, 2;
	$db->value("select queue_subscribe('$queue', '" . ($group = 'late') . "', 'oldest')") if chance(0.3);
	foreach (1 .. one_of(0, 1, 3, 6))
	{
		my $answer = one_of('lease_id', 'lease_id', 'queue_ack(lease_id)', 'queue_nack(lease_id)', q{queue_nack(lease_id, null, '0')},
			'queue_release(lease_id)', q{queue_release(lease_id, null, '1 day')}, q{queue_back_off(lease_id, null, '1 day', only_partition => true)},
			chance(0.3) ? q{queue_back_off(lease_id, null, '1 day')} : ());
		my $lease = $db->value("select min(lease_id) from queue_pop('$queue', " . one_of(1, 1, 4) . ", '$group', lease => '1000 h')") // next;

		$db->value("select $answer from (values (${lease}::bigint)) v (lease_id)");
		push @events, $answer =~ /^(\w+)/;
	}
	$db->query("select queue_pause('$queue', partition => 'k0')") if chance(0.15);
	$db->value("select queue_pause('$queue', 'pop'" . one_of('', ", '$group'") . ')') if chance(0.1);
	$values{ compare($queue, $group, \%options, join ', ', (grep { !/^retry|period/ } sort keys %options), @events) } = 1;
}
cmp_ok(keys %values, '>', 15, 'the queues differ');

# More partitions than one hold of the state lock visits, in memory and asleep.
foreach my $sleeps (0, 1)
{
	if ($sleeps)
	{
		$node->append_conf('postgresql.conf', 'qlog.debug_sleep = always');
		$node->restart;
		$db = QlogWire->to($node);
	}
	foreach my $places (0, 2)
	{
		my $queue = "many_${sleeps}_$places";

		$db->value("select queue_create('$queue', '{\"partition_concurrency\": $places}')");
		fill($queue, 3600, '(n % 1200)::text');
		fill($queue, 5, 'null');
		$db->value("select queue_subscribe('$queue', 'late', 'oldest')");
		$db->value('select qlog_checkpoint()') foreach 1 .. 3 * $sleeps;
		is(runnable($queue, 'late'), 5 + 1200 * ($places || 1), "$queue: a group that has never popped");
		is(compare($queue, '', { partition_concurrency => $places }, 'the default group'), 5 + 1200 * ($places || 1), "$queue: each partition counts");
	}
}

$db->value(q{create role stranger; set role stranger});
is($db->value(q{select qlog_stat_runnable('q1', '')}), undef, 'a role without a privilege gets no count');

done_testing();
