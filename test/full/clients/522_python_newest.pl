# The Python package with the newest psycopg, Django and SQLAlchemy: ORMs, the guard, roles and the helpers for tests.
# Needs: pgbouncer
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

local $ENV{QLOG_DRIVER} = 'psycopg';
suites_ok(pytest("$ENV{TEST_CONDA}/bin/python", qw(test_guard.py test_orms.py test_roles.py test_frozen_time.py)));

done_testing();
