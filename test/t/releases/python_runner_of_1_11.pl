# The tests that 1.11 has for Python's producers, runners, command and examples.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg-pool python3-psycopg2 python3-sqlalchemy
# Needs: python3-greenlet python3-asyncpg python3-django tzdata python3-freezegun

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', qw(
	clients/320_python_package clients/324_python_runner clients/325_python_examples clients/521_python_oldest
	clients/523_python_outages clients/600_python_roles clients/820_python_mark clients/905_python_past_orm
	clients/906_python_missing_extension clients/952_python_neighbours clients/961_python_leftovers));

done_testing();
