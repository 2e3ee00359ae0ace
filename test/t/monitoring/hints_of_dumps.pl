# The finding about dumps: its hint is true and harmless, and it ends with its cause.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogHints;
use Test::More;

QlogNode::plain_layout();

my $node = hints_server('qlog.segment_size = 1MB', 'qlog.max_message_size = 64kB', 'qlog.compression_level = 0',
	'qlog.scrub_interval = 0', 'qlog.reclaim_naptime = 100ms', 'qlog.retention_naptime = 100ms',
	'qlog.checkpoint_timeout = 100ms');
my $q = $QlogHints::QUEUE;

# Fills three files of the staged queue, and returns the first.
sub fill_files
{
	stage();
	as('app', "select count(queue_push($q, to_json(repeat('x', 10000)))) from generate_series(1, 30)") foreach 1 .. 10;
	return first_file();
}

sub first_file
{
	return $node->log_dir($node->sql("select log_id from qlog_queues where queue = $q")) . '/r00000001.qlog';
}

sub await_removal
{
	my ($file, $name) = @_;

	$node->wait_until(sub { $node->sql('select qlog_checkpoint(true)'); !-e $file }, "the removal of $file");
	return pass($name);
}

subtest 'dump_keeps_files' => sub {
	my $file = fill_files();
	my $dump = begin_dump($node, 'postgres');
	my $messages = $node->sql('select count(*) from qlog_messages');

	like(hint_of('dump_keeps_files'), qr/once the dump has ended/, 'the hint');
	as('app', "select queue_purge($q)");
	produces_ok();
	$node->sql('select qlog_checkpoint(true)');
	ok(-e $file, 'the dump keeps a file of purged messages');
	harmless('reading', sub { is(read_dump($dump), $messages, 'and still gets them') });
	$dump->close;
	ended('dump_keeps_files', 'with the dump');
	await_removal($file, 'the file is reclaimed then');
};

$node->stop;
done_testing();
