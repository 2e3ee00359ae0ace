# The quick tests of both packages: all unit tests, and a few runners on a server.
# Needs: python3-pytest python3-psycopg tzdata mypy python3-pydantic
# Needs from npm: pg@8

use strict;
use warnings;

use File::Basename qw(basename);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPackages;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $packages = "$inputs/doc/clients";

QlogPackages::suite_ok('Python', pytest('python3', 'unit'));
QlogPackages::suite_ok('Node.js', node_test([], map { 'unit/' . basename($_) } glob "$packages/node/test/unit/*.test.js"));

my $node = QlogNode->started('main', conf => ['fsync = off']);

$node->sql('create role tenant; create role app login in role tenant; grant create on schema public to app; grant create on database postgres to app;'
	  . slurp_file("$inputs/test/clients/schema.sql"));
local $ENV{QLOG_ADMIN} = $node->connstr('postgres') . ' user=' . $node->sql('select current_user');
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE QLOG_SCHEMA)} = ($node->host, $node->port, 'app', 'postgres', 'public');
QlogPackages::suite_ok('Python', pytest('python3', 'test_runner.py'));
QlogPackages::suite_ok('Node.js', node_test([], qw(producer.test.js transaction.test.js)));
$node->stop;

my $callers = join '', map { slurp_file($_) } glob "$inputs/test/t/*/*.pl $inputs/test/long/*.pl";
my @files = map { basename($_) } glob "$packages/python/tests/test_*.py $packages/node/test/{,large/}*.test.js";

is(join(' ', grep { $callers !~ /\b\Q$_\E/ } @files), '', 'each file of tests that needs a server is run by a TAP test');

done_testing();
