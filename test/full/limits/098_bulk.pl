# Bulk statements on a table with an outbox trigger and a partition per row: one transaction, more than one entry holds.
# All or nothing over rollbacks, kills between its entries, a kill behind the commit record, and restarts; the memory of the
# backend does not grow with the bytes.
#
# QLOG_BULK_ROWS (20000) makes it larger, and QLOG_BULK_MB (160) the transaction with many bytes; state_memory and the limits follow.

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogSize;
use Test::More;
use Time::HiRes qw(time);

my $rows = $ENV{QLOG_BULK_ROWS} || 20_000;
my $mb = 96 + int($rows * 700 / 1024 / 1024);
my $node = QlogNode->started('bulk',
	conf => [ "qlog.state_memory = '${mb}MB'", "qlog.index_memory = '64MB'", "qlog.recovery_wait = '300s'", "max_wal_size = '4GB'" ]);

$node->sql(q{create table t(id int primary key, v int); select queue_create('q');
	create trigger o after update on t for each row execute function queue_push_row('q', 'id')});
$node->sql("insert into t select i, 0 from generate_series(1, $rows) i");

# What is there: the value of all rows; messages, and whether each partition has exactly those of the values 1 .. n.
sub state
{
	return $node->sql('select min(v) = max(v), min(v) from t') . ' '
	  . $node->sql("select coalesce(sum(ready), 0) from depth_of_q");
}
$node->sql("create view depth_of_q as select lag as ready from qlog_stat_consumer_groups where queue = 'q'");

sub high_water
{
	my ($pid) = @_;
	open(my $status, '<', "/proc/$pid/status") or return 0;
	my ($kb) = map { /^VmHWM:\s+(\d+)/ ? $1 : () } <$status>;
	close($status);
	return $kb;
}

# ---- a rollback, and a commit

$node->timed("bulk: $rows rows, rolled back", "begin; update t set v = v + 1; rollback");
is(state(), 't|0 0', 'rolled back: nothing');
$node->timed("bulk: $rows rows, a new partition each", 'update t set v = v + 1');
is(state(), "t|1 $rows", 'committed: a message for each row');
is($node->sql("select partitions from qlog_queues where queue = 'q'"), $rows + 1, 'in a partition of its own');
$node->timed("bulk: $rows rows, partitions that are there", 'update t set v = v + 1');
is(state(), 't|2 ' . 2 * $rows, 'once more');

# ---- killed at each step of a part, and behind the commit record

foreach my $point (qw(after-reserve before-wal-insert after-wal-insert between-parts commit-event-between-parts))
{
	my $committed = $point =~ /^commit-event/;
	my ($before) = $node->sql('select min(v) from t');
	my $handle = $node->stop_at($point, 'update t set v = v + 1');

	is(state(), "t|$before " . $before * $rows, "$point: nobody sees anything yet") unless $committed;
	$node->kill9_everything;
	eval { $handle->finish };
	$node->start;
	my $now = $committed ? $before + 1 : $before;
	is(state(), "t|$now " . $now * $rows, "$point: " . ($committed ? 'all of it' : 'nothing of it'));
}

# ---- an error between two parts

my ($before) = $node->sql('select min(v) from t');
my $held = $node->sql("select live_bytes from qlog_stat_queues where queue = 'q'");
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
my $mark = -s $node->logfile;
my $handle = $node->stop_at('between-parts', 'update t set v = v + 1');

$node->sql("select queue_set('q', 'max_bytes', '" . ($held + 1) . "')");
PostgreSQL::Test::Utils::append_to_file($go_on, '');
ok(!$handle->finish, 'the queue is full after the first part');
ok($node->log_contains('would hold more than its max_bytes', $mark), '... and that is why');
is($node->sqlstate('update t set v = v + 1'), '53400', 'the next one as well');
is(state(), "t|$before " . $before * $rows, '... nothing of both');
unlink $go_on;
$node->sql("select queue_reset('q', 'max_bytes')");
$node->sql('update t set v = v + 1');
$before++;
is(state(), "t|$before " . $before * $rows, 'and the next one is there');

# ---- each partition has its messages in order

is( $node->sql(
		qq{create temp table got(p text, v int, k bigserial);
		do \$\$ declare n bigint; begin loop
			insert into got(p, v) select partition, (payload->'new'->>'v')::int from queue_pop('q', 20000, auto_ack => true);
			get diagnostics n = row_count; exit when n = 0; commit; end loop; end \$\$;
		select count(*), count(distinct p), bool_and(a = (select array_agg(i) from generate_series(1, $before) i))
		from (select p, array_agg(v order by k) a from got group by p) x, (select 1) y}),
	"$rows|$rows|t", 'each partition has all of its messages, in order');

# ---- many bytes: a file, not memory

my $count = int(($ENV{QLOG_BULK_MB} || sized(80, 160)) * 1e6 / 8000);
my $bytes = $count * 8000;
my ($in, $out) = ('', '');
my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres') ], '<', \$in, '>', \$out);
$in .= "select pg_backend_pid(); select count(queue_push('large', to_json(md5(i::text) || repeat('x', 7000)))) from generate_series(1, 10) i;\n";
$session->pump until $out =~ /^\d+\n10\n/;
my ($pid) = $out =~ /^(\d+)/;
my $small = high_water($pid);
$in .= "begin; select count(queue_push('large', to_json(md5(i::text) || repeat('x', 7900)))) from generate_series(1, $count) i; commit; select 'done';\n";
$session->pump until $out =~ /done\n/;
my $grown = high_water($pid) - $small;
cmp_ok($grown, '<', 120_000 + $count / 1000 * 16, sprintf('%.0f MB of messages took %.0f MB of memory', $bytes / 1e6, $grown / 1024));
$session->finish;
ok($node->poll_query_until('postgres', "select temp_files > 0 from pg_stat_database where datname = 'postgres'"),
	'they were in a temporary file');
is($node->sql("select lag from qlog_stat_consumer_groups where queue = 'large'"), $count + 10, 'and are all there');
my $shown = $count < 100_000 ? $count : 100_000;
my $from = 10 + $count - $shown;
is( $node->sql(
		qq{select count(*), bool_and(payload #>> '{}' = md5(("position" - 9)::text) || repeat('x', 7900))
		from queue_peek('large', '', from_position => $from, batch => 1000000)}),
	"$shown|t", 'as they were pushed');

# ---- COPY keeps nothing of a row, although a jsonb payload is printed into memory first

my $peak = q{select substring(pg_read_file('/proc/self/status') from 'VmHWM:\s*(\d+)')};
my ($start, $end) = split /\n/, $node->sql(
	qq{create foreign table loader (payload jsonb) server queue_copy options (queue 'copied'); $peak;
	copy loader from program \$\$perl -e 'print q("), "x" x 7998, qq("\\n) for 1 .. $count'\$\$; $peak});
cmp_ok($end - $start, '<', 120_000 + $count / 1000 * 16, sprintf('COPY of %.0f MB took %.0f MB of memory', $bytes / 1e6, ($end - $start) / 1024));
is($node->sql("select depth from qlog_stat_queues where queue = 'copied'"), $count, 'and loaded every row');
$node->stop;

done_testing();
