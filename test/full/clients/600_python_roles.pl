# Python's runners with a pooler's settings, with a role that has the guard, and while the time is frozen.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django python3-freezegun

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(pytest('python3', qw(test_roles.py test_frozen_time.py)));

done_testing();
