# job_send does not answer "sent" if the job ends between its look at the job and its look at the job's records.
# An advisory lock, which this test puts between the two, holds the sender there.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => ['fsync = off']);

$node->sql(q{create extension qlog_jobs; create role sender login; select queue_create('q', '{"lease": "1 h"}'), queue_grant('q', 'sender', 'push');
	select replace(pg_get_functiondef('_qlog_jobs.store_event'::regproc),
		'PERFORM claim_records', 'PERFORM pg_advisory_xact_lock(1); PERFORM claim_records') \gexec});

my $worker = QlogWire->to($node);
my $sender = QlogWire->to($node, user => 'sender');
my ($id, $lease);

sub begin_job
{
	$id = $worker->value(q{select queue_push('q', '1')});
	$lease = $worker->value(q{select lease_id from queue_pop('q')});
	return;
}

sub wait_state { return "select state from job_wait_for($lease, '$id', 'paid', '$_[0]')"; }
sub time_out { return $node->poll_sql(wait_state('1 ms'), 'timed out'); }
sub ack { return "select queue_ack($lease, strict => true), job_forget_steps($lease, '$id')"; }

# Starts a job_send, and runs this code while the sender is held.
sub during_a_send
{
	my ($code) = @_;

	$worker->value('select pg_advisory_lock(1)');
	$sender->send_query("select job_send('q', '$id', 'paid')");
	$node->poll_wait_event('advisory');
	$code->();
	$worker->value('select pg_advisory_unlock(1)');
	return;
}

sub answer { return $sender->result->{rows}[0][0]; }

begin_job();
time_out();
during_a_send(sub { $worker->value(ack()) });
is(answer(), 'unknown', 'the job ends after its wait has timed out');

begin_job();
time_out();
during_a_send(sub { $worker->value("select job_ack($lease, '$id', '1'), job_forget_steps($lease, '$id')") });
is(answer(), 'over', 'it ends with an outcome');

begin_job();
during_a_send(sub { time_out(); $worker->value(ack()) });
is(answer(), 'unknown', 'its wait begins during the send too');

# The rows of the job's last commit show already, but qlog has not applied its ack yet.
my $committer;
begin_job();
time_out();
during_a_send(sub { $committer = $node->stop_at('commit-event-before-settle', ack()) });
$node->poll_sql(q{select state = 'idle' or wait_event <> 'advisory' from pg_stat_activity where usename = 'sender'});
append_to_file($node->data_dir . '/pgsql_tmp.qlog_step', '');
$committer->finish;
is(answer(), 'unknown', 'its ack is committed, but not settled');

ok($node->poll_sql('call job_upkeep(); select count(*) from _qlog_jobs.steps', 0), 'upkeep removes these events');

begin_job();
time_out();
during_a_send(sub { });
is(answer(), 'late', 'the job goes on after its timeout');

begin_job();
during_a_send(sub { $worker->value(wait_state('1 h')) });
is(answer(), 'sent', 'the job begins to wait');
is($worker->value(wait_state('1 h')), 'done', 'and gets the event');

foreach my $level ('read committed', 'repeatable read', 'serializable')
{
	$sender->query("set default_transaction_isolation = '$level'");
	is($sender->value(q{select job_send('q', queue_push('q', '1'), 'paid')}), 'sent', "$level: an event is sent with its job's push");
	($lease, $id) = split /\|/, $node->sql(q{select lease_id, message_id from queue_pop('q')});
	is($worker->value(wait_state('1 h')), 'done', 'and the job gets it');
}
$node->stop;

done_testing();
