# Ticks in the background: what holds a schedule holds no other, and each tick is pushed once or counted as missed.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $other = QlogWire->to($node);

$node->sql(q{
	create role app; create role gone;
	create table firsts (queue text, name text, first timestamptz);
	create function pushed(q text) returns bigint return (select pushed from qlog_stat_queues where queue = q);
	create function row_of(q text) returns qlog_schedules return (select s from qlog_schedules s where queue = q and name = 's');
	alter table qlog_stored_schedules disable trigger guard;

	-- Move a schedule's next tick into the past, as if the server had been down.
	create procedure put_back(q text, by interval) begin atomic
		update qlog_stored_schedules set next_at = next_at - by where queue = q;
		select schedule_set(queue, name, paused => false) from qlog_schedules where queue = q;
	end});

# Waits for two more ticks of a queue.
sub keeps_ticking
{
	my ($queue, $what) = @_;
	my $before = $node->sql("select pushed('$queue')");

	return ok($node->poll_sql("select pushed('$queue') >= $before + 2"), $what);
}

$node->sql(q{select schedule_set('steady', 's', '1 second', '{"a": 1}', partition => 'key', headers => '{"mine": true}')});
keeps_ticking('steady', 'a schedule ticks with no client');
is($node->sql(q{select payload, partition, headers->>'mine', headers->>'schedule', (headers->>'tick')::timestamptz <= pushed_at from queue_pop('steady')}),
	'{"a": 1}|key|true|s|t', 'its message has the payload, the partition and the headers of a tick');

note 'Downtime brings no burst';
$node->sql(q{
	select schedule_set('late', 's', '1 hour', catch_up => '1 h'), schedule_set('too late', 's', '1 hour');
	call put_back('late', '100 h 30 min'); call put_back('too late', '100 h 30 min')});
ok($node->poll_sql("select queue, pushed(queue), missed, state, last_at = next_at - interval '1 h' from qlog_schedules where queue like '%late' order by 1",
	"late|1|99|active|t\ntoo late|0|100|active|"), 'only the latest tick is pushed, and only within catch_up');
