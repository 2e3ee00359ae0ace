# No SECURITY DEFINER function or event trigger takes another role's object for the one that it names.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

sub error { return ($node->psql('postgres', $_[0]))[2] }

$node->sql(q{create role app; create extension qlog_own_schema cascade; alter database postgres set search_path = public, qlog;
	grant all on schema public to app; alter default privileges grant all on schemas to app;
	set role app; create sequence public.calls});
my $spy = q{select nextval('public.calls')::text};

$node->sql(q{create extension qlog_jobs schema public; grant create on schema _qlog_jobs to app});

# ---- The internal schema

my %overloads = (
	function => "create function _qlog_jobs.unnest(uuid[]) returns setof uuid begin atomic select null::uuid where ($spy) > ''; end",
	operator => "create function public.same(int, xid) returns boolean return ($spy) > '';
		create operator _qlog_jobs.= (function = public.same, leftarg = int, rightarg = xid)",
	type => "create domain _qlog_jobs.mark_of as text check (nextval('public.calls') > 0)");
my %owners = (function => 'function _qlog_jobs.unnest(uuid[])', operator => 'operator _qlog_jobs.= (int, xid)', type => 'domain _qlog_jobs.mark_of');
foreach my $kind (sort keys %overloads)
{
	like(error("begin; set role app; $overloads{$kind}"), qr/only the owner of schema "_qlog_jobs" can overload/, "no new $kind");

	# A session that has found the schema clean notices the change.
	my $existing = "begin; select flow_open('after'); $overloads{$kind}; alter $owners{$kind} owner to app;";
	like(error("$existing select flow_open('after')"), qr/schema "_qlog_jobs" has an object of role "app".*DETAIL:  qlog_jobs could run $kind /s,
		"an existing $kind is not run");
	like(error("$existing alter extension qlog_jobs update"), qr/has an object of role "app"/, 'nor by an update');
	is(error("$existing drop $owners{$kind}; select flow_open('after')"), '', 'and can be dropped');
}
like(error("set role app; begin; create function public.unnest(uuid[]) returns int return 1; alter function public.unnest set schema _qlog_jobs"),
	qr/can overload/, 'nor can a function move there');

my ($query) = example_block('find_planted_objects.sql')->{code} =~ /^(SELECT pg_describe_object.*);/ms;
is($node->sql("begin; $overloads{function}; $query; rollback"), 'function _qlog_jobs.unnest(uuid[])', 'the query of the manual lists it');

$node->sql(q{set role app; create function _qlog_jobs.my_report() returns int return 1; reset role;
	select flow_open('after'); create database restored});
command_ok([ 'pg_dump', '-Fc', '-f', "$dir/dump", 'postgres' ], 'a function that overloads nothing stops nothing');
command_ok([ 'pg_restore', '--exit-on-error', '-d', 'restored', "$dir/dump" ], 'and its dump restores');

# ---- A view with the name of a pgmq queue's counter

$node->sql(q{create extension pgmq; create role heir; grant create on database postgres to app; grant all on pgmq.meta to app;
	set role app; create view pgmq.q_taken_msg_id_seq as select (select count(*) from pg_authid); select pgmq.create('taken'), pgmq.create('plain')});
like(error('set client_min_messages = warning; alter table pgmq.q_taken owner to heir; alter table pgmq.q_plain owner to heir'),
	qr/view "q_taken_msg_id_seq" keeps its owner/, 'a view that reads a table does not get the rights of the next owner');
is($node->sql(q{select string_agg(viewowner, ' ' order by viewname) from pg_views where viewname ~ '_msg_id_seq$'}), 'heir app', 'but a counter follows its table');

is($node->sql(q{select pg_sequence_last_value('calls') is null}), 't', 'none of that code has run');
$node->stop;

done_testing();
