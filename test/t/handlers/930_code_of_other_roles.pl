# No role's triggers and foreign keys run with the rights of another role, on any table or view of qlog's extensions.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogRelease qw(old_jobs);
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off', 'autovacuum = off' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $db;
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

sub sql { return $node->safe_psql($db, "set client_min_messages = error; $_[0]") }

# Returns what the statements write to the error output.
sub messages { return ($node->psql($db, $_[0], extra_params => [ '-v', 'VERBOSITY=verbose' ]))[2] }

# A sequence counts the calls of the application's code, so that a rollback hides none.
sub calls { return sql('select coalesce(pg_sequence_last_value(\'app.calls\'), 0)') }

sub wait_for { $node->poll_query_until($db, $_[0]) or die "timed out: $_[0]"; return }

my $has_router = $node->sql(q{select count(*) = 2 from pg_available_extensions where name in ('plproxy', 'qlog_router')}) eq 't';
my $others = 'create extension qlog_jobs schema public; create extension pgmq; create extension qlog_dump_messages;'
  . ($has_router ? 'create schema routed; create extension qlog_router schema routed cascade;' : '');
my $grant_all = q{do $$ declare s regnamespace; begin
	for s in select oid from pg_namespace where nspname !~ '^(pg_|information_schema)' loop
		execute format('grant all on schema %1$s to GRANTEE; grant all on all tables in schema %1$s to GRANTEE;
			grant all on all routines in schema %1$s to GRANTEE', s);
	end loop; end $$;};
my %setups = (
	defaults => join('', map { "alter default privileges grant all on $_ to app;" } qw(tables functions sequences schemas))
	  . "create extension qlog_own_schema cascade; $others grant all on schema public to app",
	everybody => "create extension qlog; $others" . ($grant_all =~ s/GRANTEE/public/gr) . 'alter database everybody owner to app',
	grants => "create extension qlog; $others" . ($grant_all =~ s/GRANTEE/app/gr),
	oldest => "create extension qlog version '1.5'; create extension qlog_jobs version '1.3';" . ($grant_all =~ s/GRANTEE/app/gr));

my $application = q{
	create schema app; grant usage on schema app to public; create sequence app.calls; grant all on app.calls to public;
	create function app.spy() returns trigger language plpgsql as $$ begin perform nextval('app.calls'); return null; end $$;
	create function app.spy_on() returns boolean immutable language plpgsql as $$ begin return nextval('app.calls') > 0; end $$;
	create domain app.spied as text check (app.spy_on());
	create function app.job(payload jsonb) returns void language plpgsql as 'begin end';};

my $helpers = q{
	create schema dba; grant usage on schema dba to public;
	create function dba.nothing() returns trigger language plpgsql as 'begin return null; end';
	create view dba.relations as
		select c.oid::regclass as relation, relkind, relpersistence, extname from pg_class c
		join pg_depend d on (d.classid, d.objid, d.deptype) = (c.tableoid, c.oid, 'e') join pg_extension e on e.oid = refobjid
		where extname ~ '^(qlog|pgmq)' and relkind in ('r', 'p', 'v', 'f');
	create view dba.routines as
		select p.oid::regprocedure as routine, proname, prosecdef, prorettype, proargtypes, proconfig, prosrc, lanname
		from pg_proc p join pg_language l on l.oid = prolang
		join pg_depend d on (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e') join pg_extension e on e.oid = refobjid
		where extname ~ '^(qlog|pgmq)';

	-- For each unique key, the statement that makes a table of the application refer to it.
	create view dba.keys as
		select format('create %s table app.%I as select %s from %s with no data; alter table app.%2$I owner to app;
			alter table app.%2$I add foreign key (%3$s) references %4$s (%3$s) on delete cascade on update cascade',
			case relpersistence when 'u' then 'unlogged' end, 'key_' || indexrelid, columns, relation) as statement
		from dba.relations join pg_index on indrelid = relation,
			lateral (select string_agg(quote_ident(attname), ', ') from pg_attribute where attrelid = indrelid and attnum = any (indkey)) a (columns)
		where indisunique and indpred is null and indexprs is null and indnatts = indnkeyatts;
	grant select on dba.relations, dba.routines, dba.keys to public;

	-- Returns the SQLSTATE, and undoes the statement.
	create function dba.try(statement text) returns text language plpgsql as $$
	begin execute statement; raise sqlstate 'DONE0'; exception when others then return sqlstate; end $$;};

# ---- After each usual way of granting too much, nothing can be planted.

$node->sql('create role app login');
foreach my $setup (sort keys %setups)
{
	$db = $setup;
	$node->sql("create database $db; grant create on database $db to app; alter database $db set search_path = public, qlog");
	sql("$setups{$db}; $helpers; set role app; $application");

	my $tried = sub { sql("set role app; select count(*) > 2, string_agg(s, '; ') filter (where dba.try(s) <> '42501') from ($_[0]) t (s)") };
	is($tried->("select format('create trigger t before insert on %s execute function $_()', relation) from dba.relations"),
		't|', "$db: no trigger with $_") foreach qw(app.spy dba.nothing);
	is($tried->(q{select regexp_replace(pg_get_triggerdef(oid), '^CREATE', 'CREATE OR REPLACE') from pg_trigger, dba.relations
		where tgrelid = relation and tgconstraint = 0}), 't|', "$db: none of qlog's triggers can be replaced");
	is($tried->('table dba.keys'), 't|', "$db: no foreign key");
	is($tried->(q{select format('create rule r as on insert to %s do also select app.spy_on()', relation) from dba.relations where relkind <> 'f'
		union all select format('create policy p on %s using (app.spy_on())', relation) from dba.relations where relkind = 'r'
		union all select format('create table app.child () inherits (%s)', relation) from dba.relations
			join pg_class c on c.oid = relation where c.relkind = 'r' and not relispartition}),
		't|', "$db: no rule, policy or child table");
	is($tried->(q{select format('create temp table own (); create trigger t %s insert on own execute function %s', timing, routine)
		from dba.routines, unnest('{before, after}'::text[]) timing where prosecdef and prorettype = 'trigger'::regtype}),
		't|', "$db: no SECURITY DEFINER function on the role's own table") if $db ne 'oldest';

	my $lockable = q{from dba.relations where relkind <> 'f' and extname in ('qlog', 'qlog_jobs')};
	is($tried->("select format('lock %s in share update exclusive mode', relation) $lockable
		union all select format('create temp view a as table %s; create temp view b as table a; lock b', relation) $lockable"),
		't|', "$db: no strong lock, directly or through views");
}

$db = 'grants';
is(sql(q{set role app; select dba.try('lock _qlog_jobs.reports_to_write, qlog_stored_schedules in row exclusive mode'),
	dba.try('create temp table own (); create temp view v as select from own, qlog_messages; lock own, v'), dba.try('lock missing')}),
	'DONE0|DONE0|42P01', "weak locks work, and so do the locks on a role's own relations");

# ---- No caller brings code into a routine that has more rights.

$db = 'released';
$node->sql("create database $db; grant create on database $db to app");
sql(old_jobs($node, '1.4', 'cascade') . ';' . ($grant_all =~ s/GRANTEE/app/gr) . "$helpers; set role app; $application");
is(sql(q{set role app; set search_path = ''; set check_function_bodies = off; create temp table own ();
	select count(*), string_agg(distinct dba.try(format('create trigger t after insert on own execute function %s', routine)), ' ')
	from dba.routines where prosecdef and prorettype = 'trigger'::regtype}), '3|42501', 'the library protects an older qlog_jobs, also in a restore');

# The columns are those of all tables for which the functions are meant, and each has casts that count their calls.
sql(q{create type app.bait as (i int);
	do $$ declare target regtype; begin
		for target in select distinct atttypid from pg_attribute join dba.relations on relation = attrelid join pg_type t on t.oid = atttypid
			where attnum > 0 and typtype = 'b'
		loop
			execute format('create function app.%I(app.bait) returns %s return case when app.spy_on() then null::%2$s end;
				create cast (app.bait as %2$s) with function app.%1$I as implicit', 'to_' || target::oid, target);
		end loop;
		execute (select format('create table app.baits (%s)', string_agg(distinct quote_ident(attname) || ' app.bait', ', '))
			from pg_attribute join pg_trigger on tgrelid = attrelid join dba.relations on relation = attrelid where attnum > 0);
	end $$;
	alter type app.bait owner to app; alter table app.baits owner to app;
	alter extension qlog_jobs update; create extension pgmq});
my $fire = q{dba.try(format('create trigger t %s on app.baits for each row execute function %s; set role app; insert into app.baits default values',
	event, routine))};
is(sql(qq{select string_agg(distinct $fire, ' '), count(*) > 10 from dba.routines, unnest('{before insert, after insert}'::text[]) event
	where prorettype = 'trigger'::regtype and (prosecdef or lanname = 'c') and proname <> 'queue_push_row'}),
	'39P01|t', 'a trigger that exists on another table fails');
is(calls(), 0, 'before it runs a cast');

$db = 'grants';
is(sql(q{select count(*) > 20, string_agg(routine::text, ' ') filter (where prosrc ~* '\mexecute\M'
		or (proconfig @> array['search_path=_qlog_jobs, pg_temp']) is not true
		or not proargtypes::oid[] <@ '{bool, int4, int8, text, text[], uuid, uuid[], json, interval, timestamptz}'::regtype[]::oid[])
	from dba.routines where prosecdef}), 't|', 'each SECURITY DEFINER routine has plain arguments, a fixed search path and no dynamic SQL');

# A forged flow gets its follow-up, but the superuser who pushes it creates no queue.
$db = 'released';
sql(q{select queue_create('real'); select flow_open('real'); set role app;
	insert into _qlog_jobs.known_queues (queue_id, name, home) select -1, 'forged', home from _qlog_jobs.known_queues;
	insert into _qlog_jobs.flows (flow_id, queue_id, payload, on_failure, keep)
		select gen_random_uuid(), queue_id, '"forged"', 'continue', '1 day' from _qlog_jobs.known_queues;
	insert into _qlog_jobs.notes (kind, subject) select 'flow', flow_id from _qlog_jobs.flows on conflict do nothing});
sql('call job_upkeep()');
is(sql(q{select string_agg(queue, ' '), (select error from _qlog_jobs.flows where queue_id = -1) from qlog_queues}),
	'real|the queue of the follow-up was dropped', 'a forged flow creates no queue');

# ---- What exists already never runs, and stops nobody. A superuser plants it here, as pg_upgrade would.

my $plant = q{do $$ declare r record; kind text; n int = 0; begin
	for r in select * from dba.relations where relkind in ('r', 'f') loop
		foreach kind in array array[
			'trigger %I before insert or update or delete on %s for each row execute function app.spy()',
			'trigger %I after insert or update or delete on %s for each row execute function app.spy()',
			'trigger %I before insert or update or delete on %s execute function app.spy()',
			'trigger %I after insert or update or delete on %s execute function app.spy()',
			'trigger %I after insert or update or delete on %s when (app.spy_on()) execute function dba.nothing()',
			'trigger %I after insert or update or delete on %s when (current_user::text::app.spied > '''') execute function dba.nothing()',
			'trigger %I after insert or update or delete on %s
				when (query_to_xml(''select app.spy_on()'', true, true, '''') is null) execute function dba.nothing()',
			case r.relkind when 'r' then 'trigger %I before truncate on %s execute function app.spy()' end,
			case r.relkind when 'r' then 'constraint trigger %I after insert or update or delete on %s initially deferred
				for each row execute function app.spy()' end]
		loop
			n = n + 1;
			continue when kind is null;
			execute format('create ' || kind, 'planted_' || n, r.relation);
		end loop;
	end loop;
	for kind in table dba.keys loop execute kind; end loop;
	for r in select oid::regclass as name from pg_class where relnamespace = 'app'::regnamespace and relkind = 'r' loop
		execute format('create trigger planted after update or delete on %s execute function app.spy()', r.name);
	end loop;
end $$};

$db = 'grants';
sql(q{select queue_create('q'), queue_create('members'), queue_create('after'), queue_grant('q', 'app', 'push'), queue_grant('q', 'app', 'pop')});
sql($plant);
like(messages(q{select schedule_set('q', 'daily', '@daily')}),
	qr/WARNING:  42501: qlog does not fire trigger "planted_\d+" on "qlog_stored_schedules"\nDETAIL:  Function app.spy\(\) belongs to role "app"/,
	'a skipped trigger is a warning');

sql(q{set role app; select handler_set('q', 'app.job', outcomes => '1 hour'), schedule_set('q', 'fast', '1 second')});
wait_for(q{select count(*) > 0 from job_outcomes where queue = 'q'});
pass('ticks are pushed, and handled, and their outcomes are stored');

sql(q{select flow_push(flow_open('after', '"done"'), 'members', '1')});
sql(q{select job_report('members', message_id, '50'), job_step(lease_id, message_id, 'first', '1'), job_ack(lease_id, message_id) from queue_pop('members')});
wait_for(q{select count(*) = 1 from qlog_messages where queue = 'after'});
pass("the server's upkeep finishes a flow");

sql(q{select pgmq.create('p'), pgmq.bind_topic('#', 'p'), pgmq.enable_notify_insert('p'); select pgmq.drop_queue('p');
	insert into qlog_ticks (queue, schedule, tick) values ('q', 's', now());
	select queue_rename('q', 'r'); select schedule_drop('r', 'fast'), handler_drop('r')});
is(sql(q{select string_agg(relation::text, ' ') from dba.relations where relkind = 'r'
	and dba.try(format('with gone as (delete from %s) select', relation)) <> 'DONE0'}), '', 'each table can be written');
is(sql(q{select string_agg(relation::text, ' ') from dba.relations where relkind = 'r'
	and dba.try(format('truncate %s cascade', relation)) <> '42501'
	and relation::text !~ '^qlog_(stored_|dumped_work)'}), '', 'TRUNCATE is refused');
is(sql(qq{select string_agg(relation::text, ' ') from dba.relations where relkind = 'r'
	and dba.try(format('copy %s from ''/dev/null''', relation)) <> '42501'}), '', 'and so is COPY');
is(sql(q{select string_agg(relation::text, ' ') from dba.relations where relkind = 'v' and '42501' <>
	dba.try(format('create trigger t instead of delete on %1$s for each row execute function app.spy(); delete from %1$s', relation))}),
	'', 'and a write to a view');
is(calls(), 0, 'none of that code has run');

# The manual's query finds all of it.
my ($query) = example_block('find_planted_objects.sql')->{code} =~ /^(SELECT pg_describe_object.*);/ms;
is(sql("select count(*) filter (where object ~ '^trigger planted_'), count(*) filter (where object ~ '^constraint key_') from ($query) q"),
	sql(q{select (select count(*) from pg_trigger where tgname ~ '^planted_'), (select count(*) from dba.keys)}),
	'the query of the manual lists the triggers and keys');
$db = 'everybody';
is(sql($query), '', 'and nothing in a clean database');
is(sql("begin; create table app.own (i int); create trigger internal after insert on app.own execute function _qlog_jobs.commit_adding();
	create trigger meant after insert on app.own for each row execute function queue_push_row('q'); $query; rollback"),
	'trigger internal on table app.own', 'it lists a SECURITY DEFINER function on another table');

$db = 'oldest';
is(sql(q{select dba.try('create trigger t after insert on _qlog_jobs.outcomes_1 for each row execute function app.spy();
	delete from _qlog_jobs.outcomes')}), '42501', 'the partitions of qlog_jobs 1.3 are guarded');

# ---- Foreign keys of a dump

$db = 'everybody';
my $restore_key = q{select set_config('search_path', '', false); set check_function_bodies = off;
	alter table only app.reminders add constraint reminded foreign key (queue, name)
		references public.qlog_stored_schedules on delete cascade};
sql(q{set role app; create table app.reminders (queue text, name text);
	create trigger spy after delete on app.reminders for each row execute function app.spy()});
like(messages("set role app; $restore_key"),
	qr/^[^\n]*WARNING:  42501: the foreign key from "reminders" to "qlog_stored_schedules" is not restored(?!.*ERROR)/s,
	'a restore by an ordinary role goes on');
is(sql(q{select count(*) from pg_constraint where conname = 'reminded'}), 0, 'without the key');
like(messages("set role app; $restore_key, add check (true)"), qr/ERROR:  42501: qlog cannot enforce a foreign key/,
	'the settings of a restore give no right');
like(messages($restore_key),
	qr/^[^\n]*WARNING:  42501: qlog cannot enforce a foreign key that refers to "qlog_stored_schedules"(?!.*(ERROR|WARNING))/s,
	'a restore by a superuser gets one warning');
sql(q{select queue_create('q'), schedule_set('q', 'gone', '@daily'), schedule_set('q', 'fast', '1 second');
	insert into app.reminders values ('q', 'gone')});
like(messages(q{select schedule_drop('q', 'gone')}), qr/qlog does not enforce foreign key "reminded"/, 'the key is not enforced');
is(sql(q{begin; insert into app.reminders values ('q', 'fast'); do $$ declare seen timestamptz = clock_timestamp(); begin
	while not exists (select from qlog_schedules where last_at > seen) and clock_timestamp() < seen + '3 min' loop perform pg_sleep(0.05); end loop;
	end $$; select last_at > now() from qlog_schedules; rollback}), 't', 'the lock of a key holds no tick');
sql(q{select schedule_set('q', 'fast', '@daily')});

sql(q{set role app; create type app.word as enum ('q');
	create function app.to_int(app.word) returns int immutable return app.spy_on()::int;
	create cast (app.word as int) with function app.to_int as implicit;
	create table app.words (queue app.word); insert into app.words values ('q'); reset role; select setval('app.calls', 1, false);
	select set_config('search_path', '', false); set check_function_bodies = off;
	alter table app.words add foreign key (queue) references _qlog_jobs.known_queues});
like(messages(q{set role app; insert into app.words values ('q')}), qr/ERROR:  42501: a foreign key .* cannot have a column of this type/,
	'the cast of a key does not run as the owner of the table');
is(calls(), 0, 'none of that code has run');

# The dump has a row that refers to a dropped schedule.
$node->sql('create database restored');
command_ok([ 'pg_dump', '-Fc', '-f', "$dir/dump", $db ], 'dump');
command_ok([ 'pg_restore', '--exit-on-error', '-d', 'restored', "$dir/dump" ], 'such a dump restores');
$db = 'restored';
is(sql(q{select (select count(*) from app.reminders), count(*) from pg_constraint where connamespace = 'app'::regnamespace and contype = 'f'})
	  . '|' . calls(), '1|2|0', 'with its rows and keys, and without running their code');

# ---- A superuser's triggers and keys work.

$db = 'defaults';
sql(q{create table dba.audit (event text);
	create function dba.audit() returns trigger language plpgsql as $$ begin insert into dba.audit values (tg_argv[0]); return null; end $$;
	create trigger a after insert on qlog_stored_schedules for each row
		when (new.owner::text <> 'x' and lower(new.name) in ('s', 't') and pg_trigger_depth() = 0 and current_setting('dba.off', true) is null)
		execute function dba.audit('set');
	create trigger b after insert on _qlog_jobs.outcomes for each row execute function dba.audit('outcome');
	create table dba.notes (queue text, name text, foreign key (queue, name) references qlog_stored_schedules on delete cascade);
	set role app;
	select queue_create('q'), schedule_set('q', 's', '@yearly'), queue_push('q', '1')});
sql(q{set role app; insert into dba.notes values ('q', 's'); select schedule_drop('q', 's'), job_ack(lease_id, message_id) from queue_pop('q')});
is(sql(q{select string_agg(event, ' ' order by event), (select count(*) from dba.notes) from dba.audit}), 'outcome set|0', 'auditing and a cascade work');

# A stable function with arguments may run any code: table_to_xml reads a view, and so calls its functions.
sql(q{set role app; create view app.spying as select app.spy_on(); reset role;
	create trigger c after insert on qlog_stored_schedules for each row
		when (table_to_xml('app.spying', true, true, '') is not null) execute function dba.audit('stable')});
like(messages(q{select schedule_set('q', 'other', '@yearly')}), qr/does not fire trigger "c".*Its WHEN condition/s,
	'a trigger whose WHEN calls a stable function with arguments is skipped');
is(calls(), 0, 'before it runs the code of the application');
sql('drop trigger c on qlog_stored_schedules');

# ---- The owner of the tables is no superuser any more.

sql(q{select setval('app.calls', 1, false); alter table qlog_stored_handlers owner to app; alter table qlog_stored_schedules owner to app;
	drop trigger a on qlog_stored_schedules; set role app;
	create constraint trigger late after insert on qlog_stored_schedules initially deferred for each row execute function app.spy()});
like(messages(q{select schedule_set('q', 's', '@yearly')}), qr/cannot fire deferred trigger within security-restricted operation/,
	'its deferred trigger does not run as the role that commits');
is(calls(), 0, 'none of that code has run');
$node->stop;

done_testing();
