# pgmq-js, unchanged, on the extension pgmq: each of its calls, and a worker through a kill of the server.
# Needs from npm: pgmq-js@1.3.1

use strict;
use warnings;

use IPC::Run ();
use QlogPgmqSides qw(pgmq_sides);
use Test::More;

my ($node, @sides) = pgmq_sides();
my $program = "$ENV{TEST_INPUTS}/test/clients/pgmq_js.cjs";

# Runs a part of the program, which prints a line for each check that holds and stops at the first that does not.
sub part_ok
{
	my ($side, $part, $checks) = @_;

	IPC::Run::run([ 'node', $program, $node->host, $node->port, $side, $part ], '<', \undef, '>', \my $printed, '2>', \my $errors);
	note $printed;
	return is_deeply([ $?, scalar(() = $printed =~ /\n/g) ], [ 0, $checks ], "$side: $part") || diag $errors;
}

# The client creates the extension when it connects.
$node->safe_psql('ours', 'set client_min_messages = warning; drop extension pgmq; drop extension qlog cascade');
part_ok($_, 'calls', 25) foreach @sides;
part_ok($_, 'before', 1) foreach @sides;
$node->kill9_everything;
$node->start;
part_ok($_, 'after', 4) foreach @sides;
$node->stop;
done_testing();
