# The Python package with the newest psycopg, Django and SQLAlchemy: producers, runners, schedules and the command.
# Only in a release run: it repeats 320_python_package, 324_python_runner and 521_python_oldest with other libraries.
# Needs: pgbouncer
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

local $ENV{QLOG_DRIVER} = 'psycopg';
suites_ok(pytest("$ENV{TEST_CONDA}/bin/python", qw(test_producer.py test_payloads.py test_runner.py test_schedules.py test_command.py)));

done_testing();
