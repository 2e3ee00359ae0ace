# The view qlog_disk_usage accounts for each block of qlog's directories, and qlog_stat_queues.bytes follows the files that are kept.

use strict;
use warnings;

use List::Util 'sum0';
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $journal = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started(
	'main',
	conf => [
		'qlog.segment_size = 1MB', 'qlog.compression_level = 0',
		'qlog.checkpoint_timeout = 100ms', 'qlog.reclaim_naptime = 100ms',
		'qlog.retention_naptime = 100ms', 'qlog.snapshot_interval = 1s',
		'qlog.history_interval = 0', "qlog.journal_directory = '$journal'"
	]);

# Returns the blocks of these paths in bytes, as du counts them.
sub du
{
	my ($out) = run_command([ 'du', '-s', '-B1', @_ ]);

	return sum0 $out =~ /^(\d+)/mg;
}

# The workers still write files, so the figures are compared until both come from a quiet moment.
sub matches_du
{
	my ($condition, $pattern, $what) = @_;
	my ($shown, $counted);

	eval {
		$node->wait_until(
			sub {
				$shown = $node->sql("select sum(bytes) from qlog_disk_usage where $condition");
				$counted = du(glob $pattern);
				return $shown eq $counted;
			},
			$what);
	};
	return is($shown, $counted, $what);
}

my $fill = q{select count(queue_push('mail', to_json(repeat('x', 4000)), 'key ' || n))
	from generate_series(1, 250) n};

$node->sql(q{create role watcher in role pg_monitor; create role other; create database second});
$node->sql(q{select queue_push('mail', '0'); select queue_reject(lease_id) from queue_pop('mail')});
$node->sql($fill) foreach 1 .. 9;
$node->safe_psql('second', q{create extension qlog; select queue_push('secret', '1')});
$node->sql('select qlog_checkpoint(snapshot => true)');

my $top = $node->qlog_dir;
my $mail = $node->log_dir($node->sql(q{select log_id from qlog_queues}));

append_to_file("$mail/r00000003.qlog.cut.17", 'x' x 9000);
append_to_file("$top/notes.txt", 'x' x 20000);
$node->poll_sql(q{select count(*) = 2 from qlog_disk_usage where queue = 'mail' and kind in ('merged index', 'id index')});

matches_du('true', "$top $journal", 'the sum is that of the data directory and the journal');
matches_du("queue = 'mail'", $mail, "a queue's rows cover its directory");
matches_du("queue = 'mail' and kind = '$_->[0]'", "$mail/$_->[1]", "the kind $_->[0] has its files")
  foreach [ log => '*.qlog' ], [ index => '*.qidx' ], [ 'merged index' => '*.qdx' ], [ 'id index' => '*.qids' ],
  [ 'set aside' => '*.cut.*' ];
matches_du("kind = '$_->[0]'", "$top/$_->[1]", "the kind $_->[0] has its files")
  foreach [ checkpoint => 'store/*' ], [ snapshot => 'snapshots/*' ], [ reserve => 'pgsql_tmp.qlog_reserve' ];
matches_du("log_id = 0 and kind = 'log'", "$journal/q0/*.qlog", 'the system log is found in its site');
is($node->sql(q{select bytes > 20000 from qlog_disk_usage where kind = 'other' and log_id is null}),
	't', "a stranger's file is counted too");
is( $node->sql(q{set role watcher; select distinct database, queue from qlog_disk_usage where log_id > 0 order by 1}),
	"postgres|mail\nsecond|",
	'pg_monitor sees the database of each queue, and the names in its own');
is($node->sqlstate('set role other; select * from qlog_disk_usage'), '42501', 'another role may not read the view');

# The active file is longer than its written part, so only the closed files can be compared exactly.
my $bytes_are_right = q{select q.bytes - f.closed between 1 and f.active from qlog_stat_queues q,
	(select coalesce(sum(bytes) filter (where state = 'closed'), 0) as closed, sum(bytes) filter (where state = 'active') as active
	 from qlog_files where queue = 'mail') f};

$node->poll_sql($bytes_are_right);
cmp_ok($node->sql('select bytes from qlog_stat_queues'), '>', 9_000_000, 'bytes has all files of a backlog');
1 while $node->sql(q{select count(*) from queue_pop('mail', 5000, max_partitions => 1000, auto_ack => true)}) > 0;
$node->poll_sql(q{select sum(bytes) < 100000 from qlog_files where queue = 'mail' and state = 'closed'});
$node->poll_sql($bytes_are_right);
my $kept = $node->sql('select bytes from qlog_stat_queues');
cmp_ok($kept, '<', 1_200_000, 'it falls when reclaim deletes and rewrites them');

$node->append_conf('postgresql.conf', 'qlog.reclaim_naptime = 1h');
$node->restart;
$node->poll_sql('select bytes from qlog_stat_queues', $kept);
pass('a start finds the same figure, without a pass of reclaim');

$node->stop;
done_testing();
