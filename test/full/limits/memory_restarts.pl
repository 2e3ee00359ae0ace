# A restart opens the queues if their need fits the machine, and a drained backlog needs no memory any more.
# A standby with a low ceiling keeps up or names its error.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogSize;
use Test::More;

my @quick = ('fsync = off', 'log_statement = none', 'qlog.dedup_memory = 8MB');
my $delayed = q{select delayed from qlog_stat_queues where queue = 'q'};

# Replaces the settings of the last call.
sub restart_with
{
	my ($node, @conf) = @_;

	truncate($node->data_dir . '/postgresql.auto.conf', 0) or die $!;
	$node->append_conf('postgresql.auto.conf', join "\n", @conf);
	return $node->restart;
}

sub error_of { my ($node, $sql) = @_; return ($node->psql('postgres', $sql))[2] }
sub check_of { my ($node, $name) = @_; return $node->sql("select status, detail, hint from qlog_check_setup() where name = '$name'") }
sub note_of { my ($node) = @_; return $node->qlog_dir . '/MEMORY_NEED' }

# Gives the next start this note, whatever the queues hold.
sub leave_note
{
	my ($node, $kb) = @_;

	$node->sql('select qlog_checkpoint()');
	$node->stop;
	unlink note_of($node);
	return append_to_file(note_of($node), "format_version = 1\nstate_kb = $kb\n");
}

my $x = QlogLine::primary('x', @quick, 'qlog.state_memory = 4MB', 'qlog.max_state_memory = 64MB');

# Lets the jobs with these numbers sleep, each under a key of its own.
sub put_to_sleep
{
	my ($from, $to) = @_;

	return $x->sql(qq{do \$\$ declare l bigint; begin for i in $from .. $to by 500 loop
		perform queue_push('q', '1', n) from generate_series(i, i + 499) n; commit;
		while (select ready + blocked from qlog_stat_queues where queue = 'q') > 0 loop
			select min(lease_id) into l from queue_pop('q', 500, wait => '100 ms');
			perform queue_release(l, delay => '30 days') where l is not null; commit;
		end loop; end loop; end \$\$});
}

# ---- a standby with a low ceiling ----

$x->sql($x->meter_function =~ s/pg_temp/public/r);
my $small = QlogLine::standby('small', $x, 'qlog.max_state_memory = 12MB');
ok(!-e note_of($x), 'a server that has not grown has no note');
put_to_sleep(1, 20_000);
QlogLine::same($small, $x, 'a standby near its ceiling');
$small->sql('select from holds()');
put_to_sleep(20_001, 25_000);
QlogLine::same($small, $x, 'a standby that lives on its reserve');
my $holds = $small->sql(q{select sum(holds) from holds() where caller ~ 'sleepers_lock'});
cmp_ok($holds, '<', 100_000, "it does not search all partitions for each job ($holds holds)");
put_to_sleep(25_001, 32_000);
$small->poll_sql(q{select error ~ 'grow to 12288 kB, and these queues last ran with 65536 kB' from qlog_stat_follower});
restart_with($small, 'qlog.max_state_memory = 64MB');
QlogLine::same($small, $x, 'a standby that had stopped with a size');
$small->stop;

# ---- the note ----

