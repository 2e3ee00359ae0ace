# Acks and rejects without `strict` that come after their lease has ended. They count while nobody else holds or has finished
# the messages. Otherwise their transaction commits no rows and no pushes.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql('create extension qlog_jobs; create table paid (job text); create role worker; grant insert on paid to worker');

my $queues = 0;
my $queue;

# Makes a new queue with so many messages, and leases all of them. Returns the lease and the ids, as SQL.
sub leased
{
	my ($count, %with) = @_;
	my $options = $with{options} // '{}';
	my $key = $with{key} // 'null';
	my $time = $with{time} // '1 h';

	$queue = 'q' . ++$queues;
	$node->sql("select queue_create('$queue', '$options');
		select count(queue_push('$queue', to_json(n), partition => $key)) from generate_series(1, $count) n");
	my @rows = map { [ split /\|/ ] } split /\n/, $node->sql("select lease_id, message_id from queue_pop('$queue', $count, lease => '$time')");
	die "popped too few" if @rows != $count;
	return ($rows[0][0], map { "'$_->[1]'::uuid" } @rows);
}

sub expire
{
	my ($lease) = @_;

	$node->sql("select queue_renew($lease, '10 ms')");
	return $node->poll_sql("select count(*) = 0 from qlog_leases where lease_id = $lease");
}

sub expired { my (@arguments) = @_; my @lease = leased(@arguments); expire($lease[0]); return @lease }

# Pops one message again, and returns the new lease.
sub retake { return $node->sql("select lease_id from queue_pop('$queue', wait => '5 s')") }

# Answers in a transaction that has other work. Returns the answer's result, or the SQLSTATE.
sub work
{
	my ($answer, $does) = @_;
	my $db = QlogWire->to($node);
	my $result = $db->query('begin; ' . ($does // "insert into paid values ('$queue')") . "; select $answer");
	my $error = $result->{error} // $db->query('commit')->{error};

	$db->close;
	return $error // $result->{rows}[-1][0];
}

sub rows_and_messages
{
	return $node->sql("select (select count(*) from paid where job = '$queue'), count(*) from qlog_messages where queue = '$queue' and state <> 'dead'");
}

my %answers = (
	'queue_ack' => 'queue_ack(LEASE)',
	'queue_ack by id' => 'queue_ack(LEASE, array[ID])',
	'queue_ack_all' => 'queue_ack_all(array[LEASE])',
	'queue_reject' => 'queue_reject(LEASE)',
	'job_ack' => 'job_ack(LEASE, ID)',
	'job_ack_batch' => q{job_ack_batch('any', LEASE, array[ID])});
foreach my $name (sort keys %answers)
{
	my $answer = sub { my ($lease, $id) = @_; return $answers{$name} =~ s/LEASE/$lease/r =~ s/\bID\b/$id/r };
	my ($lease, $id) = expired(1);

	is(work($answer->($lease, $id)) . '|' . rows_and_messages(), '1|1|0', "a late $name counts while the message waits");
	is(work($answer->($lease, $id)), $name eq 'queue_reject' ? 'QL001' : 'QL002', "and its work cannot be repeated");

	($lease, $id) = expired(1);
	my $second = retake();
	is(work($answer->($lease, $id)), 'QL001', "$name commits no rows while another worker holds the message");
	is(work($answer->($second, $id)), 1, 'that worker commits');
	is(work($answer->($lease, $id)) . '|' . rows_and_messages(), 'QL001|1|0', "nor does $name commit rows afterwards");
	is(work($answer->($lease, $id), q{select queue_push('next', '1')}), 'QL001', 'or pushes');
	is(work($answer->($lease, $id), 'select'), 0, 'but alone it returns 0');
}

my ($lease, @ids) = expired(1);
is(work("queue_ack($lease, strict => true)"), 'QL001', 'strict => true refuses an expired lease');
is(work("queue_ack($lease, strict => false)"), 0, 'strict => false lets the rows commit');
is(work("job_ack($lease, $ids[0], 'no JSON'::text, strict => false)"), 0, 'also beside a result that cannot be stored');
is(work("queue_ack($lease)", 'set local role worker'), '42501', 'a late ack needs the privilege pop');
$node->sql("begin; select queue_ack($lease); rollback");
is($node->sql("select attempt from qlog_messages where queue = '$queue'"), 1, 'the rollback of a late ack costs no second attempt');
$node->sql("select queue_grant('$queue', 'worker', 'pop')");
is(work("job_keep_steps($lease, $ids[0])", "set local role worker; select job_ack($lease, $ids[0], '7'::text)"), '', 'it can be tried again, and keep its steps');
is($node->sql("select attempt, result from job_outcomes where queue = '$queue'"), '1|7', 'with its outcome');

# An expiry costs only the first message of a key an attempt. A late answer must not give the others a second one back.
($lease, @ids) = leased(2, key => q{'k'});
$node->sql("select queue_nack($lease, array[$ids[1]], '0'); select queue_release($lease)");
my $attempts = "select string_agg(attempt::text, ' ' order by position) from qlog_messages where queue = '$queue'";
$lease = $node->sql("select min(lease_id) from queue_pop('$queue', 2)");
is($node->sql($attempts), '1 2', 'the second message of a key runs for the second time');
expire($lease);
is(work("queue_ack($lease)"), 2, 'and is acknowledged late');
$node->poll_sql("select count(*) = 2 from queue_history('$queue', outcomes => '{acked}')");
is($node->sql("select attempt from queue_history('$queue', $ids[1], outcomes => '{acked}')"), 2, 'in its second attempt');

# The hint.
($lease) = expired(1);
retake();
my $error = ($node->psql('postgres', "begin; insert into paid values ('x'); select queue_ack($lease); commit"))[2];
like($error, qr/has lost its messages.*HINT: .*queue_renew\(\), or pop with a longer lease/s, 'the hint names both remedies');
is(work('1', "savepoint s; select queue_ack($lease); rollback to s; insert into paid values ('x')"), 1, 'a rollback to a savepoint takes a miss back');
is(work('1', "savepoint s; select queue_ack($lease); release s; insert into paid values ('x')"), 'QL001', 'its release does not');

# Batches.
foreach my $case ([ 'with many keys', 300, 'n::text' ], [ 'of one key', 2500, q{'key'} ], [ 'without keys', 2500, 'null' ])
{
	my ($what, $count, $key) = @$case;

	($lease) = expired($count, key => $key);
	is(work("queue_ack($lease)") . '|' . rows_and_messages(), "$count|1|0", "a large batch $what counts");
}
($lease, @ids) = expired(3, key => q{'key'});
is(work("queue_ack($lease, array[$ids[0]]) + queue_ack($lease, array[$ids[1]])"), 2, 'one transaction acknowledges a key message by message');
is(work("queue_ack($lease)") . '|' . rows_and_messages(), '1|2|0', 'and another the rest');

($lease, @ids) = expired(3);
my $taken = $node->sql("select quote_literal(message_id) || '::uuid' from queue_pop('$queue', wait => '5 s')");
is(work("queue_ack($lease)"), 'QL001', 'a batch misses if one message is taken');
my ($free) = grep { $_ ne $taken } @ids;
is(join('|', map { work("queue_ack($lease, array[$_])") } $free, $taken), '1|QL001', 'but a free one counts if it is named');
is(work("queue_ack($lease)", 'select') . '|' . rows_and_messages(), '1|1|1', 'and without work, the batch finishes those that are free');

($lease, @ids) = expired(2, key => q{'key'});
retake();
is(work("queue_ack($lease, array[$ids[1]])"), 'QL001', 'a late ack does not overtake the worker of its key');

foreach my $limit ('"rate_limit": 1, "rate_period": "1 h"', '"partition_rate_limit": 1', '"concurrency_limit": 1')
{
	($lease) = expired(1, options => "{$limit}", key => q{'key'});
	is(work("queue_ack($lease)"), 1, "a late ack counts with $limit");
}

# What has happened to the message meanwhile.
foreach my $case (
	[ 'was deleted', 'delete from qlog_messages where queue = QUEUE', 'QL001' ],
	[ 'was given back', 'select queue_nack(LEASE)', 'QL001' ],
	[ 'was rejected', 'select queue_reject(LEASE)', 'QL001' ],
	[ 'was purged', 'select queue_purge(QUEUE)', 1 ],
	[ 'was released by another session and taken', 'select queue_release(LEASE); select from queue_pop(QUEUE)', 'QL001' ],
	[ 'was rescheduled', 'update qlog_messages set visible_at = now() where queue = QUEUE', 'QL001' ],
	[ 'is due again after a seek', q{select queue_seek(QUEUE, '', to_position => 0)}, 'QL001' ])
{
	my ($what, $change, $expected) = @$case;

	($lease) = leased(1);
	$node->sql($change =~ s/QUEUE/'$queue'/gr =~ s/LEASE/$lease/r);
	is(work("queue_ack($lease)"), $expected, "the message $what: $expected");
}

# An operator gives back what a worker holds, who then turns out to be alive.
foreach my $call ('queue_release(LEASE)', 'queue_nack(LEASE, array[ID])', q{queue_fail(LEASE, reason => 'hung')})
{
	my $operator = q{set application_name = operator};

	($lease, @ids) = leased(2);
	my $give_back = "select $call" =~ s/LEASE/$lease/r =~ s/\bID\b/$ids[0]/r;
	$node->sql("$operator; $give_back");
	is(work("queue_ack($lease)"), 'QL001', "after another consumer's $call, the worker misses");
	is(work("queue_ack($lease, array[$ids[0]])"), 'QL001', 'also by id');

	($lease, @ids) = leased(2);
	$give_back = "select $call" =~ s/LEASE/$lease/r =~ s/\bID\b/$ids[0]/r;
	like(work("queue_ack($lease)", "$operator; $give_back; insert into paid values ('x')"), qr/^[01]$/, 'but the session that has called it does not');
}
my $db = QlogWire->to($node);
$node->sql(q{select queue_push('twin', '1')});
$lease = $db->value(q{select lease_id from queue_pop('twin')});
QlogWire->to($node)->value("select queue_release($lease)");
is($db->query("insert into paid values ('twin'); select queue_ack($lease)")->{error}, 'QL001', 'a worker without a pool misses whoever has released its lease');

# Another transaction deletes one job of a batch, or the worker gives it back.
foreach my $answer (
	'queue_ack(LEASE)', 'queue_ack(LEASE, array[IDS])', 'queue_ack_all(array[LEASE])', 'queue_reject(LEASE)', q{job_ack_batch('any', LEASE, array[IDS])},
	'queue_ack(LEASE, strict => true)', q{(queue_transaction('[{"op": "ack", "lease_id": LEASE}]')->0->>'acked')::int})
{
	($lease, @ids) = leased(3);
	$node->sql("delete from qlog_messages where queue = '$queue' and message_id = $ids[1]");
	is(work($answer =~ s/LEASE/$lease/r =~ s/IDS/join(',', @ids)/er), 'QL001', "$answer misses after the delete of one job");
	($lease, @ids) = leased(3);
	$node->sql("select queue_nack($lease, array[$ids[1]])");
	is(work($answer =~ s/LEASE/$lease/r =~ s/IDS/join(',', @ids)/er), 2, 'but not after its nack');
}
($lease, @ids) = expired(3);
$node->sql("delete from qlog_messages where queue = '$queue' and message_id = $ids[1]");
is(work("queue_ack($lease, array[" . join(',', @ids) . '])'), 'QL001', 'a late batch misses a deleted message too');
is(work("queue_ack($lease, array[$ids[0], $ids[2]])") . '|' . rows_and_messages(), '2|1|0', 'unless it does not name it');

# The pop shares the job's transaction, and may have acknowledged already.
foreach my $case ([ 'false', 'QL001' ], [ 'true', '40001' ])
{
	my ($auto_ack, $expected) = @$case;
	my $worker = QlogWire->to($node);

	$queue = 'q' . ++$queues;
	$node->sql("select queue_push('$queue', '1')");
	$lease = $worker->value("begin; select lease_id from queue_pop('$queue', auto_ack => $auto_ack)");
	$node->sql("delete from qlog_messages where queue = '$queue'");
	$worker->value("insert into paid values ('$queue'); select queue_ack($lease) where not $auto_ack");
	is($worker->query('commit')->{error} . '|' . rows_and_messages(), "$expected|0|0", "a deleted job does not commit with auto_ack $auto_ack");
	$worker->close;
}
foreach my $removal (q{select queue_cancel(QUEUE, ID)}, 'delete from qlog_messages where queue = QUEUE')
{
	($lease, @ids) = expired(1);
	$node->sql($removal =~ s/QUEUE/'$queue'/r =~ s/\bID\b/$ids[0]/r);
	is(join('|', map({ work("queue_ack($lease)") } 1, 2), rows_and_messages()), 'QL001|QL001|0|0', "a late ack and its repetition miss after $removal");
}

# An answer that finishes nothing.
foreach my $answer ('queue_ack(LEASE, array[ID])', 'queue_reject(LEASE, array[ID])', 'job_ack(LEASE, ID)')
{
	($lease, @ids) = leased(2);
	my $does = "select queue_ack($lease, array[$ids[0]]); select queue_nack($lease); insert into paid values ('x')";
	is(work($answer =~ s/LEASE/$lease/r =~ s/\bID\b/$ids[1]/r, $does), 'QL001', "$answer misses a job that its worker has given back");
}
foreach my $first ('select queue_ack(LEASE)', 'select queue_reject(LEASE)', 'select queue_release(LEASE)')
{
	# A late release gives nothing back.
	foreach my $make (\&leased, $first =~ /release/ ? () : \&expired)
	{
		($lease) = $make->(1);
		is(work("queue_ack($lease)", "insert into paid values ('x'); $first" =~ s/LEASE/$lease/r), 0, "an ack of the rest is no miss after its transaction's $first");
	}
}
is(work("queue_ack($lease, '{}')"), 0, 'nor is an ack of no ids');
my ($failed) = leased(1);
$node->sql("select queue_nack($failed)");
($lease) = leased(1);
is(join('|', map { work("queue_ack_all(array[$_])") } $failed, "$failed, $lease"), 'QL001|1', 'queue_ack_all must finish something in any of its leases');

# A result that cannot be stored.
foreach my $result (q{'paid'::text}, q{repeat('1', 1048577)}, q{repeat('[', 500000)})
{
	($lease, @ids) = leased(1);
	is(join('|', map { work("job_ack($lease, $ids[0], $result, strict => $_)") } 'null', 'true'), 'QL005|QL005', "the result $result");
	is(work("job_ack($lease, $ids[0], $result, strict => false)") . '|' . rows_and_messages(), '0|1|0', 'with strict => false, it rejects its job');
}
($lease, @ids) = leased(1);
like(($node->psql('postgres', "select job_ack($lease, $ids[0], 'paid'::text)"))[2], qr/HINT: .*pass this SQLSTATE to queue_fail/, 'the hint names queue_fail');
is(work("queue_fail($lease, null, 'QL005')", 'select') . '|' . rows_and_messages(), '1|0|0', 'which makes a dead letter');

($lease, @ids) = leased(2, key => q{'key'});
$node->sql("select queue_nack($lease, array[$ids[0]])");
is(work("queue_ack($lease, array[$ids[1]])"), 'QL001', 'a message that a nack has taken along is missed if it is named');
($lease, @ids) = leased(3, key => q{'key'});
$node->sql("select queue_nack($lease, array[$ids[1]])");
is(work("queue_ack($lease)"), 1, 'but not by an ack of what is left');

($lease) = expired(1, options => '{"retry_limit": 0}');
is(work("queue_ack($lease)"), 'QL001', 'a message without attempts is missed');

# A worker gives a job back after the expiry, and acknowledges the rest. Each call comes from another session of its pool.
sub left { return $node->sql("select string_agg(payload::text, ',' order by payload::text) from qlog_messages where queue = '$queue'") }
foreach my $call (
	'queue_nack(LEASE, array[ID])', 'queue_release(LEASE, array[ID])', 'queue_back_off(LEASE, array[ID])',
	'queue_fail(LEASE, array[ID])', q{queue_fail(LEASE, array[ID], 'QL005')}, q{job_suspend(LEASE, ID, 'nap')})
{
	foreach my $ack ('queue_ack(LEASE)', 'queue_ack_all(array[LEASE])')
	{
		($lease, @ids) = expired(3);
		my $given = $node->sql("select $call" =~ s/LEASE/$lease/r =~ s/\bID\b/$ids[1]/r);
		is(join('|', $given, work($ack =~ s/LEASE/$lease/r), left()), '0|2|2', "after a late $call, $ack leaves that job");
	}
}
($lease) = expired(2500);
$node->sql("select queue_nack($lease)");
is(work("queue_ack($lease)") . '|' . rows_and_messages(), 'QL001|0|2500', 'a late nack of a whole lease keeps all its jobs');
($lease, @ids) = expired(3, key => q{'key'});
$node->sql("select queue_nack($lease, array[$ids[1]])");
is(join('|', work("queue_ack($lease, array[$ids[2]])"), work("queue_ack($lease)"), left()), 'QL001|1|2,3', 'a late nack takes the later jobs of its key along');
($lease, @ids) = expired(2);
$node->sql("set application_name = operator; select queue_release($lease, array[$ids[1]])");
is(work("queue_ack($lease)"), 'QL001', 'after the late release of another consumer, the worker misses');
my $next = $node->sql("select lease_id from queue_pop('$queue', wait => '5 s')");
expire($next);
is(work("queue_ack($next)"), 1, 'but the next worker does not');

# Somebody has chosen a time for the job since the expiry.
foreach my $case (
	[ 'a reschedule', 0, q{queue_reschedule(QUEUE, array[ID], now() + '1 h')} ],
	[ 'a reschedule by the next worker', 1, q{queue_reschedule(QUEUE, array[ID], now() + '1 h')} ],
	[ 'a nack with retry_after', 1, q{queue_nack(LEASE, retry_after => '1 h')} ],
	[ 'a release with a delay', 1, q{queue_release(LEASE, delay => '1 h')} ])
{
	my ($what, $is_retaken, $call) = @$case;

	($lease, @ids) = expired(1);
	$next = $is_retaken ? retake() : 0;
	$node->sql("select $call" =~ s/QUEUE/'$queue'/r =~ s/LEASE/$next/r =~ s/\bID\b/$ids[0]/r);
	$node->sql("begin; savepoint s; select queue_ack($lease); rollback to s; select queue_ack($lease); rollback");
	is(work("queue_ack($lease)") . '|' . work("queue_ack($lease)", 'select'), 'QL001|0', "a late ack misses after $what");
	is($node->sql("select visible_at > now() + '50 min' from qlog_messages where queue = '$queue'"), 't', 'and the job keeps its time');
}
($lease, @ids) = expired(3, key => q{'key'});
$node->sql("select queue_reschedule('$queue', array[$ids[1]], now() + '1 h')");
is(work("queue_ack($lease)", 'select') . '|' . left(), '1|2,3', 'the later jobs of its key stay too');
($lease, @ids) = expired(1);
$node->sql("select queue_reschedule('$queue', array[$ids[0]], now())");
$next = retake();
expire($next);
is(join('|', map { work("queue_ack($_)") } $lease, $next), 'QL001|1', 'only a lease that follows the reschedule counts');
($lease) = leased(1, options => '{"retry_delay": "1 h"}');
expire($lease);
$node->sql("begin; select queue_ack($lease); rollback");
is($node->sql("select attempt, visible_at > now() + '30 min' from qlog_messages where queue = '$queue'"), '1|t', 'a rolled-back late ack keeps an ordinary backoff');
($lease) = expired(1);
$node->sql('select queue_nack(' . retake() . ')');
is(work("queue_ack($lease)"), 1, "and another worker's plain nack is no miss");

# Repetitions of answers in time.
($lease, @ids) = leased(2);
is(join('|', map { work("queue_reject($lease$_)") } (", array[$ids[0]]") x 2, ('') x 2), '1|QL001|1|QL001', 'a repeated reject commits no rows');
is(work("queue_reject($lease)", 'select'), 0, 'but alone it returns 0');
($lease, @ids) = leased(3);
is(join('|', map { work("queue_ack($lease, array[$_])") } "$ids[0], $ids[1]", $ids[0], $ids[2]), '2|QL001|1', 'nor does an ack of a part of an earlier one');

# Two sessions send the same late ack, or one has locked the message.
foreach my $case (
	[ 'select queue_ack(LEASE)', 'commit', 'QL002' ], [ 'select queue_ack(LEASE)', 'rollback', 'commits' ],
	[ 'select from qlog_messages where queue = QUEUE for update', 'commit', 'commits' ],
	[ 'delete from qlog_messages where queue = QUEUE', 'commit', 'QL001' ])
{
	my ($statement, $end, $expected) = @$case;
	my ($first, $second) = map { QlogWire->to($node) } 1, 2;

	($lease) = expired(1);
	$first->value('begin; ' . $statement =~ s/QUEUE/'$queue'/r =~ s/LEASE/$lease/r);
	$second->send_query("insert into paid values ('$queue'); select queue_ack($lease)");
	$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where wait_event_type = 'Lock'});
	$first->value($end);
	is($second->result->{error} // 'commits', $expected, "a late ack waits for \"$statement\" and its $end: $expected");
}

# A start keeps accepted acks, and forgets what only made acks harmless.
my ($accepted) = expired(2);
my $accepted_queue = $queue;
is(work("queue_ack($accepted)"), 2, 'a late ack before a crash');
my ($forgotten) = expired(1);
($lease, @ids) = leased(2);
$node->sql("update qlog_messages set visible_at = now() where queue = '$queue' and message_id = $ids[0]; select qlog_checkpoint()");

# The start finds one nack in the checkpoint, and replays a release.
my ($nacked, @nacked_ids) = leased(2);
$node->sql("select queue_nack($nacked, array[$nacked_ids[1]], '1 h')");
my ($released, @released_ids) = leased(2);
$node->sql('select qlog_checkpoint()');
$node->sql("set application_name = operator; select queue_release($released, array[$released_ids[1]]); select from queue_pop('$queue', auto_ack => true)");
$node->stop('immediate');
$node->start;
is($node->sql("select count(*), queue_ack($accepted) from qlog_messages where queue = '$accepted_queue'"), '0|2', 'is kept, and can be repeated');
is(work("queue_ack($forgotten)"), 'QL001', 'a lease that expired before the start is a miss');
is(work("queue_ack($lease)"), 'QL001', 'and so is one that had lost a message');
is(work("queue_ack($released)"), 'QL001', 'also by a release just before the crash');
$error = ($node->psql('postgres', "begin; insert into paid values ('x'); select queue_ack($nacked); commit"))[2];
like($error, qr/HINT: +The lease is valid, but since the server's start.*pass their ids/s, 'after a start, the hint asks for ids');
is(join('|', work("queue_ack($nacked, array[$nacked_ids[0]])"), work("queue_ack($released, array[$released_ids[0]])")), '1|1', 'and with them the rest commits');

done_testing();
