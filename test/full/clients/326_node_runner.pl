# The Runner of the Node.js package: through a pooler, and with the oldest driver directly.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

delete local $ENV{PGAPPNAME};
suites_ok(node_test(['oldest_pg.js'], qw(runner.test.js transaction.test.js schedules.test.js outages.test.js)));

done_testing();