$x->sql('select qlog_checkpoint()');
restart_with($x, 'qlog.max_state_memory = -1');
my ($need) = error_of($x, $delayed) =~ /it is 4096 kB.*HINT:  Set "qlog.max_state_memory" to at least (\d+)MB/s;
cmp_ok($need // 64, '<', 32, 'a size that is set holds, and the hint names the need');
restart_with($x, "qlog.max_state_memory = ${need}MB");
put_to_sleep(32_001, 32_500);
is($x->sql($delayed), 32_500, 'that size has room for further work');
ok(!$x->log_contains('are not qlog'), 'the note is no stray file');
$x->sql(q{select queue_drop('q')});
$x->wait_until(sub { !-e note_of($x) }, 'the note to go with the work');

# ---- a drained backlog ----

restart_with($x);
put_to_sleep(1, 30_000);
$x->sql(q{do $$ declare done int := 0; begin
	update qlog_messages set visible_at = now() where queue = 'q'; commit;
	while done < 30000 loop
		done := done + (select count(*) from queue_pop('q', 1000, auto_ack => true, wait => '100 ms')); commit;
	end loop; end $$});
$x->poll_sql(q{select objects > 20000 from qlog_stat_memory where kind = 'sleeping_partition'});
$x->wait_until(sub { !-e note_of($x) }, 'the note to go after the drain');
restart_with($x, 'qlog.max_state_memory = 4MB');
$x->sql(q{select queue_push('q', '2', '77')});
is($x->sql(q{select partition, payload from queue_pop('q', 10)}), '77|2', 'the drained queue opens without growth');
$x->stop;

# ---- a default ceiling ----

# System V memory lowers the default ceiling to 256 MB, as huge pages do.
my $plain = QlogNode->started('plain', conf => [ @quick, 'shared_memory_type = sysv' ]);
my $in_segment = q{select count(*) from pg_shmem_allocations where name = 'qlog state'};
my $segment = $plain->sql('show shared_memory_size');
$plain->sql(q{select queue_push('q', '1', delay => '1 day')});

leave_note($plain, 400 * 1024);
restart_with($plain);
like(check_of($plain, 'memory_growth'), qr/up to 400 MB/, 'a default ceiling rises to the noted need');
is($plain->sql('show shared_memory_size'), $segment, 'the note does not change the size of the segment');
$plain->sql('select qlog_checkpoint()');
$plain->crash_process($plain->pids_named(qr/qlog checkpointer/));
$plain->poll_sql('select true');
is($plain->sql("$delayed; $in_segment"), "1\n0", 'a state outside the segment is made anew after a crash');
ok(!-e note_of($plain), 'a stale note is removed');

leave_note($plain, 400 * 1024);
restart_with($plain, 'qlog.max_state_memory = 300MB');
like(check_of($plain, 'memory_growth'), qr/up to 300 MB/, 'a ceiling that is set does not rise');

foreach my $case ([ 1000, 1 ], [ 'nonsense', 1 ], [ '18446744073709551615', 0 ])
{
	leave_note($plain, $case->[0]);
	restart_with($plain);
	is($plain->sql("$delayed; $in_segment"), "1\n$case->[1]", "the queues open with a note of $case->[0]");
}

leave_note($plain, 8 * 1024 * 1024);
system_or_bail('sh', '-c', 'ulimit -v 1500000 && exec "$@"', 'sh', 'pg_ctl', '-D', $plain->data_dir, '-l', $plain->logfile, 'start');
is($plain->sql("$delayed; $in_segment"), "1\n1", 'and with a need that the kernel refuses');
restart_with($plain, 'shared_memory_type = mmap', 'qlog.max_state_memory = 1GB');
is($plain->sql($in_segment), 1, 'a state that fits stays in the segment');

if (sized(0, 1))
{
	$plain->sql(q{do $$ begin for i in 1 .. 3000 loop
		perform queue_push_batch('q', array_fill('1'::text, array[1000]), delay => '30 days'); commit; end loop; end $$});
	restart_with($plain, "qlog.recovery_wait = '5 min'");
	is($plain->sql($delayed), 3_000_001, 'work beyond 256 MB opens with the default ceiling');
	leave_note($plain, 1000);
	$plain->start;
	like(error_of($plain, $delayed), qr/A restart alone raises/, 'a start with a note that is too low says what helps');
	$plain->restart;
	is($plain->sql($delayed), 3_000_001, 'and the next one opens the queues');
}

# ---- more than the machine has ----

SKIP:
{
	my ($ram, $swap) = slurp_file('/proc/meminfo') =~ /^(?:Mem|Swap)Total: +(\d+)/mg;

	skip 'this kernel would not refuse the largest state', 3 if $ram + $swap > 32 * 1024 * 1024 || slurp_file('/proc/sys/vm/overcommit_memory') != 0;
	restart_with($plain, 'shared_memory_type = mmap', 'qlog.max_state_memory = 32GB');
	$plain->sql(q{select queue_push('mail', '7')});
	is($plain->sql("select payload from queue_pop('mail'); $in_segment"), "7\n0", 'the server starts with a state beyond its RAM');
	my $verdict = check_of($plain, 'memory_fit');
	like($verdict, qr/^warning\|.*outside PostgreSQL's segment/, 'qlog_check_setup warns of it');
	restart_with($plain, 'shared_memory_type = mmap', $verdict =~ /(qlog\.\w+ = \d+MB)/g);
	like(check_of($plain, 'memory_fit'), qr/^ok\|/, 'the sizes of its hint fit');
}

done_testing();
