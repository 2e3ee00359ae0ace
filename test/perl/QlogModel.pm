# What a queue must do, kept beside the server by a test that runs one statement after the other: every committed message
# in its partition, and for each consumer group whether it is ready, leased, done, dying or dead, and how often it was delivered.
#
#   my $model = QlogModel->new(groups => ['', 'g'], partitions => ['', 'a', 'b'], limit => 3);
#   $model->commit_push($n, $partition)            a message is visible
#   my $why = $model->deliver($lease, $group, $batch, $partition, \@rows, $per_partition, $who)      '' or what is wrong with it
#   $model->finish($lease, $as, @ns), ->give_back($lease, $how, $together, @ns), ->release($lease, $how, $together) ...
#
# A row of a delivery is [n, partition, attempt]. limit: retries before a message dies, -1 = none. How messages come back:
# 'counts' as a failure of theirs, or 'spares' them, which it does so often only.
#
# An expired message is never delivered. A pop drops it unseen, so it stays 'ready' here until a delivery proves that it is gone.
#
# A lock has a key, and belongs to a session:
#
#   "message N"        the message, for all groups. It is 'dying' instead of 'dead' for as long as this lasts.
#   "deleted N"        the same, and the session's own pops pass over it too
#   "letter N GROUP"   the group's dead letters of the message
#   "letters GROUP"    shared by those who have asked for such a letter; it holds up a queue_purge_dead without ids
#   "messages"         shared by those who have locked any message; it holds a seek up
#   "partition P"      shared by those who have locked a message in P; it holds a purge up
#   "queue"            shared by them and by pushes that replace; it holds a drop up

package QlogModel;

use strict;
use warnings;

use List::Util qw(min);

use constant SPARED_MAX => 16;

sub new
{
	my ($class, %params) = @_;

	return bless {
		groups => [ @{ $params{groups} } ], partitions => $params{partitions}, limit => $params{limit},
		order => { map { $_ => [] } @{ $params{partitions} } },    # partition => message numbers
		partition => {},                                           # n => partition
		state => { map { $_ => {} } @{ $params{groups} } },        # group => n => ready | leased | done | dead
		attempts => { map { $_ => {} } @{ $params{groups} } },
		spared => { map { $_ => {} } @{ $params{groups} } },       # group => n => how often it was not charged
		alone => { map { $_ => {} } @{ $params{groups} } },        # group => n => 1: handed out by itself
		concurrency => 0,                                          # the option partition_concurrency
		leases => {},                                              # id => { group, ns => [ ... ] }
		withdrawn => {},                                           # n => 1: replaced while it was leased
		purged => {},                                              # n => 1: not to be had by a seek or a new group
		expired => {},                                             # n => 1: its time to live is over
		delayed => {},                                             # n => partition: rescheduled before any delivery
		deaths => { map { $_ => [] } @{ $params{groups} } },       # group => [ n, ... ], one for each dead letter
		locks => {},                                               # key => session => 1
		passed => {},                                              # n => group => 1: a pop may have met its present lock
		offered => {},                                             # group => n => 1: a pop may have made it a retry, to pass a lock
	}, $class;
}

sub commit_push
{
	my ($self, $n, $partition) = @_;

	push @{ $self->{order}{$partition} }, $n;
	$self->{partition}{$n} = $partition;
	$self->{placed}{$n} = ++$self->{nplaced};
	foreach my $group (@{ $self->{groups} })
	{
		$self->{state}{$group}{$n} = 'ready';
		$self->{$_}{$group}{$n} = 0 foreach qw(attempts spared alone);
	}
	return;
}

# Returns false if the session has this lock already.
sub take_lock
{
	my ($self, $who, $key) = @_;

	return !$self->{locks}{$key}{$who}++;
}

