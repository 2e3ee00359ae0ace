# QlogTwin: seeded work on queues, and what a server must hold after it.
#
# The queue "paired" has a twin, the table "twin", which gets each change in the same transaction. The work on the queue "alone"
# changes no table, and the queue "spare" comes and goes. An object of this class knows the right content of all of them.
# The queue "waiting" has the messages of QlogWaiting, and no other work.
#
#   my $twin = QlogTwin->create($node, $seed);
#   $twin->work($node);
#   my $then = $twin->clone;                  what a copy that is taken now must hold
#   $then->is_in($copy, 'a cold copy');
#   $then->work($copy);                       from here on the two histories differ
#
# A step is one transaction. It dies if the server's answer is not the right one.

package QlogTwin;

use strict;
use warnings;

use Digest::MD5 qw(md5_hex);
use List::Util qw(min);
use QlogWaiting;
use QlogWire;
use Storable qw(dclone);
use Test::More;

my @partitions = ('', 'ada', 'bob', 'eve');

# A message has these fields in the model, in the table and in the queues. The note is its due time or its cause of death.
my @fields = qw(state partition message_id dedup_id headers md5 note);

# Each step is named as often as it shall occur. A lease and a cancellation are not transactional, so no table can follow them.
my @transactional = ((qw(push_some) x 8), (qw(ack) x 2), qw(reject redrive ack_and_push roll_back roll_back_to seek_audit purge_partition));
my @mix = ((map { ([ $_, 'paired' ], [ $_, 'alone' ]) } @transactional), ([ 'lease', 'alone' ]) x 2, [ 'create_or_drop', 'spare' ]);

# ------------------------------------------------------------------------------------------------
# The model
# ------------------------------------------------------------------------------------------------

sub create
{
	my ($class, $node, $seed) = @_;
	my $self = bless { random => $seed, count => 0, queues => {} }, $class;

	$node->sql('create table twin (place int not null, ' . join(', ', map { "$_ text not null" } @fields) . ')');
	$self->step($node, 'create_or_drop', $_) foreach qw(paired alone);
	QlogWaiting::add($node, 'waiting');
	return $self;
}

sub clone { return dclone($_[0]); }

# A number below the limit. The generator is part of the object, so that work on a copy does not change the work on its source.
sub _random
{
	my ($self, $limit) = @_;

	$self->{random} = ($self->{random} * 1103515245 + 12345) % 2**31;
	return ($self->{random} >> 8) % $limit;
}

sub _pick
{
	my ($self, @choices) = @_;

	return @choices ? $choices[ $self->_random(scalar @choices) ] : undef;
}

