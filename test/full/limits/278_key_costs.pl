# Pops with partition_concurrency and per_partition take the same steps with few keys and with many, whether the other keys are
# full or have messages to give. A change of the option holds the state lock only briefly.
#
# QLOG_KEYS sets the larger number of keys (20,000).

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCost;
use QlogNode;
use Test::More;

my $many = $ENV{QLOG_KEYS} || 20_000;
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none', 'qlog.state_memory = ' . (64 + int($many / 500)) . 'MB' ]);
my %steps;

prepare_costs($node);
foreach my $keys (200, $many)
{
	my $queue = "q$keys";

	# Half of the keys are full.
	$node->sql(qq{select queue_create('$queue', '{"partition_concurrency": 2, "lease": "1 h"}');
		do \$\$ begin
			for part in 0 .. $keys / 100 - 1 loop
				perform queue_push('$queue', '1', 'k' || part * 100 + k) from generate_series(1, 100) k, generate_series(1, 3);
				commit;
			end loop;
			perform from generate_series(1, $keys / 100) i, queue_pop('$queue', 100 + 0 * i);
		end \$\$});
	my $cost = cost_of($node, "select count(distinct partition) from queue_pop('$queue', 50, auto_ack => true, per_partition => 1)");

	is($cost->{value}, 50, "$keys keys: a batch has one message of each");
	$steps{$keys} = $cost->{steps};
}
note "steps: $steps{200} with 200 keys, $steps{$many} with $many";

# More keys make the search trees deeper, by an amount that depends on where the workers have left free objects.
# One step for each full key would double the cost.
cmp_ok($steps{$many}, '<', 1.7 * $steps{200}, 'the pop costs about the same');

$node->sql('select qlog_checkpoint()');
$node->lock_holds;
is($node->sql("select queue_set('q$many', 'partition_concurrency', '3') \\gset\nselect count(*) from queue_pop('q$many', partition => 'k1')"),
	1, 'a full key gets the new place at once');
my ($longest) = $node->lock_holds;
note "longest hold: $longest->{steps} steps in $longest->{caller}";
cmp_ok($longest->{steps}, '<', 20_000, 'no hold of the lock has visited all keys');
$node->stop;

done_testing();
