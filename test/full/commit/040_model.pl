# Random work of several sessions against a model that knows what each statement must answer: pushes, pops, acks, nacks,
# rejects, renewals, expiries, times to live, cancellations, deletes, reschedules, SELECT FOR UPDATE, seeks, purges, groups that come and go, queues that are renamed or nearly dropped while others
# work, changes of partition_concurrency, twins of a dedup id, unique and replacing pushes, savepoints, rollbacks, kills, restarts and promotions, in log files of 1 MB. One statement runs at a time, so
# the model is exact, and the same seed makes the same statements again, unless a slow statement misses its moment (do_outlive, do_fall_due).
# Where the model says that a statement waits for a lock, it must run into lock_timeout. Any other wait fails the test.
# The second half of the run has the default settings.
#
# QLOG_SEED replays a run; QLOG_SECONDS makes it last so long instead of 2,400 steps.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogModel;
use QlogNode;
use QlogWire;
use QlogSize;
use Test::More;
use Time::HiRes qw(time usleep);

my $seed = $ENV{QLOG_SEED} || (time ^ $$) & 0x7fffffff;
my $seconds = $ENV{QLOG_SECONDS} || 0;
my $sessions = 6;
srand($seed);
note "seed $seed; to replay: QLOG_SEED=$seed QLOG_SECONDS=$seconds";

my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ 'wal_keep_size = 512MB', "qlog.segment_size = '1MB'", "qlog.checkpoint_timeout = '100ms'", "qlog.dedup_memory = '1MB'" ]);
my @groups = ('', 'g');
my %models = (
	free => QlogModel->new(groups => \@groups, partitions => [ '', 'a', 'b' ], limit => -1),
	strict => QlogModel->new(groups => \@groups, partitions => [ '', 'a', 'b' ], limit => 2));

$node->sql(q{select queue_create('free', '{"retry_limit": -1}'); select queue_create('strict', '{"retry_limit": 2, "dedup_until": "done", "dedup_window": "1 us"}')});
$node->retry_at_once('free', 'strict');
$node->sql("select queue_subscribe('$_', 'g')") foreach sort keys %models;

# A push that had to create a partition would wait for an uncommitted drop (do_definition).
$node->sql("begin; select queue_push('$_', '0', 'a'), queue_push('$_', '0', 'b'); rollback") foreach sort keys %models;

# What a queue is called now; its model keeps its first name.
my %name = map { $_ => $_ } keys %models;

# Message ids by queue and number.
my %ids;

# [queue, partition, dedup id, message id] of messages that were pushed with one.
my @remembered;
my ($number, $steps, $kills, $renames, $cancels, $outlived, $finished, $promotions, $replaced, $revivals) = (0) x 10;

# How often each kind of statement has met a lock.
my %met;
my $standby = QlogLine::standby('next0', $node);
my @trace;
my @clients;

# ------------------------------------------------------------------------------------------------
# Sessions
# ------------------------------------------------------------------------------------------------

sub give_up
{
	my ($why) = @_;

	note "  $_" foreach @trace > 400 ? @trace[ -400 .. -1 ] : @trace;
	fail("seed $seed, step $steps: $why");
	$node->stop('immediate');
	done_testing();
	exit 1;
}

