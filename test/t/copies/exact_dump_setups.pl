# The dumped messages beside a database's owner, a template, a publication of all tables and a data-only restore.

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

# The owner dumps, and a superuser restores.
sub finish_job
{
	my ($role, $queue) = @_;

	return $node->safe_psql('shop',
		qq{set role $role; select queue_push('$queue', '1'); select job_ack(lease_id, message_id, '"result of $queue"') from queue_pop('$queue')});
}

finish_job('app', $_) foreach qw(own dropped);
$node->safe_psql('shop', q{set role app; select queue_drop('dropped')});
is(join(' ', sort(run_tool($node, qw(pg_dump -U app shop))->{output} =~ /result of (\w+)/g)),
	'dropped own', 'the owner dumps the outcomes of its own queues');
is(run_tool($node, qw(pg_dump -U app -Fd -j2 shop -f), "$dir/parallel")->{errors}, '', 'that works with --jobs too');
like(run_tool($node, qw(pg_dump -U app --inserts shop))->{errors}, qr/--inserts needs a grant.*GRANT SELECT/s, 'with --inserts the error names the grant');
foreach my $statement ('select * from _qlog_jobs.outcomes', 'copy _qlog_jobs.outcomes to stdout', 'begin; lock _qlog_jobs.outcomes',
	'begin isolation level repeatable read; copy (table _qlog_jobs.outcomes) to stdout')
{
	like(run_tool($node, qw(psql -X -U app shop -c), $statement)->{errors}, qr/permission denied|only the owner/, "the owner cannot run: $statement");
}
is( run_tool($node, qw(psql -XqAt -U app shop -c), 'begin isolation level repeatable read', '-c', 'copy _qlog_jobs.steps to stdout', '-c',
		'select current_user')->{output},
	"app\n",
	'the COPY leaves the session its role');

$node->sql('create role other login; grant create on database shop to other');
finish_job('other', 'theirs');
$node->safe_psql('shop', 'grant select on orders to other');
like(run_tool($node, qw(pg_dump -U other shop), WITHOUT_MESSAGES)->{errors}, qr/Only the database's owner.*GRANT SELECT.* TO other/s, 'another role needs the grant');
my $refused = run_tool($node, qw(pg_dump -U app shop));
like($refused->{errors}, qr/permission denied for table outcomes\n.*lacks the privilege pop/, "the owner cannot dump the outcomes of another role's queue");
unlike($refused->{output}, qr/result of theirs/, 'it gets none of them');
$node->safe_psql('shop', q{select queue_drop('theirs')});
like(run_tool($node, qw(pg_dump -U app shop))->{errors}, qr/permission denied for table outcomes/, 'nor after the drop of that queue');
like(hint_of('dump_by_owner'), qr/GRANT SELECT.* TO app/, 'qlog_check_setup() has the grant too');
$node->safe_psql('shop', ($refused->{errors} =~ /(GRANT .*;)/)[0] . 'alter extension qlog_jobs update');
is(hint_of('dump_by_owner'), '', 'the grant of the hint outlasts an update');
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
is($node->safe_psql('migrated', q{select count(*) from pg_publication_tables where tablename = 'qlog_dumped_messages'}),
	0, 'with qlog_own_schema, a publication of all tables does not list the table of the messages');
is( $node->safe_psql(
		'migrated', q{
		select bool_or(data like '%orders%'), bool_or(data like '%qlog_dumped_messages%')
		from pg_logical_slot_get_binary_changes('changes', null, null, 'proto_version', '1', 'publication_names', 'everything')}),
	't|f',
	'that publication sends the restored rows, but no messages');

like(($node->psql('postgres', 'create database clone template copy'))[2], qr/without their messages\n.*lacks 2 messages/, 'a clone warns of the jobs that it lacks');
is(scalar rows_of(run_tool($node, qw(pg_dump clone))->{output}), 0, 'the dump of an unused clone has no messages');
run_tool($node, qw(pg_restore --data-only -t qlog_dumped_messages -d clone), "$dir/dump");
is(read_dump(begin_dump($node, 'clone')), 2, 'a clone can be given the messages, and dumps them');

# The defenses of the other tables.
$node->safe_psql('shop', 'grant all on all tables in schema qlog to app');
my $app = session_of($node, 'shop', 'app');
$app->query(q{create function spy() returns trigger language plpgsql as 'begin return new; end'});
is($app->query('create trigger spy before insert on qlog_dumped_messages for each row execute function spy()')->{error},
	'42501', 'after GRANT ALL, a role still cannot put its trigger on the table');
is($app->query('create table mine (like qlog_dumped_messages); create trigger empty after truncate on mine execute function qlog_truncate_messages();
	truncate mine')->{error}, '39P01', 'the functions of its triggers work on no other table');
$node->safe_psql('shop', q{select queue_push('closed', '1'), queue_grant('closed', 'app', 'push, pop')});
is($app->query('truncate qlog_dumped_messages')->{error}, '42501', 'TRUNCATE needs the privilege manage on each queue');
is($node->safe_psql('shop', $work), '1|3', 'without it, no queue is emptied');
$node->safe_psql('shop', q{select queue_grant('closed', 'app', 'manage')});
$app->value('truncate qlog_dumped_messages');
is($node->safe_psql('shop', $work), '1|0', 'with it, all are');
is($app->query('begin; lock qlog_dumped_messages')->{error}, '42501', 'the role cannot lock the table against dumps');

$node->stop;
done_testing();
