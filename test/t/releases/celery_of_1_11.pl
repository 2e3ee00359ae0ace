# The tests that 1.11 has for the transport for Celery.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: pgbouncer python3-pytest python3-psycopg python3-psycopg2 python3-sqlalchemy python3-django python3-celery
# Needs: patch

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', 'clients/celery_broker');

done_testing();
