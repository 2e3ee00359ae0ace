# A failed step or job of the Python package leaves no values in models, no advisory locks and no stale statements, and no library commits in a step.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $QlogPackages::schema = q{"My %s :qlog."};
suites_ok(pytest('python3', 'test_leftovers.py'));

done_testing();
