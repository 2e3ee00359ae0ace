# A function that gains arguments in 1.1 is no way around what is revoked from its form of 1.0: before the update, after it, or in a dump.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogStored;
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
$node->sql('drop database restored');

# Each released form is revoked in turn, after the update. The router has no nodes here, so a call that it allows fails later.
foreach my $extension (qw(qlog qlog_router))
{
  SKIP:
	{
		skip 'PL/Proxy is not installed', 1
		  if $extension eq 'qlog_router' && !$node->sql(q{select count(*) from pg_available_extensions where name = 'plproxy'});
		$node->sql("create database $extension");
		$node->safe_psql($extension, "create extension $extension cascade");
		$node->safe_psql($extension, q{select queue_create('q'), queue_grant('q', 'public', 'all')}) if $extension eq 'qlog';
		foreach my $name (qw(queue_pop queue_pop_json queue_next queue_redrive))
		{
			foreach my $first ($name eq 'queue_redrive' ? 'queue' : qw(queue queues))
			{
				my $released = $node->safe_psql($extension, qq{select oid::regprocedure from pg_proc
					where proname = '$name' and proargnames[1] = '$first' and pronamespace = 'public'::regnamespace});
				my $call = sprintf '%s %s(%s, %s)', $name eq 'queue_next' ? 'call' : 'select', $name, $first eq 'queue' ? "'q'::text" : "array['q']",
				  $name eq 'queue_redrive' ? 'only_group => true' : "wait => interval '0', per_partition => 1";
				my $allowed = complaints($node, $extension, $call);

				is(complaints($node, $extension,
					"revoke execute on routine $released from public; grant execute on routine $released to app; set role app; $call"),
					$extension eq 'qlog' ? '' : $allowed, "$extension: the grantee may $call");
				like(complaints($node, $extension, "set role stranger; $call"), qr/ERROR:  permission denied for (function|procedure) $name$/m,
					'and a stranger may not');
				$node->safe_psql($extension, "grant execute on routine $released to public");
			}
		}
	}
}

$node->sql('create database strict; create role scraper in role pg_monitor');
is($node->safe_psql('strict', q{create extension qlog version '1.0';
	alter default privileges revoke execute on functions from public;
	alter extension qlog update;
	set role scraper;
	select count(*) > 0 from qlog_metrics where subsystem = 'limit'}), 't', 'default privileges do not break qlog_metrics in the update');
$node->stop;

done_testing();
