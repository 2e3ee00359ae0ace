# The tests that 1.11 has for long jobs, steering, telemetry and tools in Node.js.
# Only in a full run: today's tests of the packages have taken these over.
# Needs: pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.28.21 postgres@4.4.0 lossless-json@4.3.3 esbuild@0.28.2
# Needs from npm: vitest@3.2.7 jest@29.7.0
# Needs from npm: @sinonjs/fake-timers@15.5.0 @opentelemetry/sdk-metrics@3.1.2 @sentry/node@11.27.0
# Needs from npm: @opentelemetry/instrumentation-pg@0.79.1
# Needs from npm: @opentelemetry/sdk-trace@3.1.2 @opentelemetry/context-async-hooks@3.1.2 @opentelemetry/core@3.1.2

use strict;
use warnings;

use QlogReleasedClients;
use Test::More;

released_tests_ok('1.11', qw(
	clients/611_node_tools clients/614_node_long_jobs clients/615_node_steps clients/616_node_watch_and_steer
	clients/617_node_application clients/875_node_failing_steps));

done_testing();
