# The Node.js package: producers and the class Worker, through a pooler and against version 1.0.
# Needs: pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(node_test([], qw(producer.test.js worker.test.js)));

done_testing();
