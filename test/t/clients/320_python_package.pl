# The Python package: producers and the class Worker, through a pooler and against version 1.0.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(pytest('python3', qw(test_producer.py test_worker.py)));

done_testing();
