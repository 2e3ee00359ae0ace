# A push of the Node.js package in a transaction of Prisma, and pushes with the oldest driver. Prisma's tools are large.
# Needs: pgbouncer
# Needs from npm: pg@8 pg-oldest@npm:pg@8.8.0 drizzle-orm@0.45.4 kysely@0.29.10 prisma@7.10.1 @prisma/client@7.10.1 @prisma/adapter-pg@7.10.1

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogPackages;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir;
my $prisma = (run_command([ 'node', '-p', 'require.resolve("prisma/package.json")' ]))[0] =~ s{package\.json$}{build/index.js}r;

# A client with a driver adapter needs no engine, so Prisma must fetch none.
local @ENV{qw(PRISMA_SCHEMA_ENGINE_BINARY CHECKPOINT_DISABLE HOME PRISMA_CLIENT)} = ('/bin/false', 1, $dir, "$dir/client");
append_to_file("$dir/schema.prisma", <<'END');
generator client {
  provider = "prisma-client-js"
  output   = "client"
}
datasource db {
  provider = "postgresql"
}
END
system_or_bail('node', $prisma, 'generate', '--no-hints', '--schema', "$dir/schema.prisma");
suites_ok(node_test(['oldest_pg.js'], qw(orms.test.js producer.test.js)));

done_testing();
