# 950_failure_twin.pl, with the newest Django and SQLAlchemy on psycopg 3.
# Needs: pgbouncer
# Needs from conda-forge: python=3.12 psycopg=3.3.3 psycopg-pool=3.3.0 psycopg2 django=6.0.3 sqlalchemy=2.1.4 greenlet=3 pytest freezegun time-machine opentelemetry-sdk=1.44.0 sentry-sdk=2.55.0
# Only in a release run: it repeats 950_failure_twin with other libraries.

use strict;
use warnings;

use FindBin;

# The modules of PostgreSQL set themselves up only if they are loaded at compile time.
use QlogNode;
use Test::More;

plan skip_all => 'micromamba is not installed' unless $ENV{TEST_CONDA};

local $ENV{QLOG_DRIVER} = 'psycopg';
our $python = "$ENV{TEST_CONDA}/bin/python";
our $libraries = [qw(django sqlalchemy async_sqlalchemy)];
defined do "$FindBin::Bin/950_failure_twin.pl" or die $@ || $!;
