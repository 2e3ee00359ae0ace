# QlogFigureModel: does queue work on a server, and keeps what the manual says must then be true of each queue.
#
# The model follows the reference, not the C. It never asks a view for a value. A pop tells it which messages were
# chosen, and it only checks that they could be delivered. QlogFigureViews turns the model into the rows of the views.
#
# The model cannot know the server's time of an event, so a *time* is a pair: the clock before and after the call.
#
# A *message* is one place in a partition. An *item* is a message that one group has not finished:
#   state     ready (a retry that is due is ready too), leased, retrying or postponed
#   attempts  those that it has lost
#   since     from when it has waited for a consumer
#   tracked   its group has come past it, so a restart may forget `since`
#   may_be_uncounted  such a restart may also have kept its first wait out of the histogram

package QlogFigureModel;

use strict;
use warnings;

use Carp;
use List::Util qw(all max min);
use QlogWire;
use Time::HiRes qw(time usleep);

our $HOUR = 3600;
our $RETRY_LIMIT = 2;
our $PAYLOAD_BYTES = 200;
our $MAX_LEASES = 100;

sub new
{
	my ($class, $node, $started) = @_;
	my $self = bless { node => $node, queues => {}, leases => {} }, $class;

	$self->begin_serving($started);
	return $self;
}

