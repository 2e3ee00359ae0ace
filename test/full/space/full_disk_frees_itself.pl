# Another program fills the disk. Once a backlog is consumed or dropped, its space comes back and pushes are accepted again,
# even if the checkpoint that is owed, or its snapshot, is larger than the reserve. A small reserve keeps the test small.

use strict;
use warnings;

use QlogSmallDisk '160m';
use File::Path 'remove_tree';
use List::Util 'max';
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $MB = 1024 * 1024;
my $seed = $ENV{QLOG_SEED} // 1;
my $directory = QlogSmallDisk::directory() . '/qlog';
my $store = "$directory/store/data.mdb";
my $node = QlogNode->started('main',
	conf => [ "qlog.data_directory = '$directory'", 'qlog.disk_high_pct = 85', 'qlog.retention_naptime = 200ms', 'qlog.reclaim_naptime = 200ms',
		'qlog.disk_reserve = 8MB', 'qlog.preallocate = 0', 'log_statement = none' ]);
my $contents = q{select count(*), md5(string_agg(partition || position, ',' order by partition, position)) from qlog_messages where queue = 'keys'};
my $given_up = 'so no old one is kept';

$node->sql(q{select queue_create('keys')});

sub configure
{
	my ($name, $value) = @_;

	$node->sql("alter system set qlog.$name = '$value'; select pg_reload_conf()");
	return $node->poll_sql("show qlog.$name", $value);
}

# Pushes to every so manyth key of a range. The names of the keys are too random to compress.
sub push_keys
{
	my ($first, $last, $step) = @_;

	return $node->sql("select count(queue_push('keys', '0', md5('$seed' || g) || md5(g || '$seed'))) from generate_series($first, $last, $step) g");
}

sub snapshots
{
	my @paths = sort { ($a =~ /(\d+)\.qsnap/)[0] <=> ($b =~ /(\d+)\.qsnap/)[0] } glob "$directory/snapshots/*.qsnap";

	return @paths;
}

