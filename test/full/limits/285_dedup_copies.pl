# A copy takes over the files of dedup ids that are of its own history, and no others.

use strict;
use warnings;

use File::Copy qw(copy);
use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use QlogWire;
use Test::More;

# The ring holds 1,638 ids.
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ "qlog.dedup_memory = '1MB'", "qlog.checkpoint_timeout = '100ms'" ]);

sub push_ids
{
	my ($server, $prefix, $n) = @_;

	$server->sql("insert into first select '$prefix' || g, queue_push('q', '1', dedup_id => '$prefix' || g) from generate_series(1, $n) g");
	$server->sql('select qlog_checkpoint()');
	return;
}

sub known
{
	my ($server) = @_;
	return $server->sql("begin; select count(*) from first where id = queue_push('q', '2', dedup_id => dedup); rollback");
}

# The ids that the last start has found in files.
sub taken_over
{
	my ($server) = @_;
	return (slurp_file($server->logfile) =~ /qlog: files hold (\d+) dedup ids/g)[-1] // 0;
}

$node->sql("select queue_create('q'); create table first (dedup text, id uuid)");
push_ids($node, 'a', 6000);
$node->sql("select queue_push('q', '0'); select qlog_checkpoint()");

# The files that the copied checkpoint vouches for outlast the merges during a backup.
my $backup = QlogWire->to($node);
$backup->query("select pg_backup_start('slow', true)");
push_ids($node, "b$_.", 5000) foreach 1 .. 4;

# A second backup begins when the server is quiet, and the last confirm is in a checkpoint that it will not get.
$node->sql('select qlog_checkpoint()') foreach 1 .. 3;
my $copy = QlogLine::standby('copy', $node);
$backup->query('select 1 from pg_backup_stop(false)');
QlogLine::replayed($copy, $node);
$copy->promote;
is(known($copy), 26000, 'a new standby knows all ids');
cmp_ok(taken_over($copy), '>=', 6000 - 1638, 'it has taken the files over');
cmp_ok(taken_over($copy), '<=', 6000, '... up to its checkpoint');

# A standby's sessions leave lost files to the follower's process, which would write beside them.
my $export = "select count(dedup_id) from queue_export('q')";
my $reader = QlogLine::standby('reader', $node);
$reader->poll_sql($export, 26000);
$reader->freeze('qlog checkpointer');
unlink glob $reader->qlog_dir . '/dedup/*.qrun';
is($reader->sqlstate($export), 'XX001', 'an export on a standby reports lost files');
is(scalar(() = glob $reader->qlog_dir . '/dedup/*.qrun'), 0, '... and writes none');
$reader->thaw;
ok($reader->poll_sql($export, 26000), '... until they are mended in the background');

# A session that mends can be cancelled in the middle of a pass over the logs. The others go on from there.
$reader->promote;
$reader->sql("select queue_create('second'); select queue_push('second', '1', dedup_id => 'x')");
$reader->freeze('qlog checkpointer');
unlink glob $reader->qlog_dir . '/dedup/*.qrun';
my $mender = $reader->stop_at('dedup-reread', $export);
$reader->sql("select pg_cancel_backend(pid) from pg_stat_activity where query like 'select count(dedup_id)%'");
append_to_file($reader->data_dir . '/pgsql_tmp.qlog_go_on', '');
$mender->finish;
like(slurp_file($reader->logfile), qr/canceling statement due to user request/, 'a session that mends is cancelled');
is(scalar(() = slurp_file($reader->logfile) =~ /stopped at "dedup-reread"/g), 1, '... before the next file');
$reader->thaw;
is(known($reader), 26000, '... and no id is lost');
$reader->stop;

# The two part, and the copy gets further. The original's later files name positions that the copy has used otherwise.
push_ids($node, 'original', 4000);
push_ids($copy, "copy$_.", 1000) foreach 1 .. 4;
$copy->sql("select queue_push('q', '0')") foreach 1 .. 30;
$copy->sql('select qlog_checkpoint()');
$_->stop foreach $node, $copy;
unlink glob $copy->qlog_dir . '/dedup/*';
copy($_, $copy->qlog_dir . '/dedup') or die "$_: $!" foreach glob $node->qlog_dir . '/dedup/*';
$copy->start;
is(known($copy), 30000, "with the original's files it knows its own ids");
is($copy->sql("select count(*) from generate_series(1, 4000) g where queue_push('q', '1', dedup_id => 'original' || g) is not null"), 4000, '... and takes those of the other');
is($copy->sql('select ready from qlog_stat_queues'), 34031, '... as new');
$copy->stop;
done_testing();
