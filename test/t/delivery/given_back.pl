# What a transaction with rows gives back reaches no other worker until that transaction ends or is prepared.
# That takes no lock, and lasts only as long as the lease. If it is delivered all the same, the rows do not commit.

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
like(($worker->query('commit'))->{error}, qr/^QL001$/, 'and then its rows do not commit');
is(popped(), '0|0', 'and its end leaves the next lease alone');

# Each of these makes the message due before the COMMIT. It is then acknowledged, or given back by a transaction that is still open.
my $revive = q{update qlog_messages set state = 'dead' where queue = QUEUE and consumer_group = ''; commit; select queue_redrive(QUEUE)};
foreach my $case (
	[ 'a redrive', 'queue_release', '{}', $revive, 'commit' ],
	[ 'a redrive', 'queue_release', '{}', $revive, q{prepare transaction 'x'} ],
	[ 'a redrive after the last attempt', 'queue_nack', '{"retry_limit": 0}', 'select queue_redrive(QUEUE)', 'commit' ])
{
	my ($what, $call, $options, $change, $end) = @$case;

	foreach my $next ('', 'select queue_ack(LEASE)', "begin; $write; select queue_release(LEASE)")
	{
		$lease = leased(1, options => $options);
		my $pooled = QlogWire->to($node);
		$pooled->value("begin; $write; select $call($lease)");
		$other->value('begin; ' . $change =~ s/QUEUE/'$queue'/gr . '; commit');
		$other->value("select count(*) from queue_pop('$queue', 1, 'search')");
		$other->value($next =~ s/LEASE/$other->value("select lease_id from queue_pop('$queue')")/er) if $next;
		is($pooled->query($end)->{error} // 'done', $next ? 'QL001' : 'done', "$end after $what and \"$next\"");
		$other->value('commit') if $next =~ /^begin/;
		$other->value(q{commit prepared 'x'}) if !$next && $end ne 'commit';
		$pooled->close;
	}
}

$lease = leased(1);
$worker->value("begin; savepoint s; $write; select queue_release($lease); rollback to s");
$other->value('begin; ' . $revive =~ s/QUEUE/'$queue'/gr);
is(popped() . '|' . ($worker->query('commit')->{error} // 'done'), '1|1|done', 'a transaction that has rolled its rows back commits');

foreach my $delay ('0', '2 h', 'infinity')
{
	$lease = leased(1);
	$worker->value("begin; $write; select queue_release($lease, delay => '$delay')");
	$other->value("update qlog_messages set visible_at = now() where queue = '$queue'");
	is(popped(), '0|0', "a message with the delay $delay stays withheld if it is rescheduled");
	is(($worker->query('commit')->{error} // 'done') . '|' . popped(q{, wait => '5 s'}), 'done|1|1', 'and is due at COMMIT');
}

# Makes the lease expire.
sub expired
{
	$worker->value("select queue_renew($_[0], '1 ms')");
	$node->poll_sql("select count(*) = 0 from qlog_leases where lease_id = $_[0]") or die 'the lease does not expire';
	return $_[0];
}

$lease = expired(leased(1));
is($worker->value("begin; $write; select queue_release($lease)") . '|' . popped(), '1|0|0', 'a late release after rows withholds a message that nobody has taken');
is(($worker->query('commit')->{error} // 'done') . '|' . popped(), 'done|1|1', 'and commits');

foreach my $next ('', ', auto_ack => true')
{
	$lease = expired(leased(1));
	popped($next);
	is($worker->query("$write; select queue_release($lease)")->{error}, 'QL001', "its rows do not commit after a pop$next");
	is($worker->query("$write; select $_($lease)")->{error}, undef, "those beside a late $_ do") foreach 'queue_nack', 'queue_fail';
	is($worker->query("select queue_release($lease)")->{error}, undef, 'and so does a release without rows');
}

$lease = expired(leased(2));
my $taken = $other->value("select message_id from queue_pop('$queue')");
my $done = $other->value("select message_id from qlog_messages where queue = '$queue' and consumer_group = '' and state <> 'leased'");
is($worker->query("$write; select queue_release($lease, '{$taken}'); select queue_ack($lease, '{$done}')")->{error}, undef,
	'rows beside the ack of one job commit, although the release of another has missed');

$lease = leased(1);
$worker->value("select queue_ack($lease)");
is($worker->query("$write; select queue_release($lease)")->{error}, undef, 'the release of a finished lease is no miss');

$lease = leased(3, key => q{'key'});
is($worker->query("$write; select queue_release($lease, array[message_id]) from (select message_id from qlog_messages
	where queue = '$queue' and consumer_group = '' order by position) m")->{error}, undef, 'nor is that of messages which an earlier release has taken along');

# The lease of a third message shows when the first time of the worker's lease has passed.
foreach my $delay ('0', '1100 ms')
{
	$lease = leased(2);
	$worker->value("begin; $write; select queue_renew($lease, '1 s');
		select queue_release($lease, array[message_id], '$delay') from qlog_messages where queue = '$queue' and consumer_group = '' and position = 0;
		select queue_renew($lease, '1 h')");
	my $clock = $other->value("select lease_id from queue_pop('$queue', 1, 'search', lease => '1200 ms')");
	$node->poll_sql("select count(*) = 0 from qlog_leases where lease_id = $clock");
	is(popped(), '0|0', "a renewed lease keeps withholding a message with the delay $delay");
	is($worker->value("select queue_ack($lease)") . ($worker->value('commit') // '') . '|' . popped(q{, wait => '5 s'}), '1|1|1', 'and its worker commits');
}

# The COMMIT has checked its watches, and then waits for a lock on another message of its lease.
$lease = leased(2, options => '{"retry_limit": 0}');
my $locker = QlogWire->to($node);
$worker->value("begin; insert into progress values (77);
	select queue_nack($lease, array[message_id]) from qlog_messages where queue = '$queue' and consumer_group = '' and position = 0;
	select queue_ack($lease)");
$other->value("select queue_redrive('$queue')");
$locker->value("begin; select from qlog_messages where queue = '$queue' and consumer_group = '' and state = 'leased' for update");
my $waiting = 0;
foreach my $step ([ $worker, 'commit' ], [ $other, "select from queue_pop('$queue'); select count(*) from progress where chunk = 77" ])
{
	$step->[0]->send_query($step->[1]);
	$node->poll_sql('select count(*) = ' . ++$waiting . q{ from pg_stat_activity where wait_event_type = 'Lock'}) or die 'no wait';
}
$locker->value('commit');
is(($worker->result->{error} // 'done') . '|' . $other->result->{rows}[-1][0], 'done|1', 'a pop waits for a COMMIT that has passed its check, and finds its rows');

# More messages than there are watches.
foreach my $is_disturbed (0, 1)
{
	$queue = 'q' . ++$queues;
	$other->value("select count(queue_push('$queue', '1')) from generate_series(1, 18000)");
	my @leases = map { $worker->value("select min(lease_id) from queue_pop('$queue', 9000, lease => '1 h')") } 1, 2;
	$worker->value("begin; $write; " . join '; ', map { "select queue_release($_)" } @leases);
	if ($is_disturbed)
	{
		$other->value("update qlog_messages set state = 'dead' where queue = '$queue' and position = 17999");
		$other->value("select queue_redrive('$queue')");
		is(popped(), '1|1', 'a message without a watch is delivered again');
	}
	is($worker->query('commit')->{error} // 'done', $is_disturbed ? 'QL001' : 'done', 'the COMMIT of a transaction that lacks watches');
}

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
