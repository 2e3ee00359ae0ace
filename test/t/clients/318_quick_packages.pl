# The quick tests of the Python package: all unit tests, and a few runners on a server. quick_node has those for Node.js.
# Needs: python3-pytest python3-psycopg tzdata mypy python3-pydantic

use strict;
use warnings;

use File::Basename qw(basename);
use PostgreSQL::Test::Utils;
use QlogPackages;
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $packages = "$inputs/doc/clients";

QlogPackages::suite_ok('unit', pytest('python3', 'unit'));
direct_suite_ok(pytest('python3', 'test_runner.py'));

my $callers = join '', map { slurp_file($_) } glob "$inputs/test/{t,full}/*/*.pl $inputs/test/long/*.pl";
my @files = map { basename($_) } glob "$packages/python/tests/test_*.py $packages/node/test/{,large/}*.test.js";

is(join(' ', grep { $callers !~ /\b\Q$_\E/ } @files), '', 'each file of tests that needs a server is run by a TAP test');

done_testing();
