# Few places for background workers: qlog does everything in fewer processes, or says clearly that it cannot; places that are
# given back are used.
use strict;
use warnings;
use Fcntl qw(F_SETLK F_WRLCK SEEK_SET);
use IPC::Run;
use PostgreSQL::Test::Utils;
use Test::More;
use QlogNode;

# Everything that has to happen by itself: expiry, retry, delay, dead letters, retention, reclaim, decisions, restarts.
sub everything
{
	my ($node, $what) = @_;
	$node->sql("select queue_create('q', '{\"retry_limit\": 2}')");
	$node->sql("create table if not exists t (n int)");
	is($node->sql("select count(queue_push('q', '1')) from generate_series(1, 3)"), '3', "$what: push");
	$node->sql("begin; insert into t values (1); select queue_push('q', '2'); commit");
	is($node->sql("select count(queue_ack(lease_id)) from queue_pop('q', 1)"), '1', "$what: pop and ack");
	$node->sql("select count(*) from queue_pop('q', 1, lease => '50 ms')");
	$node->poll_sql("select ready = 3 and expired = 1 from qlog_stat_queues where queue = 'q'");
	pass("$what: a lease runs out");
	$node->sql("select queue_push('q', '\"late\"', deliver_at => clock_timestamp() + '200 ms')");
	$node->poll_sql("select ready = 4 and delayed = 0 from qlog_stat_queues where queue = 'q'");
	pass("$what: a delay comes due");
	$node->sql("select queue_nack(lease_id, retry_after => '50 ms') from queue_pop('q', 10)");
	$node->poll_sql("select ready + dead = 4 from qlog_stat_queues where queue = 'q'");
	$node->sql("do \$\$ begin for i in 1 .. 3 loop perform queue_nack(lease_id) from queue_pop('q', 10); end loop; end \$\$");
	$node->poll_sql("select dead >= 1 from qlog_stat_queues where queue = 'q'");
	pass("$what: messages die");
	$node->sql("select queue_create('old', '{\"retention\": \"1 s\"}'); select queue_push('old', '1')");
	$node->poll_sql("select ready = 0 from qlog_stat_queues where queue = 'old'");
	pass("$what: retention");
	$node->sql("select queue_create('big')");
	$node->sql("select count(queue_push('big', to_jsonb(repeat(md5(i::text), 4000)))) from generate_series(1, 60) as i") foreach 1 .. 3;
	my $files = $node->sql("select count(*) from qlog_files where queue = 'big'");
	$node->sql("select count(*) from (select queue_ack(lease_id) from (select distinct lease_id from queue_pop('big', 1000)) as l) as a");
	$node->poll_sql("select count(*) < $files from qlog_files where queue = 'big'");
	pass("$what: files are given back");
	my $depth = $node->sql("select ready || ' ' || dead || ' ' || acked from qlog_stat_queues where queue = 'q'");
	$node->restart;
	is($node->sql("select ready || ' ' || dead || ' ' || acked from qlog_stat_queues where queue = 'q'"), $depth, "$what: restart");
	$node->sql("select queue_push('q', '\"last\"')");
	$node->stop('immediate');
	$node->start;
	is($node->sql("select count(*) from queue_peek('q', batch => 100) where payload::text = '\"last\"'"), '1', "$what: immediate shutdown");
	$node->sql("select queue_drop('q'), queue_drop('old'), queue_drop('big')");
	return;
}

sub processes
{
	my ($node) = @_;
	return $node->sql('select count(distinct pid) from qlog_stat_workers where pid is not null');
}

my $node = QlogNode->new('few');
$node->init;
$node->append_conf('postgresql.conf', <<'C');
qlog.retention_naptime = '100 ms'
qlog.reclaim_naptime = '100 ms'
qlog.segment_size = 1MB
qlog.max_message_size = 256kB
qlog.checkpoint_timeout = '1 s'
qlog.compression_level = 0
max_worker_processes = 2
C
$node->start;
$node->sql('create extension qlog');

# max_worker_processes, and how many processes that gives us; PostgreSQL's own launcher takes one place.
foreach my $case ([ 2, 1 ], [ 4, 2 ], [ 6, 3 ], [ 8, 4 ], [ 16, 8 ])
{
	my ($places, $processes) = @$case;
	$node->append_conf('postgresql.conf', "max_worker_processes = $places");
	my $from = -s $node->logfile;
	$node->restart;
	$node->poll_sql("select count(distinct pid) = $processes from qlog_stat_workers where pid is not null");
	is(processes($node), $processes, "max_worker_processes = $places: $processes processes");
	ok($node->poll_sql("select count(*) = 0 from qlog_stat_workers where pid is null and role not like 'guard%'"),
		'every duty but guards has one');
	is( $node->sql(q{select count(*) from qlog_stat_workers where role like 'guard%' and last_error ~ 'max_worker_processes'}),
		$processes < 4 ? 2 : $processes < 5 ? 1 : 0, 'guards that lack a place say so');
	like(slurp_file($node->logfile, $from), qr/qlog: $processes of 8 background processes run/, 'the log says it') if $processes < 8;
	everything($node, "$processes processes");
}

