# GRANT and REVOKE take the name of an overloaded routine without its types, in qlog and in a router.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

foreach my $extension (qw(qlog qlog_router))
{
	my $node = QlogNode->started($extension, extension => 0, conf => ['fsync = off']);

	next if $extension eq 'qlog_router' && !$node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
	my ($unique, $names) = split /\|/, $node->sql(qq{
		create role app; create extension $extension version '1.0' cascade;
		create table released as select proname, min(oid) as routine from pg_proc
			where pronamespace = 'public'::regnamespace and proname ~ '^(queue|qlog)_' group by 1 having count(*) = 1;
		-- A user may have taken the names that the update brings.
		create function queue_delete(int) returns int return 1; create function queue_reschedule(int) returns int return 1;
		alter extension $extension update; drop function queue_delete(int), queue_reschedule(int);
		select count(*), string_agg(proname, ', ') from released});
	my $allowed = q{select count(*) filter (where has_function_privilege('app', oid, 'execute')), count(*)
		from pg_proc where pronamespace = 'public'::regnamespace and regexp_replace(proname, '_1_1$', '') in (select proname from released)};
	my ($forms) = $node->sql($allowed) =~ /(\d+)$/;

	cmp_ok($forms, '>', $unique + 10, "$extension: $unique names that were unique have $forms forms");
	is($node->sql("revoke execute on routine $names from public; $allowed"), "0|$forms", "$extension: REVOKE takes all forms");
	is($node->sql("grant execute on routine $names to app; $allowed"), "$forms|$forms", "$extension: GRANT gives all forms");

	# The second round runs the statements of a cached plan.
	is($node->sql(q{set search_path = '';
		do $$ begin for i in 1 .. 2 loop
			revoke all on function public.queue_create, public.queue_drop(text, boolean) from app;
		end loop; end $$;
		select count(*) from pg_proc where proname in ('queue_create', 'queue_drop') and pronamespace = 'public'::regnamespace
			and has_function_privilege('app', oid, 'execute')}), 0, "$extension: with a schema, in a block, and beside a signature");

	is($node->sqlstate('alter function queue_create cost 9'), '42725', "$extension: other statements need the types");
	$node->sql('create function queue_create(int) returns int return 1');
	is($node->sqlstate('grant execute on function queue_create to app'), '42725', "$extension: a user's namesake is granted to nobody");

	is($node->sql(q{select queue_create('q'::text) \gset
		select queue_grant(queue => 'q', role => 'app'::regrole, privilege => 'all'), queue_revoke('q', role => 'app'::regrole::oid, privilege => 'pop') \gset
		select has_queue_privilege(role => 'app'::regrole, queue => 'q', privilege => p) from unnest('{push,pop}'::text[]) p}),
		"t\nf", 'the argument "role" takes a regrole, as in the first release')
	  if $extension eq 'qlog';
	is($node->sqlstate(q{select queue_owner('q', 'app'); revoke execute on function queue_grant(text, text, text) from app; set role app;
		select queue_grant('q', role => 'app'::regrole, privilege => 'pop')}), '42501', 'that is no way around a REVOKE')
	  if $extension eq 'qlog';
	$node->stop;
}

done_testing();
