# qlog_last_ticks says what has become of each schedule's last tick, and one that is dead or not consumed is a finding and a metric.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', extension => 0, init => { allows_streaming => 1 }, conf => ['fsync = off']);
my $ticks = 'select name, state, consumer_group, attempt, error from qlog_last_ticks';
my $findings = q{select finding, queue, detail from qlog_health(idle => '0') where finding in ('schedule_dead', 'schedule_unconsumed') order by 1, 2};
my $metrics = q{select metric, labels->>'queue', value from qlog_metrics where metric in ('qlog_schedule_dead', 'qlog_schedule_unconsumed')};
my $dead = 'schedule_dead|nightly|The last tick of schedule "broken" is a dead letter.';

note 'The findings need no update of the extension';
$node->sql(q{
	create extension qlog version '1.5'; create extension qlog_jobs;
	create function divide(payload jsonb) returns int return 10 / payload::int;
	select queue_create('nightly', '{"retry_limit": 0}'), handler_set('nightly', 'divide', outcomes => true);
	select schedule_set('nightly', name, '1000 days', payload, partition => name)
	from (values ('purge', '5'), ('broken', '0'), ('new', '1')) as s (name, payload);
	select schedule_run('nightly', 'purge'), schedule_run('nightly', 'broken')});
$node->poll_sql(q{select string_agg(state, ' ') from qlog_messages}, 'dead');
is($node->sql($findings), $dead, 'a dead tick is a finding with the objects of 1.5');
$node->sql('alter extension qlog update');
is($node->sql("$ticks order by 1"), "broken|dead||1|division by zero\nnew||||\npurge|done|||", 'the view tells dead from done, and has the error');
is($node->sql("$metrics order by 1"), "qlog_schedule_dead|nightly|1\nqlog_schedule_unconsumed|nightly|0", 'and so do the metrics');

