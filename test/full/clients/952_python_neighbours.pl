# The Python package beside other clients: a SET behind a pooler, a pooler that is full, statistics, and libraries that go past an ORM.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(pytest('python3', 'test_neighbours.py'));

local $QlogPackages::schema = q{"My %s :qlog."};
local $QlogPackages::usual_run = 'pooled';
suites_ok(pytest('python3', 'test_past_orm.py'));

done_testing();
