# QlogPauses: bursts of work on a server whose processes pause at random (pauses.c), and a count of each message.
#
# In a burst, several sessions send one statement each, and nothing more is sent until all have their answer. Under steady load
# a newcomer would make up for a lost wake-up, but here the sleeper stays asleep. So a fault shows as a statement that never ends.
# No lease or wait ends by the clock, so a slow machine changes no result.
#
# The seed determines the statements, and chooses the pauses. It cannot repeat the order in which the processes run.

package QlogPauses;

use strict;
use warnings;

use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use QlogWire;
use Test::More;

my $SESSIONS = 32;
my @QUEUES = qw(plain unreplicated keyed relay);

sub new
{
	my ($class) = @_;
	my $seed = $ENV{QLOG_SEED} // int rand 1e9;
	my $library = QlogPlatform::library('pauses', slurp_file("$ENV{TEST_INPUTS}/test/perl/pauses.c"), '-O2', "-I$ENV{PG_INCLUDEDIR_SERVER}");

	note "seed $seed";
	$ENV{PAUSE_SEED} = $seed;

	my $node = QlogNode->started(
		'primary',
		init => { allows_streaming => 1 },
		conf => [
			"shared_preload_libraries = 'qlog, $library'", 'max_connections = 50', 'shared_buffers = 16MB', 'fsync = off',
			'log_statement = none', 'autovacuum = off', 'wal_keep_size = 1GB', 'qlog.segment_size = 1MB', 'qlog.buffers = 1MB',
			'qlog.max_pop_wait = 1h', 'qlog.recovery_wait = 10min', 'qlog.retention_naptime = 1s', 'qlog.reclaim_naptime = 1s'
		]);

	$node->sql(qq{select queue_create('$_', '{"lease": "1 h", "retry_limit": -1, "retry_delay": "0"}')}) foreach @QUEUES, 'empty';
	$node->sql(q{select queue_set('unreplicated', 'replication', 'none');
		create table sent (n int);
		create table done (n int);
		create procedure jobs(first int, last int) language plpgsql as $$
		begin
			for n in first .. last loop
				perform queue_push('plain', json_build_array(n));
				commit;
				perform queue_pop('empty');
				insert into done select (payload->>0)::int from queue_pop('plain', auto_ack => true);
				commit;
			end loop;
		end $$});
	srand $seed;
	return bless { node => $node, count => 0, committed => {}, in_doubt => {}, taken => [] }, $class;
}

sub node { return $_[0]{node}; }

sub _any { return $_[ rand @_ ]; }

# ------------------------------------------------------------------------------------------------
# Statements. Each has its SQL, and may list the numbers that it pushes. The rows that it returns are numbers that it has taken.
# ------------------------------------------------------------------------------------------------

# A large payload cannot be handed over for the WAL, and neither can a push with a row.
sub _push
{
	my ($self, $queue) = @_;
	my $n = ++$self->{count};
	my $hashes = _any(0, 0, 0, 0, 100);
	my $payload = "json_build_array($n, array(select md5(i::text) from generate_series(1, $hashes) i))";
	my $key = $queue eq 'keyed' ? ", partition => 'p@{[ $n % 9 ]}', dedup_id => '$n'" : '';
	my $push = "queue_push('$queue', $payload$key)";

	return { sql => "insert into sent select $n from $push", pushes => [$n], has_row => 1 } if rand() < 0.3;
	return { sql => "select from $push", pushes => [$n] };
}

# Only a row tells what a statement has taken if its answer is lost.
sub _take
{
	my ($queue, $arguments, $with_row) = @_;

	return { sql => ($with_row ? 'insert into done ' : '') . "select (payload->>0)::int from queue_pop('$queue', $arguments, auto_ack => true)" };
}

sub _jobs
{
	my ($self) = @_;
	my @numbers = map { ++$self->{count} } 1 .. 5;

	return { sql => "call jobs($numbers[0], $numbers[-1])", pushes => \@numbers };
}

sub _anything
{
	my ($self, $may_be_cut) = @_;
	my $queue = _any(qw(plain unreplicated keyed));
	my $dice = rand;

	return $self->_push($queue) if $dice < 0.4;
	return _take($queue, _any(1, 20, '20, max_bytes => 5000'), $may_be_cut || _any(0, 1)) if $dice < 0.8;
	return { sql => _any('checkpoint', 'select from qlog_checkpoint()', 'select from qlog_stat_queues') } if $dice < 0.81;
	return { sql => "select from queue_pop('$queue'), queue_nack(lease_id)" } if $dice < 0.9;
	return { sql => "begin; select from queue_push('$queue', '[0]'); select from queue_pop('$queue', auto_ack => true); rollback" };
}

# ------------------------------------------------------------------------------------------------
# Bursts
# ------------------------------------------------------------------------------------------------

