# What a start, the first pops after it, and the removal of many logs cost. Reads are counted by the kernel.

use strict;
use warnings;

use Fcntl qw(F_SETPIPE_SZ);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

plan skip_all => 'the kernel does not count reads' unless -r '/proc/self/io';
QlogNode::plain_layout();

my $queues = 600;
my $node = QlogNode->started('main',
	conf => [ 'fsync = off', "qlog.segment_size = '1MB'", "qlog.checkpoint_timeout = '1h'", 'qlog.debug_snapshots = off' ]);
my $logs = $node->qlog_dir . '/qlog';

# The number of reads of a process, and their bytes.
sub reads_of
{
	my %counts = slurp_file("/proc/$_[0]/io") =~ /(\w+): (\d+)/g;

	return @counts{qw(syscr rchar)};
}

sub each_queue
{
	return $node->sql("do \$\$ begin for i in 1 .. $queues loop perform $_[0]; if i % 100 = 0 then commit; end if; end loop; end \$\$");
}

each_queue("queue_create('q' || i)");
each_queue("queue_push('q' || i, '1') where i % 2 = 0");
$node->sql(q{select qlog_checkpoint(); select queue_push('q7', '1')});
$node->kill9_everything;
$node->start;
is($node->sql('select count(*) from qlog_queues'), $queues, 'all queues are back');
my ($reads, $bytes) = reads_of($node->sql("select pid from qlog_stat_workers where role = 'checkpointer'"));
cmp_ok($bytes / $queues, '<', 22 * 1024, "a start reads the 16 KiB of an idle log once ($bytes bytes)");
cmp_ok($reads / $queues, '<', 3, "... with two calls ($reads)");
each_queue("queue_push('q' || i, '2')");
$node->kill9_everything;
$node->start;
is($node->sql("select sum(payload::text::int) from generate_series(1, $queues) i, queue_peek('q' || i, batch => 5)"),
	2.5 * $queues + 1, 'idle logs go on at their tails');

# Starts qlog_dump and returns when it has listed the logs. Its small pipe then holds it up.
sub stalled_dump
{
	pipe(my $from, my $to) or die $!;
	fcntl($to, F_SETPIPE_SZ, 4096) or die $!;
	my $pid = fork() // die $!;
	open(STDOUT, '>&', $to) && exec 'qlog_dump', @_, $node->qlog_dir or die $! if $pid == 0;
	close $to;
	1 until (readline($from) // die 'qlog_dump shows no log') =~ m{qlog/q1\b};
	return [ $pid, $from ];
}

my @dumps = (stalled_dump('--summary'), stalled_dump());

# No checkpoint comes by itself here, and each one removes a limited number of logs.
each_queue("queue_drop('q' || i)");

# A log can go once its queue has been swept, which frees the name.
$node->poll_sql("select sum(objects) = 0 from qlog_stat_memory where kind like 'name%'");
$node->wait_until(sub { $node->sql('select qlog_checkpoint()'); (() = glob "$logs/q*") < $queues - 200 }, 'the removal to begin');
ok($node->wait_until(sub { (() = glob "$logs/q*") == 1 }, 'the other logs to go'), 'the removal of many logs does not wait for checkpoints');
foreach my $dump (@dumps)
{
	1 while readline $dump->[1];
	waitpid($dump->[0], 0);
	is($?, 0, 'qlog_dump skips the logs that were removed while it ran');
}

# Each partition has a message in each of several closed files, whose indexes have some 400 kB.
$node->sql(q{select count(*) from queue_push_batch('keys', array_fill('1'::text, array[9000]),
	(select array_agg('p' || i) from generate_series(1, 9000) i))}) for 1 .. 7;
$node->wait_until(sub { $node->sql('select qlog_checkpoint()'); () = glob "$logs/q*/dirx-*.qdx" }, 'a merged index');
$node->restart;

my $session = $node->background_psql('postgres');
my $pid = $session->query_safe('select pg_backend_pid()');
$session->query_safe("select count(*) from queue_pop('keys', 4, partition => 'p3000')");
foreach my $pop ([ 'p1234', 1, 12 ], [ 'p2345', 1, 12 ], [ 'p3456', 3, 60 ])
{
	my ($partition, $batch, $kib) = @$pop;
	my @before = reads_of($pid);

	is($session->query_safe("select count(*) from queue_pop('keys', $batch, partition => '$partition')"), $batch, "$partition delivers");
	($reads, $bytes) = map { $_ - shift @before } reads_of($pid);
	cmp_ok($bytes, '<=', $kib * 1024, "... and reads at most $kib KiB ($bytes bytes in $reads calls)");
}

# The merged index is uneven, because its files end in the middle of a round. The session soon learns its shape.
my @counts;
foreach my $partition (map { 'p' . ($_ * 3571 % 9000) } 1 .. 60)
{
	my ($before) = reads_of($pid);

	$session->query_safe("select count(*) from queue_pop('keys', partition => '$partition')");
	push @counts, (reads_of($pid))[0] - $before;
}
cmp_ok(scalar(grep { $_ <= 3 } @counts[ 20 .. 59 ]), '>=', 34, "most first pops read at most three blocks (@counts)");
$session->quit;

# A large state is loaded whole, also if no worker slot is free.
$node->sql(q{select count(*) from generate_series(1, 10) k, queue_push_batch('many', array_fill('1'::text, array[10000]),
	(select array_agg(k || '.' || i) from generate_series(1, 10000) i)); select qlog_checkpoint()});
foreach my $slots (16, 1)
{
	$node->append_conf('postgresql.conf', "max_worker_processes = $slots\nmax_logical_replication_workers = 0");
	$node->restart;
	is($node->sql(q{select count(*) from queue_peek('many', partition => '10.10000')}), 1, "with $slots slots, the last partition is back");
}
$node->stop;

done_testing();
