# A dump keeps only the log files that it may need, and keeps them until it ends, as it keeps dead rows.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

QlogNode->plain_layout;
my $node = QlogNode->started(
	'main',
	conf => [
		'fsync = off', 'qlog.segment_size = 1', 'qlog.max_message_size = 64', 'qlog.compression_level = 0',
		'qlog.reclaim_naptime = 100', 'qlog.retention_naptime = 100', 'qlog.snapshot_interval = 1', 'qlog.checkpoint_timeout = 100'
	]);

$node->sql('create table orders (id int primary key)');

# Pushes 300 messages, which fill three files. Returns the first file that has no earlier message.
sub fill_files
{
	my ($queue) = @_;
	my $push = "select count(queue_push('$queue', to_json(repeat('x', 10000)))) from generate_series(1, 30)";

	$node->sql(join ';', ($push) x 10);
	my $log = $node->sql("select log_id from qlog_queues where queue = '$queue'");
	my @written = grep { slurp_file($_) =~ /xxxx/ } sort glob $node->log_dir($log) . '/*.qlog';
	return $written[-2];
}

sub await_removal
{
	my ($file, $name) = @_;

	$node->wait_until(sub { !-e $file }, "the removal of $file");
	return pass($name);
}

# Reads the messages after the queues have changed, so that a replay is needed.
sub busy_dump
{
	my $session = begin_dump($node, 'postgres');

	$node->sql(q{select queue_create('passing'); select queue_drop('passing')});
	return read_dump($session);
}

sub keeps_files { return $node->sql(q{select exists (select from qlog_health(idle => '0 s') where finding = 'dump_keeps_files')}) }

my $dump = begin_dump($node, 'postgres');
is(read_dump($dump), 0, 'a database without queues has no messages to dump');
$dump->close;

$node->sql(q{select queue_create('empty')});
$dump = begin_dump($node, 'postgres');
my $unneeded_file = fill_files('empty');
$node->sql(q{select queue_purge('empty'); select qlog_checkpoint(true)});
await_removal($unneeded_file, 'the dump of empty queues keeps no files');
is(read_dump($dump), 0, 'and has none of the later messages');
$dump->close;

my %old_file = map { $_ => fill_files($_) } qw(purged dropped);
$dump = begin_dump($node, 'postgres');
my $new_file = fill_files('purged');
$node->sql(q{select queue_purge('purged'), queue_drop('dropped'); select qlog_checkpoint(true)});
await_removal($new_file, 'a file that began after the cut is reclaimed during the dump');
ok(-e $old_file{$_}, "the dump keeps an older file of the $_ queue") foreach sort keys %old_file;
is(read_dump($dump), 600, 'the dump has the messages that were purged and dropped after its snapshot');
is(read_dump($dump), 600, 'it can read them again');
is(keeps_files(), 't', 'qlog_health names the dump');
$dump->close;
await_removal($old_file{$_}, "the file of the $_ queue goes once the dump has ended") foreach sort keys %old_file;

$node->sql(q{select queue_push('mail', '1')});
$node->sql('create schema "Early"; create table "Early".lines (id int references orders)');
is(scalar(grep { $_->{kind} eq 'message' } rows_of(run_tool($node, qw(pg_dump --data-only postgres))->{output})),
	1, 'a foreign key that moves a later table ahead costs no message');

# Two parallel dumps have equal snapshots, but a queue-only push lies between their cuts.
my $first = begin_dump($node, 'postgres');
$node->sql(q{select queue_push('mail', '2')});
my $second = begin_dump($node, 'postgres');
my @workers = map { begin_dump($node, 'postgres', snapshot => $_->query('select pg_export_snapshot()')->{rows}[0][0]) } $first, $second;
$workers[0]->query('copy public.orders to stdout');
is(join(' ', map { read_dump($_) } @workers), '1 2', 'each worker of a parallel dump has the cut of its own leader');
$_->close foreach @workers, $first, $second;

# A file is closed early and rewritten without any entry, so the snapshot of the checkpoint names a place behind its end.
$node->sql(q{alter system set qlog.reclaim_timeout = 0; select pg_reload_conf()});
$node->sql(q{select queue_push('sealed', '"finished"'); select queue_push('sealed', '1'); select queue_pop('sealed', auto_ack => true)});
my ($sealed) = glob $node->log_dir($node->sql(q{select log_id from qlog_queues where queue = 'sealed'})) . '/*.qlog';
$node->wait_until(sub { slurp_file($sealed) !~ /finished/ }, 'the rewrite of the first file');
is(read_dump(begin_dump($node, 'postgres')), 3, 'a dump of an idle server reads rewritten files');
is(busy_dump(), 3, 'and so does a replay');

my $needed_file = fill_files('purged');
$dump = begin_dump($node, 'postgres');
$node->sql(q{select queue_purge('purged')});
$node->fault('measure=ENOSPC');
$node->sql('select qlog_checkpoint(true)');
is(read_dump($dump), 303, 'a dump keeps its files on a disk that is filling');
$dump->close;
await_removal($needed_file, 'they go when it ends');
$node->fault('');

$node->sql('alter system set qlog.debug_snapshots = off');
$node->stop;
unlink glob $node->qlog_dir . '/snapshots/*.qsnap';
$node->start;
is(read_dump(begin_dump($node, 'postgres')), 3, 'unchanged queues need no snapshot of the checkpoint');
like(busy_dump(), qr/no usable snapshot/, 'a replay fails without one');
$node->sql('select qlog_checkpoint(true)');
is(busy_dump(), 3, 'qlog_checkpoint(true) mends that');

$node->stop;
done_testing();
