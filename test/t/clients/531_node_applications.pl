# The Runner of the Node.js package in applications: through a pooler, and with the oldest driver against version 1.0.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0 lossless-json@4.3.3

use strict;
use warnings;

use PostgreSQL::Test::Cluster;
use QlogPackages;
use Test::More;

my $dir = "$ENV{TEST_INPUTS}/test/clients/node";

local $ENV{PROBE_PORT} = PostgreSQL::Test::Cluster::get_free_port();
suites_ok('node', '--require', "$dir/oldest_pg.js", "$dir/applications.js");

done_testing();
