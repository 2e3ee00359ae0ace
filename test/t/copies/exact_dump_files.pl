# A dump keeps only the log files that it may need, and keeps them until it ends, as it keeps dead rows.

use strict;
use warnings;

use File::Basename 'dirname';
use File::Path 'rmtree';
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

$node->sql('create table orders (id int primary key); create table notes (id int)');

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
$node->sql(q{select queue_create('idle'); select qlog_checkpoint(true); select queue_create('new')});
$dump = begin_dump($node, 'postgres');
my %new_file = map { $_ => fill_files($_) } qw(purged dropped idle new later);
my $later_log = dirname($new_file{later});
$node->sql(q{select queue_purge('purged'); select queue_drop(unnest('{dropped, idle, new, later}'::text[])); select qlog_checkpoint(true)});
await_removal($new_file{$_}, "a file of the $_ queue that began after the cut goes during the dump") foreach sort keys %new_file;
await_removal($later_log, 'so does the whole log of the later queue');
ok(-e $old_file{$_}, "the dump keeps an older file of the $_ queue") foreach sort keys %old_file;
is(read_dump($dump), 600, 'the dump has the messages that were purged and dropped after its snapshot');
is(read_dump($dump), 600, 'it can read them again');
is(keeps_files(), 't', 'qlog_health names the dump');
$dump->close;
await_removal($old_file{$_}, "the file of the $_ queue goes once the dump has ended") foreach sort keys %old_file;

# The checkpoint no longer has the log of a dropped queue, but its snapshot may.
foreach my $source ('checkpoint', 'snapshot')
{
	my $log = dirname(fill_files('crashed'));

	$dump = begin_dump($node, 'postgres');
	my $later_file = fill_files('crashed');
	$node->sql(q{select queue_drop('crashed'); select qlog_checkpoint(true)});
	$node->wait_until(sub { !-e $later_file }, "the removal of $later_file");
	ok(-d $log, 'a dump keeps a part of a dropped log');
	$node->stop('immediate');
	rmtree($node->qlog_dir . '/store') or die "no store: $!" if $source eq 'snapshot';
	$node->start;
	$node->wait_until(sub { !(() = glob "$log*") }, "the removal of $log");
	is($node->sql(q{select count(*) from qlog_messages}), 0, "after a crash, a start from the $source removes it");
}

# Returns a serializable transaction that has read the orders.
sub begin_blocker
{
	my $session = session_of($node, 'postgres');

	$session->value('begin isolation level serializable; select count(*) from orders');
	return $session;
}

# Returns a session that waits for a safe snapshot, as pg_dump --serializable-deferrable does.
sub begin_deferrable_dump
{
	my $session = session_of($node, 'postgres');

	$session->value($_) foreach q{select pg_catalog.set_config('search_path', '', false)}, 'begin',
	  'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY, DEFERRABLE';
	$session->send_query('select 1');
	$node->poll_wait_event('SafeSnapshot');
	return $session;
}

# Fills and purges a queue, until that happens behind the files that a dump keeps.
sub reclaims_later_files
{
	my ($name) = @_;
	my @files;

	$node->wait_until(
		sub {
			push @files, fill_files('purged');
			$node->sql(q{select queue_purge('purged'); select qlog_checkpoint(true); select pg_sleep(0.5)});
			return grep { !-e } @files;
		},
		'the removal of a later file');
	return pass($name);
}

# The first snapshot proves safe, although one of the two transactions ends long before the other.
fill_files('waiting');
my @blockers = map { begin_blocker() } 1, 2;
$dump = begin_deferrable_dump();
$node->sql(q{insert into orders values (1); select queue_purge('waiting')});
foreach my $blocker (@blockers)
{
	reclaims_later_files('files are reclaimed while a dump waits for a safe snapshot');
	$blocker->value('commit');
}
$dump->result;
is(read_dump($dump), 300, 'that dump has the messages of its snapshot');
$dump->close;

# The first transaction has missed a commit, and then writes. So the dump takes another snapshot, and waits again.
@blockers = begin_blocker();
$node->sql('begin isolation level serializable; insert into orders values (2); commit');
push @blockers, begin_blocker();
$dump = begin_deferrable_dump();
reclaims_later_files('files are reclaimed beside a snapshot that will prove unsafe');
fill_files('waiting');

# On an idle server, one snapshot of the checkpoint replaces all others. The next cut must lie above it.
my $last_file = fill_files('purged');
$node->sql(q{select queue_purge('purged'); select qlog_checkpoint(true)});
await_removal($last_file, 'the files go also when the server falls idle');
$blockers[0]->value('insert into notes values (3); commit');
$node->poll_sql('select cardinality(pg_safe_snapshot_blocking_pids(' . $dump->pid . ')) = 1');
$node->sql(q{insert into orders values (4); select queue_purge('waiting')});
reclaims_later_files('and beside the next one');
$blockers[1]->value('commit');
$dump->result;
is(read_dump($dump), 300, 'the dump has the messages of that later snapshot');
$dump->close;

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
