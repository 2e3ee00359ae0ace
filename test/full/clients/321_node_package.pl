# The Node.js package: pushes through a pooler, and in a release run directly.
# Needs: pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

# quick_node runs the main file directly.
local $QlogPackages::usual_run = 'pooled';
suites_ok(node_test([], 'producer.test.js'));

done_testing();
