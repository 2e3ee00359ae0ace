# QlogRound: one queue and its twin table, each with four sessions that get the same statements in the same order.
#
#   my $round = QlogRound->new(kind => 'pgmq', queue => 'q1', seed => 7, level => 'serializable', met => \%met);
#   $round->begin($node);
#   $round->step foreach 1 .. 50;
#   $round->finish;
#
# Most transactions have the round's level. Beside a stricter one than READ COMMITTED, some have the other two.
# After each step both sides must agree in rows, counts, SQLSTATEs, who waits for whom, and committed contents. Otherwise it dies,
# and "history" has what was run. "met" counts what has occurred. With "control", a second real table stands in for the queue.

package QlogRound;

use strict;
use warnings;

use List::Util qw(any uniq);
use QlogSessions;
use QlogStatements;

my @numbers = 0 .. 3;
my @levels = ('read committed', 'repeatable read', 'serializable');

# ------------------------------------------------------------------------------------------------
# Where a queue may differ from a table. Nothing else is allowed.
# ------------------------------------------------------------------------------------------------

# 1. Queues have no predicate locks, so SERIALIZABLE gives what REPEATABLE READ gives.
sub _level_on
{
	my ($side, $level) = @_;

	return $side->{real} && $level eq 'serializable' ? 'repeatable read' : $level;
}

