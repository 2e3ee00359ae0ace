# A message that brings the server down uses up its attempts (doc/internals/protocol.md, A1 and A2). 024_dead_letters follows one whose pop never commits.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

# No background process may write or sync what a pop has left behind.
my $x = QlogLine::primary('x', 'autovacuum = off', "qlog.checkpoint_timeout = '1h'", "qlog.log_flush_interval = '1min'");

# Kills the backend of a session, and waits until the queues serve again.
sub crash
{
	my ($session) = @_;

	$x->crash_process($session->pid);
	$x->poll_sql('select count(*) > 0 from qlog_stat_queues');
	return;
}

sub expire_leases
{
	my ($node) = @_;

	$node->sql(q{select queue_renew(lease_id, '1 ms') from qlog_leases});
	$node->poll_sql('select count(*) = 0 from qlog_leases');
	return;
}

# A consumer of batches that acknowledges all of them until one has the payload 0, which is returned.
sub pop_until_poison
{
	my ($session, $queue) = @_;

	while (my @rows = @{ $session->query("select payload, attempt, lease_id from queue_pop('$queue', 10)")->{rows} })
	{
		return join ' ', map { "$_->[0]:$_->[1]" } @rows if grep { $_->[0] eq '0' } @rows;
		$session->value("select queue_ack($rows[0][2])");
	}
	return '';
}

$x->sql(q{
	create extension pgmq;
	select pgmq.create('logged'), pgmq.create_unlogged('unlogged');
	select pgmq.send('logged', '0'), pgmq.send('unlogged', '0');
	select queue_create(name, jsonb_build_object('replication', name, 'lease', '1 h', 'retry_limit', 2)) from unnest(array['wal', 'none']) name;
	select queue_push(name, n::text) from unnest(array['wal', 'none']) name, unnest(array[1, 0, 2]) n});
$x->retry_at_once('wal', 'none');

# The crash comes after the commit of the pops.
foreach my $attempt (1 .. 3)
{
	my $session = QlogWire->to($x);
	my $batch = $attempt == 1 ? '1:1 0:1 2:1' : "0:$attempt";

	$session->value('begin');
	is(pop_until_poison($session, $_), $batch, "replication $_: delivery $attempt") foreach qw(wal none);
	is($session->value("select read_ct from pgmq.read('$_', 3600, 1)"), $attempt, "pgmq $_: read $attempt") foreach qw(logged unlogged);
	$session->value('commit');
	crash($session);
	is($x->sql('select count(*) from qlog_leases'), 4, "the leases outlast crash $attempt");
	expire_leases($x);
}
$x->poll_sql('select count(*) >= 2 from qlog_dead_letters');
is($x->sql('select queue, payload, attempts from qlog_dead_letters order by 1'), "none|0|3\nwal|0|3", 'only the poison becomes a dead letter');
is($x->sql(q{select acked, ready + leased + delayed from qlog_stat_queues where queue in ('wal', 'none')}), "2|0\n2|0", 'its neighbours are done');

# The crash comes before the commit. The next delivery is attempt 1 again, and yet it is no first one.
my $session = QlogWire->to($x);
$x->sql(q{select queue_push('wal', '0'), queue_push('none', '0')});
$session->value(q{begin; select queue_pop('wal'), queue_pop('none')});
crash($session);

# Runs a statement, and returns whether it has synced our log.
sub syncs
{
	my ($sql) = @_;
	my $mark = -s $x->logfile;
	my $stopped = sub { $x->log_contains('stopped at "after-sync"', $mark) };

	$session->send_query($sql);
	$x->wait_until(sub { $stopped->() || !$session->busy(0) }, 'a sync or the result');
	append_to_file($x->data_dir . '/pgsql_tmp.qlog_step', '') if $stopped->();
	die "$sql has failed" if $session->result->{error};
	return $stopped->() ? 1 : 0;
}

$x->sql(q{select queue_push('none', '3')});
$x->freeze('qlog guard');
$session = QlogWire->to($x, options => '-c qlog.debug_stop=after-sync');
is(syncs(q{begin; select queue_pop('none')}), 1, 'unreplicated: the delivery after a spared failure is synced');
is(syncs('commit'), 1, 'and so is its commit');
is(syncs(q{select queue_pop('none')}), 0, 'a first delivery and its commit are not');
$x->thaw;
expire_leases($x);
is(syncs(q{begin; set local synchronous_commit = off; select queue_pop('none'); commit}), 0, 'nor is an asynchronous retry');
$session->close;

my $y = QlogLine::standby('y', $x);
$x->sql(q{alter system set synchronous_standby_names = 'y'});
$x->reload;
$x->poll_sql(q{select sync_state = 'sync' from pg_stat_replication});
$y->stop;
$session = QlogWire->to($x, options => '-c synchronous_commit=on');
$session->send_query(q{begin; select attempt from queue_pop('wal')});
$x->wait_until(sub { !$session->busy(0) || $x->sql(q{select count(*) from pg_stat_activity where wait_event = 'SyncRep'}) }, 'a wait or the result');
ok($session->busy(0), 'replicated: the delivery after a spared failure waits for the standby');
$y->start;
is($session->result->{rows}[0][0], 1, 'as attempt 1');
is($session->value(q{select read_ct from pgmq.read('logged', 3600, 1)}), 4, 'pgmq: read 4');

# Without the WAL writer, the standby gets only what a session waits for.
$x->freeze('walwriter');
$session->value('commit');
$x->kill9_everything;
$y->promote;
expire_leases($y);
is($y->sql(q{select attempt from queue_pop('wal')}), 2, 'a failover right after the commit keeps the attempt');
is($y->sql(q{select read_ct from pgmq.read('logged', 3600, 1)}), 5, 'and the read');

done_testing();
