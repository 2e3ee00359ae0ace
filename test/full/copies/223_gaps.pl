# A directory of qlog that is older than the rest of PGDATA, or missing from it, is refused on every kind of start. Nothing is
# destroyed, and both remedies of the hint work: bringing the directory back, and giving up what is missing.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogLine;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', 'qlog.disk_reserve = 0');
my $images = PostgreSQL::Test::Utils::tempdir;
my $servers = 0;

QlogLine::joint($x, 1 .. 3);
$x->stop;
QlogCopy::directory($x->data_dir, "$images/old");
$x->start;
QlogLine::joint($x, 4 .. 6);
$x->sql("select queue_push('new', '1')");
$x->stop;
QlogCopy::directory($x->data_dir, "$images/cold");
$x->start;
QlogLine::joint($x, 7 .. 9);
$x->kill9_everything;
QlogCopy::directory($x->data_dir, "$images/crashed");

# A copy of an image with the directory of the oldest one, or with none.
sub mixed
{
	my ($image, $directory, $signal, @conf) = @_;
	my $copy = QlogCopy::of('copy' . $servers++, "$images/$image", "restore_command = 'false'", @conf);

	$directory eq 'old' ? QlogCopy::directory("$images/old/qlog", $copy->qlog_dir) : rmtree($copy->qlog_dir);
	append_to_file($copy->data_dir . "/$signal", '') if $signal;
	$copy->start;
	$copy->poll_sql('select not pg_is_in_recovery()') if $signal ne 'standby.signal';
	return $copy;
}

my $old = QlogCopy::fingerprint("$images/old/qlog");
my $hole = qr/neither in this server's logs nor in its WAL/;

foreach (
	[ 'a plain start', qr/older than the database/, 3, 'cold', '' ],
	[ 'crash recovery', $hole, 6, 'crashed', '' ],
	[ 'archive recovery', $hole, 6, 'crashed', 'recovery.signal' ],
	[ 'archive recovery without hot standby', $hole, 6, 'crashed', 'recovery.signal', 'hot_standby = off' ],
	[ 'a standby', qr/older than the database/, 3, 'cold', 'standby.signal' ])
{
	my ($what, $cause, $left, $image, $signal, @conf) = @$_;

	foreach my $directory ('old', 'missing')
	{
		my $copy = mixed($image, $directory, $signal, @conf);
		my $expected = $directory eq 'old' ? $cause : qr/is missing or empty|no copy of its data directory/;

		QlogCopy::refused($copy, $expected, "$what, $directory directory");
		if ($signal eq 'standby.signal')
		{
			$copy->promote;
			$copy->restart;
			QlogCopy::refused($copy, $expected, 'its promotion');
		}
		is(QlogCopy::fingerprint($copy->qlog_dir), $directory eq 'old' ? $old : '', 'no file is changed');
		QlogCopy::give_up($copy);
		ok($copy->log_contains('WARNING: .*missing queue work is given up'), 'giving it up is logged');
		$copy->sql('select qlog_finish_move()') if $directory eq 'missing';
		QlogLine::joint($copy, 10);
		$copy->kill9_everything;
		$copy->start;
		$copy->poll_sql('select true');
		is($copy->sql("select depth from qlog_stat_queues where queue = 'q'"), $directory eq 'old' ? $left + 1 : 1, 'and work goes on');
		QlogCopy::discard($copy);
	}
}

foreach my $image ('cold', 'crashed')
{
	my $copy = mixed($image, 'missing', '');

	QlogCopy::refused($copy, qr/directory/, "a $image copy without its directory");
	$copy->stop;
	system_or_bail('cp', '-a', "$images/$image/qlog", $copy->data_dir);
	$copy->start;
	QlogLine::agree($copy, 'with the directory brought back, nothing is lost');
	QlogCopy::discard($copy);
}

done_testing();
