# One statement that pushes to a great many partitions, most of them new: what its transaction costs. The time and the bytes are
# told, the memory of the backend is checked: only PostgreSQL's own list of trigger events grows with the rows.
#
# QLOG_BULK_ROWS (50000) makes it larger, up to the million that is promised, which takes some minutes and 1 GB of memory.

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use Test::More;
use Time::HiRes qw(time);

my $rows = $ENV{QLOG_BULK_ROWS} || 50_000;
my $mb = 96 + int($rows * 900 / 1024 / 1024);
my $node = QlogNode->started('million',
	conf => [ "qlog.state_memory = '${mb}MB'", "qlog.index_memory = '64MB'", "qlog.recovery_wait = '300s'", "max_wal_size = '4GB'" ]);

$node->sql(q{create table t(id int primary key, v int); select queue_create('q');
	create trigger o after update on t for each row execute function queue_push_row('q', 'id')});
$node->sql("insert into t select i, 0 from generate_series(1, $rows) i");

my ($in, $out) = ('', '');
my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres') ], '<', \$in, '>', \$out);

# Own memory of the backend, in kB: without what all processes share.
sub memory
{
	my ($pid) = @_;
	open(my $status, '<', "/proc/$pid/status") or return 0;
	my ($kb) = map { /^RssAnon:\s+(\d+)/ ? $1 : () } <$status>;
	close($status);
	return $kb;
}

# Runs SQL in the session and returns its answer, and the most memory that was seen meanwhile.
sub run
{
	my ($sql, $pid) = @_;
	my $peak = 0;

	$out = '';
	$in .= "$sql; select 'over';\n";
	until ($out =~ /over\n/)
	{
		$session->pump_nb;
		my $kb = $pid ? memory($pid) : 0;
		$peak = $kb if $kb > $peak;
		select undef, undef, undef, 0.02;
	}
	return ($out =~ s/over\n//r, $peak);
}

my ($pid) = run('select pg_backend_pid()');
chomp $pid;
my $base = memory($pid);

# Bytes of the WAL, of the log.
sub bytes
{
	return map { $node->sql($_) } "select pg_current_wal_insert_lsn() - '0/0'::pg_lsn", "select bytes from qlog_stat_queues where queue = 'q'";
}

foreach my $round ('new partitions', 'partitions that are there')
{
	my ($wal, $log) = bytes();
	my $start = time;
	my (undef, $peak) = run('begin; update t set v = v + 1', $pid);
	my $updated = time;
	my (undef, $commit_peak) = run('commit', $pid);
	my $committed = time;
	my ($wal_after, $log_after) = bytes();

	diag(sprintf('%d rows, %s: update %.1f s, commit %.1f s, backend %.0f and %.0f MB more, WAL %.0f MB, log %.0f MB',
		$rows, $round, $updated - $start, $committed - $updated, ($peak - $base) / 1024, ($commit_peak - $base) / 1024,
		($wal_after - $wal) / 1e6, ($log_after - $log) / 1e6));
	cmp_ok($peak, '<', $base + 40_000 + $rows * 0.02, "$round: the statement's memory");
	cmp_ok($commit_peak, '<', $base + 40_000 + $rows * 0.02, "$round: the commit's");
}
$session->finish;
is($node->sql("select lag from qlog_stat_consumer_groups where queue = 'q'"), 2 * $rows, 'all there');
is($node->sql("select partitions from qlog_queues where queue = 'q'"), $rows + 1, 'in partitions of their own');

my $start = time;
$node->restart;
is($node->sql("select lag from qlog_stat_consumer_groups where queue = 'q'"), 2 * $rows, 'and after a restart');
diag(sprintf('restart %.1f s', time - $start));
$node->stop;

done_testing();
