# The prepared pops of both runners, and prepare=True on Python's job.db: after a reset of the session, after a migration, and behind a pooler.
# Needs: pgbouncer python3-pytest python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $QlogPackages::schema = q{"My %s :qlog."};
suites_ok(pytest('python3', 'test_prepared.py'));
suites_ok(node_test([], 'prepared.test.js'));

done_testing();
