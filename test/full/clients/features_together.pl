# Both runners work off jobs that combine keys, limits, batches, replacements, delays, steps, held keys and up to 300 queues. The jobs
# call a service with a ban and an outage, also behind PgBouncer and through a kill. test/clients/together has the cases and the model.
# A release run has each pair of features, and all planted faults. QLOG_SEED draws other cases, and QLOG_CASES selects some as pytest's -k does.
# Needs: python3-pytest python3-psycopg pgbouncer
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPackages ();
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 60', 'qlog.shards = 2', 'log_statement = none' ]);
my $user = $node->sql('select current_user');
my $home = PostgreSQL::Test::Utils::tempdir;

system_or_bail('sh', '-ec',
	"cd '$home'; mkdir node_modules; cp -r '$inputs/doc/clients/node' node_modules/qlog-pg; cp '$inputs'/test/clients/together/* .");

local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, $user, 'postgres');
local @ENV{qw(POOLER_HOST POOLER_PORT)} = QlogPackages::start_pooler($node, $user);
local $ENV{PYTHONPATH} = "$inputs/doc/clients/python";
local $ENV{WORKER_LOG} = $node->logfile =~ s/\.log$/_workers.log/r;

QlogPackages::suite_ok('together', qw(python3 -m pytest -v -p no:cacheprovider --tb=short --durations=0),
	'-k', $ENV{QLOG_CASES} // '', "$home/test_together.py");
$node->stop;

done_testing();
