# The command qlog-worker, the guard and the helpers for tests, with the oldest libraries that the Python package allows.
# Needs: pgbouncer python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
current_suites_ok('python3', "$ENV{TEST_INPUTS}/test/clients/python/runner/main.py", qw(libraries command));

done_testing();
