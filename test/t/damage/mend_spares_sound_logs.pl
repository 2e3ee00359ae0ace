# A log may rightly lack records that the WAL has: reclaim has removed them, or they are work on a local queue, which a standby never writes.
# Neither a start nor a repair brings those back. A standby and a restored backup mend real damage as a primary does.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my @small = ("qlog.segment_size = '1MB'", 'qlog.compression_level = 0', 'qlog.reclaim_naptime = 100ms', 'qlog.retention_naptime = 100ms', 'fsync = off');
my $x = QlogLine::primary('x', @small);

$x->sql(q{select queue_create(name) from unnest('{purged, switched, cut}'::text[]) name});
my %logs = split /[|\n]/, $x->sql('select queue, log_id from qlog_queues');
my $y = QlogLine::standby('y', $x);

sub file { return sprintf '%s/r%08d.qlog', $_[0]->log_dir($logs{ $_[1] }), $_[2] }
sub shown { return $_[0]->sql("select string_agg(payload->>0, ' ' order by message_id) from qlog_messages where queue = '$_[1]'") }

# Ten of these messages fill a file.
sub push_each
{
	my ($node, $queue, @numbers) = @_;

	return $node->sql(join '', map { "select queue_push('$queue', json_build_array($_, repeat('x', 100000))::text);" } @numbers);
}

# Kills the server, does the damage, and starts the server. Returns whether it says that it has mended a log.
sub mends_after_crash
{
	my ($node, $damage) = @_;

	$node->kill9_everything;
	$damage->() if $damage;
	my $mark = -s $node->logfile;

	$node->start;
	$node->sql('select count(*) from qlog_messages');
	return slurp_file($node->logfile, $mark) =~ /mended from the WAL/ ? 'mends' : 'mends nothing';
}

sub checkpoint_both
{
	QlogLine::same($y, $x, $_[0]);
	$_->sql('select qlog_checkpoint(true)') foreach $x, $y;
	return;
}

# Reclaim removes the first files of two queues, while the WAL still has their records.
push_each($x, $_, 1 .. 25) foreach 'purged', 'switched';
$x->sql(q{select queue_purge('purged'), queue_purge('switched')});
push_each($x, 'purged', 26);
$_->sql(q{alter system set qlog.reclaim_timeout = '1s'; select pg_reload_conf()}) foreach $x, $y;
$x->wait_until(sub { !grep { -e file($_, 'purged', 2) || -e file($_, 'switched', 3) } $x, $y }, 'reclaim to remove the files');

# The WAL has these pushes to a local queue, alone and beside a push that travels.
$x->sql(q{select queue_set('switched', 'replication', 'none');
	begin; insert into t values (1); select queue_push('switched', '["alone"]'); commit;
	begin; insert into t values (2); select queue_push('switched', '["beside"]'), queue_push('q', '2'); commit});
checkpoint_both('after the work on a local queue');
foreach my $node ($y, $x)
{
	is(mends_after_crash($node), 'mends nothing', $node->name . ': a start takes no sound log for damaged');
	is(shown($node, 'purged'), '26', $node->name . ': the purged messages stay gone');
	ok(!-e file($node, 'purged', 2), $node->name . ': and so does their file');
}

# A closed file is cut short on the standby, and in a backup that is then restored with the archive.
$x->backup('before');
push_each($x, 'cut', 1 .. 25);
checkpoint_both('after three more files');
is(mends_after_crash($y, sub { truncate file($y, 'cut', 2), 450_000 or die $! }), 'mends', 'a standby mends a short file');
is(shown($y, 'cut'), join(' ', 1 .. 25), 'and has all messages');

$x->sql(q{select pg_create_restore_point('kept')});
push_each($x, 'cut', 26 .. 35);
$x->sql(q{select queue_purge('purged'); select pg_switch_wal()});
my $past = QlogNode->new('past');

$past->init_from_backup($x, 'before', has_restoring => 1, standby => 0);
chmod 0700, $past->qlog_dir;
$past->append_conf('postgresql.conf', "recovery_target_name = 'kept'\nrecovery_target_action = promote\narchive_mode = off");
$x->poll_sql(q{select not exists (select from pg_ls_archive_statusdir() where name ~ 'ready$')});
$past->start;
$past->poll_sql('select not pg_is_in_recovery()');
is(shown($past, 'cut') . '; ' . shown($past, 'purged'), join(' ', 1 .. 25) . '; 26', 'a restore has the messages of its point in time');
is($past->sql(q{select count(*) from qlog_repair('cut', false)}), 0, 'and a repair adds no later ones');
$past->stop;

# The promoted standby uses the positions of the local queue again.
$x->sql(q{begin; insert into t values (3); select queue_push('switched', '["late"]'), queue_push('q', '3'); commit});
QlogLine::same($y, $x, 'before the promotion');
$x->stop;
$y->promote;
push_each($y, 'switched', 1 .. 3);
is($y->sql(q{select count(*) from qlog_repair('switched', false)}), 0, "a repair restores none of the former primary's local work");
is(mends_after_crash($y), 'mends nothing', 'nor does a start');
is(shown($y, 'switched'), '1 2 3', 'the local queue has the messages of this server');
$y->stop;

done_testing();