sub free_lock
{
	my ($self, $who, $key) = @_;

	delete $self->{locks}{$key}{$who};
	delete $self->{locks}{$key} unless %{ $self->{locks}{$key} };
	my ($n) = $key =~ /^message (\d+)/ or return;

	delete $self->{passed}{$n};
	$self->_die($_, $n) foreach grep { ($self->{state}{$_}{$n} // '') eq 'dying' } @{ $self->{groups} };
	return;
}

# Does another session have one of these locks?
sub locked
{
	my ($self, $who, @keys) = @_;

	return scalar grep { $_ ne $who } map { keys %{ $self->{locks}{$_} // {} } } @keys;
}

# The shared locks that come with these locks on messages and dead letters.
sub scopes_of
{
	my ($self, @keys) = @_;

	return map { ('messages', /^message (\d+)/ && !exists $self->{delayed}{$1} ? "partition $self->{partition}{$1}" : ()) } @keys;
}

# The keys of all that is left of a message.
sub keys_of
{
	my ($self, $n) = @_;

	return ($self->holders($n) ? "message $n" : (), map { "letter $n $_" } $self->letters($n));
}

sub _die
{
	my ($self, $group, $n) = @_;

	$self->{died} = 1;
	$self->{state}{$group}{$n} = $self->{locks}{"message $n"} ? 'dying' : 'dead';
	push @{ $self->{deaths}{$group} }, $n unless $self->{locks}{"message $n"};
	return;
}

sub _ordered
{
	my ($self, $partition) = @_;

	return $partition ne '' && !$self->{concurrency};
}

# How many messages of a partition a pop may take, if it asks for this many at most.
sub _quota
{
	my ($self, $group, $partition, $most) = @_;

	return $most if $partition eq '' || !$self->{concurrency};
	return min($most, $self->{concurrency} - grep { $self->{state}{$group}{$_} eq 'leased' } @{ $self->{order}{$partition} });
}

# Sorts messages of a lease by partition and position.
sub _by_position
{
	my ($self, @ns) = @_;
	my %wanted = map { $_ => 1 } @ns;

	return grep { $wanted{$_} } map { @{ $self->{order}{$_} } } @{ $self->{partitions} };
}

# The locked messages that a pop of this session must not take. What it has locked itself it may take, and must do so unless
# an earlier pop has put that out of the way.
sub _barred
{
	my ($self, $who, $group, $rows) = @_;
	my %taken = map { $_->[0] => 1 } @$rows;

	return grep { $self->locked($who, "message $_") || $self->{locks}{"deleted $_"} || $self->{passed}{$_}{$group} && !$taken{$_} }
	  map { /^message (\d+)/ } keys %{ $self->{locks} };
}

# A pop has looked at these partitions. In an unordered one it gets past a lock by making retries of all messages up to there.
sub _note_passing
{
	my ($self, $group, $barred, @partitions) = @_;

	foreach my $partition (@partitions)
	{
		my $behind = 0;

		foreach my $n (reverse @{ $self->{order}{$partition} })
		{
			my $ready = $self->{state}{$group}{$n} eq 'ready';

			$self->{passed}{$n}{$group} = $behind = 1 if $ready && $barred->{$n};
			$self->{offered}{$group}{$n} = 1 if $ready && !$self->_ordered($partition) && ($behind || $self->{locks}{"message $n"} && %$barred);
		}
	}
	return;
}

# Does the group keep the message among its retries, or may it?
sub may_retry
{
	my ($self, $group, $n) = @_;

	return $self->{attempted}{$group}{$n} || $self->{offered}{$group}{$n};
}

# Numbers of a partition that a pop of the group can reach now, in order, expired ones included.
sub deliverable
{
	my ($self, $group, $partition, $barred) = @_;
	my $state = $self->{state}{$group};
	my @open = grep { $state->{$_} ne 'done' && $state->{$_} ne 'dead' } @{ $self->{order}{$partition} };
	my $stopped = 0;

	return () if $self->_quota($group, $partition, 1) < 1;
	return grep { $state->{$_} eq 'ready' && !$barred->{$_} } @open unless $self->_ordered($partition);
	return () if grep { $state->{$_} eq 'leased' } @open;
	return grep { !($stopped ||= $barred->{$_} || $state->{$_} eq 'dying') } @open;
}

# The time to live of these messages is over. A consumer that holds one may still answer it.
sub expire
{
	my ($self, @ns) = @_;

	$self->{expired}{$_} = 1 foreach @ns;
	return;
}

sub is_leased
{
	my ($self, $n) = @_;

	return scalar grep { ($_->{$n} // '') eq 'leased' } values %{ $self->{state} };
}

# The groups that have not finished a message.
sub holders
{
	my ($self, $n) = @_;

	return grep { exists $self->{delayed}{$n} || ($self->{state}{$_}{$n} // '') =~ /ready|leased|dying/ } @{ $self->{groups} };
}

# The group of each of its dead letters.
sub letters
{
	my ($self, $n) = @_;

	return map { my $group = $_; map { $group } grep { $_ == $n } @{ $self->{deaths}{$group} } } @{ $self->{groups} };
}

# Removes the dead letters of the message that are locked by this session.
sub purge_letters
{
	my ($self, $who, $n) = @_;

	foreach my $group (grep { ($self->{locks}{"letter $n $_"} // {})->{$who} } @{ $self->{groups} })
	{
		@{ $self->{deaths}{$group} } = grep { $_ != $n } @{ $self->{deaths}{$group} };
	}
	return;
}

# The message leaves its leases, and these deliveries do not count. Where it was dying, it gets one more.
# If it is about to be deleted, nothing can overtake it, so its followers stay.
sub reschedule
{
	my ($self, $n, $is_deleted) = @_;

	foreach my $lease (grep { $self->holds($_, $n) } keys %{ $self->{leases} })
	{
		my @ns = ($n, $is_deleted ? () : $self->_followers_in($lease, $n));

		$self->{leases}{$lease}{has_lost} = 1;
		my $group = $self->_take_out($lease, @ns);

		foreach my $each (@ns)
		{
			$self->{state}{$group}{$each} = $self->{withdrawn}{$each} ? 'done' : 'ready';
			$self->{attempts}{$group}{$each}--;
		}
	}
	foreach my $group (grep { ($self->{state}{$_}{$n} // '') eq 'dying' } @{ $self->{groups} })
	{
		$self->{state}{$group}{$n} = 'ready';
		$self->{attempts}{$group}{$n} = $self->{limit};
	}
	$self->commit_push($n, delete $self->{delayed}{$n}) if exists $self->{delayed}{$n};
	return;
}

# The messages that leave their leases together with a rescheduled one, which they must not overtake.
sub followers
{
	my ($self, $n) = @_;

	return map { $self->_followers_in($_, $n) } grep { $self->holds($_, $n) } keys %{ $self->{leases} };
}

sub _followers_in
{
	my ($self, $lease, $n) = @_;
	my $partition = $self->{partition}{$n};
	my $states = $self->{state}{ $self->{leases}{$lease}{group} };
	my @followers;

	return () unless $self->_ordered($partition);
	foreach my $later (grep { $self->{placed}{$_} > $self->{placed}{$n} } @{ $self->{order}{$partition} })
	{
		# Finished and expired messages leave gaps. Any other one that the lease lacks ends its run.
		if ($self->holds($lease, $later)) { push @followers, $later }
		elsif (($states->{$later} // '') =~ /ready|leased|dying/ && !$self->{expired}{$later}) { last }
	}
	return @followers;
}

# It leaves its partition, for good or until it is rescheduled.
sub remove
{
	my ($self, $n, $delays) = @_;

	$self->reschedule($n, !$delays);
	my $partition = delete $self->{partition}{$n};

	delete $_->{$n} foreach values %{ $self->{state} };
	$self->{order}{$partition} = [ grep { $_ != $n } @{ $self->{order}{$partition} } ];
	$self->{delayed}{$n} = $partition if $delays;
	$self->{placed}{$n} = ++$self->{nplaced};
	return;
}

# With dedup_until = done: the unfinished message with this dedup id that has got its place last, or undef.
sub twin
{
	my ($self, $partition, $id) = @_;
	my @unfinished = grep { !$self->{withdrawn}{$_} && $self->holders($_) } @{ $self->{with_id}{"$partition $id"} // [] };

	return (sort { $self->{placed}{$b} <=> $self->{placed}{$a} } @unfinished)[0];
}

# Those who hold the message may finish it, but nobody gets it again.
sub withdraw
{
	my ($self, $n) = @_;

	$_->{$n} = 'done' foreach grep { ($_->{$n} // '') =~ /ready|dying/ } values %{ $self->{state} };
	$self->{purged}{$n} = $self->{withdrawn}{$n} = 1;
	return;
}

# A message with a dedup id is visible, and its twin is gone, or withdrawn if somebody holds it. Returns whether it has replaced one.
# answered: group => n => 1 for what the same transaction finishes.
sub commit_unique
{
	my ($self, $n, $partition, $id, $answered) = @_;
	my $twin = $self->twin($partition, $id);
	my $replaces = defined $twin && !grep { ($self->{state}{$_}{$twin} // '') eq 'leased' } @{ $self->{groups} };

	$self->remove($twin) if $replaces;
	$self->withdraw($twin) if defined $twin && !$replaces && grep { !$answered->{$_}{$twin} } $self->holders($twin);
	$self->commit_push($n, $partition);
	push @{ $self->{with_id}{"$partition $id"} }, $n;
	return $replaces ? 1 : 0;
}

# A pop has dropped the expired messages in front of one that it delivers for the first time, and all of them if it found nothing.
sub _drop_expired
{
	my ($self, $group, $rows, $reachable) = @_;
	my %first_time = map { $_->[0] => !$self->may_retry($group, $_->[0]) } @$rows;

	foreach my $ns (values %$reachable)
	{
		my $passed = !@$rows;

		foreach my $n (reverse @$ns)
		{
			$passed ||= $first_time{$n};
			$self->{state}{$group}{$n} = 'done' if $passed && $self->{expired}{$n};
		}
	}
	return;
}

# The parts of a delivery: [partition, [numbers]], as the pop went through the partitions.
sub _parts
{
	my ($rows) = @_;
	my @parts;

	foreach my $row (@$rows)
	{
		push @parts, [ $row->[1], [] ] unless @parts && $parts[-1][0] eq $row->[1];
		push @{ $parts[-1][1] }, $row->[0];
	}
	return @parts;
}

# Where a pop that goes on in this partition, of which these numbers are left, meets one that is handed out alone before it
# takes anything: 1 = must, 0 = cannot. In an unordered partition those that were delivered before come first, in an order of their own: undef = may.
sub _meets_alone
{
	my ($self, $group, $partition, @left) = @_;
	my $alone = $self->{alone}{$group};

	return $alone->{ $left[0] } ? 1 : 0 if $self->_ordered($partition);
	return 0 unless grep { $alone->{$_} } @left;
	return grep({ !$alone->{$_} && $self->may_retry($group, $_) } @left) ? undef : 1;
}

# Does an unordered partition end in a locked message that was never delivered? Nothing lies behind it to be passed to, so a pop
# that has taken those before it ends there.
sub _ends_in_lock
{
	my ($self, $group, $partition, $barred) = @_;
	my ($last) = grep { $self->{state}{$group}{$_} eq 'ready' } reverse @{ $self->{order}{$partition} };

	return !$self->_ordered($partition) && defined $last && $barred->{$last} && !$self->{attempted}{$group}{$last};
}

# Did a pop rightly end before its batch was full?	It did when nothing was left, at such a lock, or when what comes next is
# handed out alone.
sub _ends_rightly
{
	my ($self, $group, $left, $barred, @parts) = @_;
	my $last = @parts ? $parts[-1][0] : undef;
	my @others;

	foreach my $part (@parts[ 0 .. $#parts - 1 ])
	{
		return "partition '$part->[0]' was left though " . scalar(@{ $left->{ $part->[0] } }) . ' more could be had'
		  if @{ $left->{ $part->[0] } };
	}
	if (@{ $left->{$last} })
	{
		my $meets = $self->_meets_alone($group, $last, @{ $left->{$last} });

		return !defined $meets || $meets ? '' : "more could be had of partition '$last'";
	}
	return '' if $self->_ends_in_lock($group, $last, $barred);
	@others = grep { @{ $left->{$_} } } sort keys %$left;
	return '' unless @others;
	return '' if grep { my $meets = $self->_meets_alone($group, $_, @{ $left->{$_} }); !defined $meets || $meets } @others;
	return "more could be had of '" . join("', '", @others) . "'";
}

# Takes a delivery over; returns '' or what is wrong with it. partition undef: it may come from any, and from several. What has
# failed together with others comes alone: a pop ends before it, or returns nothing else.
sub deliver
{
	my ($self, $lease, $group, $batch, $partition, $rows, $per_partition, $who) = @_;
	my ($state, $attempts, $alone) = map { $self->{$_}{$group} } qw(state attempts alone);
	my %barred = map { $_ => 1 } $self->_barred($who, $group, $rows);
	my %reachable = map { $_ => [ $self->deliverable($group, $_, \%barred) ] } defined $partition ? $partition : @{ $self->{partitions} };
	my %may = map { $_ => [ grep { !$self->{expired}{$_} } @{ $reachable{$_} } ] } keys %reachable;
	my @expired = grep { $self->{expired}{$_} } map { @$_ } values %reachable;
	my %quota = map { $_ => $self->_quota($group, $_, $per_partition // $batch) } keys %reachable;
	my @parts = _parts($rows);
	my $there = 0;
	my %seen;

	$there += @$_ foreach values %may;
	return 'delivered ' . scalar(@$rows) . " messages of $there, at most $batch" if @$rows > $batch || @$rows > $there;
	return "delivered nothing of $there" if $there && !@$rows;
	foreach my $row (@$rows)
	{
		my ($n, $p, $attempt) = @$row;

		return "message $n was delivered after its time to live" if $self->{expired}{$n};
		return "message $n was delivered while it was locked" if $barred{$n};
		return "message $n delivered from '$p'" unless $may{$p} && ($self->{partition}{$n} // 'a purge') eq $p;
		return "message $n of '$p' is " . ($state->{$n} // 'unknown') . ' and was delivered'
		  unless grep { $_ == $n } @{ $may{$p} };
		return "message $n of '$p' delivered where $may{$p}[0] comes next" if $self->_ordered($p) && $n != $may{$p}[0];
		return "attempt $attempt of message $n instead of " . ($attempts->{$n} + 1) if $attempt != $attempts->{$n} + 1;
		return "message $n of '$p' is to be handed out alone and came with " . $#$rows . ' others' if $alone->{$n} && @$rows > 1;
		return "message $n is one too many of '$p'" if --$quota{$p} < 0;
		$may{$p} = [ grep { $_ != $n } @{ $may{$p} } ];
	}
	foreach my $part (@parts)
	{
		return "two parts of partition '$part->[0]'" if $seen{ $part->[0] }++;
	}

	# Expired messages may have taken places in the batch, or ended it. If they have not, one that comes alone may have.
	my @open = grep { $quota{$_} > 0 && @{ $may{$_} } } keys %may;
	$quota{ $self->{partition}{$_} }-- foreach @expired;
	my $ended = grep { $quota{$_} <= 0 && ($self->_meets_alone($group, $_, @{ $may{$_} }) // 1) } @open;
	$may{$_} = [] foreach grep { $quota{$_} <= 0 } keys %may;
	if (@$rows && !$ended && @$rows + @expired < $batch && !grep { $alone->{$_} } $rows->[0][0], @expired)
	{
		my $why = $self->_ends_rightly($group, \%may, \%barred, @parts);

		return 'delivered ' . scalar(@$rows) . " messages of $batch: $why" if $why;
	}
	$self->_note_passing($group, \%barred, keys %reachable);
	$self->_drop_expired($group, $rows, \%reachable);
	foreach my $row (@$rows)
	{
		$state->{ $row->[0] } = 'leased';
		$attempts->{ $row->[0] } = $row->[2];
		$self->{attempted}{$group}{ $row->[0] } = 1;
	}
	$self->{leases}{$lease} = { number => ++$self->{nleases}, group => $group, ns => [ map { $_->[0] } @$rows ] } if @$rows;
	return '';
}

sub holds
{
	my ($self, $lease, @ns) = @_;
	my $l = $self->{leases}{$lease} or return 0;
	my %has = map { $_ => 1 } @{ $l->{ns} };

	return !grep { !$has{$_} } @ns;
}

# Takes messages out of a lease, which ends when it is empty.
sub _take_out
{
	my ($self, $lease, @ns) = @_;
	my %out = map { $_ => 1 } @ns;
	my $l = $self->{leases}{$lease};

	$l->{ns} = [ grep { !$out{$_} } @{ $l->{ns} } ];
	delete $self->{leases}{$lease} unless @{ $l->{ns} };
	return $l->{group};
}

# Acknowledged ('done') or rejected ('dead') for good.
sub finish
{
	my ($self, $lease, $as, @ns) = @_;
	my $group = $self->_take_out($lease, @ns);

	$self->{state}{$group}{$_} = $as foreach @ns;
	push @{ $self->{deaths}{$group} }, @ns if $as eq 'dead';
	return;
}

# A delivery failed: count it against the message, or spare it.
sub _charge
{
	my ($self, $group, $n, $how, $together) = @_;
	my $attempts = $self->{attempts}{$group};

	return unless $how eq 'spares' || $together && $self->_exhausted($group, $n);
	return if $self->{spared}{$group}{$n} >= SPARED_MAX;
	$self->{spared}{$group}{$n}++;
	$attempts->{$n}--;
	return;
}

sub _exhausted
{
	my ($self, $group, $n) = @_;

	return $self->{limit} >= 0 && $self->{attempts}{$group}{$n} > $self->{limit};
}

# Given back: ready again, or dead when that was once too often. In an ordered partition only the lowest one is charged with
# the attempt. Together with others: none dies of it, and each is handed out alone from now on.
sub give_back
{
	my ($self, $lease, $how, $together, @ns) = @_;
	my $group = $self->_take_out($lease, @ns);
	my %lowest;

	foreach my $n ($self->_by_position(@ns))
	{
		my $p = $self->{partition}{$n};
		my $charged = !$self->_ordered($p) || !$lowest{$p}++;

		$self->{alone}{$group}{$n} = 1 if $together;
		if ($charged) { $self->_charge($group, $n, $how, $together) }
		else { $self->{attempts}{$group}{$n}-- }
		if ($self->{withdrawn}{$n}) { $self->{state}{$group}{$n} = 'done' }
		elsif ($charged && $self->_exhausted($group, $n)) { $self->_die($group, $n) }
		else { $self->{state}{$group}{$n} = 'ready' }
	}
	return;
}

# What a nack of these numbers gives back: in an ordered partition everything of the lease behind the lowest one, too.
sub nacked
{
	my ($self, $lease, @ns) = @_;
	my %asked = map { $_ => 1 } @ns;
	my %begun;

	return grep { my $p = $self->{partition}{$_}; $begun{$p} = 1 if $asked{$_}; $asked{$_} || $self->_ordered($p) && $begun{$p} }
	  $self->_by_position(@{ $self->{leases}{$lease}{ns} });
}

# Does it matter to a nack of these messages whether it goes by their delivery or by their positions?
sub order_matters
{
	my ($self, @ns) = @_;

	return grep {
		my $p = $_;
		my @part = grep { $self->{partition}{$_} eq $p } @ns;

		$self->_ordered($p) && "@part" ne join ' ', $self->_by_position(@part)
	} @{ $self->{partitions} };
}

# A nack goes through its messages in the order of their delivery, which is another if the partition was not ordered then.
# A checkpoint does not store that order.
sub nack
{
	my ($self, $lease, @ns) = @_;

	@ns = $self->_by_position(@ns) if $self->{leases}{$lease}{stored};
	foreach my $n (@ns)
	{
		$self->give_back($lease, 'counts', 0, $self->nacked($lease, $n)) if $self->holds($lease, $n);
	}
	return;
}

# How many messages these leases hold.
sub held
{
	my ($self, @leases) = @_;
	my $n = 0;

	$n += @{ $self->{leases}{$_}{ns} } foreach grep { $self->{leases}{$_} } @leases;
	return $n;
}

# A lease ends without an answer, its messages alone or together with others.
sub release
{
	my ($self, $lease, $how, $together) = @_;

	$self->give_back($lease, $how, $together, @{ $self->{leases}{$lease}{ns} }) if $self->{leases}{$lease};
	return;
}

# A group begins again at the start, or stands at the end; its leases end.
sub seek
{
	my ($self, $group, $to_end) = @_;

	delete $self->{leases}{$_} foreach grep { $self->{leases}{$_}{group} eq $group } keys %{ $self->{leases} };
	foreach my $n (keys %{ $self->{partition} })
	{
		$self->{state}{$group}{$n} = $to_end || $self->{purged}{$n} ? 'done' : 'ready';
		$self->{$_}{$group}{$n} = 0 foreach qw(attempts spared alone attempted offered);
	}
	return;
}

# What waits in these partitions is gone for every group; what somebody holds may come back.
sub purge
{
	my ($self, @partitions) = @_;

	foreach my $n (map { @{ $self->{order}{$_} } } @partitions)
	{
		$self->{purged}{$n} = 1;
		foreach my $group (@{ $self->{groups} })
		{
			my $state = $self->{state}{$group};

			$state->{$n} = 'done' if $state->{$n} eq 'ready';
		}
		delete $self->{partition}{$n} unless grep { $self->{state}{$_}{$n} eq 'leased' } @{ $self->{groups} };
	}

	# Messages that cannot come back are forgotten, so that a long run keeps its pace.
	$self->{order}{$_} = [ grep { exists $self->{partition}{$_} } @{ $self->{order}{$_} } ] foreach @partitions;
	return;
}

sub subscribe
{
	my ($self, $group, $oldest) = @_;

	push @{ $self->{groups} }, $group;
	$self->{$_}{$group} = {} foreach qw(state attempts spared alone);
	$self->{deaths}{$group} = [];
	$self->seek($group, !$oldest);
	return;
}

# With its leases and its dead letters.
sub unsubscribe
{
	my ($self, $group) = @_;

	$self->{groups} = [ grep { $_ ne $group } @{ $self->{groups} } ];
	delete $self->{leases}{$_} foreach grep { $self->{leases}{$_}{group} eq $group } keys %{ $self->{leases} };
	delete $self->{$_}{$group} foreach qw(state attempts spared alone attempted offered deaths);
	delete @{ $self->{locks} }{ grep { /^letter(?:s| \d+) \Q$group\E$/ } keys %{ $self->{locks} } };
	return;
}

# Dead letters: "group|n", sorted by group and number. A group that was moved back may have more than one of a message.
sub dead_letters
{
	my ($self) = @_;

	return map { my $g = $_; map { "$g|$_" } sort { $a <=> $b } @{ $self->{deaths}{$g} } } @{ $self->{groups} };
}

1;
