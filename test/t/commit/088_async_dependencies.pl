# What is acknowledged as durable does not rest on what a crash can still take back: a transaction of another session that committed
# with synchronous_commit = off is made durable by whoever consumes its messages, is answered with them, or repeats its answers. All
# are killed in one moment, with nobody left to flush: afterwards nothing stands without what it rests on.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ "wal_writer_delay = '10s'", 'wal_writer_flush_after = 0', 'autovacuum = off', "qlog.checkpoint_timeout = '1h'" ]);

$node->sql('create table t(n int)');

# Nobody flushes the WAL or the log but who commits.
sub quiet
{
	# The guards stay on duty for three seconds after the last work.
	$node->advance_clock('3 s');
	$node->freeze_idle_guards;
	$node->freeze($_) foreach 'walwriter', 'qlog checkpointer';
	return;
}

sub crash
{
	$node->kill9_everything;
	$node->start;
	return;
}

# What queue and table hold: "rows in out".
sub there
{
	return $node->sql(q{select (select count(*) from t) || ' ' || (select count(*) from queue_peek('in')) || ' ' ||
		(select count(*) from queue_peek('out'))});
}

my $async = 'set synchronous_commit = off; begin; insert into t values (1); ';

foreach my $replication ('auto', 'wal')
{
	$node->sql("alter system set qlog.default_replication = '$replication'");
	$node->sql('select pg_reload_conf()');

	my $fresh = sub {
		$node->sql('delete from t');
		$node->sql("select queue_drop(queue) from qlog_queues");
		$node->sql(q{select queue_create('in'), queue_create('out')});
		quiet();
	};

	# A duplicate, answered at the call, and refused at COMMIT.
	$fresh->();
	my $first = $node->sql(qq{$async select queue_push('in', '1', null, 'id'); commit});
	is($node->sql(q{select queue_push('in', '2', null, 'id')}), $first, "$replication: a duplicate is answered with the first id");
	crash();
	is(there(), '1 1 0', "$replication: and the first one stays, with its row");
	is($node->sql(q{select message_id from queue_peek('in')}), $first, "$replication: under its id");

	# Consumed, with a result in another queue, in one transaction.
	$fresh->();
	$node->sql(qq{$async select queue_push('in', '1'); commit});
	$node->sql(q{begin; select payload from queue_pop('in', auto_ack => true); select queue_push('out', '"result"'); commit});
	crash();
	is(there(), '1 0 1', "$replication: what was consumed stays consumed, with row and result");

	# Popped in one transaction, the result in another, which consumes nothing itself.
	$fresh->();
	$node->sql(qq{$async select queue_push('in', '1'); commit});
	my $lease = $node->sql(q{select lease_id from queue_pop('in')});
	$node->sql(q{select queue_push('out', '"result"')});
	crash();
	is($node->sql('select count(*) from t'), 1, "$replication: what was handed out cannot vanish under a result in a later transaction");

	# An answer that is repeated.
	$fresh->();
	$node->sql(q{select queue_push('in', '1')});
	$lease = $node->sql(q{select lease_id from queue_pop('in')});
	is($node->sql(qq{$async select queue_ack($lease); commit}), 1, "$replication: an acknowledgement with a row, asynchronous");
	is($node->sql(qq{select queue_ack($lease)}), 1, "$replication: repeated by somebody who waits");
	crash();
	is(there(), '1 0 0', "$replication: stays, with the row");

	# A consumer that does not wait either is not ahead of what it consumed.
	$fresh->();
	$node->sql(qq{$async select queue_push('in', '1'); commit});
	$node->sql(q{set synchronous_commit = off; begin; select payload from queue_pop('in', auto_ack => true);
		select queue_push('out', '"result"'); commit});
	$node->sql(q{select queue_push('in', '"flushes our log"')});
	crash();
	like(there(), qr{^(?:1 1 1|1 2 0|0 1 0)$}, "$replication: asynchronous all through: no result without what it was made of");

	# A queue that was made without waiting.
	$fresh->();
	$node->sql(q{set synchronous_commit = off; select queue_create('made')});
	$node->sql(q{select queue_push('made', '1')});
	crash();
	is($node->sql(q{select count(*) from queue_peek('made')}), 1, "$replication: a queue that others push to stays");

	# Queue work alone does not wait for the log; rows that come of it do.
	$fresh->();
	my $durable = q{select durable_seq from qlog_stat_log};
	$node->sql(q{set synchronous_commit = off; select queue_push('in', '1')});
	$node->sql(q{begin; insert into t values (1); select queue_ack(lease_id) from queue_pop('in'); commit});
	$node->thaw;
	crash();
	is(there(), '1 0 0', "$replication: rows made of a message that was pushed without waiting");
}

