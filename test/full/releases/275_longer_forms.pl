# A function that gains arguments in 1.1 is no way around what is revoked from its form of 1.0: before the update, after it, or in a dump.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $dump = $node->basedir . '/dump';

$node->sql(q{create role app; create role stranger; create database restored;
	create extension qlog version '1.0';
	revoke execute on function queue_redrive from public;
	grant execute on function queue_redrive to app;
	select queue_create('q'), queue_grant('q', 'public', 'all');
	alter extension qlog update});
command_ok([ 'pg_dump', '-f', $dump, $node->connstr('postgres') ], 'pg_dump');
$node->safe_psql('restored', "\\i $dump");
foreach my $database (qw(postgres restored))
{
	foreach my $call (q{queue_redrive('q')}, q{queue_redrive('q', batch => 1::bigint)}, q{queue_redrive('q', only_group => true)})
	{
		is($node->safe_psql($database, "set client_min_messages = error; set role app; select $call"), 0, "$database: the grantee may call $call");
		like(($node->psql($database, "set role stranger; select $call"))[2], qr/permission denied for function queue_redrive/, 'and a stranger may not');
	}
}
$node->stop;

done_testing();
