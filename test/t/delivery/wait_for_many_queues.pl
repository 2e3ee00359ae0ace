# A session waits for up to 1,000 queues. Beyond the first 64, its waiters come from state memory.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $QUEUES = 300;
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.shards = 2', q{qlog.max_pop_wait = '10 min'} ]);
my $all = "array(select 'q' || n from generate_series(1, $QUEUES) n)";
my $added = q{select objects from qlog_stat_memory where kind = 'waiter'};

$node->sql("select count(queue_create(name, '{\"auto_subscribe\": true}')), count(queue_subscribe(name, 'g')) from unnest($all) name");

# A procedure takes no subquery.
my $list = $node->sql("select quote_literal($all)") . '::text[]';
my %calls = (
	queue_pop => "select queue from queue_pop($list, 1, 'g', wait => '9 min', auto_ack => true)",
	queue_wait => "call queue_wait($list, '9 min', 'g')",
	queue_next => "call queue_next($list, consumer_group => 'g', wait => '9 min')");

sub waiters_of { return "select waiters from qlog_stat_consumer_groups where queue = '$_[0]' and consumer_group = 'g'" }

# Starts a call in a new session, and returns that session once it waits for the last queue.
sub waiting
{
	my ($call) = @_;
	my $session = QlogWire->to($node);

	$session->send_query($calls{$call});
	$node->poll_sql(waiters_of("q$QUEUES"), 1);
	$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where wait_event_type = 'Extension' and pid = } . $session->pid);
	return $session;
}

sub ends
{
	my ($session, $how) = @_;

	$session->close;
	return ok($node->poll_sql($added, 0), "the waiters are freed $how");
}

foreach my $call (sort keys %calls)
{
	foreach my $queue ('q64', 'q65', "q$QUEUES")
	{
		my $session = waiting($call);

		is($node->sql($added), $QUEUES - 64, "$call has a waiter for each further queue");
		$node->sql("select queue_push('$queue', '1')");
		is($session->result->{error}, undef, "a push to $queue wakes it");
		is($node->sql(q{select sum(waiters) from qlog_stat_consumer_groups}), 0, 'it then waits for no queue');
		$node->sql("select queue_purge('$queue')");
		ends($session, 'with the session');
	}
}

subtest 'an unsubscribe' => sub {
	my $unsubscribe = sub { return ($node->psql('postgres', "select queue_unsubscribe('$_[0]', '$_[1]')"))[2] };
	my $session = waiting('queue_pop');

	is($unsubscribe->('q200', ''), '', 'a group for which nobody waits goes without a warning');
	like($unsubscribe->('q200', 'g'), qr/still has consumers/, 'the group of the waiting session gets one');
	$node->poll_sql(waiters_of('q200'), 1);
	$node->sql(q{select queue_push('q200', '1')});
	is($session->result->{rows}[0][0], 'q200', 'the session has made its group again, and is woken');
	ends($session, 'with the session');
	is($unsubscribe->('q201', 'g'), '', 'a freed waiter is no consumer');
	$node->sql(q{select queue_subscribe('q201', 'g')});
};

subtest 'a drop' => sub {
	foreach my $call (sort keys %calls)
	{
		my $session = waiting($call);

		$node->sql(q{set client_min_messages = error; select queue_drop('q200')});
		is($session->result->{error}, '42704', "$call says that the queue is gone");
		is($node->sql(q{select sum(waiters) from qlog_stat_consumer_groups}), 0, 'it then waits for no queue');
		$node->sql(q{select queue_create('q200'), queue_subscribe('q200', 'g')});
		ends($session, 'with the session');
	}
};

subtest 'a session that is terminated in its sleep' => sub {
	my $session = waiting('queue_wait');

	$node->sql('select pg_terminate_backend(' . $session->pid . ')');
	ok($node->poll_sql($added, 0), 'its waiters are freed');
	$session = waiting('queue_pop');
	$node->sql("select queue_push('q$QUEUES', '1')");
	is($session->result->{rows}[0][0], "q$QUEUES", 'and the next session is woken');
	ends($session, 'with the session');
};

subtest 'too many waiters' => sub {
	$node->append_conf('postgresql.conf', "qlog.state_memory = 4MB\nqlog.max_state_memory = 4MB\nmax_connections = 100");
	$node->restart;
	$node->sql(q{select queue_push('q1', '1'), queue_create('held', '{"lease": "1 h"}');
		select count(queue_push('held', '1')) from generate_series(1, 100)});

	my $lease = $node->sql(q{select min(lease_id) from queue_pop('held', 50)});
	my $thousand = $node->sql(q{select quote_literal(array_fill('q1'::text, '{1000}'))}) . '::text[]';
	my @sessions;

	while ($node->sql($added) == 936 * @sessions && @sessions < 80)
	{
		push @sessions, QlogWire->to($node);
		$sessions[-1]->query("call queue_wait($thousand, '1 ms', 'g')");
	}
	cmp_ok($node->sql($added), '<', 936 * @sessions, 'the waiters have used up their part of the memory');
	is($node->sql(q{select count(queue_push('q5', '1', n::text)) from generate_series(1, 100) n}), 100, 'pushes have room');
	$node->sql(q{select queue_purge('q5')});
	is($node->sql("select queue_nack($lease, retry_after => '1 h')"), 50, 'so has an answer');
	is($node->sql(q{select count(*) from queue_pop('held', 50, auto_ack => true)}), 50, 'and so has a pop');

	$node->sql(q{select queue_pop('q1', 1, 'g', auto_ack => true)});
	my $before = $node->sql($added);
	my $session = QlogWire->to($node);

	$session->send_query($calls{queue_pop});
	$node->poll_sql(waiters_of('q2'), 1);
	cmp_ok($node->sql($added) - $before, '<', 200 - 64, 'a further session lacks waiters');
	$_->close foreach @sessions;
	$node->poll_sql("select ($added) < 936");
	$node->sql(q{select queue_push('q200', '1')});
	is($session->result->{rows}[0][0], 'q200', 'it polls the queues that have none');
	ends($session, 'with all sessions');
};
$node->stop;

done_testing();
