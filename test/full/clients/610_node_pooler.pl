# The Node.js package behind a pooler whose sessions have settings and a role, and with a role that has the guard on.
# Needs: pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], qw(pooler.test.js guard.test.js)));

done_testing();
