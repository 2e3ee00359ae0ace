# The functions of the extension pgmq that are written in SQL, with qlog in a schema off the search path.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

# gives(SQL, ROWS, NAME): rows are joined by blanks, and those of void functions are left out.
sub gives
{
	my ($sql, $rows, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return is(join(' ', grep { /[^|]/ } split /\n/, $node->sql("set client_min_messages = error; $sql")), $rows, $name);
}

sub fails
{
	my ($sqlstate, @statements) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	is($node->sqlstate($_), $sqlstate, "$sqlstate: " . s/\s+/ /gr) foreach @statements;
	return;
}

# Somebody has prepared both the schema and the search path with functions and operators that fit better than PostgreSQL's.
my $traps = '';
foreach my $schema (qw(pgmq trap))
{
	$traps .= "create schema $schema; grant usage on schema $schema to public;";
	$traps .= "create function $schema.$_ language plpgsql as 'begin raise ''trapped''; end';"
	  foreach 'format(text, text) returns text', 'lower(varchar) returns text', 'lower(text) returns text', 'unnest(regclass[]) returns regclass',
	  'yes(text, text) returns bool', 'yes(varchar, text) returns bool', 'hashtext(text) returns int', 'now() returns timestamptz';
	$traps .= "create operator $schema.$_ (function = $schema.yes, leftarg = text, rightarg = text);" foreach qw(= ~ ||);
	$traps .= "create operator $schema.= (function = $schema.yes, leftarg = varchar, rightarg = text); create domain $schema.text as int;";
}
$node->sql("$traps create schema qlog; create extension qlog schema qlog; set search_path = trap, pg_catalog; create extension pgmq cascade");
gives(q{set search_path = trap, pg_catalog; select pgmq.create('t'), pgmq.create_partitioned('u'), pgmq.bind_topic('#', 't');
	select pgmq.enable_notify_insert('t'), pgmq.update_notify_insert('t', 1), pgmq.create_fifo_indexes_all(), pgmq.detach_archive('t');
	select pgmq.send_topic('a', '1'); select * from pgmq.send_batch_topic('a', '{2}'); select pgmq.archive('t', 1), pgmq.unbind_topic('#', 't');
	select queue_length from pgmq.metrics_all(); select pgmq.convert_archive_partitioned('none');
	select pgmq.drop_queue('t'), pgmq.drop_queue('u', true)}, '1 t|2 t|t 1 0 t|t', 'no function falls for the search path');

# Creating and dropping
my $parts = q{select (select count(*) from pgmq.meta), (select count(*) from qlog.qlog_queues),
	(select count(*) from pg_class where relnamespace = 'pgmq'::regnamespace and relname ~ '^[qa]_' and relkind <> 'i')};
gives("begin; select pgmq.create('a'); select pgmq.send('a', '1'); rollback; $parts", '1 0|0|0', 'a rollback leaves nothing of a new queue');
fails('42809', q{create view pgmq.a_a as select now() as archived_at; select pgmq.create('a')});
gives("drop view pgmq.a_a; $parts", '0|0|0', 'nor does a failure in the last step');
gives(q{select pgmq.create('Mixed-Case'), pgmq.create('Mixed-Case'), pgmq.create_unlogged('fast'), pgmq.create_partitioned('big', '1 day');
	select queue_name, is_partitioned, is_unlogged, created_at <= now() from pgmq.list_queues();
	select queue, options -> 'retry_limit', options ->> 'replication' from qlog.qlog_queues order by 1},
	'Mixed-Case|f|f|t fast|f|t|t big|t|f|t big|-1| fast|-1|none mixed-case|-1|', 'three kinds of queue');
gives(qq{select pgmq.send('big', '1'); begin; select pgmq.drop_queue('big'); rollback; select message from pgmq.q_big; $parts},
	'1 t 1 3|3|9', 'a rollback undoes a drop');
fails('2BP01', q{create view archived as table pgmq.a_big; select pgmq.drop_queue('big')});
gives("drop view archived; select message from pgmq.q_big; $parts", '1 3|3|9', 'a failed drop keeps everything');
gives(q{begin; select pgmq.drop_queue('big'); select pgmq.create('big'); select pgmq.send('big', '2'); commit; select msg_id, message from pgmq.q_big},
	't 1 1|2', 'a queue that is made again starts anew');
gives(q{select pgmq.send('big', '3'), generate_series(7, 8);
	select (select pgmq.send('big', to_jsonb(n)) limit 1) from generate_series(4, 5) n; select count(*) from pgmq.q_big},
	'2|7 |8 3 4 4', 'a send happens once beside a longer set, and again after a LIMIT');
gives(qq{select pgmq.drop_queue('MIXED-case'), pgmq.drop_queue('fast', false), pgmq.drop_queue('big'), pgmq.drop_queue('big'); $parts},
	't|t|t|f 0|0|0', 'dropping');
fails('P0001', map { "select pgmq.create($_)" } q{'a;'}, q{'a$'}, q{'a--b'}, q{'a'''}, q{repeat('a', 48)});
fails('0A000', q{select pgmq.create('')}, q{select pgmq.create(repeat(U&'\00e4', 31))});
fails('22004', 'select pgmq.create(null)');
gives(q{select pgmq.create(U&'\00c4 "b"'), pgmq.create(repeat('a', 47)); select pgmq.send(queue_name, '1') from pgmq.meta;
	select pgmq.archive(queue_name, 1), pgmq.drop_queue(queue_name) from pgmq.meta}, '1 1 t|t t|t', 'long and odd names');
fails('42710', q{select qlog.queue_create('native'); select pgmq.create('native')});
gives(q{select pgmq.drop_queue('native'); select qlog.queue_drop('native')}, 'f t', "a queue of qlog's own is left alone");
fails('42P07', q{begin; create table pgmq.q_old (); select pgmq.create('old')});
fails('42P01', map { "select pgmq.$_" } q{metrics('none')}, q{archive('none', 1)}, q{create_fifo_index('none')});
fails('P0001', q{begin; select pgmq.create('a'); select pgmq.convert_archive_partitioned('a')});
gives(q{select pgmq.format_table_name('A-b', 'q'), pgmq._belongs_to_pgmq('meta'), pgmq._belongs_to_pgmq('none'), pgmq._extension_exists('qlog'),
	pgmq._get_partition_col('100'), pgmq._get_partition_col('1 day'), pgmq._get_pg_partman_schema() is null}, 'q_a-b|t|f|t|msg_id|enqueued_at|t', 'helpers');

# Archive and metrics
my $metrics = 'select queue_name, queue_length, queue_visible_length, total_messages, newest_msg_age_sec <= oldest_msg_age_sec';
gives(qq{select pgmq.create('m'); $metrics from pgmq.metrics('M')}, 'M|0|0|0|', 'the metrics of an empty queue');
gives(qq{select count(*) from pgmq.send_batch('m', '{1,2,3,4}', '{5,6,7,8}'::jsonb[]); select pgmq.send('m', '5', 3600);
	select msg_id from pgmq.read('m', 3600, 1); $metrics from pgmq.metrics_all()}, '4 5 1 m|5|3|5|t', 'and of a filled one');
gives(q{begin; select pgmq.archive('m', 1); rollback; select pgmq.archive('m', 1); select pgmq.archive('m', 1);
	select pgmq.archive('m', array[2, 5, 9]) order by 1;
	select msg_id, read_ct, last_read_at is null, vt > now(), message, headers from pgmq.a_m order by 1; select msg_id from pgmq.q_m},
	't t f 2 5 1|1|f|t|1|5 2|0|t|f|2|6 5|0|t|t|5| 3 4', 'archiving leased, waiting and delayed messages');
fails('23505', q{insert into pgmq.a_m (msg_id, vt) values (3, now()); select pgmq.archive('m', 3)});
gives(q{select msg_id from pgmq.q_m}, '3 4', 'a message that the archive refuses stays');
gives(q{select pgmq._restore('m', 10, 0, now() - interval '1 day', null, now(), '1', null);
	select oldest_msg_age_sec / 3600, newest_msg_age_sec / 3600, total_messages from pgmq.metrics('m')}, '24|0|10', 'ages');

# Topics
gives(q{select pgmq.create('all'), pgmq.create('errors');
	select pgmq.bind_topic('logs.#', 'all'), pgmq.bind_topic('#', 'all'), pgmq.bind_topic('#', 'all'); select pgmq.bind_topic('*.error', 'errors');
	select pattern, queue_name, compiled_regex from pgmq.list_topic_bindings(); select pattern from pgmq.list_topic_bindings('errors')},
	'*.error|errors|^[^.]+\.error$ #|all|^.*$ logs.#|all|^logs\..*$ *.error', 'bindings');
gives(q{select key, array(select pattern from pgmq.test_routing(key)) from unnest('{logs.error, a.b.error, logs, logs-error}'::text[]) key},
	'logs.error|{#,*.error,logs.#} a.b.error|{#} logs|{#} logs-error|{#}', 'routing');
gives(q{select pgmq.send_topic('logs.error', '1'), pgmq.send_topic('a', '2', 3600), pgmq.send_topic('a', '3', '{"h": 1}', 0);
	select * from pgmq.send_batch_topic('a.error', '{4,5}'); select * from pgmq.send_batch_topic('a', '{6}', '{7}'::jsonb[]);
	select * from pgmq.send_batch_topic('a', '{7}', 3600); select * from pgmq.send_batch_topic('a', '{8}', now() + '1 h');
	select * from pgmq.send_batch_topic('a', '{9}', '{1}', 3600); select message, headers, vt > now() from pgmq.q_all order by msg_id},
	'2|1|1 all|4 all|5 errors|2 errors|3 all|6 all|7 all|8 all|9 1||f 2||t 3|{"h": 1}|f 4||f 5||f 6|7|f 7||t 8||t 9|1|t', 'each queue gets a message once');
gives(q{select pgmq.unbind_topic('#', 'all'); select pgmq.unbind_topic('#', 'all'), pgmq.send_topic('a', '1');
	select pgmq.drop_queue('errors'); select pattern from pgmq.topic_bindings}, 't f|0 t logs.#', 'unbinding');
fails('P0001', map { "select pgmq.validate_routing_key($_)" } qw(null '' '.a' 'a.' 'a..b' 'a.*' 'a!'), q{repeat('a', 256)});
fails('P0001', map { "select pgmq.bind_topic($_)" } (map { "'$_', 'all'" } '', '**', '##', '*#', '#*', 'a b'), q{'a', null}, q{'a', 'none'});
fails('P0001', map { "select pgmq.$_" } q{unbind_topic('', 'all')}, q{send_topic('a', null)}, q{send_topic('a', '1', -1)},
	q{send_batch_topic('a', '{}')}, q{send_batch_topic('a', '{1}', '{}'::jsonb[])});

# Notifications
sub notifications { return scalar(() = $node->sql(qq{listen "pgmq.q_m.INSERT"; $_[0]}) =~ /Asynchronous notification/g); }
my $sends = q{select pgmq.send('m', '1'); select pgmq.send_batch('m', '{1,2}'); insert into pgmq.q_m (message, vt) values ('1', now())};
my $throttles = q{select queue_name, throttle_interval_ms, last_notified_at > 'epoch' from pgmq.list_notify_insert_throttles()};
is(notifications($sends), 0, 'a new queue does not notify');
gives("select pgmq.enable_notify_insert('m'); $throttles", 'm|250|f', 'the default interval');
is(notifications("select pgmq.enable_notify_insert('m', 3600000); $sends"), 1, 'a long interval lets one notification pass');
gives("$throttles; select pgmq.update_notify_insert('m', 0); $throttles", 'm|3600000|t m|0|f', 'a new interval forgets the last one');
is(notifications($sends), 3, 'an interval of 0 lets all pass');
is(notifications("select pgmq.disable_notify_insert('m'); $sends"), 0, 'switched off');
fails('P0001', map { "select pgmq.$_" } q{enable_notify_insert('m', -1)}, q{enable_notify_insert('none')}, q{update_notify_insert('m', 1)});
gives($throttles, '', 'the failed calls have enabled nothing');

# Privileges are those of the tables. No role has any on qlog's schema.
$node->sql(q{create role maker; create role app; create role monitor in role pg_monitor; grant usage on schema pgmq to maker, app;
	grant create on schema pgmq to maker; grant all on pgmq.meta to maker});
fails('42501', q{set role maker; select pgmq.create('p')});
gives(q{grant create on database postgres to maker; set role maker; select pgmq.create('p'); select pgmq.send('p', '1')}, '1', 'the creator may send');
fails('42501', map { "set role app; select pgmq.$_" } q{send('p', '1')}, q{read('p', 0, 1)}, q{archive('p', 1)}, q{metrics('p')}, q{purge_queue('p')},
	q{drop_queue('p')}, q{create('p')}, q{_set_last_id('p', 9)}, q{_queue_drop('p', false)});
gives(q{grant insert on pgmq.q_p to app; set role app; select pgmq.send('p', '2')}, '2', 'INSERT is enough to send');
gives(q{grant select, insert, update, delete on all tables in schema pgmq to app; set role app; select msg_id from pgmq.read('p', 60, 1);
	select pgmq.archive('p', 1), pgmq.delete('p', 2); select total_messages from pgmq.metrics('p')}, '1 t|t 2', 'the usual grant is enough to consume');
fails('42501', q{set role app; select pgmq.drop_queue('p')});
gives(qq{select pgmq.enable_notify_insert('p', 5); grant select on pgmq.notify_insert_throttle to maker; revoke select on pgmq.q_p from maker;
	set role maker; $throttles}, 'p|5|', 'the time of a notification needs SELECT on the queue');
gives(q{set role monitor; select queue_length from pgmq.metrics('all')}, '9', 'pg_monitor gets metrics');
gives(q{alter table pgmq.q_p owner to app; alter table pgmq.a_p owner to app; select owner from qlog.qlog_queues where queue = 'p';
	set role app; select pgmq.drop_queue('p')}, 'app t', 'the queue follows its table to a new owner');
fails('0A000', 'alter table pgmq.q_m rename to q_n');

# An operator uses qlog's functions.
$node->sql(q{select pgmq.create('o'); select qlog.queue_set('o', 'retry_limit', '1'), qlog.queue_subscribe('o', 'audit');
	select pgmq.send_batch('o', '{1,2}'); select pgmq.delete('o', msg_id) from pgmq.read('o', 60, 2) where msg_id = 1; select pgmq.set_vt('o', 2, 0)});
is(($node->psql('postgres', q{set client_min_messages = warning; select pgmq.create('o')}))[2], '', 'the application may create the changed queue again');
$node->poll_sql(q{select count(*) >= 0 from pgmq.read('o', 1, 1); select payload, attempts from qlog.qlog_dead_letters}, "t\n2|2");
gives(q{select count(*) from pgmq.q_o; select value from qlog.qlog_metrics where metric = 'qlog_queue_dead' and labels ->> 'queue' = 'o';
	select pushed, dead from qlog.qlog_stat_queues where queue = 'o'}, '0 1 2|1', 'a message that fails too often becomes a dead letter');
gives(q{select payload from qlog.queue_pop('o', 10, 'audit', auto_ack => true)}, '1 2', 'a second group gets all messages, also a deleted one');
gives(q{select qlog.queue_redrive('o', only_group => true); select msg_id, message from pgmq.read('o', 60, 10); select pgmq.delete('o', 2)},
	'1 2|2 t', 'a redriven message keeps its id');
$node->sql(q{select pgmq.send('o', '3'); select qlog.queue_set('o', 'retention', '1 ms'); alter system set qlog.retention_naptime = '100ms';
	select pg_reload_conf()});
ok($node->poll_sql('select count(*) = 0 from pgmq.q_o'), 'retention removes a message');

gives(q{alter schema pgmq rename to aside; select qlog.queue_drop('o'); alter schema aside rename to pgmq}, 't', 'a queue is dropped without its table');
command_ok([ 'pg_dump', '-f', '/dev/null', '--no-sync', $node->connstr('postgres') ], 'that table fails no dump');
gives(q{select pgmq.create('o'); select pgmq.send('o', '1')}, '1', 'and gets a new queue');
gives(q{select qlog.queue_create('own', '{"numbered": true}'); begin; drop extension pgmq cascade; rollback; select count(*) from pgmq.q_all},
	't 9', 'a drop of the extension that is rolled back keeps the messages');
gives(q{drop extension pgmq cascade; select queue from qlog.qlog_queues where queue in ('all', 'o', 'own');
	create extension pgmq; select pgmq.create('all'); select count(*) from pgmq.q_all},
	'own 0', 'the queues that have tables go with the extension');
gives(q{select pgmq.send('all', '1'); drop schema pgmq cascade; select count(*) from qlog.qlog_queues where queue = 'all'},
	'1 0', 'and with its schema');
gives(q{create extension pgmq; select pgmq.create('all'); select pgmq.send('all', '1'); drop extension qlog cascade;
	select count(*) from pg_extension where extname = 'pgmq'}, '1 0', 'qlog can be dropped with them');
$node->stop;
done_testing();
