# Many schedules: those that are due together get through in bounded transactions, and a tick among them costs no more than among ten.
#
# QLOG_SCHEDULES (5000) is their number. If it is set, the CPU time of a tick is printed.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $n = $ENV{QLOG_SCHEDULES} || 5000;
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'autovacuum = off', 'log_statement = none' ]);
my $processes = "select pid from pg_stat_activity where backend_type like 'qlog%' and datname is not null";

sub pushed { return $node->sql("select pushed from qlog_stat_queues where queue = '$_[0]'") }

sub cpu_us
{
	my ($pid) = @_;

	return (split ' ', PostgreSQL::Test::Utils::slurp_file("/proc/$pid/schedstat"))[0] / 1000;
}

# A process reports its counts when it leaves. A client does not wait for that, so a session with many pages ends with this.
my $report = 'select pg_stat_force_next_flush()';

sub pages
{
	$node->poll_sql($processes, '');
	return $node->sql("select heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read from pg_statio_all_tables where relname = 'qlog_stored_schedules'");
}

# Lets ten schedules tick for a while, and returns the pages that a tick has visited.
sub pages_of_tick
{
	my ($queue) = @_;
	my $pages = pages();

	$node->sql("select schedule_set('$queue', i::text, '1 second') from generate_series(1, 10) i");
	$node->poll_sql("select pushed >= 30 from qlog_stat_queues where queue = '$queue'");
	if ($ENV{QLOG_SCHEDULES})
	{
		my $pid = $node->sql($processes);
		my ($cpu, $ticks) = (cpu_us($pid), pushed($queue));

		sleep 20;
		diag sprintf '%s: %.0f us for a tick', $queue, (cpu_us($pid) - $cpu) / (pushed($queue) - $ticks);
	}
	$node->sql("select schedule_drop('$queue', i::text) from generate_series(1, 10) i");
	return (pages() - $pages) / pushed($queue);
}

$node->sql('vacuum analyze qlog_stored_schedules');
my $among_few = pages_of_tick('among few');
$node->timed("setting $n schedules", "select count(schedule_set('users', 'user ' || i, '1 day', to_json(i), catch_up => '1 h')) from generate_series(1, $n) i; $report");
cmp_ok(pages_of_tick('among many'), '<', 3 * $among_few, 'a tick among many schedules visits only the further levels of the indexes');

$node->sql(q{
	begin;
	alter table qlog_stored_schedules disable trigger guard;
	update qlog_stored_schedules set next_at = date_trunc('second', now()), due_at = date_trunc('second', now());
	commit;} . $report);
my $before = pages();
$node->sql("select schedule_set('users', 'user 1', paused => false)");
$node->poll_sql("select pushed >= $n from qlog_stat_queues where queue = 'users'");
diag $node->sql("select 'all were pushed within ' || max(pushed_at) - min(pushed_at) from qlog_messages where queue = 'users'") if $ENV{QLOG_SCHEDULES};
cmp_ok((pages() - $before) / $n, '<', 3 * $among_few, 'and so does each of many that are due together');
is($node->sql("select count(*), count(distinct payload::text) from qlog_messages where queue = 'users'"), "$n|$n", 'each has ticked once');
is($node->sql('select max(ticks) from (select count(*) ticks from qlog_stored_schedules group by xmin::text) t'), 256, 'in batches');
$node->stop;

done_testing();
