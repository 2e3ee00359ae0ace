# Pushes in the transactions of Postgres.js and Sequelize. long/532_node_libraries has their oldest versions.
# Needs: pgbouncer
# Needs from npm: pg@8 postgres@4.4.0 postgres-3@npm:postgres@3.4.12 sequelize@6.37.8

use strict;
use warnings;

use QlogPackages;
use QlogSize;
use Test::More;

suites_ok(node_test([], 'drivers.test.js'));

# Behind the pooler, the name of qlog's schema has a dollar sign, which Sequelize could take for a parameter. A release run has had that.
local $QlogPackages::usual_run = 'pooled';
suites_ok(node_test([], 'drivers.test.js')) unless is_release_run();

done_testing();
