# The Runner of the Node.js package: through a pooler, and with the oldest driver against version 1.0.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

my $dir = "$ENV{TEST_INPUTS}/test/clients/node";

delete local $ENV{PGAPPNAME};
suites_ok('sh', '-ec', 'for program in runner silence; do node --require "$0/oldest_pg.js" "$0/$program.js"; done', $dir);

done_testing();
