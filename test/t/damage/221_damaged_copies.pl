# Damage in a copy is treated like the same damage in the original: in a copy of a crashed server, in a cold copy and in a base backup.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogCopy;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ "qlog.checkpoint_timeout = '1h'", 'qlog.compression_level = 0', 'qlog.disk_reserve = 0' ]);
my $log = $node->sql(q{select from queue_create('q'); select from queue_create('other'); select from qlog_checkpoint();
	select log_id from qlog_queues where queue = 'q'});
my $images = PostgreSQL::Test::Utils::tempdir;
my $servers = 0;

# The messages lie behind qlog's checkpoint, but before PostgreSQL's, so that only the logs have them.
$node->sql(join '', map { qq{select queue_push('q', '"m$_."');} } 1 .. 1000);

# The entry after the first checkpoint records that all of q was durable (R2).
$node->sql(q{select queue_push('other', '1'); checkpoint; select queue_push('other', '2'); checkpoint});
$node->backup('base');
$node->kill9_everything;
QlogCopy::directory($node->data_dir, "$images/crashed");
$node->start;
$node->sql('select qlog_checkpoint()');
$node->stop;
QlogCopy::directory($node->data_dir, "$images/cold");

# Starts a copy of an image after CODE has damaged the log of q. An original keeps the marker that identifies it.
sub damaged
{
	my ($image, $code, %how) = @_;
	my $copy = QlogCopy::of('copy' . $servers++, $image, "restore_command = 'false'");

	unlink $copy->qlog_dir . '/pgsql_tmp.qlog_place' if $how{original};
	append_to_file($copy->data_dir . '/recovery.signal', '') if $how{signal};
	$code->($copy->log_dir($log) . '/r00000001.qlog', $copy->log_dir($log));
	$copy->{files} = QlogCopy::fingerprint($copy->qlog_dir);
	$copy->start;
	$copy->poll_sql('select not pg_is_in_recovery()');
	return $copy;
}

my @kinds = (
	[ 'the original', "$images/crashed", original => 1 ],
	[ 'a crashed copy', "$images/crashed" ],
	[ 'a base backup', $node->backup_dir . '/base' ],
	[ 'a base backup in archive recovery', $node->backup_dir . '/base', signal => 1 ]);

foreach (@kinds)
{
	my ($what, $image, %how) = @$_;
	my $copy = damaged($image, sub { QlogNode::patch($_[0], index(slurp_file($_[0]), '"m11."') + 1, 'l') }, %how);

	is(QlogCopy::depths($copy), 'other=2 q=999', "$what: a flipped bit costs one message");
	is($copy->sqlstate("select queue_pop('q')"), 'XX001', "$what: the queue reports it");
	$copy->sql("select from qlog_repair('q', dry_run => false)");
	is($copy->sql("select count(*) from queue_pop('q', 1000)"), 999, "$what: the repair leaves the others");
	QlogCopy::discard($copy);
}

my %losses = (
	'a missing file' => sub { unlink $_[0] or die $! },
	'a missing directory' => sub { rmtree($_[1]) or die $! },
	'a truncated file' => sub { truncate $_[0], index(slurp_file($_[0]), '"m501."') or die $! });

foreach my $loss (sort keys %losses)
{
	foreach (@kinds[ 0 .. 2 ], [ 'a cold copy', "$images/cold" ])
	{
		my ($what, $image, %how) = @$_;
		my $copy = damaged($image, $losses{$loss}, %how);

		like(QlogCopy::error($copy), qr/XX001: qlog is out of service.*qlog_repair\(NULL\)/s, "$what with $loss is refused");
		is(QlogCopy::fingerprint($copy->qlog_dir), $copy->{files}, 'and stays as it is');
		$copy->sql('select from qlog_repair(NULL, dry_run => false)');
		if ($what eq 'a cold copy')
		{
			is($copy->sql("select count(*) from queue_pop('other', 9)"), 2, 'the repair saves the other queue');
		}
		else
		{
			is(QlogCopy::depths($copy), $loss eq 'a truncated file' ? 'other=2 q=500' : 'other=2 q=0',
				'the repair keeps the later work of the other queue');
		}
		QlogCopy::discard($copy);
	}
}

# No entry vouches for the last sync of all. Once the WAL before a checkpoint is not replayed, only the witness does (R11).
$node->start;
$node->sql(q{select queue_push('q', '"last"'); checkpoint});
$node->kill9_everything;
QlogCopy::directory($node->data_dir, "$images/last");
my $cut = damaged("$images/last", sub {
		my ($file) = grep { index(slurp_file($_), '"last"') >= 0 } glob "$_[1]/*.qlog";

		truncate $file, index(slurp_file($file), '"last"') or die $!;
	}, original => 1);
like(QlogCopy::error($cut), qr/XX001: .*was durable.*qlog_repair\(NULL\)/s, 'a log that lacks its last sync is refused');
is(QlogCopy::fingerprint($cut->qlog_dir), $cut->{files}, 'and stays as it is');
$cut->sql('select from qlog_repair(NULL, dry_run => false)');
is(QlogCopy::depths($cut), 'other=2 q=1000', 'its entry can be given up');
QlogCopy::discard($cut);

done_testing();
