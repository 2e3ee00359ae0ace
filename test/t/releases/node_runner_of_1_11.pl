# The tests that 1.11 has for the producers, runners and examples of Node.js, and its table of cases.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: pgbouncer python3-psycopg
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.28.21 typeorm@0.3.31
# Needs from npm: lossless-json@4.3.3

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', qw(
	clients/321_node_package clients/326_node_runner clients/327_node_examples clients/530_node_cases
	clients/531_node_process clients/610_node_pooler clients/830_node_job_transaction clients/879_node_isolation));

done_testing();
