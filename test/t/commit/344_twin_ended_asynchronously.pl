# With dedup_until = done, a push rests on the end of its twin. A crash must not keep the push and lose that end, whichever of the two
# waits for the disk, and whichever of them the WAL carries.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.log_flush_interval = '60s'", 'fsync = off', 'autovacuum = off', "qlog.checkpoint_timeout = '1h'" ]);

$node->sql(q{create table t (n int); select queue_create('replicated', '{"replication": "wal"}'), queue_create('local', '{"replication": "none"}')});

my %works = (alone => 'select', 'with a row' => 'insert into t values (1)', 'with a replicated push' => "select queue_push('replicated', '0')",
	'with a replicated ack' => "select queue_pop('replicated', auto_ack => true)");
my $number = 0;

foreach my $case (
	[ 'none', 'alone', 'off', 'with a row' ],
	[ 'none', 'alone', 'on', 'with a replicated push' ], [ 'none', 'alone', 'off', 'with a replicated push' ],
	[ 'none', 'alone', 'off', 'with a replicated ack' ], [ 'wal', 'alone', 'off', 'with a row' ])
{
	my ($replication, $ack_work, $synchronous, $push_work) = @$case;
	my $queue = 'q' . ++$number;

	$node->sql(qq{select queue_create('$queue', '{"dedup_until": "done", "replication": "$replication"}')});
	my $lease = $node->sql(qq{select from queue_push('replicated', '0') a, queue_push('$queue', '1', dedup_id => 'k') b;
		select lease_id from queue_pop('$queue')}) =~ s/\s//gr;

	# A guard is on duty, but nobody writes the log unless a commit does. The last INSERT flushes the WAL alone.
	$node->await_guard('replicated');
	$node->sql("set synchronous_commit = off; begin; $works{$ack_work}; select queue_ack($lease); commit");
	$node->sql("set synchronous_commit = $synchronous; begin; $works{$push_work}; select queue_push('$queue', '2', dedup_id => 'k'); commit");
	$node->sql('insert into t values (1)');
	$node->kill9_everything;
	$node->start;
	is($node->sql("select string_agg(payload::text, ' ') from qlog_messages where queue = '$queue'"), '2',
		"replication $replication, ack $ack_work, push $push_work, synchronous_commit $synchronous");
}

# These ends belong to no transaction, and nobody has synced them when the push commits.
my %ends = (
	'a dead letter of the timer' => sub {
		$node->sql("select from queue_pop('$_[0]', lease => '1 ms')");
		$node->poll_sql("select dead from qlog_stat_queues where queue = '$_[0]'", '1');
		return;
	},
	'a last nack' => sub {
		my $lease = $node->sql("select lease_id from queue_pop('$_[0]')");

		$node->sql("select queue_nack($lease)");
		return;
	});

foreach my $case (map { ([ $_, 'done' ], [ $_, 'window' ]) } sort keys %ends)
{
	my ($end, $until) = @$case;
	my $queue = 'q' . ++$number;

	$node->sql(qq{select queue_create('$queue', '{"dedup_until": "$until", "dedup_window": "1 us", "replication": "none", "retry_limit": 0}')});
	$node->sql("select queue_push('$queue', '1', dedup_id => 'k')");
	$node->await_guard('replicated');
	my $seq = $node->sql('select durable_seq from qlog_stat_log');

	$ends{$end}->($queue);
	$node->sql("begin; insert into t values (1); select queue_push('$queue', '2', dedup_id => 'k'); commit");

	# A nack writes its entry, so only a power failure could take it.
	cmp_ok($node->sql('select durable_seq from qlog_stat_log'), '>', $seq, "the push syncs the log after $end, dedup_until $until");
	$node->kill9_everything;
	$node->start;
	is($node->sql("select string_agg(payload::text, ' ') from qlog_messages where queue = '$queue' and state <> 'dead'"), '2',
		'... and only the new message waits');
}
$node->stop;
done_testing();
