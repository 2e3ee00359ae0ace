# After a repair or a mend, qlog starts and no finding stays, wherever a file was cut.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [ 'qlog.compression_level = 0', 'fsync = off', "qlog.checkpoint_timeout = '1h'", "qlog.reclaim_naptime = '100ms'" ]);

sub log_of { return $node->sql("select log_id from qlog_queues where queue = '$_[0]'") }
sub files_of { return glob $node->log_dir($_[0]) . '/*.qlog' }
sub written { return length(slurp_file($_[0]) =~ s/\0+\z//r) }
sub findings { return $node->sql('select file, finding from qlog_verify(deep => true)') }
sub shown { return $node->sql("select string_agg(payload->>0, ' ' order by position) from qlog_messages where queue = '$_[0]'") }

sub crash_with
{
	$node->kill9_everything;
	$_[0]->();
	$node->start;
	return;
}

# ---- The active file is cut under a running server, and the WAL no longer has its three records

# Each queue has the length that is left of its file, given that of a record, and the messages that are left.
my %cuts = (
	empty => [ sub { 0 }, '' ],
	in_header => [ sub { 10 }, '' ],
	in_first => [ sub { 32 + 100 }, '' ],
	between => [ sub { 32 + $_[0] }, '1 ' ],
	just_begun => [ sub { 32 + $_[0] + 10 }, '1 ' ],
	almost_whole => [ sub { 32 + 3 * $_[0] - 10 }, '1 2 ' ]);
my @queues = sort keys %cuts;

foreach my $queue (@queues)
{
	$node->sql("select queue_create('$queue');" . join '', map { "select queue_push('$queue', json_build_array($_, repeat('x', 1000))::text);" } 1 .. 3);
}
$node->sql('select qlog_checkpoint(); checkpoint');
foreach my $queue (@queues)
{
	my ($file) = files_of(log_of($queue));
	my ($length, $left) = @{ $cuts{$queue} };

	truncate $file, $length->(4 + unpack 'V', substr slurp_file($file), 32, 4) or die $!;
	is($node->sql("select sum(messages) from qlog_repair('$queue', false)"), 3 - length($left) / 2, "$queue: a repair gives up the lost messages");
}
crash_with(sub { });
$node->sql("select queue_push('$_', '[4]')") foreach @queues;
is_deeply([ map { shown($_) } @queues ], [ map { "$cuts{$_}[1]4" } @queues ], 'qlog starts with the other messages, and the logs go on');
is(findings(), '', 'no finding stays');

# Nothing is missing if the messages of a removed file were finished, but the checkpoint still expects that file.
$node->sql(q{select queue_push('finished', '[1]'); select queue_pop('finished', auto_ack => true); select qlog_checkpoint(); checkpoint});
unlink files_of(log_of('finished')) or die $!;
$node->sql(q{select from qlog_repair('finished', false)});
crash_with(sub { });
is($node->sqlstate(q{select queue_push('finished', '[2]')}), $node->sqlstate('select'), 'qlog starts after the repair of a file without needed messages');

# ---- A queue that is newer than the checkpoint loses its file or its directory, alone or beside an older queue

foreach ([ 'new_file', sub { unlink files_of($_[0]) or die $! } ], [ 'new_directory', sub { rename $node->log_dir($_[0]), $node->basedir . "/lost$_[0]" or die $! }, 'old' ])
{
	my ($queue, $lose, @others) = @$_;

	$node->sql('checkpoint;' . join('', map { "select queue_push('$_', '[1]');" } @others) . 'select qlog_checkpoint()');
	$node->freeze('qlog checkpointer');
	$node->sql("begin; create table $queue (); select queue_create('$queue'); commit; select queue_push('$queue', '[1]')");
	my @logs = map { log_of($_) } $queue, @others;

	# A peek writes the entries out. If only the WAL had them, the start would simply restore them.
	$node->sql("select from queue_peek('$queue')");
	crash_with(sub { $lose->($_) foreach @logs });
	is($node->sqlstate('select from qlog_messages'), 'XX001', "$queue: the start is refused, since a device may be missing");
	$node->sql('select from qlog_repair(NULL, false)');
	$node->sql("select from qlog_repair('$_', false)") foreach $queue, @others;
	$node->restart;
	is(shown($_) . findings(), '1', "$queue: one repair of the start brings back the message of $_") foreach $queue, @others;
}

# ---- The system log is cut below the checkpoint while the server is down

foreach my $part (0.5, 0)
{
	$node->sql('select qlog_checkpoint(true); checkpoint');
	$node->sql(q{select queue_push('busy', '[0]'); select queue_pop('busy', auto_ack => true);} x 10 . 'select qlog_checkpoint()');
	my ($file) = grep { written($_) > 32 } reverse files_of(0);

	crash_with(sub { truncate $file, $part && written($file) - 333 or die $! });
	$node->sql('select from qlog_repair(NULL, false)') if $node->sqlstate('select from qlog_queues') eq 'XX001';
	is(findings(), '', "the system log is cut to $part: no finding stays");

	# The checkpointer replaces the older snapshots before it serves this request.
	$node->sql('select qlog_checkpoint(); select qlog_checkpoint()');
	my $reader = begin_dump($node, 'postgres');

	$node->sql(q{select queue_push('busy', '[1]'); select queue_pop('busy', auto_ack => true)});
	is(read_dump($reader), $node->sql('select count(*) from qlog_messages'), "the system log is cut to $part: a dump under change has all messages");
}

# No start notices damage in a closed file of the system log. The file goes as an intact one does.
$node->stop;
append_to_file($node->log_dir(0) . '/r00000001.qlog', 'noise' x 40);
$node->start;
$node->sql(q{select queue_push('busy', '[0]'); select qlog_checkpoint(true);} x 2);
ok($node->poll_query_until('postgres', q{select count(*) = 0 from qlog_verify()}),
	'a damaged file of the system log is deleted');
$node->stop;

done_testing();
