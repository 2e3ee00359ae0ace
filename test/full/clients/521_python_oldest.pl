# The command qlog-worker, the guard and the helpers for tests, with the oldest libraries that the Python package allows.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg-pool python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(pytest('python3', qw(test_guard.py test_command.py)));

done_testing();
