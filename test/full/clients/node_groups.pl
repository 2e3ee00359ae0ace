# The Node.js package beside other services: its functions and its runner with a consumer group.
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], 'groups.test.js'));

done_testing();
