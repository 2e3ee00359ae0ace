# The newest psycopg with connections that fail.
# Only in a release run: it repeats 523_python_outages with another driver.
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use QlogNode;
use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['max_connections = 100']);

$node->sql('create role app login; create table done (n int)');
local $ENV{QLOG_ADMIN} = $node->connstr('postgres') . ' user=' . $node->sql('select current_user');
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE QLOG_SCHEMA)} = ($node->host, $node->port, 'app', 'postgres', 'public');
QlogPackages::suite_ok('outages', pytest("$ENV{TEST_CONDA}/bin/python", 'test_outages.py'));
$node->stop;

done_testing();
