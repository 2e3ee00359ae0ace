# Decisions on joint transactions keep up with the load whatever qlog.log_flush_interval is and whoever guards: what waits to be logged is
# bounded, and so is the state memory that it takes; nothing of it is needed when the server is killed.

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use Test::More;

# No term of a guard is older than this.
my $began = time;
my $node = QlogNode->started('main',
	conf => [ "qlog.log_flush_interval = '60s'", 'fsync = off', 'autovacuum = off', "qlog.state_memory = '4MB'", 'max_connections = 30' ]);
my $waiting = 'select unlogged_decisions from qlog_stat_log';
my $used = 'select state_memory_used from qlog_stat_log';

# Above what calls a guard, and above what makes commits log.
my ($call, $help) = (256, 2048);

$node->sql(q{select queue_create('q'); create table t(n int)});

my $script = "$PostgreSQL::Test::Utils::tmp_check/joint.sql";
open(my $fh, '>', $script) or die $!;
print $fh q{
begin;
insert into t values (1);
select queue_push('q', '1');
select queue_ack(lease_id) from queue_pop('q', 10);
commit;
};
close $fh;

sub joint
{
	my ($each) = @_;

	system('pgbench', '-n', '-c', 4, '-t', $each, '-f', $script, $node->connstr('postgres')) == 0 or die 'pgbench failed';
	return;
}

# Finished leases and entries keep their memory until the next checkpoint, whenever that comes. So take one.
sub memory_at_rest
{
	$node->poll_sql("select unlogged_decisions < $call from qlog_stat_log");
	$node->sql('select qlog_checkpoint()');
	return $node->sql($used);
}

# A guard in office whose term lasts a minute.
$node->sql(q{begin; insert into t values (1); select queue_push('q', '1'); select count(queue_ack(lease_id)) from queue_pop('q'); commit});
$node->poll_sql(q{select count(*) > 0 from qlog_stat_workers where state = 'on guard'});
joint(500);
my $before = memory_at_rest();
joint(1500);
cmp_ok(memory_at_rest() - $before, '<', 50_000, '6,000 transactions of a term of 60 s take no more memory than 2,000');
cmp_ok($node->sql(q{select passes from qlog_stat_workers where role like 'guard%' order by 1 desc limit 1}), '<=', (time - $began + 1) / 60,
	'no term has ended early');

# One that is in office and does nothing.
$node->freeze('qlog guard');
joint(1500);
cmp_ok($node->sql($waiting), '<', $help + 1024, 'with a guard that stands still commits log them');
$node->thaw;
$node->poll_sql("select unlogged_decisions < $call from qlog_stat_log");
pass('and it goes on');

# Asynchronous commits, which cannot be decided in the log before they are in the WAL.
$node->sql('alter system set synchronous_commit = off');
$node->sql('select pg_reload_conf()');
joint(1500);
cmp_ok($node->sql($waiting), '<', $help + 1024, 'the same for asynchronous commits');
$node->sql('alter system reset synchronous_commit');

my $there = q{select (select count(*) from t) || ' ' || (select pushed from qlog_stat_queues where queue = 'q') || ' ' ||
	(select count(*) from queue_peek('q', batch => 100000))};
my $expected = $node->sql($there);
$node->sql('select pg_switch_wal()');
$node->sql('insert into t values (0); delete from t where n = 0');
$node->kill9_everything;
$node->start;
is($node->sql($there), $expected, 'killed: rows, pushes and what waits are as before');

# No guard at all. They start only after recovery, so wait for both before stopping them.
$node->wait_until(sub { $node->pids_named(qr/postgres:.*qlog guard/) == 2 }, 'both guards');
$node->freeze('qlog guard');
joint(1000);
cmp_ok($node->sql($waiting), '<', $call, 'without guards every commit logs earlier ones');

# Finished leases and entries keep their memory until the next checkpoint. 4,000 waiting decisions would keep 320 kB for good.
$node->poll_sql("select ($used) < 100000");
pass('and their memory comes back');
$node->thaw;

done_testing();
