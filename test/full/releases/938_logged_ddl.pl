# A database that logs its DDL can install and update each of qlog's extensions.
#
# The event trigger's function belongs to an ordinary role, and calls another function and a domain of that role.
# So code that is not qlog's runs inside each script. The log shows that it did.

use strict;
use warnings;

use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'client_min_messages = error' ]);

$node->sql(q{
	create role auditor;
	create schema audit authorization auditor;
	set role auditor;
	create domain audit.tag as text check (value <> '');
	create function audit.caller() returns text language sql stable as 'select session_user::text';
	create table audit.ddl (who text default audit.caller(), tag audit.tag);
	create function audit.log_ddl() returns event_trigger
		language plpgsql security definer set search_path = pg_catalog, pg_temp
		as 'begin insert into audit.ddl (tag) values (tg_tag); end';
	reset role;
	create event trigger log_ddl on ddl_command_end execute function audit.log_ddl()});

# Runs a statement, which must succeed and leave the command `tag` in the log.
sub is_logged
{
	my ($statement, $tag) = @_;

	$node->sql('truncate audit.ddl');
	is(($node->psql('postgres', $statement))[2], '', $statement);
	is($node->sql("select count(*) > 0 from audit.ddl where tag = '$tag'"), 't', "$tag is logged");
	return;
}

# The oldest version of each extension. The router needs PL/Proxy.
my @extensions = ([ qlog => '1.0' ], [ qlog_jobs => '1.3' ], [ pgmq => '1.12.0' ]);
push @extensions, [ qlog_router => '1.0', 'schema routed cascade' ]
  if $node->sql(q{select count(*) from pg_available_extensions where name in ('plproxy', 'qlog_router')}) == 2;
$node->sql('create schema routed');

subtest 'the oldest versions are installed and updated' => sub {
	foreach my $extension (@extensions)
	{
		my ($name, $version, $options) = @$extension;

		is_logged("create extension $name version '$version' " . ($options // ''), 'CREATE FUNCTION');
		is_logged("alter extension $name update", 'ALTER EXTENSION');
	}
};

subtest 'the current versions are installed' => sub {
	$node->sql('drop extension if exists qlog, qlog_router cascade; drop schema if exists pgmq');
	is_logged('create extension qlog_own_schema cascade', 'CREATE FUNCTION');
	is_logged("create extension $_->[0] " . ($_->[2] // ''), 'CREATE FUNCTION')
	  foreach @extensions[ 1 .. $#extensions ];
};

$node->stop;
done_testing();
