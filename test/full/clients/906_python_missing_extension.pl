# A missing or outdated qlog_jobs costs a job of the Python package no attempt.
# Needs: python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(pytest('python3', 'test_missing_extension.py'));

done_testing();
