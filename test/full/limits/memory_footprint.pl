# A server touches only the shared memory that its work uses, and a session returns the memory of a large job.

use strict;
use warnings;

use List::Util qw(max);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none', 'huge_pages = off', 'jit = off' ]);

# The most shared memory that one of qlog's workers has mapped. They map all of the state that is in use.
sub shared_mb
{
	$node->sql('select qlog_checkpoint()');
	return max(map { (eval { slurp_file("/proc/$_/status") } // '') =~ /RssShmem:\s+(\d+)/ } $node->pids_named(qr/postgres:.*qlog/)) / 1024;
}

$node->sql(q{select queue_create('q'), queue_create('ids')});
cmp_ok(shared_mb(), '<', 20, 'an idle server leaves its tables untouched');

# So many ids do not fit into the ring, so some are on disk.
$node->sql(q{do $$ begin for i in 1 .. 160000 by 1000 loop
	perform queue_push('ids', '1', null, n::text) from generate_series(i, i + 999) n; commit; end loop; end $$});
cmp_ok(shared_mb(), '<', 70, 'the first dedup ids on disk take a small filter');
$node->sql(q{select count(queue_push('ids', '1', null, n::text)) from generate_series(1, 160000, 100) n});
is($node->sql(q{select depth from qlog_stat_queues where queue = 'ids'}), 160_000, 'which lets no duplicate pass');

$node->lock_holds;
$node->sql(q{select count(queue_push('later', '1', n, delay => '1 day')) from generate_series(1, 500) n});
cmp_ok(max(map { $_->{faults} } grep { $_->{caller} =~ /qlog_entry/ } $node->lock_holds), '<', 150, 'the first delays touch their table outside the lock');

my $own_kb = q{select 'kB ' || substring(pg_read_file('/proc/self/status') from 'RssAnon:\s*(\d+)');};
my $pop = q{select length(payload::text), queue_ack(lease_id) from queue_pop('q');};
my $small = "select queue_push('q', '1'); $pop";
my $push = q{select queue_push('q', to_json(repeat('x', 8000000)));};
my %work = (
	'a large job' => "$push $pop",
	'a rollback' => "begin; $push rollback;",
	'a series of large jobs' => "$push $pop $push $pop select pg_sleep(1.1); $small");

foreach my $name (sort keys %work)
{
	my ($before, $after) = $node->sql("$small $own_kb $work{$name} $own_kb") =~ /^kB (\d+)/mg;

	cmp_ok($after - $before, '<', 3000, "a session returns the memory of $name");
}

$node->sql(q{select queue_push_batch('q', array[to_json(repeat('a', 70000))::text, to_json(repeat('b', 80000))::text])});
is($node->sql("$pop $pop"), "70002|1\n80002|1", 'a record is read again after its buffer was freed');

done_testing();
