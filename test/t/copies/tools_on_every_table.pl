# Tools that work on every table can treat the tables that carry dumps as they treat others, also after an update.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started(
	'main',
	extension => 0,
	conf => [ 'fsync = off', 'wal_level = logical', 'max_wal_senders = 2', q{search_path = 'public, qlog'}, 'max_worker_processes = 16' ]);
my $push = q{select queue_push('mail', '1'); select pgmq.create('theirs'); select pgmq.send('theirs', '2')};
my $count = 'select count(*) from qlog_messages';
my $grant = 'grant usage on schema pgmq to app; grant all on all tables in schema qlog, pgmq to app';
my $clean = q{do $$ declare name text; begin
	for name in select format('%I.%I', schemaname, tablename) from pg_tables where schemaname in ('qlog', 'pgmq') loop
		execute 'delete from ' || name;
	end loop; end $$};

sub errors_of { my ($database, $sql) = @_; return ($node->psql($database, $sql))[2] }

$node->sql('create role app; create role reader');
$node->sql("create database $_") foreach qw(new updated customized source);
$node->safe_psql('new', "create extension qlog_own_schema cascade; create extension pgmq; $grant");

# The grants are older than the tables of the messages.
$node->safe_psql('updated', "create extension qlog version '1.11'; create extension qlog_own_schema; create extension pgmq version '1.13.1'; $grant");
unlike(errors_of('updated', 'alter extension pgmq update; alter extension qlog update'), qr/ERROR|same name/, 'pgmq can be updated before qlog');

foreach my $database (qw(new updated))
{
	is(errors_of($database, "set role app; $clean"), '', "$database: a cleaner can delete from every table");
	like(errors_of($database, "set role app; begin; lock $_.qlog_dumped_messages"), qr/only the owner/, "$database: but it cannot lock dumps out of $_")
	  foreach qw(qlog pgmq);

	$node->safe_psql($database, 'create publication everything for all tables');
	is($node->safe_psql($database, q{select tablename from pg_publication_tables where tablename ~ 'dumped'}),
		'', "$database: a publication of all tables lists none that carries dumps");
	is(errors_of($database, $clean), '', "$database: nor is it in the cleaner's way");

	$node->safe_psql($database, "$push; set session_replication_role = replica; truncate qlog_dumped_messages, pgmq.qlog_dumped_messages");
	is($node->safe_psql($database, $count), 0, "$database: TRUNCATE removes the messages under session_replication_role = replica too");
}

# An update must neither hide an administrator's changes from dumps, nor undo them.
$node->safe_psql(
	'customized', q{create extension qlog version '2.0'; create extension pgmq version '1.13.1-2';
	grant truncate on qlog_dumped_messages, pgmq.qlog_dumped_messages to reader; grant all on all functions in schema pgmq to reader});
my $old_dump = run_tool($node, qw(pg_dump customized))->{output};
$node->safe_psql('customized', 'alter extension qlog update; alter extension pgmq update');
is(scalar(() = run_tool($node, qw(pg_dump customized))->{output} =~ /^GRANT TRUNCATE ON TABLE \w+\.qlog_dumped_messages TO reader/mg),
	2, 'a dump still has the grants from before the update');
$node->sql('create database restored');
is(run_tool($node, qw(psql -Xq restored), \$old_dump)->{errors}, '', "a dump from before it restores, with grants on pgmq's routines");

# The subscriber's messages are its own.
$node->safe_psql(
	'source', q{create schema qlog; create table qlog.qlog_dumped_messages (kind text); create table marks (n int);
	create publication both_tables for table qlog.qlog_dumped_messages, marks;
	select pg_create_logical_replication_slot('follower', 'pgoutput')});
my $source = $node->connstr('source') =~ s/'/''/gr;
$node->safe_psql(
	'new', qq{create table marks (n int); select queue_push('mail', '3');
	create subscription follower connection '$source' publication both_tables with (create_slot = false, copy_data = false)});
$node->safe_psql('source', 'truncate qlog.qlog_dumped_messages; insert into marks values (1)');
ok($node->poll_query_until('new', 'select exists (table marks)'), 'a subscriber applies a TRUNCATE of the table');
is($node->safe_psql('new', $count), 1, 'and keeps its messages');

$node->stop;
done_testing();
