# The Node.js package: traces and metrics with OpenTelemetry's SDK, steering, declared queues, and the hook for deaths.
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.28.21 @opentelemetry/sdk-metrics@3.1.2 @sentry/node@11.27.0
# Needs from npm: @opentelemetry/instrumentation-pg@0.79.1 @opentelemetry/sdk-trace@3.1.2 @opentelemetry/context-async-hooks@3.1.2 @opentelemetry/core@3.1.2

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], qw(steering.test.js telemetry.test.js sentry.test.js)));

done_testing();
