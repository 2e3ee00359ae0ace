# The Python package's transport with the newest Celery, Kombu, Django and SQLAlchemy.
# Only in a release run: it repeats celery_broker.pl with other libraries.
# Needs: pgbouncer
# Needs from conda-forge: python=3.12 celery=5.6.3 kombu=5.6.2 psycopg=3.3.3 django=6.0.3 sqlalchemy=2.1.4 pytest

use strict;
use warnings;

use QlogPackages;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";

# Each part has its own server and time limit.
suites_ok(pytest("$ENV{TEST_CONDA}/bin/python"), "$ENV{TEST_INPUTS}/test/clients/celery_broker", '-k', $_)
  foreach 'not test_outages and not test_lost_leases', 'test_outages', 'test_lost_leases';

done_testing();
