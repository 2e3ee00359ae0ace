# Runners with hundreds of types of job, in Python and Node.js. Both kinds of Python's runners have the same popper.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use QlogNode;
use QlogPackages ();
use Test::More;

my $node = QlogNode->started('main',
	conf => [ 'fsync = off', 'max_connections = 50', "shared_preload_libraries = 'qlog, pg_stat_statements'" ]);

$node->sql('create extension pg_stat_statements');

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/cases";
foreach my $agent (qw(threads node))
{
	local $ENV{QLOG_AGENT} = $agent;
	QlogPackages::suite_ok($agent, 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", 'many_types.ManyTypes');
}
$node->stop;

done_testing();
