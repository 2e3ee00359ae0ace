# The Python package's transport with Debian's Celery, behind a pooler.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-django python3-celery python3-gevent

use strict;
use warnings;

use QlogPackages;
use Test::More;

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
local $QlogPackages::usual_run = 'pooled';

# Each part has its own server and time limit.
suites_ok(pytest('python3'), "$ENV{TEST_INPUTS}/test/clients/celery_broker", '-k', $_)
  foreach 'not test_outages and not test_lost_leases', 'test_outages', 'test_lost_leases';

done_testing();
