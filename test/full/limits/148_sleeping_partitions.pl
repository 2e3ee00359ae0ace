# Partitions that leave shared memory. First there are more keys than fit, on a primary and its standby. Then each
# kind of work meets a few partitions that have been put to sleep.

use strict;
use warnings;

use File::Path qw(rmtree);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $keys = 20_000;    # about 8,000 fit
my $asleep = "(select objects from qlog_stat_memory where kind = 'sleeping_partition')";
my $node = QlogNode->new('primary');

$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', "qlog.state_memory = 4MB\nqlog.segment_size = 1MB\nqlog.reclaim_naptime = 1h\nwal_keep_size = 256MB");
$node->start;
$node->sql(q{create extension qlog; select queue_create('k');
	create procedure fill(q text, keys int, sign int) language plpgsql as $$ begin for low in 1 .. keys by 1000 loop
		perform queue_push(q, (sign * i)::text, 'key' || i) from generate_series(low, least(low + 999, keys)) i; commit; end loop; end $$;
	create procedure drain(q text, g text, inout n bigint = 0, inout total bigint = 0) language plpgsql as $$ declare r record; begin loop
		select count(*), sum(payload::text::int) into r from queue_pop(q, 500, g, auto_ack => true, max_partitions => 500)
			where partition = 'key' || abs(payload::text::int);
		exit when r.count = 0; n = n + r.count; total = total + r.sum; commit; end loop; end $$});
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

$node->sql("call fill('k', 1000, 1); select qlog_checkpoint(); select qlog_checkpoint(true)");
is($node->sql("select $asleep"), 0, 'nothing sleeps while there is room');
$node->lock_holds;
$node->sql("call fill('k', $keys, -1); select queue_push('k', '7', 'key7', dedup_id => 'd')");
is($node->sql("select partitions - 1, $asleep > $keys / 2 from qlog_queues"), "$keys|t", 'more keys than fit, and none twice');

my $state = "select digest, ready from qlog_state_digest('k'), qlog_stat_queues";
my $before = $node->sql($state);
like($before, qr/\|21001$/, 'the sleepers count as ready');
my ($hold) = grep { $_->{caller} =~ /sleepers_lock/ } $node->lock_holds;
cmp_ok($hold->{steps}, '<', 30_000, 'evicting and rousing take short holds');
$node->wait_for_catchup($standby);
ok($standby->poll_sql($state, $before), 'a standby with the same memory has the same state');
ok(!$standby->log_contains('state_memory'), '... and has never lacked memory');
$standby->promote;
$standby->sql("select queue_push('k', '7', 'key7', dedup_id => 'd')");
is($standby->sql("call drain('k', '')"), '21001|' . (500 * 1001 + 7 - $keys / 2 * ($keys + 1)), 'after its promotion it delivers each message once');
$standby->stop;

$node->kill9_everything;
$node->start;
is($node->sql($state), $before, 'the state after a crash');
$node->stop;
rmtree($node->qlog_dir . '/store');
$node->start;
is($node->sql($state), $before, 'and after replaying more partitions than fit, from the snapshot');
is($node->sql("select string_agg(payload::text, ' ') from queue_pop('k', 9, partition => 'key7', auto_ack => true)"), '7 -7 7', 'a pop by key');
is($node->sqlstate("select count(queue_push('k', '0', 'key' || i)) from generate_series(1, $keys) i"), '53200', 'one transaction must still fit');
$node->sql("select queue_drop('k')");
ok($node->poll_sql("select sum(objects) from qlog_stat_memory where kind ~ 'sleep|partition|cursor|name'", 0), 'a drop frees everything');

# Runs SQL after all named partitions have gone to sleep.
sub asleep
{
	my ($sql) = @_;

	$node->poll_sql("select 1 where qlog_checkpoint() < 0; select $asleep = sum(partitions - 1) from qlog_queues");
	return $node->sql($sql);
}

$node->sleep_mode('always');
$node->sql(q{select queue_create('q', '{"replication": "none"}'); call fill('q', 300, 1)});
is(asleep("select count(*), sum(ready) from qlog_stat_partitions"), '301|300', 'the view of partitions');
is(asleep("select count(*) from queue_peek('q', batch => 1000)"), 300, 'peek');
is(asleep("select count(*) from qlog_verify('q')"), 0, 'verify');
asleep("select queue_subscribe('q', 'old', 'oldest'), queue_subscribe('q', 'new')");
asleep("select queue_set('q', 'replication', 'wal')");
is(asleep("call drain('q', 'old')"), '300|45150', 'a new group, in a replaced queue');
asleep("select queue_seek('q', 'old', to_time => '2000-01-01')");
is(asleep("call drain('q', 'old')"), '300|45150', 'a seek of a group');
asleep("select queue_seek('q', 'old', 'key9', 0)");
is(asleep("call drain('q', 'old')"), '1|9', 'a seek in one partition');
is(asleep("select queue_purge('q', 'key1')"), 1, 'a purge of one partition');
my $id = asleep("select queue_push('q', '2', 'key2')");
is(asleep("select queue_cancel('q', '$id')"), 't', 'a cancel');
$node->sql("begin; select queue_push('q', '-3', 'key3'); select qlog_checkpoint(); commit");
is(asleep("call drain('q', 'new')"), '1|-3', 'a partition sleeps between a push and its commit');

