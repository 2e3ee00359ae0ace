# The tests that 1.11 has for the Producers of both packages, and for pg-native.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: pgbouncer python3-pytest python3-psycopg g++ libpq-dev
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0 typeorm@0.3.31 postgres@4.4.0 pg-native-source@npm:pg-native@3.9.1

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', qw(clients/python_producer clients/node_producer clients/producers clients/node_native));

done_testing();
