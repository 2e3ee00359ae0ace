# The tests that 1.11 has for Django's tasks, and for outcomes, flows and the endings of jobs in both packages.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: python3-psycopg python3-psycopg2 python3-pip python3-setuptools python3-wheel
# Needs: python3-pytest python3-sqlalchemy python3-greenlet python3-django
# Needs: patch
# Needs from npm: pg@8 lossless-json@4.3.3
# Needs from conda-forge: python=3.13 django=6.0.3 psycopg=3.2.3

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', qw(
	jobs/542_jobs_packages jobs/543_django_tasks clients/965_endings clients/998_push_statements
	clients/limits_over_all_consumers clients/server_conflicts clients/suspects));

done_testing();
