# A dump's definitions and messages come out the same in whichever order, and in however many sessions, pg_restore loads them.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'qlog.transaction_memory = 1MB' ]);
my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';
my $columns = 'payload json, partition text, dedup_id text';

# "limited" is paused and holds more than its max_bytes. Its table has no column that could override the delay.
$node->sql('create role worker; create role loader; create database source');
$node->safe_psql('source', qq{create extension pgmq cascade;
	select queue_create('jobs', '{"dedup_until": "done", "retry_limit": 9, "partition_concurrency": 2}'), queue_subscribe('jobs', 'audit');
	select queue_grant('jobs', 'worker', 'pop'), queue_create('limited', '{"replication": "none"}'), queue_subscribe('limited', 'only');
	select pgmq.create('sent'), pgmq.create_unlogged('held'), queue_set('sent', 'retry_limit', '5'), queue_subscribe('sent', 'audit');
	create foreign table jobs ($columns, deliver_at timestamptz) server queue_copy options (queue 'jobs');
	create foreign table limited ($columns) server queue_copy options (queue 'limited');
	select queue_push(q, n::text, 'k' || n % 7, 'd' || n) from unnest('{jobs,limited}'::text[]) q, generate_series(1, 500) n;
	select pgmq.send(q, to_jsonb(n)) from unnest('{sent,held}'::text[]) q, generate_series(1, 500) n;
	select queue_push('jobs', '0', deliver_at => '2100-01-01'), queue_unsubscribe('limited', '', force => true);
	select queue_set(q, 'max_bytes', '1kB'), queue_set(q, 'delay', '1 h'), queue_pause(q, 'both') from unnest('{limited,held}'::text[]) q});
system_or_bail('pg_dump', '-Fc', '-f', $dump, $node->connstr('source'));

# The last push is a duplicate, and changes nothing.
sub contents
{
	my ($database) = @_;

	return $node->safe_psql($database, q{set client_min_messages = error;
		select from queue_push('jobs', '"again"', 'k1', 'd1');
		select queue_definitions() order by 1;
		select queue, consumer_group, state, count(*), md5(string_agg(concat_ws(' ', partition, payload, dedup_id), ',' order by partition, position))
		from qlog_messages group by 1, 2, 3 order by 1, 2, 3;
		select sum(msg_id * message::int) from pgmq.q_sent});
}
my $wanted = contents('source');
like($wanted, qr/^limited\|only\|ready\|500\|/m, 'the source has its messages');

sub restore_ok
{
	my ($database, @options) = @_;

	return command_ok([ 'pg_restore', @options, '-d', $node->connstr($database), $dump ], "$database: pg_restore @options");
}

sub create_tables
{
	my ($database) = @_;

	$node->sql("create database $database");
	return restore_ok($database, '--section=pre-data');
}

foreach my $case ([ 'serial', '--single-transaction' ], [ 'jobs', '--jobs=4' ])
{
	$node->sql("create database $case->[0]");
	restore_ok(@$case);
	is(contents($case->[0]), $wanted, "$case->[0]: options, groups and messages are the same");
}

# The two orders that jobs can take, each table in a session of its own.
my @messages = qw(qlog_dumped_messages);
foreach my $case ([ 'messages_first', @messages, 'qlog_dumped_queues' ], [ 'definitions_first', 'qlog_dumped_queues', @messages ],
	[ 'no_auto_create', @messages, 'qlog_dumped_queues' ])
{
	my ($database, @tables) = @$case;

	create_tables($database);
	$node->sql("alter database $database set qlog.auto_create = off") if $database eq 'no_auto_create';
	restore_ok($database, '--data-only', "--table=$_") foreach @tables;
	is(contents($database), $wanted, "$database: options, groups and messages are the same");
}

# An earlier release has dumped two of the queues through their foreign tables.
my $old_rows = join '', map { foreign_rows($node, 'source', $_) } qw(jobs limited);
foreach my $database (qw(old_messages_first old_definitions_first))
{
	my @steps = (sub { $node->safe_psql($database, $old_rows) }, sub { restore_ok($database, qw(--data-only --table=qlog_dumped_queues)) });

	create_tables($database);
	restore_ok($database, qw(--data-only --schema=pgmq));
	$_->() foreach $database =~ /messages/ ? @steps : reverse @steps;
	is(contents($database), $wanted, "$database: options, groups and messages are the same");
}
is(($node->psql('definitions_first', "set client_min_messages = error; insert into limited values ('1')"))[2] =~ s/.*ERROR:\s+|\n.*//gr,
	'queue "limited" is paused', 'after the restore the pause holds');

# The statements of a dump for some tables, with INSERT in the place of COPY.
system_or_bail('pg_dump', '-Fc', '--inserts', '-f', "$dump.inserts", $node->connstr('source'));

sub statements
{
	my @tables = @_;
	my ($script) = run_command([ 'pg_restore', '--data-only', '--file=-', (map { "--table=$_" } @tables), "$dump.inserts" ]);

	return $script =~ s/^\\.*//mgr;
}

# The definitions arrive while the messages are uncommitted. Their pause must not fail that commit.
create_tables('overlap');
my ($loading, $defining) = map { QlogWire->to($node, dbname => 'overlap') } 1, 2;
$loading->value('begin; ' . statements(@messages) . '; select 1');
$defining->send_query(statements('qlog_dumped_queues'));
$node->poll_sql("select wait_event_type = 'Lock' or state = 'idle' from pg_stat_activity where pid = " . $defining->pid);
$loading->value('commit; select 1');
$defining->result;
$_->close foreach $loading, $defining;
is(contents('overlap'), $wanted, 'overlap: options, groups and messages are the same');

# The settings of a dump give a role nothing that it could not take anyway.
$node->safe_psql('serial', q{grant insert on limited to loader; select queue_grant('limited', 'loader', 'push')});
like(($node->psql('serial', 'set role loader; ' . foreign_rows($node, 'source', 'limited')))[2], qr/ERROR:  queue "limited" is paused/,
	'a role without the privilege manage cannot restore past a pause');

create_tables('existing');
$node->safe_psql('existing', q{select queue_create('jobs', '{"retry_limit": 1}'); drop foreign table limited; select queue_create('limited')});
my (undef, $warnings) = run_command([ qw(pg_restore --verbose --data-only --table=qlog_dumped_queues -d), $node->connstr('existing'), $dump ]);
is(join(' ', $warnings =~ /"(\w+)" already exists and keeps/g), 'jobs limited', 'a queue with options, or without a table, keeps its definition');
$node->stop;

done_testing();
