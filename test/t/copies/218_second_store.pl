# The store that takes the checkpoints during a base backup: readers switch to it and back, a crash at any step loses
# nothing, and a lack of room for it only postpones checkpoints.

use strict;
use warnings;

use Digest::MD5 ();
use PostgreSQL::Test::Utils;
use QlogLongBackup;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogLongBackup::server('main', "qlog.state_memory = '4MB'", "qlog.checkpoint_timeout = '50ms'", 'qlog.debug_snapshots = off');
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

# A new session shows a setting once the checkpointer has the signal. It reloads only after the step that it is in.
sub await_reload
{
	$node->freeze('qlog checkpointer');
	$node->thaw;
	return;
}

# Has the checkpointer stop at this point from now on, and returns a function that waits until it has.
sub stop_at
{
	my ($point) = @_;
	my $offset = -s $node->logfile;

	$node->sql("alter system set qlog.debug_stop = '$point'; select pg_reload_conf()");
	$node->poll_sql('show qlog.debug_stop', $point);
	await_reload();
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
$node->freeze('qlog checkpointer');
$backup = QlogLongBackup::begin($node);
$node->fault('store=ENOSPC');
$node->thaw;
push_one();
$node->poll_sql(q{select state = 'waiting for a base backup' and last_error ~ 'could not copy the checkpoint'
	from qlog_stat_workers where role = 'checkpointer'});
push_one();
has_all('without room for a second store, pushes go on');
$node->fault('');
await_reload();
$backup->close;
$node->sql('select qlog_checkpoint()');
is($node->sql(q{select last_error is null from qlog_stat_workers where role = 'checkpointer'}), 't', '... and checkpoints after the backup');
$node->stop;

# A long replay frees the objects of dropped queues as it goes. If it has staged rows, it does not wait for a base
# backup that began during the start, and that backup opens too.
my ($rounds, $keys) = (10, 15_000);
$node = QlogLongBackup::server('replayed', "qlog.state_memory = '4MB'", "qlog.checkpoint_timeout = '50ms'");
my $tool = QlogLongBackup::begin($node);

# Delayed messages never leave memory. All these together would fill it twice.
$node->sql(q{set synchronous_commit = off;
	do $$ begin for round in 1 .. 40 loop
		perform queue_push('brief', '1', deliver_at => now() + interval '1 day') from generate_series(1, 2500); commit;
		perform queue_drop('brief'); commit;
		perform qlog_checkpoint(); end loop; end $$});
is(QlogLongBackup::work($node, $rounds, $keys), '', 'queues come and go during a backup');

# The start finds a backup running, so it begins with the frozen store.
$node->append_conf('postgresql.conf', "qlog.debug_stop = 'divert-before-settle'");
$node->kill9_everything;
$node->start;
$tool = QlogLongBackup::begin($node);
my $frozen = QlogLongBackup::frozen_store($node);
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');

is($node->sql(q{select ready from qlog_stat_queues where queue = 'keyed'}), $keys, 'the queues open during the next backup');
ok(-e QlogLongBackup::second_store($node), '... with the staged rows in a second store');
$path = QlogLongBackup::copy_files($node, 'during');
append_to_file("$path/backup_label", $tool->value('select labelfile from pg_backup_stop(false)'));
is(Digest::MD5::md5_hex(slurp_file("$path/qlog/store/data.mdb")), $frozen, '... and not in the first');
QlogLongBackup::restore($node, $path, $rounds, $keys, 'that backup', conf => "qlog.debug_stop = ''");
QlogLongBackup::check($node, $rounds, $keys, 'the original');
$node->stop;
done_testing();
