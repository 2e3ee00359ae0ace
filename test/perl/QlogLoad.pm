# QlogLoad: four clients that keep working through failovers, and the check of what they were told.
#
# Queue "joint" is pushed and consumed together with rows, and queue "alone" without any. Each queue has one producer of rising
# numbers and one consumer. The group "audit" never pops, so the queues keep their whole history. Each client is a process that
# looks for the primary by itself and keeps a diary: "ok N" if the server confirmed the work, and "got N" for a delivery.
# Work that ended with an error or a warning may or may not have happened, and is not repeated.
#
#   my $load = QlogLoad->start($primary, @nodes);
#   $load->advance;
#   $load->finish($new_primary);

package QlogLoad;

use strict;
use warnings;

use List::Util qw(uniq);
use POSIX ();
use PostgreSQL::Test::Utils;
use QlogWire;
use Test::More;
use Time::HiRes qw(usleep);

# Returns the first row of a statement. Dies on a warning too, which is all that a cancelled wait for a standby gives.
sub _confirmed
{
	my ($session, $sql) = @_;
	my $result = $session->query($sql);

	die "$sql: " . ($result->{message} // $result->{error} // "@{ $result->{notices} }") . "\n"
	  if $result->{error} || @{ $result->{notices} };
	return @{ $result->{rows}[0] // [] };
}

# One step of each client. It returns the number that it has finished, if any.
my %steps = (
	joint_producer => sub {
		my ($session, $n) = @_;

		_confirmed($session, "insert into sent values ($n); select queue_push('joint', '$n', 'p')");
		return $n;
	},
	alone_producer => sub {
		my ($session, $n) = @_;

		_confirmed($session, "select queue_push('alone', '$n', 'p')");
		return $n;
	},
	joint_consumer => sub {
		my ($session) = @_;
		my ($n) = _confirmed($session,
			"insert into done (n) select payload::text::int from queue_pop('joint', auto_ack => true) returning n");

		return $n;
	},
	alone_consumer => sub {
		my ($session, undef, $diary) = @_;
		my ($n, $lease) = _confirmed($session, "select payload, lease_id from queue_pop('alone')") or return;

		syswrite $diary, "got $n\n";
		_confirmed($session, "select queue_ack($lease, strict => true)");
		return $n;
	});

sub _path { return "$PostgreSQL::Test::Utils::log_path/$_[0].diary" }

# The numbers in the lines of a client's diary that begin with this word.
sub _diary
{
	my ($client, $word) = @_;
	my @numbers = slurp_file(_path($client)) =~ /^$word (\d+)\n/mg;

	return @numbers;
}

# Returns a session on a server that accepts writes, if there is one.
sub _connect
{
	foreach my $node (@_)
	{
		my $session = eval { QlogWire->to($node) } or next;

		return $session if eval { $session->value('select pg_is_in_recovery()') eq 'f' };
	}
	usleep(300_000);
	return;
}

# The life of a client. It ends between two steps, on SIGUSR1 or if the test is gone.
sub _client
{
	my ($client, $diary, @nodes) = @_;
	my ($parent, $n, $session, $stop) = (getppid(), 0);
	local $SIG{USR1} = sub { $stop = 1 };

	until ($stop || getppid() != $parent)
	{
		$session ||= _connect(@nodes) or next;
		my $finished = eval { $steps{$client}->($session, ++$n, $diary) };

		syswrite $diary, "ok $finished\n" if $finished;
		syswrite $diary, "failed: $@" if $@;
		undef $session if $@;
		usleep($session ? 10_000 : 100_000) if !$finished || $client =~ /producer/;
	}
	POSIX::_exit(0);
}

# Creates the queues and tables, and starts the clients.
sub start
{
	my ($class, $primary, @nodes) = @_;
	my $self = bless { nodes => \@nodes }, $class;

	$primary->sql(q{
		create table sent (n int primary key);
		create table done (turn serial, n int);
		select queue_create(q, '{"lease": "2 s", "retry_delay": "0", "retry_limit": 1000}') from unnest(array['joint', 'alone']) q;
		select queue_subscribe(q, 'audit') from unnest(array['joint', 'alone']) q});
	foreach my $client (sort keys %steps)
	{
		open(my $diary, '>', _path($client)) or die "cannot write a diary: $!";
		$self->{pids}{$client} = fork() // die "cannot fork: $!";
		_client($client, $diary, @nodes) if $self->{pids}{$client} == 0;
	}
	return $self;
}

# Waits until each client has finished 100 more steps.
sub advance
{
	my ($self) = @_;
	my %goal = map { $_ => 100 + _diary($_, 'ok') } keys %steps;

	foreach my $client (sort keys %goal)
	{
		$self->{nodes}[0]->wait_until(sub { _diary($client, 'ok') >= $goal{$client} }, "$client to advance");
	}
	return;
}

# Halts the clients, and checks that all servers have the same queues once they have reached the same entry.
sub compare
{
	my ($self, $what) = @_;
	my @nodes = @{ $self->{nodes} };
	my $sql = "select seq, undecided, digest from unnest(array['joint', 'alone']) q, qlog_state_digest(q)";
	my @answers;

	kill 'STOP', values %{ $self->{pids} };
	my $level = eval {
		$nodes[0]->wait_until(
			sub {
				@answers = map { $_->sql($sql) } @nodes;
				return join(' ', uniq map { /^(\d+\|\d+)/mg } @answers) =~ /^\d+\|0$/;
			},
			'all servers to reach the same entry');
	};
	kill 'CONT', values %{ $self->{pids} };
	die $@, "@answers" unless $level;
	return is_deeply(\@answers, [ ($answers[0]) x @nodes ], "$what: the digests are equal");
}

sub _stop
{
	my ($self, $kind) = @_;
	my @pids = @{ $self->{pids} }{ "joint_$kind", "alone_$kind" };

	kill 'USR1', @pids;
	waitpid($_, 0) foreach @pids;
	return;
}

# Stops the producers, lets the consumers empty the queues, and compares the primary with the diaries.
sub finish
{
	my ($self, $primary) = @_;
	my $column = sub { return [ split /\n/, $primary->sql($_[0]) ] };
	my (%history, %acknowledged, @returned);

	$self->_stop('producer');
	$primary->poll_sql("select sum(lag) = 0 from qlog_stat_consumer_groups where consumer_group = ''");
	$self->_stop('consumer');
	foreach my $queue ('joint', 'alone')
	{
		my $kept = $history{$queue} = $column->("select payload from queue_peek('$queue', 'p', 0, batch => 1000000)");
		my %kept = map { $_ => 1 } @$kept;
		my @confirmed = _diary("${queue}_producer", 'ok');

		is("@{[ grep { !$kept{$_} } @confirmed ]}", '', "$queue: none of " . @confirmed . ' confirmed pushes is lost');
		is_deeply($kept, [ sort { $a <=> $b } keys %kept ], "$queue: the messages are in order, each once");
	}
	is_deeply($column->('select n from sent order by n'), $history{joint}, 'joint: rows and messages agree');
	is_deeply($column->('select n from done order by turn'), $history{joint}, 'joint: each message was consumed once, in order');
	is_deeply([ _diary('joint_consumer', 'ok') ], [ uniq _diary('joint_consumer', 'ok') ], 'joint: no confirmed consumption was undone');
	is_deeply([ uniq _diary('alone_consumer', 'got') ], $history{alone}, 'alone: exactly these messages were delivered, in order');
	foreach (split /\n/, slurp_file(_path('alone_consumer')))
	{
		$acknowledged{$1} = 1 if /^ok (\d+)/;
		push @returned, $1 if /^got (\d+)/ && $acknowledged{$1};
	}
	is("@returned", '', 'alone: no acknowledged message came back');
	return;
}

1;
