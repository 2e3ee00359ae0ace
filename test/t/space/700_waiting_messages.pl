# Waiting messages keep only their own records on the disk, and retention_bytes takes one only if the unfinished messages alone exceed it.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::plain_layout();
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'autovacuum = off', 'log_statement = none', 'synchronous_commit = off',
	map { "qlog.$_" } 'segment_size = 1MB', 'preallocate = 64kB', 'compression_level = 0', 'state_memory = 64MB',
	'retention_naptime = 50ms', 'reclaim_naptime = 50ms', 'checkpoint_timeout = 50ms' ]);

# A payload that begins with 2 is to wait.
$node->sql(q{
	create function payload(waits boolean, bytes int) returns text return (1 + waits::int) || repeat('0', bytes);
	create procedure put_off(q text, n int) language plpgsql as $$ begin
		perform count(queue_push(q, payload(true, 10))) from generate_series(1, n); commit;
		for i in 1 .. n / 5000 loop
			perform case i % 2 when 0 then queue_release(min(lease_id), delay => '3 days') else queue_nack(min(lease_id), retry_after => '1 h') end
			from queue_pop(q, 5000); commit;
		end loop; end $$;
	create procedure traffic(q text, rounds int, pushes int, bytes int, waiting_each int) language plpgsql as $$ declare m record; begin
		for r in 1 .. rounds loop
			for i in 1 .. pushes loop perform queue_push(q, payload(i % waiting_each = 0, bytes)); commit; end loop;
			for m in select lease_id, message_id, left(payload::text, 1) = '2' as waits from queue_pop(q, pushes) loop
				perform case when m.waits then queue_release(m.lease_id, array[m.message_id], '3 days') else queue_ack(m.lease_id, array[m.message_id]) end;
			end loop; commit;
		end loop; end $$});

sub figures { return $node->sql("select depth, removed_unread from qlog_stat_queues where queue = '$_[0]'"); }

# Waits for two whole passes of retention.
sub await_retention
{
	my $passes = $node->sql("select passes from qlog_stat_workers where role = 'retention'");

	return $node->poll_sql("select passes > $passes + 2 from qlog_stat_workers where role = 'retention'");
}

# Waits until the log files, apart from the active one and the next, have at most so many bytes.
sub shrinks_ok
{
	my ($queue, $bytes, $name) = @_;

	return ok($node->poll_sql("select coalesce(sum(bytes), 0) <= $bytes + 2 * 1048576 from qlog_files where queue = '$queue'"), $name);
}

$node->sql(q{select queue_create('ahead', '{"retention_bytes": "5 MB"}'); call put_off('ahead', 45000)});
$node->sql("call traffic('ahead', 40, 5, 100000, 1000)");
await_retention();
is(figures('ahead'), '45000|0', 'retention_bytes keeps 45,000 waiting messages while 20 MB pass behind them');
shrinks_ok('ahead', 3e6, 'and the finished ones leave the disk');

$node->sql(q{select queue_create('among'); call traffic('among', 10, 500, 2000, 10)});
shrinks_ok('among', 1.5e6, 'so do 9 MB of finished messages between 500 waiting ones');
is(figures('among'), '500|0', 'which all stay');

$node->sql(q{select queue_create('kept', '{"retention_bytes": "2 MB", "consumed_retention": "1 day"}'); call traffic('kept', 10, 50, 20000, 25)});
await_retention();
is(figures('kept'), '20|0', 'with consumed_retention, retention_bytes takes finished messages and no older waiting one');
is($node->sql("select count(*) between 80 and 104 from queue_peek('kept', '', 0, batch => 1000)"), 't', 'and it takes no more than it must');

$node->sql("select queue_set('kept', 'retention_bytes', '200 kB')");
await_retention();
is(figures('kept'), '9|11', 'a limit below the waiting messages takes the oldest of them');

