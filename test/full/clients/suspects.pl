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
my @selection = is_release_run() ? () : qw(-k tenant -k gone -k third -k guest);

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/cases";
foreach my $agent (qw(threads node), is_release_run() ? 'asyncio' : ())
{
	local $ENV{QLOG_AGENT} = $agent;
	QlogPackages::suite_ok($agent, 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", @selection, 'suspects');
}

# Until the update, the extension lacks the count of expiries.
$node->sql('create database outdated');
$node->safe_psql('outdated', "create extension qlog version '3.0'");
foreach my $agent (qw(threads node))
{
	local @ENV{qw(QLOG_AGENT PGDATABASE)} = ($agent, 'outdated');
	QlogPackages::suite_ok("$agent with qlog 3.0", 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", qw(-k holds_up_only -k third_attempt_waits -k on_its_way_back suspects));
}
$node->stop;

done_testing();
