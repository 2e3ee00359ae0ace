# The Node.js package: traces and metrics with OpenTelemetry's SDK, steering, declared queues, and the hook for deaths.
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10 @opentelemetry/sdk-metrics@3.2.0 @sentry/node@11.31.0
# Needs from npm: @opentelemetry/instrumentation-pg@0.80.0 @opentelemetry/sdk-trace@3.2.0 @opentelemetry/context-async-hooks@3.2.0 @opentelemetry/core@3.2.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], qw(steering.test.js telemetry.test.js sentry.test.js)));

done_testing();