# Sets the limit, and returns the numbers of messages that are left in the partition "old" and that retention has removed.
sub limit_to
{
	my ($queue, $limit) = @_;

	$node->sql("select queue_set('$queue', 'retention_bytes', '$limit')");
	await_retention();
	return $node->sql("select (select count(*) from queue_peek('$queue', 'old', 0, batch => 100)), removed_unread from qlog_stat_queues where queue = '$queue'");
}

# Lifts the limit, and adds a finished message of 200 kB that stays. A lower limit then makes retention count again.
sub add_finished
{
	my ($queue, @groups) = @_;

	$node->sql("select queue_set('$queue', 'retention_bytes', '1 GB'), queue_set('$queue', 'consumed_retention', '1 day')");
	$node->sql("select queue_push('$queue', payload(false, 200000), 'large')");
	$node->sql("select count(*) from queue_pop('$queue', 1, '$_', partition => 'large', auto_ack => true)") for @groups;
	return;
}

# In one commit, 500 finished messages of 2 kB alternate with 500 waiting ones, which have 25 kB together.
$node->sql(q{select queue_create('mixed'); select queue_push('mixed', '1', 'old') from generate_series(1, 5)});
$node->sql(q{select count(queue_push('mixed', payload(i % 2 = 0, case i % 2 when 0 then 10 else 2000 end))) from generate_series(1, 1000) i});
$node->sql(q{select case when left(payload::text, 1) = '2' then queue_nack(lease_id, array[message_id], retry_after => '1 h') else queue_ack(lease_id, array[message_id]) end
	from queue_pop('mixed', 1000, partition => '')});
is(limit_to('mixed', '200 kB'), '5|0', 'small waiting messages do not count with the size of the finished ones in their records');
add_finished('mixed', '');
is(limit_to('mixed', '30 kB'), '5|0', 'nor do they in a second count');
is(limit_to('mixed', '20 kB'), '0|5', 'but they count with their own size, and the older commit goes');

# The default group has finished a message of 100 kB, and has yet to pass its six copies for the group g, which needs the last one.
$node->sql(q{select queue_create('copies'); select queue_subscribe('copies', 'g'); select queue_push('copies', '1', 'old') from generate_series(1, 5)});
$node->sql(q{select queue_push('copies', payload(false, 100000))});
$node->sql(q{select count(*) from queue_pop('copies', partition => '', auto_ack => true)});
for (1 .. 6)
{
	$node->sql(q{select queue_reject(lease_id) from queue_pop('copies', 10, 'g', partition => '')});
	$node->poll_sql(q{select queue_redrive('copies', 'g', only_group => true) = 1});
}
$node->sql(q{select queue_push('copies', '1', 'new')});
is(limit_to('copies', '500 kB'), '5|0', 'a copy for one group does not count once that group has finished it');
add_finished('copies', '', 'g');
is(limit_to('copies', '110 kB'), '5|0', 'nor does it in a second count');
is(limit_to('copies', '90 kB'), '0|11', 'but the copy that the group needs does');

# The pass counts every oversized queue.
$node->sql(q{select count(queue_create('small ' || i, '{"retention_bytes": "1 kB"}')) from generate_series(1, 160) i});
$node->sql("alter system set qlog.retention_naptime = '1h'; select pg_reload_conf()");
$node->sql("select count(queue_push('small ' || i, payload(false, 2000))) from generate_series(1, 160) i");
$node->sql('alter system reset qlog.retention_naptime; select pg_reload_conf()');
await_retention();
is($node->sql("select sum(removed_unread) from qlog_stat_queues where queue like 'small %'"), 160, 'all of 160 oversized queues are cut');

$node->kill9_everything;
$node->start;
is($node->sql("select count(*), sum(length(payload::text)) from qlog_messages where queue = 'among'"), '500|1000500', 'the waiting messages can be read after a crash');
is($node->sql('select count(*) from qlog_verify()'), 0, 'and no file is damaged');
$node->stop;

done_testing();
