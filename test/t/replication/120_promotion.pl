# What a standby serves, and what its promotion keeps: dedup ids, leases and local queues. The primary has too few workers for guards,
# and the commit log is gone by the time of the promotion.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', 'max_worker_processes = 3');

sub content { return $_[0]->sql("select depth, leased, delayed, dead from qlog_stat_queues where queue = '$_[1]'") }

sub fill
{
	my ($queue) = @_;

	return $x->sql(qq{select queue_push('$queue', g::text, dedup_id => g::text) from generate_series(1, 3) g;
		select queue_push('$queue', '4', delay => '1 h'); select queue_reject(lease_id) from queue_pop('$queue');
		select queue_pop('$queue', lease => '1 h')});
}

$x->sql(q{select queue_create('local', '{"replication": "none"}'), queue_create('later'), queue_create('d')});
fill($_) foreach 'local', 'later';
my $y = QlogLine::standby('y', $x);
is(content($y, 'later'), content($x, 'later'), 'a standby counts as its primary does');
is(content($y, 'local'), '0|0|0|0', 'a queue that does not travel is there, and empty');
$x->sql(q{select queue_set('later', 'replication', 'none');
	begin; select queue_create('new', '{"replication": "none"}'), queue_push('new', '1'), queue_push('new', '1', 'p'),
		queue_push('local', '1', 'p'), queue_push('q', '1'); insert into t values (1); commit});
QlogLine::same($y, $x, 'after a transaction with queues of both kinds');
is(content($y, $_), '0|0|0|0', "queue $_ is empty too") foreach 'later', 'new', 'local';
QlogLine::agree($y, 'the rest of that transaction has travelled');

is($y->sqlstate("select count(*) from $_"), undef, "$_ answers on a standby")
  foreach split /\n/, $x->sql("select viewname from pg_views where viewname ~ '^qlog_' order by 1");
is($y->sql("select count(*) > 0 from qlog_metrics where labels->>'queue' = 'q'"), 't', 'with metrics of queues');
is($y->sqlstate("select $_"), '25006', "$_ is refused") foreach "queue_push('q', '1')", "queue_pop('q')", 'queue_ack(1)', "queue_purge('q')", 'qlog_repair(null)';
is($y->sqlstate("call queue_wait('q', '1 s')"), '25006', 'and so is waiting');

# Many answers are logged in parts ahead of the seek, but their decisions are logged after it.
$x->sql(q{select queue_create('big'); select count(queue_push('big', '1')) from generate_series(1, 4500);
	begin; select queue_ack(min(lease_id)) from queue_pop('big', 4000); select queue_reject(min(lease_id)) from queue_pop('big', 400);
	select queue_seek('big', '', to_position => 0); commit});
QlogLine::same($y, $x, 'after many answers and a seek');
is(content($y, 'big'), '4500|0|0|400', 'the seek has followed the answers');

# Each id is pushed once before and once after a restart of the standby.
foreach my $round (1, 2)
{
	$x->sql(qq{select queue_push('d', to_json(repeat('x', 5000)), dedup_id => 'plain$round');
		select queue_push('d', '1', dedup_id => 'waiting$round', delay => '1 h'), queue_push('d', '1', dedup_id => 'moved$round', delay => '1 ms');
		select queue_push('d', '1', dedup_id => 'cancelled$round') as a, queue_push('d', '1', dedup_id => 'withdrawn$round', delay => '1 h') as b \\gset
		select queue_cancel('d', :'a'), queue_cancel('d', :'b')});
	$x->poll_sql("select delayed = $round from qlog_stat_queues where queue = 'd'");
	QlogLine::same($y, $x, "dedup round $round");
	$y->restart if $round == 1;
}
my $lease = $x->sql("select lease_id from queue_pop('o', lease => '1 h')");
QlogLine::joint($x, 2 .. 5);
QlogLine::same($y, $x, 'before the failover');

# As after VACUUM has frozen everything, the commit log knows none of these transactions.
$x->sql('vacuum freeze; checkpoint');
QlogLine::replayed($y, $x);
$y->sql('checkpoint');
$y->stop;
QlogNode::patch($y->data_dir . '/pg_xact/0000', 0, "\0" x 8192);
$y->start;

my $cut_off = $x->stop_at('after-wal-insert', "begin; insert into t values (6); select queue_push('d', '1', dedup_id => 'aborted1'); commit");
$x->sql('insert into done values (0)');
QlogLine::replayed($y, $x);
$x->kill9_everything;
$cut_off->finish;
$y->promote;
QlogLine::agree($y, 'promoted without the old commit log');
is($y->sql("select queue_ack($lease)"), 1, 'a lease of the old primary can be answered');
foreach my $id (map { ("${_}1", "${_}2") } qw(plain waiting moved cancelled withdrawn aborted))
{
	$y->sql(qq{select queue_push('d', '"new"', dedup_id => '$id')});
}
is($y->sql(q{select string_agg(dedup_id, ' ') from queue_peek('d', batch => 100) where payload::text = '"new"'}),
	'cancelled1 cancelled2 withdrawn1 withdrawn2 aborted1 aborted2', 'only the dedup ids of undone messages are free');
$y->kill9_everything;
$y->start;
$y->sql("select queue_push('local', '1', dedup_id => '1')");
is(content($y, 'local'), '1|0|0|0', 'a local queue stays emptied over a crash, dedup ids included');

done_testing();