# Runs a statement. Returns the time of the call, and the rows.
sub call
{
	my ($self, $sql, $session) = @_;
	my $before = time;
	my $result = ($session // $self->{session})->query($sql);

	croak "$result->{message}\nin: $sql" if $result->{error};
	$self->{last_call} = $sql;
	return ([ $before, time ], @{ $result->{rows} });
}

sub later { my ($time, $seconds) = @_; return [ map { $_ + $seconds } @$time ]; }

sub sorted { my ($hash) = @_; return @$hash{ sort keys %$hash }; }

# The server was started at this time, and has lost what the manual says that it loses.
sub begin_serving
{
	my ($self, $started) = @_;

	$self->{started} = $started;
	$self->{session} = QlogWire->to($self->{node}, dbname => 'postgres');
	$self->call("set application_name = 'figures'");
	foreach my $lease (values %{ $self->{leases} })
	{
		$lease->{until} = later($started, $HOUR);
		$lease->{holder} = undef;
		$lease->{least_renewals} = 0;
	}
	foreach my $queue (values %{ $self->{queues} })
	{
		@$queue{qw(wakeups waits)} = (0, []);
		$queue->{removal_may_be_forgotten} = 1;
		foreach my $group (values %{ $queue->{groups} })
		{
			@$group{qw(last_poll least_failures)} = ($group->{last_pop}, 0);
			foreach my $item (grep { $_->{tracked} } @{ $group->{items} })
			{
				$item->{since} = [ $item->{since}[0], $started->[1] ];
				$item->{may_be_uncounted} = 1;
			}
		}
	}
	return;
}

# ------------------------------------------------------------------------------------------------
# What the model knows
# ------------------------------------------------------------------------------------------------

sub items_in { my ($group, $partition) = @_; return grep { $_->{message}{partition} eq $partition } @{ $group->{items} }; }

sub in_state { my ($state, @items) = @_; return grep { $_->{state} eq $state } @items; }

# Is it a copy that was redriven to another group alone?
sub is_foreign
{
	my ($group, $item) = @_;

	return defined $item->{message}{only} && $item->{message}{only} ne $group->{name};
}

# Will a pop discard it instead of returning it?
sub is_hidden { my ($group, $item) = @_; return $item->{message}{expired} || is_foreign($group, $item); }

# Can the partition deliver to the group now?
sub delivers
{
	my ($queue, $group, $partition) = @_;
	my @items = items_in($group, $partition);

	return 0 if $queue->{paused} || $group->{paused} || $queue->{lockers}{$partition} || !in_state('ready', @items);
	return in_state('leased', @items) < $MAX_LEASES if $partition eq '';
	return !in_state('leased', @items) && $items[0]{state} eq 'ready';
}

sub holders_of
{
	my ($queue, $message) = @_;

	return grep { $_->{message} == $message } map { @{ $_->{items} } } sorted($queue->{groups});
}

# The messages that are ready and untouched in all groups, and whose id names no other copy.
sub untouched_messages
{
	my ($queue) = @_;
	my ($group) = sorted($queue->{groups}) or return;

	return grep {
		my @holders = holders_of($queue, $_);

		!$_->{is_copy} && !$_->{expired} && @holders == keys %{ $queue->{groups} }
		  && all { $_->{state} eq 'ready' && !$_->{delivered} } @holders;
	} map { $_->{message} } @{ $group->{items} };
}

sub remove_items
{
	my ($group, @gone) = @_;
	my %gone = map { $_ => 1 } @gone;

	$group->{items} = [ grep { !$gone{$_} } @{ $group->{items} } ];
	return;
}

sub remove_message
{
	my ($queue, $message) = @_;

	remove_items($_, holders_of($queue, $message)) foreach values %{ $queue->{groups} };
	return;
}

# ------------------------------------------------------------------------------------------------
# Pushes
# ------------------------------------------------------------------------------------------------

sub create
{
	my ($self, $name, @groups) = @_;
	my $options = qq({"lease": "1 h", "retry_limit": $RETRY_LIMIT, "retry_delay": "0", "retention": "1 day", "max_bytes": "1 GB",
		"retention_bytes": "1 GB", "compression_level": 0});
	my ($time) = $self->call("select queue_create('$name', '$options')");
	my $queue = { name => $name, created => $time, groups => {}, delayed => [], kept => [], waits => [], wakeups => 0 };

	$self->call("select queue_subscribe('$name', '$_')") foreach grep { $_ ne '' } @groups;
	$self->call("select queue_unsubscribe('$name', '')") unless grep { $_ eq '' } @groups;
	$queue->{groups}{$_} = { name => $_, items => [], letters => [], waiters => 0, failures => 0, least_failures => 0 } foreach @groups;
	partition_of($queue, '');
	return $self->{queues}{$name} = $queue;
}

sub partition_of
{
	my ($queue, $name) = @_;

	return $queue->{partitions}{$name} //= { name => $name, next => 0, purged_to => 0 };
}

sub new_payload
{
	my ($self) = @_;

	return sprintf '"%0*d"', $PAYLOAD_BYTES - 2, ++$self->{payloads};
}

# A message enters its partition, for all groups.
sub enter
{
	my ($queue, $time, %message) = @_;
	my $partition = partition_of($queue, $message{partition});
	my $message = { %message, position => $partition->{next}++, pushed => $time };

	$queue->{last_push} = $partition->{last_push} = $time;
	push @{ $queue->{kept} }, $message unless %{ $queue->{groups} };
	push @{ $_->{items} }, { message => $message, state => 'ready', attempts => 0, since => $time } foreach values %{ $queue->{groups} };
	return $message;
}

# With `expired`, its time to live is over when this returns.
sub push_one
{
	my ($self, $queue, $partition, %how) = @_;
	my $payload = $self->new_payload;
	my $more = join '', $how{expired} ? ", ttl => '1 ms'" : (), $how{dedup_id} ? ", dedup_id => '$how{dedup_id}'" : ();
	my ($time, $row) = $self->call("select queue_push('$queue->{name}', '$payload', partition => '$partition'$more)");

	usleep(3000) if $how{expired};
	$queue->{pushed}++;
	return enter($queue, $time, %how, id => $row->[0], partition => $partition, payload => $payload);
}

sub push_many
{
	my ($self, $queue, $partition, $count) = @_;
	my $payload = $self->new_payload;
	my ($time, @rows) =
	  $self->call("select queue_push('$queue->{name}', '$payload', partition => '$partition') from generate_series(1, $count)");

	$queue->{pushed} += $count;
	enter($queue, $time, id => $_->[0], partition => $partition, payload => $payload) foreach @rows;
	return;
}

sub push_duplicate
{
	my ($self, $queue, $partition) = @_;
	my $id = 'twice ' . ++$self->{dedup_ids};

	$self->push_one($queue, $partition, dedup_id => $id);
	$self->call("select queue_push('$queue->{name}', '0', partition => '$partition', dedup_id => '$id')");
	$queue->{deduplicated}++;
	return;
}

sub push_replacement
{
	my ($self, $queue, $partition) = @_;
	my $id = 'replaced ' . ++$self->{dedup_ids};
	my $old = $self->push_one($queue, $partition, dedup_id => $id);
	my $payload = $self->new_payload;
	my ($time, $row) = $self->call(
		"select queue_push('$queue->{name}', '$payload', partition => '$partition', dedup_id => '$id', on_duplicate => 'replace')");

	remove_message($queue, $old);
	$queue->{pushed}++;
	$queue->{by_replacement}++;
	enter($queue, $time, id => $row->[0], partition => $partition, payload => $payload, dedup_id => $id);
	return;
}

sub push_delayed
{
	my ($self, $queue, $partition) = @_;
	my $payload = $self->new_payload;
	my ($time, $row) = $self->call("select queue_push('$queue->{name}', '$payload', partition => '$partition', delay => '1 h')");

	partition_of($queue, $partition);
	$queue->{pushed}++;
	$queue->{last_push} = $time;
	push @{ $queue->{delayed} }, { id => $row->[0], partition => $partition, payload => $payload, pushed => $time };
	return;
}

# A session waits until a push wakes it. `look` is called while it waits. The group must have nothing ready.
sub wait_for_push
{
	my ($self, $queue, $group, $look) = @_;
	my $waiter = QlogWire->to($self->{node}, dbname => 'postgres');
	my $began = time;

	$waiter->send_query("call queue_wait('$queue->{name}', '1 h', '$group->{name}')");
	$self->{node}->poll_sql("select wait_event_type = 'Extension' from pg_stat_activity where pid = " . $waiter->pid);
	$group->{waiters}++;
	$look->();
	$self->push_one($queue, '');
	$waiter->result;
	$group->{waiters}--;
	$group->{last_poll} = [ $began, time ];
	$queue->{wakeups}++;
	return;
}

# ------------------------------------------------------------------------------------------------
# Pops and their answers
# ------------------------------------------------------------------------------------------------

# Pops from one partition, or from any if that is undefined. Returns the lease, if there is one.
#
# The manual does not say how far a small pop looks for messages to discard. So if there are any, the pop takes all
# that one partition has.
sub pop_some
{
	my ($self, $queue, $group, $partition, $batch, %how) = @_;
	my @hidden = grep { is_hidden($group, $_) } in_state('ready', @{ $group->{items} });

	$partition //= $hidden[0]{message}{partition} if @hidden;
	@hidden = grep { $_->{message}{partition} eq $partition && delivers($queue, $group, $partition) } @hidden;
	$batch = $MAX_LEASES if @hidden;

	my @offered = grep { delivers($queue, $group, $_) } $partition // sort keys %{ $queue->{partitions} };
	my %ready = map { ("$_->{message}{partition} $_->{message}{position}" => $_) }
	  in_state('ready', map { items_in($group, $_) } @offered);
	my ($time, @rows) = $self->call("select partition, position, lease_id from queue_pop('$queue->{name}', $batch, "
		  . "'$group->{name}', " . (defined $partition ? "'$partition'" : 'null') . ", lease => '" . ($how{lease} // '1 h') . "')");
	my @items = map { $ready{"$_->[0] $_->[1]"} // croak "the pop has returned @$_, which was not ready" } @rows;

	croak 'the pop has found nothing' if !@items && keys %ready > @hidden;

	# In an ordered partition, a pop stops at a message that waits.
	if ($partition && @hidden)
	{
		my $stop = min map { $_->{message}{position} } grep { $_->{state} ne 'ready' } items_in($group, $partition);

		@hidden = grep { !defined $stop || $_->{message}{position} < $stop } @hidden;
	}
	$queue->{$_} += grep { !is_foreign($group, $_) } @hidden foreach qw(dropped by_ttl);
	remove_items($group, @hidden);
	$group->{last_poll} = $time;
	$queue->{popped} += @items + @hidden;
	$queue->{last_pop} = $group->{last_pop} = $time if @items || @hidden;
	return unless @items;

	my $lease = { id => $rows[0][2], queue => $queue, group => $group, items => \@items, at => $time,
		is_single => @items + @hidden == 1,
		until => later($time, $HOUR), holder => $self->{session}->pid, renewals => 0, least_renewals => 0 };

	foreach my $item (@items)
	{
		my $pushed = $item->{message}{pushed};

		push @{ $queue->{waits} }, [ $time->[0] - $pushed->[1], $time->[1] - $pushed->[0], $item->{may_be_uncounted} ]
		  unless $item->{delivered};
		$group->{redelivered}++ if $item->{attempts} > 0 && !$item->{slept};
		@$item{qw(state lease delivered tracked)} = ('leased', $lease, 1, 1);
	}
	return $self->{leases}{ $lease->{id} } = $lease;
}

# Takes the first messages out of a lease, and returns them.
sub take_from
{
	my ($self, $lease, $count) = @_;
	my @items = splice @{ $lease->{items} }, 0, $count;

	delete $_->{lease} foreach @items;
	delete $self->{leases}{ $lease->{id} } unless @{ $lease->{items} };
	return @items;
}

sub ack
{
	my ($self, $lease, $count) = @_;
	my ($queue, $group) = @$lease{qw(queue group)};
	my @items = $self->take_from($lease, $count);
	my $ids = @{ $lease->{items} } ? ", '{" . join(',', map { $_->{message}{id} } @items) . "}'" : '';
	my ($time) = $self->call("select queue_ack($lease->{id}$ids)");

	remove_items($group, @items);
	$_->{acked} += @items foreach $queue, $group;
	@$group{qw(failures least_failures)} = (0, 0);
	$lease->{until} = later($time, $HOUR);
	return;
}

sub renew
{
	my ($self, $lease) = @_;
	my ($time) = $self->call("select queue_renew($lease->{id})");

	$lease->{until} = later($time, $HOUR);
	$lease->{$_}++ foreach qw(renewals least_renewals);
	return;
}

sub release
{
	my ($self, $lease, $sleeps) = @_;
	my ($time) = $self->call("select queue_release($lease->{id}" . ($sleeps ? ", delay => '1 h')" : ')'));
	my %has_sleeper;

	foreach my $item ($self->take_from($lease, scalar @{ $lease->{items} }))
	{
		my $partition = $item->{message}{partition};

		# In an ordered partition, the later messages wait behind the first.
		my $is_postponed = $sleeps && ($partition eq '' || !$has_sleeper{$partition}++);

		@$item{qw(state since due slept)} = ($is_postponed ? 'postponed' : 'ready', $time, later($time, $HOUR), $is_postponed);
	}
	@{ $lease->{group} }{qw(failures least_failures)} = (0, 0) if $sleeps;
	return;
}

sub bury
{
	my ($queue, $group, $item, $time, $reason) = @_;

	remove_items($group, $item);
	$queue->{last_push} = $time;
	push @{ $group->{letters} }, { message => $item->{message}, attempts => $item->{attempts}, died => $time, reason => $reason };
	return;
}

# The one message of a lease has failed. A worker makes the dead letter, if that was its last attempt.
sub fail
{
	my ($self, $lease, $time, $reason, $waits) = @_;
	my ($queue, $group) = @$lease{qw(queue group)};
	my ($item) = $self->take_from($lease, 1);

	$item->{attempts}++;
	$group->{$_}++ foreach qw(failures least_failures);
	@$item{qw(state since due error slept)} = ($waits ? 'retrying' : 'ready', $time, later($time, $HOUR), $reason, 0);
	return if $item->{attempts} <= ($group->{own}{retry_limit} // $RETRY_LIMIT);
	$self->{node}->poll_sql("select count(*) from qlog_dead_letters where (queue, consumer_group) = ('$queue->{name}', '$group->{name}')",
		@{ $group->{letters} } + 1);
	$reason .= ' more often than retry_limit allows' unless $reason eq 'no luck';
	bury($queue, $group, $item, [ $time->[0], time ], $reason);
	return;
}

sub nack
{
	my ($self, $lease, $waits) = @_;
	my ($time) = $self->call("select queue_nack($lease->{id}, reason => 'no luck'" . ($waits ? ", retry_after => '1 h')" : ')'));

	$lease->{queue}{nacked}++;
	return $self->fail($lease, $time, 'no luck', $waits);
}

sub expire
{
	my ($self, $lease) = @_;
	my ($time) = $self->call("select queue_renew($lease->{id}, '1 ms')");

	$self->{node}->poll_sql("select not exists (select from qlog_leases where lease_id = $lease->{id})");
	$lease->{queue}{expired}++;
	return $self->fail($lease, [ $time->[0], time ], 'lease expired');
}

sub reject
{
	my ($self, $lease) = @_;
	my ($time) = $self->call("select queue_reject($lease->{id}, reason => 'never')");
	my ($item) = $self->take_from($lease, 1);

	$item->{attempts}++;
	$lease->{group}{$_}++ foreach qw(failures least_failures);
	return bury(@$lease{qw(queue group)}, $item, $time, 'never');
}

# Pops one message in a transaction that is rolled back. `look` is called while the transaction is open.
sub pop_and_roll_back
{
	my ($self, $queue, $group, $partition, $look) = @_;

	$self->call('begin');
	my $lease = $self->pop_some($queue, $group, $partition, 1);

	$lease->{in_transaction} = 1;
	$look->();
	my ($time) = $self->call('rollback');
	return $self->fail($lease, $time, 'rolled back');
}

# Pushes many messages to a partition of their own, and lets each group finish them. They only change counters.
sub pass_through
{
	my ($self, $queue, $count) = @_;

	$self->push_many($queue, 'bulk', $count);
	foreach my $group (sorted($queue->{groups}))
	{
		while (my $lease = $self->pop_some($queue, $group, 'bulk', $MAX_LEASES))
		{
			$self->ack($lease, $MAX_LEASES);
		}
	}
	return;
}

# ------------------------------------------------------------------------------------------------
# The work of an operator
# ------------------------------------------------------------------------------------------------

sub redrive
{
	my ($self, $queue, $group, $only_group) = @_;
	my ($time) = $self->call("select queue_redrive('$queue->{name}', '$group->{name}', only_group => " . ($only_group ? 'true)' : 'false)'));

	foreach my $letter (splice @{ $group->{letters} })
	{
		$letter->{message}{is_copy} = 1;
		enter($queue, $time, %{ $letter->{message} }, only => $only_group ? $group->{name} : undef);
	}
	return;
}

sub purge_dead
{
	my ($self, $queue, $group) = @_;

	$self->call("select queue_purge_dead('$queue->{name}', '$group->{name}')");
	$group->{letters} = [];
	return;
}

# Postpones a message for one of several groups, which thereby comes past all earlier messages of the partition.
sub reschedule
{
	my ($self, $queue, $group, $message) = @_;
	my ($time) = $self->call("update qlog_messages set visible_at = now() + '1 h'
		where queue = '$queue->{name}' and consumer_group = '$group->{name}' and message_id = '$message->{id}'");

	foreach my $item (items_in($group, $message->{partition}))
	{
		$item->{tracked} = 1;
		next if $item->{message} != $message;
		@$item{qw(state due delivered)} = ('postponed', later($time, $HOUR), 1);
		last;
	}
	return;
}

# Another transaction locks the first message of an ordered partition, and a pop meets the lock. Then `look` is called.
sub lock_first
{
	my ($self, $queue, $group, $partition, $look) = @_;
	my $locker = QlogWire->to($self->{node}, dbname => 'postgres');
	my ($first) = items_in($group, $partition);

	$self->call("begin; select from qlog_messages where message_id = '$first->{message}{id}' for update", $locker);
	$queue->{lockers}{$partition} = $locker->pid;
	$self->pop_some($queue, $group, $partition, 1);
	$look->();
	$self->call('rollback', $locker);
	delete $queue->{lockers}{$partition};
	return;
}

# `how` is delete or cancel. Both count as deletes.
sub remove
{
	my ($self, $queue, $message, $how) = @_;

	$self->call("select queue_$how('$queue->{name}', " . ($how eq 'delete' ? "array['$message->{id}'::uuid])" : "'$message->{id}')"));
	remove_message($queue, $message);
	$queue->{by_delete}++;
	return;
}

sub purge
{
	my ($self, $queue) = @_;
	my @lost;

	$self->call("select queue_purge('$queue->{name}')");
	foreach my $group (values %{ $queue->{groups} })
	{
		my @items = map { in_state($_, @{ $group->{items} }) } qw(ready retrying);

		remove_items($group, @items);
		push @lost, scalar @items;
	}
	$queue->{by_purge} += max @lost;
	$_->{purged_to} = $_->{next} foreach values %{ $queue->{partitions} };
	return;
}

# Retention removes all messages of a queue. None may be leased or postponed.
sub remove_by_retention
{
	my ($self, $queue) = @_;
	my %unread = map { $_->{message} => 1 } map { @{ $_->{items} } } values %{ $queue->{groups} };
	my ($time) = $self->call("select queue_set('$queue->{name}', 'retention', '1 ms')");

	$self->{node}->poll_sql("select bool_and(first_position = next_position) from qlog_stat_partitions where queue = '$queue->{name}'");
	$self->call("select queue_set('$queue->{name}', 'retention', '1 day')");
	$_->{items} = [] foreach values %{ $queue->{groups} };
	$_->{purged_to} = $_->{next} foreach values %{ $queue->{partitions} };
	$queue->{by_retention} += keys %unread;
	@$queue{qw(last_removal removal_may_be_forgotten)} = ([ $time->[0], time ], 0);
	return;
}

sub pause
{
	my ($self, $queue, $paused) = @_;

	$self->call('select queue_' . ($paused ? 'pause' : 'resume') . "('$queue->{name}', 'pop')");
	$queue->{paused} = $paused;
	return;
}

sub pause_group
{
	my ($self, $queue, $group, $paused) = @_;

	$self->call('select queue_' . ($paused ? 'pause' : 'resume') . "('$queue->{name}', 'pop', consumer_group => '$group->{name}')");
	$group->{paused} = $paused;
	return;
}

# Gives a group options of its own. The model has no rate and no concurrency, so these limits must be too high to be reached.
sub set_for_group
{
	my ($self, $queue, $group, %options) = @_;

	$self->call("select queue_set('$queue->{name}', '$_', '$options{$_}', consumer_group => '$group->{name}')") foreach sort keys %options;
	$group->{own} = { %{ $group->{own} // {} }, %options };
	return;
}

1;
