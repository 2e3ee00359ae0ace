# In SQL and in a handler: job_reset_attempts, also over a crash and on a standby; job_named_wait; kept steps; and the claims of deaths.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'fsync = off', 'client_min_messages = error' ]);
$node->sql(q{create extension qlog_jobs; create role stranger;
	select queue_create('long', '{"lease": "1 h", "retry_limit": 2, "retry_delay": "0"}')});
my $standby = $node->synchronous_standby('standby');
my ($id, $job, $lease, $attempt);

sub pop_job
{
	($lease, $id, $attempt) = split /\|/, $node->sql(q{select lease_id, message_id, attempt from queue_pop('long', wait => '60 s')});
	$job = "$lease, '$id'";
	return $attempt;
}

sub attempt_after { $node->sql($_[0]); return pop_job() }
sub error_of { return ($node->psql('postgres', $_[0]))[2] }
sub warning_of { return error_of("set client_min_messages = warning; $_[0]") }
sub send_event { return $node->sql("select job_send('long', '$id', '$_[0]', '$_[1]')") }
sub named_wait { return $node->sql("select * from job_named_wait($job, $_[0])") }

# Attempts
attempt_after(q{select queue_push('long', '1')});
attempt_after("select queue_nack($lease)");
is(attempt_after("select job_reset_attempts($job); select queue_nack($lease)"), 3, 'a failure takes a reset back');
is(attempt_after("select job_step($job, 'a'); select job_reset_attempts($job); select queue_release($lease)"), 1, 'a release lets it count');
$node->sql("select job_step($job, 'b')");
is(attempt_after("select queue_renew($lease, '1 ms')"), 2, 'the job survives its third failure');
$node->sql("select job_step($job, 'c')");
ok($standby->poll_sql(q{select attempt = 2 and state = 'leased' from qlog_messages}), 'a standby has the same attempt');
$node->kill9_everything;
$node->start;
is(attempt_after("select queue_release($lease)"), 2, 'and so has the server after a crash');
attempt_after("select job_reset_attempts($job); select queue_release($lease)");
attempt_after("select queue_nack($lease)");
is($node->sql("select $attempt, job_has_progressed($job)"), '2|f', 'a step of an earlier attempt 2 is no progress');
is(attempt_after("begin; select job_reset_attempts($job); rollback; select queue_release($lease)"), 1, 'a rollback does not undo a reset');
like(error_of("set role stranger; select job_reset_attempts($job)"), qr/permission denied/, 'a reset needs the privilege pop');
like(error_of("select job_reset_attempts(1, '$id')"), qr/does not hold the job/, 'and the lease');

# A named wait after a plain one
is($node->sql("select state from job_wait_for($job, 'ok', '0')"), 'timed out', 'a plain wait times out');
is(send_event('ok', 1), 'late', 'its event is late');
is(named_wait(q{'second', '{ok}', '0'}) . send_event('ok', 1), 'timed out||late', 'also after a named wait has timed out');
is(named_wait(q{'third', '{ok, no}'}), 'waiting||', 'another one waits');
$node->sql("select job_suspend($job, 'third')");
is($node->sql("select state, waits_for, wait_names from job_status('long', '$id'), job_long_jobs(waits_for => 'ok')"),
	'delayed|third|{no,ok}', 'the status has its name, and the list its events');
is(send_event('ok', 2) . ' ' . send_event('ok', 3), 'sent duplicate', 'the event is taken now, once');
pop_job();
is(named_wait(q{'third', '{ok, no}'}), 'done|ok|2', 'it wakes the job');
is($node->sql("select * from job_wait_for($job, 'ok')") . named_wait(q{'second', '{ok}'}), 'timed out|timed out||', 'a replay gets the earlier timeouts');
is($node->sql("select kind, name, result from job_history('long', '$id') where kind <> 'step'"), "event|ok|\nany|second|\nany|third|2", 'the history has each wait');
is($node->sql("select name, result from job_records($job) where kind = 'wait'"), "second|\nthird|2", 'a worker can tell the named ones');

# Named waits alone, and a sender whose transaction is open
is(named_wait(q{'one', '{paid}', '0'}) . send_event('paid', 4), 'timed out||sent', 'an event between two named waits is kept');
is(named_wait(q{'one', '{paid}'}) . named_wait(q{'two', '{paid}'}), 'timed out||done|paid|4', 'for the second');
like(warning_of("select job_named_wait($job, 'three', '{paid}')"),
	qr/WARNING: +the wait "three" of job $id has returned the event "paid" a second time/, 'a third gets it again, with a warning');
