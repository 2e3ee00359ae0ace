# A standby or a backup that has no directory of qlog. It follows from the primary's first entry, or it refuses. It never takes over
# with no queues.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use Test::More;

my $preload = "shared_preload_libraries = 'qlog'";
my $x = QlogNode->started('x', init => { allows_streaming => 1, has_archiving => 1 }, extension => 0,
	conf => [ "shared_preload_libraries = ''", 'max_worker_processes = 16', 'wal_retrieve_retry_interval = 100ms', 'wal_keep_size = 256MB' ]);
my $y = QlogLine::standby('y', $x, $preload);

# A standby is promoted before it has seen any queue, while another one streams from it.
{
	my $first = QlogLine::standby('first', $x, $preload, 'archive_mode = off');
	my $second = QlogLine::standby('second', $first, "qlog.dedup_memory = '64kB'");

	$first->poll_sql("select count(*) = 1 from pg_stat_replication where state = 'streaming'");
	$first->promote;
	$first->sql("create extension qlog; select count(queue_push('q', '1', dedup_id => g::text)) from generate_series(1, 3000) g");
	QlogLine::replayed($second, $first);
	QlogLine::same($second, $first, 'a standby that was connected before the promotion');
	$second->poll_sql("select sum(objects) = 3000 from qlog_stat_memory where kind in ('dedup', 'dedup_on_disk')");
	$_->stop foreach $second, $first;
}

$y->wait_until(sub { $y->log_contains('the WAL has shown none yet') }, 'the standby to wait');
$x->append_conf('postgresql.conf', "$preload\nqlog.data_directory = '@{[ $x->basedir ]}/outside'");
$x->restart;
$x->sql("create extension qlog; create table t(n int); create table done(n int); select queue_push('o', '1')");
QlogLine::joint($x, 1 .. 5);
QlogLine::replayed($y, $x);
QlogLine::same($y, $x, 'a standby from before qlog');

$x->poll_sql("select count(*) = 0 from qlog_stat_workers where state = 'on guard'");
my $z = QlogLine::standby('z', $x, 'archive_mode = off', "qlog.data_directory = 'qlog'");
$z->poll_sql("select state = 'stopped' from qlog_stat_follower");
is($z->sql("select count(*) from qlog_health where finding = 'standby_lacks_queues'"), 1, 'a standby that has missed the directory says so');
$z->promote;
$z->restart;
is($z->sqlstate("select queue_pop('q')"), '55000', 'a copy that has missed the directory serves nothing');
$z->stop;

my $last = $x->sql('select pg_walfile_name(pg_switch_wal())');
$x->poll_sql("select last_archived_wal >= '$last' from pg_stat_archiver");
my $copy = QlogNode->new('copy');
$copy->init_from_backup($x, 'for_y', has_restoring => 1, standby => 0);
$copy->append_conf('postgresql.conf', "$preload\nhot_standby = off\narchive_mode = off\nrecovery_target_timeline = 'current'");
$copy->start;
$copy->poll_sql('select not pg_is_in_recovery()');
is($copy->sql('select sum(depth) from qlog_stat_queues'), 6, 'a backup from before qlog is restored with all messages');

# The primary gives up its queues, and begins again with a new directory.
$x->append_conf('postgresql.conf', "qlog.data_directory = 'qlog'\nqlog.allow_gap = on");
$x->restart;
$y->poll_sql("select state = 'stopped' from qlog_stat_follower");
like($y->sql('select error from qlog_stat_follower'), qr/another data directory/, 'a standby does not pass over the work of another directory');
$y->wait_for_log(qr/WARNING:  qlog: this standby lacks the queues of its primary/);
$_->stop foreach $copy, $y, $x;

# qlog is removed from a pair and installed again, and the standby is not made anew.
{
	my $primary = QlogLine::primary('primary');
	my $standby = QlogLine::standby('standby', $primary);

	$primary->safe_psql('template1', 'create extension qlog');
	$primary->sql('drop extension qlog');
	$standby->poll_sql("select to_regclass('qlog_queues') is null");
	$primary->append_conf('postgresql.conf', "shared_preload_libraries = ''");
	$primary->restart;
	QlogLine::replayed($standby, $primary);

	# A follower that is stopped before it has folded the drop still knows of queues.
	$standby->poll_query_until('template1', "select state = 'following' and lag_bytes = 0 and decided_seq = received_seq from qlog_stat_follower")
	  or die 'the follower does not catch up';
	$standby->stop;
	$primary->stop;
	system_or_bail('rm', '-r', $_->qlog_dir) foreach $primary, $standby;
	$primary->append_conf('postgresql.conf', $preload);
	$_->start foreach $standby, $primary;
	$primary->sql("create extension qlog; select queue_push('q', '1')");
	QlogLine::replayed($standby, $primary);
	QlogLine::same($standby, $primary, 'a standby whose queues were all dropped follows a new installation');
}

done_testing();
