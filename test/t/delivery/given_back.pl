# What a transaction with rows gives back reaches no other worker until that transaction ends or is prepared.
# That takes no lock, and lasts at most for the time of the lease.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_prepared_transactions = 1' ]);
$node->sql('create table progress (chunk int)');

my ($worker, $other) = map { QlogWire->to($node) } 1, 2;
my $write = 'insert into progress values (1)';
my $queues = 0;
my $queue;

# Makes a new queue with so many messages, and returns the lease of all of them.
sub leased
{
	my ($count, %with) = @_;
	my ($options, $key, $time) = ($with{options} // '{}', $with{key} // 'null', $with{time} // '1 h');

	$queue = 'q' . ++$queues;
	$other->value("select queue_create('$queue', '$options'), queue_subscribe('$queue', 'search');
		select count(queue_push('$queue', to_json(n), partition => $key)) from generate_series(1, $count) n");
	return $worker->value("$with{before}; select min(lease_id) from queue_pop('$queue', $count, lease => '$time')") if $with{before};
	return $worker->value("select min(lease_id) from queue_pop('$queue', $count, lease => '$time')");
}

# Returns the number of messages that another worker gets, and the highest attempt.
sub popped
{
	my ($arguments) = @_;

	return $other->value("select count(*) || '|' || coalesce(max(attempt), 0) from queue_pop('$queue', 5000" . ($arguments // '') . ')');
}

foreach my $case ([ 'queue_release', 1 ], [ 'queue_nack', 2 ], [ 'queue_fail', 2 ])
{
	my ($call, $attempt) = @$case;

	foreach my $end ('commit', 'rollback')
	{
		my $lease = leased(1);

		is($worker->value("begin; $write; select $call($lease)") . '|' . popped(), '1|0|0', "after rows, $call hands nothing on");
		$worker->value($end);
		is(popped(), "1|$attempt", "until the $end, and then it counts");
	}
}

# Messages without a key, with one key, and with many keys. The large leases are given back in slices.
foreach my $case ([ 3, 'null' ], [ 3, q{'key'} ], [ 1500, 'null' ], [ 1500, q{'key'} ], [ 200, 'n::text' ])
{
	my ($count, $key) = @$case;
	my $lease = leased($count, key => $key);

	is($worker->value("begin; $write; select queue_release($lease)") . '|' . popped(), "$count|0|0", "$count messages of the partition $key wait");
	is(popped(q{, 'search'}), "$count|1", 'but not for another group');
	$worker->value('commit');
	is(popped(), "$count|1", 'and all come at COMMIT');
}

# What counts as rows.
foreach my $case (
	[ 'no rows', 'select queue_release(LEASE)', '1|1' ],
	[ 'a row lock', 'select from progress for update; select queue_release(LEASE)', '1|1' ],
	[ 'rows that were rolled back', "savepoint s; $write; rollback to s; select queue_release(LEASE)", '1|1' ],
	[ 'rows of an open savepoint', "savepoint s; $write; savepoint t; select queue_release(LEASE)", '0|0' ],
	[ 'rows before a savepoint that is rolled back', "$write; savepoint s; select queue_release(LEASE); rollback to s", '0|0' ],
	[ 'rows that a WITH clause writes after the call', "with w as ($write) select queue_release(LEASE)", '0|0' ],
	[ 'a row that has the result of the call', 'insert into progress select queue_release(LEASE)', '0|0' ])
{
	my ($what, $statements, $expected) = @$case;
	my $lease = leased(1);

	$worker->value('begin; ' . $statements =~ s/LEASE/$lease/r);
	is(popped(), $expected, "with $what: $expected");
	$worker->value('commit');
}

# Other ends of the transaction.
my $lease = leased(1);
$worker->value("begin; $write; select queue_release($lease)");
is($worker->query('select 1 / 0')->{error} . '|' . popped(), '22012|1|1', 'an error ends the wait');
$worker->value('rollback');

$lease = leased(1);
$worker->value("begin; $write; select queue_release($lease); prepare transaction 'x'");
is(popped(), '1|1', 'so does PREPARE');
$worker->value(q{commit prepared 'x'});

$lease = leased(1);
my $leaving = QlogWire->to($node);
$leaving->value("begin; $write; select queue_release($lease)");
$leaving->close;
is(popped(q{, wait => '5 s'}), '1|1', 'and the end of the session');

$lease = leased(1);
$worker->value("begin; $write; select queue_renew($lease, '1 s'); select queue_release($lease)");
ok($node->poll_sql("select count(*) = 1 from queue_pop('$queue', lease => '1 h')"), 'an idle transaction keeps a message only for the time of its lease');
$worker->value('commit');
is(popped(), '0|0', 'and its end leaves the next lease alone');

$lease = leased(1, before => "begin; $write", time => '10 ms');
$worker->value("select queue_release($lease)");
is(popped(q{, wait => '100 ms'}), '0|0', 'in the transaction of the pop, the time of the lease does not run');
$worker->value('commit');
is(popped(), '1|1', 'and its COMMIT hands the message on');

# A delay begins at the call, and outlasts the transaction if it is long enough.
foreach my $call (q{queue_release(LEASE, delay => '10 ms')}, q{queue_fail(LEASE, null, '40P01')}, q{queue_back_off(LEASE, null, '100 ms')})
{
	$lease = leased(1);
	$worker->value("begin; $write; select " . $call =~ s/LEASE/$lease/r);
	is(popped(q{, wait => '200 ms'}), '0|0', "the delay of $call ends no wait");
	$worker->value('commit');
	is(popped(q{, wait => '5 s'}), '1|1', 'but COMMIT does');
}
foreach my $delay ('30 min', 'infinity')
{
	$lease = leased(1);
	$worker->value("$write; select queue_release($lease, delay => '$delay')");
	is(popped(q{, wait => '50 ms'}), '0|0', "a delay of $delay stays");
}

# The message has left its lease, and others may change it.
$lease = leased(2);
my $first = $other->value("select message_id from qlog_messages where queue = '$queue' and consumer_group = '' and payload::text = '1'");
$worker->value("begin; $write; select queue_release($lease, array['$first'::uuid])");
is($other->value("select queue_ack($lease)"), 1, 'another session of the pool acknowledges only the rest');
is($other->value("select state from qlog_messages where queue = '$queue' and consumer_group = ''"), 'ready', 'the message is not called delayed');
$other->value("update qlog_messages set visible_at = now() + '1 h' where queue = '$queue' and consumer_group = ''");
$worker->value('commit');
is(popped(), '0|0', 'a reschedule meanwhile stays');

foreach my $removal ('delete from qlog_messages where queue = QUEUE', 'select queue_purge(QUEUE)', q{select queue_unsubscribe(QUEUE, '', force => true)}, 'select queue_drop(QUEUE)')
{
	$lease = leased(1);
	$worker->value("begin; $write; select queue_release($lease)");
	$other->value($removal =~ s/QUEUE/'$queue'/r);
	$worker->value('commit');
	is($other->value("select count(*) from qlog_messages where queue = '$queue' and consumer_group = ''"), 0, "$removal meanwhile");
}

$lease = leased(1, time => '10 ms');
$node->poll_sql("select count(*) = 1 from queue_pop('$queue', auto_ack => true)");
is($node->sqlstate("begin; $write; select $_($lease); select queue_ack($lease); commit"), 'QL001', "a $_ that gives nothing back excuses no ack")
  foreach qw(queue_nack queue_release);

$lease = leased(1);
$worker->value("$write; select queue_ack($lease)");
is($node->sqlstate("begin; $write; select queue_ack($lease); prepare transaction 'again'"), '0A000', 'a repeated ack cannot be prepared');

$lease = leased(1, options => '{"retry_limit": 0}');
$worker->value("$write; select queue_nack($lease, reason => 'bad')");
is($other->value("select reason from qlog_dead_letters where queue = '$queue'"), 'bad', 'a last attempt becomes a dead letter');

$lease = leased(1);
$worker->value("begin; $write; select queue_nack($lease)");
$other->value('select qlog_checkpoint()');
$node->stop('immediate');
$node->start;
$other = QlogWire->to($node);
is(popped(), '1|2', 'after a crash, the nack counts and nothing waits');

done_testing();
