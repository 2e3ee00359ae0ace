# Handlers and schedules follow their queue, their group and their owner, and only the functions write them.

use strict;
use warnings;

use QlogNode;
use QlogSessions;
use QlogWork;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql(q{create role alice login; create role "Bob B" login; create role writer in role pg_write_all_data; create role stranger;
	create role boss superuser login; create database other});
define_work($node, 'postgres');
my $work = work_of($node, 'postgres');

sub names { return $node->sql(q{select string_agg(queue || '/' || name, ' ' order by queue, name) from (
	select queue, consumer_group from qlog_stored_handlers union all select queue, name from qlog_stored_schedules) w (queue, name)}) }

# ---- Other writers and readers

my $forge = q{insert into qlog_stored_handlers select 'mail', 'g', function, 'boss', 'boss', 1, 1, '1 s', null, 1 from (values ('f')) v (function)};
is($node->sqlstate("$_; $forge"), '42501', "no INSERT after $_") foreach 'set role writer', 'reset role', 'set session_replication_role = replica';
is($node->sqlstate(q{update qlog_stored_handlers set owner = 'boss'}), '42501', 'no UPDATE by a superuser');
is($node->sqlstate('set role writer; truncate qlog_stored_schedules'), '42501', 'no TRUNCATE without the privilege');
$node->sql(q{set role writer; update qlog_stored_handlers set owner = 'boss'; delete from qlog_stored_schedules; reset role;
	alter table qlog_stored_handlers disable trigger all; delete from qlog_stored_handlers; alter table qlog_stored_handlers enable trigger all;
	insert into seen values ('x', '0'); truncate qlog_stored_handlers, seen, qlog_stored_schedules, qlog_dumped_work; truncate qlog_stored_schedules});
is(work_of($node, 'postgres') . $node->sql('table seen'), $work, 'tools that empty every table lose only their own rows');
is($node->sql('begin; grant select on all tables in schema public to stranger; set role stranger; select count(*) from qlog_stored_schedules; rollback'),
	0, 'a grant on all tables shows no payload');
is($node->sqlstate("create temp table t (fields text[]); create trigger t before insert on t for each row execute function $_(); insert into t values ('{}')"),
	'39P01', "$_ refuses another table") foreach qw(qlog_guard_work qlog_restore_work);

# ---- The queue and the group

$node->sql(q{begin; select queue_rename('mail', 'post'), queue_drop('bob''s'); rollback});
is(work_of($node, 'postgres'), $work, 'a rollback undoes a rename and a drop');
$node->sql(q{begin; select queue_rename('mail', 'spare'); select queue_rename('bob''s', 'mail'); select queue_rename('spare', 'post'); commit});
is(names(), "mail/ mail/his post/ post/daily post/it's {off}", 'they follow renames');
is(handles($node, 'postgres', 'post', 1) . ' ' . handles($node, 'postgres', 'mail', 2), 'alice Bob B', 'and run under the new names');
$node->sql(q{select queue_set('post', 'replication', 'none')});
$node->sql(q{set client_min_messages = error; select queue_set('post', 'replication', 'wal')});
is(handles($node, 'postgres', 'post', 3), 'alice', 'a queue keeps them when its replication is switched on');
$node->sql(q{select queue_subscribe('post', 'audit'), handler_set('post', 'code.note', 'audit'); select queue_unsubscribe('post', 'audit');
	begin; select queue_drop('mail'); select queue_create('mail'); commit});
is(names(), "post/ post/daily post/it's {off}", 'they go with their group and their queue');

my $sessions = QlogSessions->new($node, 2);
sub step { my ($session, $sql) = @_; $sessions->start($session, $sql); return $sessions->settle->{$session} }

