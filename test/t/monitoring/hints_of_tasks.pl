# The findings about handlers, schedules and qlog_jobs: their hints are true and harmless, and they end with their causes.

use strict;
use warnings;

use QlogHints;
use QlogWire;
use Test::More;

my $node = hints_server();
my $q = $QlogHints::QUEUE;

$node->sql('create schema own authorization app; alter table qlog_stored_schedules disable trigger guard');

sub schedule { return $node->sql("select $_[0] from qlog_schedules where queue = $q and name = 's'") }

subtest 'handler_held' => sub {
	stage();
	as('app', "create function own.job() returns void language sql as ''; select handler_set($q, 'own.job'); drop function own.job");
	push_many(2);
	like(hint_of('handler_held'), qr/lose no attempt.* Its owner .*handler_drop\(\), which keeps the messages/, 'the hint');
	like(hint_of($_), qr/qlog_handlers/, "$_ leads to the handler") foreach qw(no_consumer behind);
	as('app', "select handler_drop($q)");
	ended('handler_held', 'with the handler');
	ok($node->poll_sql("select count(*) = 2 from qlog_messages where queue = $q and state = 'ready' and attempt = 0"),
		'the messages have kept their attempts');
};

subtest 'schedule_held' => sub {
	stage();
	as('app', "select queue_pause($q, 'push'); select schedule_set($q, 's', '1 second')");
	like(hint_of('schedule_held'), qr/^qlog_schedules has the reason.* owner/, 'the hint');
	like(as('watcher', "select held from qlog_schedules where queue = $q"), qr/paused/, 'a monitor finds the reason');
	as('app', "select schedule_drop($q, 's')");
	ended('schedule_held', 'with the schedule');
};

subtest 'schedule_late' => sub {
	my $editor = QlogWire->to($node, user => 'app');

	stage();
	as('app', "select schedule_set($q, 's', '1 second')");
	$editor->value("begin; select schedule_set($q, 's', paused => true)");
	like(hint_of('schedule_late'), qr/^An open transaction may have changed/, 'the hint');
	$editor->value('commit');
	ended('schedule_late', 'with the transaction');
};

subtest 'schedule_unconsumed and schedule_dead' => sub {
	stage();
	as('app', "select schedule_set($q, 's', '1000 days'); select schedule_run($q, 's')");
	like(hint_of('schedule_unconsumed'), qr/^qlog_last_ticks names the consumer group/, 'a tick waits');
	is(as('watcher', "select state, consumer_group = '' from qlog_last_ticks where queue = $q"), 'waiting|t', 'a monitor finds it');
	as('app', "select queue_reject(lease_id, reason => 'bad') from queue_pop($q)");
	ended('schedule_unconsumed', 'with a consumer');

	my $hint = hint_of('schedule_dead');

	like($hint, qr/to a role that may pop.* owner .*schedule_run\(\), which every consumer group gets/, 'a tick is dead');
	unlike($hint, qr/queue_redrive/, 'no redrive to all groups is advised');
	is(join('/', map { as($_, "select error from qlog_last_ticks where queue = $q") } qw(watcher popper)), '/bad', 'its error needs pop');
	follow(hint_of('dead_letters'), 'manager');
	ended('schedule_dead', 'with the redrive');
	as('app', "select queue_reject(lease_id) from queue_pop($q)");
	hint_of('schedule_dead');
	as('app', "select schedule_run($q, 's')");
	ended('schedule_dead', 'with a new tick');
};

subtest 'schedule_missed' => sub {
	stage();
	as('app', "select schedule_set($q, name, '10 days', skip_unfinished => name = 'skips') from unnest('{s, skips, recovered}'::text[]) as name");
	$node->sql(
		"update qlog_stored_schedules set missed = 1, last_at = next_at - interval '240 h' * case name when 'recovered' then 1 else 2 end where queue = $q");
	like(hint_of('schedule_missed'), qr/server log says why.* owner .*schedule_run\(\)/, 'the hint');
	is($node->sql("select detail from qlog_health where finding = 'schedule_missed'"), 'Schedule "s" has not pushed its latest tick.',
		'a schedule that has caught up or skips on purpose is not counted');
	is($node->sql(q{select string_agg(qlog_tick_was_missed(text, 'UTC', last, 'infinity')::text, ' ') from (values ('@daily', timestamptz 'infinity'),
		('@daily', '1900-01-01'), ('@daily', '20000-01-01'), ('never', now()), ('@daily', '-infinity')) as odd (text, last)}),
		'false false false false true', 'odd arguments do no harm');
	as('app', "select schedule_run($q, 's')");
	ended('schedule_missed', 'with a new tick');
};

subtest 'schedule_ahead' => sub {
	stage();
	as('app',
		"select schedule_set($q, 's', '1 hour', '7'), schedule_set($q, 'asleep', '1 hour', paused => true);
		select queue_grant($q, 'manager', 'push')");
	$node->sql(
		"update qlog_stored_schedules set last_at = now() + '9 days', next_at = now() + '9 days 1 hour', due_at = now() + '9 days 1 hour'
		where queue = $q and name = 's'");
	follow(hint_of('schedule_ahead'), 'manager');
	is(schedule(q{owner, payload, next_at <= now() + '1 hour'}), 'app|7|t', 'the schedule restarts, with its owner and payload');
	is($node->sql("select state from qlog_schedules where name = 'asleep'"), 'paused', 'a paused one stays so');
	ended('schedule_ahead', 'with that');
};

subtest 'schedule_invalid' => sub {
	$node->sql("update qlog_stored_schedules set schedule = 'Mon 09:00' where queue = $q and name = 's'");
	like(hint_of('schedule_invalid'), qr/^Its owner .* replaces the whole definition/, 'the hint');
	as('app', "select schedule_set($q, 's', '0 9 * * MON', '7')");
	ended('schedule_invalid', 'with a new text');
};

subtest 'upkeep_held' => sub {
	my $holder = QlogWire->to($node, user => 'app');

	$node->sql('create extension qlog_jobs');
	$holder->value('select pg_advisory_lock(' . $node->sql(q{select '_qlog_jobs.flows'::regclass::oid}) . ', 1)');
	like(hint_of('upkeep_held', ''), qr/^Its own role or a superuser .*pg_terminate_backend/, 'a session holds upkeep');
	as('app', 'select pg_terminate_backend(' . $holder->pid . ')');
	ended('upkeep_held', 'with the session', '');
};

subtest 'upkeep_stopped' => sub {
	$node->sql('alter system set qlog.max_handler_workers = 0; select pg_reload_conf()');
	like(hint_of('upkeep_stopped'), qr/raise qlog.max_handler_workers and reload/, 'the hint');
	$node->sql('alter system reset qlog.max_handler_workers; select pg_reload_conf()');
	ended('upkeep_stopped', 'with a worker');
};

$node->stop;
done_testing();
