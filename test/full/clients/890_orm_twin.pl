# 329_worker_twin.pl, with handlers that write through each ORM, directly and behind PgBouncer.
# Needs: python3-psycopg python3-psycopg2 python3-sqlalchemy python3-greenlet python3-asyncpg python3-django pgbouncer
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10
# Only in a release run: it repeats 329_worker_twin with other libraries.

use strict;
use warnings;

use FindBin;

# The modules of PostgreSQL set themselves up only if they are loaded at compile time.
use QlogNode;

our %orms = (node => [qw(knex drizzle kysely)], threads => [qw(django sqlalchemy)], asyncio => ['asyncpg']);
defined do "$FindBin::Bin/329_worker_twin.pl" or die $@ || $!;
