# The Python package's traces and metrics, with OpenTelemetry's SDK, and its deaths with Sentry's.
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

direct_suite_ok(pytest("$ENV{TEST_CONDA}/bin/python", qw(test_telemetry.py test_sentry.py)));

done_testing();