is(warning_of("select job_named_wait($job, 'three', '{paid}'), job_wait_for_any($job, '{paid}')"), '', 'neither a replay nor an unnamed wait warns');
send_event('paid 2', 5);
is(warning_of("select job_named_wait($job, 'four', '{paid 2}'), job_named_wait($job, 'five', '{paid 3}', '0')"), '', 'nor does another event, or a timeout');
$node->sql("select job_wait_for($job, 'go', '0'); select job_named_wait($job, 'go', '{go}')");
my $sender = QlogWire->to($node);
$sender->value($_) foreach 'begin', "select job_send('long', '$id', 'go')";
$node->sql("select job_suspend($job, 'go')");
$sender->value('commit');
pop_job();
is(named_wait(q{'go', '{go}'}), 'done|go|true', 'a job does not sleep through an event that commits after its suspension');
like(error_of("select job_named_wait($job, '{a}', '{a}')"), qr/must not begin with/, 'the name of another kind of wait is refused');
like(error_of("select job_named_wait($job, 'a', '{}')"), qr/needs 1 to 100 events/, 'and so is a wait without events');

# A handler whose first attempt at each of four steps fails
$node->sql(q{
	create function run(m qlog_message) returns int language plpgsql as $$
	declare
		steps int := (select count(*) from job_records(m.lease_id, m.message_id) where kind = 'step');
		wait record := job_named_wait(m.lease_id, m.message_id, 'wait ' || steps, '{go}', case when steps < 4 then '0' end::qlog_interval);
	begin
		if wait.state = 'done' then
			return steps;
		elsif wait.state = 'timed out' then
			perform job_step(m.lease_id, m.message_id, steps::text), job_reset_attempts(m.lease_id, m.message_id);
			assert m.attempt = 2;
		end if;
		return job_suspend(m.lease_id, m.message_id, 'wait ' || steps);
	end $$;
	select queue_create('inside', '{"retry_limit": 1, "retry_delay": "0"}');
	select handler_set('inside', 'run', workers => 0, outcomes => '1 h')});
$id = $node->sql(q{select queue_push('inside', '1')});
$node->sql("call handler_run('inside');" x 9 . "select job_send('inside', '$id', 'go'); call handler_run('inside')");
is($node->sql("select state, result from job_status('inside', '$id')"), 'done|4', 'a handler resets its attempts, and waits again');

# An event that is sent while its job ends. The sender's transaction stays open, so upkeep cannot delete the event.
$node->sql(q{select queue_push('kept', '1')});
($lease, $id) = split /\|/, $node->sql(q{select lease_id, message_id from queue_pop('kept', lease => '1 h')});
my $history = "select string_agg(kind || ' ' || name, ', ') from job_history('kept', '$id')";
my $sender = QlogWire->to($node);
$node->sql("select job_step($lease, '$id', 'a')");
$sender->query('begin');
is($sender->value("select job_send('kept', '$id', 'go')"), 'sent', 'a running job takes an event');
$node->sql("select job_ack($lease, '$id'), job_keep_steps($lease, '$id')");
is($sender->value($history), 'step a', 'an event that the job has missed does not hide its kept steps');
$sender->query('rollback');

# A seek lets the job begin again.
$node->sql("select queue_seek('kept', '', '', 0); select job_send('kept', '$id', 'go')");
is($node->sql($history), 'event go', 'the records of a second run do hide them');

# Deaths
$node->sql(q{select queue_create('mortal', '{"retry_limit": 0}'); select queue_subscribe('mortal', 'g'); select queue_subscribe('mortal', 'other');
	select queue_push('mortal', to_json(n)) from generate_series(1, 21) n;
	select queue_reject(lease_id) from queue_pop('mortal', consumer_group => 'g');}
	  . q{select queue_pop('mortal', consumer_group => 'g', lease => '1 ms');} x 20);
$node->poll_sql(q{select dead = 21 from qlog_stat_queues where queue = 'mortal'});
my $claim = q{select end_place, (select count(*) from qlog_messages where queue = 'mortal' and place >= first_place and place < end_place)
	from qlog_claim_deaths('{missing, mortal}', 'g')};
is($node->sql("set role stranger; $claim"), '', 'a role without the privilege pop claims no deaths');
is($node->sql($claim =~ s/'g'/'other'/r), '', 'nor does another group');
foreach my $expected (16, 4)
{
	my ($end, $count) = split /\|/, $node->sql($claim);

	is($count, $expected, "a claim has $expected expired messages");
	is($node->sql($claim), '', 'nobody else gets them');
	$node->sql("select qlog_confirm_deaths('mortal', 'g', '$end')");
}
is($node->sql($claim), '', 'no death is left');
like(error_of(q{select qlog_confirm_deaths('mortal', 'g', 'x')}), qr/end_place/, 'a wrong place is refused');
like(error_of(q{select qlog_claim_deaths('{NULL}', 'g')}), qr/null/, 'and so is a queue that is NULL');
$standby->stop;

done_testing();
