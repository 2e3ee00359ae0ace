# The table of cases that 1.3 has for runners, with Node.js, and its tests of outcomes and flows in both packages.
# Only in a full run: the tests of 1.4 have taken these over.
# Needs: python3-psycopg python3-psycopg2
# Needs from npm: pg@8 lossless-json@4.3.3

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.3', qw(clients/530_node_cases jobs/542_jobs_packages));

done_testing();
