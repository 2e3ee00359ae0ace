# Cancelled and expired messages stay gone after a crash, from the log alone and from a checkpoint.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.checkpoint_timeout = '10min'" ]);
$node->sql('create table t (i int)');

foreach my $q (qw(replay checkpoint))
{
	my $counts = "select ready, leased, delayed, dropped from qlog_stat_queues where queue = '$q'";

	# Joint pushes, whose decisions stand later in the log. 1 to 50, 52 and 54 expire.
	$node->sql("select queue_create('$q')");
	my @ids = split /\n/, $node->sql("begin; insert into t values (1);
		select queue_push('$q', i::text, 'p', 'd' || i, ttl => case when i <= 50 or i in (52, 54) then interval '1 us' else '1 h' end)
		from generate_series(1, 57) i; commit");
	my $later = $node->sql("select queue_push('$q', '0', 'stays', delay => '1 h')");
	$node->sql("select queue_push('$q', '0', 'goes', delay => '1 h') from generate_series(1, 300)");
	is($node->sql("begin; insert into t values (2); select payload from queue_pop('$q', 2, auto_ack => true); commit"), 51, "$q: the first living message");
	$node->sql("select queue_nack(lease_id, retry_after => '30 min') from queue_pop('$q')");
	is($node->sql("select queue_cancel_delayed('$q', 'goes'), queue_cancel('$q', '$ids[52]'), queue_cancel('$q', '$ids[55]')"),
		'300|t|t', "$q: delayed messages, a retry and a ready message are cancelled");
	is($node->sql($counts), '3|0|1|51', "$q: counts before the crash");
	$node->sql('select qlog_checkpoint()') if $q eq 'checkpoint';
	$node->kill9_everything;
	$node->start;

	is($node->sql($counts), '3|0|1|51', "$q: counts after the crash");
	is($node->sql("select string_agg(payload::text, ',') from queue_pop('$q', 100, auto_ack => true)"), '55,57', "$q: only the living are delivered");
	is($node->sql("select queue_cancel('$q', '$later')"), 't', "$q: a delayed message is found by its id");
	is($node->sql($counts), '0|0|0|52', "$q: each expired message is counted once");
	is($node->sql("select queue_push('$q', '0', 'p', 'd56') = '$ids[55]', queue_push('$q', '0', 'p', 'd1') = '$ids[0]'"),
		'f|t', "$q: a cancellation frees the dedup id, an expiry does not");
}
$node->stop;

# A group that starts at a time has finished the earlier messages, even before it has searched their partition.
{
	my $timed = QlogNode->started('timed');
	my $early = $timed->sql(q{select queue_push('q', '1', 'key')});
	my $time = $timed->sql('select clock_timestamp()');
	my $late = $timed->sql(q{select queue_push('q', '2', 'key')});

	$timed->freeze('qlog checkpointer');
	$timed->sql("select queue_subscribe('q', 'g', '$time'), queue_unsubscribe('q', '', force => true)");
	is($timed->sql("select queue_cancel('q', '$early'), queue_cancel('q', '$late')"), 'f|t', 'a cancel obeys the time of a start');
	$timed->thaw;
	$timed->stop;
}

done_testing();
