# Plain SQL, with no option, no optional argument and no setting, does each job once. Producers and workers take their
# steps in a drawn order, in each isolation level. Some roll back, some outlast their lease, and the server is killed once.
# The model is a table: an order is unfinished until it has its payout, and the queue must hold exactly these orders.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogSize;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;

srand($seed);
note "seed $seed";

my $node = QlogNode->started('main');
my @levels = ('read committed', 'repeatable read', 'serializable');
my (%actors, @sleepers, %errors, $gatekeeper);
my ($orders, $gates) = (0, 0);

$node->reset_settings->restart;
$node->sql(<<~'SQL');
	create table orders (queue text, id int);
	create table payouts (queue text, id int);
	create function after_gate(gate int, queue text) returns text language sql as 'select pg_advisory_xact_lock_shared(gate); select queue'
	SQL
$node->sql("select queue_create('$_')") foreach @levels;

# An actor is a session with a list of steps. Each queue has the name of its level.
sub connect_actors
{
	$gatekeeper = QlogWire->to($node);
	foreach my $level (@levels)
	{
		$actors{$level} = [ map { { wire => QlogWire->to($node), queue => $level, steps => [] } } 1 .. 5 ];
		$_->{wire}->value("set default_transaction_isolation = '$level'") foreach @{ $actors{$level} };
	}
	return;
}

# Returns the first row. After an error, the actor gives its task up as an application would.
sub outcome
{
	my ($actor, $result) = @_;

	return $result->{rows}[0] unless $result->{error};
	$errors{ $result->{error} }++;
	$actor->{steps} = [];
	$actor->{wire}->query('rollback');
	$actor->{wire}->query("select queue_nack($actor->{lease})") if $actor->{holds};
	return;
}

sub run { return outcome($_[0], $_[0]{wire}->query($_[1])) }
sub step { my ($actor, $sql) = @_; return sub { run($actor, $sql) } }

sub producer
{
	my ($actor) = @_;
	my $id = ++$orders;

	return map { step($actor, $_) } 'begin', "insert into orders values ('$actor->{queue}', $id)", "select queue_push('$actor->{queue}', '$id')",
	  rand() < 0.1 ? 'rollback' : 'commit';
}

sub pop_step
{
	my ($actor) = @_;

	return sub {
		@$actor{qw(lease id attempt)} = @{ run($actor, "select lease_id, payload, attempt from queue_pop('$actor->{queue}')") // [] };
		$actor->{steps} = [ step($actor, 'rollback') ] unless $actor->{lease};
	};
}

# A worker that does not find the order pays nothing. Only first attempts are rolled back, because later retries wait.
sub job_steps
{
	my ($actor) = @_;
	my $rolls_back = rand() < 0.15;

	return (
		sub { run($actor, "insert into payouts select * from orders where id = $actor->{id}") },
		sub { run($actor, "select queue_ack($actor->{lease})") },
		sub {
			return run($actor, 'commit') unless $rolls_back && $actor->{attempt} == 1;
			run($actor, 'rollback');
			run($actor, "select queue_nack($actor->{lease})") if $actor->{holds};
		});
}

sub worker_in_one_transaction
{
	my ($actor) = @_;

	return (step($actor, 'begin; select from orders limit 1'), pop_step($actor), job_steps($actor));
}

sub job_after_pop
{
	my ($actor) = @_;

	return (sub { $actor->{holds} = 1; run($actor, 'begin') }, job_steps($actor));
}

sub worker_with_lease { return (pop_step($_[0]), job_after_pop($_[0])) }

# Its job goes on when the lease has expired.
sub slow_worker
{
	my ($actor) = @_;

	return (pop_step($actor), sub { push @sleepers, { %$actor{qw(queue lease id attempt)} } });
}

# The gate holds the statement between its snapshot and its pop.
sub worker_in_one_statement
{
	my ($actor) = @_;
	my $gate = ++$gates;

	return (
		sub {
			$gatekeeper->value("select pg_advisory_lock($gate)");
			$actor->{wire}->send_query(<<~"SQL");
				with job as (select * from queue_pop(after_gate($gate, '$actor->{queue}'))),
				paid as (insert into payouts select orders.* from orders, job where id = payload::text::int)
				select queue_ack(lease_id) from job
				SQL
			1 until $gatekeeper->value("select count(*) from pg_locks where locktype = 'advisory' and objid = $gate and not granted") || !$actor->{wire}->busy(0.001);
		},
		sub { },
		sub { },
		sub {
			$gatekeeper->value("select pg_advisory_unlock($gate)");
			outcome($actor, $actor->{wire}->result);
		});
}

# A sleeper that wakes takes up its old job.
sub sleeper
{
	my ($actor) = @_;
	my ($at) = grep { $sleepers[$_]{queue} eq $actor->{queue} } 0 .. $#sleepers;

	return worker_with_lease($actor) unless defined $at;
	%$actor = (%$actor, %{ splice @sleepers, $at, 1 });
	return job_after_pop($actor);
}

# Takes so many steps in each level. An actor without a task draws one of these, and gets none if there is no choice.
sub play
{
	my ($steps, @tasks) = @_;

	foreach my $level (@levels)
	{
		foreach (1 .. $steps)
		{
			my $actor = $actors{$level}[ rand 5 ];

			if (!@{ $actor->{steps} })
			{
				next unless @tasks;
				$actor->{holds} = 0;
				$actor->{steps} = [ $tasks[ rand @tasks ]->($actor) ];
			}
			(shift @{ $actor->{steps} })->();
		}
	}
	return;
}

sub finish_tasks { play(20) while grep { @{ $_->{steps} } } map { @$_ } values %actors; return }

sub compare
{
	my ($when) = @_;

	foreach my $level (@levels)
	{
		is($node->sql("select id from payouts where queue = '$level' group by id having count(*) > 1"), '', "$level, $when: no job's rows have committed twice");
		is( $node->sql("select payload::text::int from qlog_messages where queue = '$level' order by 1"),
			$node->sql("select id from (table orders except table payouts) o where queue = '$level' order by 1"),
			"$level, $when: the queue has the unfinished jobs");
	}
	return;
}

my $steps = sized(500, 5000);
my @usual = ((\&producer) x 2, \&worker_in_one_transaction, \&worker_with_lease, \&worker_in_one_statement);

connect_actors();
play($steps, @usual);
$node->kill9_everything;
$node->start;
connect_actors();
compare('after the kill');

play($steps, @usual, \&slow_worker, \&producer);
finish_tasks();
compare('beside slow workers');
cmp_ok(scalar @sleepers, '>=', 10, 'some jobs outlast their lease');
$node->poll_sql('select count(*) = 0 from qlog_leases');

play($steps, @usual, (\&sleeper) x 2);
play(20, \&sleeper) while @sleepers;
finish_tasks();
compare('after the late acks');

$node->wait_until(
	sub {
		play(50, \&worker_with_lease);
		finish_tasks();
		return $node->sql('select count(*) from qlog_messages') == 0;
	},
	'the queues are empty');
compare('at the end');
note explain \%errors;
is_deeply([ grep { !/^(40001|QL001)$/ } keys %errors ], [], 'only conflicts and lost leases raise errors');
ok($errors{QL001}, 'and some late acks were refused');

done_testing();
