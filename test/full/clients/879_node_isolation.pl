# The Node.js package: a stale statement, a dead connection, an advisory lock or a blocked COMMIT harms no other job.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

foreach my $versions ('newest', 'oldest')
{
	local $ENV{QLOG_VERSIONS} = $versions;
	direct_suite_ok(node_test(['oldest_pg.js'], 'isolation.test.js'));
}

done_testing();
