# The Node.js package: the mark of a job's transaction, the fallback without it, and two jobs that share a write.
# Needs: pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], 'job_transaction.test.js'));

done_testing();
