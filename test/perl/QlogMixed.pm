# QlogMixed: every kind of queue work against one primary at a time, with a ledger of what the clients were told.
#
#   my $load = QlogMixed->new($primary);
#   $load->start($primary); $load->advance(100); ...kill it, promote another...; $load->stop;
#   $load->check($new_primary, 'after a failover');
#   $load->drain($new_primary);
#
# Each client appends ascending numbers to its partition of the queue "journal", alone or with a row. It also has a queue of its
# own, in which the ledger follows each message to its end. All share the queue "busy", which only digests can check.

package QlogMixed;

use strict;
use warnings;

use POSIX ();
use PostgreSQL::Test::Utils;
use QlogWire;
use Test::More;
use Time::HiRes qw(sleep time);

my @clients = 1 .. 3;
my $seed = $ENV{QLOG_SEED} || int rand 1e9;

# Options: pause, the seconds between two steps of a client.
sub new
{
	my ($class, $node, %options) = @_;

	note "seed $seed";
	$node->sql(q{create table journal_rows(client int, n bigint primary key); create table finished(n bigint primary key);
		create table noise(n int);
		select queue_create('journal'), queue_create('local', '{"replication": "none", "retention": "10 s"}');
		select queue_create('busy', '{"lease": "200 ms", "retry_limit": 1, "retry_delay": "20 ms", "retention": "20 s",
			"partition_idle": "1 s", "dedup_window": "5 s"}');});
	$node->sql(qq{select queue_create('own$_', '{"lease": "1 s", "retry_limit": 2}')}) foreach @clients;
	return bless { ledger => PostgreSQL::Test::Utils::tempdir() . '/ledger', round => 0, pause => 0.002, %options }, $class;
}

# ------------------------------------------------------------------------------------------------
# A client
# ------------------------------------------------------------------------------------------------

my ($wire, $ledger, $client, $number, $lease_end);

sub _note { syswrite $ledger, "@_\n"; return; }
sub _any { return $_[ rand @_ ]; }

# The first row of the last statement, or nothing. The client ends with its connection.
sub _ask
{
	my ($query, %options) = @_;
	my $result = $wire->query($query);

	POSIX::_exit(0) if $result->{closed} || ($result->{error} // '') =~ /^57P/;
	return @{ $result->{rows}[-1] // [] } unless $result->{error};
	my $expired = $result->{error} eq 'QL001' && ($options{may_miss} || time >= $lease_end);

	_note('error', $result->{error}, $result->{message}) unless $expired || $result->{error} =~ /^(?:40|42704|55006)/;
	$wire->query('rollback');
	return;
}

sub _journal
{
	my $kind = _any('alone', 'joint');
	my $n = ++$number;

	_note('journal', $client, $n) if _ask(($kind eq 'joint' ? "insert into journal_rows values ($client, $n);" : '')
		. _any('', '', "select queue_push('local', '0');") . "select queue_push('journal', '[$n, \"$kind\"]', '$client')");
	return;
}

sub _produce
{
	my $n = ++$number;
	my ($id) = _ask("select queue_push('own$client', '$n', dedup_id => '$n'" . _any('', '', ", delay => '100 ms'") . ')') or return;

	_note('pushed', $n);
	return if rand() > 0.2;
	_note('ending', $n);
	_note(((_ask("select queue_cancel('own$client', '$id')"))[0] // '') eq 't' ? 'ended' : 'stays', $n);
	return;
}

sub _consume
{
	# A strict ack may fail from then on, if the client is held up.
	$lease_end = time + 1;
	my ($lease, $n, $attempt) = _ask("select lease_id, payload, attempt from queue_pop('own$client')") or return;
	my $answer = _any(qw(ack ack joint joint nack nack nack reject renew));

	_note('saw', $n, $attempt);
	return _ask("select queue_renew($lease, '300 ms')") if $answer eq 'renew';
	return _ask("select queue_nack($lease)") if $answer eq 'nack';
	_note('ending', $n);
	my ($count) = _ask($answer eq 'reject' ? "select queue_reject($lease)"
		: ($answer eq 'joint' ? "insert into finished values ($n);" : '') . "select queue_ack($lease, strict => true)");
	_note(!$count ? 'stays' : $answer eq 'reject' ? 'rejected' : 'ended', $n);
	return;
}

sub _busy
{
	my $partition = _any('', '', 'a', 'b', int rand 50);
	my $group = _any('', 'second');
	my $pop = "queue_pop('busy', 3, consumer_group => '$group')";
	my @often = (
		"select queue_push_batch('busy', '{1,2,3}', array_fill('$partition'::text, '{3}'))",
		"select queue_push('busy', '4', '$partition', " . _any("ttl => '10 ms'", "delay => '30 ms'", "'" . int(rand 20) . "'") . ')',
		"select queue_" . _any(qw(ack ack nack reject release)) . "(min(lease_id)) from $pop having count(*) > 0",
		"select queue_ack(lease_id, array[message_id]) from $pop limit 1");
	my @rare = (
		"select queue_redrive('busy')", "select queue_purge_dead('busy')", "select queue_purge('busy')",
		"select queue_subscribe('busy', 'second', '" . _any('oldest', 'new') . "')", "select queue_unsubscribe('busy', 'second', force => true)",
		"select queue_seek('busy', '$group', to_time => now() - interval '1 s', force => true)", "select queue_cancel_delayed('busy')",
		"select queue_set('busy', 'retry_limit', '" . _any(1, 2) . "')");

	# Another client's seek may end the lease at any time. An ack beside a row must then fail.
	return _ask(join(';', 'begin', _any('', 'insert into noise values (1)'), _any('', '', 'set local synchronous_commit = off'),
		rand() < 0.1 ? _any(@rare) : _any(@often), _any(('commit') x 5, 'rollback')), may_miss => 1);
}

# ------------------------------------------------------------------------------------------------
# Driving and checking
# ------------------------------------------------------------------------------------------------

sub start
{
	my ($self, $node) = @_;

	$self->{round}++;
	open($ledger, '>>', $self->{ledger}) or die $!;
	foreach my $each (@clients)
	{
		# A child that is held up could find the server gone.
		$wire = QlogWire->to($node);
		my $pid = fork() // die $!;

		if ($pid)
		{
			push @{ $self->{pids} }, $pid;
			$wire->abandon;
			next;
		}
		$SIG{__DIE__} = sub { _note('error', @_); POSIX::_exit(1) };
		$SIG{TERM} = sub { $self->{stopping} = 1 };
		($client, $number) = ($each, ($self->{round} * 10 + $each) * 10_000_000);
		srand($seed + $number);
		until ($self->{stopping})
		{
			_any(\&_journal, \&_produce, \&_consume, \&_consume, \&_busy, \&_busy)->();
			sleep $self->{pause};
		}
		POSIX::_exit(0);
	}
	$self->{node} = $node;
	return;
}

# Waits until the ledger has grown by about so many lines.
sub advance
{
	my ($self, $lines) = @_;
	my $goal = (-s $self->{ledger} || 0) + 20 * $lines;

	$self->{node}->wait_until(sub { (-s $self->{ledger} || 0) >= $goal }, 'the load');
	return;
}

# The clients finish their step, unless their server is gone.
sub stop
{
	my ($self) = @_;
	my @pids = splice @{ $self->{pids} };

	kill 'TERM', @pids;
	waitpid($_, 0) foreach @pids;
	return;
}

# The lines of the ledger that begin with one of these words, each as an array.
sub lines
{
	my ($self, $words) = @_;

	return map { [split] } grep { /^(?:$words) / } split /\n/, slurp_file($self->{ledger});
}

# The journal is in order, has nothing twice, and agrees with the rows. It has every acknowledged number or, with lossy => 1, a
# prefix of each client's numbers of each round. Returns the number of lost ones.
sub check
{
	my ($self, $node, $what, %options) = @_;
	my (@faults, %there, %broken, $lost);

	foreach my $each (@clients)
	{
		my @messages = map { [ split /\|/ ] }
		  split /\n/, $node->sql("select payload->>0, payload->>1 from queue_peek('journal', '$each', batch => 1000000)");

		push @faults, map { "out of order: $messages[$_][0]" } grep { $messages[$_][0] <= $messages[ $_ - 1 ][0] } 1 .. $#messages;
		push @faults, "rows and messages of client $each differ"
		  if $node->sql("select n from journal_rows where client = $each order by n") ne join "\n",
		  map { $_->[0] } grep { $_->[1] eq 'joint' } @messages;
		$there{ $_->[0] } = 1 foreach @messages;
	}
	foreach my $n (map { $_->[2] } $self->lines('journal'))
	{
		push @faults, "kept behind a lost one: $n" if $there{$n} && $broken{ int($n / 10_000_000) };
		next if $there{$n};
		$broken{ int($n / 10_000_000) } = ++$lost;
		push @faults, "lost: $n" unless $options{lossy};
	}
	push @faults, map { "@$_" } $self->lines('error');
	is(join("\n", splice @faults, 0, 10), '', "$what: the journal agrees with the ledger and the rows");
	return $lost // 0;
}

# Takes all remaining messages of the clients' own queues, and checks the life of every message.
sub drain
{
	my ($self, $node) = @_;
	my %row = map { $_ => 1 } split /\n/, $node->sql('table finished');
	my (%state, %attempt, %left, @faults);

	# A message that falls due is in no count until its move is settled.
	$node->poll_sql("select sum(delayed) = 0 from qlog_stat_queues where queue ~ '^own'");
	$node->poll_sql("select undecided = 0 from qlog_state_digest('own1')");
	$node->wait_until(
		sub {
			foreach (map { split /\n/, $node->sql("select payload || ' ' || attempt from (select payload::text, attempt from queue_pop('own$_', 1000, auto_ack => true)) m") } @clients)
			{
				_note('saw', $_);
				$left{ (split)[0] }++;
			}
			return $node->sql("select sum(depth + delayed) from qlog_stat_queues where queue ~ '^own'") == 0;
		},
		'empty queues');
	my @dead = split /\n/, $node->sql("select payload from qlog_dead_letters where queue ~ '^own'");
	my %dead = map { $_ => 1 } @dead;
	$left{$_}++ foreach @dead;
	foreach my $line ($self->lines('pushed|ending|ended|stays|rejected|saw'))
	{
		my ($word, $n, $attempt) = @$line;

		push @faults, "$n came back" if $word eq 'saw' && ($state{$n} // '') =~ /ended|rejected/;
		push @faults, "the attempts of $n went back" if $attempt && $attempt < ($attempt{$n} // 0);
		$attempt{$n} = $attempt if $attempt;
		$state{$n} = $word;
	}
	foreach my $n (keys %state)
	{
		push @faults, "$n is lost" if $state{$n} eq 'rejected' ? !$dead{$n} : $state{$n} !~ /^end/ && !$left{$n};
		push @faults, "$n is there once too often" if ($left{$n} // 0) > ($state{$n} eq 'ended' || $row{$n} ? 0 : 1);
	}
	note scalar(keys %state) . ' messages followed, ' . @dead . ' dead letters, ' . $self->lines('journal') . ' in the journal';
	is(join("\n", splice @faults, 0, 10), '', 'no message is lost or doubled, none that ended came back, and no attempt went back');
	return;
}

1;
