# QlogHealthy: queues that work as intended, on a server of QlogHints. healthy_queues.pl shows them to qlog_health, and
# long/outages.pl to Prometheus.
#
# @HEALTHY has pairs of a name and a function. The function stages the queue $QUEUE on a node, and returns:
#
#   arguments   those of qlog_health under which the queue has no finding; by default, everything is late at once
#   may_have    a finding that it may have even so
#   again       does some more of the same work
#   end         ends the work that is under way

package QlogHealthy;

use strict;
use warnings;

use Exporter 'import';
use QlogHints qw(:DEFAULT $QUEUE);
use QlogWire;
use Test::More;

our @EXPORT = qw(@HEALTHY late_if_before_now lock_first_message);

# Pops so many messages one by one, and gives each the answer that an expression of its payload n and its lease chooses.
sub work
{
	my ($count, $answer) = @_;

	return as('app',
		"do \$\$ declare n int; lease bigint; begin for i in 1 .. $count loop
			select payload, lease_id into n, lease from queue_pop($QUEUE); perform $answer; commit;
		end loop; end \$\$");
}

sub push_and_work
{
	my ($count, $answer) = @_;

	push_many($count);
	return work($count, $answer);
}

sub fail_if { return "case when $_[0] then queue_fail(lease) else queue_ack(lease) end" }
sub retry_now { return as('app', "update qlog_messages set visible_at = now() where queue = $QUEUE") }

# The arguments with which everything is late that began before now.
sub late_if_before_now
{
	my $mark = as('app', 'select clock_timestamp()');

	return "idle => clock_timestamp() - '$mark', behind => clock_timestamp() - '$mark'";
}

# Returns a worker that has run these statements on a new queue with one message.
sub worker_after
{
	my ($node, @statements) = @_;
	my $worker = QlogWire->to($node, user => 'app');

	stage();
	push_many(1, q{partition => 'ann'});
	$worker->value($_) foreach @statements;
	return $worker;
}

# Returns a worker that holds the only message of a new queue with a lock, which a pop has met.
sub lock_first_message
{
	my ($node) = @_;
	my $worker = worker_after($node, "begin; select 1 from qlog_messages where queue = $QUEUE for update");

	as('app', "select queue_pop($QUEUE)");
	return $worker;
}

sub fail_a_tenth
{
	stage('{"retry_delay": "1 h"}');
	push_and_work(301, fail_if('n % 10 = 0'));
	return is(states(), 'retrying 30', 'many retries wait');
}

sub archive
{
	my ($node, $options) = @_;

	stage($options);
	as('app', "select queue_unsubscribe($QUEUE, '')");
	push_many(100);
	$node->poll_sql("select removed_unread from qlog_stat_queues where queue = $QUEUE", 100);
	return { again => sub { push_many(10) } };
}

our @HEALTHY = (
	'a long job in the transaction of its pop, with statements now and then' => sub {
		my ($node) = @_;
		my $worker = worker_after($node, "begin; select queue_pop($QUEUE)");

		# The statement ends well after the mark, whatever the time between two readings of the clock.
		my $late = late_if_before_now();

		$worker->value('select pg_sleep(1)');
		return { arguments => $late, again => sub { $worker->value('select 1') }, end => sub { $worker->close } };
	},
	'a long job in the transaction of its pop, with a long statement' => sub {
		my ($node) = @_;
		my $worker = worker_after($node, "begin; select queue_pop($QUEUE)");
		my $gate = QlogWire->to($node);

		$gate->value('select pg_advisory_lock(1)');
		$worker->send_query('select pg_advisory_xact_lock(1)');
		$node->poll_wait_event('advisory');
		return { end => sub { $gate->close; $worker->result; $worker->value('rollback') } };
	},
	'a long job with a committed pop, which is idle in another transaction' => sub {
		my $worker = worker_after($_[0], "select queue_pop($QUEUE, lease => '1 h')", 'begin; insert into orders values (1)');

		return { end => sub { $worker->close } };
	},
	'a long job that holds its message with a lock' => sub {
		my $worker = lock_first_message($_[0]);

		# The lock is a finding in itself, but not a warning at first.
		return { arguments => q{behind => '0'}, may_have => 'lock_held', end => sub { $worker->value('rollback') } };
	},
	'sleeping jobs' => sub {
		my $answer = q{case when n % 3 = 0 then queue_ack(lease) else queue_release(lease, delay => '1 day') end};

		stage();
		push_and_work(90, $answer);
		return { again => sub { push_and_work(6, $answer) } };
	},
	'sleeping jobs that have each failed before' => sub {
		stage('{"retry_delay": "1 h"}');
		push_and_work(60, 'queue_fail(lease)');
		retry_now();
		work(60, q{queue_release(lease, delay => '1 day')});
		return {};
	},
	'rescheduled and delayed messages' => sub {
		stage();
		push_many(60);
		as('app', "update qlog_messages set visible_at = now() + '1 day' where queue = $QUEUE");
		push_many(60, q{delay => '1 day'});
		return {};
	},
	'a tenth of the jobs fail, with a long backoff' => sub {
		fail_a_tenth();
		return { again => sub { push_and_work(10, fail_if('n = 5')) } };
	},
	'a short outage after a good past' => sub {
		fail_a_tenth();
		push_many(400);
		as('app', "select count(*) from queue_pop($QUEUE, 400, auto_ack => true)");
		push_and_work(51, fail_if('n <= 50'));
		return {};
	},
	'an outage that is over' => sub {
		stage('{"retry_delay": "1 h"}');
		push_and_work(300, 'queue_fail(lease)');
		retry_now();
		work(300, 'queue_ack(lease)');
		push_and_work(201, fail_if('n % 10 = 0'));
		return {};
	},
	'a few failures in a quiet queue' => sub {
		stage('{"retry_delay": "1 h"}');
		push_and_work(10, fail_if('n % 2 = 1'));
		return {};
	},
	'a rate limit that holds messages back' => sub {
		my $pop = sub { as('app', "select count(*) from queue_pop($QUEUE, 10, auto_ack => true)") };

		stage('{"rate_limit": 1, "rate_period": "1 h"}');
		push_many(100);
		$pop->();

		# The consumer goes on asking, although it gets nothing. It does so well after the mark, as in the first case.
		my $mark = as('app', 'select clock_timestamp()');
		my $idle = "idle => clock_timestamp() - '$mark'";

		as('app', 'select pg_sleep(1)');
		$pop->();
		is(findings("$idle, behind => '0'"), 'behind', 'the messages are a finding only for their delay');
		return { arguments => $idle, again => $pop };
	},
	'an archive that removes messages by age' => sub { archive($_[0], '{"retention": "1 ms"}') },
	'an archive that removes messages by size' => sub { archive($_[0], '{"retention_bytes": 1}') },
	'an archive that keeps messages' => sub {
		my $archive = archive($_[0], '{"retention_bytes": 1}');

		as('app', "select queue_set($QUEUE, 'retention_bytes', '1 GB')");
		push_many(100);
		return $archive;
	},
	'max_bytes as back pressure' => sub {
		my ($node) = @_;
		my $push = "set qlog.compression_level = 0; select queue_push($QUEUE, repeat('x', 60000)::bytea)";
		my $push_twice = sub {
			as('app', "select queue_pop($QUEUE, auto_ack => true)");
			return join ' ', map { $node->sqlstate($push) // 'accepted' } 1 .. 2;
		};

		stage('{"max_bytes": "100 kB"}');
		is($push_twice->(), 'accepted 53400', 'every second push is refused') foreach 1 .. 6;
		return { arguments => '', again => $push_twice };
	});

1;
