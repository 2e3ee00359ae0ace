# PostgreSQL does not need the history file of its own timeline, so a server without it has all its queues: a primary, a standby,
# a restored backup, and their successors, whose history files lack the older timelines.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogLine;
use Test::More;

sub forget
{
	my ($node) = @_;

	unlink glob $node->data_dir . '/pg_wal/*.history' or die $!;
	return;
}

sub whole
{
	my ($node, $what) = @_;

	QlogLine::agree($node, "$what: rows and messages agree");
	is($node->sql("select depth from qlog_stat_queues where queue = 'o'"), 20, "$what: the other queue is there");
	is(join(' ', glob($node->qlog_dir . '/store.*')), '', "$what: no checkpoint is put aside");
	return;
}

# No checkpoint is taken unasked, so that starts replay decisions and confirms of the first timeline.
my $x = QlogLine::primary('x', 'archive_mode = off', "qlog.checkpoint_timeout = '1h'");
my $y = QlogLine::standby('y', $x);

QlogLine::joint($x, 1 .. 5);
QlogLine::consume($x, 2);
QlogLine::replayed($y, $x);
$x->stop;
$y->promote;
QlogLine::joint($y, 6 .. 8);
$y->backup('young');
my $z = QlogLine::standby('z', $y);

$y->kill9_everything;
forget($y);
$y->start;
whole($y, 'a crashed primary');

# Once a log is removed, no start can begin with the first entry.
$y->sql("select queue_push('brief', '1')");
$y->sql("select queue_drop('brief')");
$y->wait_until(sub { $y->sql('select qlog_checkpoint(true)'); -e $y->qlog_dir . '/FLOOR' }, 'the removal of a log');
QlogLine::joint($y, 9);
QlogLine::replayed($z, $y);
$y->restart;
whole($y, 'a primary that has removed logs');
$y->stop;

foreach my $signal ('', 'recovery.signal')
{
	my $copy = QlogCopy::of('copy' . length $signal, $y->backup_dir . '/young', "restore_command = 'false'");

	forget($copy);
	append_to_file($copy->data_dir . "/$signal", '') if $signal;
	$copy->start;
	$copy->poll_sql('select not pg_is_in_recovery()');
	whole($copy, $signal ? 'a backup in archive recovery' : 'a backup');
	QlogCopy::discard($copy);
}

$z->stop;
forget($z);
$z->start;
QlogCopy::on_standby($z, 'select count(*) from qlog_queues');
whole($z, 'a standby');
$z->promote;
QlogLine::joint($z, 10);
unlike(slurp_file($z->data_dir . '/pg_wal/00000003.history'), qr/^1\t/m, 'its own history file lacks the first timeline');
$z->restart;
whole($z, 'its successor');
$z->stop;

# A directory that was made on a timeline which this server does not have is refused, and not emptied.
my $late = QlogCopy::of('late', $y->data_dir);
unlink $late->data_dir . '/qlog.witness' or die $!;
rmtree($late->qlog_dir);
$late->start;
$late->sql("select qlog_finish_move(); select queue_push('q', '1')");
$late->stop;
QlogCopy::directory($late->qlog_dir, $x->qlog_dir);
my $before = QlogCopy::fingerprint($x->qlog_dir);
$x->start;
like(QlogCopy::error($x), qr/55000.*another line of history/s, 'a directory of a later timeline is refused');
is(QlogCopy::fingerprint($x->qlog_dir), $before, 'and stays as it is');
$x->stop;

done_testing();
