# The Node.js package: producers and the class Worker, through a pooler and against version 1.0.
# Needs: pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

# 318_quick_packages runs the main file directly.
local $QlogPackages::usual_run = 'pooled';
suites_ok(node_test([], qw(producer.test.js worker.test.js)));

done_testing();