# The messages of a queue that are in a state, oldest first; with a partition only those that are in it.
sub _messages
{
	my ($queue, $state, $partition) = @_;

	return grep { $_->{state} eq $state && $_->{partition} eq ($partition // $_->{partition}) } @{ $queue->{messages} };
}

sub _remove
{
	my ($queue, @gone) = @_;
	my %gone = map { $_->{message_id} => 1 } @gone;

	$queue->{messages} = [ grep { !$gone{ $_->{message_id} } } @{ $queue->{messages} } ];
	return;
}

# Puts a message behind all others, with some fields changed.
sub _append
{
	my ($self, $queue, $message, %changes) = @_;

	_remove($queue, $message);
	push @{ $queue->{messages} }, { %$message, %changes, place => ++$self->{count} };
	return;
}

# The partitions from which a pop gets something.
sub _open_partitions
{
	my ($queue) = @_;

	return grep { !$queue->{leases}{$_} && _messages($queue, 'ready', $_) } @partitions;
}

# ------------------------------------------------------------------------------------------------
# Calls, each with its effect on the model
# ------------------------------------------------------------------------------------------------

# The session in use, and whether a standby has warned in it that its queues are behind its tables.
my ($session, $behind);

sub _rows
{
	my ($sql) = @_;
	my $result = $session->query($sql);

	die "$result->{error} " . ($result->{message} // '') . ', from: ' . substr($sql, 0, 200) . "\n" if $result->{error};
	$behind ||= grep { /behind its tables/ } @{ $result->{notices} };
	return @{ $result->{rows} };
}

sub _value { return (_rows(@_))[0][0]; }

sub _expect
{
	my ($sql, $right) = @_;
	my $got = _value($sql);

	die "$sql returned $got instead of $right\n" if $got ne $right;
	return;
}

sub _literal { return $_[0] eq '' ? 'null' : "'$_[0]'"; }

# _push(QUEUE, dedup => NUMBER, due => YEAR, large => 1, partition => NAME). A dedup id always goes to the same partition.
sub _push
{
	my ($self, $queue, %how) = @_;
	my $n = ++$self->{count};
	my $partition = $how{partition} // (defined $how{dedup} ? $partitions[ $how{dedup} % @partitions ] : $self->_pick(@partitions));
	my $dedup_id = defined $how{dedup} ? "d$how{dedup}" : '';
	my $headers = $self->_random(3) ? '' : qq({"h": $n});

	# A large payload exceeds qlog.wal_payload_limit even when it is compressed.
	my $payload = sprintf '{"n": %d, "text": "%s"}', $n, join '', map { md5_hex("$n $_") } 0 .. ($how{large} ? 700 : 0);
	my $id = _value("select queue_push('$queue->{name}', '$payload', partition => '$partition', dedup_id => " . _literal($dedup_id)
		  . ', headers => ' . _literal($headers) . ($how{due} ? ", deliver_at => '$how{due}-06-01'" : '')
		  . ($how{delay} ? ", delay => '$how{delay}'" : '') . ')');

	if (my $first = $queue->{dedup}{$dedup_id})
	{
		die "the dedup id $dedup_id of $queue->{name} is forgotten: it belongs to $first\n" if $id ne $first;
		return;
	}
	$queue->{dedup}{$dedup_id} = $id if $dedup_id ne '';
	$self->_append($queue, { partition => $partition, message_id => $id, dedup_id => $dedup_id, headers => $headers, md5 => md5_hex($payload) },
		state => $how{due} ? 'delayed' : 'ready', note => $how{due} // '');
	return $id;
}

# Pops from a partition, and returns the lease and its messages. After a failed delivery a pop may return fewer than it could.
sub _pop
{
	my ($queue, $partition, $batch) = @_;
	my @rows = _rows("select lease_id, message_id, md5(payload::text) from queue_pop('$queue->{name}', $batch, partition => '$partition')");
	my @ready = _messages($queue, 'ready', $partition);

	# The default partition promises no order.
	@ready = map { my $id = $_->[1]; grep { $_->{message_id} eq $id } @ready } @rows if $partition eq '' && @rows;
	my @right = @ready[ 0 .. min($#ready, @rows ? $#rows : 0) ];
	my ($got, $wanted) = (join(', ', map { "$_->[1] $_->[2]" } @rows), join(', ', map { "$_->{message_id} $_->{md5}" } @right));

	die "a pop from \"$partition\" of $queue->{name} returned [$got] instead of [$wanted]\n" if $got ne $wanted;
	return ($rows[0][0], @right);
}

sub _ack_lease
{
	my ($queue, $partition) = @_;
	my $lease = delete $queue->{leases}{$partition};

	_expect("select queue_ack($lease->{id})", scalar @{ $lease->{messages} });
	_remove($queue, @{ $lease->{messages} });
	return;
}

# Makes the table follow a step of its queue.
sub _mirror
{
	my ($before, $after) = @_;
	my %old = map { $_->{place} => 1 } @$before;
	my @new = grep { !delete $old{ $_->{place} } } @$after;

	_rows('delete from twin where place in (' . join(', ', sort keys %old) . ')') if %old;
	_rows('insert into twin values ' . join(', ', map { "($_->{place}, '" . join("', '", @$_{@fields}) . "')" } @new)) if @new;
	return;
}

# ------------------------------------------------------------------------------------------------
# Steps
# ------------------------------------------------------------------------------------------------

my %steps;

# The options keep leases and dedup ids from expiring, however slow the machine is, and bring a message back right after a rollback.
$steps{create_or_drop} = sub {
	my ($self, $queue) = @_;

	if ($queue->{retry_limit})
	{
		_rows("select queue_drop('$queue->{name}')");
		delete $self->{queues}{ $queue->{name} };
		return;
	}
	$queue->{retry_limit} = 1000 + ++$self->{count};
	_rows(qq{select queue_create('$queue->{name}', '{"retry_limit": $queue->{retry_limit}, "retry_delay": "0", "lease": "7 days", "dedup_window": "7 days"}');
		select queue_subscribe('$queue->{name}', 'audit')});
	$self->_push($queue);
};

$steps{push_one} = sub { $_[0]->_push($_[1]) };

$steps{push_delayed} = sub { $_[0]->_push($_[1], due => 2200 + $_[0]->_random(100)) };

$steps{push_some} = sub {
	my ($self, $queue) = @_;

	foreach (0 .. $self->_random(4))
	{
		my $dedup = $self->_pick(undef, undef, $queue->{next_dedup}, $self->_random($queue->{next_dedup} + 1));

		$queue->{next_dedup}++ if ($dedup // -1) == $queue->{next_dedup};
		$self->_push($queue, dedup => $dedup, large => !$self->_random(20), due => $self->_random(8) ? undef : 2200 + $self->_random(100));
	}
};

# Old ids must be refused. The next ones must be accepted, although the source may have used them after the copy's moment.
$steps{push_every_dedup_id} = sub {
	my ($self, $queue) = @_;

	$queue->{next_dedup} += 4;
	$self->_push($queue, dedup => $_) foreach 0 .. $queue->{next_dedup} - 1;
};

$steps{ack} = sub {
	my ($self, $queue) = @_;
	my ($lease, @messages) = _pop($queue, $self->_pick(_open_partitions($queue)) // return, 1 + $self->_random(4));

	_expect("select queue_ack($lease)", scalar @messages);
	_remove($queue, @messages);
};

$steps{ack_and_push} = sub { $steps{$_}->(@_) foreach qw(ack push_one) };

# Acknowledges the open leases, and one batch from every other partition.
$steps{ack_many} = sub {
	my ($self, $queue) = @_;

	foreach my $partition (_open_partitions($queue))
	{
		my ($lease, @messages) = _pop($queue, $partition, 1000);

		$queue->{leases}{$partition} = { id => $lease, messages => \@messages };
	}
	_ack_lease($queue, $_) foreach sort keys %{ $queue->{leases} };
};

# Takes a lease that outlives its transaction, or acknowledges the one that an earlier step took, perhaps on another server.
$steps{lease} = sub {
	my ($self, $queue) = @_;
	my $partition = $self->_pick(grep { $_ ne '' && _messages($queue, 'ready', $_) } @partitions) // return;

	return _ack_lease($queue, $partition) if $queue->{leases}{$partition};
	my ($lease, @messages) = _pop($queue, $partition, 2);
	$queue->{leases}{$partition} = { id => $lease, messages => \@messages };
};

$steps{reject} = sub {
	my ($self, $queue) = @_;
	my ($lease, @messages) = _pop($queue, $self->_pick(_open_partitions($queue)) // return, 1 + $self->_random(2));
	my $reason = 'reason ' . ++$self->{count};

	_expect("select queue_reject($lease, reason => '$reason')", scalar @messages);
	$self->_append($queue, $_, state => 'dead', note => $reason) foreach @messages;
};

$steps{redrive} = sub {
	my ($self, $queue) = @_;
	my ($letter) = _messages($queue, 'dead') or return;

	_expect("select queue_redrive('$queue->{name}', batch => 1)", 1);
	$self->_append($queue, $letter, state => 'ready', note => '');
};

# Work that leaves no trace: it is done on a clone of the model, and never committed.
$steps{doomed} = sub {
	my ($self, $queue) = @_;
	my $clone = $self->clone;
	my $doomed = $clone->{queues}{ $queue->{name} };

	$steps{$_}->($clone, $doomed) foreach qw(ack push_some);
	_mirror($queue->{messages}, $doomed->{messages}) if $queue->{name} eq 'paired';
};

$steps{roll_back} = sub {
	$steps{doomed}->(@_);
	_rows('rollback; begin');
};

# The first push is a delayed one, because a transaction cannot pop what it has pushed.
$steps{roll_back_to} = sub {
	$steps{push_delayed}->(@_);
	_rows('savepoint s');
	$steps{doomed}->(@_);
	_rows('rollback to s');
	$steps{push_one}->(@_);
};

# The second group reads nothing. It skips to the end now and then, so that log files can go.
$steps{seek_audit} = sub { _rows("select queue_seek('$_[1]{name}', 'audit', to_end => true)") };

# A purge spares leased messages.
sub _purge
{
	my ($queue, $partition) = @_;
	my %leased = map { $_->{message_id} => 1 } map { @{ $_->{messages} } } values %{ $queue->{leases} };

	_rows("select queue_purge('$queue->{name}'" . (defined $partition ? ", '$partition')" : ')'));
	_remove($queue, grep { !$leased{ $_->{message_id} } } _messages($queue, 'ready', $partition));
	return;
}

$steps{purge} = sub { _purge($_[1]) };

$steps{purge_partition} = sub { _purge($_[1], $_[0]->_pick(_open_partitions($_[1])) // return) };

$steps{purge_dead} = sub {
	my ($self, $queue) = @_;

	_expect("select queue_purge_dead('$queue->{name}')", scalar _messages($queue, 'dead'));
	_remove($queue, _messages($queue, 'dead'));
};

$steps{cancel_delayed} = sub {
	my ($self, $queue) = @_;
	my @delayed = _messages($queue, 'delayed');

	_expect("select queue_cancel_delayed('$queue->{name}')", scalar @delayed);
	delete $queue->{dedup}{ $_->{dedup_id} } foreach @delayed;
	_remove($queue, @delayed);
};

# A delayed message that the timer worker moves into its partition before the step ends.
$steps{fall_due} = sub {
	my ($self, $queue, $node) = @_;
	my $id = $self->_push($queue, delay => '5 ms');

	_rows('commit; begin');
	$node->wait_until(sub { _value("select count(*) from queue_peek('$queue->{name}', batch => 10000) where message_id = '$id'") },
		'a delayed message');
};

# Runs a step up to its COMMIT.
sub _begin
{
	my ($self, $node, $step, $name) = @_;
	my $queue = $self->{queues}{$name} //= { name => $name, messages => [], leases => {}, dedup => {}, next_dedup => 0 };
	my @before = @{ $queue->{messages} };

	print '# ', $node->name, ": $step $name\n";
	_rows('begin');
	$steps{$step}->($self, $queue, $node);
	_mirror(\@before, $queue->{messages}) if $name eq 'paired';
	return;
}

# step(NODE, STEP, QUEUE) commits one step, and returns its transaction id if it has one. Without STEP the seed chooses.
sub step
{
	my ($self, $node, @which) = @_;

	$session = $node->session;
	$self->_begin($node, @which ? @which : @{ $self->_pick(@mix) });
	return _value('select pg_current_xact_id_if_assigned(); commit');
}

# Returns a session whose transaction has acknowledged, pushed and changed the table, and stays open.
sub open_transaction
{
	my ($self, $node) = @_;

	$session = QlogWire->to($node);
	$self->_begin($node, 'doomed', 'paired');
	return $session;
}

# Some of everything. It ends with work that no commit of a table follows, and which makes the leases before it durable.
sub work
{
	my ($self, $node) = @_;

	$self->step($node, 'fall_due', 'alone');
	$self->step($node) foreach 1 .. 20;
	$self->step($node, 'push_one', $_) foreach qw(paired alone);
	return;
}

# Sees to it that each destructive step on "alone" and "spare" would destroy something.
sub stock_up
{
	my ($self, $node) = @_;

	$self->step($node, 'create_or_drop', 'spare') unless $self->{queues}{spare};
	$self->step($node, $_, 'alone') foreach qw(ack_many push_one reject push_delayed push_one);
	return;
}

# Consumes all but the delayed messages, and so compares what pops deliver. Returns the number of messages that come after that.
sub drain
{
	my ($self, $node) = @_;
	my $surplus = 0;

	foreach my $name (sort keys %{ $self->{queues} })
	{
		$self->step($node, 'ack_many', $name) while _messages($self->{queues}{$name}, 'ready');
		$surplus += $node->value("select count(*) from queue_pop('$name', 1000)");
	}
	return $surplus;
}

# ------------------------------------------------------------------------------------------------
# Comparing
# ------------------------------------------------------------------------------------------------

# One line for each message. Order counts among the messages of one state and partition. A dead letter does not show its dedup id.
sub _lines
{
	my ($holder, @messages) = @_;
	my %groups;

	foreach my $message (@messages)
	{
		my %shown = (%$message, $message->{state} eq 'dead' ? (dedup_id => '') : ());

		push @{ $groups{"$shown{state} $shown{partition}"} }, join '|', $holder, map { $_ // '' } @shown{@fields};
	}
	return map { @{ $groups{$_} } } sort keys %groups;
}

sub _fetch_lines
{
	my ($holder, $sql) = @_;

	return _lines($holder, map { my %message; @message{@fields} = map { $_ // '' } @$_; \%message } _rows($sql));
}

# What the table and the queues must hold.
sub _right_content
{
	my ($self) = @_;
	my @lines = (_lines('table', @{ $self->{queues}{paired}{messages} }), 'waiting|0 differences');

	foreach my $name (sort keys %{ $self->{queues} })
	{
		my $queue = $self->{queues}{$name};
		my $leases = $queue->{leases};

		push @lines, "$name|retry_limit $queue->{retry_limit}|groups audit", _lines($name, @{ $queue->{messages} }),
		  map { "$name|lease|$_|$leases->{$_}{id}|" . @{ $leases->{$_}{messages} } } sort keys %$leases;
	}
	return join "\n", @lines;
}

# What they do hold. A standby is asked again only if it has said that its answer is late.
sub _content
{
	my ($node) = @_;
	my $content;

	$session = $node->session;
	$node->wait_until(sub { $behind = 0; $content = _read_content(); !$behind }, 'the follower');
	return $content;
}

sub _read_content
{
	my @lines = _fetch_lines('table', 'select ' . join(', ', @fields) . ' from twin order by place');

	push @lines, 'waiting|' . _value($QlogWaiting::differences) . ' differences';
	foreach (_rows(q{select queue, options->>'retry_limit', (select string_agg(consumer_group, ' ') from qlog_stat_consumer_groups g
		where g.queue = q.queue and consumer_group <> '') from qlog_queues q where queue <> 'waiting' order by queue}))
	{
		my ($name, $retry_limit, $groups) = map { $_ // '' } @$_;

		push @lines, "$name|retry_limit $retry_limit|groups $groups", _fetch_lines($name, qq{
			select 'ready', partition, message_id, dedup_id, headers, md5(payload::text), '' from queue_peek('$name', batch => 10000);
			select 'delayed', partition, message_id, dedup_id, headers, md5(payload::text), to_char(deliver_at, 'YYYY')
				from qlog_delayed_messages where queue = '$name';
			select 'dead', partition, message_id, '', headers, md5(payload::text), reason from qlog_dead_letters where queue = '$name'}),
		  map { join '|', "$name|lease", @$_ } _rows("select partition, lease_id, messages from qlog_leases where queue = '$name' order by 1");
	}
	return join "\n", @lines;
}

# The first lines that only one of two contents has.
sub _differences
{
	my ($got, $right) = @_;
	my %balance;

	$balance{$_}++ foreach split /\n/, $got;
	$balance{$_}-- foreach split /\n/, $right;
	my @lines = map { ($balance{$_} > 0 ? 'surplus: ' : 'missing: ') . $_ } grep { $balance{$_} } sort keys %balance;
	return "the order differs:\n$got\ninstead of:\n$right" unless @lines;
	return join "\n", @lines . ' lines differ', @lines[ 0 .. min($#lines, 7) ];
}

# Whether a server holds what it must.
sub matches
{
	my ($self, $node) = @_;

	return _content($node) eq $self->_right_content;
}

# The same as a test.
sub is_in
{
	my ($self, $node, $what) = @_;
	my ($got, $right) = (_content($node), $self->_right_content);
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return ok($got eq $right, $what) || diag(_differences($got, $right));
}

1;