# Pushes 45 MB, and has a snapshot taken. The older one is deleted, or its place would be enough for the next.
sub make_backlog
{
	$node->poll_sql(q{select count(*) = 0 from qlog_files where held_by = 'reclaim'});
	$node->sql(q{set qlog.compression_level = 0; select count(queue_push('backlog', to_json(repeat('x', 1000000)))) from generate_series(1, 45)});
	$node->sql('select qlog_checkpoint(true)');
	my @paths = snapshots();
	unlink @paths[ 0 .. $#paths - 1 ];
	return;
}

# Runs the work, and fills the disk before the checkpointer has seen it. Two pages stay free, so that the first write is short.
sub fill_disk_after
{
	my ($work) = @_;

	$node->freeze('qlog checkpointer');
	$work->();
	QlogSmallDisk::ballast('crumbs', 8192);
	QlogSmallDisk::ballast('ballast', 'rest');
	QlogSmallDisk::drop_ballast('crumbs');
	$node->thaw;
	return;
}

sub consume
{
	$node->sql(q{select count(*) from queue_pop('backlog', 45, auto_ack => true)});
	return $node->poll_sql(q{select bool_and(first_position = next_position) from qlog_stat_partitions where queue = 'backlog'});
}

sub drop
{
	return $node->sql(q{select queue_drop('backlog')});
}

sub has_unused_end
{
	my ($path) = @_;
	my $size = (-s $path) || 0;

	return $size > 1e5 && (eval { slurp_file($path, $size - 1e5) } // '') =~ /\A\0+\z/;
}

# Closing a file frees its unused end, which might hold a snapshot. Here the other program takes that space too.
# Reclaim may also have closed a file during the push, so the backlog can lie in several.
sub consume_on_tight_disk
{
	my $log = $node->sql(q{select log_id from qlog_queues where queue = 'backlog'});

	fill_disk_after(
		sub {
			consume();
			QlogSmallDisk::ballast('tight', 'rest');
			$node->wait_until(sub { !grep { has_unused_end($_) } glob "$directory/qlog/q$log/*.qlog" }, "the end of the backlog's file to go");
		});
	return;
}

sub remove_ballast
{
	unlink map { QlogSmallDisk::directory() . "/$_" } qw(ballast tight greedy);
	return;
}

# The ballast stays, so only the backlog's space can bring the pushes back. The disk then has less than 80% in use.
sub frees_itself_ok
{
	my ($what, $expected) = @_;

	eval { $node->poll_sql("select disk_free > 32 * $MB and not pushes_refused from qlog_stat_log") }
	  or die $@, $node->sql('select disk_free, disk_reserve from qlog_stat_log; table qlog_disk_usage; table qlog_files; table qlog_stat_workers');
	is($node->sqlstate(q{select queue_push('backlog', '0'); select queue_purge('backlog')}), undef, "$what: pushes are accepted again");
	is($node->sql($contents), $expected, "$what: the other queue has all its messages");
	$node->wait_until(sub { snapshots() }, 'a snapshot');
	$node->poll_sql(q{select count(*) = 0 from qlog_stat_workers where last_error <> ''});
	return remove_ballast();
}

my $expected;

make_backlog();
my $size = -s $store;
fill_disk_after(sub { push_keys(1, 1500, 1); $expected = $node->sql($contents) });
consume();
frees_itself_ok('a checkpoint that fits the reserve', $expected);
cmp_ok(-s $store, '>', $size + 8192, 'that checkpoint needed more than the free pages');

configure(disk_reserve => '1MB');
make_backlog();
$size = -s $store;
fill_disk_after(sub { push_keys(1501, 30_000, 1); $expected = $node->sql($contents) });
drop();
frees_itself_ok('a checkpoint of many new keys', $expected);
cmp_ok(-s $store, '>', $size + 4 * $MB, 'that checkpoint was larger than the reserve');
cmp_ok(max(map { (-s) || 0 } snapshots()), '>', $MB, 'and so is its snapshot');

make_backlog();
$size = -s $store;
fill_disk_after(sub { push_keys(1, 30_000, 10); $expected = $node->sql($contents) });
consume();
frees_itself_ok('a checkpoint that changes most pages', $expected);
cmp_ok(-s $store, '>', $size + 2 * $MB, 'that checkpoint was larger than the reserve');

# A start forgets that messages were consumed, and must still close their file.
make_backlog();
consume();
$node->restart;
fill_disk_after(sub { });
frees_itself_ok('a backlog that was consumed before a restart', $expected);

# The worst moment for a crash: the old snapshot is gone, and the new one is not begun.
# If reclaim happens to free another file first, the new snapshot fits beside the old one, and the case is repeated.
configure(debug_stop => 'snapshot-after-giving-up');
my $mark = -s $node->logfile;
my $has_stopped = sub { $node->log_contains('stopped at "snapshot-after-giving-up"', $mark) };
$node->wait_until(
	sub {
		remove_ballast();
		$node->poll_sql('select not pushes_refused from qlog_stat_log');
		make_backlog();
		consume_on_tight_disk();
		$node->wait_until(sub { $has_stopped->() || $node->sql("select disk_free > 32 * $MB from qlog_stat_log") eq 't' }, 'the snapshot or the backlog to go');
		return $has_stopped->();
	},
	'the last snapshot to go');
is(scalar(snapshots()), 0, 'no snapshot is left');
$node->sql('alter system reset qlog.debug_stop');
$node->kill9_everything;

# The other program takes the old snapshot's place, so the backlog's file must go before a new one fits.
QlogSmallDisk::ballast('greedy', 'rest');
$mark = -s $node->logfile;
$node->start;
frees_itself_ok('a crash without a snapshot', $expected);
ok($node->log_contains(qr/could not take a snapshot.*No space left.*\Q$given_up\E/s, $mark), 'the space came back without a snapshot');

# The worst moment for damage: the store is damaged, so the snapshot is the only good copy, and must stay.
my $free_without_backlog = $node->sql('select disk_free from qlog_stat_log');
make_backlog();
my $key = $node->sql(q{select max(partition) from qlog_stat_partitions where queue = 'keys'});
my $bytes = slurp_file($store);
QlogNode::patch($store, $-[0], 'damage') while $bytes =~ /\Q$key\E/g;
$mark = -s $node->logfile;
consume_on_tight_disk();
$node->poll_sql(q{select last_error like '%wrong checksum%' from qlog_stat_workers where role = 'checkpointer'});
ok(!$node->log_contains($given_up, $mark), 'a damaged store keeps its snapshot');
$node->kill9_everything;
remove_ballast();
$node->start;
is($node->sql($contents), $expected, 'from which a start restores all messages');
is($node->sql('select * from qlog_verify(deep => true)'), '', 'the logs have no damage');

# A push whose keys no checkpoint could store is refused, although its messages would fit.
remove_tree(glob "$directory/store.damaged.*");
drop();

# The space of a deleted file comes back only when the last process has closed it.
$node->poll_sql("select disk_free > $free_without_backlog - 20 * $MB and not pushes_refused from qlog_stat_log");
configure(disk_high_pct => 100);
QlogSmallDisk::ballast('ballast', $node->sql('select disk_free from qlog_stat_log') - 12 * $MB);
my $bulk = q{select count(queue_push('bulk', '0', 'k' || g)) from generate_series(1, 40000) g};
my $error;

# The push takes room for its keys and for its logs in turns, so a log may meet the full disk first. The logs keep their room for the next try.
$node->wait_until(
	sub {
		$node->sql('select qlog_checkpoint()');
		$error = ($node->psql('postgres', "\\set VERBOSITY verbose\n$bulk"))[2];
		note $error;
		return $error !~ /53100/ || $error =~ /new partitions/;
	},
	'a push for which the logs have room');
like($error, qr/53100: could not push.*has no room to store the new partitions.*HINT:  Make room/s, 'a push of too many new keys is refused');
is($node->sqlstate('select qlog_checkpoint()'), undef, 'checkpoints go on');
QlogSmallDisk::drop_ballast('ballast');
$node->wait_until(sub { !defined $node->sqlstate($bulk) }, 'the push to succeed');
is($node->sql(q{select depth from qlog_stat_queues where queue = 'bulk'}), 40_000, 'with room, the same push succeeds');

done_testing();
