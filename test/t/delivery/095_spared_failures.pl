# Messages that have done nothing do not die: of the conflicts of their consumers, of consumers that are terminated or cut off,
# of a server that is stopped; and of those that were taken together with one that brings its consumer down each time only
# that one dies. Messages that wait for a retry leave their partition open.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['qlog.max_leases_per_cursor = 10', 'restart_after_crash = on']);

sub depth
{
	my ($queue) = @_;
	return $node->sql("select sum(ready) || ' ' || sum(leased) || ' ' || sum(dead) from qlog_stat_queues where queue = '$queue'");
}

# ------------------------------------------------------------------------------------------------
# Consumers that conflict with each other
# ------------------------------------------------------------------------------------------------

$node->sql(q{select queue_create('conflict', '{"retry_limit": 0}'); create table total (n int); insert into total values (0)});
$node->sql(q{select count(*) from queue_push_batch('conflict', (select array_agg(i::text) from generate_series(1, 300) i))});

my $pop = q{with p as materialized (select * from queue_pop('conflict', 5)), a as (select queue_ack(lease_id) n from p group by lease_id)
	update total set n = total.n + (select coalesce(sum(a.n), 0) from a)};
my $failures = 0;

# In each round six consumers take a batch, and the transaction of one of them can commit.  What comes back is worked off.
while (depth('conflict') !~ /^0 0/)
{
	my @consumers = map { QlogWire->to($node) } 1 .. 6;

	$_->query('begin isolation level serializable; select n from total') foreach @consumers;
	foreach my $c (@consumers)
	{
		$c->query(q{select count(*) from queue_pop('conflict', 5)});
		$c->query(q{select queue_ack(lease_id) from qlog_leases where pid = pg_backend_pid()});
	}
	foreach my $c (@consumers)
	{
		my $result = $c->query('update total set n = n + (select sum(messages) from qlog_leases where pid = pg_backend_pid())');
		$failures += ($result->{error} // '') eq '40001';
		$c->query('commit');
	}
	my $alone = QlogWire->to($node);
	do
	{
		$alone->query($pop);
	} while ($alone->query(q{select sum(ready) from qlog_stat_queues where queue = 'conflict'})->{rows}[0][0] % 30);
}
cmp_ok($failures, '>=', 25, "consumers failed of each other, $failures times");
is(depth('conflict'), '0 0 0', 'and no message died of it');
is($node->sql('select n from total'), 300, 'each message was worked on once');

# ------------------------------------------------------------------------------------------------
# Sessions that end
# ------------------------------------------------------------------------------------------------

# A session that has a batch of the queue in an open transaction.
sub taker
{
	my ($queue) = @_;
	my $session = QlogWire->to($node);

	$session->query('begin');
	my $result = $session->query("select payload, lease_id from queue_pop('$queue', 3)");
	return ($session, $result->{rows});
}

# Its lease has ended.
sub await_end
{
	my ($queue) = @_;
	$node->poll_sql("select count(*) = 0 from qlog_leases where queue = '$queue'");
}

$node->sql(q{select queue_create('ended', '{"retry_limit": 0}'); select count(*) from queue_push_batch('ended', array['1', '2', '3'])});
for my $round (1 .. 3)
{
	my ($session) = taker('ended');
	$node->sql('select pg_terminate_backend(' . $session->pid . ')');
	await_end('ended');
	($session) = taker('ended');
	undef $session;
	await_end('ended');
}
is(depth('ended'), '3 0 0', 'sessions that were terminated or went away are not charged');

foreach my $mode ('fast', 'immediate')
{
	my ($session) = taker('ended');
	$node->stop($mode);
	$node->start;
}
is(depth('ended'), '3 0 0', 'nor are shutdowns');
is($node->sql(q{select count(*) || ' ' || max(attempt) from queue_pop('ended', 3, auto_ack => true)}), '1 1', "each comes alone then, as if for the first time ($_)")
  foreach 1 .. 3;

# ------------------------------------------------------------------------------------------------
# A message that brings the server down
# ------------------------------------------------------------------------------------------------

# The second message brings its consumer down whenever it is looked at.
$node->sql(q{select queue_create('killer', '{"retry_limit": 0}'); select count(*) from queue_push_batch('killer', array['1', '2', '3'])});
my ($crashes, $acked) = (0, 0);
while (depth('killer') !~ /^0 0 1/ && $crashes < 30)
{
	my ($session, $rows) = taker('killer');

	if (grep { $_->[0] eq '2' } @$rows)
	{
		kill 'KILL', $session->pid;
		$crashes++;
		$node->wait_until(sub { !IPC::Run::run([ 'psql', '-X', '-d', $node->connstr('postgres'), '-c', 'select 1' ], '>', \my $out, '2>', \my $err) ? 0 : 1 },
			'the server is back');
		await_end('killer');
		$node->poll_sql(q{select sum(delayed) = 0 from qlog_stat_queues where queue = 'killer'});
	}
	elsif (@$rows)
	{
		$acked += $session->query("select queue_ack($rows->[0][1])")->{rows}[0][0];
		$session->query('commit');
	}
}
is($acked, 2, 'the others were acknowledged');
is($crashes, 17, 'the bad one was tried sixteen times more than its limit');
is($node->sql(q{select string_agg(payload::text || ': ' || reason, ', ') from qlog_dead_letters where queue = 'killer'}),
	'2: lost in crashes more often than retry_limit allows', 'and died, alone');

# ------------------------------------------------------------------------------------------------
# Waiting is no work
# ------------------------------------------------------------------------------------------------

$node->sql(q{select queue_create('waiting', '{"retry_delay": "1 day", "retry_delay_max": "1 day"}')});
$node->sql(q{select count(*) from queue_push_batch('waiting', (select array_agg(i::text) from generate_series(1, 50) i))});
$node->sql(q{select queue_nack(lease_id) from queue_pop('waiting', 10) group by lease_id}) foreach 1 .. 4;
is($node->sql(q{select delayed || ' ' || full_partitions from qlog_stat_queues q, qlog_stat_consumer_groups g where q.queue = 'waiting' and g.queue = q.queue}),
	'40 0', 'forty messages wait for a retry, and fill nothing');
is($node->sql(q{select count(*) from queue_pop('waiting', 100)}), 10, 'others are delivered, as many as may be leased');
is($node->sql(q{select full_partitions from qlog_stat_consumer_groups where queue = 'waiting'}), 1, 'which is seen');
is($node->sql(q{select reason, messages from qlog_blocked_partitions where queue = 'waiting'}), 'limit|40', 'and given as the reason');

$node->stop;
done_testing();
