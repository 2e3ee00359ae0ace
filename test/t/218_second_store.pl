# The store that takes the checkpoints during a base backup: readers switch to it and back, a crash at any step loses
# nothing, and a lack of room for it only postpones checkpoints.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLongBackup;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogLongBackup::server('main', "qlog.state_memory = '4MB'", "qlog.checkpoint_timeout = '50ms'", 'qlog.snapshot_interval = 0');
my $second = QlogLongBackup::second_store($node);
my $pushed = 100;

sub push_one
{
	$node->sql("select queue_push('kept', '" . ++$pushed . "')");
	return;
}

sub has_all
{
	my ($what) = @_;

	return is($node->sql(q{select count(*), sum(payload::text::int) from queue_peek('kept', batch => 1000)}),
		$pushed . '|' . $pushed * ($pushed + 1) / 2, $what);
}

sub await_in_place
{
	$node->wait_until(sub { !-e $second }, 'the second store to replace the first');
	return;
}

# Has the checkpointer stop at this point from now on, and returns a function that waits until it has.
sub stop_at
{
	my ($point) = @_;
	my $offset = -s $node->logfile;

	$node->sql("alter system set qlog.debug_stop = '$point'; select pg_reload_conf()");
	$node->poll_sql('show qlog.debug_stop', $point);
	return sub {
		$node->wait_until(sub { $node->log_contains("stopped at \"$point\"", $offset) }, $point);
		$node->sql('alter system reset qlog.debug_stop');
	};
}

# One session reads a sleeper from each store. A stale store would deliver a message again.
$node->sleep_mode('always');
$node->sql(q{select queue_push('keyed', i::text, 'key') from generate_series(1, 9) i});
my $reader = QlogWire->to($node);

sub pop_sleeper
{
	$node->wait_until(
		sub {
			$node->sql('select qlog_checkpoint()');
			$node->sql(q{select objects from qlog_stat_memory where kind = 'partition'}) <= 3;
		},
		'the partition to sleep');
	return $reader->value(q{select payload from queue_pop('keyed', 1, '', 'key', auto_ack => true)});
}

my @got = pop_sleeper();
foreach (1, 2)
{
	my $session = QlogLongBackup::begin($node);

	push @got, pop_sleeper(), pop_sleeper();
	ok(-e $second, 'checkpoints are diverted');
	$session->close;
	await_in_place();
	push @got, pop_sleeper(), pop_sleeper();
}
is("@got", join(' ', 1 .. 9), 'a session follows the sleepers from store to store');
$reader->close;
$node->sleep_mode('never');

# A restore ignores the second store, which a tool may have copied while it changed.
my $backup = QlogLongBackup::begin($node);
push_one();
$node->sql('select qlog_checkpoint()');
my $path = QlogLongBackup::copy_files($node, 'torn');
append_to_file("$path/backup_label", $backup->value('select labelfile from pg_backup_stop(false)'));
QlogNode::patch("$path/qlog/store/pgsql_tmp.qlog_store/data.mdb", 0, 'torn' x 4096);
system_or_bail('cp', grep({ m{/[0-9A-F]{24}$} } glob $node->data_dir . '/pg_wal/*'), "$path/pg_wal");
my $copy = QlogNode->new('copy');
$copy->init_from_backup($node, 'torn');
chmod 0700, $copy->qlog_dir or die $!;
$copy->start;
is($copy->sql(q{select count(*) from queue_peek('kept', batch => 1000)}), $pushed, 'a copy with a torn second store opens');
ok(!$copy->log_contains('damaged') && !-e QlogLongBackup::second_store($copy), '... and has discarded it unread');
$copy->stop;
await_in_place();

foreach my $point (qw(divert-before-publish divert-between-renames))
{
	my $reached = stop_at($point);

	$backup = QlogLongBackup::begin($node);
	push_one();
	if ($point eq 'divert-between-renames')
	{
		$node->sql('select qlog_checkpoint()');
		$backup->close;
	}
	$reached->();
	push_one();
	$node->kill9_everything;
	$node->start;
	has_all("a crash at $point loses nothing");
	is(join(' ', map { s{.*/}{}r } glob $node->qlog_dir . '/store/*'), 'data.mdb lock.mdb', '... and leaves one store');
}

# No room for the copy.
$node->sql('select qlog_checkpoint()');
$backup = QlogLongBackup::begin($node);
$node->fault('store=ENOSPC');
push_one();
$node->poll_sql(q{select state = 'waiting for a base backup' and last_error ~ 'could not copy the checkpoint'
	from qlog_stat_workers where role = 'checkpointer'});
push_one();
has_all('without room for a second store, pushes go on');
$node->fault('');
$backup->close;
$node->sql('select qlog_checkpoint()');
is($node->sql(q{select last_error is null from qlog_stat_workers where role = 'checkpointer'}), 't', '... and checkpoints after the backup');
$node->stop;
done_testing();
