# The Python package with connections that fail.
# Needs: python3-pytest python3-psycopg

use strict;
use warnings;

use QlogNode;
use QlogPackages;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['max_connections = 100']);

$node->sql('create role app login; create table done (n int)');
local $ENV{QLOG_ADMIN} = $node->connstr('postgres') . ' user=' . $node->sql('select current_user');
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE QLOG_SCHEMA)} = ($node->host, $node->port, 'app', 'postgres', 'public');
QlogPackages::suite_ok('outages', pytest('python3', 'test_outages.py'));
$node->stop;

done_testing();
