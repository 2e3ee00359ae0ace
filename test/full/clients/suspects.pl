# Jobs that have lost their runner twice, in Python and Node.js. Only a release run has the cases that wait for a turn to end, and asyncio.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use QlogNode;
use QlogPackages ();
use QlogSize;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50' ]);
my @selection = is_release_run() ? () : qw(-k tenant -k gone -k third);

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/cases";
foreach my $agent (qw(threads node), is_release_run() ? 'asyncio' : ())
{
	local $ENV{QLOG_AGENT} = $agent;
	QlogPackages::suite_ok($agent, 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", @selection, 'suspects');
}
$node->stop;

done_testing();
