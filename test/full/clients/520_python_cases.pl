# The table of cases for all runners, with Python's threads and with asyncio.
# Needs: python3-psycopg

use strict;
use warnings;

use QlogNode;
use QlogPackages ();
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50' ]);

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/cases";
foreach my $agent (qw(threads asyncio))
{
	local $ENV{QLOG_AGENT} = $agent;
	QlogPackages::suite_ok($agent, 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", "cases.$_")
	  foreach qw(Guard Jobs FullServer Limits Failures Running);
}
$node->stop;

done_testing();
