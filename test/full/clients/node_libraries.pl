# What other libraries expect of the Node.js package: the methods of job.db's clients, renamed columns, and Temporal.
# Needs: pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(node_test([], 'libraries.test.js'));

done_testing();
