# A handler whose function needs a schema that is not trusted: the warning of handler_set, and the hold.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# The name of a locale alone selects a translation, so any locale can stand in for the Japanese one.
local $ENV{LOCPATH} = PostgreSQL::Test::Utils::tempdir();
symlink '/usr/lib/locale/C.utf8', "$ENV{LOCPATH}/ja_JP.UTF-8" or die $!;

my $node = QlogNode->started('main');

$node->sql(q{
	create role app login;
	create role analyst;
	grant create on database postgres to app;
	grant create on schema public to app;
	set role app;
	create schema jobs;
	create table jobs.done (statement text, attempt int);
	create function jobs.obey(m qlog_message) returns void language plpgsql as $$
	begin
		execute m.payload #>> '{}';
		insert into jobs.done values (m.payload #>> '{}', m.attempt);
	end $$;
	create table invoices (id int);
	create table "Order Items" (id int);
	create type mood as enum ('fine');
	create function alike(text, text) returns boolean return $1 = $2;
	create function lower(boolean) returns int return 0;
	create function upper(bigint, text default '') returns int return 0;
	create function jobs.alike(int) returns int return 0;
	create procedure tidy() language sql as 'select';
	create operator % (function = alike, leftarg = text, rightarg = text);
	create collation plain from "C";
	create text search configuration words (copy = simple);
	select queue_create('q', '{"retry_limit": 0}'), handler_set('q', 'jobs.obey', batch => 10)});

sub as_app
{
	my ($sql) = @_;
	my (undef, undef, $errors) = $node->psql('postgres', $sql, extra_params => [ '-U', 'app' ]);

	return $errors;
}

sub push_sql
{
	my (@statements) = @_;

	return join '', map { "select queue_push('q', to_json(\$\$$_\$\$::text));" } @statements;
}

is(as_app(q{select handler_set('q', 'jobs.obey')}), '', 'no warning while public is trusted');
$node->sql('grant create on schema public to analyst');
like(as_app(q{select handler_set('q', 'jobs.obey')}),
	qr/WARNING:  schema "public" is left out .* because analyst may create objects in it\nHINT: .*SET search_path/, 'handler_set warns of a schema that is left out');

$node->sql('begin;' . push_sql('insert into public.invoices values (1)', 'insert into invoices values (2)', 'select 3') . 'commit');
ok($node->poll_sql(q{select held ~ 'needs schema "public".* analyst may create' from qlog_handlers}), 'a job that needs the schema holds the handler');
ok($node->poll_sql('select count(*) from jobs.done', 2), 'the jobs before and behind it are done');
is($node->sql('select id from invoices'), 1, 'and have committed');
$node->sql('revoke create on schema public from analyst');
ok($node->poll_sql('select count(*), max(attempt) from jobs.done', '3|1'), 'after the cure all jobs run, and none has lost an attempt');
is($node->sql('select failed from qlog_handlers'), 0, 'none has failed');

$node->sql('grant create on schema public to analyst;' . push_sql('table invoices'));
$node->poll_sql(q{select state = 'held' from qlog_handlers});
$node->sql('delete from qlog_messages');
ok($node->poll_sql('select state from qlog_handlers', 'idle'), 'the handler is no longer held once that job is deleted');

$node->sql(q{select handler_set('q', workers => 0); grant create on schema public to analyst});
$node->poll_sql('select state from qlog_handlers', 'manual');

# Returns what a statement makes of its message.
sub fate_of
{
	my ($statement) = @_;
	my $errors = as_app('delete from qlog_messages;' . push_sql($statement) . q{call handler_run('q')});

	return ($errors =~ /ERROR:  the handler is held/ ? 'held, ' : '') . $node->sql('select state from qlog_messages');
}

is(fate_of($_), 'held, ready', "$_: held") foreach
  'table "Order Items"', 'drop table invoices', q{select 'invoices'::regclass}, q{select '{fine}'::mood[]}, q{select alike('a', 'b')},
  'select upper(1)', q{select upper(1, 'a'::varchar)}, 'call tidy()', q{select 'a'::text % 'b'}, q{select 'a' collate plain}, q{select to_tsvector('words', 'a')};
is(fate_of($_), 'dead', "$_: fails, because the schema would not help") foreach
  'table nowhere', 'table jobs.invoices', 'select nothing()', 'select lower(1)', 'select upper(1, 2)', 'select upper()', q{select 'a'::text % 1}, 'select 1 / 0';

SKIP:
{
	skip 'PL/Perl is missing', 1 unless $node->sql(q{select count(*) from pg_available_extensions where name = 'plperl'});
	$node->sql('create extension plperl schema pg_catalog');
	is(fate_of(q{do language plperl 'spi_exec_query("table invoices")'}), 'held, ready', 'a query of PL/Perl is held too');
}

SKIP:
{
	my (undef, undef, $error) = $node->psql('postgres', q{set lc_messages = 'ja_JP.UTF-8'; select 1 / 0});

	skip 'the server has no Japanese messages', 3 if $error !~ /[^[:ascii:]]/;
	$node->sql(q{alter role app set lc_messages = 'ja_JP.UTF-8'});
	is(fate_of('table invoices'), 'held, ready', 'a translated error is understood');
	is(fate_of(q{select 'a' collate plain}), 'held, ready', 'also if the name comes second in it');
	is(fate_of(q{select 'a' collate nowhere}), 'dead', 'and a name that no schema has still fails');
	$node->sql('alter role app reset lc_messages');
}

$node->sql('alter function jobs.obey set search_path = jobs');
is(as_app(q{select handler_set('q', 'jobs.obey')}), '', 'a function with a path of its own gets no warning');
is(fate_of('table invoices'), 'dead', 'and no hold');

# If no schema is left, a new table must become neither temporary nor a catalog.
$node->sql(q{
	create function make(m qlog_message) returns void return jobs.obey(m);
	alter function jobs.obey reset search_path;
	set role app;
	select handler_set('q', 'make')});
is(fate_of('create table made ()'), 'held, ready', 'a function without any schema cannot create a table');
$node->stop;

done_testing();
