# The guard holds for a handler that goes past its ORM, on a direct connection.
# Needs: python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(pytest('python3', 'test_past_orm.py'));

done_testing();
