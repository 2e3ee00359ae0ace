# Both packages serve a named group with the oldest extension that they take, and through a router. What is missing there is refused clearly.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

local @ENV{qw(PGHOST PGPORT PGUSER PYTHONPATH)} = ($node->host, $node->port, $node->sql('select current_user'), "$ENV{TEST_INPUTS}/doc/clients/python");

my %programs = (python => 'one_group.py', node => 'one_group.cjs');

# Runs both programs on a database. %expected has a pattern for the outcome of each call that is checked.
sub programs_ok
{
	my ($database, %expected) = @_;

	local $ENV{PGDATABASE} = $database;
	foreach my $name (sort keys %programs)
	{
		my ($output, $errors) = run_command(
			[ 'timeout', $PostgreSQL::Test::Utils::timeout_default, $name =~ s/python/python3/r, "$ENV{TEST_INPUTS}/test/clients/$programs{$name}" ]);

		like($output, qr/\Alast attempt: false\nlast attempt: true\n/, "$database, $name: the runner subscribes its group, and knows the limit") or diag $errors;
		like($output, qr/^$_: $expected{$_}/m, "$database, $name: $_") foreach sort keys %expected;
	}
	return;
}

my $backlog = 'select queue, consumer_group, state from qlog_messages order by 1';
my %letters = ('dead letters' => 'done', 'dead letters of no group' => '.*has no default consumer group');

$node->sql('create database oldest');
$node->safe_psql('oldest', "create extension qlog version '3.0'");
programs_ok('oldest', %letters, map { $_ => 'done' } qw(counts cancel reschedule limit pause));
is($node->safe_psql('oldest', $backlog), "node|search|ready\npython|search|ready", 'the other group keeps its message');

SKIP:
{
	skip 'this PostgreSQL has no PL/Proxy', 1 unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");

	$node->sql('create database router');
	$node->safe_psql('router', qq{
		create extension qlog_router cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=postgres');
		create user mapping for public server qlog;
		select qlog_router.spread('{0}')});
	programs_ok('router', map { $_ => 'this call does not work through a router' } qw(counts cancel reschedule));
	is($node->sql($backlog), "node|search|ready\npython|search|ready", 'the other group keeps its message');
}
$node->stop;

done_testing();
