# The Producer of the Node.js package and its twin test, directly and behind a pooler.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

# The direct run has the oldest driver. The other file starts a pooler of its own.
suites_ok(node_test(['oldest_pg.js'], qw(shared_producer.test.js producer_timeout.test.js)));
local $QlogPackages::usual_run = 'pooled';
suites_ok(node_test(['oldest_pg.js'], qw(producer_twin.test.js)));

direct_suite_ok(node_test([], 'busy_pooler.test.js'));

done_testing();
