# After GRANT ... ON ALL FUNCTIONS, a dump names functions that today's extensions lack. It still restores in one transaction.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs);
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $dump = $node->basedir . '/dump';
my $grant_all = q{
	select format('revoke execute on all routines in schema %1$I from public; grant execute on all routines in schema %1$I to app', nspname)
	from pg_namespace where nspname !~ '^(pg_|information_schema)' \gexec};

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql('create role app; create role stranger');

# restores_ok(NAME, INSTALLATION, FUNCTION): the function is one that is still there.
sub restores_ok
{
	my ($name, $installation, $function) = @_;

	$node->sql("drop database if exists $_; create database $_") foreach qw(old restored);
	$node->safe_psql('old', "$installation; $grant_all");
	system_or_bail('pg_dump', '-Fc', '-f', $dump, 'old');
	command_ok([ qw(pg_restore --single-transaction -d restored), $dump ], "$name: the dump is restored");
	is($node->safe_psql('restored', "select has_function_privilege(r, '$function', 'execute') from unnest('{app, stranger}'::name[]) r"),
		"t\nf", "$name: with its other grants");
	return;
}

foreach my $version (grep { !/^1\.0-/ } QlogRelease::names())
{
	my $jobs = $version =~ /^1\.[12]$/ ? '' : old_jobs($node, $version);

	restores_ok($version, "create extension qlog version '$version'; $jobs", 'qlog_leases()');
}
restores_ok('in its own schema', q{create extension qlog version '1.11'; create extension qlog_own_schema}, 'qlog.qlog_leases()');
restores_ok('pgmq', q{create extension pgmq version '1.12.0' cascade}, 'pgmq._create_partitioned(text, text, text)');
SKIP:
{
	skip 'PL/Proxy is not installed', 2 unless $node->sql(q{select count(*) from pg_available_extensions where name = 'plproxy'});
	restores_ok('the router', q{create extension qlog_router version '1.1' cascade}, 'queue_drop(text, boolean)');
}

is($node->sqlstate('grant execute on function public.qlog_leases_1_2() to app'), '42883', 'outside a restore, such a grant fails');
is($node->sqlstate(q{set search_path = ''; grant execute on function public.qlog_leases_1_3() to app}), '42883', 'and so does any other in a restore');
is( $node->sql(q{create function qlog_leases_1_2() returns int return 1; set search_path = '';
		revoke execute on function public.qlog_leases_1_2() from public; select has_function_privilege('app', 'public.qlog_leases_1_2()', 'execute')}),
	'f', "a user's function of that name gets its grants");
$node->stop;

done_testing();
