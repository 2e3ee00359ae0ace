# 50,000,000 dedup ids (QLOG_DEDUP_IDS) within their window, in the default 64 MB of qlog.dedup_memory. Fewer ids, down to a
# million, get proportionally less. It takes 20 GB of disk. The rates and times are told, and mean something only without assertions:
# TEST_DEBUG=0 test/run long 242_fifty_million_ids

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;
use Time::HiRes qw(time);

my $ids = $ENV{QLOG_DEDUP_IDS} || 50_000_000;
my @conf = ('qlog.dedup_memory = ' . int(64 * 1024 * $ids / 50_000_000), "qlog.recovery_wait = '1h'", 'log_statement = none',
	'qlog.default_replication = none', 'synchronous_commit = off');
my ($full, $empty) = map { QlogNode->started($_, conf => \@conf) } 'full', 'empty';

$_->sql(q{select queue_create('q', '{"dedup_window": "1 day"}');
	create table sample (dedup text, id uuid);
	create procedure fill(prefix text, n int) language plpgsql as $$
	declare
		payloads text[] := array_fill('1'::text, array[1000]);
		pushed uuid;
	begin
		for low in 1 .. n by 1000 loop
			select (array_agg(id))[1] into pushed from queue_push_batch('q', payloads,
				dedup_ids => array(select prefix || g from generate_series(low, low + 999) g)) id;
			commit;
			if prefix = '' then insert into sample values (low, pushed); commit; end if;
		end loop;
	end $$;
	create procedure singly(prefix text, n int) language plpgsql as $$ begin
		for g in 1 .. n loop perform queue_push('q', '1', dedup_id => prefix || g); commit; end loop;
	end $$}) foreach $full, $empty;

sub seconds
{
	my ($work) = @_;
	my $began = time;

	$work->();
	return time - $began;
}

sub all_known
{
	my ($node, $when) = @_;
	my $took = seconds(sub {
		is($node->sql("select count(*) from sample where id = queue_push('q', '2', dedup_id => dedup)"), $ids / 1000, "$when: every 1,000th id is known");
	});

	diag(sprintf('%s: %.0f duplicates a second', $when, $ids / 1000 / $took));
	return;
}

diag(sprintf('pushed in %.0f s', seconds(sub { $full->sql("call fill('', $ids)") })));
is($full->sql('select ready from qlog_stat_queues'), $ids, 'no id was taken for another');
diag($full->sql("select string_agg(kind || ' ' || objects, ', ') from qlog_stat_memory where kind ~ 'dedup'"));
all_known($full, 'at first');
like($full->sql("select detail from qlog_check_setup() where name = 'memory' and status = 'warning'"), qr/dedup_memory/, 'the load of the filter is shown');

# The two servers take turns. The empty one gets a new queue each time.
my $more = 0;
foreach my $case ([ 'fill', $ids / 250 ], [ 'singly', $ids / 2500 ])
{
	my ($call, $n) = @$case;
	my ($with, $without) = (0, 0);

	foreach my $turn (1 .. 10)
	{
		$empty->sql(q{select queue_drop('q'); select queue_create('q', '{"dedup_window": "1 day"}')});
		$without += seconds(sub { $empty->sql("call $call('$call $turn ', $n)") });
		$with += seconds(sub { $full->sql("call $call('$call $turn ', $n)") });
		$more += $n;
	}
	diag(sprintf('%s: %.0f new ids a second, %.0f on the empty server, ratio %.2f', $call, 10 * $n / $with, 10 * $n / $without, $without / $with));
}
is($full->sql('select ready from qlog_stat_queues'), $ids + $more, 'more ids are not refused');

foreach my $node ($empty, $full)
{
	$node->kill9_everything;
	diag(sprintf('%s: start after a kill in %.1f s', $node->name, seconds(sub { $node->start; $node->sql("select queue_push('q', '1')") })));
}
all_known($full, 'after a kill');

sub start_without
{
	my ($what, $pattern) = @_;

	$full->stop;
	unlink glob $full->qlog_dir . "/$pattern";
	diag(sprintf("start $what in %.1f s", seconds(sub { $full->start; $full->sql("select queue_push('q', '1')") })));
	all_known($full, $what);
	return;
}

# What a backup leaves out is all that tells a copy from its original.
start_without('as a copy', 'pgsql_tmp.*');

# These pages are in the sieve and among the cells.
my ($largest) = sort { -s $b <=> -s $a } glob $full->qlog_dir . '/dedup/*.qrun';
QlogNode::patch($largest, $_, 'damage' x 20_000) foreach 0, int((-s $largest) / 2);
all_known($full, 'with a damaged file');
start_without('without the files', 'dedup/*');
$_->stop foreach $full, $empty;
done_testing();
