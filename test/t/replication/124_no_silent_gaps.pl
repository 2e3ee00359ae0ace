# No copy of a server lacks queue work unnoticed: not if the entry that begins replication cannot be logged, and not if a standby
# loses a part of its stash while the primary restarts.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use Test::More;

my $x = QlogNode->started('x', init => { allows_streaming => 1 },
	conf => [ 'qlog.disk_reserve = 0', 'qlog.preallocate = 0', 'wal_retrieve_retry_interval = 100ms', 'wal_keep_size = 128MB',
		'wal_level = minimal', 'max_wal_senders = 0', 'max_worker_processes = 1', 'max_logical_replication_workers = 0' ]);

# Renewals fill the system log, which cannot grow. There are no guards, whose credits would leave room for the next start.
$x->sql(q{select queue_create('q'); select queue_push('q', '0'); select from queue_pop('q', lease => '1 h')});
my $lease = $x->sql('select lease_id from qlog_leases');
$x->fault('extend=ENOSPC');
is($x->sqlstate("set synchronous_commit = off; select count(queue_renew($lease, '1 h')) from generate_series(1, 100000)"),
	'53100', 'the system log is full');

$x->append_conf('postgresql.conf', "wal_level = replica\nmax_wal_senders = 4");
$x->restart;
my (undef, undef, $err) = $x->psql('postgres', 'table qlog_queues');
like($err, qr/qlog is out of service/, 'a server that can be copied does not serve until it replicates');
is($x->sqlstate("select pg_backup_start('b', true); select pg_backup_stop(false)"), undef, 'but it can be backed up');
$x->fault('');
$x->poll_sql('select replicated from qlog_queues');

# Without a follower, the stash has the only copy of the push. The standby's next redo begins at the primary's shutdown.
my $y = QlogLine::standby('y', $x, 'hot_standby = off');
$x->sql("select queue_push('q', '1')");
$x->wait_for_catchup($y);
my $mark = -s $y->logfile;
$x->stop;
$y->wait_for_log(qr/could not connect to the primary/, $mark);
$y->stop;
ok(unlink(glob $y->qlog_dir . '/replication/stash.*'), 'the standby loses its stash');

# A standby of an earlier release has no witness either. The WAL alone must show the hole.
unlink $y->data_dir . '/qlog.witness';

$x->start;
$x->sql("select queue_push('q', '2')");
$y->append_conf('postgresql.conf', 'hot_standby = on');
$y->start;
QlogLine::replayed($y, $x);
$y->poll_sql("select state = 'stopped' from qlog_stat_follower");
is($y->sqlstate("select queue_peek('q')"), '55000', 'the first record after the restart reveals the hole');
like($y->sql('select error from qlog_stat_follower'), qr/neither in this server's logs nor in its WAL/, 'and the follower says so');

done_testing();
