# The tests that 1.3 has for Python's producers, the class Worker, the guard and the command.
# Only in a full run: the tests of 1.4 have taken these over.
# Needs: pgbouncer python3-psycopg python3-psycopg-pool python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.3', qw(clients/320_python_package clients/521_python_oldest));

done_testing();
