# Lets the three kinds of Producer push numbers from many callers, and compares how each push has ended with what is stored.

package QlogProducers;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use Test::More;

our @EXPORT = qw(producers_ok);

my $programs = "$ENV{TEST_INPUTS}/test/clients/producers";
my %commands = (
	node => [ 'node', "$programs/push_numbers.js" ],
	threads => [ 'python3', "$programs/push_numbers.py", 'threads' ],
	asyncio => [ 'python3', "$programs/push_numbers.py", 'asyncio' ]);

# producers_ok(NODE, DATABASE, SCHEMA, FAULT...): each FAULT is a function, which is called while a producer is at work.
sub producers_ok
{
	my ($node, $database, $schema, @faults) = @_;

	local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, $database, $node->sql('select current_user'));
	local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
	foreach my $kind (sort keys %commands)
	{
		my $queue = "numbers_${kind}_$database";
		my $output = PostgreSQL::Test::Utils::tempdir . '/endings';

		$node->safe_psql($database, "select $schema.queue_create('$queue')");
		my $program = IPC::Run::start([ @{ $commands{$kind} }, $queue ], '<pipe', \*INPUT, '>', $output);
		my $successes = sub { return scalar(() = slurp_file($output) =~ /-/g) / 4 };
		foreach my $step (@faults, sub { close INPUT })
		{
			my $wanted = $successes->() + 200;

			$node->wait_until(sub { $successes->() >= $wanted }, "pushes of $kind");
			$step->($queue);
		}
		ok($program->finish, "$kind: the program ends");
		endings_ok($kind, { split ' ', slurp_file($output) }, scalar @faults, pop_all($node, $database, $schema, $queue));
	}
	return;
}

# Returns a pair of a number and an id for each message.
sub pop_all
{
	my ($node, $database, $schema, $queue) = @_;
	my @messages;

	while (my $rows = $node->safe_psql($database, "select payload, message_id from $schema.queue_pop('$queue', 10000, auto_ack => true)"))
	{
		push @messages, map { [ split /\|/ ] } split /\n/, $rows;
	}
	return @messages;
}

sub endings_ok
{
	my ($kind, $endings, $had_faults, @messages) = @_;
	my %stored = map {@$_} @messages;
	my @known = grep { $endings->{$_} ne 'unknown' } sort { $a <=> $b } keys %$endings;

	is(scalar keys %stored, scalar @messages, "$kind: no number is stored twice");
	is(join(' ', grep { ($stored{$_} // 'failed') ne $endings->{$_} } @known), '', "$kind: an id is that of its message, and a failed push stores nothing");
	return if $had_faults;
	return is(join(' ', grep { !exists $stored{$_} != !($_ % 7) } keys %$endings), '', "$kind: exactly the faulty pushes fail");
}

1;
