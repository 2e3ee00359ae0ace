# The Node.js package under an application's tools: the options and drivers of ORMs, a bundler, npm, and fake timers.
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.28.21 postgres@4.4.0
# Needs from npm: esbuild@0.28.2 vitest@3.2.7 jest@29.7.0 @sinonjs/fake-timers@15.5.0

use strict;
use warnings;

use QlogPackages;
use Test::More;

direct_suite_ok(node_test([], qw(orm_options.test.js tools.test.js)));

done_testing();
