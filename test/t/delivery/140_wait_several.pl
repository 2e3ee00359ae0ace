# Waiting for several queues, and the limit qlog.max_waiters.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ["qlog.max_pop_wait = '1h'"]);
my ($main, $one, $two) = map { QlogWire->to($node) } 1 .. 3;
my $waiting = "select string_agg(waiting::text, ' ' order by queue) from qlog_stat_queues";

sub await_waiting
{
	my ($counts) = @_;
	return $node->wait_until(sub { $main->value($waiting) eq $counts }, "waiters $counts");
}

# Starts a statement and returns when it sleeps. It has then been counted for the limit.
sub start_sleeping
{
	my ($client, $sql) = @_;
	my $sleeps = "select count(*) from pg_stat_activity where wait_event_type = 'Extension' and pid = " . $client->pid;

	$client->send_query($sql);
	return $node->wait_until(sub { $main->value($sleeps) }, 'the session to sleep');
}

$main->value("select queue_create('$_')") foreach qw(a b c);
foreach my $kind (qw(queue_pop queue_wait))
{
	my $pop = "select queue || payload from queue_pop(array['a', 'b', 'c'], wait => '1 h', auto_ack => true)";
	my $sleep = $kind eq 'queue_pop' ? $pop : "call queue_wait(array['a', 'b', 'c'], '1 h')";
	my $received = sub {
		my $result = $_[0]->result;
		return $result->{error} // ($kind eq 'queue_pop' ? $result->{rows}[0][0] : $_[0]->value($pop));
	};

	foreach my $queue (qw(a b c))
	{
		start_sleeping($one, $sleep);
		is($main->value($waiting), '1 1 1', "$kind: waits in each queue");
		$main->value("select queue_push('$queue', '1')");
		is($received->($one), "${queue}1", "$kind: queue $queue wakes it");
		is($main->value($waiting), '0 0 0', "$kind: it has left all queues");
	}

	# Both messages wake the first waiter. The timer, which would end its turn, is stopped.
	start_sleeping($one, $sleep);
	start_sleeping($two, "select payload from queue_pop('c', wait => '1 h', auto_ack => true)");
	$node->freeze('qlog timer');
	$main->value("select queue_push('a', '2'), queue_push('c', '3')");
	is($received->($one), 'a2', "$kind: the first queue is preferred");
	is($two->result->{rows}[0][0], '3', "$kind: the unused wake-up is passed on");
	$node->thaw;

	start_sleeping($one, $sleep);
	$main->value("select queue_drop('b')");
	is($one->result->{message}, 'queue "b" was dropped', "$kind: a drop ends the wait");
	$main->value("select queue_create('b')");
	is($main->value($waiting), '0 0 0', "$kind: and leaves no waiter");

	# Each way to end a wait frees its place for the next one.
	$two->query('set qlog.max_waiters = 1');
	foreach my $end (qw(message cancel disconnect))
	{
		my $first = QlogWire->to($node);

		$first->query('set qlog.max_waiters = 1');
		start_sleeping($first, $sleep);
		is($two->query($sleep)->{error}, '53400', "$kind: a second waiter is refused");
		is($main->value($waiting), '1 1 1', "$kind: and is not listed");
		if ($end eq 'disconnect')
		{
			$first->abandon;
			await_waiting('0 0 0');
		}
		else
		{
			$main->value($end eq 'cancel' ? 'select pg_cancel_backend(' . $first->pid . ')' : "select queue_push('b', '4')");
			is($received->($first), $end eq 'cancel' ? '57014' : 'b4', "$kind: ends by $end");
		}
		is($two->query("call queue_wait('a', '20 ms')")->{error}, undef, "$kind: the place is free after $end");
		$first->close unless $end eq 'disconnect';
	}
	$two->query('set qlog.max_waiters = 0');
	$main->value("select queue_push('c', '5')");
	$two->send_query($sleep);
	is($received->($two), 'c5', "$kind: a call that need not sleep is not limited");
	$two->query('reset qlog.max_waiters');
}

$node->safe_psql('template1', "create extension qlog; select queue_create('a'); alter database template1 set qlog.max_waiters = 1");
start_sleeping($one, "call queue_wait('a', '1 h')");
is(QlogWire->to($node, dbname => 'template1')->query("call queue_wait('a', '20 ms')")->{error},
	undef, 'waiters of another database do not count');
$node->stop;

done_testing();
