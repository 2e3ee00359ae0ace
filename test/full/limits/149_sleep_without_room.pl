# Sleeping partitions while no checkpoint can make room, because the disk is full, during a base backup or at a start.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $keys = 12_000;    # about 10,000 fit
my $node = QlogNode->started(
	'main',
	init => { allows_streaming => 1 },
	conf => [
		'qlog.state_memory = 4608kB', 'qlog.disk_reserve = 4MB',
		"statement_timeout = '${PostgreSQL::Test::Utils::timeout_default}s'"
	]);

$node->sql(q{select queue_create('k');
	create procedure fill(keys int, step int) language plpgsql as $$ begin for low in 1 .. keys by step loop
		perform queue_push('k', '1', 'key' || i) from generate_series(low, low + step - 1) i; commit; end loop; end $$;
	create procedure drain(g text, inout n bigint = 0) language plpgsql as $$ declare got bigint; begin loop
		select count(*) into got from queue_pop('k', 500, g, auto_ack => true, max_partitions => 500);
		exit when got = 0; n = n + got; commit; end loop; end $$});
$node->sql("call fill($keys, 500)");
my $backup = $node->background_psql('postgres');

sub begin_backup
{
	$node->sql('select qlog_checkpoint()');

	# The disk has no room for a second store, so checkpoints wait for the backup. None may make that store before the fault is set.
	$node->freeze('qlog checkpointer');
	$backup->query("select pg_backup_start('b', true)");
	$node->fault('store=ENOSPC');
	$node->thaw;
	return;
}

# Ends the backup, and returns the number of messages that the group still gets.
sub drain_after_backup
{
	my ($group) = @_;
	my $n = 0;

	$node->fault('');
	$backup->query('select lsn from pg_backup_stop(false); select qlog_checkpoint()');
	$node->wait_until(
		sub {
			$n += $node->sql("call drain('$group')");

			# While the group lacks memory, its messages count as blocked instead of ready. The lag covers both.
			$node->sql('select sum(lag) from qlog_stat_consumer_groups') == 0;
		},
		'the group to finish');
	return $n;
}

begin_backup();
my $early = $node->sql("call drain('')");
cmp_ok($early, '<', $keys, 'a pop returns if there is no room for further partitions');
is($early + drain_after_backup(''), $keys, '... and their messages follow after the backup');

$node->sql("select queue_subscribe('k', 'late', 'oldest')");
begin_backup();
$early = $node->sql("call drain('late')");
$early += $node->sql("select count(*) from generate_series(1, $keys, 1000) i, queue_pop('k', 5, 'late', 'key' || i, auto_ack => true)");
cmp_ok($early, '<', $keys, 'the pops of a new group return too, with or without a key');
is($early + drain_after_backup('late'), $keys, '... and it gets each message once');

# The checkpointer makes this lag exact, and needs several checkpoints of its own for the room.
$node->sql("select queue_subscribe('k', 'timed', now()::text)");
ok($node->poll_sql("select lag from qlog_stat_consumer_groups where consumer_group = 'timed'", 0), 'a lag becomes exact without a pop');
ok(!$node->log_contains('could not look ahead'), '... and without an error');
$node->sql("select queue_unsubscribe('k', 'timed', force => true)");
$node->poll_sql("select objects from qlog_stat_memory where kind = 'group'", 2);

$node->sql("select queue_create('other'); select count(queue_push('other', '1')) from generate_series(1, 100)");
begin_backup();
is($node->sqlstate("set synchronous_commit = off; call fill($keys, 1)"), '53200', 'single pushes fill the memory');
is($node->sql("select count(*) from queue_pop('other', 100, auto_ack => true)"), 100, '... but leave the reserve to pops');

# With less memory, the replay of those pushes must store rows before the start can end.
my $lag = $node->sql('select sum(lag) from qlog_stat_consumer_groups');
$node->append_conf('postgresql.conf', "qlog.state_memory = 4MB\nqlog.debug_stop = 'recovery-after-stage'");
$node->kill9_everything;
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$node->start;
is($node->sql('select sum(lag) from qlog_stat_consumer_groups'), $lag, 'a start on a full disk draws on the disk reserve');
ok($node->log_contains('recovery-after-stage'), '... for the rows that it has staged');
$node->stop('immediate');
done_testing();
