# What the WAL has since PostgreSQL's last checkpoint is not lost to a zeroed sector: a start mends it, and so does qlog_repair.
# What the WAL lacks costs only its own messages and their key, and the dry run counts them. long/one_bad_sector.pl draws the places.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $node = QlogNode->started('main', init => { allows_streaming => 1 });
my $queues = 0;

# Each message has a record of its own, which is larger than a sector.
sub push_each
{
	my ($queue, $key, @numbers) = @_;

	$node->sql(join '', map { qq{select queue_push('$queue', '["message $_.", "} . ('x' x 1100) . qq{"]', '$key');} } @numbers);
	return;
}

sub new_queue
{
	my $queue = 'q' . ++$queues;

	$node->sql(qq{select queue_create('$queue', '{"compression_level": 0}')});
	return ($queue, $node->log_dir($node->sql("select log_id from qlog_queues where queue = '$queue'")) . '/r00000001.qlog');
}

# Zeroes 512 bytes around the beginning of a message, and so the end of the one before it.
sub zero_before { return QlogNode::patch($_[0], index(slurp_file($_[0]), "message $_[1].") - 400, "\0" x 512) }

sub shown
{
	return $node->sql("select string_agg(substring(payload->>0 from '\\d+'), ' ' order by message_id) from qlog_messages where queue = '$_[0]'");
}

# With the checkpointer frozen, the work that follows stays above the mark.
sub hold_checkpoints
{
	$node->sql('select qlog_checkpoint()');
	$node->freeze('qlog checkpointer');
	return;
}

my ($queue, $file) = new_queue();

push_each($queue, 'a', 1 .. 9);
$node->sql('select qlog_checkpoint()');
zero_before($file, 5);
is($node->sql("select sum(messages) from qlog_verify('$queue')"), 2, 'a running server cannot read two messages');
like($node->sql("select messages, action from qlog_repair('$queue')"), qr/^\|.*would be restored from the WAL\z/, 'a dry run announces no loss');
is($node->sql("select sum(messages) from qlog_verify('$queue')"), 2, 'and changes nothing');
like($node->sql("select messages, action from qlog_repair('$queue', false)"), qr/^\|.*: restored from the WAL.*\z/, 'the repair restores them');
is(shown($queue), '1 2 3 4 5 6 7 8 9', 'in their order');
is($node->sql('select count(*) from qlog_verify(deep => true)'), 0, 'and the log is sound');

# Message 9 is older than PostgreSQL's checkpoint, and message 10 is newer.
$node->sql('checkpoint');
push_each($queue, 'a', 10, 11);
$node->sql('select qlog_checkpoint()');
zero_before($file, 10);
is($node->sql("select sum(messages) from qlog_repair('$queue')"), 1, 'a dry run counts only the message that the WAL lacks');
is($node->sql("select sum(messages) from qlog_repair('$queue', false)"), 1, 'so does the repair');
is(shown($queue), '1 2 3 4 5 6 7 8 10 11', 'which restores the other');

# A consumed message is no loss.
$node->sql("select from queue_pop('$queue', 2, auto_ack => true); checkpoint");
zero_before($file, 3);
is($node->sql("select sum(messages) from qlog_repair('$queue', $_)"), 1, "a finished message is not counted, dry_run $_") foreach 'true', 'false';

