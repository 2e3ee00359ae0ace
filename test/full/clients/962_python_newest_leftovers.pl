# 961_python_leftovers.pl, python_session_settings.pl and prepared_statements.pl, with the newest psycopg, Django and SQLAlchemy.
# Only in a release run: it repeats 961_python_leftovers with other libraries.
# Needs: pgbouncer
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

local $ENV{QLOG_DRIVER} = 'psycopg';
direct_suite_ok(pytest("$ENV{TEST_CONDA}/bin/python", 'test_leftovers.py', 'test_prepared.py', 'test_session_settings.py'));

# Only psycopg 3 has pipelines.
local $QlogPackages::schema = q{"My %s :qlog."};
local $QlogPackages::usual_run = 'pooled';
suites_ok(pytest("$ENV{TEST_CONDA}/bin/python", 'test_past_orm.py'));

done_testing();
