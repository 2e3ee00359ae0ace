# Queues that work as intended have no finding, and raise none of the metrics behind the alerts.

use strict;
use warnings;

use QlogHints;
use QlogWire;
use Test::More;

my $node = hints_server("qlog.retention_naptime = '50ms'");
my $q = $QlogHints::QUEUE;

# Pops so many messages one by one, and gives each the answer that an expression of its payload n and its lease chooses.
sub work
{
	my ($count, $answer) = @_;

	return as('app',
		"do \$\$ declare n int; lease bigint; begin for i in 1 .. $count loop
			select payload, lease_id into n, lease from queue_pop($q); perform $answer; commit;
		end loop; end \$\$");
}

sub fail_if { return "case when $_[0] then queue_fail(lease) else queue_ack(lease) end" }

sub healthy_ok
{
	my ($name, $arguments) = @_;
	my $alarms = "select metric from qlog_metrics where subsystem = 'group' and labels->>'queue' = $q and value > 0
		and metric ~ 'no_consumer|only_failures|held_long'";
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return is(findings($arguments) . $node->sql($alarms), '', $name);
}

# The arguments with which everything is late that began before now.
sub late_if_before_now
{
	my $mark = $node->sql('select clock_timestamp()');

	return "idle => clock_timestamp() - '$mark', behind => clock_timestamp() - '$mark'";
}

subtest 'long jobs in the transaction of their pop' => sub {
	my $worker = QlogWire->to($node, user => 'app');
	my $gate = QlogWire->to($node);
	my $monitor = QlogWire->to($node, user => 'watcher');

	stage();
	push_many(1);
	$worker->value("begin; select queue_pop($q)");
	$monitor->value('begin; select count(*) from pg_stat_activity');

	# The statement ends well after the mark, whatever the time between two readings of the clock.
	my $late = late_if_before_now();

	$worker->value('select pg_sleep(1)');
	healthy_ok('one that runs statements now and then', $late);
	is($monitor->value("select count(*) from qlog_health($late) where queue = $q"), 0, 'also for an old transaction');

	$gate->value('select pg_advisory_lock(1)');
	$worker->send_query('select pg_advisory_xact_lock(1)');
	$node->poll_wait_event('advisory');
	healthy_ok('one with a long statement');
	$gate->close;
	$worker->result;
	$worker->value('rollback');
};

subtest 'a long job with a committed pop' => sub {
	my $worker = QlogWire->to($node, user => 'app');

	stage();
	push_many(1);
	$worker->value("select queue_pop($q, lease => '1 h')");
	$worker->value('begin; insert into orders values (1)');
	healthy_ok('may be idle in another transaction');
	$worker->close;
};

subtest 'a long job that holds its message with a lock' => sub {
	my $worker = QlogWire->to($node, user => 'app');
	my $is_behind = "select behind > '0' from qlog_stat_backlog where queue = $q";

	stage();
	push_many(1, q{partition => 'ann'});
	$worker->value("begin; select 1 from qlog_messages where queue = $q for update");
	as('app', "select queue_pop($q)");
	is($node->sql($is_behind), 'f', 'the locked message does not count as waiting');
	push_many(1, q{partition => 'ann'});
	as('app', "select queue_pop($q)");
	is($node->sql($is_behind), 't', 'a message behind the lock counts as waiting');
	$worker->value('rollback');
};

subtest 'sleeping jobs' => sub {
	stage();
	push_many(90);
	work(90, q{case when n % 3 = 0 then queue_ack(lease) else queue_release(lease, delay => '1 day') end});
	healthy_ok('are no retries');

	stage('{"retry_delay": "1 h"}');
	push_many(60);
	work(60, 'queue_fail(lease)');
	as('app', "update qlog_messages set visible_at = now() where queue = $q");
	work(60, q{queue_release(lease, delay => '1 day')});
	healthy_ok('even if each has failed before');

	stage();
	push_many(60);
	as('app', "update qlog_messages set visible_at = now() + '1 day' where queue = $q");
	push_many(60, q{delay => '1 day'});
	healthy_ok('nor are rescheduled and delayed messages');
};

subtest 'occasional retries with a long backoff' => sub {
	stage('{"retry_delay": "1 h"}');
	push_many(301);
	work(301, fail_if('n % 10 = 0'));
	is(states(), 'retrying 30', 'many retries wait');
	healthy_ok('but only a tenth has failed');
	push_many(400);
	as('app', "select count(*) from queue_pop($q, 400, auto_ack => true)");
	push_many(51);
	work(51, fail_if('n <= 50'));
	healthy_ok('a good past makes up for a short outage');

	stage('{"retry_delay": "1 h"}');
	push_many(300);
	work(300, 'queue_fail(lease)');
	as('app', "update qlog_messages set visible_at = now() where queue = $q");
	work(300, 'queue_ack(lease)');
	push_many(201);
	work(201, fail_if('n % 10 = 0'));
	healthy_ok('an outage that is over does not count');

	stage('{"retry_delay": "1 h"}');
	push_many(10);
	work(10, fail_if('n % 2 = 1'));
	healthy_ok('nor do a few failures in a quiet queue');
};

subtest 'rate limits' => sub {
	stage('{"rate_limit": 1, "rate_period": "1 h"}');
	push_many(100);
	as('app', "select count(*) from queue_pop($q, 10, auto_ack => true)");
	healthy_ok('hold messages back', q{idle => '0'});
	is(findings(), 'behind', 'and are a finding only for their delay');
};

subtest 'an archive' => sub {
	foreach my $options ('{"retention": "1 ms"}', '{"retention_bytes": 1}')
	{
		stage($options);
		as('app', "select queue_unsubscribe($q, '')");
		push_many(100);
		$node->poll_sql("select removed_unread from qlog_stat_queues where queue = $q", 100);
		healthy_ok("with $options removes messages");
	}
	as('app', "select queue_set($q, 'retention_bytes', '1 GB')");
	push_many(100);
	healthy_ok('and keeps them');
};

subtest 'max_bytes as back pressure' => sub {
	my $push = "set qlog.compression_level = 0; select queue_push($q, repeat('x', 60000)::bytea)";

	stage('{"max_bytes": "100 kB"}');
	foreach (1 .. 6)
	{
		is(join(' ', map { $node->sqlstate($push) // 'accepted' } 1 .. 2), 'accepted 53400', 'every second push is refused');
		healthy_ok('which is no finding', '');
		as('app', "select queue_pop($q, auto_ack => true)");
	}
};

$node->stop;
done_testing();