# A local queue has work behind the damage, which the WAL does not have.
$node->sql(q{select queue_create('local', '{"replication": "none"}')});
foreach my $place ('below', 'above')
{
	($queue, $file) = new_queue();
	hold_checkpoints() if $place eq 'above';
	push_each($queue, 'a', 1 .. 9);
	push_each('local', '', 1, 2);
	$node->sql('select qlog_checkpoint()') if $place eq 'below';
	$node->kill9_everything;
	zero_before($file, 5);
	my $mark = -s $node->logfile;

	$node->start;
	is(shown($queue), '1 2 3 4 5 6 7 8 9', "$place the mark: a start mends the damage by itself");
	is($node->sql("select count(*) from queue_pop('local', 9, auto_ack => true)"), 2, "$place the mark: the local queue loses nothing");
	like(slurp_file($node->logfile, $mark), qr/WARNING:.*mended from the WAL.*\n.*DETAIL:.*r00000001\.qlog" at byte \d+/, "$place the mark: the log says so");
	is($node->sql('select count(*) from qlog_verify(deep => true)'), 0, "$place the mark: the logs are sound");
}

# The creation of a key is lost before PostgreSQL's checkpoint. One later commit joins that key with another queue.
my ($other) = new_queue();
my $system = $node->log_dir(0) . '/r00000001.qlog';

($queue) = new_queue();
hold_checkpoints();
push_each($queue, 'a', 1, 2);
push_each($queue, 'lost key', 3);
push_each($queue, 'a', 4);
$node->sql('checkpoint');
$node->sql(qq{select queue_push('$queue', '["message 5."]', 'lost key'), queue_push('$other', '["message 6."]')});
push_each($queue, 'a', 7);
push_each($other, '', 8);
$node->kill9_everything;
QlogNode::patch($system, index(slurp_file($system), 'lost key'), "\0" x 8);
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'start-before-refusal'");
$node->start;
my $report = q{select coalesce(queue, '?'), first_position, messages from qlog_repair(NULL, %s) where first_position is not null order by 1};
my ($announced, $definitions);

# These calls come before the start has failed, and wait for its result.
my @calls = map { IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', $_->[0] ], '<', \undef, '>', $_->[1], '2>', \my $said) }
  [ sprintf($report, 'true'), \$announced ], [ 'select qlog_dump_definitions(NULL)', \$definitions ];
$node->poll_sql(q{select count(*) from pg_stat_activity where backend_type = 'client backend' and wait_event_type = 'Extension'}, 2);
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$_->finish foreach @calls;
chomp($announced, $definitions);
$node->append_conf('postgresql.conf', "qlog.debug_stop = ''");

is($definitions, '[]', 'a dump that meets a failing start goes on without the queues');
is($announced, '?|0|2', 'a dry run counts the messages of that key, in the logs and in the WAL');
is($node->sql('select sum(messages) from qlog_repair(NULL)'), 2, 'each of them once');
like($node->sql('select action from qlog_repair(NULL)'), qr/^1 commits would be kept without some of their messages.*lower bound/ms, 'and says what it cannot count');
is($node->sql(sprintf $report, 'false'), $announced, 'one repair gives up just these');
is(shown($queue) . '; ' . shown($other), '1 2 4 7; 6 8', 'all other work is kept, before and after the checkpoint');
ok($node->log_contains('1 commits were kept without some of their messages'), 'the log tells of the half commit');
$node->kill9_everything;
$node->start;
is(shown($queue) . '; ' . shown($other), '1 2 4 7; 6 8', 'the next start agrees');

# A rename is lost, and a later commit has used the old name.
my ($renamed) = new_queue();

push_each($renamed, '', 1);
hold_checkpoints();
$node->sql("select queue_rename('$renamed', 'lost name')");
push_each($other, '', 9);
$node->sql('checkpoint');

# Without the guards, no decision on the last commit is logged.
$node->freeze_idle_guards;
$node->sql(qq{begin; select queue_create('$renamed'); select queue_push('$renamed', '["message 2."]'); commit});
$node->kill9_everything;
($system) = grep { slurp_file($_) =~ /lost name/ } glob $node->log_dir(0) . '/*.qlog';
QlogNode::patch($system, index(slurp_file($system), 'lost name'), "\0" x 9);
$node->start;
is($node->sql("select queue from qlog_repair(NULL, $_) where action ~ '^two queues have this name'"), $renamed, "the report names a shared name, dry_run $_")
  foreach 'true', 'false';
$node->sql("select queue_rename('$renamed', 'parted')");
is(join(' ', sort map { shown($_) } $renamed, 'parted'), '1 2', 'a rename brings both queues within reach');

# The first delayed push of a queue creates its side queue. That commit is lost, but no delayed message is.
my ($later) = new_queue();

hold_checkpoints();
my $written = sub { length(slurp_file($system) =~ s/\0+\z//r) };
my $push_delayed = sub { $node->sql(qq{select queue_push('$later', '["message $_[0]."]', delay => '1 day')}) };

$node->sql('checkpoint');
my $creation = $written->();

$push_delayed->(1);
$node->sql('checkpoint');
$push_delayed->(2);
$node->kill9_everything;
QlogNode::patch($system, $creation + 60, 'damage');
$node->start;
is($node->sql('select sum(messages) from qlog_repair(NULL, false)'), 0, 'a lost side queue costs no message');
is(shown($later), '1 2', 'neither in the logs nor in the WAL');

# The file of the low-water mark is written again.
$node->sql(q{select queue_drop('q1')});
$node->wait_until(sub { $node->sql('select qlog_checkpoint(true)'); -e $node->qlog_dir . '/FLOOR' }, 'the removal of a log');
$node->stop;
QlogNode::patch($node->qlog_dir . '/FLOOR', 0, "\0" x -s $node->qlog_dir . '/FLOOR');
$node->start;
is(shown($queue) . '; ' . shown($other), '1 2 4 7; 6 8 9', 'a zeroed FLOOR costs nothing');
$node->stop;

done_testing();
