# The Node.js package with the oldest and the newest ORMs that the manual names, long jobs with the oldest pg, and OpenTelemetry. 327_node_examples and 328_node_prisma have the other versions.
# Needs: pgbouncer
# Needs from npm: pg@8 drizzle-orm-oldest@npm:drizzle-orm@0.34.1 knex-oldest@npm:knex@2.0.0 kysely-oldest@npm:kysely@0.26.3 typeorm-oldest@npm:typeorm@0.3.31
# Needs from npm: drizzle-orm-newest@npm:drizzle-orm@1.0.0-rc.6 knex@3.3.0 kysely@0.29.10 typeorm@1.1.4
# Needs from npm: @prisma/orm-postgres@8.0.1 @opentelemetry/instrumentation-pg@0.80.0 pg-oldest@npm:pg@8.8.0
# Needs from npm: postgres-oldest@npm:postgres@3.0.0 sequelize-oldest@npm:sequelize@6.1.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

foreach my $age (qw(oldest newest))
{
	local $ENV{QLOG_VERSIONS} = $age;
	suites_ok(node_test(['versions.js'], 'orms.test.js'));
	direct_suite_ok(node_test([ ($age eq 'oldest' ? 'oldest_pg.js' : ()), 'versions.js' ], qw(long_jobs.test.js steps.test.js)));
}
suites_ok(node_test([], 'large/tracing_and_prisma.test.js'));

local $ENV{QLOG_VERSIONS} = 'oldest';
suites_ok(node_test(['versions.js'], 'drivers.test.js'));

done_testing();
