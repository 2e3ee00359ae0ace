# Long jobs in the Python package, with the newest psycopg, Django and SQLAlchemy.
# Only in a release run: it repeats 603_python_long_jobs with other libraries.
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};
local $ENV{QLOG_DRIVER} = 'psycopg';

# These tests depend most on the libraries. 603_python_long_jobs runs all with the oldest ones.
direct_suite_ok(pytest("$ENV{TEST_CONDA}/bin/python", qw(test_autocommit.py test_interruptions.py test_steps.py test_tries.py)),
	'-k', 'retry or outside or savepoint or swallowed or run_job or server_ends or refused_commit or lost_connection_is');

done_testing();
