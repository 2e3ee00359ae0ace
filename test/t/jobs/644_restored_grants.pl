# A dump of qlog_jobs 1.3 with grants on the internal tables or functions restores without an error, and opens no result to a role that may not pop.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(without_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $install = "create extension qlog_jobs version '1.3' cascade";
my %sources = (
	defaults => "alter default privileges grant all on tables to reports; alter default privileges grant all on sequences to reports; $install",
	functions => "$install; grant execute on all functions in schema _qlog_jobs to reports",
	grants => "$install; grant all on all tables in schema _qlog_jobs to public; grant select (result) on _qlog_jobs.members to reports");
my $privileges = q{
	select relname, attname, grantee::regrole, privilege_type
	from pg_class c, lateral (select '', relacl union all select attname, attacl from pg_attribute where attrelid = c.oid) a (attname, acl), aclexplode(acl)
	where relnamespace = '_qlog_jobs'::regnamespace and grantee <> relowner order by 1, 2, 3, 4};

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql('create role app; create role reports; create extension qlog_jobs cascade');

foreach my $source (sort keys %sources)
{
	my $copy = "${source}_copy";

	$node->sql("create database $_") foreach $source, $copy;
	$node->safe_psql($source, $sources{$source});
	without_jobs($node, $source, q{
		create table own (); grant select on own to reports;
		select queue_create(q), queue_grant(q, 'app', 'all') from unnest('{parts, after}'::text[]) q;
		select flow_push(flow_open('after'), 'parts', '1');
		select job_ack(lease_id, message_id, '"secret"') from queue_pop('parts')});
	system_or_bail('pg_dump', '-Fc', '-f', "$dir/$source", $source);
	command_ok([ 'pg_restore', '--exit-on-error', $source eq 'grants' ? '-j2' : '--single-transaction', '-d', $copy, "$dir/$source" ],
		"a dump with $source restores");
	is($node->safe_psql($copy, 'set role app; select result from job_outcomes; select result from job_flows, flow_members(flow_id)'),
		qq{"secret"\n"secret"}, 'with its results');
	like(($node->psql($copy, "set role reports; select result from _qlog_jobs.$_"))[2], qr/permission denied/, "another role cannot read the $_")
	  foreach qw(outcomes members);
	is($node->safe_psql($copy, $privileges), $node->sql($privileges), 'all internal privileges are those of a new installation');
	is($node->safe_psql($copy, "select has_table_privilege('reports', 'own', 'select')"), 't', 'and other grants stay');
}

is($node->sql("grant select on _qlog_jobs.flows to reports; select has_table_privilege('reports', '_qlog_jobs.flows', 'select')"), 't',
	'outside a restore, an administrator can grant them');
is($node->sqlstate('grant execute on function _qlog_jobs.finish_flows() to reports'), '42883', 'and a function that is gone is an error');
$node->stop;

done_testing();
