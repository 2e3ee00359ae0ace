# The table of cases for all runners, with Node.js.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use QlogNode;
use QlogPackages ();
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50' ]);

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local @ENV{qw(PYTHONPATH QLOG_AGENT)} = ("$ENV{TEST_INPUTS}/test/clients/cases", 'node');
QlogPackages::suite_ok('node', 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", 'cases');
$node->stop;

done_testing();
