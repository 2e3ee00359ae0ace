# Long jobs in the Node.js package: handlers without a transaction, cancels, and connections that the server ends.
# Needs: pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], qw(long_jobs.test.js)));

done_testing();
