# The Python package: awkward batches with each library, directly, and in a release run through a pooler.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(pytest('python3', 'test_payloads.py'));

done_testing();
