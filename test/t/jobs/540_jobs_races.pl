# qlog_jobs beside other sessions: no follow-up is early, no job is unknown in the middle of a commit, and no ack waits for another.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'autovacuum = off' ]);
$node->sql(q{create extension qlog_jobs; select queue_create('parts', '{"lease": "1 h"}'), queue_create('sums')});
my ($db, $one, $two) = map { QlogWire->to($node) } 1 .. 3;
my $work = "select job_ack(lease_id, message_id, payload::text) from queue_pop('parts')";

sub opening { return "select f, flow_push_batch(f, 'parts', '{$_[0]}') from flow_open('sums', on_failure => 'continue') f" }

sub flow_is
{
	my ($flow, $expected, $what) = @_;

	$db->value('call job_upkeep()');
	return is($db->value("select concat_ws(' ', state, members, done, failed) from job_flows where flow_id = '$flow'"), $expected, $what);
}

my $flow = $db->value(opening('1, 2'));
$_->value("begin; $work") foreach $one, $two;
$one->value('commit');
flow_is($flow, 'open 2 1 0', 'two members are acknowledged side by side, and only a commit counts');
$one->value("begin; select flow_push('$flow', 'parts', '3')");
$two->value('commit');
flow_is($flow, 'open 2 2 0', 'a transaction that adds a member holds the flow');
$one->value('commit');
flow_is($flow, 'open 3 2 0', 'and then its member does');

$one->value("begin; $work; select flow_push('$flow', 'parts', '4')");
$two->send_query("select flow_cancel('$flow')");
$node->poll_wait_event('transactionid');
$one->value('commit');
$two->result;
flow_is($flow, 'cancelled 4 3 0', 'a cancel waits for a member that adds another');
is($db->value("select count(*) from qlog_messages"), 0, 'and deletes that too');

$one->value('begin isolation level repeatable read; select 1');
$flow = $db->value(opening(1));
$one->value("$work; commit");
flow_is($flow, 'finished 1 1 0', 'an ack counts although its snapshot lacks the member');

$flow = $db->value(opening(1));
$_->value("begin; select flow_push('$flow', 'parts', '2', dedup_id => 'raced', on_duplicate => 'ignore')") foreach $one, $two;
$_->value('commit') foreach $one, $two;
$db->value($work) foreach 1, 2;
flow_is($flow, 'finished 2 2 0', 'a member that is dropped at its COMMIT as a duplicate is no failure');

$node->sql("select queue_create('unique')");
$one->value("begin; select flow_push(flow_open('unique'), 'unique', '1', dedup_id => 'taken')");
$node->sql("select queue_push('unique', '2', dedup_id => 'taken')");
is($one->query('commit')->{error}, '23505', 'by default, a flow that loses a dedup id to another job does not commit');
my $borrower = $node->sql("select distinct f from flow_open('unique') f, flow_push_batch(f, 'unique', '{3,4}', dedup_ids => '{taken,own}', on_duplicate => 'ignore')");
is($node->sql("select flow_cancel('$borrower'); select payload from qlog_messages where queue = 'unique'"), "t\n2", 'a cancel leaves the job of another producer');

# The opener stops where its rows show, but its messages do not.
my $opener = $node->stop_at('commit-event-before-settle', opening(1));
$flow = $db->value("select flow_id from job_flows where state = 'open'");
$db->value('call job_upkeep()');
$two->send_query("select s.state from _qlog_jobs.members, job_status('parts', message_id) s where flow_id = '$flow'");
$node->poll_sql("select wait_event_type = 'Extension' from pg_stat_activity where pid = " . $two->pid);
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$opener->finish;
is($two->result->{rows}[0][0], 'ready', 'a job whose rows show is not unknown');
flow_is($flow, 'open 1 0 0', 'nor is it lost');

my $id = $db->value("select message_id from flow_members('$flow')");
my $transaction = 'select min(virtualtransaction) from pg_locks where pid = ' . $one->pid;
$one->send_query("call job_wait('parts', '$id', '1 h')");
my %transactions;
$node->wait_until(sub { $transactions{ $db->value($transaction) // '' }++; keys %transactions > 3 }, 'the wait to change its transaction');
$db->value($work);
is("@{ $one->result->{rows}[0] }[0, 1]", 'done 1', 'a wait ends with the result');

$db->value($_) foreach "select count(flow_open('many')) from generate_series(1, 1100)", 'call job_upkeep()';
is($db->value("select depth from qlog_stat_queues where queue = 'many'"), 1100, 'one call finishes more flows than one of its transactions does');

# Each round outlasts the outcomes of the one before.
$one->value('begin isolation level repeatable read; select count(*) from pg_class');
my $size = "select sum(pg_total_relation_size(relid)) from pg_partition_tree('_qlog_jobs.outcomes')";
my $expiry = "select pg_sleep_until(max(until)) from _qlog_jobs.claims where until < now() + '1 h'";
my @sizes;
foreach (1 .. 3)
{
	$db->value($_) foreach $expiry, 'call job_upkeep()', "select count(*) from queue_push_batch('parts', array_fill('1'::text, '{5000}'))",
	  "select job_ack_batch('parts', lease_id, array_agg(message_id), keep => '1 s') from queue_pop('parts', 5000) group by lease_id";
	push @sizes, $db->value($size);
}
cmp_ok($sizes[-1], '<', 1.1 * $sizes[0], "the disk stays level beside an old snapshot: @sizes");
$one->value('select count(*) from job_outcomes');
$db->value($_) foreach $expiry, 'call job_upkeep()';
is($db->value($size), $sizes[-1], 'upkeep does not wait for a reader');
$one->value('commit');
$db->value('call job_upkeep()');
cmp_ok($db->value($size), '<', $sizes[-1] - 5000 * 80, 'and frees the slot later');
$node->stop;

done_testing();
