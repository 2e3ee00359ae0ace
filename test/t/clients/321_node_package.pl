# The Node.js package: the tests in test/clients/node, through a pooler and against version 1.0.
# Needs: pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok('node', "$ENV{TEST_INPUTS}/test/clients/node/main.js");

done_testing();
