# qlog_move moves a cluster exactly, and no job runs on both servers, although the program is killed in each of its steps.
#
# The database "postgres" has QlogTwin's queues and their table. "work" has qlog_own_schema, pgmq and flows (QlogEveryState).
# "shop" has qlog and qlog_jobs in the schema public, with handlers, a schedule and long jobs. "plain" has no qlog.
# QLOG_UPGRADE_PG_CONFIG names the pg_config of a newer PostgreSQL for green, as in long/160_pg_upgrade.
#
# Needs: python3 rsync

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogEveryState;
use QlogBlueGreen;
use QlogOperator;
use QlogTwin;
use Test::More;

my @newer = QlogBlueGreen::newer();
my @settings = @QlogBlueGreen::settings;
my ($blue, $green) = QlogBlueGreen::servers();
my $move = QlogBlueGreen->between($blue, $green);

# ------------------------------------------------------------------------------------------------
# Blue
# ------------------------------------------------------------------------------------------------

sub shop { return $_[0]->safe_psql('shop', $_[1]) }

sub await_shop
{
	my ($node, $sql) = @_;

	return $node->wait_until(sub { shop($node, $sql) eq 't' }, $sql);
}

# Blue's transaction ids are far ahead of green's.
$blue->sql(q{create extension qlog; do $$ begin for i in 1 .. 20000 loop perform pg_current_xact_id(); commit; end loop; end $$});
my $twin = QlogTwin->create($blue, $ENV{QLOG_SEED} // 1);
$blue->sql('alter table twin replica identity full; alter table waiting replica identity full');
$twin->work($blue);

$blue->sql('create role web login; create role billing login; create database shop owner billing connection limit 50; create database plain');
$blue->safe_psql('plain', 'create table notes (id serial primary key); insert into notes default values; create sequence unused; alter sequence unused restart 70');
shop($blue, sprintf <<'END', $blue->port);
	create extension qlog; create extension qlog_jobs;
	set role billing;
	create table orders (id serial primary key);
	create table effects (what text, on_blue boolean default current_setting('port') = '%d');
	alter table effects replica identity full;
	select queue_create(name) from unnest('{orders, long, ticks, dropped, before_rename}'::text[]) as name;
	select queue_grant('orders', 'web', 'push'), queue_grant('long', 'web', 'pop');
	create trigger publish after insert on orders for each row execute function queue_push_row('orders');
	alter table orders enable always trigger publish;

	-- Order 6 is under way until blue is stopped.
	create function bill(m qlog_message) returns void language plpgsql as $$
	declare
		is_on_blue boolean;
		id int := substring(m.payload::text, '"id": ?(\d+)');
	begin
		insert into effects values ('order ' || id) returning on_blue into is_on_blue;
		perform pg_sleep(3600) where id = 6 and is_on_blue;
	end $$;

	create function long_job(m qlog_message) returns void language plpgsql as $$
	declare
		kind text := m.payload #>> '{}';
	begin
		if not exists (select from job_resume(m.lease_id, m.message_id) where name = 'first') then
			insert into effects values (kind || ' begins');
			perform job_step(m.lease_id, m.message_id, 'first', '1');
			if kind = 'sleeper' then
				perform job_sleep(m.lease_id, m.message_id, 'pause', '1 day');
			else
				perform job_wait_for(m.lease_id, m.message_id, 'pause');
			end if;
			perform job_suspend(m.lease_id, m.message_id, 'pause');
			return;
		end if;
		insert into effects values (kind || ' ends');
	end $$;

	select handler_set('orders', 'bill', batch => 1), handler_set('long', 'long_job', outcomes => '1 day');
	select schedule_set('ticks', 'often', '1 second'), schedule_set('dropped', 'never', '0 3 1 1 *');
	create table jobs (kind text primary key, id uuid);
	insert into jobs select 'sleeper', queue_push('long', '"sleeper"');
	insert into orders select from generate_series(1, 3);
END
fill_work($blue, '1.6');
$blue->safe_psql('work', 'alter table held replica identity full; alter table jobs replica identity full');

# ------------------------------------------------------------------------------------------------
# Preparing green, while blue goes on
# ------------------------------------------------------------------------------------------------

$move->is_killed([qw(prepare --blue-ssh=blue-host)], 1, 'green_ctl stop');
$move->is_killed(['prepare'], 2, 'DROP DATABASE IF EXISTS "postgres"');
$move->is_killed(['prepare'], 2, 'dbname=.shop.*TRUNCATE');
$move->is_killed(['prepare'], 3, 'pg_create_logical_replication_slot');
$move->succeeds(['prepare'], qr/^Green follows blue/m, 'green is prepared');
$twin->work($blue);
shop($blue, q{set role billing;
	select queue_drop('dropped'), queue_rename('before_rename', 'renamed'), queue_revoke('long', 'web', 'pop');
	select queue_create('added', '{"retry_limit": 9}'), schedule_set('added', 'nightly', '0 3 1 1 *');
	insert into jobs select 'waiter', queue_push('long', '"waiter"');
	insert into qlog_ticks (queue, schedule, tick) values ('ticks', 'of a runner', '2020-01-01');
	insert into orders default values; insert into orders default values});
await_shop($blue, q{select count(*) = 7 from effects});
shop($blue, 'insert into orders select from generate_series(6, 9)');
await_shop($blue, q{select count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'});
await_shop($blue, q{select count(*) > 0 from qlog_messages where queue = 'ticks'});
await_shop($green, q{select count(*) = 9 from orders});

my $ids = q{select (select oid from pg_database where datname = 'shop'), 'billing'::regrole::oid};
my @ids = map { [ split /\|/, $_->sql($ids) ] } $blue, $green;
ok($ids[0][0] != $ids[1][0] && $ids[0][1] != $ids[1][1], 'a database and a role have other OIDs on green');
is(shop($green, q{select count(*) from effects where not on_blue; select count(*) from qlog_messages where queue = 'ticks'}), "0\n0", 'nothing runs on green');

# ------------------------------------------------------------------------------------------------
# The switch
# ------------------------------------------------------------------------------------------------

# The trigger that is enabled ALWAYS has pushed each order on green too.
my @switch = qw(switch --discard-green-messages);

$move->is_killed(\@switch, 4, 'blue_ctl stop');
$move->is_killed(\@switch, 5, 'setval');
$twin->work($blue);

# Upkeep sees neither flow on blue. One is due, and its note has a transaction id of blue. The other is as old as its queues.
shop($blue, q{begin; select queue_create('members'), queue_create('after'); select flow_push(flow_open('after', '"open"'), 'members', '1', partition => 'open'); commit;
	select flow_push(flow_open('after', '"due"'), 'members', '2', partition => 'due');
	select job_ack(lease_id, message_id, '20') from queue_pop('members', partition => 'due')});
like(($blue->psql('shop', 'select', extra_params => [qw(-U web)]))[2], qr/too many connections/, 'blue keeps the application out');

sub contents
{
	my ($node) = @_;

	return join "\n", work_contents($node), shop($node, q{
		select * from queue_definitions();
		select queue, message_id, payload, state, attempt, case when state = 'delayed' then visible_at end from qlog_messages order by 1, 2;
		select queue, name, owner, next_at, last_at, last_message_id, held from qlog_schedules order by 1, 2;
		select queue, function, owner from qlog_handlers order by 1;
		select kind, state, last_step, waits_for from jobs, job_status('long', id) order by 1;
		select * from effects order by 1; select * from qlog_ticks});
}
my $contents = contents($blue);

# A fault that runs this SQL on blue when step 5 has copied everything, and is about to stop blue.
sub before_stop { return (after => 'AND NOT active', fault => sprintf 'psql -Xq -d "%s" -c "%s"', $blue->connstr('plain'), $_[0]) }

# A superuser writes before step 5 and during it. Autovacuum and qlog's background tasks also commit, but write no rows.
$blue->safe_psql('plain', 'insert into notes default values');
$move->fails(\@switch, qr/something still writes on blue/, "a superuser's late write is noticed", before_stop('insert into notes default values'));
$move->fails(['switch'], qr/^step 6.*queue "orders" in database "shop": 9 unfinished/ms, "a commit without rows is no write, and green's messages need the flag again",
	before_stop('select pg_current_xact_id(); commit; analyze notes'));
$move->is_killed(\@switch, 6, 'green_ctl stop');
$move->is_killed(\@switch, 7, 'rsync .*--delete');

# A kill of rsync itself would leave a part of the files.
unlink $green->qlog_dir . '/store/data.mdb' or die $!;
$move->is_killed(['switch'], 8, 'DROP SUBSCRIPTION');
$move->is_killed(['switch'], 8, 'qlog_finish_move');
$move->succeeds(['status'], qr/^step 7.*: done\nstep 8.*: unfinished\nstep 9.*: not begun$/m, 'the status names the step');
$move->succeeds([qw(switch --keep-closed)], qr/queue "orders" in database "shop": 4 unfinished, 0 delayed, 0 dead/, 'green adopts the queues');
like(($green->psql('shop', 'select', extra_params => [qw(-U web)]))[2], qr/too many connections/, 'green still keeps the application out');
is($green->sql('select count(*) from pg_subscription'), 0, 'green has no subscription left');
ok(!-e $blue->data_dir . '/postmaster.pid', 'blue is stopped');
$twin->is_in($green, 'the queues on green are equal to their table');
is_deeply([ split /\n/, contents($green) ], [ split /\n/, $contents ], 'green has all that blue had, and has run nothing yet');
is($green->safe_psql('plain', q{insert into notes default values; select array_agg(id order by id) from notes; select nextval('unused')}),
	"{1,2,3,4}\n70", "the superuser's rows have arrived, and sequences go on");
is($green->safe_psql($_, q{select status from qlog_check_setup() where name = 'moved_queues'}), 'ok', "nothing is left behind in $_") foreach qw(postgres shop work);

# ------------------------------------------------------------------------------------------------
# Green goes on
# ------------------------------------------------------------------------------------------------

my $standby = QlogOperator->named('standby', @newer);
QlogOperator::run($green->installed_command('pg_basebackup'), '--dbname', $green->connstr, qw(--checkpoint=fast --no-sync --pgdata), $standby->data_dir);
$standby->settle->set(@settings)->follow($green);

my $ticks = shop($green, q{select count(*) from qlog_messages where queue = 'ticks'});
my $effects = q{select string_agg(what, ', ' order by what) from effects group by on_blue order by on_blue desc};
my $on_blue = 'order 1, order 2, order 3, order 4, order 5, sleeper begins, waiter begins';

$move->is_killed(['switch'], 9, 'CONNECTION LIMIT');
$move->fails(['back'], qr/green has opened/, 'the way back is closed once green may have worked');
$move->succeeds(['switch'], qr/^Green is open after a downtime of \d+ s/m, 'green opens');
is($green->sql('select datname, datconnlimit from pg_database where datconnlimit <> -1'), 'shop|50', "green has blue's connection limits");
shop($green, q{insert into orders default values; select job_send('long', id, 'pause') from jobs where kind = 'waiter'});
await_shop($green, q{select count(*) = 1 from qlog_messages where queue in ('orders', 'long')});
is(shop($green, $effects), "$on_blue\norder 10, order 6, order 7, order 8, order 9, waiter ends", 'each job and step has run on one server, and the sleeper sleeps on');
await_shop($green, "select count(*) > $ticks from qlog_messages where queue = 'ticks'");
is(shop($green, q{select count(*) - count(distinct headers->>'tick') from qlog_messages where queue = 'ticks'}), 0, 'the schedule goes on, and repeats no tick');
shop($green, q{update qlog_messages set visible_at = now() where queue = 'long'});
await_shop($green, q{select bool_and(state = 'done') from jobs, job_status('long', id)});
is(shop($green, q{select count(*) from effects where what like 'sleeper%'}), 2, 'the sleeper wakes up after its first step');
shop($green, q{select job_ack(lease_id, message_id, '10') from queue_pop('members')});
await_shop($green, q{select count(*) = 2 from qlog_messages where queue = 'after'});
is(shop($green, q{select payload, result from qlog_messages, flow_members((headers->>'qlog_after_flow')::uuid) where qlog_messages.queue = 'after' order by payload::text}),
	qq{"due"|20\n"open"|10}, 'the server finishes both flows, with their results');
finish_work_ok($green);

my $on_green = $twin->clone;
$on_green->step($green, 'push_every_dedup_id', $_) foreach qw(paired alone);
$on_green->work($green);
$on_green->is_in($standby->catch_up($green), 'a new standby of green is equal');
$standby->discard;
$green->kill9_everything;
$on_green->is_in($green->start, 'green keeps new work over a crash');
is($on_green->drain($green), 0, 'pops deliver every message once');

# ------------------------------------------------------------------------------------------------
# Blue is as it was at the switch
# ------------------------------------------------------------------------------------------------

$green->stop;
$blue->start;
is(contents($blue), $contents, 'blue runs nothing if it is started by mistake');

done_testing();
