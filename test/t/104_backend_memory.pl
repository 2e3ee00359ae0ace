# A transaction keeps one operation in memory for each change of partition. Two settings bound that list.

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

my ($state, $bytes) = split /\|/, $node->sql(q{set qlog.max_transaction_bytes = '1MB'; select * from push_until_refused(2)});
is($state, '54000', 'pushes to two partitions in turns meet qlog.max_transaction_bytes');
ok($bytes > 2**19 && $bytes < 2 * 2**20, "which bounds the list, at $bytes bytes");

($state, $bytes) = split /\|/, $node->sql(q{select * from push_until_refused(100000)});
is($state, '53200', 'pushes to ever new partitions meet qlog.state_memory before the COMMIT');
ok($bytes > 2**20 && $bytes < 4 * 2**20, "which bounds the list, at $bytes bytes");
$node->stop;

done_testing();
