# QlogFigureViews: the rows that the reference promises for a QlogFigureModel.
#
# Each function of %ROWS takes the model and a *reading*, and returns the rows of one view as hashes. The reading has
# `now`, the time of the query, and `standby`. A value is one of these:
#
#   a scalar, or undef       exactly that, or NULL
#   [LOW, HIGH]              a number in that range; times are seconds since 1970, and intervals are seconds
#   one_of(VALUES)           any of them
#
# A column that a row lacks is not compared there.

package QlogFigureViews;

use strict;
use warnings;

use List::Util qw(any max min sum0);
use QlogFigureModel;

our %ROWS;

# The server reads its clocks at other moments than the model, and converts between two of them.
my $SLACK = 0.003;
my $GIGABYTE = 1024**3;
my $DAY = 86400;

# The most bytes that the log adds to a payload. A dead letter also has its origin and its reason.
my $OVERHEAD = 300;

# The options of each queue of the model, as the views show them.
my %SHOWN_OPTIONS = (lease => '3600 s', retry_limit => $QlogFigureModel::RETRY_LIMIT, retry_delay => '0 s', retention => '1 day',
	max_bytes => $GIGABYTE, retention_bytes => $GIGABYTE, compression_level => 0);

BEGIN
{
	no warnings 'once';
	*sorted = \&QlogFigureModel::sorted;
	*items_in = \&QlogFigureModel::items_in;
	*in_state = \&QlogFigureModel::in_state;
	*is_foreign = \&QlogFigureModel::is_foreign;
	*delivers = \&QlogFigureModel::delivers;
}

sub one_of { my @values = @_; return { one_of => \@values }; }

sub at { my ($time) = @_; return $time && [ $time->[0] - $SLACK, $time->[1] + $SLACK ]; }

sub earliest
{
	my @times = @_;

	return @times ? [ min(map { $_->[0] } @times), min(map { $_->[1] } @times) ] : undef;
}

sub age { my ($time, $now) = @_; return $time && at([ $now->[0] - $time->[1], $now->[1] - $time->[0] ]); }

sub count { my @list = @_; return scalar @list; }

# A value as jsonb prints it, with the shorter keys first.
sub jsonb
{
	my ($value) = @_;

	return $value =~ /^-?\d+$/ ? $value : qq{"$value"} unless ref $value;
	return '{' . join(', ', map { qq{"$_": } . jsonb($value->{$_}) } sort { length $a <=> length $b || $a cmp $b } keys %$value) . '}';
}

sub groups_of { my ($queue) = @_; return sorted($queue->{groups}); }

sub each_queue { my ($model, $row) = @_; return map { $row->($_) } sorted($model->{queues}); }

# Calls `row` with each queue and group, and adds their names to its rows.
sub each_group
{
	my ($model, $row) = @_;
	my @rows;

	foreach my $queue (sorted($model->{queues}))
	{
		foreach my $group (groups_of($queue))
		{
			push @rows, map { { queue => $queue->{name}, consumer_group => $group->{name}, %$_ } } $row->($queue, $group);
		}
	}
	return @rows;
}

# ------------------------------------------------------------------------------------------------
# Figures that several views have
# ------------------------------------------------------------------------------------------------

# The ready and the blocked messages of some groups in some partitions.
sub backlog
{
	my ($queue, $groups, @partitions) = @_;
	my %sum = (ready => 0, blocked => 0);

	foreach my $group (@$groups)
	{
		$sum{ delivers($queue, $group, $_) ? 'ready' : 'blocked' } += count(in_state('ready', items_in($group, $_)))
		  foreach @partitions;
	}
	return %sum;
}

sub own_items { my ($group) = @_; return grep { !is_foreign($group, $_) } @{ $group->{items} }; }

sub oldest_push { my @groups = @_; return earliest(map { $_->{message}{pushed} } map { own_items($_) } @groups); }

sub largest_lag { my ($queue) = @_; return max 0, map { count(@{ $_->{items} }) } groups_of($queue); }

sub depth { my ($queue) = @_; return largest_lag($queue) + @{ $queue->{kept} }; }

sub dead { my ($queue) = @_; return count(map { @{ $_->{letters} } } groups_of($queue)); }

# The bytes that so many messages take in the log.
sub bytes_of
{
	my ($messages) = @_;

	return [ map { $messages * $_ } $QlogFigureModel::PAYLOAD_BYTES, $QlogFigureModel::PAYLOAD_BYTES + $OVERHEAD ];
}

