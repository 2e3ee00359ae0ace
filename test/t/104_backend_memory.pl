# A transaction keeps one operation in memory for each change of partition. Two settings bound that list.
# Pushes that alternate between a few partitions share their operations.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'", "qlog.index_memory = '1MB'" ]);

# The list keeps its size after the error. It grows by doubling, so up to half of its bytes were never touched.
$node->sql(q{select queue_create('q');
	create function push_until_refused(partitions int, out state text, out bytes int8) language plpgsql as $$
	begin
		perform queue_push('q', '1', 'p' || i % partitions) from generate_series(1, 100000) i;
	exception when others then
		select sqlstate, total_bytes into state, bytes from pg_backend_memory_contexts where name = 'qlog transaction';
	end $$});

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

my ($state, $bytes) = split /\|/, $node->sql(q{set qlog.max_transaction_bytes = '1MB'; select * from push_until_refused(100)});
is($state, '54000', 'pushes to 100 partitions in turns meet qlog.max_transaction_bytes');
ok($bytes > 2**19 && $bytes < 2 * 2**20, "which bounds the list, at $bytes bytes");

($state, $bytes) = split /\|/, $node->sql(q{select * from push_until_refused(100000)});
is($state, '53200', 'pushes to ever new partitions meet qlog.state_memory before the COMMIT');
ok($bytes > 2**20 && $bytes < 4 * 2**20, "which bounds the list, at $bytes bytes");
$node->stop;

done_testing();
