# The tests that 1.3 has for the runner of Node.js.
# Only in a full run: the tests of 1.4 have taken these over.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0 lossless-json@4.3.3

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.3', qw(clients/326_node_runner clients/531_node_applications));

done_testing();
