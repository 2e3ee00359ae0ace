# Sleeps and retry delays raise no finding, and hide no backlog. A time of its own stands in for the 15 minutes of each finding.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'synchronous_commit = off', 'log_statement = none' ]);
$node->sql(q{create extension qlog_jobs; select queue_create('q', '{"lease": "1 h", "retry_delay": "0"}')});

# The time between two actions.
sub mark { return $node->sql('select clock_timestamp()'); }

# The findings of a queue, for which everything is late that has lasted since a mark. Without a mark, everything is.
sub findings
{
	my ($queue, $mark) = @_;
	my $late = $mark ? "clock_timestamp() - '$mark'" : q{'0'};

	return $node->sql("select string_agg(finding, ' ' order by finding) from qlog_health(idle => '1 day', behind => $late) where queue = '$queue'");
}

sub backlog_is_younger
{
	my ($mark) = @_;

	return $node->sql("select behind > '0' and behind < clock_timestamp() - '$mark' from qlog_stat_backlog where queue = 'q'");
}

sub blocked { return $node->sql("select partition, reason, messages from qlog_blocked_partitions where queue = 'q' order by 1"); }

# Thirty jobs fail once, and then sleep.
$node->sql(q{select count(queue_push('q', '1')) from generate_series(1, 30); select queue_nack(min(lease_id)) from queue_pop('q', 30)});
is(findings('q'), 'behind only_failures', 'failures and due retries are findings');
$node->sql(q{select queue_release(lease_id, delay => '14 days') from queue_pop('q')}) foreach 1 .. 30;
is(findings('q'), '', 'jobs that sleep after a failure are none');
is(blocked(), '', 'and are not shown as retries');
is( $node->sql(q{select metric, value from qlog_metrics where metric ~ 'group_(behind|only_failures)' order by 1}),
	"qlog_group_behind_seconds|0\nqlog_group_only_failures|0", 'nor do the metrics of the alerts rise');

$node->sql(q{select queue_push('q', '2'); select queue_nack(lease_id, retry_after => '1 h') from queue_pop('q')});
is(findings('q'), '', 'a retry that is not due is no finding');
is(blocked(), '|retry|1', 'and is the only one that is shown');

# A backlog is measured from its own beginning.
my $mark = mark();
$node->sql(q{select queue_push('q', '3')});
is(findings('q'), 'behind', 'a fresh message behind the sleepers is a backlog');
is(backlog_is_younger($mark), 't', 'as old as itself');
my $lease = $node->sql(q{select lease_id from queue_pop('q')});
is(findings('q'), '', 'a leased message waits for nobody');
$node->sql("select queue_ack($lease)");

$mark = mark();
$node->sql(q{update qlog_messages set visible_at = now() where queue = 'q' and position = 0});
is(backlog_is_younger($mark), 't', 'a job that an event wakes has waited since then');
$mark = mark();
$node->sql(q{select queue_release(lease_id, delay => '10 ms') from queue_pop('q')});
$node->poll_sql(q{select ready = 1 from qlog_stat_queues where queue = 'q'});
is(backlog_is_younger($mark), 't', 'and one that its timer wakes');
$mark = mark();
$node->sql(q{select queue_release(lease_id) from queue_pop('q')});
$node->restart;
is(backlog_is_younger($mark), 't', 'a restart does not make it as old as its push');
$node->sql(q{select queue_ack(lease_id) from queue_pop('q')});
is($node->sql(q{select redelivered from qlog_stat_consumer_groups where queue = 'q'}), 31, 'the end of a sleep counts as no redelivery');

# Keys.
$node->sql(q{select count(queue_push('q', '4', 'key ' || i)) from generate_series(1, 1500) i;
	select queue_release(min(lease_id), delay => '14 days') from generate_series(1, 3) i, queue_pop('q', 500 + 0 * i, max_partitions => 500) group by i});
is(findings('q') . blocked(), '|retry|1', '1,500 keys that sleep are neither a finding nor blocked');
$node->sql(q{select queue_push('q', '5', 'key 1500')});
is(findings('q'), '', 'a message behind the last of them waits for no consumer');
is(blocked(), "|retry|1\nkey 1500|delay|2", 'but its key is shown as blocked');

# A lease that is renewed on and on is a finding, unless its job commits steps. 200 such jobs hide no hung one.
$node->sql(q{select queue_create('long', '{"lease": "1 h"}'); select count(queue_push('long', '1')) from generate_series(1, 201);
	create table held as select i, lease_id, message_id from generate_series(1, 201) i, queue_pop('long', 1 + 0 * i);
	select count(queue_renew(lease_id)) from held, generate_series(1, 3)});
$mark = mark();
$node->poll_sql("select clock_timestamp() > '$mark'::timestamptz + '2 s'");
$node->sql(q{select count(job_step(lease_id, message_id, 'one')) from held where i <= 200});
is(findings('long', $mark), 'lease_held_long', 'a hung consumer is found behind 200 jobs at work');
$node->sql(q{select job_step(lease_id, message_id, 'one') from held where i = 201});
is(findings('long', $mark), '', 'jobs that commit steps are no finding');

# A failed batch comes back one by one.
$node->sql(q{select queue_create('batch', '{"retry_delay": "0"}'); select count(queue_push('batch', '1')) from generate_series(1, 100);
	begin; select count(*) from queue_pop('batch', 100); rollback; select queue_ack(lease_id) from queue_pop('batch', 100)});
my $found = q{select finding, detail from qlog_health where queue = 'batch'};
is($node->sql($found), '', 'single retries are no finding by themselves');
$node->sql(q{select count(queue_push('batch', '1')) from generate_series(1, 7)});
is($node->sql($found), 'behind_retries|The pops take 99 messages of failed batches in small pieces, before 7 fresh messages.', 'but fresh messages behind them are');

$node->stop;
done_testing();
