# The tests that 1.3 has for Python's runners, their outages and their examples.
# Only in a full run: the tests of 1.4 have taken these over.
# Needs: pgbouncer python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django tzdata

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.3', qw(clients/324_python_runner clients/325_python_application));

done_testing();
