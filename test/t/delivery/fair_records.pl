# A queue with fair_partitions stores batches in short records, so that its pops read little more than they deliver.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my ($tenants, $each) = (10, 200);
my $fair = '{"fair_partitions": true, "partition_concurrency": 1000, "compression_level": 0}';
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.buffers = 1MB', 'qlog.index_memory = 256kB' ]);

$node->sql(q{
	create function bytes_read() returns bigint language sql
		return substring(pg_read_file('/proc/self/io') from 'rchar: (\d+)')::bigint;
	create function job(tenant text, n bigint) returns text language sql
		return '"' || repeat(md5(tenant || '.' || n), 9) || '"';
	create function jobs(tenant text, size int) returns text[] language sql
		return array(select job(tenant, n) from generate_series(1, size) n)});

# Returns SQL in which each tenant pushes one batch, in a transaction of its own.
sub batches
{
	my ($queue, $size, $more) = @_;

	return join '',
	  map {"select count(*) from queue_push_batch('$queue', jobs('$_', $size), array_fill('$_'::text, array[$size]) $more);"} 1 .. $tenants;
}

# Returns the bytes that a pop reads for each message, if it takes one of each tenant.
sub bytes_for_a_message
{
	my ($queue) = @_;
	my $session = QlogWire->to($node);
	my $pop = "select count(*) from queue_pop('$queue', $tenants, per_partition => 1, auto_ack => true)";

	# The first calls read the catalog.
	$session->value($_) foreach $pop, 'select bytes_read()';
	my $before = $session->value('select bytes_read()');
	my $count = $session->value($pop);
	return ($session->value('select bytes_read()') - $before) / $count;
}

# Returns the number of the queue's messages, and of those that have the right payload for their place.
sub intact
{
	return $node->sql(qq{
		select count(*), count(*) filter (where payload::text = job(partition, n))
		from (select *, row_number() over (partition by partition order by position) n from qlog_messages where queue = '$_[0]') m});
}

$node->sql("select queue_create(name, '$fair') from unnest(array['pushed', 'delayed', 'large']) name");
$node->sql("select queue_create('plain', '$fair'::jsonb - 'fair_partitions')");
$node->sql(batches('pushed', $each, '') . batches('plain', $each, '') . batches('delayed', $each, q{, delay => '1 s'}));
$node->poll_sql(q{select delayed = 0 from qlog_stat_queues where queue = 'delayed'});

cmp_ok(bytes_for_a_message('pushed'), '<', 12_000, 'a pop from a fair queue reads a short record for each message');
cmp_ok(bytes_for_a_message('delayed'), '<', 12_000, 'delayed messages get short records when they fall due');
cmp_ok(bytes_for_a_message('plain'), '>', 60_000, 'a queue without the option keeps its long records');
foreach my $limit (qw(max_bytes retention_bytes))
{
	$node->sql("select queue_create('$limit', '$fair'), queue_set('$limit', '$limit', '1 GB');" . batches($limit, $each, ''));
	cmp_ok(bytes_for_a_message($limit), '>', 60_000, "a fair queue with $limit keeps its long records, which compress better");
}

# Returns the number of entries for a transaction of 20 MB. Each may need a sync.
sub entries_of_load
{
	my ($queue) = @_;
	my $before = $node->sql('select entries from qlog_stat_log');

	$node->sql("select count(queue_push('$queue', to_json(repeat('x', 1000)))) from generate_series(1, 20000)");
	return $node->sql('select entries from qlog_stat_log') - $before;
}

# The background workers may add a few entries.
cmp_ok(entries_of_load('pushed'), '<', entries_of_load('plain') + 10, 'short records do not split a large transaction further');

$node->sql("select queue_create('small', '$fair');" . batches('small', $each, ''));
$node->sql('begin;' . batches('large', 4000, '') . 'commit');
$node->kill9_everything;
$node->start;
is(intact('small'), '2000|2000', 'batches of several short records survive a crash');
is(intact('large'), '40000|40000', 'a transaction of 12 MB fits the smallest buffers, and survives a crash');
$node->stop;

done_testing();
