# Runs the test programs of the Python and Node.js packages, which are in the packages' folders and in test/clients.

package QlogPackages;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogSize;
use Test::More;

our @EXPORT = qw(direct_suite_ok node_test pytest suites_ok);

my $packages = "$ENV{TEST_INPUTS}/doc/clients";

# pytest(PYTHON, FILE...): the command that runs these files of the Python package's tests.
sub pytest
{
	my ($python, @files) = @_;

	return ($python, qw(-m pytest -v -p no:cacheprovider --tb=short), map {"$packages/python/tests/$_"} @files);
}

# node_test(HOOKS, FILE...): the command that runs these files of the Node.js package's tests, one after the other.
# HOOKS are files of test/support, which are loaded first.
sub node_test
{
	my ($hooks, @files) = @_;
	my $folder = "$packages/node/test";

	return (qw(node --test --test-concurrency=1 --test-reporter=tap), (map {"--require=$folder/support/$_"} @$hooks), map {"$folder/$_"} @files);
}

# The schema behind the pooler. That of qlog_jobs must not have a dollar sign.
our $schema = q{"My %s :qlog. $&"};

# Which of the two runs a program gets, outside a release run: 'direct' or 'pooled'.
our $usual_run = 'direct';

my $bouncer;
my $servers = 0;

END { local $?; $bouncer->kill_kill(grace => 1) if $bouncer; }

# Starts PgBouncer in transaction mode, such that nothing of a session survives its transaction. Returns its host and port.
sub start_pooler
{
	my ($node, $user) = @_;
	my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir_short(), PostgreSQL::Test::Cluster::get_free_port());

	append_to_file("$dir/users", qq{"$user" ""\n});
	append_to_file("$dir/pgbouncer.ini", join "\n",
		'[databases]', '* = host=' . $node->host . ' port=' . $node->port,
		'[pgbouncer]', "listen_port = $port", "unix_socket_dir = $dir", 'auth_type = trust', "auth_file = $dir/users",
		'pool_mode = transaction', 'server_round_robin = 1', 'server_reset_query_always = 1', '');
	$bouncer = IPC::Run::start([ $ENV{QLOG_PGBOUNCER} // 'pgbouncer', "$dir/pgbouncer.ini" ], '<', \undef, '>&', "$dir/output");
	$node->wait_until(sub { -S "$dir/.s.PGSQL.$port" }, 'PgBouncer to come up');
	return ($dir, $port);
}

# Each line "ok NAME" or "not ok NAME" of the program is a test, and so is each result of pytest. Skipped tests do not count.
sub suite_ok
{
	my ($setting, @command) = @_;
	my $finished = IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default * 5, @command ], '<', \undef, '&>', \my $output);
	my $as_tap = $output =~ s{^\S*?([^/\s]+::.*?) (PASSED|FAILED|ERROR)\b.*}{($2 eq 'PASSED' ? 'ok' : 'not ok') . " $1"}mger;
	my @results = grep { !/# SKIP/ } $as_tap =~ /^ *((?:not )?ok .*)/mg;

	ok(!/^not/, "$setting: " . s/^(not )?ok //r) foreach @results;
	return ok($finished && @results, "$setting: the program succeeds") || diag $output;
}

# A release run runs a program twice, as a role without special rights: behind a pooler with the extension in a schema that is off the search path
# and needs quotes, and directly. The program's own statements take the schema from QLOG_SCHEMA.
sub suites_ok
{
	my (@command) = @_;
	my $node = QlogNode->started('main' . ++$servers, conf => ['fsync = off'], extension => 0);
	my $table = slurp_file("$ENV{TEST_INPUTS}/test/clients/schema.sql");

	$node->sql('create role tenant; create role app login in role tenant; create database pooled; create database direct');
	$node->safe_psql('pooled', "create schema $schema; grant usage, create on schema $schema to app; create extension qlog schema $schema; $table");
	$node->safe_psql('direct', "grant create on schema public to app; create extension qlog; $table");
	$node->sql('grant create on database pooled, direct to app');

	local $ENV{QLOG_ADMIN} = $node->connstr('postgres') . ' user=' . $node->sql('select current_user');
	local $ENV{PGUSER} = 'app';
	if (is_release_run() || $usual_run eq 'pooled')
	{
		local @ENV{qw(PGDATABASE QLOG_SCHEMA PGHOST PGPORT)} = ('pooled', $schema, start_pooler($node, 'app'));
		suite_ok('pooled', @command);
		$bouncer->kill_kill(grace => 1);
		undef $bouncer;
	}
	if (is_release_run() || $usual_run eq 'direct')
	{
		local @ENV{qw(PGDATABASE QLOG_SCHEMA PGHOST PGPORT)} = ('direct', 'public', $node->host, $node->port);
		suite_ok('direct', @command);
	}
	return $node->stop;
}

# Runs a program once, directly, as test/clients/with_server.sh does.
sub direct_suite_ok
{
	my (@command) = @_;
	my $node = QlogNode->started('main' . ++$servers, conf => ['fsync = off']);

	$node->sql('create role tenant; create role app login in role tenant; grant create on schema public to app; grant create on database postgres to app;'
		  . slurp_file("$ENV{TEST_INPUTS}/test/clients/schema.sql"));
	local $ENV{QLOG_ADMIN} = 'host=' . $node->host . ' port=' . $node->port . ' user=' . $node->sql('select current_user');
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE QLOG_SCHEMA)} = ($node->host, $node->port, 'app', 'postgres', 'public');
	local $ENV{QLOG_SERVER_LOG} = $node->logfile;
	suite_ok('direct', @command);
	return $node->stop;
}

1;
