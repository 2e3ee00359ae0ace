# Queue work stops at the target of a restore, and waits on a delayed standby, as rows do. No table is changed, and the
# WAL is not archived.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogLine;
use Test::More;

my $x = QlogNode->started('x', init => { allows_streaming => 1 }, conf => [ 'autovacuum = off', 'wal_keep_size = 256MB' ]);
my $show = q{select string_agg(concat_ws(' ', queue, ready, leased, delayed, dead), '; ' order by queue) from qlog_stat_queues};

$x->sql(q{
	select queue_create(q, '{"lease": "1 h"}') from unnest(array['jobs', 'many', 'dead', 'later', 'purged', 'held']) q;
	select count(queue_push(q, '1')) from unnest(array['jobs', 'dead', 'purged', 'held']) q, generate_series(1, 10);
	select count(queue_push('many', '1')) from generate_series(1, 1000);
	select queue_reject(min(lease_id)) from queue_pop('dead', 10);
	select count(queue_push('later', '1', delay => '1 day')) from generate_series(1, 10)});
my $id = $x->sql("select queue_push('later', '1', delay => '1 day')");
my ($acked, $nacked) = map { $x->sql("select lease_id from queue_pop('held')") } 1, 2;
my $z = QlogLine::standby('z', $x, "recovery_min_apply_delay = '1h'");
$z->stop;

# Each call follows its target in the same statement. A push just before the target leaves a young heartbeat, which is good
# enough for ordinary work, but not for a destructive call.
my @calls = (
	[ 0, "queue_purge_dead('dead')" ],
	[ 0, "queue_cancel('later', '$id')" ],
	[ 0, "queue_cancel_delayed('later')" ],
	[ 0, "queue_purge('purged')" ],
	[ 0, "count(*) from queue_pop('many', 1000, auto_ack => true)" ],
	[ 0.101, "queue_push('jobs', '2')" ],
	[ 0.101, "queue_push('misspelt', '2')" ],
	[ 0.101, "count(*) from queue_pop('jobs', 3)" ],
	[ 0.101, "count(*) from queue_pop('jobs', 3, auto_ack => true)" ],
	[ 0.101, "queue_ack($acked)" ],
	[ 0.101, "queue_nack($nacked, retry_after => '1 h')" ]);

foreach my $call (@calls)
{
	my ($pause, $sql) = @$call;
	my @lines = split /\n/, $x->sql(qq{
		select queue_push('jobs', '0'); $show; select clock_timestamp(); select pg_sleep($pause); select $sql});

	push @$call, @lines[ 1, 2 ];
	isnt($x->sql($show), $lines[1], "$sql changes the queues");
}

# One standby goes from target to target, and the last restore is promoted.
$z->append_conf('postgresql.conf', 'recovery_min_apply_delay = 0');
foreach my $call (@calls)
{
	my (undef, $sql, $before, $time) = @$call;

	$z->append_conf('postgresql.conf', "recovery_target_time = '$time'");
	$z->start;
	$z->poll_sql("select pg_get_wal_replay_pause_state() = 'paused'");
	if ($sql =~ /1000/)
	{
		# The delivery may have been replayed, like a lock on rows. A promotion undoes it.
		is(QlogCopy::on_standby($z, "select depth from qlog_stat_queues where queue = 'many'"), 1000, "a restore stops before $sql");
	}
	else
	{
		is(QlogCopy::on_standby($z, $show), $before, "a restore stops before $sql");
	}
	$z->stop if $call != $calls[-1];
}
$z->sql('select pg_wal_replay_resume()');
$z->poll_sql('select not pg_is_in_recovery()');
is($z->sql($show), $calls[-1][2], 'the promotion keeps that state');
$z->stop;

$x->sql(q{select queue_reject(min(lease_id)) from queue_pop('jobs', 2); select queue_push('later', '1', delay => '1 day')});
my $y = QlogLine::standby('y', $x, "recovery_min_apply_delay = '1h'");
my $before = $x->sql($show);
is(QlogCopy::on_standby($y, $show), $before, 'a delayed standby begins with the state of its backup');
$x->sql("select queue_cancel_delayed('later'); select queue_purge_dead('jobs'); select queue_pop('jobs', 100, auto_ack => true)");
$y->poll_sql("select count(*) = 1 from pg_stat_activity where wait_event = 'RecoveryApplyDelay'");
is(QlogCopy::on_standby($y, $show), $before, 'and mistakes do not reach it');

# Heartbeats are for work that travels. Polling must not make an idle server write.
my $next_xid = 'select pg_snapshot_xmax(pg_current_snapshot())';

# Two processes may serve one request for a heartbeat, and nobody waits for the second. It is done when it waits for work.
$x->freeze('qlog ');
$x->thaw;
$x->sql(q{select queue_create('local', '{"replication": "none"}')});
my $xid = $x->sql($next_xid);
$x->sql(q{select pg_sleep(0.11); select queue_pop('jobs'); select queue_push('local', '1'); select queue_pop('local', auto_ack => true)});
is($x->sql($next_xid), $xid, 'neither an empty pop nor a queue without replication takes a transaction id');

$x->sql("select queue_push('turns', '1', p) from unnest(array['a', 'a', 'b', 'b']) p");
is(join(' ', map { $x->sql("select from pg_sleep(0.11); select partition from queue_pop('turns', auto_ack => true)") =~ s/\s//gr } 1 .. 4),
	'a b a b', 'partitions keep their turns while pops wait for heartbeats');

# Any process of ours can commit a heartbeat.
$x->freeze('qlog timer');
$x->sql("select queue_push('later', '1', delay => '1 day')");
is($x->sql("select queue_cancel_delayed('later')"), 1, 'a call does not depend on the timer');
$x->thaw;
$_->stop foreach $y, $x;

# No transaction ids are left, and a slot keeps VACUUM from making room.
my $old = QlogNode->started('old', init => { allows_streaming => 'logical' });
$old->sql("select pg_create_logical_replication_slot('s', 'pgoutput')");
$old->sql("select queue_create('q'); select queue_push('q', '1')");
$old->stop;
system_or_bail('pg_resetwal', '-x', 0x7FE00000, '-D', $old->data_dir);
my $mark = -s $old->logfile;
$old->start;
is($old->sqlstate("set statement_timeout = '100s'; select queue_pop('q')"), '54000', 'near a wraparound, a pop fails as a change of a table does');
ok(!$old->log_contains('exited with exit code', $mark), 'and the background processes go on');

done_testing();
