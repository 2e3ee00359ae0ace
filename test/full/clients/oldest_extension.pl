# The packages and qlog_report refuse an extension that is too old, and a runner a router without qlog's library. Each hint is followed.
# Needs: python3-psycopg python3-celery
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER PYTHONPATH)} =
  ($node->host, $node->port, 'postgres', $node->sql('select current_user'), "$ENV{TEST_INPUTS}/doc/clients/python");

my %programs = (
	(map { ("Python's $_" => [ 'python3', "$ENV{TEST_INPUTS}/test/clients/oldest_extension.py", $_ ]) } qw(push producer celery runner async_runner)),
	(map { ("Node.js's $_" => [ 'node', "$ENV{TEST_INPUTS}/test/clients/oldest_extension.cjs", $_ ]) } qw(push producer runner)),
	qlog_report => [ 'sh', '-c', 'qlog_report --output=- >/dev/null && echo done' ]);
my @runners = ("Python's runner", "Node.js's runner");
my @pushes = ("Python's push", "Node.js's push");
my @checking = (@runners, "Python's async_runner", "Python's producer", "Python's celery", "Node.js's producer");

sub output_of { return join "\n", run_command([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, @{ $programs{ $_[0] } } ]) }

# Each program must fail with this error. Returns the command that the last one names.
sub refused_ok
{
	my ($error, $case, @names) = @_;
	my $output;

	foreach my $name (@names)
	{
		like($output = output_of($name), qr/\A\n.*$error/s, "$name refuses $case");
	}
	return ($output =~ /a superuser, run: ((?:ALTER EXTENSION \w+ UPDATE(?:; )?)+)/)[0];
}

sub works_ok
{
	my ($case, @names) = @_;

	foreach my $name (@names)
	{
		$node->sql("select queue_push('q', '1')");
		like(output_of($name), qr/\Adone\n\z/, "$name works $case");
	}
	return;
}

$node->sql("create extension qlog version '1.0'; select queue_create('q', '{\"retry_limit\": 0}'), queue_push('q', '1')");
refused_ok(qr/the extension qlog is outdated.* run: ALTER EXTENSION qlog UPDATE/, 'qlog 1.0, which lacks its function', @pushes);

$node->sql("alter extension qlog update to '2.0'");
works_ok('with qlog 2.0, because it checks nothing', @pushes);
refused_ok(qr/qlog is older than 3\.0\n.* run: ALTER EXTENSION qlog UPDATE/, 'qlog 2.0', 'qlog_report');
my $command = refused_ok(qr/needs at least qlog 3\.0, but the database has qlog 2\.0;/, 'qlog 2.0', @checking);
is($node->sql("select popped from qlog_stat_queues where queue = 'q'"), 0, 'no message has lost an attempt');
$node->sql($command);
works_ok('after that command', @checking, 'qlog_report');

$node->sql("set client_min_messages = error; create extension qlog_jobs version '1.3'");
$command = refused_ok(qr/needs at least qlog_jobs 3\.0, but the database has qlog_jobs 1\.3;/, 'qlog_jobs 1.3', @runners);
$node->sql($command);
works_ok('after that command', @runners);

# Only the numbers change here. As a text, 10.0 would precede 3.0. Another extension's version need not be a number.
$node->sql("update pg_extension set extversion = '1.9' where extname ~ '^qlog'; update pg_extension set extversion = '1.0beta' where extname = 'plpgsql'");
is(refused_ok(qr/has qlog 1\.9 and qlog_jobs 1\.9;/, 'the number 1.9', $_), 'ALTER EXTENSION qlog UPDATE; ALTER EXTENSION qlog_jobs UPDATE', 'and names both commands')
  foreach @runners;
foreach my $version (qw(3.0 10.0))
{
	$node->sql("update pg_extension set extversion = '$version' where extname ~ '^qlog'");
	works_ok("with the number $version", @runners, 'qlog_report');
}

SKIP:
{
	skip 'this PostgreSQL has no PL/Proxy', 1 unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");

	my $router = QlogNode->started('router', extension => 0, conf => [ 'fsync = off', "shared_preload_libraries = ''" ]);

	$router->sql(qq{
		create extension qlog_router version '1.2' cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=postgres');
		create user mapping for public server qlog;
		select qlog_router.spread('{0}')});
	local $ENV{PGPORT} = $router->port;
	$router->sql(refused_ok(qr/needs at least qlog_router 1\.3, but the database has qlog_router 1\.2;/, 'qlog_router 1.2', @runners));

	works_ok('through a router without the library', @pushes, "Python's producer", "Node.js's producer");
	refused_ok(qr/add qlog to the router's shared_preload_libraries, and restart it/, 'a router without the library', @runners);
	$router->append_conf('postgresql.conf', "shared_preload_libraries = 'qlog'");
	$router->restart;
	works_ok('through a router that preloads qlog', @runners);
	$router->stop;
}
$node->stop;

done_testing();
