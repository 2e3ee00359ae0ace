# The runners' error Retry, with Python's threads, with asyncio and with Node.js.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use QlogNode;
use QlogPackages ();
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50' ]);

$node->sql('create extension qlog_jobs');

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/cases";
foreach my $agent (qw(threads asyncio node))
{
	local $ENV{QLOG_AGENT} = $agent;
	QlogPackages::suite_ok($agent, 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", 'retries');
}
$node->stop;

done_testing();
