# State memory that delayed messages have had is there for partitions when they are done: as many fit as in a fresh server, and
# qlog_stat_memory tells which kind has what.

use strict;
use warnings;

use QlogNode;
use Test::More;

my @conf = ("qlog.state_memory = '8MB'", 'qlog.debug_sleep = never', "qlog.index_memory = '4MB'");
my $delayed = 40_000;

# A hundred partitions a transaction until there is no room; how many there are.
sub fill
{
	my ($node) = @_;

	is($node->sqlstate(q{do $$ begin for n in 1 .. 1000 loop
		perform queue_push('fill', '1', 'p' || n || '-' || i) from generate_series(1, 100) i; commit; end loop; end $$}),
		'53200', 'full');
	return $node->sql("select partitions from qlog_queues where queue = 'fill'");
}

# A figure over the kinds of objects that share the setting.
sub memory
{
	my ($node, $what) = @_;

	return $node->sql("select $what from qlog_stat_memory where setting = 'qlog.state_memory'");
}

my $fresh = QlogNode->started('fresh', conf => \@conf);
$fresh->sql("select queue_create('fill')");
my $fits = fill($fresh);
cmp_ok($fits, '>', 1000, "$fits partitions fit in a fresh server");
$fresh->stop;

my $used = QlogNode->started('used', conf => \@conf);
$used->sql("select queue_create('fill'), queue_create('later')");
$used->sql("select count(queue_push('later', '1', deliver_at => now() + interval '20 s' + i * interval '1 us')) from generate_series(1, $delayed) i");
is(memory($used, "max(objects) filter (where kind = 'side_item')"), $delayed, 'the view shows the delayed messages');
cmp_ok(memory($used, "max(pages) filter (where kind = 'side_item')"), '>=', int($delayed * 64 / 65536), 'and their pages');
$used->poll_sql("select ready = $delayed from qlog_stat_queues where queue = 'later'");
$used->poll_sql("select count(*) = 0 from queue_pop('later', 10000, auto_ack => true)");

# An object is freed once a checkpoint has deleted its row.
$used->sql('select qlog_checkpoint()');
is(memory($used, "max(objects) filter (where kind = 'side_item')"), 0, 'no longer when they are done');
my $again = fill($used);
cmp_ok($again, '>=', $fits - 600, "$again partitions fit after $delayed delayed messages");
is(memory($used, "sum(bytes) <= max(limit_bytes) and sum(pages) filter (where kind <> 'row_block') * 65536 <= max(limit_bytes)"), 't', 'all kinds together fit in the setting');

# The two views are not of one moment, and the checkpointer may still be at work.
ok($used->poll_sql("select sum(bytes) = (select state_memory_used from qlog_stat_log) from qlog_stat_memory where setting = 'qlog.state_memory'"),
	'and are what is used');
$used->stop;

done_testing();
