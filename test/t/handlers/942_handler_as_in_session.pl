# Ordinary functions run in two equal databases: called in their owner's session in one, and as handlers in the other.
# The results are equal, or the manual lists the difference. Each topic of that list has a function that shows it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# With one process for all handlers, each job also meets what the others may have left behind.
my $node = QlogNode->started('main', conf => ['qlog.max_handler_workers = 2']);
my %available = map { $_ => 1 } split /\n/, $node->sql('select name from pg_available_extensions');
my @databases = qw(called handled);

# A client's own settings would override those of the database.
delete @ENV{qw(PGTZ PGDATESTYLE PGOPTIONS)};

# A case has a name, the body of a function that returns text, and the result or error in a session. Its options are:
#   language, schema, clause: of the function; by default it is in PL/pgSQL and in public
#   needs: an extension
#   calls, batch: how often it runs, and how many jobs share a transaction; the last result counts
#   then: a query that looks at its effect afterwards, whose answer is appended
#   differs: the topic in the manual, and the result as a handler
my @cases = (
	[ 'insert', q{insert into notes values ('a'); return 'ok'}, 'ok a', then => q{select note from notes where note = 'a'} ],
	[ 'upsert', q{insert into counts values ('u', 1) on conflict (name) do update set n = counts.n + 1; return 'ok'}, 'ok 2',
		calls => 2, then => q{select n from counts where name = 'u'} ],
	[ 'merge', q{merge into counts using (select 'm' as name) s on s.name = counts.name when not matched then insert values ('m', 7); return 'ok'},
		'ok 7', then => q{select n from counts where name = 'm'} ],
	[ 'sequence', q{perform nextval('numbers'); return currval('numbers') || ' ' || lastval()}, '1 1' ],
	[ 'trigger', q{insert into watched values (5); return (select note from notes where note like 'saw%')}, 'saw 5' ],
	[ 'check constraint', q{insert into counts values ('c', -1); return 'ok'}, 'new row for relation "counts" violates check constraint "counts_n_check"' ],
	[ 'deferred key', q{insert into children values (1); insert into parents values (1); return 'ok'}, 'ok' ],
	[ 'broken deferred key', q{insert into children values (9); return 'ok'},
		'insert or update on table "children" violates foreign key constraint "children_id_fkey"' ],
	[ 'exception block', q{insert into notes values ('lost'); perform 1 / 0; exception when division_by_zero then return sqlstate},
		'22012 0', then => q{select count(*) from notes where note = 'lost'} ],
	[ 'raise', q{insert into notes values ('undone'); raise 'no %', 'luck'}, 'no luck 0', then => q{select count(*) from notes where note = 'undone'} ],
	[ 'missing table', q{return (select count(*) from nowhere)}, 'relation "nowhere" does not exist' ],
	[ 'cursor', q{declare c cursor for select generate_series(1, 5); n int; begin open c; move 2 in c; fetch c into n; return n; end}, '3' ],
	[ 'procedure', q{call add_note('called'); return 'ok'}, 'ok 1', then => q{select count(*) from notes where note = 'called'} ],
	[ 'commit', q{commit; return 'ok'}, 'invalid transaction termination' ],
	[ 'vacuum', q{vacuum notes; exception when others then return sqlstate}, '25001' ],
	[ 'notify', q{notify somebody, 'hello'; return 'ok'}, 'ok' ],
	[ 'push', q{perform queue_push('next', '1'); return 'ok'}, 'ok 1', then => q{select payload from qlog_messages where queue = 'next'} ],
	[ 'large object', q{perform lo_from_bytea(77, 'big'); return convert_from(lo_get(77), 'UTF8')}, 'big' ],
	[ 'advisory lock', q{return pg_try_advisory_xact_lock(1)}, 'true' ],
	[ 'temporary table', q{create temp table work on commit drop as select 4 as n; return (select n from work)}, '4', calls => 2 ],
	[ 'sql', q{insert into notes values ('sql') returning note}, 'sql', language => 'sql' ],

	[ 'create table', q{create table made (id serial primary key); return 'ok'}, 'ok public',
		then => q{select relnamespace::regnamespace from pg_class where relname = 'made'} ],
	[ 'create partition', q{create table events_2 partition of events for values in (2); insert into events values (2); return 'ok'},
		'ok events_2', then => 'select tableoid::regclass from events' ],
	[ 'create function', q{create function rule() returns int return 8; return rule()}, '8 public',
		then => q{select pronamespace::regnamespace from pg_proc where proname = 'rule'} ],
	[ 'create type', q{create type mood as enum ('fine'); return 'fine'::mood}, 'fine public',
		then => q{select typnamespace::regnamespace from pg_type where typname = 'mood'} ],
	[ 'create view', q{create view seen as select 6 as n; return (select n from seen)}, '6 6', then => 'table public.seen' ],
	[ 'create index', q{create index indexed_n on indexed (n); reindex table indexed; return 'indexed_n'::regclass}, 'indexed_n' ],
	[ 'create schema', q{create schema tenant create table t (); return 'tenant.t'::regclass}, 'tenant.t' ],
	[ 'alter table', q{alter table altered add n int default 3; return (select n from altered)}, '3' ],
	[ 'drop table', q{drop table dropped; return to_regclass('dropped') is null}, 'true' ],
	[ 'truncate', q{truncate emptied; return (select count(*) from emptied)}, '0' ],
	[ 'refresh', q{refresh materialized view totals; refresh materialized view concurrently totals; return (table totals)}, '3' ],
	[ 'analyze', q{analyze indexed; return (select reltuples from pg_class where relname = 'indexed')}, '3' ],
	[ 'grant', q{grant select on indexed to other; return has_table_privilege('other', 'indexed', 'select')}, 'true' ],
	[ 'event trigger', q{comment on table indexed is 'noted'; return (select count(*) from notes where note = 'COMMENT')}, '1' ],

	[ 'citext', q{return (select count(*) from people where mail = 'ANN@example.org')}, '1', needs => 'citext' ],
	[ 'pg_trgm', q{return 'hello' % 'hallo' || ' ' || similarity('a', 'a')}, 'true 1', needs => 'pg_trgm' ],
	[ 'hstore', q{return 'a=>1'::hstore -> 'a'}, '1', needs => 'hstore' ],
	[ 'schema of the role', q{return (select n from mine)}, '11' ],

	[ 'setting of the role', q{return current_setting('work_mem') || ' ' || current_setting('shop.tenant')}, '7MB blue' ],
	[ 'setting of the database', q{return timestamptz '2020-02-03 00:00+00'}, '03.02.2020 05:00:00 +05' ],
	[ 'setting of both', q{return current_setting('lock_timeout')}, '77s' ],
	[ 'set local', q{set local work_mem = '9MB'; return current_setting('work_mem')}, '9MB' ],
	[ 'set clause', q{return current_setting('search_path')}, 'extensions', clause => 'set search_path = extensions' ],
	[ 'isolation', q{return current_setting('transaction_isolation')}, 'repeatable read' ],
	[ 'roles', q{return current_user || ' ' || session_user}, 'app app' ],
	[ 'set role', q{set local role other; return current_user}, 'other' ],
	[ 'privilege', q{return (select count(*) from closed)}, 'permission denied for table closed' ],
	[ 'security definer', q{return count_closed()}, '1' ],
	[ 'row security', q{return (select string_agg(tenant, ',') from guarded)}, 'blue' ],
	[ 'row security on write', q{insert into guarded values ('red'); return 'ok'}, 'new row violates row-level security policy for table "guarded"' ],

	[ 'perl', q{return spi_exec_query('select n from mine')->{rows}[0]{n} * 2}, '22', language => 'plperl', needs => 'plperl' ],
	[ 'perl with DDL', q{spi_exec_query('create table of_perl ()'); return 'ok'}, 'ok public', language => 'plperl', needs => 'plperl',
		then => q{select relnamespace::regnamespace from pg_class where relname = 'of_perl'} ],
	[ 'perl that dies', q{die "no luck\n"}, 'no luck', language => 'plperl', needs => 'plperl' ],
	[ 'perl that catches', q{eval { spi_exec_query('select 1 / 0') }; return $@ =~ /division/ ? 'caught' : 'missed'}, 'caught',
		language => 'plperl', needs => 'plperl' ],

	[ 'create in a schema of its own', q{create table placed (); return 'ok'}, 'ok public', schema => 'jobs',
		then => q{select relnamespace::regnamespace from pg_class where relname = 'placed'}, differs => [ 'search path', 'ok jobs' ] ],
	[ 'schema that is not trusted', q{return to_regclass('shared') is not null}, 'true', differs => [ 'search path', 'false' ] ],
	[ 'temporary table that stays', q{create temp table if not exists kept (n int); insert into kept values (1); return (select count(*) from kept)},
		'2', calls => 2, differs => [ 'session state', '1' ] ],
	[ 'setting that stays', q{return set_config('shop.tenant', current_setting('shop.tenant') || '+', false)}, 'blue++',
		calls => 2, differs => [ 'session state', 'blue+' ] ],
	[ 'transaction', q{insert into moments values (now()); return (select count(distinct at) from moments)}, '2',
		calls => 2, batch => 2, differs => [ 'transaction', '1' ] ],
	[ 'export', q{return pg_export_snapshot() is not null}, 'true', differs => [ 'transaction', 'cannot export a snapshot from a subtransaction' ] ],
	[ 'current query', q{return current_query() is null}, 'false', differs => [ 'client', 'true' ] ],
	[ 'listen', q{listen somebody; return 'ok'}, 'ok', differs => [ 'client', 'cannot execute LISTEN within a background process' ] ]);

