# A scan of qlog_messages stops at its LIMIT, needs little memory, misses nothing that moves, and works on a standby.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('main', "qlog.segment_size = '4MB'");

$node->sql(
	q{select queue_subscribe('q', 'other');
	create function bytes_read() returns bigint language sql as $$ select substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint $$;
	select count(queue_push('q', to_json(md5(n::text) || md5('a' || n)))) from generate_series(1, 100000) n;
	select count(queue_push('q', n::text, 'k' || n % 100)) from generate_series(1, 4000) n;
	select count(queue_push('q', n::text, 'k' || n % 100, delay => '1 h')) from generate_series(1, 4000) n;
	select queue_reject(min(lease_id)) from queue_pop('q', 500, partition => '');
	select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('q', 300, partition => '');
	select count(*) from queue_pop('q', 200, partition => '', lease => '1 h')});
my $states = "select string_agg(state || ' ' || n, ', ' order by state) from (select state, count(*) n from qlog_messages where queue = 'q' group by 1) s";
my $expected = 'dead 500, delayed 8000, leased 200, ready 207000, retrying 300';
is($node->sql($states), $expected, 'all states are counted');

# A scan of everything reads more than 5 MB.
my $session = QlogWire->to($node);
foreach my $case (
	[ "state = 'ready' limit 10", 10 ], [ "partition = 'k7'", 160 ], [ "state = 'leased'", 200 ], [ "state = 'dead'", 500 ],
	[ "partition = '' and position between 70000 and 70009", 20 ], [ "consumer_group = 'none'", 0 ], [ "true limit 1", 1 ])
{
	my ($condition, $rows) = @$case;
	my $query = "select count(*) from (select payload from qlog_messages where queue = 'q' and $condition) m";

	$session->value($query);
	my $before = $session->value('select bytes_read()');
	is($session->value($query), $rows, "$condition: $rows rows");
	cmp_ok($session->value('select bytes_read()') - $before, '<', 300_000, "$condition: reads little");
}

my $memory = "select sum(total_bytes) from pg_backend_memory_contexts where name like 'qlog table%' or name in ('ExecutorState', 'ExprContext')";
$session->query("begin; set local work_mem = 256; declare c cursor for select * from qlog_messages where queue = 'q'");
foreach my $step (1 .. 3)
{
	$session->query('move 71990 in c');
	cmp_ok($session->value($memory), '<', 2**20, "a cursor needs less than 1 MB after step $step");
}
$session->query('commit');

# The temporary files of a scan outlive a savepoint, and end with the scan in whichever way that ends.
my $files = 'select count(*) from pg_ls_tmpdir()';
foreach my $end ('close c', 'commit', 'rollback', 'select 1 / 0', 'rollback to before')
{
	$session->value("begin; set local work_mem = 64; savepoint before; declare c cursor for select 1 from qlog_messages where queue = 'q'");
	$session->value('savepoint within; move 5000 in c; rollback to within; release within; move 5000 in c');
	is($node->sql($files), 1, 'the cursor has a file');
	$session->query($end);
	is($node->sql($files), 0, "which is gone after: $end");
	$session->query('rollback');
}

# Partitions that have left memory are read too.
$node->sleep_mode('always');
$node->sql("select count(queue_push('asleep', n::text, 'k' || n)) from generate_series(1, 100) n");
$node->poll_sql("select objects >= 100 from qlog_checkpoint(), qlog_stat_memory where kind = 'sleeping_partition'");
is($node->sql("select count(*), sum(payload::text::int) from qlog_messages where queue = 'asleep' and partition = 'k' || payload"), '100|5050', 'sleepers are read');
$node->sleep_mode('never');

# Delayed messages fall due while they are read. Each is seen exactly once.
$node->sql("create table moving as select queue_push('moving', n::text, delay => n * interval '3 ms') id from generate_series(1, 500) n");
my (%counts, %found);
do
{
	$counts{ $session->value("select count(*) || ' rows of ' || count(distinct message_id) from qlog_messages where queue = 'moving'") }++;
	$found{ $session->value("select count(*) from moving where 1 = (select count(*) from qlog_messages where queue = 'moving' and message_id = id)") }++;
} while ($session->value("select delayed from qlog_stat_queues where queue = 'moving'") > 0);
is(join(', ', sort keys %counts), '500 rows of 500', 'every scan has each message that falls due once');
is(join(', ', sort keys %found), 500, 'and so has every search by id');

# A queue may go while a cursor is open.
$session->query("begin; declare c cursor for select * from qlog_messages where queue = 'moving'; move 10 in c");
$node->sql("select queue_drop('moving')");
is($session->query('move all in c')->{error}, 40001, 'a dropped queue fails its scan');
$session->close;

my $standby = QlogLine::standby('standby', $node);
my $id = $node->sql("select queue_push('o', '\"new\"')");
$standby->poll_sql("select count(*) = 21 from qlog_messages where queue = 'o'");
is($standby->sql($states), $expected, 'a standby shows the same');
is($standby->sql("select payload from qlog_messages where message_id = '$id'"), '"new"', 'and finds a message by its id');

done_testing();