sub _answer
{
	my ($self, $session, $statement) = @_;
	my $result = eval { $session->result };

	return $result if $result;
	diag $self->{node}->sql(q{select wait_event, left(query, 80) from pg_stat_activity where state = 'active'});
	die "this statement hangs: $statement->{sql}\n";
}

# _burst(STATEMENTS, CUT): CUT, if given, is called while the statements run, and ends all sessions.
sub _burst
{
	my ($self, $statements, $cut) = @_;
	my $sessions = $self->{sessions} //= [ map { QlogWire->to($self->{node}) } 1 .. $SESSIONS ];

	$sessions->[$_]->send_query($statements->[$_]{sql}) foreach keys @$statements;
	$cut->() if $cut;
	while (my ($i, $statement) = each @$statements)
	{
		my $result = $self->_answer($sessions->[$i], $statement);
		my @pushes = @{ $statement->{pushes} // [] };

		if (!$result->{error} && !$result->{closed})
		{
			$self->{committed}{$_} = 1 foreach @pushes;
			push @{ $self->{taken} }, map {@$_} @{ $result->{rows} };
		}
		elsif (!$cut)
		{
			die "$statement->{sql}: ", $result->{message} // 'the connection was closed', "\n";
		}
		elsif (!$statement->{has_row})
		{
			$self->{in_doubt}{$_} = 1 foreach @pushes;
		}
	}
	delete $self->{sessions} if $cut;
	return;
}

# Each push must wake one of the pops, which nothing else would.
sub _relay
{
	my ($self) = @_;

	return $self->_burst([ shuffle map { ($self->_push('relay'), _take('relay', "wait => '1 h'", _any(0, 1))) } 0 .. rand 3 ]);
}

# One round has a crowd of single jobs, and many small bursts.
sub round
{
	my ($self) = @_;

	$self->_burst([ map { $self->_jobs } 1 .. $SESSIONS ]);
	$self->_burst([ map { $self->_push('plain') } 0 .. 1 + rand 7 ]) foreach 1 .. 40;
	$self->_burst([ map { $self->_anything } 1 .. 12 ]) foreach 1 .. 8;
	$self->_relay foreach 1 .. 8;
	return;
}

# Stops the server in this mode during a burst, and starts it again.
sub restart
{
	my ($self, $mode) = @_;

	$self->_burst([ map { ($self->_jobs, $self->_anything('may be cut')) } 1 .. $SESSIONS / 2 ], sub { $self->{node}->stop($mode) });
	$self->{node}->start;
	return;
}

# ------------------------------------------------------------------------------------------------
# Tests
# ------------------------------------------------------------------------------------------------

sub lock_order_ok
{
	my ($self) = @_;

	# A start has the state to itself until it opens the gate.
	my $log = slurp_file($self->{node}->logfile) =~ s/qlog: starting release.*?qlog: ready after//gsr;
	my %seen = map { $_ => 1 } $log =~ /^pauses: (.*)$/mg;
	my @shared_in_sleep = map {/^sleeps with (\S+) shared$/} keys %seen;

	ok($seen{'sleeps with QlogWalStall shared'}, 'the pauses have made processes sleep for their turn');

	# PostgreSQL may leave such a waiter asleep until the holders let go, and they may be sleeping for that very process.
	is(join(', ', grep { $seen{"waits for $_ shared"} } @shared_in_sleep), '', 'nobody waits to share a lock that sleepers share');
	is(join(', ', grep {/with QlogState /} keys %seen), '', 'the state lock is never held over a wait or I/O');
	return;
}

# Takes the remaining messages, and counts all.
sub messages_ok
{
	my ($self) = @_;
	my $node = $self->{node};
	my $unfinished = "select count(*) from qlog_messages where queue = any (string_to_array('@QUEUES', ' '))";
	my %times;

	$node->wait_until(
		sub {
			$self->_burst([ map { _take($_, 1000, 0) } @QUEUES ]);
			return $node->sql($unfinished) == 0;
		},
		'empty queues');
	$self->{committed}{$_} = 1 foreach split /\n/, $node->sql('table sent');
	$times{$_}++ foreach @{ $self->{taken} }, split /\n/, $node->sql('table done');
	note scalar(keys %times), ' messages were taken';

	is(join(' ', grep { !$times{$_} } keys %{ $self->{committed} }), '', 'no committed message is lost');
	is(join(' ', grep { $times{$_} > 1 } keys %times), '', 'no message is acknowledged twice');
	is(join(' ', grep { !$self->{committed}{$_} && !$self->{in_doubt}{$_} } keys %times), '', 'no other message is delivered');
	is($node->sql('select * from qlog_verify(deep => true)'), '', 'the files are intact');
	ok(!$node->log_contains('PANIC|was terminated by signal'), 'no process has crashed');
	return;
}

1;
