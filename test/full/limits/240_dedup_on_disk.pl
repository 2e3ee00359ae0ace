# More dedup ids than the memory holds: exact answers from the files, over starts, damage, a restore and a promotion.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

# The ring holds 1,638 ids.
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ "qlog.dedup_memory = '1MB'", "qlog.segment_size = '1MB'", "qlog.checkpoint_timeout = '100ms'", 'wal_keep_size = 256MB' ]);
my $standby = QlogLine::standby('standby', $node);
my $dir = $node->qlog_dir . '/dedup';

$node->sql(q{select queue_create(q) from unnest(array['q', 'flood', 'later', 'purged', 'dead']) q;
	create table first (queue text, dedup text, id uuid, primary key (queue, dedup));
	create function push(q text, low int, high int, delay interval default null) returns void language sql as
		$$ insert into first select q, g, queue_push(q, '1', 'p' || g % 3, g::text, delay => delay) from generate_series(low, high) g $$;
	create function known(q text) returns bigint language sql as
		$$ select count(*) from first where queue = q and id = queue_push(q, '2', 'p' || dedup::int % 3, dedup) $$});

# Count, for each queue, the repeated pushes that return the id of the first one.
sub known
{
	my ($server) = @_;
	return $server->sql("begin; select known('q'), known('later'), known('purged'), known('dead'); rollback");
}

sub objects
{
	my ($server, $kind) = @_;
	return $server->sql("select objects from qlog_stat_memory where kind = '$kind'");
}

my $floods = 0;

sub flood
{
	$floods++;
	$node->sql("select count(queue_push('flood', '1', dedup_id => '$floods.' || g)) from generate_series(1, 3000) g");
	return;
}

$node->sql("select push('q', $_ * 500 + 1, $_ * 500 + 500)") foreach 0 .. 5;
$node->sql("select push('q', 3001, 20000)");
ok($node->poll_sql("select sum(objects) from qlog_stat_memory where kind in ('dedup', 'dedup_on_disk')", 20000),
	'one transaction has more ids than the ring and the claims hold');
is(objects($node, 'dedup_claim'), 0, 'no claim is left');
$node->sql("select push('later', 1, 100, '1 day'); select push('later', 101, 200, '300 ms'); select push('purged', 1, 100); select push('dead', 1, 1)");

# A large transaction claims its queue and no other. It fails after some of its ids have reached the files.
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
my $session = $node->stop_at('between-parts', "select push('q', 30001, 50000)");
flood();
is($node->sql("select ready from qlog_stat_queues where queue = 'flood'"), 3000, 'another queue goes on');
$node->sql("select pg_cancel_backend(pid) from pg_stat_activity where query like '%30001%' and pid <> pg_backend_pid()");
append_to_file($go_on, '');
eval { $session->finish };
unlink $go_on;
$node->sql("select push('q', 30001, 30200)");
is($node->sql("select ready from qlog_stat_queues where queue = 'q'"), 20200, 'ids that were rolled back are free');

# A cancel frees an id that is in a file: of a ready message, a delayed one, and a redriven one.
$node->sql("select queue_reject(lease_id) from queue_pop('dead'); select queue_redrive('dead')");
$node->poll_sql("select ready from qlog_stat_queues where queue = 'later'", 100);
flood();
my $some = "(queue, dedup) in (('q', '7'), ('later', '7'), ('later', '107'), ('dead', '1'))";
is($node->sql("select count(*) filter (where queue_cancel(queue, id)) from first where $some"), 4, 'cancelled');
flood();
is($node->sql("select count(*) from first where $some and id <> queue_push(queue, '3', 'p' || dedup::int % 3, dedup)"), 4, 'their ids are free');
$node->sql("update first set id = queue_push(queue, '3', 'p' || dedup::int % 3, dedup) where $some");
$node->sql("select queue_purge('purged')");
flood();

my $all = '20200|200|100|1';
is(known($node), $all, 'all others are known, also after a purge or a move');
$node->sleep_mode('always');
$node->sql('select qlog_checkpoint()');
is(known($node), $all, '... and in sleeping partitions');
$node->sleep_mode('never');

$node->kill9_everything;
$node->start;
is(known($node), $all, 'after a crash');
$node->sql('select qlog_checkpoint()');
$node->restart;
is(known($node), $all, 'after a restart');
cmp_ok(objects($node, 'dedup_on_disk'), '<', 34000, '... which keeps no id twice');

# The running server mends damaged pages and lost files. A start finds a missing file by itself.
sub largest_run { return (sort { -s $b <=> -s $a } glob "$dir/*.qrun")[0] }
$node->stop;
foreach my $run (glob "$dir/*.qrun")
{
	QlogNode::patch($run, $_ * 1024 + 500, 'damage') foreach grep { $_ % 7 == 3 } 0 .. (-s $run) / 1024 - 1;
}
$node->start;
is(known($node), $all, 'damage is mended');
like(slurp_file($node->logfile), qr/Page of dedup ids is damaged/, '... and reported');
$node->sleep_mode('always');
$node->sql('select qlog_checkpoint()');
unlink glob "$dir/*.qrun";
is(known($node), $all, 'all files were lost under the running server');
$node->sleep_mode('never');
$node->stop;
unlink largest_run();
$node->start;
is(known($node), $all, 'a file was missing');

my $restored = QlogLine::standby('restored', $node);
foreach my $copy ($standby, $restored)
{
	QlogLine::replayed($copy, $node);
	ok($copy->wait_until(sub { objects($copy, 'dedup_on_disk') > 30000 }), $copy->name . ' has files of its own');
	$copy->promote;
	is(known($copy), $all, $copy->name . ' knows all after its promotion');
	$copy->stop;
}

# A shorter window and a drop give the disk back, once the messages are finished.
$node->sql("select queue_purge('flood'), queue_purge('later'), queue_purge('dead'), queue_cancel_delayed('later')");
$node->sql("select queue_drop('q'); select queue_set(q, 'dedup_window', '1 ms') from unnest(array['flood', 'later', 'purged', 'dead']) q");
is($node->sql("begin; select known('purged'); rollback"), 0, 'a shorter window counts at once');
$node->wait_until(sub { !largest_run() }, 'the files to go');
ok($node->poll_sql("select sum(objects) from qlog_stat_memory where kind in ('dedup_on_disk', 'dedup_filter')", 0), 'nothing is left');
$node->stop;
done_testing();
