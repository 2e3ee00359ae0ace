# A replay must reach the state that the primary had, whichever partitions slept there.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('primary', init => { allows_streaming => 1 }, conf => ['wal_keep_size = 256MB']);

$node->sql("select queue_create('q')");
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;

# Returns the digest of the queue, or the error.
sub digest
{
	my ($server) = @_;
	my ($rc, $out, $err) = $server->psql('postgres', "select digest from qlog_state_digest('q')");

	return $rc == 0 ? $out : $err;
}

# A group that starts at a time meets a sleeper that has only a gap. Its start there must be logged.
my $id = $node->sql("select queue_push('q', '1', 'key')");
is($node->sql("select queue_cancel('q', '$id')"), 't', 'the only message of a partition is cancelled');
$node->sleep_mode('always');
$node->poll_sql("select 1 where qlog_checkpoint() < 0; select objects from qlog_stat_memory where kind = 'sleeping_partition'", 1);
$node->sql('select qlog_checkpoint(true)');

my $pop = "select string_agg(payload::text, ' ') from queue_pop('q', 9, 'timed', auto_ack => true)";
$node->sql("select queue_subscribe('q', 'timed', '2000-01-01')");
is($node->sql($pop), '', 'a group that starts at a time finds nothing');
$node->sql("select queue_push('q', '2', 'key')");
is($node->sql($pop), '2', '... and gets the next message');

my $before = digest($node);
$node->wait_for_catchup($standby);
ok($standby->poll_sql("select digest from qlog_state_digest('q')", $before), 'a standby follows');
ok(!$standby->log_contains('does not stand in partition'), '... without an error');
$standby->stop;

# A crash before the next checkpoint has the same result.
$node->stop;
rmtree($node->qlog_dir . '/store');
$node->start;
is(digest($node), $before, 'a start replays the delivery');
$node->stop;

# A server that does not replicate must log its decisions too, or a replay from a snapshot cannot evict.
my $keys = 16_000;    # about 8,000 fit; they take fewer entries than QLOG_DECISIONS_CALL

# The long interval stands for a server that is fast enough to push these keys within one term of a guard.
$node = QlogNode->started('main', conf => [ 'qlog.state_memory = 4MB', 'qlog.log_flush_interval = 60s' ]);

$node->sql(q{select queue_create('k');
	create procedure fill(keys int) language plpgsql as $$ begin for low in 1 .. keys by 1000 loop
		perform queue_push('k', '1', 'key' || i) from generate_series(low, low + 999) i; commit; end loop; end $$});
$node->sql('select qlog_checkpoint(); select qlog_checkpoint(true)');
$node->sql("call fill($keys)");
$node->stop;
rmtree($node->qlog_dir . '/store');
$node->start;
my ($rc, $out, $err) = $node->psql('postgres', 'select ready from qlog_stat_queues');
is($rc == 0 ? $out : $err, $keys, 'the replay from the snapshot fits');
$node->stop;
done_testing();