# A finished message may be subtracted with the average size, so the estimate can be off by a factor of two.
sub estimated_bytes { my ($messages) = @_; my $exact = bytes_of($messages); return [ $exact->[0] / 2, $exact->[1] * 2 ]; }

sub live_bytes { my ($queue) = @_; return estimated_bytes(largest_lag($queue) + dead($queue) + @{ $queue->{delayed} }); }

# The pushes of the messages that a pop of the group may take first. The manual leaves open whose turn it is.
sub next_pushes
{
	my ($queue, $group) = @_;
	my @next;

	foreach my $partition (grep { delivers({ %$queue, paused => 0 }, { %$group, paused => 0 }, $_) } keys %{ $queue->{partitions} })
	{
		my @ready = in_state('ready', items_in($group, $partition));

		push @next, $ready[0], $partition eq '' ? grep { $_->{tracked} } @ready : ();
	}
	return map { $_->{message}{pushed} } @next;
}

# Without a default group, the oldest of the groups' next messages counts. So none may be newer than all of one group.
sub oldest_ready_age
{
	my ($queue, $now) = @_;
	my @choices = grep { @$_ } map { [ next_pushes($queue, $_) ] } $queue->{groups}{''} // groups_of($queue);
	my $newest = min map { max map { $_->[0] } @$_ } @choices;

	return @choices ? one_of(map { age($_, $now) } grep { $_->[0] <= $newest } map { @$_ } @choices) : undef;
}

# ------------------------------------------------------------------------------------------------
# The views
# ------------------------------------------------------------------------------------------------

