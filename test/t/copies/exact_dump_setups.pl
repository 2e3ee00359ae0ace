# qlog_dump_messages beside a database's owner, a template, a publication of all tables and a data-only restore.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started(
	'main',
	init => { allows_streaming => 'logical' },
	conf => [ 'fsync = off', "search_path = 'public, qlog'" ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $work = 'select (select count(*) from orders), (select count(*) from qlog_messages)';

sub hint_of { my ($name) = @_; return $node->safe_psql('shop', "select hint from qlog_check_setup() where name = '$name'") }

$node->sql('create role app login; create database shop owner app');
$node->safe_psql(
	'shop', q{
	create extension qlog_own_schema cascade;
	create extension qlog_jobs schema qlog;
	set role app;
	create table orders as select 1 as id;
	select queue_push('mail', '1'), queue_push('mail', '2')});
unlike(run_tool($node, qw(pg_dump shop))->{output}, qr/_qlog_dump_messages/, 'without the extension, a dump has no messages');
like(hint_of('dump_messages'), qr/CREATE EXTENSION qlog_dump_messages/, 'qlog_check_setup() names the extension');
$node->safe_psql('shop', 'create extension qlog_dump_messages');
is(hint_of('dump_messages'), '', 'with the extension, that check has no hint');

# The owner dumps, and a superuser restores.
like(run_tool($node, qw(pg_dump -U app shop))->{errors}, qr/permission denied for table/, 'by default the owner cannot dump qlog_jobs');
$node->safe_psql('shop', hint_of('dump_by_owner') =~ s/.*(?=GRANT)//r . 'alter extension qlog_jobs update');
is(hint_of('dump_by_owner'), '', 'the grant of qlog_check_setup() outlasts an update');
is(run_tool($node, qw(pg_dump -U app -Fc shop -f), "$dir/dump")->{errors}, '', 'with the grant, the owner can dump');
$node->sql('create database copy owner app');
is(run_tool($node, qw(pg_restore -d copy), "$dir/dump")->{errors}, '', "a superuser restores the owner's dump");
is($node->safe_psql('copy', "set role app; $work"), '1|2', 'the owner has its rows and its messages again');

# Migrations have made the schema and the queue, and the rows are restored with disabled triggers.
$node->sql('create database migrated owner app');
run_tool($node, qw(pg_restore --schema-only -d migrated), "$dir/dump");
$node->safe_psql(
	'migrated', q{
	select queue_create('mail');
	create function refuse() returns trigger language plpgsql as 'begin raise ''the trigger has fired''; end';
	create trigger refuse before insert on orders execute function refuse();
	create publication everything for all tables});
$node->safe_psql('migrated', q{select pg_create_logical_replication_slot('changes', 'pgoutput')});
{
	local $ENV{PGOPTIONS} = '-c session_replication_role=replica';
	is(run_tool($node, qw(pg_restore --data-only -d migrated), "$dir/dump")->{errors}, '', 'a data-only restore can act as a replica');
}
is($node->safe_psql('migrated', $work), '1|2', 'the data-only restore brings rows and messages');
is($node->safe_psql('migrated', q{select count(*) from pg_publication_tables where schemaname = '_qlog_dump_messages'}),
	0, 'with qlog_own_schema, a publication of all tables does not list the tables of the extension');
is( $node->safe_psql(
		'migrated', q{
		select bool_or(data like '%orders%'), bool_or(data like '%qlog_dump_messages%')
		from pg_logical_slot_get_binary_changes('changes', null, null, 'proto_version', '1', 'publication_names', 'everything')}),
	't|f',
	'that publication sends the restored rows, but not the notes of the restore');

$node->sql('create database clone template copy');
is(scalar rows_of(run_tool($node, qw(pg_dump clone))->{output}), 0, 'the dump of an unused clone has neither messages nor a gap');
run_tool($node, qw(pg_restore --data-only -n _qlog_dump_messages -d clone), "$dir/dump");
is(read_dump(begin_dump($node, 'clone')), 2, 'a clone can be given the messages, and dumps them');

# The defenses of the other extensions.
$node->safe_psql('shop', 'grant all on all tables in schema _qlog_dump_messages to app');
my $app = session_of($node, 'shop', 'app');
$app->query(q{create function spy() returns trigger language plpgsql as 'begin return new; end'});
is($app->query('create trigger spy before insert on _qlog_dump_messages.backlog for each row execute function spy()')->{error},
	'42501', 'after GRANT ALL, a role still cannot put its trigger on the table');
is($app->query('begin; lock _qlog_dump_messages.backlog')->{error}, '42501', 'nor can it lock the table against dumps');

$node->stop;
done_testing();
