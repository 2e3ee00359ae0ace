# What a job of the Python package sets ends with it, also on a server that lacks qlog.job_transaction.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $QlogPackages::schema = q{"My %s :qlog."};
local $QlogPackages::usual_run = 'pooled';
suites_ok(pytest('python3', 'test_mark.py'));

# These need a session of their own.
direct_suite_ok(pytest('python3', 'test_mark.py'), '-k', 'TestDb and (reset or between_steps or stray or leaks)');

done_testing();
