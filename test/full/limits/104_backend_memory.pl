# The memory of a backend does not grow with the pushes of its transaction: the lists move to temporary files, and stay right there.
# Pushes that alternate between a few partitions share their operations.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main');

# The messages differ in size, and are spilled once. Some have dedup ids, and a savepoint takes others back.
my $push = q{select count(queue_push('turns', jsonb_build_array(i, repeat('x', i % 997)), 'p' || i % 5,
	dedup_id => case when i % 7001 = 0 then i::text end)) from generate_series};
my $list = $node->sql(qq{select queue_create('turns');
	begin; $push(1, 5000) i; savepoint s; $push(1, 3000) i; rollback to s; release s; $push(5001, 35000) i;
	select total_bytes from pg_backend_memory_contexts where name = 'qlog transaction'; commit}) =~ s/.*\n//sr;
cmp_ok($list, '<', 2**20, "35000 pushes to five partitions in turns need a list of $list bytes");
is($node->sql(q{select count(*) from generate_series(0, 4) p, queue_pop('turns', 10000, partition => 'p' || p, auto_ack => true) m,
	lateral (select m.position::int * 5 + (p + 4) % 5 + 1 as i) n where payload::jsonb = jsonb_build_array(i, repeat('x', i % 997))}),
	35000, 'each message is whole and in its place');

is($node->sqlstate(q{set qlog.max_transaction_bytes = '1MB'; select queue_push('turns', '1', 'p' || i % 100) from generate_series(1, 9000) i}),
	'54000', 'the list counts towards qlog.max_transaction_bytes');

# Each message has a partition and a dedup id of its own, and every tenth is delayed.
$node->sql(q{alter database postgres set qlog.transaction_memory = '1MB';
	create function push(q text, low int, high int) returns void language sql as $$
		select count(queue_push(q, i::text, 'p' || i, dedup_id => 'd' || i, delay => case when i % 10 = 0 then interval '1 h' end))
		from generate_series(low, high) i $$;
	create view memory as select sum(total_bytes) from pg_backend_memory_contexts where name in ('qlog transaction', 'qlog staged');
	create view figures as select queue, ready, delayed, deduplicated, q.partitions from qlog_stat_queues join qlog_queues q using (queue)});

# The second half is rolled back and pushed again under other numbers. The last pushes are all duplicates.
foreach my $case ([ 'old', 'commit; begin' ], [ 'new', '' ])
{
	my ($queue, $between) = @$case;
	my $bytes = $node->sql(qq{begin; select from queue_create('$queue'); $between; select from push('$queue', 1, 5000);
		savepoint s; select from push('$queue', 7001, 10000); rollback to s;
		select from push('$queue', 5001, 10000); select from push('$queue', 1, 1000); table memory; commit});

	cmp_ok($bytes, '<', 2 * 2**20, "$queue queue: 10000 partitions take $bytes bytes");
	is($node->sql("select ready, delayed, partitions from figures where queue = '$queue'"), '9000|1000|10001', "$queue queue: each push counts once");
	is($node->sql("select count(*) from generate_series(1, 10) i, queue_pop('$queue', 1000 + i, auto_ack => true) where partition = 'p' || payload"),
		9000, "$queue queue: and is in its partition");
}

# A COMMIT fails halfway. It gives back the claims of all parts.
my $ids = q{select sum(objects) from qlog_stat_memory where kind ilike 'dedup%'};
$node->sql(q{select queue_create('tight', '{"max_bytes": 1}'), queue_create('late')});
is($node->sql($ids), 20004, 'all dedup ids are remembered');
is($node->sqlstate(q{select push('late', 1, 1000), push('tight', 1, 2), push('late', 1001, 3000)}), '53400', 'a part is refused');
is($node->sql("$ids and kind = 'dedup_claim'"), 0, 'and no claim stays');

# A list whose file cannot grow fails only its statement.
my (undef, $out, $err) = $node->psql('postgres', q{\set VERBOSITY sqlstate
	begin; select from push('late', 1, 1000); savepoint s; set temp_file_limit = '300kB'; select from push('late', 1001, 3000);
	rollback to s; select from push('late', 901, 2000); commit; select ready, delayed, deduplicated from figures where queue = 'late'},
	on_error_stop => 0);
is(join(',', $err =~ /ERROR:\s+(\w+)/g) . " $out", '53400 1800|200|100', 'the lists outlive a failed write');
$node->stop;

done_testing();