# No place at all: a clear refusal at once, and tables are not concerned.
foreach my $places (0, 1)
{
	$node->append_conf('postgresql.conf', "max_worker_processes = $places");
	my $from = -s $node->logfile;
	$node->restart;
	like(slurp_file($node->logfile, $from), qr/WARNING:  qlog: no place for a background worker.*max_worker_processes is $places/, 'no place: the log says it');
	foreach my $statement (q{select queue_push('x', '1')}, q{select queue_pop('x')}, q{select queue_create('x')})
	{
		my ($rc, $out, $err) = $node->psql('postgres', "\\set VERBOSITY verbose\n$statement");
		like($err, qr/55000.*out of service.*max_worker_processes.*HINT.*max_worker_processes/s, "$statement is refused");
	}
	is( $node->sql(q{select state || ': ' || last_error from qlog_stat_workers where role = 'checkpointer'}),
		"no place: no place for a background worker is free (max_worker_processes is $places)", 'and the view');
	is($node->sql('insert into t values (2) returning n'), '2', 'tables work');
}

# Alone, without PostgreSQL's launcher: one place is enough.
$node->append_conf('postgresql.conf', "max_worker_processes = 1\nmax_logical_replication_workers = 0");
$node->restart;
everything($node, 'the only worker');

# Others have all places when qlog comes up, a parallel query here: one process does everything, and the places are used as soon as
# they are given back.
$node->append_conf('postgresql.conf', "max_worker_processes = 8\nmax_logical_replication_workers = 4");
$node->stop;
open(my $lock, '+<', $node->qlog_dir . '/LOCK') or die;
my $whole = pack('s s x4 q q i x4', F_WRLCK, SEEK_SET, 0, 0, 0);
fcntl($lock, F_SETLK, $whole) or die;
my $mark = -s $node->logfile;
$node->start;
$node->wait_until(sub { $node->log_contains('in use by another server', $mark) }, 'qlog to be refused');
$node->sql('create table big as select i from generate_series(1, 100000) as i; alter table big set (parallel_workers = 8); analyze big');
my ($out, $err) = ('', '');
my $parallel = IPC::Run::start(
	[ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', 'set max_parallel_workers_per_gather = 8',
		'-c', 'set parallel_setup_cost = 0', '-c', 'set parallel_tuple_cost = 0',
		'-c', 'select count(pg_sleep(0.1)) from big' ],
	'<', \undef, '>', \$out, '2>', \$err);
$node->poll_sql("select count(*) = 6 from pg_stat_activity where backend_type = 'parallel worker'");
pass('a parallel query has all free places');
close $lock;
$node->append_conf('postgresql.conf', 'qlog.allow_gap = on');
$node->reload;
$node->wait_until(sub { $node->log_contains(qr/WARNING:  qlog: 1 of 8 background processes run/, $mark) }, 'the launcher to say it');
$node->sql("select queue_create('q'); select queue_push('q', '1'); select count(*) from queue_pop('q', lease => '50 ms')");
$node->poll_sql("select expired = 1 from qlog_stat_queues where queue = 'q'");
is(processes($node), 1, 'one process lets leases run out');
is($node->sql("select count(*) from qlog_stat_workers where pid is null and last_error ~ 'max_worker_processes'"), '2', 'guards have no place');
$node->sql("select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'client backend' and query ~ 'pg_sleep' and pid <> pg_backend_pid()");
$parallel->finish;
$node->poll_sql('select count(distinct pid) = 4 from qlog_stat_workers where pid is not null');
pass('places that are given back are used');
ok($node->wait_until(sub { $node->log_contains(qr/LOG:  qlog: 4 of 8 background processes run/, $mark) }, 'the count'), 'and the log says it');
$node->sql("select count(*) from queue_pop('q', lease => '50 ms')");
$node->poll_sql("select expired = 2 from qlog_stat_queues where queue = 'q'");
pass('the duties have moved');

# A duty's process that ends with an error is started again, where it was; one that is killed restarts the server.
my $timer = $node->sql("select pid from qlog_stat_workers where role = 'timer'");
$node->sql("select pg_terminate_backend($timer)");
$node->poll_sql("select pid <> $timer from qlog_stat_workers where role = 'timer' and pid is not null");
is(processes($node), 4, 'a process that ended comes again');
$node->crash_process($node->sql("select pid from qlog_stat_workers where role = 'timer'"));
$node->wait_until(sub { my ($rc, $count) = $node->psql('postgres', 'select count(distinct pid) from qlog_stat_workers where pid is not null'); return $rc == 0 && $count eq '4' }, 'all processes after a crash');
$node->sql("select queue_drop('q')");
$node->stop;
done_testing();
