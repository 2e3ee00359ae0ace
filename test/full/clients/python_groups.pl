# The Python package beside other services: its functions and runners with a consumer group, through a pooler and directly.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $QlogPackages::schema = q{"My %s :qlog."};
suites_ok(pytest('python3', 'test_groups.py'));

done_testing();
