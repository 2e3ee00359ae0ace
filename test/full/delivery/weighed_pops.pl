# A pop takes exactly the messages that fit into max_bytes, whether the memory index knows their sizes or they must be read.

use strict;
use warnings;

use List::Util qw(sum0);
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.segment_size = 1MB', 'qlog.disk_reserve = 0' ]);
my @sizes;

srand($ENV{QLOG_SEED} // 1);
$node->sql(q{select queue_create('q', '{"ordered": true}'), queue_create('empty'); select from queue_pop('empty')});

# The payloads compress to almost nothing. Their sizes lie near powers of two, at which the bounds of the index change.
sub push_some
{
	my @transactions = map { [ map { 2**(7 + int rand 10) - int rand 60 } 0 .. rand 3 ] } 1 .. 200;
	my $push = q{select queue_push('q', payload_bytes => repeat('x', size)::bytea) from unnest(array[%s]) size;};

	$node->sql(join "\n", map { sprintf $push, join ', ', @$_ } @transactions);
	push @sizes, map {@$_} @transactions;
	return;
}

# After a start, the index does not know the unpacked sizes of the earlier records.
push_some();
$node->restart;
push_some();

my (@pops, @expected);
while (@sizes)
{
	my ($batch, $max_bytes) = (1 + int rand 6, int 2**(8 + rand 11));
	my @taken = shift @sizes;

	push @taken, shift @sizes while @sizes && @taken < $batch && sum0(@taken, $sizes[0]) <= $max_bytes;
	push @expected, "@taken|1";
	push @pops, qq{select string_agg(length(payload_bytes)::text, ' '), max(attempt)
		from queue_pop('q', $batch, max_bytes => $max_bytes, auto_ack => true);};
}
is_deeply([ split /\n/, $node->sql("@pops") ], \@expected, 'each batch is as full as its limits allow, and no attempt is lost');

# Deliveries use up the room of the system log.
$node->sql(q{select queue_push('backlog', '1') from generate_series(1, 50000)});
$node->fault('create=ENOSPC, extend=ENOSPC');
is($node->sqlstate(q{do $$ begin for i in 1 .. 50000 loop perform queue_pop('backlog', auto_ack => true); commit; end loop; end $$}),
	'53100', 'on a full disk, a pop that finds a message fails');
is($node->sql("select count(*) from queue_pop('empty', 1000, max_bytes => $_)"), 0, "an empty pop succeeds, with max_bytes $_")
  foreach 1000, 'null';
$node->stop('immediate');

done_testing();
