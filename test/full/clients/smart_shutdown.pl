# Handlers with their own connections outlast a smart shutdown of QLOG_SECONDS (2), in Python and Node.js.
# Only a release run has the cases with a pooler, and asyncio.
# Needs: pgbouncer python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use JSON::PP 'encode_json';
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPackages ();
use QlogSize;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 50' ]);
my $stopping = QlogNode->started('stopping', extension => 0);
my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir_short(), PostgreSQL::Test::Cluster::get_free_port());
my @selection = is_release_run() ? () : qw(-k direct);
my $bouncer;

END { local $?; $bouncer->kill_kill(grace => 1) if $bouncer; }

# This session keeps the other server in its smart shutdown.
my $keeper = QlogWire->to($stopping);
system_or_bail(qw(pg_ctl stop -m smart --no-wait -D), $stopping->data_dir);

# Each case writes its role into the file "users".
append_to_file("$dir/users", '');
append_to_file("$dir/pgbouncer.ini", join "\n",
	'[databases]', '* = host=' . $node->host . ' port=' . $node->port,
	'[pgbouncer]', "listen_port = $port", "unix_socket_dir = $dir", 'auth_type = trust', "auth_file = $dir/users",
	'pool_mode = transaction', 'server_login_retry = 1', "pidfile = $dir/pid", '');
$bouncer = IPC::Run::start([ 'pgbouncer', "$dir/pgbouncer.ini" ], '<', '/dev/null', '>&', "$dir/output");
$node->wait_until(sub { -s "$dir/pid" }, 'PgBouncer to come up');

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python:$ENV{TEST_INPUTS}/test/clients/cases";
local $ENV{QLOG_SERVERS} = encode_json({
	own => { host => $node->host, port => $node->port },
	pooler => { host => $dir, port => $port },
	stopping => { host => $stopping->host, port => $stopping->port }
});
foreach my $agent (qw(threads node), is_release_run() ? 'asyncio' : ())
{
	local $ENV{QLOG_AGENT} = $agent;
	QlogPackages::suite_ok($agent, 'python3', "$ENV{TEST_INPUTS}/test/clients/cases/main.py", @selection, 'shutdown');
}
$_->stop foreach $node, $stopping;

done_testing();