ok($node->log_contains(qr/schedule "s" of queue "late" skips 99 ticks, from .*\n.*only the latest is pushed/), 'the log names the earlier ticks');
ok($node->log_contains(qr/schedule "s" of queue "too late" skips 1 tick, of .*\n.*older than the schedule's catch_up/), 'and the one that was too late');
ok(!$node->log_contains(qr/queue "late" skips 1 tick/), 'but not the one that was pushed');

note 'An edit does not fire, and loses no tick';
$node->sql(q{begin; call put_back('late', '2 h'); select schedule_set('late', 's', '2 hours', catch_up => '1 h'); commit});
$node->sql(q{begin; call put_back('too late', '1 h'); select schedule_set('too late', 's', '1 hour', '"new"', catch_up => '1 h'); commit});
$node->poll_sql("select pushed('too late') = 1");
is($node->sql("select pushed('late'), missed, next_at > now() + '1 h' from row_of('late')"), '1|101|t', 'new times count from the edit, and overdue ticks as missed');
ok($node->log_contains(qr/queue "late" skips 2 ticks, from .*\n.*got new times/), 'which the log names');
is($node->sql("select payload from queue_pop('too late')"), '"new"', 'a new payload goes out with the tick that was due');

note 'Ticks do not pile up';
$node->sql(q{select queue_create('slow', '{"lease": "1 h"}'), schedule_set('slow', 's', '1 second', skip_unfinished => true)});
$node->poll_sql("select pushed('slow') = 1 and missed > 0 from row_of('slow')");
my ($lease, $missed) = split /\|/, $node->sql("select lease_id, missed from queue_pop('slow'), row_of('slow')");
$node->poll_sql("select missed > $missed + 1 from row_of('slow')");
is($node->sql("select pushed('slow')"), 1, 'a tick is skipped while the last one waits or runs');
ok($node->log_contains(qr/queue "slow" skips 1 tick, of .*\n.*skip_unfinished/), 'and the log says why');
$node->sql("select queue_reject($lease)");
$node->poll_sql("select pushed('slow') = 2");
$node->sql("select queue_pop('slow', auto_ack => true)");
ok($node->poll_sql("select pushed('slow') = 3"), 'but not once it is dead or done');
$node->sql("select schedule_drop('slow', 's')");

note 'Only the schedule that meets an error is held';
$node->sql(q{
	select queue_create(q), queue_grant(q, 'app', 'push') from unnest('{full, paused, revoked, at commit, renamed}'::text[]) q;
	select queue_create('orphan'), queue_grant('orphan', 'gone', 'push');
	create function refuse() returns trigger language plpgsql as $$ begin raise 'refused at commit'; end $$;
	begin;
	set local role gone;
	select schedule_set('orphan', 's', '1 second');
	set local role app;
	select schedule_set(q, 's', '1 second', to_json(repeat('x', 2000))) from unnest('{full, paused, revoked, at commit, renamed}'::text[]) q;
	reset role;
	insert into firsts select queue, name, next_at from qlog_schedules where owner = 'app'::regrole;
	commit;
	select queue_set('full', 'max_bytes', '1kB'), queue_pause('paused', 'push'), queue_revoke('revoked', 'app', 'push'), queue_revoke('orphan', 'gone', 'push');
	drop role gone;
	create constraint trigger refuse after update on qlog_stored_schedules initially deferred for each row
		when (new.queue = 'at commit' and new.last_at is distinct from old.last_at) execute function refuse()});
$other->value($_) foreach 'begin', "select queue_rename('renamed', 'new name')";
$node->poll_sql("select count(*) = 5 from qlog_schedules where state = 'held' and queue <> 'renamed'");
my %held = map { split /\|/ } split /\n/, $node->sql("select queue, held from qlog_schedules where state = 'held'");
like($held{full}, qr/queue "full" would hold more than its max_bytes/, 'a full queue');
like($held{paused}, qr/queue "paused" is paused/, 'a paused queue');
like($held{revoked}, qr/permission denied for queue "revoked"/, 'a revoked privilege');
like($held{orphan}, qr/its owner was dropped/, 'a dropped owner');
is($held{'at commit'}, 'refused at commit', 'an error at COMMIT');
keeps_ticking('steady', 'the others go on, also beside a queue that is being renamed');

$other->value('rollback');
$node->sql(q{
	select queue_reset('full', 'max_bytes'), queue_resume('paused'), queue_grant('revoked', 'app', 'push');
	drop trigger refuse on qlog_stored_schedules});
ok($node->poll_sql("select bool_and(state = 'active' and last_at > now() - interval '5 s') from qlog_schedules where owner = 'app'::regrole"), 'each resumes by itself');
ok($node->poll_sql('select count(*) from qlog_schedules join firsts using (queue, name) where pushed(queue) + missed = extract(epoch from next_at - first)', 5),
	'and each of its ticks was pushed or counted');
$node->sql("select schedule_drop(queue, name) from qlog_schedules where queue not in ('steady', 'renamed')");

note 'A schedule goes with its queue';
$node->sql("select queue_rename('renamed', 'new name')");
keeps_ticking('new name', 'it follows a rename');
$node->sql("select queue_drop('new name')");
keeps_ticking('steady', 'time passes');
is($node->sql("select count(*) from (select queue from qlog_queues union all select queue from qlog_schedules) q where queue in ('renamed', 'new name')"),
	0, 'no tick brings a dropped queue back');

note 'Open transactions';
$node->sql("select schedule_set('steady', 'edited', '1 second')");
$other->value($_) foreach 'begin', "select schedule_set('steady', 'edited', '1 second', '2'), schedule_set('steady', 'user 1', '1 day')";
is($node->sqlstate("set lock_timeout = '30 s'; select schedule_set('steady', 'user 2', '1 day')"), undef, 'two transactions set schedules of one queue at once');
keeps_ticking('steady', 'a schedule that is being edited stops no other');
$node->sql("select schedule_set('steady', 's', paused => true)");

# Transactions that write nothing are counted too, once their process reports them.
my $commits = "select xact_commit from pg_stat_database where datname = 'postgres'";
my $before = $node->sql($commits);
$node->sql('select pg_sleep(3)');
cmp_ok($node->sql($commits) - $before, '<', 200, 'and does not make the process spin');
my $last = $node->sql("select pushed('steady')");
$other->value('rollback');
ok($node->poll_sql("select pushed('steady') > $last"), 'it ticks again after the rollback');

$other->value($_) foreach 'begin', "select schedule_set('steady', 'twice', '1 day', '1')";
my $second = QlogWire->to($node);
$second->send_query("select schedule_set('steady', 'twice', '1 day', '2')");
$node->poll_wait_event('transactionid');
$other->value('commit');
$second->result;
is($node->sql("select payload from qlog_schedules where name = 'twice'"), 2, 'of two that add the same schedule, the later one replaces it');

note 'A restore may bring any values';
$node->sql(q{
	begin;
	select schedule_set('odd', name, '* * * * *') from unnest('{nulls, past, future, text, zone, headers}'::text[]) name;
	update qlog_stored_schedules set due_at = '-infinity', next_at = now() - interval '1 s' where queue = 'odd';
	update qlog_stored_schedules set time_zone = null, catch_up = null, payload = null, next_at = null where name = 'nulls';
	update qlog_stored_schedules set next_at = case name when 'past' then '-infinity' else 'infinity' end::timestamptz where name in ('past', 'future');
	update qlog_stored_schedules set schedule = 'never' where name = 'text';
	update qlog_stored_schedules set time_zone = 'Mars' where name = 'zone';
	update qlog_stored_schedules set headers = '1' where name = 'headers';
	select schedule_set('steady', 's', paused => false);
	commit});
$node->poll_sql("select bool_and(due_at > '-infinity') from qlog_stored_schedules");
is($node->sql("select string_agg(name, ' ' order by name) from qlog_schedules where state = 'held'"), 'headers text zone', 'which hold only their own schedules');

note 'Large payloads';
$node->sql(q{alter database postgres set qlog.max_transaction_bytes = '256kB'; select schedule_drop(queue, name) from qlog_schedules});
$node->restart;
$node->sql(q{
	begin;
	select schedule_set('large', i::text, '1 hour', to_json(repeat('x', 50000))) from generate_series(1, 20) i;
	call put_back('large', '1 h');
	commit});
ok($node->poll_sql("select pushed('large') = 20"), 'ticks that are too large for one transaction take several');

note 'A read-only database';
$node->sql(q{select schedule_set('steady', 's', '1 second'); alter database postgres set default_transaction_read_only = on});
$node->restart;
ok($node->poll_sql("select held ~ 'read-only' from qlog_schedules where queue = 'steady'"), 'a schedule says why it is held, although that cannot be stored');
$node->stop;

done_testing();
