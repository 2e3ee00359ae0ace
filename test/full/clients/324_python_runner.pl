# Runner and AsyncRunner of the Python package, with ORMs and schedules: through a pooler and directly.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django tzdata

use strict;
use warnings;

use QlogPackages;
use Test::More;

# 318_quick_packages runs the main file directly.
local $QlogPackages::usual_run = 'pooled';
suites_ok(pytest('python3', qw(test_runner.py test_orms.py test_schedules.py)));

done_testing();
