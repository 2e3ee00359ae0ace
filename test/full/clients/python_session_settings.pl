# What a job or its hooks set on an ORM's connection outside the job's transaction reaches no later job, and no client of a pooler.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(pytest('python3', 'test_session_settings.py'));

done_testing();
