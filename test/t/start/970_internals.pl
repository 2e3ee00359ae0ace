# Assumptions about PostgreSQL's internals (src/pg/README.md) that no test of a feature would notice.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->new('main');
$node->init(allows_streaming => 1);
$node->append_conf('postgresql.conf', "fsync = off\nautovacuum = off\nwal_keep_size = '128MB'");
$node->start;
$node->sql('create extension qlog schema public');

# ---- xact/job.c: a ParameterStatus can be sent within a statement, a commit and an abort.

my $session = QlogWire->to($node);
foreach my $end ('commit', 'rollback')
{
	$session->send_query("begin; set local qlog.job_transaction = on; $end");
	$session->await_more(1) until $session->{buffer} =~ /Z\0\0\0\x05I\z/;
	my @states = $session->{buffer} =~ /S\0\0\0.qlog\.job_state\0(\w+)\0/gs;
	is("@states", 'open ended', "the client is told of a job and its $end");
	is($session->result->{error}, undef, 'between the usual messages');
}

# ---- pgmq/queue.c: a lookup is repeated if an invalidation has arrived during its wait.

$node->sql(q{create extension pgmq; select pgmq.create('p')});

# Sends a message while another transaction makes this change to its queue, and returns the result of the send.
# The send has found the queue's old table by the time it waits for the lock.
sub send_behind
{
	my ($change) = @_;
	my $sender = QlogWire->to($node);

	$session->value("begin; $change");
	$sender->send_query(q{select pgmq.send('p', '"behind"')});
	$node->poll_sql('select count(*) = 1 from pg_locks where not granted');
	$session->value('commit');
	my $result = $sender->result;
	$sender->close;
	return $result;
}

subtest 'a send that has waited looks for its table again' => sub {
	my $replaced = send_behind(q{select pgmq.drop_queue('p'); select pgmq.create('p')});
	is($replaced->{message}, undef, 'it succeeds if the queue was dropped and created anew');
	is($node->sql('select message from pgmq.q_p'), '"behind"', 'the new queue has the message');

	my $dropped = send_behind(q{select pgmq.drop_queue('p')});
	is($dropped->{error}, '42P01', 'it fails if the queue was only dropped');
	is($dropped->{message}, 'relation "pgmq.q_p" does not exist', 'the error has the name, and not the old OID');
};
$session->close;

# ---- log/heartbeat.c, catalog/record.c: a commit with a cleared XactLastRecEnd waits for no standby.

$node->sql(q{select queue_create('q', '{"replication": "wal"}')});
$node->sql(q{select count(*) from queue_push_batch('q', array_fill('1'::text, array[1000]))});
my $lease = $node->sql(q{select distinct lease_id from queue_pop('q', 1000, lease => '1 h')});
$node->append_conf('postgresql.conf', "synchronous_standby_names = 'absent'");
$node->restart;

# An ack of 1000 messages always takes an xid, to be its own heartbeat. PostgreSQL would wait for the standby only if
# the transaction had also written WAL. A logical message outside the transaction does that, and takes no xid.
# The stop lies behind PostgreSQL's commit, and before qlog's own wait.
my $acker = QlogWire->to($node);
subtest 'a heartbeat commits without the standby' => sub {
	my $pid = $acker->pid;
	my $offset = -s $node->logfile;
	my $has_committed = sub { $node->log_contains('stopped at "commit-event-before-append"', $offset) };
	my $waits = sub { $node->sql("select wait_event from pg_stat_activity where pid = $pid") eq 'SyncRep' };

	$acker->value("set qlog.debug_stop = 'commit-event-before-append'");
	$acker->value("begin; select pg_logical_emit_message(false, 'test', ''), queue_ack($lease)");
	is($acker->value('select pg_current_xact_id_if_assigned()'), undef, 'the work itself needs no xid');

	$acker->send_query('commit');
	$node->wait_until(sub { $has_committed->() || $waits->() }, 'the commit to stop or to wait');
	is($node->sql("select count(*) from pg_locks where pid = $pid and locktype = 'transactionid'"),
		1, 'its commit takes one');
	ok($has_committed->(), 'and PostgreSQL does not wait');
};

# A first push stores the row of its queue. It stops at the same point.
my $push = $node->stop_at('commit-event-before-append', q{select queue_push('fresh', '1')});
is($node->sql(q{select count(*) from qlog_dumped_queues where queue = 'fresh'}), 1, 'a row commits without the standby');
$node->append_conf('postgresql.conf', "synchronous_standby_names = ''");
$node->reload;
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$push->finish;
is($acker->result->{error}, undef, 'the ack ends once no standby is required');
$acker->close;

# ---- files/backup.c: pg_rewind prepares fetch_chunks_stmt before it lists the files.

$node->backup('copy');
my $successor = QlogNode->new('successor');
$successor->init_from_backup($node, 'copy', has_streaming => 1);
$successor->append_conf('postgresql.conf', 'log_min_duration_statement = 0');
$successor->start;
$successor->promote;
$successor->sql('checkpoint');
$node->sql('create table diverged ()');
$node->stop;
command_ok([ 'pg_rewind', '--dry-run', '-D', $node->data_dir, '--source-server', $successor->connstr('postgres') ], 'pg_rewind runs');
my ($before_listing) = slurp_file($successor->logfile) =~ /\A(.*?)pg_ls_dir/s;
like($before_listing, qr/parse fetch_chunks_stmt:/, 'and shows itself before it lists a directory');
$successor->stop;

# ---- shared/gate.c: the postmaster bears a signal about background workers, although none has changed.

unlink $node->data_dir . '/pgsql_tmp.qlog_go_on';
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'recovery-end'");
my $offset = -s $node->logfile;
$node->start;
$node->wait_for_log(qr/stopped at "recovery-end"/, $offset);
my $workers = q{select pid from qlog_stat_workers where role = 'checkpointer'};
my $worker = $node->sql($workers);
is($node->sqlstate(q{set qlog.recovery_wait = '50ms'; select queue_peek('fresh')}), '57P03', 'a wait for recovery runs out');
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
is($node->sql(q{select count(*) from queue_peek('fresh')}), 1, 'recovery goes on after its signal');
is($node->sql($workers), $worker, 'in the same process');
$node->stop;

done_testing();
