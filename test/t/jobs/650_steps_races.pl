# Steps and events beside other sessions: a step commits only within its lease, and no event is missed, whenever it comes.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

# A commit that asks for it waits for a standby that does not exist, with its message pinned.
my $node = QlogNode->started('main',
	conf => [ 'fsync = off', 'wal_level = replica', 'max_wal_senders = 1', "synchronous_standby_names = 'nobody'", 'synchronous_commit = local' ]);
$node->sql(q{create extension qlog_jobs; create table work (step text);
	select queue_create('long', '{"lease": "1 h", "retry_limit": -1, "retry_delay": "0"}')});
my ($db, $worker, $sender) = map { QlogWire->to($node) } 1 .. 3;
my ($id, $job, $lease);

sub pop_job
{
	my ($time) = @_;

	$lease = $db->value("select lease_id from queue_pop('long', wait => '5 s', lease => '" . ($time // '1 h') . "')");
	$job = "$lease, '$id'";
	return;
}

sub new_job
{
	$db->value("delete from qlog_messages; truncate work");
	$id = $db->value("select queue_push('long', '1')");
	return pop_job(@_);
}

sub step { return "begin; insert into work values ('$_[0]'); select job_step($job, '$_[0]')" }
sub send_go { return "select job_send('long', '$id', 'go', '$_[0]')" }
sub wait_for_go { return "select concat(state, result) from job_wait_for($job, 'go')" }
sub suspend { return "select job_suspend($job, 'go')" }
sub is_asleep { return $db->value("select visible_at > now() + '1 day' from qlog_messages") eq 't' }

my %losses = (
	'a delete' => sub { $db->value("select queue_delete('long', '{$id}')") },
	'a purge' => sub { $db->value("select queue_release($lease); select queue_purge('long')") },
	'an ack' => sub { $db->value("select queue_ack($lease)") },
	'a new attempt' => sub { $db->value("select queue_renew($lease, '1 ms')"); pop_job() });
foreach my $loss (sort keys %losses)
{
	foreach my $push ('', "; select queue_push('other', '1')")
	{
		new_job();
		$worker->value(step('one') . $push);
		$losses{$loss}->();
		is($worker->query('commit')->{error}, '40001', 'a step' . ($push && ' that pushes') . " cannot commit after $loss");
		is($db->value("select (select count(*) from work) + (select count(*) from qlog_messages where queue = 'other')"), 0, 'and leaves nothing');
	}
}

new_job();
$worker->value(step('one'));
$db->value("begin; select queue_delete('long', '{$id}')");
$worker->send_query('commit');
$node->poll_wait_event('virtualxid');
$db->value('rollback');
is($worker->result->{error}, undef, 'a step waits for a delete, and commits if that rolls back');

my $pid = $worker->value('select pg_backend_pid()');
$worker->value(step('two') . '; set local synchronous_commit = on');
$worker->send_query('commit');
$node->poll_wait_event('SyncRep');
$db->value("select queue_renew($lease, '1 ms')");
is($db->value("select count(*) from queue_pop('long', wait => '300 ms')"), 0, 'no lease expires while its step commits');
is($sender->query("set local lock_timeout = '50 ms'; select queue_delete('long', '{$id}')")->{error}, '55P03', 'and a delete waits');
$db->value("select pg_cancel_backend($pid)");
$worker->result;
pop_job();
is($db->value("select string_agg(name, ' ') from job_resume($job)"), 'one two', 'afterwards it expires, and the next attempt sees the step');

# The sender's transaction begins and ends at each place of the worker's way into sleep.
new_job();
$sender->value('begin; ' . send_go(1));
is($worker->value(wait_for_go()), 'waiting', 'an open sender holds no worker');
$worker->value(suspend());
$sender->value('commit');
pop_job();
is($worker->value(wait_for_go()), 'done1', 'the job comes back by itself, and sees the event');

new_job();
$worker->value('begin; ' . wait_for_go());
$sender->send_query(send_go(2));
$node->poll_wait_event('transactionid');
$worker->value('commit');
is($sender->result->{rows}[0][0], 'sent', 'an event waits for a wait that is being stored');
$worker->value(suspend());
pop_job();
is($worker->value(wait_for_go()), 'done2', 'and the job does not fall asleep');

foreach my $end ('commit', 'rollback')
{
	new_job();
	$worker->value(wait_for_go());
	$sender->value('begin; ' . send_go(3));
	is($worker->value(suspend()), 1, 'a job is suspended beside an open sender');
	$sender->value($end);
	pop_job();
	is($worker->value(wait_for_go()), $end eq 'commit' ? 'done3' : 'waiting', "it comes back by itself, and sees the $end");
}

$worker->value(suspend());
ok(is_asleep(), 'a wait without a timeout sleeps');
$sender->value('begin; ' . send_go(4));
$db->send_query(send_go(5));
$node->poll_wait_event('transactionid');
$sender->value('commit');
is($db->result->{rows}[0][0], 'duplicate', 'of two senders, the first wins');
pop_job();
is($worker->value(wait_for_go()), 'done4', 'and wakes the job');

# A repeated webhook in a long transaction must not hold the job up.
$sender->value('begin; ' . send_go(6));
is($worker->query("set local lock_timeout = '5 s'; select queue_ack($lease); select job_forget_steps($job)")->{error}, undef, 'a duplicate locks nothing');
$sender->value('commit');

new_job();
$sender->value('begin isolation level repeatable read; select 1');
$worker->value(wait_for_go());
$worker->value(suspend());
is($sender->query(send_go(7))->{error}, '40001', 'a sender whose snapshot lacks the wait must retry');
$sender->value('rollback');

$node->kill9_everything;
$node->start;
$db = QlogWire->to($node);
ok(is_asleep(), 'a job sleeps on after a crash');
$db->value(send_go(8));
pop_job();
is($db->value(wait_for_go()), 'done8', 'and is woken');
$node->stop;

done_testing();