@cases = map { my ($name, $body, $result, @options) = @$_; +{ name => $name, body => $body, result => $result, calls => 1, batch => 1, @options } } @cases;
note "skipping $_->{name}, which needs $_->{needs}" foreach grep { $_->{needs} && !$available{ $_->{needs} } } @cases;
@cases = grep { !$_->{needs} || $available{ $_->{needs} } } @cases;

sub function_of
{
	my ($case) = @_;

	return sprintf '%s."%s"', $case->{schema} // 'public', $case->{name};
}

sub create_function
{
	my ($case) = @_;
	my $language = $case->{language} // 'plpgsql';
	my $body = $language eq 'plpgsql' ? "begin $case->{body}; end" : $case->{body};

	return sprintf 'create function %s() returns text language %s %s as $body$%s$body$;', function_of($case), $language, $case->{clause} // '', $body;
}

# Runs SQL in a new session of a role. Returns its last row, or else the first line of its error.
sub as_role
{
	my ($role, $database, $sql) = @_;
	my ($status, $rows, $errors) = $node->psql($database, $sql, extra_params => [ '-U', $role ]);

	return $status == 0 ? $rows =~ s/.*\n//sr : $errors =~ /(?:ERROR|FATAL):  (.*)/ ? $1 : $errors;
}