# The stopped session has read rows that are outdated when it goes on.
asleep('');
my $slow = $node->stop_at('rouse-after-read', "select queue_push('q', '-4', 'key4')");
$node->sql("select queue_push('q', '4', 'key4')");
asleep('');
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$slow->finish;
is(asleep("select string_agg(payload::text, ' ') from queue_peek('q', 'key4')"), '4 4 -4', 'outdated rows are not installed');

unlink $node->data_dir . '/pgsql_tmp.qlog_go_on';
asleep('');
$node->sleep_mode('never');
$slow = $node->stop_at('commit-event-before-append', "select queue_push('q', '6', 'key6')");
$node->sleep_mode('always');
is($node->sql("select 1 where qlog_checkpoint() + qlog_checkpoint() < 0; select $asleep"), 299, 'a credit keeps its partition resident');
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$slow->finish;

$node->sql("select count(queue_push('q', '0')) from generate_series(1, 1000)");
is(asleep("select count(distinct partition) from generate_series(1, 700) i, queue_pop('q', 1 + 0 * i, auto_ack => true)"),
	300, 'a busy partition does not starve the sleepers');
$node->sql("call fill('q', 300, 1)");
asleep("select queue_purge('q'); select queue_push('q', '5', 'key5')");
$node->restart;
is(asleep("call drain('q', '')"), '1|5', 'a purge of the queue');

$node->sql("call fill('q', 300, 1); call drain('q', ''); select queue_unsubscribe('q', 'new', force => true)");
$node->sql("alter system set qlog.retention_naptime = 50; select pg_reload_conf()");
my $kept = "select count(*) from queue_peek('q', from_time => '2000-01-01', batch => 1000)";
is(asleep($kept), 301, 'retention keeps the messages that a group has not finished');
asleep("select queue_unsubscribe('q', 'old', force => true)");
ok($node->poll_sql($kept, 0), '... and removes them with the group');
$node->sql("call fill('q', 300, 1)");
asleep("select queue_set('q', 'retention', '1 s'), queue_set('q', 'partition_idle', '1 s'), queue_set('q', 'dedup_window', '0')");
ok($node->poll_sql('select partitions from qlog_queues', 1), 'old messages and idle partitions are removed');

# Each file holds messages of the kept partition or of the purged one.
$node->sql(q{select queue_create('f', '{"compression_level": 0}')});
$node->sql(join '', map { "select queue_push('f', to_json(repeat('x', 400000))::text, '$_');" } qw(a b b b b b b a a a a));
$node->sql("select from queue_pop('f', partition => 'a', auto_ack => true); select queue_purge('f', 'b')");
asleep("alter system set qlog.reclaim_naptime = 50; select pg_reload_conf()");
ok($node->poll_sql("select count(*) <= 3 from qlog_files where queue = 'f' and records > 0"), 'reclaim deletes the files that no sleeper needs');
is(asleep("select count(payload) from queue_peek('f')"), 4, '... and keeps the others');

# Damage to a sleeper's rows is an error. It must not look as if the partition did not exist.
$node->sql("select queue_push('f', '1', 'needle')");
asleep('');
my $file = $node->qlog_dir . '/store/data.mdb';
$node->freeze('qlog checkpointer');    # a checkpoint would move the rows to other pages
my $bytes = slurp_file($file);
QlogNode::patch($file, pos($bytes) - 1, 'a') while $bytes =~ /needle/g;
is($node->sqlstate("select queue_push('f', '2', 'needle')"), 'XX001', 'a damaged row is reported');
$node->thaw;
$node->stop;

# Many small queues have more partitions than fit. The views must still show the age of each backlog.
my $queues = 300;    # with 60 keys each, of which about 7,000 fit
$node = QlogNode->started('small_queues', conf => [ 'qlog.state_memory = 4MB', 'qlog.shards = 2' ]);

$node->sql(q{create procedure fill(queues int) language plpgsql as $$ begin for q in 1 .. queues loop
	perform queue_push('q' || q, '1', 'key' || i) from generate_series(1, 60) i; commit; end loop; end $$});
$node->sql("select count(queue_create('q' || q)) from generate_series(1, $queues) q");
$node->sql("call fill($queues); select qlog_checkpoint(); select qlog_checkpoint()");
cmp_ok($node->sql("select $asleep"), '>', $queues * 30, 'most partitions sleep');
is($node->sql('select count(oldest_ready_age) from qlog_stat_queues'), $queues, 'each queue has an age');
is($node->sql('select count(oldest_unacked_age) from qlog_stat_consumer_groups'), $queues, 'and each group');

$node->sql('create database other');
$node->safe_psql('other', 'create extension qlog');
$node->restart;
$before = $node->sql("select $asleep");
$node->safe_psql('other', 'select from qlog_stat_queues');
is($node->sql("select $asleep"), $before, 'a view in another database rouses nothing');
$node->stop;
done_testing();
