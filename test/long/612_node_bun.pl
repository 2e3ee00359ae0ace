# The Node.js package under Bun, with Bun's own driver.
# Needs from npm: pg@8 drizzle-orm@0.45.4 bun@1.5.0

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogPackages;
use Test::More;

# npm runs no install script here, so the program is still in the package for this platform.
my ($manifest) = run_command([ 'node', '-p', 'require.resolve("bun/package.json")' ]);
local $ENV{QLOG_BUN} = (glob($manifest =~ s{/bun/package\.json$}{/\@oven/bun-*/bin/bun}r))[0];
direct_suite_ok(node_test([], 'large/bun.test.js'));

done_testing();