$ROWS{qlog_queues} = sub {
	my ($model) = @_;

	return each_queue($model, sub {
		my ($queue) = @_;

		return { queue => $queue->{name}, created_at => at($queue->{created}),
			partitions => count(keys %{ $queue->{partitions} }), paused => $queue->{paused} ? 'pop' : undef,
			group_options => jsonb({ map { $_->{name} => $_->{own} } grep { %{ $_->{own} // {} } } groups_of($queue) }) };
	});
};

$ROWS{qlog_stat_queues} = sub {
	my ($model, $reading) = @_;

	return each_queue($model, sub {
		my ($queue) = @_;
		my @groups = groups_of($queue);
		my @items = map { @{ $_->{items} } } @groups;
		my $duplicates = $queue->{deduplicated} // 0;

		return {
			queue => $queue->{name},
			depth => depth($queue),
			backlog($queue, \@groups, keys %{ $queue->{partitions} }),
			leased => count(in_state('leased', @items)),
			delayed => count(@{ $queue->{delayed} }, in_state('retrying', @items), in_state('postponed', @items)),
			dead => dead($queue),
			(map { $_ => $queue->{$_} // 0 } qw(pushed popped acked nacked expired dropped)),
			deduplicated => $reading->{standby} ? [ 0, $duplicates ] : $duplicates,
			removed_unread => $queue->{by_retention} // 0,
			oldest_ready_age => oldest_ready_age($queue, $reading->{now}),
			live_bytes => live_bytes($queue),
			(map { $_ => at($queue->{$_}) } qw(last_push last_pop)),
			waiting => $reading->{standby} ? 0 : sum0(map { $_->{waiters} } @groups),
			wakeups => $reading->{standby} ? 0 : $queue->{wakeups}
		};
	});
};

$ROWS{qlog_stat_removals} = sub {
	my ($model) = @_;

	return each_queue($model, sub {
		my ($queue) = @_;

		return { queue => $queue->{name}, map { ("by_$_" => $queue->{"by_$_"} // 0) } qw(purge delete cancel replacement ttl retention) };
	});
};

$ROWS{qlog_stat_consumer_groups} = sub {
	my ($model, $reading) = @_;

	return each_group($model, sub {
		my ($queue, $group) = @_;
		my @partitions = keys %{ $queue->{partitions} };
		my %row = (
			lag => count(@{ $group->{items} }),
			leased => count(in_state('leased', @{ $group->{items} })),
			backlog($queue, [$group], @partitions),
			oldest_unacked_age => age(oldest_push($group), $reading->{now}),
			(map { $_ => $group->{$_} // 0 } qw(acked redelivered)),
			last_pop => at($group->{last_pop}),
			group_paused => $group->{paused} ? 't' : 'f',
			effective_options => jsonb({ %SHOWN_OPTIONS, %{ $group->{own} // {} } }),
			full_partitions => count(grep { count(in_state('leased', items_in($group, $_))) >= $QlogFigureModel::MAX_LEASES } @partitions));

		return { %row, last_poll => $row{last_pop}, waiters => 0, watched_since => undef, failures => [ 0, $group->{failures} ] }
		  if $reading->{standby};
		return { %row, last_poll => at($group->{waiters} ? $reading->{now} : $group->{last_poll}), waiters => $group->{waiters},
			watched_since => at($model->{started}), failures => [ @$group{qw(least_failures failures)} ] };
	});
};

# Does the first job of a key sleep? The others then wait for no consumer.
sub is_put_off
{
	my ($group, $partition) = @_;

	return $partition ne '' && (items_in($group, $partition))[0]{state} eq 'postponed';
}

$ROWS{qlog_stat_backlog} = sub {
	my ($model, $reading) = @_;

	return each_group($model, sub {
		my ($queue, $group) = @_;

		# A standby has had a start of its own, and has not forgotten at those of its primary.
		my @since = map { $reading->{standby} && $_->{tracked} ? [ $_->{since}[0], $reading->{now}[1] ] : $_->{since} }
		  grep { !is_put_off($group, $_->{message}{partition}) } in_state('ready', own_items($group));

		return { behind => age(earliest(@since), $reading->{now}) // [ 0, 0 ] };
	});
};

$ROWS{qlog_stat_partitions} = sub {
	my ($model) = @_;

	return each_queue($model, sub {
		my ($queue) = @_;

		return map {
			my $partition = $_;
			my @needed = grep { $_ >= $partition->{purged_to} } map { $_->{position} } grep { $_->{partition} eq $partition->{name} }
			  @{ $queue->{kept} }, map { $_->{message} } map { @{ $_->{items} } } groups_of($queue);

			+{ queue => $queue->{name}, partition => $partition->{name}, next_position => $partition->{next},
				first_position => [ $partition->{purged_to}, min(@needed, $partition->{next}) ],
				backlog($queue, [ groups_of($queue) ], $partition->{name}),
				bytes => bytes_of($partition->{next}), last_push => at($partition->{last_push}) };
		} sorted($queue->{partitions});
	});
};

$ROWS{qlog_leases} = sub {
	my ($model, $reading) = @_;

	return map {
		my $holder = $reading->{standby} ? undef : $_->{holder};

		+{ lease_id => $_->{id}, queue => $_->{queue}{name}, consumer_group => $_->{group}{name},
			partition => one_of(map { $_->{message}{partition} } @{ $_->{items} }),
			messages => count(@{ $_->{items} }), leased_at => at($_->{at}),
			in_transaction => $_->{in_transaction} ? 't' : 'f', pid => $_->{in_transaction} ? $holder : undef,
			role => $holder && scalar getpwuid($<), holder_application => $holder && 'figures', holder_pid => $holder,
			$reading->{standby} ? () : (leased_until => lease_end($_), renewals => [ @$_{qw(least_renewals renewals)} ]) };
	} sorted($model->{leases});
};

sub lease_end { my ($lease) = @_; return $lease->{in_transaction} ? undef : at($lease->{until}); }

# The row of qlog_blocked_partitions for one group and partition, if there is one.
sub obstacle
{
	my ($queue, $group, $partition, $reading) = @_;
	my @items = items_in($group, $partition);
	my @leased = in_state('leased', @items);
	my @retrying = in_state('retrying', @items);
	my %row = (partition => $partition, messages => @items - @leased, blocked_until => undef, lease_id => undef);

	return if $row{messages} == 0 || delivers($queue, $group, $partition);
	return { %row, reason => 'pause' } if $queue->{paused} || $group->{paused};
	return { %row, reason => "lock by pid $queue->{lockers}{$partition}" } if $queue->{lockers}{$partition};
	return { %row, reason => 'limit' } if @leased >= $QlogFigureModel::MAX_LEASES;
	if ($partition eq '')
	{
		return unless @retrying;
		return { %row, reason => 'retry', messages => count(@retrying), blocked_until => at(earliest(map { $_->{due} } @retrying)) };
	}
	if (@leased)
	{
		@row{qw(reason lease_id blocked_until)} = ('lease', $leased[0]{lease}{id}, lease_end($leased[0]{lease}));
		delete $row{blocked_until} if $reading->{standby};
		return \%row;
	}
	return if $items[0]{state} eq 'postponed' && @items == 1;
	return { %row, reason => $items[0]{state} eq 'postponed' ? 'delay' : 'retry', blocked_until => at($items[0]{due}) };
}

$ROWS{qlog_blocked_partitions} = sub {
	my ($model, $reading) = @_;

	return each_group($model, sub {
		my ($queue, $group) = @_;

		return map { obstacle($queue, $group, $_, $reading) } keys %{ $queue->{partitions} };
	});
};

$ROWS{qlog_delayed_messages} = sub {
	my ($model) = @_;

	return each_queue($model, sub {
		my ($queue) = @_;
		my %postponed;

		push @{ $postponed{ $_->{message}{id} } }, $_ foreach in_state('postponed', map { @{ $_->{items} } } groups_of($queue));
		return map { { queue => $queue->{name}, %$_ } } (
			map { { delayed_columns($_), deliver_at => at(QlogFigureModel::later($_->{pushed}, $QlogFigureModel::HOUR)) } } @{ $queue->{delayed} }),
		  map { { delayed_columns($_->[0]{message}), deliver_at => one_of(map { at($_->{due}) } @$_) } } values %postponed;
	});
};

sub delayed_columns
{
	my ($message) = @_;

	return (message_id => $message->{id}, partition => $message->{partition}, payload => $message->{payload}, pushed_at => at($message->{pushed}));
}

sub message_columns
{
	my ($message) = @_;

	return (message_id => $message->{id}, map { $_ => $message->{$_} } qw(partition position payload));
}

$ROWS{qlog_dead_letters} = sub {
	my ($model) = @_;

	return each_group($model, sub {
		my (undef, $group) = @_;

		return map { { message_columns($_->{message}), attempts => $_->{attempts}, died_at => at($_->{died}), reason => $_->{reason} } }
		  @{ $group->{letters} };
	});
};

# The row of qlog_messages for an item.
sub item_row
{
	my ($item, $reading) = @_;
	my $message = $item->{message};
	my %row = (message_columns($message), dedup_id => $message->{dedup_id}, pushed_at => at($message->{pushed}),
		attempt => $item->{attempts}, last_error => $item->{error});

	if ($item->{state} eq 'leased')
	{
		return { %row, state => 'leased', attempt => $item->{attempts} + 1, $reading->{standby} ? () : (visible_at => lease_end($item->{lease})) };
	}
	return { %row, state => 'delayed', visible_at => at($item->{due}) } if $item->{state} eq 'postponed';
	return { %row, state => 'retrying', visible_at => at($item->{due}) } if $item->{state} eq 'retrying';
	return { %row, state => 'retrying', visible_at => [ 0, $reading->{now}[1] ] } if $item->{attempts} > 0;
	return { %row, state => 'ready', visible_at => $row{pushed_at} };
}

sub delayed_row
{
	my ($message) = @_;

	return { message_columns($message), state => 'delayed', attempt => 0, pushed_at => at($message->{pushed}),
		visible_at => at(QlogFigureModel::later($message->{pushed}, $QlogFigureModel::HOUR)) };
}

$ROWS{qlog_messages} = sub {
	my ($model, $reading) = @_;
	my @rows = each_group($model, sub {
		my ($queue, $group) = @_;

		return (map { item_row($_, $reading) } grep { !$_->{message}{expired} } own_items($group)),
		  (map { delayed_row($_) } @{ $queue->{delayed} }),
		  map { { message_columns($_->{message}), state => 'dead', attempt => $_->{attempts}, visible_at => undef, last_error => $_->{reason} } }
		  @{ $group->{letters} };
	});

	foreach my $queue (sorted($model->{queues}))
	{
		push @rows, map { { queue => $queue->{name}, message_columns($_), state => 'ready', pushed_at => at($_->{pushed}) } } @{ $queue->{kept} };
	}
	return @rows;
};

sub limit_row
{
	my ($queue, $resource, $used, $capacity, %more) = @_;
	my @used = ref $used ? @$used : ($used, $used);

	return { queue => $queue->{name}, resource => $resource, used => $used, capacity => $capacity, last_removal => undef,
		ratio => [ $used[0] / $capacity * 0.999, $used[1] / $capacity * 1.001 ], %more };
}

$ROWS{qlog_limits} = sub {
	my ($model, $reading) = @_;

	return each_queue($model, sub {
		my ($queue) = @_;
		my @groups = groups_of($queue);
		my $age = age(oldest_push(@groups), $reading->{now}) // [ 0, 0 ];
		my $removal = at($queue->{last_removal});
		my $leases = 0;

		# Named partitions count only once they are full.
		foreach my $group (@groups)
		{
			my %leased = map { $_ => count(in_state('leased', items_in($group, $_))) } keys %{ $queue->{partitions} };

			$leases = max $leases, $leased{''}, grep { $_ >= $QlogFigureModel::MAX_LEASES } values %leased;
		}
		$removal = one_of($removal, undef) if $queue->{removal_may_be_forgotten} || $reading->{standby};
		return (
			{ queue => $queue->{name}, resource => 'memory', ratio => [ 0, 0.5 ] },
			limit_row($queue, 'leases', $leases, $QlogFigureModel::MAX_LEASES),
			limit_row($queue, 'consumer_groups', count(@groups), 64),
			limit_row($queue, 'grants', 0, 1000),
			limit_row($queue, 'max_bytes', live_bytes($queue), $GIGABYTE),
			limit_row($queue, 'retention_bytes', estimated_bytes(largest_lag($queue)), $GIGABYTE, last_removal => $removal),
			limit_row($queue, 'retention', [ map { int max 0, $_ } @$age ], $DAY, last_removal => $removal));
	});
};

# The row of one bucket of a queue's histogram of waits.
sub wait_bucket
{
	my ($queue, $bound) = @_;
	my @waits = map { at($_) } @{ $queue->{waits} };
	my @certain = map { at($_) } grep { !$_->[2] } @{ $queue->{waits} };

	return { count => [ count(grep { $_->[1] <= $bound } @certain), count(grep { $_->[0] <= $bound } @waits) ], sum_seconds => undef }
	  unless $bound eq 'Infinity';
	return { count => [ count(@certain), count(@waits) ],
		sum_seconds => [ sum0(map { $_->[0] } @certain), sum0(map { $_->[1] } @waits) ] };
}

# ------------------------------------------------------------------------------------------------
# The metrics
# ------------------------------------------------------------------------------------------------

# For each view, its metrics and their columns.
my %METRICS = (
	qlog_stat_queues => {
		(map { ("qlog_queue_$_" => $_) } qw(depth ready blocked leased delayed dead waiting live_bytes)),
		(map { ("qlog_queue_${_}_total" => $_) } qw(pushed popped acked nacked expired deduplicated dropped removed_unread wakeups)),
		(map { ("qlog_queue_${_}_timestamp_seconds" => $_) } qw(last_push last_pop)),
		qlog_queue_oldest_ready_age_seconds => 'oldest_ready_age'
	},
	qlog_stat_removals => { map { ("qlog_queue_removed_by_${_}_total" => "by_$_") } qw(purge delete cancel replacement ttl retention) },
	qlog_stat_consumer_groups => {
		(map { ("qlog_group_$_" => $_) } qw(lag ready blocked leased full_partitions)),
		(map { ("qlog_group_${_}_total" => $_) } qw(acked redelivered)),
		qlog_group_oldest_unacked_age_seconds => 'oldest_unacked_age',
		qlog_group_last_pop_timestamp_seconds => 'last_pop'
	},
	qlog_stat_backlog => { qlog_group_behind_seconds => 'behind' });

# The rows of qlog_metrics for queues and groups, without the histogram and without qlog_queue_bytes.
sub metrics
{
	my ($model, $reading) = @_;
	my @rows;

	foreach my $view (keys %METRICS)
	{
		foreach my $row ($ROWS{$view}->($model, $reading))
		{
			push @rows, map { { %$row{qw(queue consumer_group)}, metric => $_, value => $row->{ $METRICS{$view}{$_} } } } keys %{ $METRICS{$view} };
		}
	}
	push @rows, map { { queue => $_->{queue}, metric => "qlog_queue_$_->{resource}_ratio", value => $_->{ratio} } }
	  $ROWS{qlog_limits}->($model, $reading);
	push @rows, each_queue($model, sub { return { queue => $_[0]{name}, metric => 'qlog_queue_memory_bytes', value => [ 0, 1024**2 ] }; });

	push @rows, each_group($model, sub {
		my (undef, $group) = @_;
		my %value = (retry_limit => $QlogFigureModel::RETRY_LIMIT, concurrency_limit => 0, rate_limit => 0, rate_period => '1 s',
			%{ $group->{own} // {} }, paused => $group->{paused} ? 1 : 0);

		$value{rate_period_seconds} = delete($value{rate_period}) =~ s/ s$//r;
		return map { { metric => "qlog_group_$_", value => $value{$_} } } keys %value;
	});

	# The findings about time need minutes, which no run has.
	push @rows, each_group($model, sub {
		my (undef, $group) = @_;

		return (map { { metric => "qlog_group_$_", value => 0 } } qw(no_consumer lease_held_long)),
		  { metric => 'qlog_group_only_failures', value => [ 0, $group->{failures} >= 10 ? 1 : 0 ] };
	});
	return grep { defined $_->{value} } @rows;
}

1;
