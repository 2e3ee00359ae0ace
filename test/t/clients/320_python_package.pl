# The Python package: the tests in test/clients/python, through a pooler and against version 1.0.
# Needs: pgbouncer python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
suites_ok('python3', "$ENV{TEST_INPUTS}/test/clients/python/main.py");

done_testing();