note 'Past runs';
$node->sql(q{select schedule_set('nightly', 'purge', '1000 days', '0', partition => 'purge'), schedule_run('nightly', 'purge')});
$node->poll_sql(q{select state from qlog_last_ticks where name = 'purge'}, 'dead');
is($node->sql($findings), "$dead The queue has 1 more schedule like this.", 'a queue has one finding for all its dead ticks');
$node->sql(q{select schedule_set('nightly', 'purge', '1000 days', '2', partition => 'purge'), schedule_run('nightly', 'purge')});
$node->poll_sql(q{select state from qlog_last_ticks where name = 'purge'}, 'done');
is($node->sql($findings), $dead, 'a later tick that succeeds ends it');
my $history = example_block('schedule_history.sql')->{code};
is($node->sql($history) =~ s/^[^|]*\|//mgr, "done|2\ndead|division by zero\ndone|5", "the manual's query lists the runs of one schedule");
is($node->sql("begin; select from schedule_set('nightly', 'broken', paused => true); $findings; rollback") =~ s/\s//gr, '', 'a paused schedule is no finding');

note 'Other consumers';
$node->sql(q{
	select queue_create('mail', '{"lease": "1 h"}'), queue_subscribe('mail', 'audit'), schedule_set('mail', 'digest', '1000 days');
	select schedule_run('mail', 'digest')});
my $digest = "$ticks where name = 'digest'";
my $unconsumed = 'schedule_unconsumed|mail|No consumer takes the last tick of schedule "digest".';
is($node->sql($findings), "$dead\n$unconsumed", 'a tick that nobody pops is a finding');
is($node->sql(q{select count(*) from qlog_health where finding = 'schedule_unconsumed'}), 0, 'but not at once');
$node->sql(q{select queue_pop('mail', auto_ack => true)});
is($node->sql($digest), 'digest|waiting|audit|0|', 'it waits for as long as one group has not taken it');
my $lease = $node->sql(q{select lease_id from queue_pop('mail', consumer_group => 'audit')});
is($node->sql($digest), 'digest|running|audit|1|', 'it runs while it is leased');
is($node->sql($findings), $dead, 'and is no finding then');
$node->sql("select queue_nack($lease, reason => 'no route', retry_after => '1 h')");
is($node->sql($digest), 'digest|waiting|audit|1|no route', 'a retry waits with its error');

$node->sql(q{select queue_create('void'), queue_unsubscribe('void', ''), schedule_set('void', 'lost', '1000 days'), schedule_run('void', 'lost')});
is($node->sql("$metrics and value = 1 order by 1"), "qlog_schedule_dead|nightly|1\nqlog_schedule_unconsumed|void|1", 'nobody consumes a queue without groups');
$node->sql(q{select queue_drop('void')});

$node->sql(q{
	create function lost(jsonb) returns int return 1;
	select handler_set('orphans', 'lost'); drop function lost;
	select schedule_set('orphans', 'stuck', '1000 days'), schedule_run('orphans', 'stuck')});
$node->poll_sql(q{select state from qlog_handlers where queue = 'orphans'}, 'held');
ok($node->poll_sql(q{select count(*) from qlog_health(behind => '0') where finding = 'schedule_unconsumed' and queue = 'orphans'}, 1),
	'nor one whose handler is held');
$node->sql(q{select queue_drop('orphans')});

note 'Who sees an error';
$node->sql(q{
	create role pusher; create role popper; create role manager; create role watcher in role pg_monitor; create role guest;
	select queue_grant('nightly', 'pusher', 'push'), queue_grant('nightly', 'popper', 'pop'), queue_grant('nightly', 'manager', 'manage');
	set role pusher;
	select schedule_set('nightly', 'own', '1000 days', '0'), schedule_run('nightly', 'own')});
my $own = q{select state, error from qlog_last_ticks where name = 'own'};
$node->poll_sql($own, 'dead|division by zero');
is_deeply({ map { $_ => $node->sql("set role $_; $own") } qw(pusher popper manager watcher guest) },
	{ pusher => 'dead|', popper => 'dead|division by zero', manager => 'dead|', watcher => 'dead|', guest => '' }, 'only a role that may pop');
my $id = $node->sql(q{select message_id from qlog_last_ticks where name = 'own'});
is($node->sql("set role guest; select * from qlog_tick_state('nightly', '$id')"), '|||', 'the function tells a stranger nothing');
is($node->sql("begin; revoke select on $_ from public; set role popper; $own; rollback"), 'dead|', "nobody who is kept from $_")
  foreach qw(qlog_dead_letters qlog_messages);
is($node->sqlstate("begin; revoke select on qlog_schedules from public; set role popper; $own"), '42501', 'the view is closed together with qlog_schedules');
$node->sql(q{select schedule_drop('nightly', 'own')});

note 'Copies';
my $all = "broken|dead||1|division by zero\ndigest|waiting|audit|1|no route\nnew||||\npurge|done|||";
$node->sql(q{
	set client_min_messages = error;
	select queue_create('local', '{"replication": "none"}'), schedule_set('local', 'here', '1000 days'), schedule_run('local', 'here')});
my $standby = $node->synchronous_standby('standby');
ok($standby->poll_sql("$ticks where name <> 'here' order by 1", $all), 'a standby gives the same answers');
is($standby->sql("$ticks where name = 'here'"), 'here||||', 'and none for a queue that is not replicated');
is($standby->sql($findings), $dead, 'it has the finding too');

my $dump = $node->basedir . '/dump.sql';
system_or_bail('pg_dump', '--exclude-table-data=*.qlog_dumped_messages', '-f', $dump, '-d', $node->connstr('postgres'));
$node->sql('create database restored');
$node->safe_psql('restored', "set client_min_messages = error;\n\\i $dump");
is($node->safe_psql('restored', "$ticks where name = 'broken'"), 'broken||||', 'after a restore without the messages, a dead tick does not pass for done');

$node->restart;
is($node->sql("$ticks where name <> 'here' order by 1"), $all, 'a restart changes nothing');
is($node->sql("select * from ($findings) as f where finding = 'schedule_dead'"), $dead, 'and keeps the finding');
$node->sql(q{select handler_drop('nightly'), queue_redrive('nightly')});
is($node->sql(q{select state from qlog_last_ticks where name = 'broken'}), 'waiting', 'a tick that is redriven waits again');
$standby->stop;
$node->stop;

done_testing();
