# A backend keeps the memory of one batch for the next, instead of faulting its pages in again.
# It also reads the records of a batch together.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

plan skip_all => 'needs the allocator of glibc' if system('getconf GNU_LIBC_VERSION >/dev/null') != 0;

my $node = QlogNode->started('main');
my $client = QlogWire->to($node);

# Pops batches of about 100 pages, and returns the backend's minor page faults so far.
sub faults_after_pops
{
	$client->value("select count(*) from queue_pop('q', 100, auto_ack => true)") == 100 || die 'short batch' foreach 1 .. $_[0];
	return (split ' ', slurp_file('/proc/' . $client->pid . '/stat'))[9];
}

$node->sql("select count(queue_push('q', to_json(repeat('x', 4000)))) from generate_series(1, 100);\n" x 25);
my $before = faults_after_pops(5);
my @totals = ($before, map { faults_after_pops(1) } 1 .. 20);

# The median counts, because the backend returns its memory if the machine stalls for a second.
my $faults = (sort { $a <=> $b } map { $totals[$_] - $totals[ $_ - 1 ] } 1 .. 20)[10];

note "$faults page faults per pop";
cmp_ok($faults, '<', 20, 'a pop touches few new pages');

sub reads { return (slurp_file('/proc/' . $client->pid . '/io') =~ /^syscr: (\d+)/m)[0] }

SKIP:
{
	skip 'the kernel does not count reads', 2 unless -r '/proc/self/io';
	my $pop = "select sum(payload::text::int) from queue_pop('q', 100, auto_ack => true)";

	$client->value("select queue_push('q', '0')");
	$client->value($pop);
	$node->sql(join '', 'set synchronous_commit = off;', map { "select queue_push('q', '$_', 'p' || $_ % 5);" } 1 .. 100);
	$before = reads();
	is($client->value($pop), 5050, 'a pop returns 100 records of five interleaved partitions');
	cmp_ok(reads() - $before, '<', 10, 'with few reads');
}
$node->stop;

done_testing();
