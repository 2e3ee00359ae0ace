# pg_rewind does not touch a directory outside PGDATA. So an old primary that went on alone comes back with a checkpoint of a history
# that its WAL no longer has. It must begin with an older state, or refuse, but never serve the abandoned work.

use strict;
use warnings;

use File::Copy qw(move);
use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogLine;
use Test::More;

# Returns the old primary, its directory, and its promoted standby. Both servers have worked since, and the old one has taken
# a snapshot. $in_common gets the old primary before the failover.
sub split_brain
{
	my ($name, $in_common) = @_;
	my $old = QlogLine::primary("old_$name", 'archive_mode = off', 'qlog.debug_snapshots = off');
	my $new = QlogLine::standby("new_$name", $old);
	my $outside = $old->basedir . '/outside';

	$old->stop;
	move($old->qlog_dir, $outside) or die $!;
	$old->append_conf('postgresql.conf', "qlog.data_directory = '$outside'");
	$old->start;

	QlogLine::joint($old, 1 .. 10);
	QlogLine::consume($old, 3);
	$in_common->($old) if $in_common;
	QlogLine::joint($old, 11 .. 15);
	QlogLine::same($new, $old, "$name: before the failover");
	$new->promote;

	QlogLine::joint($old, 51 .. 60);
	QlogLine::consume($old, 5);
	$old->sql(q{select queue_push('o', '9'); select qlog_checkpoint(true)});
	QlogLine::joint($new, 101 .. 110);
	QlogLine::consume($new, 1);
	return ($old, $outside, $new);
}

foreach my $source ('snapshot', 'logs')
{
	my $snapshot;
	my ($old, undef, $new) = split_brain($source, $source eq 'snapshot' && sub { $snapshot = $_[0]->sql('select qlog_checkpoint(true)') });

	$old->stop;
	my $offset = -s $old->logfile;
	QlogLine::rewind($old, $new);
	QlogLine::joint($new, 111 .. 120);
	QlogLine::same($old, $new, "$source: rewound");

	my $log = slurp_file($old->logfile, $offset);
	like($log, qr/begins with an older checkpoint/, "$source: the checkpoint is given up");
	like($log, qr/begins with the snapshot at entry $snapshot\b/, 'the snapshot from before the failover is used') if defined $snapshot;

	$new->stop;
	$old->promote;
	QlogLine::agree($old, "$source: the old primary takes over again");
	is($old->sql("select depth from qlog_stat_queues where queue = 'o'"), 20, "$source: its abandoned push is gone");
	QlogLine::joint($old, 201 .. 203);
	$old->kill9_everything;
	$old->start;
	QlogLine::agree($old, "$source: after a crash");
	$old->stop;
}

# Once a log is removed, no start can begin with the first entry. All snapshots of this server are of the abandoned history.
my ($old, $outside, $new) = split_brain('refused');
$old->sql("select queue_push('brief', '1')");
$old->sql("select queue_drop('brief')");
$old->wait_until(sub { $old->sql('select qlog_checkpoint(true)'); -e "$outside/FLOOR" }, 'the removal of a log');
$old->stop;
my $before = QlogCopy::fingerprint("$outside/qlog");
QlogLine::rewind($old, $new);
$old->poll_sql("select state = 'stopped' from qlog_stat_follower");
like(QlogCopy::error($old), qr/55000.*another line of history/s, 'without an older state, the queues are refused');
is(QlogCopy::fingerprint("$outside/qlog"), $before, 'and the logs stay as they are');
$_->stop foreach $old, $new;

done_testing();
