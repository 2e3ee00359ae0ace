# Rows do not commit if their ack names a job that an earlier transaction has acknowledged.
# A job that the worker has given back or rejected may still be named.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql('create extension qlog_jobs; create table paid (job text)');

# Two sessions stand for a pooler. Only the first has popped.
my ($popper, $other) = map { QlogWire->to($node) } 1, 2;
my ($queues, $lease, @ids) = (0);

sub pop_new
{
	my ($count) = @_;
	my $queue = 'q' . ++$queues;

	$popper->value("select count(queue_push('$queue', to_json(n))) from generate_series(1, $count) n");
	($lease, @ids) = split /,/, $popper->value("select min(lease_id) || ',' || string_agg(message_id::text, ',') from queue_pop('$queue', $count, lease => '1 h')");
	return;
}

# Puts the lease and the ids with these numbers into a call.
sub call { my ($call, @numbers) = @_; return $call =~ s/JOBS/"$lease, '{" . join(',', @ids[@numbers]) . "}'::uuid[]"/er }

# Returns the result of a call beside a row, or the SQLSTATE.
sub pay
{
	my ($db, @call) = @_;
	my $result = $db->query(q{insert into paid values ('x'); select } . call(@call));

	return $result->{error} // $result->{rows}[-1][0];
}

sub expire
{
	$popper->value("select queue_renew($lease, '10 ms')");
	$node->poll_sql("select count(*) = 0 from qlog_leases where lease_id = $lease") or die 'the lease does not expire';
	return;
}

foreach my $ack ('queue_ack(JOBS)', q{job_ack_batch('any', JOBS)})
{
	foreach my $db ($popper, $other)
	{
		foreach my $expires_before (qw(neither first second))
		{
			pop_new(4);
			expire() if $expires_before eq 'first';
			my $first = pay($db, $ack, 0, 3);
			expire() if $expires_before eq 'second';
			is(join('|', $first, pay($db, $ack, 0, 1, 2), pay($db, $ack, 1, 2)),
				'2|QL001|2', "$ack pays no job twice, if the lease expires before $expires_before ack");
		}
	}
}

foreach my $answer ('queue_nack(JOBS)', 'queue_release(JOBS)', q{queue_fail(JOBS, '40001')}, 'queue_reject(JOBS)')
{
	foreach my $is_late (0, 1)
	{
		pop_new(4);
		pay($popper, 'queue_ack(JOBS)', 0);

		# It also names the finished job, which that must not excuse.
		$popper->value('select ' . call($answer, 0, 1));
		expire() if $is_late;
		is(join('|', pay($other, 'queue_ack(JOBS)', 0, 1, 2), pay($other, 'queue_ack(JOBS)', 1, 2, 3)),
			'QL001|2', "after $answer, an ack may name that job, but not the acknowledged one" . ($is_late ? ', also late' : ''));
	}
}

foreach my $undo ('begin; REJECT; rollback', 'begin; savepoint s; REJECT; rollback to s; commit')
{
	pop_new(3);
	$popper->value($undo =~ s/REJECT/'select ' . call('queue_reject(JOBS)', 0)/er);
	is(join('|', map { pay($popper, 'queue_ack(JOBS)', @$_) } [0], [ 0, 1 ]), '1|QL001', "$undo excuses nothing");
}

pop_new(2000);
pay($popper, 'queue_ack(JOBS)', 0);
$popper->value('select ' . call('queue_nack(JOBS)', 1 .. 1500));
is(pay($other, 'queue_ack(JOBS)', 1 .. 1999), 499, 'an ack may name all jobs of a large nack');

pop_new(4);
pay($popper, 'queue_ack(JOBS)', 0);
is($popper->value('select ' . call('queue_ack(JOBS)', 0, 1)), 1, 'without rows, the ack finishes the other job');
is(pay($popper, 'queue_ack(JOBS, strict => false)', 0, 2), 1, 'and with strict => false, its rows commit');
is(pay($popper, 'queue_reject(JOBS)', 0 .. 3), 1, 'a reject of the rest may name the whole batch');

# The finished job is from an earlier pop.
foreach my $ack ('queue_ack(JOBS)', q{job_ack_batch('any', JOBS)})
{
	foreach my $db ($popper, $other)
	{
		foreach my $is_late (0, 1)
		{
			pop_new(1);
			pay($db, $ack, 0);
			my $finished = $ids[0];
			pop_new(1);
			push @ids, $finished;
			expire() if $is_late;
			is(join('|', pay($db, $ack, 0, 1), pay($db, $ack, 0)), 'QL001|1', "$ack pays no job of another lease twice" . ($is_late ? ', also late' : ''));
		}
	}
}

# A worker passes the ids of both its batches to each ack, or all that it has done so far. It has given job 0 back.
foreach my $is_late (0, 1)
{
	foreach my $named ([ [ 0 .. 3 ], [ 0 .. 3 ] ], [ [1], [ 0 .. 3 ] ], [ [ 0 .. 3 ], [ 2, 3 ] ])
	{
		pop_new(2);
		$popper->value('select ' . call(q{queue_nack(JOBS, '1 h')}, 0));
		expire() if $is_late;
		my ($first, @earlier) = ($lease, @ids);
		pop_new(2);
		unshift @ids, @earlier;
		my $second = call('queue_ack(JOBS)', @{ $named->[1] });
		$lease = $first;
		is(pay($other, "queue_ack(JOBS) + $second", @{ $named->[0] }), 3, "acks may name the jobs @{$named->[0]} and @{$named->[1]} of two leases" . ($is_late ? ', also late' : ''));
	}
}

pop_new(2);
push @ids, $popper->value('select gen_random_uuid()');
is($popper->query('begin; savepoint s; select ' . call('queue_ack(JOBS)', 0, 2) . "; rollback to s; insert into paid values ('x'); select " . call('queue_ack(JOBS)', 0) . '; commit')->{error},
	undef, 'a rollback to a savepoint takes a wrong ack back');
is($popper->query("begin; set local qlog.require_ack = on; insert into paid values ('x'); savepoint s; select " . call('queue_ack(JOBS)', 0, 2) . '; rollback to s; commit')->{error},
	'QL003', 'qlog.require_ack refuses the rows that it leaves without an ack');

pop_new(2);
pay($popper, 'queue_ack(JOBS)', 0);
$node->restart;
$other = QlogWire->to($node);
is(join('|', map { pay($other, 'queue_ack(JOBS)', @$_) } [ 0, 1 ], [1]), 'QL001|1', 'the rule outlasts a restart');

done_testing();
