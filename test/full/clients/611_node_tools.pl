# The Node.js package under an application's tools: the options and drivers of ORMs, a bundler, npm, and fake timers.
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10 postgres@4.4.0
# Needs from npm: esbuild@0.28.2 vitest@5.1.2 jest@30.5.2 @sinonjs/fake-timers@16.0.1

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], qw(orm_options.test.js tools.test.js)));

done_testing();
