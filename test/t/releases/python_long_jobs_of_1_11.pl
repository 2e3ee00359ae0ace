# The tests that 1.11 has for Python's long jobs, steering and telemetry, and its table of cases.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: python3-psycopg pgbouncer python3-pytest python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg
# Needs: python3-django python3-pip python3-setuptools python3-wheel
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', qw(
	clients/520_python_cases clients/603_python_long_jobs clients/605_python_steering clients/606_python_telemetry
	clients/607_python_shop clients/880_python_failing_steps));

done_testing();
