# 10,000,000 partitions (QLOG_KEYS), each with a waiting message, in the default 256 MB of qlog.state_memory.
# Fewer keys get proportionally less. The full size needs about 15 GB of disk.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;
use Time::HiRes qw(time);

my $keys = $ENV{QLOG_KEYS} || 10_000_000;
my $node = QlogNode->started('keys',
	conf => [ 'qlog.state_memory = ' . int(256 * 1024 * $keys / 10_000_000), "qlog.recovery_wait = '1h'",
		"qlog.retention_naptime = '5s'", 'log_statement = none', 'max_wal_size = 2GB' ]);
my $sample = "generate_series(1, $keys, $keys / 1000) i";

# Checks the answer, and tells the time and the memory that it took.
sub step
{
	my ($what, $sql, $expected) = @_;
	my $began = time;
	my $kb = 0;

	is($node->sql($sql), $expected, $what);
	$kb += (eval { slurp_file("/proc/$_/status") } // '') =~ /RssAnon:\s+(\d+)/ ? $1 : 0 foreach QlogNode::process_tree($node->postmaster_pid);
	diag(sprintf('%s: %.1f s; private memory %d MB, store %d MB, state %d MB, %d asleep',
		$what, time - $began, $kb / 1024, (-s $node->qlog_dir . '/store/data.mdb') / 2**20,
		split /\|/, $node->sql(q{select sum(bytes) / 2^20, sum(objects) filter (where kind = 'sleeping_partition')
			from qlog_stat_memory where setting = 'qlog.state_memory'})));
	return;
}

$node->sql("select queue_create('k')");
step('push to new keys', qq{do \$\$ begin for low in 1 .. $keys by 10000 loop
	perform queue_push('k', i::text, 'key' || i) from generate_series(low, least(low + 9999, $keys)) i; commit; end loop; end \$\$;
	select partitions - 1 from qlog_queues}, $keys);
step('push to old keys', "select count(queue_push('k', (-i)::text, 'key' || i)) from $sample", 1000);

$node->kill9_everything;
$node->start;
step('start after a kill', 'select ready from qlog_stat_queues', $keys + 1000);
step('pop by key', qq{select count(*) from $sample
	where array[i, -i] = array(select payload::text::int from queue_pop('k', 5, partition => 'key' || i, auto_ack => true))}, 1000);
step('pop all the others', q{create table taken(n bigint, total numeric);
	do $$ begin loop
		insert into taken select count(*), sum(payload::text::int) from queue_pop('k', 1000, auto_ack => true, max_partitions => 1000)
			where partition = 'key' || payload::text having count(*) > 0;
		exit when not found; commit; end loop; end $$;} . "select sum(n) + 1000, sum(total) + (select sum(i) from $sample) from taken",
	"$keys|" . $keys / 2 * ($keys + 1));
$node->stop;
done_testing();