foreach my $change ([ q{queue_drop('race')}, '' ], [ q{queue_rename('race', 'won')}, ' won/a won/b' ])
{
	$node->sql(q{select queue_create('race')});
	step(0, 'begin isolation level repeatable read; select 1');
	$node->sql(q{set client_min_messages = error; select schedule_set('race', 'a', '1000 days')});
	step(1, q{begin; select schedule_set('race', 'b', '1000 days')});
	is_deeply(step(0, "select $change->[0]; commit")->{blockers}, [1], "$change->[0] waits for a transaction that sets a schedule");
	step(1, 'commit');
	is(names(), "post/ post/daily post/it's {off}$change->[1]", 'and takes the rows along that its snapshot lacks');
}
step(0, q{begin; select schedule_set('won', 'c', '1000 days')});
ok(!step(1, q{select schedule_set('won', 'd', '1000 days')})->{blockers}, 'two transactions set schedules of one queue at once');
step(0, 'commit');

# The scheduler clears unused marks when it leaves. The ticks of `pace` show that it has seen the drop.
$node->sql(q{set client_min_messages = error; select count(schedule_drop(queue, name)) from qlog_schedules where queue = 'won' and name <> 'a'});
step(0, q{begin; select schedule_set('won', 'late', '1 s', payload => '5')});
$node->sql(q{set client_min_messages = error; select schedule_drop('won', 'a'), schedule_set('mail', 'pace', '1 s')});
$node->poll_sql(q{select count(*) > 1 from qlog_messages where queue = 'mail'});
$node->sql(q{select schedule_drop('mail', 'pace')});
$node->poll_sql(q{select count(*) = 0 from pg_stat_activity where backend_type = 'qlog scheduler'});
step(0, 'commit');
$sessions->disconnect;
$node->sql(q{select queue_drop('mail'), queue_rename('post', 'gone')});

# ---- The owner

$node->sql('alter role alice rename to alicia');
is(handles($node, 'postgres', 'gone', 4), 'alicia', 'a handler follows the renaming of its owner');
$node->safe_psql('other', 'alter role alicia rename to alice');
is(held_of($node, 'postgres'), 'gone/ owner', 'from another database, that looks like a new role with the old OID, so the handler is held');
$node->safe_psql('other', 'alter role alice rename to alicia');
$node->sql('reassign owned by alicia to boss; drop owned by alicia; drop role alicia');
is(held_of($node, 'postgres'), 'gone/ owner', 'REASSIGN OWNED holds a handler');
is($node->sql(q{select distinct owner::text from qlog_schedules where queue = 'gone'}), 'boss', 'and hands over the schedules');
like($node->sql(q{set role stranger; select count(*) from qlog_health where finding like '%held'; reset role;
	select finding, queue, consumer_group, detail from qlog_health where finding like '%held'}),
	qr/^0\nhandler_held\|gone\|\|The handler is held: its owner "alicia" was dropped, reassigned/, 'qlog_health tells those who see the queue');
$node->sql(q{select queue_push('gone', '6'), queue_grant('won', 'Bob B', 'push');
	set client_min_messages = error; set role "Bob B"; select schedule_set('won', 'bobs', '1000 days'); reset role; drop owned by "Bob B"});
is(names(), "gone/ gone/daily gone/it's {off} won/late", 'DROP OWNED drops the schedules on the queues of others too');
is($node->sql(q{select count(*) from seen where payload = '6'; select state from qlog_messages where queue = 'gone'}), "0\nready", 'the held handler takes no message');

$node->sql('drop owned by boss');
$node->restart;
$node->sql(q{select queue_purge('won')});
ok($node->poll_sql(q{select count(*) > 0 from qlog_messages where queue = 'won'}), 'a queue keeps the mark for a schedule that was set while its last other one was dropped');
is(names(), 'won/late', 'DROP OWNED takes the rows of the dropped queues');

# The ticks pass over a schedule that an open transaction has changed.
$sessions = QlogSessions->new($node, 1);
step(0, q{begin; select schedule_set('won', 'late', paused => true)});
ok($node->poll_sql(q{select count(*) = 1 from qlog_health(idle => '1 ms') where finding = 'schedule_late' and queue = 'won'}), 'qlog_health finds ticks that nobody pushes');
ok($node->poll_sql(q{select value > 0 from qlog_metrics where metric = 'qlog_schedule_late_seconds'}), 'and so do the metrics');
$sessions->disconnect;

$node->stop;
done_testing();
