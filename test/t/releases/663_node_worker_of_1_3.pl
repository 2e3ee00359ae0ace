# The tests that 1.3 has for the producers, the class Worker and the examples of Node.js.
# Only in a full run: the tests of 1.4 have taken these over.
# Needs: pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.28.21 typeorm@0.3.31

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.3', qw(clients/321_node_package clients/327_node_examples));

done_testing();
