# The Producers of the Python package directly, and their twin test behind a pooler. A release run has both ways for each.
# Needs: pgbouncer python3-pytest python3-psycopg

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(pytest('python3', qw(test_shared_producer.py test_producer_timeout.py)));
local $QlogPackages::usual_run = 'pooled';
suites_ok(pytest('python3', 'test_producer_twin.py'));

done_testing();
