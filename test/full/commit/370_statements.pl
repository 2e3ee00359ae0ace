# A statement on qlog_messages or on a table of pgmq does what it does on a real table, or is refused.
#
# Each round runs generated statements in four sessions on a new queue and on its twin (QlogRound, which lists the allowed differences).
# Some rounds go on after a crash or a promotion. The first rounds compare two real tables, which tests the test.
#
# QLOG_SEED sets the work, and QLOG_ROUNDS its length. QLOG_CASES selects rounds by a regular expression, such as '^round 17:'.

use strict;
use warnings;

use QlogLine;
use QlogRound;
use QlogStatements;
use QlogSize;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e6;
my $cycle = 36;
my $rounds = $ENV{QLOG_ROUNDS} // sized($cycle / 2, $cycle);
my $cases = $ENV{QLOG_CASES} // '';
my $steps = 100;
my @kinds = qw(qlog_messages pgmq);
my @levels = ('read committed', 'repeatable read', 'serializable');
my %events = (7 => 'crash', 14 => 'promotion', 21 => 'promotion', 28 => 'crash');
my $whole = $cases eq '' && $rounds >= $cycle;
my %met;

# What the rounds on each table must have met, so that agreement means something.
my @required = (
	(map { ("wait at $_", "40P01 at $_") } @levels), '40001 at repeatable read', '40001 at serializable', '40001 after a wait',
	'success after a wait', '55P03', '57014', '0A000',
	(map { "$_ that waits" } 'delete', 'update', 'for update', 'join', 'subquery', 'cte', 'returning', 'function', 'race'),
	(map { "$_ that ends a wait" } 'commit', 'rollback', 'rollback to s', 'terminate'),
	'select', 'push', 'skip locked', 'nowait', 'own value', 'release s', 'system column', 'shared lock', 'other column',
	'pop beside a lock', 'crash', 'promotion');

note "seed $seed";
my $node = QlogLine::primary('first', 'autovacuum = off', 'archive_mode = off', 'log_statement = none', 'max_connections = 30', 'shared_buffers = 16MB');

$node->reset_settings->restart;
$node->sql("create extension pgmq; select queue_create('pulse'); $QlogStatements::setup");

# A standby without which no COMMIT returns.
sub synchronous_standby
{
	my ($name) = @_;
	my $standby = QlogLine::standby($name, $node, "synchronous_standby_names = ''");

	$node->append_conf('postgresql.conf', "synchronous_standby_names = '$name'");
	$node->reload;
	$node->poll_sql("select sync_state = 'sync' and state = 'streaming' from pg_stat_replication where application_name = '$name'");
	return $standby;
}

sub play
{
	my ($round, $event, $number) = @_;

	$round->begin($node);
	if ($event)
	{
		my $standby = $event eq 'promotion' && synchronous_standby("standby_$number");

		$round->step foreach 1 .. $steps / 2;
		$round->step_until_wait;
		$node->kill9_everything;
		$standby ? ($node = $standby)->promote : $node->start;
		$round->resume($node, $event);
	}
	$round->step foreach 1 .. $steps;
	$round->finish;
	return 1;
}

sub unmet
{
	my ($kind) = @_;

	return grep { !$met{$kind}{$_} } @required, $kind eq 'pgmq' ? () : 'ack that waits';
}

foreach my $number (1 .. $rounds + $cycle)
{
	# A seed that has missed something gets further rounds.
	last if $number > $rounds && !($whole && Test::More->builder->is_passing && grep { unmet($_) } @kinds);
	my ($kind, $level) = ($kinds[ $number % @kinds ], $levels[ $number % @levels ]);
	my ($control, $event) = ($number <= 3, $events{ $number % $cycle });
	my $name = "round $number: " . ($control ? 'a real table' : $kind) . " at $level" . ($event ? ", with a $event" : '');

	next if $name !~ /$cases/;
	my $round = QlogRound->new(kind => $kind, queue => "q$number", seed => "$seed $number", level => $level,
		control => $control, met => $met{ $control ? 'control' : $kind } //= {});
	my $agreed = eval { play($round, $event, $number) };
	my $error = $@;

	$round->disconnect;
	next if ok($agreed, $name);
	diag("seed $seed: $error");
	note $round->history;

	# The server may have crashed.
	$node->poll_sql('select count(*) > 0 from qlog_stat_queues');
}
is($node->sql("select count(*) from qlog_messages where queue = 'o'"), 20, 'a queue that no statement has named keeps its messages');

foreach my $kind ($whole ? @kinds : ())
{
	note "$kind: ", join ', ', map { "$_ $met{$kind}{$_}" } sort keys %{ $met{$kind} };
	is(join(', ', unmet($kind)), '', "the rounds on $kind have met all that is required");
}

done_testing();
