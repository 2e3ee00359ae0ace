# The deltas of the checkpoint (doc/internals/protocol.md, K6): a kill, a clean stop, damage and erasure.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
my $store = $node->qlog_dir . '/store/data.mdb';
my $state = q{select digest, ready from qlog_state_digest('q'), qlog_stat_queues where queue = 'q'};

$node->sql(q{select count(queue_push('q', '0', 'key' || i)) from generate_series(1, 3000) i; select qlog_checkpoint(true)});

# Stores three checkpoints of scattered keys, and returns the state.
sub scatter
{
	$node->sql("select count(queue_push('q', '$_', 'key' || 1 + (i * 997 + $_) % 3000)) from generate_series(1, 40) i; select qlog_checkpoint()")
	  foreach 1 .. 3;
	return $node->sql($state);
}

# The number of deltas in the store of the stopped server.
sub deltas
{
	my (undef, $summary) = $node->qlog_dump('--summary');
	my ($line) = $summary =~ /^(checkpoint seq=.*)/m or die "no checkpoint in: $summary";

	return $line =~ / deltas=(\d+)/ ? $1 : 0;
}

# Changes a byte behind the magic number of each zstd frame. In the store, only deltas are compressed.
sub damage_deltas
{
	my $bytes = slurp_file($store);

	QlogNode::patch($store, pos($bytes) + 20, substr($bytes, pos($bytes) + 20, 1) ^ "\1") while $bytes =~ /\x28\xb5\x2f\xfd/g;
	return;
}

my $before = scatter();
$node->kill9_everything;
cmp_ok(deltas(), '>=', 3, 'checkpoints of scattered keys are stored as deltas');
$node->start;
is($node->sql($state), $before, 'a start reads them');
$node->stop;
is(deltas(), 0, 'a clean stop folds them');
$node->start;
is($node->sql($state), $before, '... and the state is the same');

$before = scatter();
$node->kill9_everything;
damage_deltas();
like(($node->qlog_dump('--summary'))[1], qr/damage.*data\.mdb/, 'qlog_dump finds a damaged delta');
$node->start;
is($node->sql($state), $before, 'a start loses nothing by it');
ok($node->log_contains('the checkpoint of qlog is damaged'), '... and reports it');

scatter();
$node->freeze('qlog checkpointer');
damage_deltas();
$node->thaw;
$before = scatter();
my $mark = -s $node->logfile;
ok(defined $node->sqlstate('select qlog_checkpoint(true)'), 'while the server runs, the damage stops a snapshot, but no checkpoint');
ok($node->poll_sql('select qlog_checkpoint(true) > 0'), '... and the next snapshot finds it mended');
$node->kill9_everything;
$node->start;
is($node->sql($state), $before, 'so does the next start');
ok(!$node->log_contains('it is put aside', $mark), '... which needs no snapshot');

# The reason is long and regular, so a delta would have it compressed.
my $reason = 'a private reason ' x 20;
scatter();
$node->retry_at_once('e')->sql("select queue_push('e', '1'); select queue_nack(lease_id, reason => '$reason') from queue_pop('e')");
scatter();
ok(index(slurp_file($store), $reason) >= 0, 'a reason is stored outside the deltas');
$node->sql(q{select queue_ack(lease_id) from queue_pop('e')});
$before = scatter();
$node->advance_clock('1 day');
ok($node->wait_until(sub { index(slurp_file($store), 'private reason') < 0 }, 'a renewal'), 'it leaves the store with its message');
$node->kill9_everything;
cmp_ok(deltas(), '<', 3, '... and so do the older deltas');
$node->start;
is($node->sql($state), $before, 'the renewed store has the whole state');
$node->stop;
done_testing();
