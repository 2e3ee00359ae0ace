# What the WAL has is written again, whatever the shape of the damage: the end of the logs is overwritten, a file is cut short or gone,
# or the damage lies on both sides of the end of a file. A short log that the WAL cannot mend still refuses the start.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;
use Time::HiRes qw(usleep);

QlogNode::plain_layout();

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [ "qlog.segment_size = '1MB'", 'qlog.compression_level = 0', 'fsync = off' ]);
my ($queue, $log);
my $queues = 0;
my $all = join ' ', 1 .. 30;

sub file { return sprintf '%s/r%08d.qlog', $node->log_dir($_[1] // $log), $_[0] }
sub written { return length(slurp_file($_[0]) =~ s/\0+\z//r) }
sub cut { return truncate(file($_[0]), $_[1]) || die $! }

# Ten of these messages fill a file.
sub push_each
{
	return $node->sql(join '', map { "select queue_push('$queue', json_build_array($_, repeat('x', 100000))::text);" } @_);
}

sub new_queue
{
	$queue = 'q' . ++$queues;
	$node->sql("select queue_create('$queue')");
	$log = $node->sql("select log_id from qlog_queues where queue = '$queue'");
	return;
}

# Three files lie below qlog's checkpoint.
sub fill_new_queue
{
	new_queue();
	push_each(1 .. 30);
	$node->sql('select qlog_checkpoint()');
	return;
}

sub shown { return $node->sql("select string_agg(payload->>0, ' ' order by message_id) from qlog_messages where queue = '$queue'") }
sub findings { return $node->sql("select count(*) from qlog_verify('$queue', deep => true)") }

# Kills the server, does the damage, and starts the server. Returns what it has logged since.
sub crash_with
{
	my ($damage) = @_;

	$node->kill9_everything;
	$damage->();
	my $mark = -s $node->logfile;

	$node->start;
	$node->sqlstate('select count(*) from qlog_queues');
	return slurp_file($node->logfile, $mark);
}

foreach (
	[ 'the active file is cut short', sub { cut(3, 450_000) } ],
	[ 'a closed file is cut short', sub { cut(2, 450_000) } ],
	[ 'a closed file is empty', sub { cut(2, 0) } ],
	[ 'all files are empty', sub { cut($_, 0) foreach 1 .. 3 } ],
	[ 'a closed file is gone', sub { unlink file(2) or die $! } ],
	[ 'the first file is gone', sub { unlink file(1) or die $! } ],
	[ 'zeros end one file and begin the next', sub { QlogNode::patch(file(1), written(file(1)) - 512, "\0" x 512); QlogNode::patch(file(2), 0, "\0" x 512) } ])
{
	my ($what, $damage) = @$_;

	fill_new_queue();
	like(crash_with($damage), qr/WARNING:.*mended from the WAL/, "$what: the start says that it has mended the log");
	is(shown() . '; ' . findings(), "$all; 0", "$what: all messages are back, and the files are sound");

	fill_new_queue();
	$damage->();
	is($node->sql("select count(messages) from qlog_repair('$queue', $_)"), 0, "$what: a repair loses nothing, dry_run $_") foreach 'true', 'false';
	is(shown() . '; ' . findings(), "$all; 0", "$what: it restores all messages");
}

# The server prepares the next file of a growing log in the background.
sub await_next_file
{
	until (-e file(4))
	{
		$node->sql("select queue_push('$queue', '[]')");
		$node->sql("delete from qlog_messages where queue = '$queue' and payload::text = '[]'");
		usleep(50_000);
	}
	$node->sql('select qlog_checkpoint()');
	return;
}

# A running server knows where the log ends, even if that file is gone. File 4 has no records yet.
foreach my $first (4, 3, 1)
{
	fill_new_queue();
	await_next_file();
	unlink map { file($_) } $first .. 4;
	is($node->sql("select count(messages) from qlog_repair('$queue', false)"), 0, "the files from $first on are gone: a repair loses nothing");
	push_each(31 .. 42);
	crash_with(sub { });
	is(shown() . '; ' . findings(), join(' ', 1 .. 42) . '; 0', "the files from $first on are gone: the log goes on");
}

# The WAL has nothing of the active file, or that file had no records.
foreach my $messages (0, 5)
{
	new_queue();
	push_each(1 .. $messages) if $messages;
	$node->sql('select qlog_checkpoint(); checkpoint');
	unlink glob $node->log_dir($log) . '/*.qlog';
	is($node->sql("select coalesce(sum(messages), 0) from qlog_repair('$queue', false)"), $messages, "the active file is gone with $messages messages: a repair gives up these");
	push_each(31 .. 42);
	crash_with(sub { });
	is(shown() . '; ' . findings(), join(' ', 31 .. 42) . '; 0', "the active file is gone with $messages messages: the log goes on");
}

# The session that repairs has the removed file open.
new_queue();
my $session = QlogWire->to($node);

$session->value("select queue_push('$queue', '[$_]')") foreach 1, 2;
$session->value("select count(*) from queue_peek('$queue', batch => 2); select qlog_checkpoint()");
unlink file(1) or die $!;
$session->value("select count(*) from qlog_repair('$queue', false)");
ok(-e file(1), 'a session that has used a file notices that it is gone');
is(shown() . '; ' . findings(), '1 2; 0', 'and its repair restores the messages');
$session->close;

# A start that cannot write the mend keeps the stash, so the next one mends.
foreach ([ 'two closed files are gone', sub { unlink file($_) or die $! foreach 1, 2 } ], [ 'the active file is cut short', sub { cut(3, 450_000) } ])
{
	my ($what, $damage) = @$_;

	fill_new_queue();
	my $directory = $node->log_dir($log);

	# Redo writes the stash while there is room. Without the log's directory, qlog does not start yet.
	crash_with(sub { $damage->(); rename $directory, "$directory.away" or die $! });
	$node->fault('create=ENOSPC, extend=ENOSPC');
	like(crash_with(sub { rename "$directory.away", $directory or die $! }), qr/could not recover.*No space left/s, "$what: a full disk holds up the start");
	$node->fault('');
	$node->restart;
	is(shown() . '; ' . findings(), "$all; 0", "$what: with room, all messages are back");
}

# Jobs are finished, leased and retried between the pushes that the cut takes.
new_queue();
foreach my $n (1 .. 6)
{
	push_each($n);
	$node->sql(("select from queue_pop('$queue', lease => '1 h')", "select queue_ack(lease_id) from queue_pop('$queue')",
		"select queue_nack(lease_id, NULL, '1 h') from queue_pop('$queue')")[ $n % 3 ]);
}
$node->sql('select qlog_checkpoint()');
crash_with(sub { cut(1, 50_000) });
is(shown() . '; ' . findings(), '2 3 5 6; 0', 'a mend brings back the unfinished jobs, and no others');

# The jobs of a lost file are finished, but their dedup ids still count.
new_queue();
$node->sql("select queue_push('$queue', to_json(repeat('x', 100000)), dedup_id => 'first')");
push_each(2 .. 15);
$node->sql("select count(*) from queue_pop('$queue', 15, auto_ack => true)");
$node->sql("select queue_purge('$queue')");
$node->sql('select qlog_checkpoint()');
crash_with(sub { unlink glob file(1) =~ s/qlog$/*/r });
$node->sql("select queue_push('$queue', '[1]', dedup_id => 'first')");
is(shown(), '', 'the dedup id of a finished job comes back');

# The last commits are jobs that were finished beside rows. The witness knows that they were durable.
$node->sql('create table done (n int)');
foreach ([ 'has noise in its last sectors', sub { QlogNode::patch($_[0], written($_[0]) - 2000, 'noise' x 400) } ], [ 'is empty', sub { truncate $_[0], 0 or die $! } ])
{
	my ($what, $damage) = @$_;

	fill_new_queue();
	$node->sql('truncate done; checkpoint; select qlog_checkpoint()');
	$node->freeze('qlog checkpointer');
	$node->sql("insert into done select (payload->>0)::int from queue_pop('$queue', auto_ack => true);" x 20);

	# The guards confirm these commits in the meantime.
	$node->freeze_idle_guards;
	my ($system) = grep { written($_) > 32 } reverse sort glob $node->log_dir(0) . '/*.qlog';

	like(crash_with(sub { $damage->($system) }), qr/WARNING:.*mended from the WAL/, "the system log $what: the start mends it");
	is($node->sql(q{select string_agg(n::text, ' ' order by n) from done}) . ' ' . shown(), $all, "the system log $what: each job is either done or waiting");
}

# A device may be missing, so a start does not make up for the active file by itself.
fill_new_queue();
crash_with(sub { unlink map { file($_) } 1 .. 4 });
is($node->sqlstate('select count(*) from qlog_messages'), 'XX001', 'a log without files refuses the start');
$node->sql('select from qlog_repair(NULL, false)');
is($node->sql('select distinct queue from qlog_verify()'), $queue, 'qlog_verify then names the queue that is out of service');
$node->sql("select from qlog_repair('$queue', false)");
is(shown(), $all, 'its repair restores what the WAL has');

# The cut takes messages 5 to 9, and the WAL has those from 7 on.
new_queue();
push_each(1 .. 6);
$node->sql('checkpoint');
push_each(7 .. 9);
$node->sql('select qlog_checkpoint()');
crash_with(sub { cut(1, 450_000) });
is($node->sqlstate('select count(*) from qlog_messages'), 'XX001', 'a short log that the WAL cannot fill refuses the start');
is(-s file(1), 450_000, 'and stays as it is');
$node->sql('select from qlog_repair(NULL, false)');
is($node->sql("select sum(messages) from qlog_repair('$queue', false)"), 2, 'its repair gives up only what the WAL lacks');
is(shown(), '1 2 3 4 7 8 9', 'and restores the rest');

# The push to a local queue is in no WAL.
$node->sql(q{select queue_create('local', '{"replication": "none"}'); select qlog_checkpoint()});
$node->freeze('qlog checkpointer');
$node->sql(q{select queue_push('local', '"only here"')});
push_each(10);
$node->freeze_idle_guards;
my $local = file(1, $node->sql(q{select log_id from qlog_queues where queue = 'local'}));

crash_with(sub { truncate $local, 0 or die $! });
is($node->sqlstate('select count(*) from qlog_messages'), 'XX001', 'lost work of a local queue refuses the start');
$node->stop;

done_testing();