sub _sql_on
{
	my ($self, $side, $session, $statement) = @_;

	return $self->{generator}->sql($side, $statement) unless $side->{real};

	# 2. System columns, shared locks and changes of other columns than the time are refused.
	if (my $refused = $statement->{refused})
	{
		$statement = { %$statement, twin => $refused eq 'always' ? 'select refuse()' : 'update TABLE m set headers = refuse() where MATCH(m)' };
	}

	# 3. An UPDATE that changes no value only locks. So it gives no 40001 to later statements, and neither does a pop.
	$statement = { %$statement, twin => $statement->{as_lock} } if $statement->{as_lock};

	# 4. There are no old versions: a message that others have finished is gone, also for an older snapshot.
	return $self->{generator}->sql($side, $statement, grep { !$self->{committed}{$_} } sort keys %{ $session->{snapshot} // {} });
}

# For the same reason, a message that others have changed is read in its present state.
sub _as_present
{
	my ($self, $session, $statement, $row) = @_;

	return !$statement->{locks} && $self->_is_stale($session, $row->[0]) ? [ $row->[0], $self->{committed}{ $row->[0] }{day} ] : $row;
}

# Where the twin cannot be made to show the allowed result, the statement is not run.
sub _may_differ
{
	my ($self, $session, $statement) = @_;
	my @keys = @{ $statement->{keys} };
	my $contended = $self->_contended($session, $statement);

	# The twin would judge or return an old version: that of its snapshot, or that from before a wait.
	return 1 if $statement->{by_time} && any { $self->_is_stale($session, $_) } @keys;
	return 1 if $statement->{by_time} && $statement->{locks} && !$statement->{ordered} && $contended > 1;
	return 1 if $statement->{rereads} && $contended;

	# To make a message due that is due already changes no value either. Only a session with one snapshot could tell.
	return 1 if $statement->{makes_due} && $self->{level} ne 'read committed' && any { $self->_is_due($_) || $self->_holders($session, $_) } @keys;

	# A refusal may come before or after a wait.
	return 1 if $statement->{refused} && $statement->{locks} && $contended;

	# 5. A function finds a message by its id even if the snapshot does not see its push, because a pop can return such a message.
	return $statement->{function} && any { !($session->{snapshot} // $self->{committed})->{$_} && !$session->{pushed}{$_} } @keys;
}

# ------------------------------------------------------------------------------------------------
# Where two real tables could differ: the order of a scan is open, and so is that of sessions which wake together.
# ------------------------------------------------------------------------------------------------

# Whether others have changed a message since the session's snapshot.
sub _is_stale
{
	my ($self, $session, $key) = @_;
	my ($then, $now) = (($session->{snapshot} // {})->{$key}, $self->{committed}{$key});

	return $then && $now && $then->{version} ne $now->{version};
}

# The other sessions that may have locked a message.
sub _holders
{
	my ($self, $session, $key) = @_;

	return grep { $_ != $session && $_->{may_hold}{$key} } @{ $self->{sessions} };
}

sub _contended
{
	my ($self, $session, $statement) = @_;

	return grep { $self->_holders($session, $_) || $self->_is_stale($session, $_) } @{ $statement->{keys} };
}

sub _has_open_order { return @{ $_[0]{keys} } > 1 && !$_[0]{ordered}; }

sub _waiters
{
	my ($self) = @_;

	return grep { $_->{statement} } @{ $self->{sessions} };
}

sub _is_left_to_chance
{
	my ($self, $session, $statement) = @_;
	my @keys = @{ $statement->{keys} };
	my @holders = uniq map { $self->_holders($session, $_) } @keys;
	my $may_wait = @holders && !$statement->{never_waits};

	return 0 unless $statement->{locks};

	# The order of the scan would choose whom it waits for, or whether it fails first.
	return 1 if _has_open_order($statement) && (@holders > 1 || $session->{level} ne 'read committed' && $self->_contended($session, $statement) > 1);
	foreach my $waiter ($self->_waiters)
	{
		my %wanted = map { $_ => 1 } @{ $waiter->{statement}{keys} };
		my @shared = grep { $wanted{$_} } @keys;

		# Nobody knows which of its rows the waiter has locked so far.
		return 1 if @shared && _has_open_order($waiter->{statement});

		# Both could wait for one row, or wake together and run for further rows.
		return 1 if $may_wait && any { $_ != $waiter } map { $self->_holders($session, $_) } @shared;
		return 1 if $may_wait && @keys > 1 && keys %wanted > 1;
	}
	return 0;
}

# ------------------------------------------------------------------------------------------------
# Running and comparing
# ------------------------------------------------------------------------------------------------

sub history { return join "\n", @{ $_[0]{history} }; }

sub _note
{
	my ($self, $line) = @_;

	push @{ $self->{history} }, $line;
	return;
}

sub _meet
{
	my ($self, @what) = @_;

	$self->{met}{$_}++ foreach @what;
	return;
}

sub _agree
{
	my ($what, $ours, $twins) = @_;

	die "$what\n  on the queue: $ours\n  on the twin:  $twins\n" if $ours ne $twins;
	return;
}

# The rows of a statement that runs outside the four sessions.
sub _ask
{
	my ($self, $side, $statement) = @_;
	my $sql = $self->{generator}->sql($side, ref $statement ? $statement : { sql => $statement });
	my $result = $side->{sessions}->observer->query($sql);

	die "$result->{error} " . ($result->{message} // '') . ", from: $sql\n" if $result->{error};
	return @{ $result->{rows} };
}

sub _text
{
	my (@rows) = @_;

	return join ' ', sort map { '(' . join(',', map { $_ // 'null' } @$_) . ')' } @rows;
}

# Sends a statement to one session of each side.
sub _start
{
	my ($self, $session, $statement) = @_;
	my $prefix = $statement->{settings} // '';

	foreach my $side (@{ $self->{sides} })
	{
		my $level = _level_on($side, $session->{level});
		my $sql = $statement->{control} // $self->_sql_on($side, $session, $statement);

		$sql = $sql eq 'begin' ? "begin isolation level $level" : "$prefix$sql";
		$sql = "set transaction isolation level $level; $sql" if $session->{status} eq 'I' && !$statement->{control};
		$self->_note("$session->{number}: $sql") if $side != $self->{twin};
		$side->{sessions}->start($session->{number}, $sql);
	}
	$session->{snapshot} //= $self->{committed} if !$statement->{control} && $session->{level} ne 'read committed';
	$session->{may_hold}{$_} = 1 foreach $statement->{locks} ? @{ $statement->{keys} } : ();
	$session->{statement} = $statement;
	return;
}

# An outcome in words that are the same on both sides.
sub _describe
{
	my ($self, $side, $session, $outcome) = @_;
	my $statement = $session->{statement};

	return "waits for @{ $outcome->{blockers} }" if $outcome->{blockers};
	return "error $outcome->{error}, status " . ($outcome->{status} // 'closed') if $outcome->{error};
	my @rows = @{ $outcome->{rows} };

	if (my $key = $statement->{pushes})
	{
		$side->{ids}{$key} = $rows[0][0];
		$side->{keys}{ $rows[0][0] } = $key;
	}
	@rows = map { [ $side->{keys}{ $_->[0] // '' }, @$_[ 1 .. $#$_ ] ] } @rows if $statement->{gives_ids};
	@rows = map { $self->_as_present($session, $statement, $_) } @rows if $side->{real};
	return join ' ', $statement->{twin} ? 'rows' : $outcome->{tag}, _text(@rows) || (), "status $outcome->{status}";
}

sub _reset
{
	my ($session) = @_;

	%$session = (number => $session->{number}, status => 'I', savepoints => 0, may_hold => {}, got => {}, pushed => {});
	return;
}

# Notes what has become of a session's statement.
sub _advance
{
	my ($self, $session, $outcome) = @_;
	my $statement = $session->{statement};
	my @features = @{ $statement->{features} };

	if ($outcome->{blockers})
	{
		$session->{blocker} = $outcome->{blockers}[0];
		$self->_meet("wait at $session->{level}", map { "$_ that waits" } @features) unless $statement->{waited}++;
		return;
	}
	$self->_meet(@features, $outcome->{error} ? ($outcome->{error}, "$outcome->{error} at $session->{level}") : ());
	$self->_meet($outcome->{error} ? "$outcome->{error} after a wait" : 'success after a wait') if $statement->{waited};
	$session->{pushed}{ $statement->{pushes} } = 1 if $statement->{pushes} && !$outcome->{error};
	$session->{got}{$_} = 1 foreach $statement->{locks} && ($outcome->{tag} // '') =~ / [1-9]/ ? @{ $statement->{keys} } : ();
	@$session{qw(status statement)} = ($outcome->{status}, undef);
	_reset($session) if $session->{status} eq 'I';
	return;
}

# Lets both sides come to rest, and compares them. If the sessions race, it does not matter which has which outcome.
sub _settle
{
	my ($self, $racing) = @_;
	my @outcomes = map { $_->{sessions}->settle } @{ $self->{sides} };
	my @running = $self->_waiters;
	my ($ours, $twins) = map {
		my ($side, $outcomes) = ($self->{sides}[$_], $outcomes[$_]);
		my @texts = map { $self->_describe($side, $_, $outcomes->{ $_->{number} }) } @running;

		join '; ', $racing ? sort map { s/^waits.*/waits/r } @texts : map { "$running[$_]{number}: $texts[$_]" } 0 .. $#running;
	} 0, 1;

	$self->_note("   -- $ours" . join '', map { $_->{error} ? ' [' . ($_->{message} // '') . ']' : () } @{ $outcomes[0] }{ sort keys %{ $outcomes[0] } });
	_agree('the outcomes differ', $ours, $twins);
	$self->_advance($_, $outcomes[1]{ $_->{number} }) foreach @running;
	return $self->_compare_contents;
}

sub _compare_contents
{
	my ($self) = @_;
	my @rows = $self->_ask($self->{twin}, 'select ROW(m), m.xmin, m.TIME from TABLE m');

	_agree('the committed messages differ', _text($self->_ask($self->{ours}, 'select ROW(m) from TABLE m where SCOPE(m)')),
		_text(map { [ @$_[ 0, 1 ] ] } @rows));
	$self->{committed} = { map { $_->[0] => { day => $_->[1], version => $_->[2], time => $_->[3] } } @rows };
	return;
}

sub _run
{
	my ($self, $session, $statement, $racing) = @_;

	$self->_start($session, ref $statement ? $statement : { control => $statement, features => [$statement] });
	return $self->_settle($racing);
}

# ------------------------------------------------------------------------------------------------
# Steps
# ------------------------------------------------------------------------------------------------

sub _random { return $_[0]{generator}->random($_[1]); }

sub _pick
{
	my ($self, @choices) = @_;

	return $self->{generator}->pick(@choices);
}

# The messages that some session can see.
sub _known_keys
{
	my ($self) = @_;
	my @keys = sort { $a <=> $b } uniq map { keys %{ $_ // {} } } $self->{committed}, map { @$_{qw(snapshot pushed)} } @{ $self->{sessions} };

	return @keys;
}

# A few keys. Those of other transactions are preferred, and most of all those of a waiter, which can close a deadlock.
sub _draw_keys
{
	my ($self, $session) = @_;
	my @known = $self->_known_keys;
	my %known = map { $_ => 1 } @known;
	my @taken = grep { $known{$_} } map { sort keys %{ $_->{got} } } grep { $_ != $session } @{ $self->{sessions} };
	my @of_waiters = grep { $known{$_} } map { sort keys %{ $_->{got} } } grep { $_->{blocker} == $session->{number} } $self->_waiters;

	return $self->_pick(@of_waiters) if @of_waiters && $self->_random(5);
	return uniq map { $self->_pick(@taken && !$self->_random(%{ $session->{got} } ? 2 : 8) ? @taken : @known) } 1 .. $self->_pick(1, 1, 1, 2, 2, 3, 4);
}

sub _draw_push
{
	my ($self, $session, %how) = @_;

	# At SERIALIZABLE the table of orders is only read, lest its own predicate locks end a transaction.
	return $self->{generator}->push_of(++$self->{last_key}, order => $session->{level} ne 'serializable' && $self->_random(4),
		partition => $self->_pick('', '', 'ada', 'bob'), time => $self->_pick(undef, undef, undef, 'day(1)', 'day(2)'), %how);
}

sub _draw_statement
{
	my ($self, $session) = @_;
	my @leased = grep { $self->{leases}{$_} && $self->{leases}{$_}{id} } $self->_known_keys;
	my @locked = grep { $self->_holders($session, $_) } @leased;

	return $self->_draw_push($session) if $self->_random(keys(%{ $self->{committed} }) < 6 ? 2 : 12) == 0 || !$self->_known_keys;

	# An ack locks nothing, so it is a DELETE only if it commits at once.
	if (@leased && $session->{status} eq 'I' && !$self->_random(@locked ? 2 : 8))
	{
		my $key = $self->_pick(@locked ? @locked : @leased);

		return $self->{generator}->ack_of($key, @{ $self->{leases}{$key} }{qw(id time)});
	}
	return $self->_random(12) ? $self->{generator}->draw([ $self->_draw_keys($session) ]) : $self->{generator}->draw([ $self->_known_keys ], 'all');
}

# A statement that should lock this message, and wait for it.
sub _draw_locker
{
	my ($self, $key) = @_;
	my $statement;

	do { $statement = $self->{generator}->draw([$key]) } while !$statement->{locks} || any { $statement->{$_} } qw(never_waits by_time refused);
	return $statement;
}

sub _run_drawn
{
	my ($self, $session, $key) = @_;
	my $statement;

	do { $statement = $key ? $self->_draw_locker($key) : $self->_draw_statement($session) }
	  while $self->_may_differ($session, $statement) || $self->_is_left_to_chance($session, $statement);

	# With lock_timeout it does not look for a deadlock, because the two timers would race.
	my %settings = ($self->_random(10) ? () : (lock_timeout => '5ms', deadlock_timeout => '1h'),
		map { $self->_random(6) ? () : ("enable_$_" => 'off') } qw(hashjoin nestloop material));
	my $before = $session->{settings} // {};

	$statement->{settings} = join '', (map { $settings{$_} ? () : "set local $_ to default; " } sort keys %$before),
	  map { "set local $_ = '$settings{$_}'; " } sort keys %settings;

	# A rollback to a savepoint can bring back any setting that the transaction has made.
	$session->{settings} = { %$before, %settings };
	return $self->_run($session, $statement);
}

sub _control
{
	my ($self, $session, $command) = @_;

	$session->{savepoints} += { 'savepoint s' => 1, 'release s' => -1 }->{$command} // 0;
	my $waiters = $self->_waiters;

	$self->_run($session, $command);
	$self->_meet("$command that ends a wait") if $self->_waiters < $waiters;
	return;
}

sub _interrupt
{
	my ($self, $session, $how) = @_;

	$self->_note("$session->{number}: -- $how");
	$_->{sessions}->$how($session->{number}) foreach @{ $self->{sides} };
	_reset($session) if $how eq 'terminate';
	my $waiters = $self->_waiters;

	$self->_settle;
	$self->_meet($how, $self->_waiters < $waiters ? "$how that ends a wait" : ());
	return;
}

# Whether a pop could take a message, if nobody has locked it. The twin has no time for one that is dead or waits for a retry.
sub _is_due
{
	my ($self, $key) = @_;
	my ($row, $lease) = ($self->{committed}{$key}, $self->{leases}{$key});

	return $row && $row->{day} == 0 && defined $row->{time} && !($lease && $lease->{time} eq $row->{time});
}

# A consumer must get exactly the messages that are due and neither leased nor locked. A message falls due a moment after its COMMIT.
sub _pop
{
	my ($self) = @_;

	return if $self->{control} || $self->{in_order} || any { _has_open_order($_->{statement}) } $self->_waiters;
	my @due = grep { $self->_is_due($_) } keys %{ $self->{committed} };
	my %free = map { $_->[0] => 1 } $self->_ask($self->{twin}, 'select KEY(m) from TABLE m for update skip locked');
	my @right = sort grep { $free{$_} } @due;
	my %awaited = map { $_ => 1 } map { @{ $_->{statement}{keys} } } grep { $_->{snapshot} } $self->_waiters;
	my @got;

	# A waiting statement has read its messages, so a pop would give it 40001. The twin does not follow pops.
	return if any { $awaited{$_} } @right;
	$self->_note("-- a consumer pops, and should get: @right");
	$self->{node}->wait_until(
		sub {
			while (my @rows = $self->_ask($self->{ours}, $self->{generator}->pop_all)) { push @got, @rows; }
			@got >= @right;
		},
		"the messages @right");
	_agree('a consumer gets other messages', join(' ', sort map { $_->[0] } @got), "@right");
	$self->_keep_leases(@got);
	$self->_meet(@right < @due ? 'pop beside a lock' : ());
	return $self->_compare_contents;
}

# A pop does not wait for the disk or the standby. A later push does.
sub _keep_leases
{
	my ($self, @rows) = @_;

	$self->{leases}{ $_->[0] } = { id => $_->[1], time => $self->{committed}{ $_->[0] }{time} } foreach @rows;
	$self->_ask($self->{ours}, q{select queue_push('pulse', '1')}) if @rows;
	return;
}

# A step of a session for which another waits.
sub _step_of_blocker
{
	my ($self, $session, $waiter) = @_;
	my $chance = $self->_random(100);

	return $self->_interrupt($self->_pick($session, $session, $waiter), 'terminate') if $chance < 8;
	return $self->_interrupt($waiter, 'cancel') if $chance < 12;
	return $self->_pop if $chance < 17;
	return $self->_run_drawn($session) if $chance < (%{ $waiter->{got} } ? 70 : 25);
	return $self->_control($session, $self->_pick(('commit') x 4, 'rollback', $session->{savepoints} ? (('rollback to s') x 3, 'release s') : ()));
}

sub step
{
	my ($self) = @_;
	my $session = $self->_pick(grep { !$_->{statement} } @{ $self->{sessions} });
	my ($waiter) = grep { $_->{blocker} == $session->{number} } $self->_waiters;

	return $self->_control($session, $session->{savepoints} ? 'rollback to s' : 'rollback') if $session->{status} eq 'E';
	return $self->_step_of_blocker($session, $waiter) if $waiter;
	return $self->_pop unless $self->_random(50);
	if ($session->{status} eq 'I')
	{
		$session->{level} = $self->_pick(($self->{level}) x 6, $self->{level} eq 'read committed' ? () : @levels);
		return $self->_random(3) ? $self->_control($session, 'begin') : $self->_run_drawn($session);
	}
	return $self->_control($session, 'savepoint s') if $session->{savepoints} < 2 && !$self->_random(5);
	return $self->_run_drawn($session) if !%{ $session->{got} } || $self->_random(4);
	return $self->_control($session, $self->_pick(('commit') x 5, 'rollback', $session->{savepoints} ? ('rollback to s', 'release s') : ()));
}

# Takes steps until a session waits, so that there is something to break off.
sub step_until_wait
{
	my ($self) = @_;

	$self->step until $self->_waiters;
	return;
}

# ------------------------------------------------------------------------------------------------
# Beginning and end
# ------------------------------------------------------------------------------------------------

sub new
{
	my ($class, %params) = @_;
	my $self = bless { %params, generator => QlogStatements->new($params{kind}, $params{seed}), history => [], committed => {}, leases => {},
		sessions => [ map { { number => $_ } } @numbers ] }, $class;

	$self->{sides} = [ map { $self->{generator}->side($params{queue}, $_) } $params{control} ? 'control' : 'queue', 'twin' ];
	@$self{qw(ours twin)} = @{ $self->{sides} };
	return $self;
}

sub _connect
{
	my ($self, $node) = @_;

	$self->disconnect;
	$self->{node} = $node;
	$_->{sessions} = QlogSessions->new($node, scalar @numbers) foreach @{ $self->{sides} };
	_reset($_) foreach @{ $self->{sessions} };
	return;
}

sub disconnect
{
	my ($self) = @_;

	$_->{sessions} && $_->{sessions}->disconnect foreach @{ $self->{sides} };
	return;
}

sub _push_one
{
	my ($self, %how) = @_;
	my $session = $self->{sessions}[0];

	$session->{level} = 'read committed';
	$self->_run($session, $self->_draw_push($session, %how));
	return $self->{last_key};
}

# Two or three sessions lock a message each, and then ask for their neighbour's. Chance alone brings few deadlocks.
sub _form_circle
{
	my ($self) = @_;
	my @circle = @{ $self->{sessions} }[ 0 .. $self->_pick(1, 1, 2) ];
	my @known = $self->_known_keys;
	my @keys = map { splice @known, $self->_random(scalar @known), 1 } @circle;

	foreach my $session (@circle)
	{
		$session->{level} = $self->{level};
		$self->_control($session, $_) foreach 'begin', $self->_pick([], ['savepoint s'])->@*;
		$self->_run_drawn($session, $keys[ $session->{number} ]);
		$self->_control($session, 'savepoint s') unless $self->_random(3);
	}
	$self->_run_drawn($_, $keys[ ($_->{number} + 1) % @circle ]) foreach @circle;
	return;
}

# Creates both sides, with messages in every state. The order of ordered partitions has no twin, so nobody pops from them later.
sub begin
{
	my ($self, $node) = @_;
	my $pgmq = $self->{kind} eq 'pgmq';

	$self->_connect($node);
	$self->{in_order} = !$pgmq && !$self->_random(3);
	$self->_ask($self->{ours}, $pgmq ? 'select pgmq.create(QUEUE)'
		: "select queue_create(QUEUE); select queue_set(QUEUE, 'retry_limit', '-1'), queue_set(QUEUE, 'retry_delay', '0'), queue_set(QUEUE, 'partition_concurrency', '" . ($self->{in_order} ? 0 : 1000) . "')");
	$self->_ask($_, $_->{create}) foreach @{ $self->{sides} };
	foreach my $state ($self->{control} ? () : $pgmq ? qw(leased leased) : qw(dead dead retrying leased leased))
	{
		my $key = $self->_push_one(time => undef, $state eq 'retrying' ? (partition => 'eve') : $state eq 'leased' ? (partition => '') : ());
		my ($row) = $self->_ask($self->{ours}, $self->{generator}->pop_all);

		$self->_note("-- $key is $state");
		$self->_keep_leases($row), next if $state eq 'leased';
		$self->_ask($self->{ours}, $state eq 'dead' ? "select queue_reject($row->[1])" : "select queue_nack($row->[1], retry_after => '1 day')");
		$self->_ask($self->{twin}, "update TABLE m set TIME = null where KEY(m) = $key");
	}
	$self->_push_one foreach 1 .. 6;
	return $self->_form_circle;
}

# Goes on after a crash or a promotion, which has ended all sessions.
sub resume
{
	my ($self, $node, $event) = @_;

	$self->_note("-- $event");
	$self->_meet($event);
	$self->_connect($node);
	return $self->_compare_contents;
}

# Three sessions wait for one message, with one statement. Their order is open, but not the set of their outcomes.
sub _race
{
	my ($self) = @_;
	my ($holder, @racers) = @{ $self->{sessions} };
	my %one = (keys => [ $self->_push_one ], naming => '@.ID = ONE_ID', locks => 1, features => ['race']);
	my @changes = ('update TABLE m set TIME = day(day_of(m.TIME) + 1) where MATCH(m) returning ROW(m)', 'delete from TABLE m where MATCH(m) returning KEY(m)');
	my $change = $self->_pick(@changes);

	$_->{level} = $self->{level} foreach @{ $self->{sessions} };
	$self->_run($holder, 'begin');
	$self->_run($holder, { %one, sql => $self->_pick(@changes, 'select ROW(m) from TABLE m where MATCH(m) for update') });
	$self->_run($_, { %one, sql => $change }, 'racing') foreach @racers;
	return $self->_run($holder, $self->_pick('commit', 'rollback'), 'racing');
}

sub finish
{
	my ($self) = @_;

	while (my ($session) = grep { $_->{status} ne 'I' && !$_->{statement} } @{ $self->{sessions} })
	{
		$self->_control($session, 'commit');
	}
	$self->_race;
	$self->_pop;
	return _agree('the rows that were written beside the messages differ', map { _text($self->_ask($_, $_->{done})) } @{ $self->{sides} });
}

1;
