# A lost or cut file of the stash is never passed over, the last one included, although no later record points to it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogLine;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', 'qlog.disk_reserve = 0');

$x->sql("select queue_create('q$_')") foreach 1 .. 3;
$x->sql(q{create table flusher (n int); select queue_create('unsent', '{"replication": "none"}'), queue_push('unsent', '0')});
my $y = QlogLine::standby('y', $x, 'hot_standby = off');

# Without a follower, each start of the standby leaves one file. Its shutdown moves the redo pointer behind that file.
foreach my $round (1 .. 3)
{
	$y->start if $round > 1;
	$x->sql("select from queue_push_batch('q$round', array(select g::text from generate_series(1, 100) g)); select from qlog_checkpoint()");
	$x->poll_sql("select count(*) = 0 from qlog_stat_workers where state = 'on guard'");
	$x->sql('select qlog_checkpoint(); checkpoint');
	$x->wait_for_catchup($y);
	$y->stop;
}
my @files = map { s{.*/}{}r } glob $y->qlog_dir . '/replication/stash.*';
my $all = 'o=20 q=0 q1=100 q2=100 q3=100 unsent=0';
my $servers = 0;

is(scalar @files, 3, 'the stash has three files');

# Starts a copy of the standby after CODE has damaged one file, and returns it with the path of that file.
sub without
{
	my ($name, $code, $hot) = @_;
	my $copy = QlogCopy::of('copy' . $servers++, $y->data_dir, "hot_standby = $hot", "primary_conninfo = ''");
	my $file = $copy->qlog_dir . "/replication/$name";

	$code->($file) or die $!;
	$copy->start;
	return ($copy, $file);
}

my ($copy, $file) = without($files[0], sub { 1 }, 'on');
$copy->promote;
is(QlogCopy::depths($copy), $all, 'with all files, the promotion has all messages');
QlogCopy::discard($copy);

foreach my $round (1 .. 3)
{
	($copy) = without($files[ $round - 1 ], sub { unlink $_[0] }, 'on');
	my $cause = $round == 3 ? qr/file of the stash is missing/ : qr/neither in this server's logs nor in its WAL/;

	QlogCopy::refused($copy, $cause, "a standby without file $round");
	$copy->promote;
	$copy->restart;
	QlogCopy::refused($copy, $cause, 'its promotion');
	QlogCopy::give_up($copy);
	$copy->restart;
	is(QlogCopy::depths($copy), $all =~ s/q$round=100/q$round=0/r, 'giving it up costs the messages of that file alone');
	QlogCopy::discard($copy);
}

# The header stays intact, and the rest looks like a torn tail or like the end.
foreach my $size (56, 100)
{
	($copy, $file) = without($files[-1], sub { truncate $_[0], $size }, 'off');
	$copy->promote;
	QlogCopy::refused($copy, qr/file of the stash is missing or too short/, "the last file is cut to $size bytes");
	$copy->stop;
	system_or_bail('cp', $y->qlog_dir . "/replication/$files[-1]", $file);
	$copy->start;
	is(QlogCopy::depths($copy), $all, 'with the file brought back, nothing is lost');
	QlogCopy::discard($copy);
}

# The only later record is that of a queue without replication. It has a higher seq, but names no predecessor.
$x->append_conf('postgresql.conf', "qlog.debug_stop = 'guard-before-barrier'");
$x->reload;
my $stopped = $x->stop_at('guard-before-barrier', q{begin; insert into flusher values (1); select queue_push('unsent', '1'); commit});

$x->sql('insert into flusher values (2)');
$copy = QlogCopy::of('streaming', $y->data_dir, 'hot_standby = off');
unlink $copy->qlog_dir . "/replication/$files[-1]" or die $!;
$copy->start;
$x->wait_for_catchup($copy, 'replay', $x->lsn('flush'));
$x->kill9_everything;
$stopped->finish;
$copy->promote;
QlogCopy::refused($copy, qr/file of the stash is missing|neither in this server's logs/, 'a later record of a local queue hides no loss');
QlogCopy::discard($copy);

done_testing();