# Runs a statement of a client; returns its rows, or the SQLSTATE when that was expected.
sub run
{
	my ($client, $sql, $expected) = @_;
	my $result = $client->{wire}->query($sql);

	push @trace, "$client->{name}: $sql" . ($result->{error} ? " -> $result->{error}" : '');
	give_up("'$sql' gave " . ($result->{error} // 'no error') . " ($result->{message}) instead of " . ($expected // 'none'))
	  if ($result->{error} // '') ne ($expected // '');
	return $result->{rows};
}

# The one value that a statement returns.
sub value { return run(@_)->[0][0] }

# Runs a statement that must wait for a lock, or with NOWAIT refuse to. It leaves nothing behind.
sub waits
{
	my ($client, $kind, $sql) = @_;

	run($client, $client->{tx} ? 'savepoint w' : 'begin');
	run($client, 'set local lock_timeout = ' . ($kind eq 'nowait' ? 0 : 1));
	run($client, $sql, '55P03');
	run($client, $client->{tx} ? 'rollback to w; release w' : 'rollback');
	$met{$kind}++;
	return;
}

# The same for a statement that only its COMMIT makes wait.
sub waits_at_commit
{
	my ($client, $kind, $sql) = @_;

	run($client, "begin; $sql; set local lock_timeout = 1");
	run($client, 'commit', '55P03');
	$met{$kind}++;
	return;
}

sub locked { my ($client, $queue, @keys) = @_; return $models{$queue}->locked($client->{name}, @keys) }

sub take_locks
{
	my ($client, $queue, @keys) = @_;

	push @{ $client->{locks} }, map { [ $queue, $_ ] } grep { $models{$queue}->take_lock($client->{name}, $_) } @keys;
	return;
}

# Frees all but the first so many.
sub free_locks
{
	my ($client, $kept) = @_;

	$models{ $_->[0] }->free_lock($client->{name}, $_->[1]) foreach splice @{ $client->{locks} }, $kept;
	return;
}

sub fresh_client
{
	my ($i) = @_;
	my $wire = QlogWire->to($node, options => "-c lock_timeout=${PostgreSQL::Test::Utils::timeout_default}s");

	return { name => "s$i", wire => $wire, tx => 0, locks => [] };
}

# What a savepoint marks.
my @work = qw(pushes answers popped finishes locks);

sub begin
{
	my ($client) = @_;

	run($client, 'begin');
	$client->{$_} = [] foreach @work, 'marks';
	$client->{tx} = 1;
	return;
}

# Undo what a client has done since a mark, or all; the messages come back together.
sub undo
{
	my ($client, $how, $mark) = @_;
	my ($pushes, $answers, $popped, $finishes, $locks) = $mark ? @$mark : (0) x @work;

	$#{ $client->{pushes} } = $pushes - 1;
	$#{ $client->{answers} } = $answers - 1;
	$#{ $client->{finishes} } = $finishes - 1;
	release_together($how, map { delete $client->{owns}{ $_->[1] }; $_ } splice @{ $client->{popped} }, $popped);
	free_locks($client, $locks);
	return;
}

# [queue, lease] ... end without an answer.
sub release_together
{
	my ($how, @leases) = @_;
	my $messages = 0;

	$messages += $models{ $_->[0] }->held($_->[1]) foreach @leases;
	$models{ $_->[0] }->release($_->[1], $how, $messages > 1) foreach @leases;
	return;
}

sub end_transaction
{
	my ($client) = @_;

	free_locks($client, 0);
	$client->{tx} = 0;
	$client->{owns} = {};
	return;
}

sub rollback
{
	my ($client) = @_;

	run($client, 'rollback');
	undo($client, 'counts');
	end_transaction($client);
	return;
}

# Do all answers still find what they answered?
sub answers_hold
{
	my ($client) = @_;

	foreach my $answer (@{ $client->{answers} })
	{
		my ($queue, $lease, $as, @ns) = @$answer;
		return 0 unless $models{$queue}->holds($lease, @ns);
	}
	return 1;
}

# Has another session locked a message that a reschedule takes along from its lease?
sub follower_is_locked
{
	my ($client, $finish) = @_;

	return !$finish->{deletes}
	  && locked($client, $finish->{queue}, map { "message $_" } $models{ $finish->{queue} }->followers($finish->{n}));
}

# Has another session locked a message that the transaction has answered, a twin that it replaces, or a follower?
sub commit_waits
{
	my ($client) = @_;

	foreach my $answer (@{ $client->{answers} })
	{
		my ($queue, $lease, $as, @ns) = @$answer;

		# A message that was postponed since has left the place that the answer names.
		return 'commit of an answer'
		  if locked($client, $queue, map { "message $_" } grep { $client->{answered_at}{"$lease $_"} == $models{$queue}{placed}{$_} } @ns);
	}
	foreach my $push (grep { defined $_->[3] } @{ $client->{pushes} })
	{
		my $twin = $models{strict}->twin(@$push[ 2, 3 ]);

		return 'replace' if defined $twin && locked($client, 'strict', "message $twin");
	}
	return 'follower' if grep { follower_is_locked($client, $_) } @{ $client->{finishes} };
	return;
}

sub apply_finish
{
	my ($client, $finish) = @_;
	my ($model, $n) = ($models{ $finish->{queue} }, $finish->{n});

	$finished++;
	return $model->reschedule($n) unless $finish->{deletes};
	$model->purge_letters($client->{name}, $n) unless $finish->{keeps_letters};
	$model->remove($n) if $finish->{removes};
	@remembered = grep { $_->[3] ne $ids{ $finish->{queue} }{$n} } @remembered;
	return;
}

sub apply
{
	my ($client) = @_;
	my %deleted = map { $_->{n} => 1 } grep { $_->{deletes} } @{ $client->{finishes} };
	my %answered;

	# The last group that wanted a message may have been dropped. Then it is left as it is, for a seek to find.
	$_->{removes} &&= $models{ $_->{queue} }->holders($_->{n}) foreach @{ $client->{finishes} };
	foreach my $answer (grep { $_->[0] eq 'strict' } @{ $client->{answers} })
	{
		my (undef, $lease, undef, @ns) = @$answer;

		$answered{ $models{strict}{leases}{$lease}{group} }{$_} = 1 foreach @ns;
	}
	foreach my $push (grep { !$deleted{ $_->[1] } } @{ $client->{pushes} })
	{
		my ($queue, $n, $partition, $id) = @$push;

		if (defined $id) { $replaced += $models{$queue}->commit_unique($n, $partition, $id, \%answered) }
		else { $models{$queue}->commit_push($n, $partition) }
	}
	foreach my $answer (@{ $client->{answers} })
	{
		my ($queue, $lease, $as, @ns) = @$answer;
		$models{$queue}->finish($lease, $as, @ns);
	}

	# Delayed messages that are made due keep their order.
	my %placed = map { $_->{n} => $models{ $_->{queue} }{placed}{ $_->{n} } // 0 } @{ $client->{finishes} };
	apply_finish($client, $_) foreach sort { $placed{ $a->{n} } <=> $placed{ $b->{n} } } @{ $client->{finishes} };
	return;
}

sub commit
{
	my ($client) = @_;

	if (my $kind = commit_waits($client))
	{
		run($client, 'set local lock_timeout = 1');
		run($client, 'commit', '55P03');
		undo($client, 'spares');
		$met{$kind}++;
	}
	elsif (answers_hold($client))
	{
		run($client, 'commit');
		apply($client);
	}
	else
	{
		run($client, 'commit', '40001');
		undo($client, 'spares');
	}
	end_transaction($client);
	return;
}

# ------------------------------------------------------------------------------------------------
# Operations
# ------------------------------------------------------------------------------------------------

sub pick { return $_[ int rand @_ ] }
sub literal { return defined $_[0] ? "'$_[0]'" : 'null' }

# Headers of up to 8 kB that do not compress, so that log files fill up.
sub ballast
{
	return '{"x": "' . join('', map { sprintf '%08x', rand 0xffffffff } 0 .. rand 1000) . '"}';
}

sub do_push
{
	my ($client, $queue) = @_;
	my $k = 1 + int rand 4;
	my @pushes = map { [ $queue, ++$number, pick('', 'a', 'b') ] } 1 .. $k;
	my $payloads = join ', ', map { "'$_->[1]'" } @pushes;
	my $partitions = join ', ', map { "'$_->[2]'" } @pushes;

	my $headers = rand() < 0.2 ? ', headers => array[' . join(', ', map { "'" . ballast() . "'" } @pushes) . ']' : '';

	# The short time to live is over before the next statement, and the long one outlasts the test.
	my $ttl = pick('1 us', '30 days', (undef) x 6);
	my $rows = run($client,
		"select queue_push_batch('$name{$queue}', array[$payloads], array[$partitions]$headers, ttl => " . literal($ttl) . ')');

	$ids{$queue}{ $pushes[$_][1] } = $rows->[$_][0] foreach 0 .. $#pushes;
	$models{$queue}->expire(map { $_->[1] } @pushes) if ($ttl // '') eq '1 us';
	if ($client->{tx}) { push @{ $client->{pushes} }, @pushes }
	else { $models{$queue}->commit_push(@$_[ 1, 2 ]) foreach @pushes }
	return;
}

# Pops, and checks the delivery; returns the lease.
sub take
{
	my ($client, $queue, $lease_time) = @_;
	my ($group, $batch, $partition) = (pick(@{ $models{$queue}{groups} }), 1 + int rand 5, pick(undef, undef, '', 'a', 'b'));
	my $per_partition = pick(undef, undef, 1, 2);
	my $rows = run($client, "select payload, partition, attempt, lease_id, message_id from queue_pop('$name{$queue}', $batch, "
		  . literal($group) . ', ' . literal($partition) . ", lease => '$lease_time'"
		  . ($per_partition ? ", per_partition => $per_partition)" : ')'));
	my $lease = @$rows ? $rows->[0][3] : undef;
	my $why = $models{$queue}->deliver($lease, $group, $batch, $partition, $rows, $per_partition, $client->{name});

	$trace[-1] .= ' -> ' . ($lease // 'none') . ': ' . join ' ', map { $_->[0] } @$rows;
	give_up($why) if $why;
	give_up("message $_->[0] has another id than its push returned") foreach grep { $ids{$queue}{ $_->[0] } ne $_->[4] } @$rows;
	return $lease;
}

sub do_pop
{
	my ($client, $queue) = @_;
	my $lease = take($client, $queue, '1 hour');

	return unless defined $lease && $client->{tx};
	push @{ $client->{popped} }, [ $queue, $lease ];
	$client->{owns}{$lease} = 1;
	return;
}

# A lease whose time runs out.
sub do_expire
{
	my ($client, $queue) = @_;
	return if $client->{tx};
	my $lease = take($client, $queue, '10 ms');

	return unless defined $lease;
	my $end = time + 20;
	until (value($client, "select count(*) from qlog_leases where lease_id = $lease") == 0)
	{
		give_up("lease $lease does not expire") if time > $end;
		usleep(20_000);
	}
	release_together('counts', [ $queue, $lease ]);
	return;
}

# Another session locks a message, if it is still in this state, and keeps it for longer than so many seconds. Then some pops
# must find it as it was. Returns that session, whose transaction is open, or nothing.
sub lock_for_a_while
{
	my ($client, $queue, $n, $state, $seconds) = @_;
	my ($locker) = grep { $_ != $client && !$_->{tx} } @clients or return;

	begin($locker);
	if (!value($locker, "select count(*) from (select from qlog_messages where queue = '$name{$queue}'"
			  . " and message_id = '$ids{$queue}{$n}' and state = '$state' for update) locked -- $n"))
	{
		rollback($locker);
		return;
	}
	take_locks($locker, $queue, 'queue', 'messages', "message $n", $state eq 'delayed' ? () : $models{$queue}->scopes_of("message $n"));
	run($locker, "select pg_sleep($seconds)");
	do_pop($client, $queue) foreach 1 .. 3;
	return $locker;
}

# A delayed message falls due only when its lock has ended. On a busy machine it may do so before it is locked.
sub do_fall_due
{
	my ($client, $queue) = @_;
	return if $client->{tx};
	my ($n, $partition) = (++$number, pick('', 'a', 'b'));
	my $id = $ids{$queue}{$n} = value($client, "select queue_push('$name{$queue}', '$n', '$partition', delay => '40 ms')");
	my $delayed = "select count(*) > 0 from qlog_messages where queue = '$name{$queue}' and message_id = '$id' and state = 'delayed'";

	if (my $locker = lock_for_a_while($client, $queue, $n, 'delayed', 0.07))
	{
		give_up("message $n fell due while it was locked") if value($client, $delayed) ne 't';
		$met{'due time'}++;
		commit($locker);
	}
	$node->wait_until(sub { value($client, "select count(*) from queue_peek('$name{$queue}', '$partition', batch => 1000000) where message_id = '$id'") },
		"message $n to fall due");
	$models{$queue}->commit_push($n, $partition);
	return;
}

# A message whose time to live ends while one group holds it and the others have not seen it, and perhaps while it is locked. On a
# busy machine it may end before the pop, which then looks like a pop that has not come to it.
sub do_outlive
{
	my ($client, $queue) = @_;
	return if $client->{tx};
	my $model = $models{$queue};
	my ($n, $group, $partition) = (++$number, pick(@{ $model->{groups} }), pick('', 'a', 'b'));

	$ids{$queue}{$n} = value($client, "select queue_push('$name{$queue}', '$n', '$partition', ttl => '30 ms')");
	$model->commit_push($n, $partition);
	my $rows = run($client,
		"select payload, partition, attempt, lease_id from queue_pop('$name{$queue}', 100, '$group', '$partition', lease => '1 hour')");

	if (grep { $_->[0] == $n } @$rows) { $outlived++ }
	else { $model->expire($n) }
	my $why = $model->deliver(@$rows ? $rows->[0][3] : undef, $group, 100, $partition, $rows, undef, $client->{name});
	give_up($why) if $why;
	if (!$model->{expired}{$n} && (my $locker = lock_for_a_while($client, $queue, $n, 'leased', 0.031)))
	{
		$met{'time to live'}++;
		commit($locker);
	}
	run($client, 'select pg_sleep(0.031)');
	$model->expire($n);
	return;
}

# Cancels a message in any state, even an uncommitted one. That is a delete, unless the message is leased or dead.
sub do_cancel
{
	my ($client, $queue) = @_;
	my $model = $models{$queue};
	my $n = choose_message($queue) // return;
	my ($finishes, $pushes) = map { $client->{tx} ? $client->{$_} : [] } qw(finishes pushes);
	my @keys = $model->holders($n) ? "message $n" : ();
	my $sql = "select queue_cancel('$name{$queue}', '$ids{$queue}{$n}') -- $n";

	return if has_answered($client, $n) || grep { $_->{n} == $n } @$finishes;
	return if grep { defined $_->[3] } @$pushes;
	return waits($client, 'cancel', $sql) if locked($client, $queue, @keys);
	my $cancelled = value($client, $sql) eq 't';
	my $unheld = @keys && !$model->is_leased($n);
	my $finish = { queue => $queue, n => $n, deletes => 1, removes => $unheld, keeps_letters => 1 };

	give_up("message $n was " . ($cancelled ? 'cancelled' : 'not cancelled')) if $cancelled xor($unheld || grep { $_->[1] == $n } @$pushes);
	take_locks($client, $queue, 'queue', $unheld ? (@keys, $model->scopes_of(@keys), "deleted $n") : ());
	$cancels += $cancelled;
	push @$finishes, $finish if $cancelled;
	return if $client->{tx};
	apply_finish($client, $finish) if $cancelled;
	free_locks($client, 0);
	return;
}

# These messages, or half the time those that are locked, if there are any.
sub sometimes_locked
{
	my ($queue, @ns) = @_;
	my @locked = sort { $a <=> $b } map { /^(?:message|letter) (\d+)/ } keys %{ $models{$queue}{locks} };

	return @locked && rand() < 0.5 ? @locked : @ns;
}

# A recent message in any state, an unfinished one, or a dead letter. The model does not know whether an expired one is still there.
sub choose_message
{
	my ($queue) = @_;
	my $model = $models{$queue};
	my @unfinished = ((grep { $model->holders($_) } keys %{ $model->{partition} }), keys %{ $model->{delayed} });
	my @leased = map { @{ $_->{ns} } } values %{ $model->{leases} };
	my @dead = map { @$_ } values %{ $model->{deaths} };
	my $ns = pick(grep { @$_ } [ $number - 40 .. $number ], \@unfinished, \@leased, \@leased, \@dead);

	return pick(sort { $a <=> $b } grep { $ids{$queue}{$_} && !$model->{expired}{$_} } sometimes_locked($queue, @$ns));
}

sub has_answered
{
	my ($client, $n) = @_;

	return $client->{tx} && grep { $_ == $n } map { @$_[ 3 .. $#$_ ] } @{ $client->{answers} };
}

# The shared locks that go with asking for these ones.
sub shared_with { my @keys = @_; return 'queue', map { /^letter \d+ (.*)/ ? "letters $1" : () } @keys }

# Deletes a message, or makes it due now. This locks it at once, and acts at COMMIT.
sub do_finish
{
	my ($client, $queue) = @_;
	my $model = $models{$queue};
	my $n = choose_message($queue) // return;
	my $finish = { queue => $queue, n => $n, deletes => rand() < 0.5, removes => scalar $model->holders($n) };
	my ($finishes, $pushes) = map { $client->{tx} ? $client->{$_} : [] } qw(finishes pushes);
	my @keys = $model->keys_of($n);
	my $ids = ids_of($queue, $n);
	my $call = $finish->{deletes} ? "queue_delete('$name{$queue}', $ids)" : "queue_reschedule('$name{$queue}', $ids, now())";

	return if has_answered($client, $n) || grep { $_->{n} == $n } @$finishes;
	return if grep { defined $_->[3] } @$pushes;
	return waits($client, 'change', "select $call -- $n") if locked($client, $queue, @keys);

	# The model knows no redrive, which a rescheduled dead letter would get.
	return if !$finish->{deletes} && $model->letters($n);
	return waits_at_commit($client, 'follower', "select $call") if !$client->{tx} && follower_is_locked($client, $finish);
	my $found = value($client, "select count(*) from $call -- $n");
	my $there = @keys || grep { $_->[1] == $n } @$pushes;

	give_up("message $n was " . ($found ? 'found' : 'not found')) if $found != ($there ? 1 : 0);
	take_locks($client, $queue, shared_with(@keys), @keys, $model->scopes_of(@keys), $finish->{deletes} && $finish->{removes} ? "deleted $n" : ());
	push @$finishes, $finish if $found;
	return if $client->{tx};
	apply_finish($client, $finish) if $found;
	free_locks($client, 0);
	return;
}

# SELECT FOR UPDATE of some messages, for one group or for all. It has a row for each group that holds one, and for each dead letter.
sub do_lock
{
	my ($client, $queue) = @_;
	my $model = $models{$queue};
	my %own = map { $_ => 1 } $client->{tx} ? ((map { $_->[1] } @{ $client->{pushes} }), map { $_->{deletes} ? $_->{n} : () } @{ $client->{finishes} }) : ();
	my %ns = map { $_ => 1 } grep { !$own{$_} && !has_answered($client, $_) } map { choose_message($queue) // () } 0 .. rand 4;
	my @ns = sort { $a <=> $b } keys %ns or return;
	my ($group, $policy) = (pick(undef, @{ $model->{groups} }), pick('', 'nowait', 'skip locked', 'skip locked'));
	my $sql = "select payload, consumer_group from qlog_messages where queue = '$name{$queue}' and message_id = any(" . ids_of($queue, @ns) . ')'
	  . (defined $group ? " and consumer_group = '$group'" : '') . ' for ' . pick('update', 'no key update') . " $policy -- @ns";
	my @rows = grep { $_->{group} eq ($group // $_->{group}) } map {
		my $n = $_;
		((map { +{ n => $n, group => $_, key => "message $n" } } $model->holders($n)), map { +{ n => $n, group => $_, key => "letter $n $_" } } $model->letters($n))
	} @ns;
	my @free = grep { !locked($client, $queue, $_->{key}) } @rows;

	return waits($client, $policy || 'for update', $sql) if @free < @rows && $policy ne 'skip locked';
	my $got = join ' ', sort map { "$_->[0]|$_->[1]" } @{ run($client, $sql) };
	my $expected = join ' ', sort map { "$_->{n}|$_->{group}" } @free;

	give_up("locked '$got' instead of '$expected'") if $got ne $expected;
	$met{'skip locked'}++ if @free < @rows;
	take_locks($client, $queue, shared_with(map { $_->{key} } @rows), map { ($_->{key}, $model->scopes_of($_->{key})) } @free) if $client->{tx} && @rows;
	return;
}

# A transaction locks some messages, and all sessions work on in that queue.
sub do_contend
{
	my ($client, $queue) = @_;

	do_begin($client);
	pick(\&do_finish, \&do_lock)->($client, $queue) foreach 1 .. 3;
	foreach (1 .. 10)
	{
		my $operation = pick((\&do_pop) x 4, (\&do_nack) x 2, \&do_ack, \&do_reject, \&do_cancel, \&do_lock, \&do_concurrency,
			\&do_commit, \&do_seek, \&do_unique);

		$operation->(pick($client, @clients), $queue);
		await_dead() if $models{$queue}{died};
	}
	return;
}

# A message that no group has seen is rescheduled for later, and so leaves its partition.
sub do_postpone
{
	my ($client, $queue) = @_;
	my $model = $models{$queue};
	my $n = pick(grep { $ids{$queue}{$_} && !$model->{expired}{$_} } $number - 10 .. $number) // return;
	my $sql = "select count(*) from queue_reschedule('$name{$queue}', " . ids_of($queue, $n) . ", now() + '1 h') -- $n";

	return if $client->{tx} || $model->letters($n);
	return if grep { ($model->{state}{$_}{$n} // '') ne 'ready' || $model->may_retry($_, $n) } @{ $model->{groups} };
	return waits($client, 'change', $sql) if locked($client, $queue, "message $n");
	give_up("message $n cannot be rescheduled") unless value($client, $sql);
	$model->remove($n, 1);
	return;
}

# A lease that this client may answer, and some or all of its messages that it has not answered yet.
sub choose_lease
{
	my ($client, $queue) = @_;
	my $leases = $models{$queue}{leases};
	my %foreign = map { map { $_ => 1 } $_ == $client ? () : keys %{ $_->{owns} || {} } } @clients;
	my %wanted = map { $_ => 1 } sometimes_locked($queue);
	my @all = grep { !$foreign{$_} } sort { $leases->{$a}{number} <=> $leases->{$b}{number} } keys %$leases;
	my @locked = grep { grep { $wanted{$_} } @{ $leases->{$_}{ns} } } @all;
	my $lease = pick(@locked ? @locked : @all);

	return unless defined $lease;
	my %answered = map { $_ => 1 } map { my ($q, $l, $as, @ns) = @$_; $l eq $lease ? @ns : () }
	  @{ $client->{tx} ? $client->{answers} : [] };
	my @left = grep { !$answered{$_} } @{ $leases->{$lease}{ns} };
	my @some = rand() < 0.5 ? @left : grep { rand() < 0.5 } @left;

	return ($lease, \@left, \@some);
}

# The argument that names messages.
sub ids_of
{
	my ($queue, @ns) = @_;

	return 'array[' . join(', ', map { "'$ids{$queue}{$_}'::uuid" } @ns) . ']';
}

sub answer
{
	my ($client, $queue, $function, $as) = @_;
	my ($lease, $left, $some) = choose_lease($client, $queue);

	return unless defined $lease && @$some;

	# Without ids, the answer would miss what the lease has lost, and an open transaction could not commit its pushes.
	my $would_miss = $client->{tx} && $models{$queue}{leases}{$lease}{has_lost};
	my $ids = @$some == @$left && !$would_miss ? '' : ', ' . ids_of($queue, @$some);
	my @named = $ids eq '' ? @{ $models{$queue}{leases}{$lease}{ns} } : @$some;

	return waits($client, $function, "select $function($lease$ids)") if locked($client, $queue, map { "message $_" } @named);
	my $n = value($client, "select $function($lease$ids)");

	# A reject skips what its transaction has deleted.
	my %deleted = map { $_->{n} => $_->{deletes} } @{ $client->{tx} && $as eq 'dead' ? $client->{finishes} : [] };
	$some = [ grep { !$deleted{$_} } @$some ];
	give_up("$function of " . @$some . " messages answered $n") if $n != @$some;
	return unless @$some;
	$client->{answered_at}{"$lease $_"} = $models{$queue}{placed}{$_} foreach @$some;
	if ($client->{tx}) { push @{ $client->{answers} }, [ $queue, $lease, $as, @$some ] }
	else { $models{$queue}->finish($lease, $as, @$some) }
	return;
}

sub do_ack { return answer(@_, 'queue_ack', 'done') }
sub do_reject { return answer(@_, 'queue_reject', 'dead') }

sub do_nack
{
	my ($client, $queue) = @_;
	my ($lease, $left, $some) = choose_lease($client, $queue);

	# A nack in front of the transaction's own answer is refused, even if another session has finished that message since.
	return unless defined $lease && @$some;
	return if $client->{tx} && grep { $_->[1] eq $lease } @{ $client->{answers} };

	# After a crash, a lease may have come from a checkpoint or from the log.
	my $held = $models{$queue}{leases}{$lease};
	return if $held->{crashed} && !$held->{stored} && $models{$queue}->order_matters(@$some);
	my @back = $models{$queue}->nacked($lease, @$some);
	my $ids = @$some == @$left ? 'null' : ids_of($queue, @$some);
	my $n = value($client, "select queue_nack($lease, $ids)");
	give_up('nack of ' . @back . " messages answered $n") if $n != @back;
	$models{$queue}->nack($lease, @$some);
	return;
}

sub do_renew
{
	my ($client, $queue) = @_;
	my ($lease) = choose_lease($client, $queue);

	return unless defined $lease;
	give_up("lease $lease cannot be renewed")
	  unless defined value($client, "select queue_renew($lease, '1 hour')");
	return;
}

# Answers of leases that are gone, or never were, find nothing. A miss would keep an open transaction from committing its pushes.
sub do_stale
{
	my ($client) = @_;
	my $lease = 1 + int rand 1000;

	foreach my $call ("queue_nack($lease)", $client->{tx} ? "queue_ack($lease, strict => false)" : ("queue_ack($lease)", "queue_reject($lease)"))
	{
		my $n = value($client, "select $call");
		give_up("$call of an unknown lease answered $n") if $n != 0;
	}
	run($client, "select queue_ack($lease, strict => true)", 'QL001') unless $client->{tx};
	return;
}

sub do_seek
{
	my ($client, $queue) = @_;

	return if $client->{tx} || rand() < 0.5;
	my $to_end = rand() < 0.3;
	my $sql = "select queue_seek('$name{$queue}', 'g', " . ($to_end ? 'to_end => true' : 'to_position => 0, force => true') . ')';

	return waits_at_commit($client, 'seek', $sql) if locked($client, $queue, 'messages');
	may_revive($queue) or return;
	run($client, $sql);
	$models{$queue}->seek('g', $to_end);
	return;
}

sub do_purge
{
	my ($client, $queue) = @_;
	return if $client->{tx};
	my $partition = pick(undef, undef, '', 'a', 'b');
	my $sql = "select queue_purge('$name{$queue}'" . (defined $partition ? ', ' . literal($partition) : '') . ')';
	my @partitions = defined $partition ? $partition : ('', 'a', 'b');

	return waits_at_commit($client, 'purge', $sql) if locked($client, $queue, map { "partition $_" } @partitions);
	run($client, $sql);
	$models{$queue}->purge(@partitions);
	return;
}

# The named partitions lose their order or get it back, whatever is leased.
sub do_concurrency
{
	my ($client, $queue) = @_;
	return if $client->{tx};
	my $n = pick(0, 0, 0, 1, 3, 8);

	run($client, "select queue_set('$name{$queue}', 'partition_concurrency', '$n')");
	$models{$queue}{concurrency} = $n;
	return;
}

# The dead letters of some messages go, or all of a group.
sub do_purge_dead
{
	my ($client, $queue) = @_;
	return if $client->{tx};
	my $group = pick(@{ $models{$queue}{groups} });
	my $deaths = $models{$queue}{deaths}{$group};
	my %some = map { $_ => 1 } grep { rand() < 0.3 } @$deaths;
	my @left = grep { %some && !$some{$_} } @$deaths;
	my $sql = "select queue_purge_dead('$name{$queue}', '$group'" . (%some ? ', ' . ids_of($queue, sort keys %some) : '') . ')';

	return waits($client, 'purge of letters', $sql) if locked($client, $queue, %some ? (map { "letter $_ $group" } keys %some) : "letters $group");
	await_dead();
	my $n = value($client, $sql);
	give_up("a purge of dead letters answered $n instead of " . (@$deaths - @left)) if $n != @$deaths - @left;
	@$deaths = @left;
	return;
}

# A third group comes and goes; what is rolled back changes nothing.
sub do_subscribe
{
	my ($client, $queue) = @_;
	return if $client->{tx} || rand() < 0.5 || !may_revive($queue);
	my $model = $models{$queue};
	my $there = grep { $_ eq 'h' } @{ $model->{groups} };
	my $start = pick('new', 'oldest');
	my $undone = rand() < 0.3;

	run($client, 'begin') if $undone;
	my $done = value($client,
		$there ? "select queue_unsubscribe('$name{$queue}', 'h', force => true)" : "select queue_subscribe('$name{$queue}', 'h', '$start')");
	give_up("group h of $queue answered $done") if $done ne 't';
	if ($undone) { run($client, 'rollback') }
	elsif ($there) { $model->unsubscribe('h') }
	else { $model->subscribe('h', $start eq 'oldest') }
	return;
}

# Sessions that know the queue work on beside an uncommitted change of it: it is renamed, or dropped and the drop rolled back.
sub do_definition
{
	my ($client, $queue) = @_;
	my @others = grep { $_ != $client } @clients;
	return if $client->{tx} || rand() < 0.7;
	my $drop = rand() < 0.4;
	my $new = "$queue " . ++$renames;

	return waits($client, 'drop', "select queue_drop('$name{$queue}')") if $drop && locked($client, $queue, 'queue');
	foreach my $other (@others)
	{
		run($other, "select from queue_peek('$name{$queue}', batch => 1)");
	}
	run($client, 'begin');
	run($client, $drop ? "select queue_drop('$name{$queue}')" : "select queue_rename('$name{$queue}', '$new')");
	foreach (0 .. rand 4)
	{
		my $operation = pick(qw(do_push do_pop do_ack do_renew));
		no strict 'refs';
		&$operation(pick(@others), $queue);
	}
	if ($drop || rand() < 0.5) { run($client, 'rollback') }
	else
	{
		run($client, 'commit');
		$name{$queue} = $new;
	}
	return;
}

# Two transactions push the same dedup id. The second waits for the first, and has the message only if that rolls back.
sub do_twins
{
	my ($client, $queue) = @_;
	my ($other) = grep { $_ != $client && !$_->{tx} } @clients;
	return if $client->{tx} || !$other || $queue eq 'strict';
	my ($partition, $id) = (pick('', 'a', 'b'), 'id ' . ($number + 1));
	my $push = sub { "select queue_push('$name{$queue}', '$_[0]', '$partition', '$id')" };
	my $winner;

	foreach my $twin ($client, $other)
	{
		my ($n, $commits) = (++$number, rand() < 0.7);

		run($twin, 'begin');
		my $answer = value($twin, $push->($n));

		waits($other, 'twin', $push->(0)) if $twin == $client;
		run($twin, $commits ? 'commit' : 'rollback');
		give_up("the second push of $id answered $answer instead of $winner") if $winner && $answer ne $winner;
		next if $winner || !$commits;
		$winner = $ids{$queue}{$n} = $answer;
		$models{$queue}->commit_push($n, $partition);
	}
	push @remembered, [ $queue, $partition, $id, $winner ] if $winner;
	return;
}

# A push with one of few dedup ids, which last until their messages are done. A transaction may replace, which acts at its COMMIT.
# A message that a seek or a new group revives need not have its id, so other ids are used from then on.
sub do_unique
{
	my ($client) = @_;
	my $model = $models{strict};
	my ($n, $partition, $id) = (++$number, pick('', 'a'), pick('x', 'y') . $revivals);
	my $replaces = $client->{tx} || rand() < 0.5;
	my $twin = $model->twin($partition, $id);

	return if $client->{tx} && @{ $client->{finishes} };
	my $sql = "select queue_push('$name{strict}', '$n', '$partition', '$id'" . ($replaces ? ", on_duplicate => 'replace')" : ')');

	return waits_at_commit($client, 'replace', $sql) if !$client->{tx} && $replaces && defined $twin && locked($client, 'strict', "message $twin");
	my $answer = value($client, $sql);
	if (!$replaces && defined $twin)
	{
		give_up("a push of $id did not answer with the id of message $twin") if $answer ne $ids{strict}{$twin};
		return;
	}
	give_up("a push of $id was taken for a duplicate") if grep { $_ eq $answer } values %{ $ids{strict} };
	$ids{strict}{$n} = $answer;
	take_locks($client, 'strict', 'queue') if $client->{tx};
	if ($client->{tx}) { push @{ $client->{pushes} }, [ 'strict', $n, $partition, $id ] }
	else { $replaced += $model->commit_unique($n, $partition, $id) }
	return;
}

# Not while a transaction has pushed such an id: its twin would be in doubt.
sub may_revive
{
	my ($queue) = @_;

	return 1 if $queue ne 'strict';
	return 0 if grep { defined $_->[3] } map { $_->{tx} ? @{ $_->{pushes} } : () } @clients;
	return ++$revivals;
}

sub do_repeat
{
	my ($client) = @_;

	return unless @remembered;
	my ($queue, $partition, $id, $message) = @{ pick(@remembered) };

	# A delete may have freed the id for its own transaction already.
	return if $client->{tx} && grep { $_->{deletes} && $ids{ $_->{queue} }{ $_->{n} } eq $message } @{ $client->{finishes} };

	# Other ids drive this one out of memory and into the files.
	$node->sql("select count(queue_push('flood', '0', dedup_id => '$steps.' || g)) from generate_series(1, 2500) g") if rand() < 0.1;
	my $answer = value($client, "select queue_push('$name{$queue}', '0', '$partition', '$id')");
	give_up("a repeated push of $id answered $answer instead of $message") if $answer ne $message;
	return;
}

sub do_begin { my ($client) = @_; begin($client) unless $client->{tx}; return }
sub do_commit { my ($client) = @_; commit($client) if $client->{tx}; return }
sub do_rollback { my ($client) = @_; rollback($client) if $client->{tx}; return }

sub do_savepoint
{
	my ($client) = @_;

	return unless $client->{tx} && @{ $client->{marks} } < 3;
	run($client, 'savepoint s' . @{ $client->{marks} });
	push @{ $client->{marks} }, [ map { scalar @{ $client->{$_} } } @work ];
	return;
}

sub do_rollback_to
{
	my ($client) = @_;

	return unless $client->{tx} && @{ $client->{marks} };
	my $mark = pop @{ $client->{marks} };
	run($client, 'rollback to s' . @{ $client->{marks} });
	run($client, 'release s' . @{ $client->{marks} });
	undo($client, 'counts', $mark);
	return;
}

# ------------------------------------------------------------------------------------------------
# Kills, and what must be there afterwards
# ------------------------------------------------------------------------------------------------

# Dead messages have been moved, except for locked ones.
sub await_dead
{
	foreach my $queue (sort keys %models)
	{
		my $dead = $models{$queue}->dead_letters;
		$node->poll_sql("select dead = $dead from qlog_stat_queues where queue = '$name{$queue}'");
		$met{death}++ if grep { $_ eq 'dying' } map { values %$_ } values %{ $models{$queue}{state} };
		$models{$queue}{died} = 0;
	}
	return;
}

# The commit of a pop is not waited for: after a crash its lease may be over. What was lost in a crash was lost together, as
# nobody knows whose work it was that brought the server down.
sub match_leases
{
	my ($crashed, @lost) = @_;
	my %alive = map { $_ => 1 } split /\n/, $node->sql('select lease_id from qlog_leases');
	my %open = map { $_->[1] => 1 } @lost;

	foreach my $queue (sort keys %models)
	{
		foreach my $lease (sort keys %{ $models{$queue}{leases} })
		{
			$models{$queue}{leases}{$lease}{ $crashed ? 'crashed' : 'stored' } = 1;
			next if delete $alive{$lease} || $open{$lease};
			give_up("lease $lease is lost in a restart") unless $crashed;
			push @lost, [ $queue, $lease ];
		}
	}
	release_together('spares', @lost);
	give_up('unknown leases after a start: ' . join ' ', keys %alive) if %alive;
	return;
}

# The primary dies when its standby has everything, and that takes over.
sub fail_over
{
	push @trace, 'promotion';
	QlogLine::same($standby, $node, 'before a promotion');
	$node->kill9_everything;
	$node = $standby;
	$node->promote;
	$standby = QlogLine::standby('next' . ++$promotions, $node);
	return;
}

sub do_restart
{
	my $crash = rand() < 0.7;
	my @lost;

	$kills++;

	# A rollback is not waited for: whether a crash right behind it finds the failure counted, or the lease lost, is open. A
	# commit that is waited for brings it to disk.
	if ($crash)
	{
		$number++;
		$ids{free}{$number} = $node->sql("select queue_push('$name{free}', '$number', 'a')");
		$models{free}->commit_push($number, 'a');
	}
	push @trace, $crash ? 'crash' : 'restart';
	foreach my $client (@clients)
	{
		if ($crash) { push @lost, @{ $client->{popped} } if $client->{tx} }
		else { undo($client, 'spares') if $client->{tx} }
		end_transaction($client);
	}
	if ($crash && $kills % 2 == 0) { fail_over() }
	elsif ($crash) { $node->kill9_everything; $node->start }
	else { $node->restart }
	@clients = map { fresh_client($_) } 1 .. $sessions;
	match_leases($crash, @lost);
	check_waiting();
	return;
}

# What is still to be done by the default group, in order within each named partition.
sub check_waiting
{
	foreach my $queue (sort keys %models)
	{
		my $model = $models{$queue};
		await_dead();
		foreach my $partition ('', 'a', 'b')
		{
			my $state = $model->{state}{''};
			my @expected = grep { $state->{$_} =~ /ready|leased/ && !$model->{expired}{$_} } @{ $model->{order}{$partition} };
			my $got = $node->sql("select string_agg(payload::text, ' ' order by \"position\") from queue_peek('$name{$queue}', '$partition', batch => 1000000)");

			give_up("queue $queue, partition '$partition' holds '$got' instead of '@expected'") if $got ne "@expected";
		}
	}
	return;
}

# ------------------------------------------------------------------------------------------------
# The run
# ------------------------------------------------------------------------------------------------

my %weights = (
	do_push => 12, do_pop => 16, do_ack => 14, do_nack => 6, do_reject => 2, do_renew => 2, do_expire => 1, do_stale => 1,
	do_cancel => 4, do_finish => 8, do_lock => 4, do_contend => 2, do_fall_due => 1, do_postpone => 3, do_outlive => 1, do_unique => 8, do_concurrency => 2,
	do_seek => 1, do_purge => 1, do_purge_dead => 1, do_subscribe => 1, do_definition => 2, do_twins => 1, do_repeat => 1, do_begin => 10, do_commit => 8, do_rollback => 3, do_savepoint => 4, do_rollback_to => 3);
delete $weights{do_seek} unless $node->sql("select to_regproc('queue_seek') is not null") eq 't';
my @operations = map { ($_) x $weights{$_} } sort keys %weights;

@clients = map { fresh_client($_) } 1 .. $sessions;
my $end = time + $seconds;
my $next_kill = 400;
my $slept = 0;

# In every other run of 300 steps, partitions sleep as soon as they can. Returns the number of sleepers.
sub put_to_sleep
{
	my ($client) = @_;

	run($client, 'select qlog_checkpoint()');
	return value($client, "select objects from qlog_stat_memory where kind = 'sleeping_partition'");
}

# With the default settings retention runs. The model seeks back to finished messages, so the queues keep these.
my $has_defaults = 0;

sub restart_with_defaults
{
	rollback($_) foreach grep { $_->{tx} } @clients;
	$node->sql("select queue_set('$_', 'consumed_retention', '30 days')") foreach values %name;
	$_->reset_settings foreach $node, $standby;
	$standby->restart;
	do_restart();
	$has_defaults = 1;
	return;
}

while ($seconds ? time < $end : $steps < sized(1200, 2400))
{
	my ($client, $operation, $queue) = (pick(@clients), pick(@operations), pick(sort keys %models));

	$steps++;
	$node->sleep_mode($steps % 600 ? 'always' : 'if_short') if $steps % 300 == 0 && !$ENV{QLOG_SLEEP};
	$slept += put_to_sleep($client) if ($steps % 600 >= 300 || $ENV{QLOG_SLEEP}) && $steps % 5 == 0;
	no strict 'refs';
	&$operation($client, $queue);
	await_dead() if grep { $_->{died} } values %models;
	restart_with_defaults() if !$has_defaults && ($seconds ? time > $end - $seconds / 2 : $steps == sized(600, 1200));
	next if $steps < $next_kill;
	do_restart();
	$next_kill = $steps + 200 + int rand 800;
}
pass("$steps steps, $kills restarts, $promotions promotions, $finished deleted or rescheduled, $replaced replaced, $number messages, $cancels cancelled, $outlived expired while leased, $slept sleepers seen");
note 'locks met: ', join ', ', map { "$_ $met{$_}" } sort keys %met;

# Drain: every message of every group that is neither done nor dead is delivered, each once, in order.
foreach my $client (@clients)
{
	rollback($client) if $client->{tx};
}
await_dead();
foreach my $queue (sort keys %models)
{
	my $model = $models{$queue};
	my $client = $clients[0];

	foreach my $n (sort keys %{ $model->{delayed} })
	{
		run($client, "select queue_reschedule('$name{$queue}', " . ids_of($queue, $n) . ', now())');
		$model->reschedule($n);
	}
	foreach my $lease (sort keys %{ $model->{leases} })
	{
		my $n = value($client, "select queue_ack($lease)");
		give_up("last ack of lease $lease answered $n") if $n != @{ $model->{leases}{$lease}{ns} };
		$model->finish($lease, 'done', @{ $model->{leases}{$lease}{ns} });
	}
	foreach my $group (@{ $model->{groups} })
	{
		while (1)
		{
			my $rows = run($client, "select payload, partition, attempt, lease_id from queue_pop('$name{$queue}', 100, '$group', auto_ack => true)");
			my $lease = @$rows ? $rows->[0][3] : undef;
			my $why = $model->deliver($lease, $group, 100, undef, $rows, undef, $client->{name});

			give_up($why) if $why;
			last unless defined $lease;
			$model->finish($lease, 'done', @{ $model->{leases}{$lease}{ns} });
		}
	}
	is($node->sql("select ready || ' ' || leased || ' ' || delayed from qlog_stat_queues where queue = '$name{$queue}'"), '0 0 0',
		"$queue is empty");
	my $expected = join "\n", $model->dead_letters;
	is($node->sql("select consumer_group || '|' || payload::text from qlog_dead_letters where queue = '$name{$queue}' order by consumer_group, payload::text::int"),
		$expected, "$queue: dead letters are complete");
}
$_->stop foreach $standby, $node;
done_testing();
