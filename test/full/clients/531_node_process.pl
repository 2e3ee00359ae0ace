# The Runner of the Node.js package in an application's process and its tests: through a pooler, and with the oldest driver directly.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

suites_ok(node_test(['oldest_pg.js'], qw(process.test.js integers.test.js testing.test.js command.test.js)));

done_testing();
