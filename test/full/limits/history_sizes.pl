# The history under bursts, with many queues, and on an idle server.

use strict;
use warnings;

use List::Util qw(sum0);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my $dir = $node->qlog_dir . '/past';

sub filed { return $node->poll_sql('select buffered_bytes = 0 from qlog_stat_traces') }
sub files { return join ' ', map { $_ . ':' . (stat)[7] } glob "$dir/*" }
sub fill { my ($queue, $n) = @_; return $node->sql("select count(*) from queue_push_batch('$queue', array_fill('1'::text, array[$n]))") }

sub counts
{
	my ($queue, $outcome) = @_;

	filed();
	return $node->sql("select count(*), count(distinct message_id), (select dropped from qlog_stat_traces) from queue_history('$queue', outcomes => '{$outcome}')");
}

fill('batches', 100_000);
$node->sql(q{do $$ begin for i in 1 .. 1000 loop perform queue_ack(min(lease_id)) from queue_pop('batches', 100); commit; end loop; end $$});
is(counts('batches', 'acked'), '100000|100000|0', '100,000 acks in batches lose no row');

# Another session answers, and the shared cache has only a part of the ids.
fill('leased', 100_000);
my @leases = map { $node->sql(q{select min(lease_id) from queue_pop('leased', 10000, lease => '1 h')}) } 1 .. 10;
$node->sql('select queue_ack(id) from unnest(array[' . join(', ', @leases[ 0 .. 4 ]) . ']) id');
$node->advance_clock('2 h')->run_duty('timer');
is(counts('leased', 'acked'), '50000|50000|0', 'nor do acks of messages whose ids are not at hand');
is(counts('leased', 'lease expired'), '50000|50000|0', 'or their expired leases');

$node->sql(q{select queue_create('traced', '{"trace_every": 1}')});
fill('traced', 50_000);
filed();
is($node->sql(q{select count(*), (select dropped from qlog_stat_traces) from queue_traces('traced', batch => 100000)}), '50000|0', '50,000 traced pushes lose no event');

$node->run_duty('sweeper');
my $before = files();
$node->advance_clock('6 h')->run_duty('sweeper') foreach 1 .. 4;
is(files(), $before, 'an idle day writes nothing');

# Each round has 2,500 new queues, and half of them go again.
$node->sql(q{alter system set qlog.history_max_size = '1MB'; select pg_reload_conf()});
foreach my $round (1 .. 4)
{
	$node->sql(qq{do \$\$ begin for i in 1 .. 25 loop
		perform queue_create('q$round ' || i || ' ' || k) from generate_series(1, 100) k; commit;
		perform queue_push('q$round ' || i || ' ' || k, '1') from generate_series(1, 100) k; commit;
		perform queue_nack(lease_id, reason => 'error ' || k) from generate_series(1, 100) k, queue_pop('q$round ' || i || ' ' || k); commit;
		perform queue_drop('q$round ' || i || ' ' || k) from generate_series(1, 50) k; commit;
	end loop; end \$\$});
	filed();
	cmp_ok(sum0(map { -s } glob "$dir/*"), '<=', 1024 * 1024, "round $round stays within qlog.history_max_size");
}
is($node->sql(q{select count(distinct queue), sum(failed) from queue_history_totals() where queue ~ '^q'}), '5000|5000', 'the totals have the queues that are left');

$node->stop;
done_testing();