sub result_as_handler
{
	my ($queue) = @_;

	$node->wait_until(sub { $node->safe_psql('handled', "select count(*) from qlog_messages where queue = '$queue' and state <> 'dead'") == 0 }, "queue $queue");
	return $node->safe_psql('handled', qq{select coalesce((select last_error from qlog_messages where queue = '$queue' limit 1),
		(select result #>> '{}' from job_outcomes where queue = '$queue' order by finished_at desc limit 1))});
}

$node->sql(q{
	create role app login; create role other; create role stranger; grant other to app;
	alter role app set work_mem = '7MB';
	alter role app set shop.tenant = 'blue';
	alter role app set lock_timeout = '55s';
	alter role app set default_transaction_isolation = 'repeatable read';
	alter role app set search_path = public, "$user", extensions, commons});
foreach my $database (@databases)
{
	$node->sql(qq{
		create database $database owner app;
		alter database $database set timezone = 'Etc/GMT-5';
		alter database $database set datestyle = 'German';
		alter database $database set lock_timeout = '66s';
		alter role app in database $database set lock_timeout = '77s'});
	$node->safe_psql($database, join '', q{
		create extension qlog_jobs cascade;
		create schema extensions;
		create schema commons;
		grant usage on schema extensions, commons to public;
		grant create on schema commons to stranger;
		create table commons.shared ();
		create table closed as select;
		create function count_closed() returns bigint security definer return (select count(*) from closed);
		create table guarded as select unnest('{blue, red}'::text[]) as tenant;
		alter table guarded enable row level security;
		create policy own on guarded using (tenant = current_setting('shop.tenant'));
		grant all on guarded to app;
		create function note_command() returns event_trigger language plpgsql as $$ begin insert into public.notes values (tg_tag); end $$;},
		(map { "create extension $_ schema extensions;" } grep { $available{$_} } qw(citext pg_trgm hstore)),
		$available{plperl} ? 'create extension plperl;' : '',
		'set role app; set search_path = public;',
		$available{citext} ? q{create table people as select 'ann@example.org'::extensions.citext as mail;} : '',
		q{
		create schema jobs;
		create schema app;
		create table app.mine as select 11 as n;
		create table notes (note text);
		create table counts (name text primary key, n int check (n > 0));
		create table moments (at timestamptz);
		create table parents (id int primary key);
		create table children (id int references parents initially deferred);
		create table events (month int) partition by list (month);
		create table indexed as select generate_series(1, 3) as n;
		create table altered as select;
		create table emptied as select;
		create table dropped ();
		create table watched (n int);
		create materialized view totals as select count(*) from indexed with no data;
		create unique index on totals (count);
		create sequence numbers;
		create procedure add_note(note text) language sql as 'insert into notes values (note)';
		create function watch() returns trigger language plpgsql as $$ begin insert into notes values ('saw ' || new.n); return null; end $$;
		create trigger watch after insert on watched for each row execute function watch();
		select queue_create('next');},
		(map { create_function($_) } @cases),
		q{reset role; create event trigger note_command on ddl_command_end when tag in ('COMMENT') execute function note_command()});
}

$cases[$_]{queue} = "q$_" foreach 0 .. $#cases;
is(as_role('app', 'handled', join '', 'begin;', (map {
	sprintf q{select queue_create('%s', '{"retry_limit": 0}'), handler_set('%1$s', '%s', batch => %d, outcomes => true);
		select queue_push('%1$s', 'null') from generate_series(1, %d);}, $_->{queue}, function_of($_), $_->{batch}, $_->{calls}
} @cases), q{commit; select 'set'}), 'set', 'each function can be a handler');

my %shown;
foreach my $case (@cases)
{
	my $called = as_role('app', 'called', sprintf('select %s();', function_of($case)) x $case->{calls});
	my $handled = result_as_handler($case->{queue});

	if ($case->{then})
	{
		$called .= ' ' . $node->safe_psql('called', $case->{then});
		$handled .= ' ' . $node->safe_psql('handled', $case->{then});
	}
	is($called, $case->{result}, "$case->{name}: in a session");
	if ($case->{differs})
	{
		is($handled, $case->{differs}[1], "$case->{name}: differs as a handler");
		$shown{ $case->{differs}[0] } = 1;
	}
	else
	{
		is($handled, $called, "$case->{name}: the same as a handler");
	}
}
cmp_ok(scalar(grep { !$_->{differs} } @cases), '>=', 40, 'at least 40 functions were equal');

# Each of these roles has something that keeps its session from the result, and that its handler ignores.
my @guards = (
	[ 'statement_timeout', 'hasty', q{alter role hasty set statement_timeout = '50ms'}, qr/statement timeout/ ],
	[ 'login', 'limited', 'alter role limited connection limit 0', qr/too many connections/ ],
	[ 'login', 'expired', q{alter role expired password 'secret' valid until '2000-01-01'}, qr/password authentication failed/ ],
	[ 'login', 'rejected', 'select', qr/pg_hba.conf rejects/ ],
	[ 'login', 'masked', 'grant other to masked; alter role masked set role = other', qr/^other$/ ]);

push @guards, [ 'login', 'barred', q{
	create function bar() returns event_trigger language plpgsql as $$ begin if session_user = 'barred' then raise 'not today'; end if; end $$;
	create event trigger bar on login execute function bar()}, qr/not today/ ]
  if $node->pg_version >= 17;

my $rules = slurp_file($node->data_dir . '/pg_hba.conf');
unlink $node->data_dir . '/pg_hba.conf';
$node->append_conf('pg_hba.conf', "local all expired scram-sha-256\nlocal all rejected reject\n$rules");
$node->restart;
$node->safe_psql('handled', q{create function extensions.who() returns text return (select current_user from pg_sleep(0.3))});
foreach my $guard (@guards)
{
	my ($topic, $role, $sql, $in_session) = @$guard;
	local $ENV{PGPASSWORD} = 'secret';

	$node->safe_psql('handled', qq{
		create role $role login; $sql;
		select queue_create('$role', '{"retry_limit": 0}'), queue_grant('$role', '$role', 'all');
		set role $role;
		select handler_set('$role', 'extensions.who', outcomes => true), queue_push('$role', 'null')});
	like(as_role($role, 'handled', 'select extensions.who()'), $in_session, "$role: in a session");
	is(result_as_handler($role), $role, "$role: differs as a handler");
	$shown{$topic} = 1;
}

my ($list) = slurp_file("$ENV{TEST_INPUTS}/doc/reference/handlers.md") =~ /^### Differences from a session\n.*?^\|---.*?\n(.*?)^$/ms;
is_deeply([ sort map { tr/`//dr } $list =~ /^\| (.*?) \|/mg ], [ sort keys %shown ], 'the manual lists exactly the differences that were seen');
like($list, qr/\Q$_/, "it names $_") foreach 'Connection limits', 'VALID UNTIL', 'pg_hba.conf', 'login triggers';
$node->stop;

done_testing();
