# qlog_jobs beside other sessions: no follow-up is early, no job is unknown in the middle of a commit, and no ack waits for another.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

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

# A wait of the cancel would end in an error.
$one->value("begin; $work; select flow_push('$flow', 'parts', '4')");
$two->value("begin; select flow_push('$flow', 'parts', '5')");
is($db->value("set lock_timeout = '10 s'; select flow_continue('$flow') and flow_cancel('$flow')"), 't', 'a cancel waits for nobody who adds members');
is(join(' ', map { $_->query('commit')->{error} } $one, $two), '55000 55000', 'these fail at their COMMIT');
flow_is($flow, 'cancelled 3 2 0', 'so the flow has gained nothing');
is($db->value("select count(*) from qlog_messages"), 0, 'and no member is left');

$flow = $db->value(opening(1));
$one->value("begin; $work");
$db->value("select flow_cancel('$flow')");
is($one->query('commit')->{error}, '40001', 'a member that was acknowledged before the cancel cannot commit after it');

# SET CONSTRAINTS keeps a transaction in the part of its COMMIT for which a cancel waits.
$flow = $db->value(opening(1));
$one->value("begin; select flow_push('$flow', 'parts', '2'); set constraints all immediate");
$two->value("begin; select flow_push('$flow', 'parts', '3')");
$db->send_query("select flow_cancel('$flow')");
$node->poll_wait_event('transactionid');
$two->send_query('commit');
$node->poll_wait_event('advisory');
$one->value('commit');
is($db->result->{rows}[0][0], 't', 'a cancel waits for a COMMIT that has begun');
is($two->result->{error}, '55000', 'and no later one overtakes it');
is($db->value("select count(*) from qlog_messages"), 0, 'it deletes the member that has got through');

$flow = $db->value("select f, flow_push(f, 'parts', '1') from flow_set(flow_open('sums'), now()) f");
$one->value("begin; $work");
$two->value("begin; select flow_push('$flow', 'parts', '2')");
flow_is($flow, 'finished 1 0 0', 'a deadline waits neither for an ack nor for a new member');
is(join(' ', map { $_->query('commit')->{error} } $one, $two), '40001 55000', 'and neither commits');
is($db->value("select state from flow_members('$flow')"), 'cancelled', 'the member counts as cancelled');

$flow = $db->value(opening(1));
$one->value("begin; select flow_push('$flow', 'parts', '2')");
$db->value($work);
flow_is($flow, 'open 1 1 0', 'a member that may yet be added holds the flow');
$one->value('rollback');
flow_is($flow, 'finished 1 1 0', 'until its transaction rolls back');

foreach my $level ('repeatable read', 'serializable')
{
	my @ids = map { $db->value("select queue_push('parts', '$_')") } 7, 8;
	my $states = 'select ' . join ' || ', map { "(select concat(state, result, ' ') from job_status('parts', '$_'))" } @ids;

	$one->value("begin isolation level $level");
	is($one->value($states), 'ready ready ', "at $level, jobs are ready");
	$db->value($_) foreach $work, "select queue_reject(lease_id) from queue_pop('parts')";
	is($one->value($states), 'done7 dead ', 'and they are found when they end after the snapshot');
	$db->value("select queue_redrive('parts')");
	is($one->value($states), 'done7 ready ', 'or are redriven');
	$one->value('commit');
	$db->value($work);
}

$one->value('begin isolation level repeatable read; select 1');
$flow = $db->value(opening(1));
$one->value('select job_ack(' . $db->value(q{select format('%s, %L', lease_id, message_id) from queue_pop('parts')}) . '); commit');
flow_is($flow, 'finished 1 1 0', 'an ack counts although its snapshot lacks the member');

# The second statement waits for the transaction of the first, which then commits. Returns its SQLSTATE.
sub race
{
	my ($first, $second) = @_;

	$one->value("begin; $first");
	$two->send_query($second // $first);
	$node->poll_sql('select exists (select from pg_locks where not granted)');
	$one->value('commit');
	return $two->result->{error};
}

$flow = $db->value(opening(1));
race("select flow_push('$flow', 'parts', '2', dedup_id => 'raced', on_duplicate => 'ignore')");
$db->value($work) foreach 1, 2;
flow_is($flow, 'finished 2 2 0', 'a member that loses the race for its dedup id is no failure');

$flow = $db->value("select f, flow_push(f, 'parts', '1') from flow_open('sums', on_failure => 'stop') f");
race("select flow_push('$flow', 'parts', '2', dedup_id => 'raced again', on_duplicate => 'ignore')");
flow_is($flow, 'open 2 0 0', 'nor does it stop a flow while its twin waits');
$db->value($work) foreach 1, 2;

$node->sql("select queue_create('unique')");
is(race("select queue_push('unique', '2', dedup_id => 'taken')", "select flow_push(flow_open('unique'), 'unique', '1', dedup_id => 'taken')"),
	'23505', 'by default, a flow that loses a dedup id to another job does not commit');
my $borrower = $node->sql("select distinct f from flow_open('unique') f, flow_push_batch(f, 'unique', '{3,4}', dedup_ids => '{taken,own}', on_duplicate => 'ignore')");
is($node->sql("select flow_cancel('$borrower'); select payload from qlog_messages where queue = 'unique'"), "t\n2", 'a cancel leaves the job of another producer');

# The opener stops where its rows show, but its messages do not.
my $opener = $node->stop_at('commit-event-before-settle', opening(1));
$flow = $db->value("select flow_id from job_flows where state = 'open' order by opened_at desc limit 1");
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

$node->stop;

done_testing();
