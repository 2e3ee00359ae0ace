# Runner and AsyncRunner of the Python package, with ORMs and schedules: through a pooler and against version 1.0.
# Needs: pgbouncer python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django tzdata

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
suites_ok('python3', "$ENV{TEST_INPUTS}/test/clients/python/runner/main.py", qw(jobs orms schedules));

done_testing();