# The server's own copies of a message: when it falls due, and when it dies by a nack or by an expired lease. A push then syncs only our log.
$node->sql('alter system reset qlog.default_replication');
$node->sql('select pg_reload_conf()');
foreach my $case (
	[ 'ready', q{delay => '20 ms'}, '' ],
	[ 'dead', 'delay => null', q{select queue_nack(lease_id) from queue_pop('in')} ],
	[ 'dead', 'delay => null', q{select from queue_pop('in', lease => '20 ms')} ])
{
	my ($state, $option, $then) = @$case;

	$node->sql('delete from t; select queue_drop(queue) from qlog_queues');
	$node->sql(q{select queue_create('in', '{"retry_limit": 0}'), queue_create('out'); select queue_push('in', '0'); select queue_reject(lease_id) from queue_pop('in')});
	$node->sql(q{select queue_purge_dead('in'); select queue_push('in', '0', delay => '1 h'); insert into t values (0); select queue_push('out', '0')});
	$node->poll_sql(q{begin; insert into t values (0); select from queue_push('out', '0'); commit; select bool_or(state = 'on guard') from qlog_stat_workers});
	$node->freeze($_) foreach 'walwriter', 'qlog checkpointer', 'qlog guard 1', 'qlog guard 2';
	$node->sql(qq{$async select queue_push('in', '1', $option); commit; $then});
	$node->poll_sql("select $state = 1 from qlog_stat_queues where queue = 'in'");
	$node->sql(q{select queue_push('out', '"flushes our log"')});
	crash();
	is($node->sql(q{select count(*) from qlog_messages where queue = 'in' and payload::text = '1'}), $node->sql('select count(*) from t where n = 1'),
		"a message that was $state after '$option; $then' stays only with its row");
}

# Work that rests on nothing of others waits for nobody's WAL: a push alone.
{
	$node->sql('alter system reset qlog.default_replication');
	$node->sql('select pg_reload_conf()');
	$node->sql(q{select queue_create('alone')});
	quiet();
	$node->sql(qq{$async select queue_push('in', '1'); commit});
	my $flushed = $node->sql('select pg_current_wal_flush_lsn()');
	$node->sql(q{select queue_push('alone', '1')});
	is($node->sql('select pg_current_wal_flush_lsn()'), $flushed, 'a push alone flushes no WAL');
	$node->sql(q{select payload from queue_pop('alone', auto_ack => true)});
	isnt($node->sql('select pg_current_wal_flush_lsn()'), $flushed, 'who consumes makes durable what was visible');
	$node->thaw;
}

# A commit record follows those of all visible commits. So under a guard, an asynchronous joint commit has nothing to flush.
{
	my $joint = qq{$async select from queue_push('out', '1'); commit;};

	$node->append_conf('postgresql.conf', "qlog.log_flush_interval = '1 min'");
	$node->restart;
	$node->poll_sql("$joint select bool_or(state = 'on guard') from qlog_stat_workers");
	$node->freeze($_) foreach 'walwriter', 'background writer', 'qlog checkpointer', 'qlog timer', 'qlog guard 1', 'qlog guard 2';
	my $flushed = $node->sql('select pg_current_wal_flush_lsn()');
	$node->sql($joint x 3);
	is($node->sql('select pg_current_wal_flush_lsn()'), $flushed, 'asynchronous joint commits flush no WAL');
	$node->thaw;
}

done_testing();
