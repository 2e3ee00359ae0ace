# Handlers and schedules on a logical subscriber, after pg_upgrade, and on a standby.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogUpgrade;
use QlogWork;
use Test::More;

my $node = QlogNode->started('main', extension => 0, init => { allows_streaming => 'logical' }, conf => [ 'fsync = off', 'wal_retrieve_retry_interval = 100ms', 'max_worker_processes = 16' ]);
$node->sql('create role alice login; create role "Bob B" login; create role sender login replication');
foreach my $database (qw(app subscriber bare))
{
	$node->sql("create database $database");
	$node->sql("alter database $database set search_path = public, qlog");
}
$node->safe_psql($_, 'create extension qlog_own_schema cascade') foreach qw(app subscriber);
define_work($node, 'app');
$node->safe_psql('app', q{grant select on all tables in schema qlog, public to sender; create publication everything for all tables;
	create publication work for table qlog_dumped_queues, qlog_stored_handlers, qlog_stored_schedules});
is($node->safe_psql('app', q{select tablename from pg_publication_tables where pubname = 'everything'}), 'seen', 'FOR ALL TABLES lists none of the tables');

sub subscribe
{
	my ($database, $publication) = @_;

	$node->safe_psql('app', "select pg_create_logical_replication_slot('$database', 'pgoutput')");
	$node->safe_psql($database, qq{create table seen (role name default current_user, payload jsonb); grant all on seen to public;
		create subscription $database connection '${\ $node->connstr } dbname=app user=sender' publication $publication with (create_slot = false)});
	$node->poll_query_until($database, q{select bool_and(srsubstate = 'r') from pg_subscription_rel}) or die 'no synchronization';
	return;
}
subscribe('subscriber', 'work');
subscribe('bare', 'everything');
is(work_of($node, 'subscriber'), work_of($node, 'app'), 'a subscriber that asks for them gets the rows');
is(held_of($node, 'subscriber'), "bob's/ copy, bob's/his copy, mail/ copy, mail/daily copy", 'and holds them');

$node->safe_psql('app', q{select queue_create('ticks'), schedule_set('ticks', 'often', '1 s'), schedule_drop('mail', 'daily'), queue_rename('bob''s', 'his')});
$node->poll_query_until('subscriber', q{select count(*) = 1 from qlog_stored_schedules where name = 'often' and last_at is not null}) or die 'no tick';
$node->safe_psql('app', q{select schedule_set('ticks', 'often', paused => true)});
handles($node, 'app', 'mail', 1);
$node->wait_for_catchup('subscriber');
is(work_of($node, 'subscriber'), work_of($node, 'app'), 'it follows ticks, drops and renames');
is($node->safe_psql('subscriber', 'set client_min_messages = error; select count(*) from qlog_messages'), 0, 'and pushes no tick itself');
ok($node->poll_query_until('bare', 'select count(*) = 1 from seen'), 'a subscriber without qlog goes on');

# Rows that the subscriber has released or set are its own, whatever the publisher sends.
$node->safe_psql('subscriber', q{set client_min_messages = error;
	create schema code; grant usage on schema code to public;
	create function code.note(p jsonb) returns void language sql as 'insert into public.seen (payload) values (p)';
	select qlog_finish_move(), schedule_set('ticks', 'both', '1000 days')});
my $own = work_of($node, 'subscriber');
$node->safe_psql('app', q{select schedule_set('ticks', 'both', '2000 days'), schedule_drop('ticks', 'often'), handler_set('his', 'code.note', batch => 3)});
$node->wait_for_catchup('subscriber');
is(work_of($node, 'subscriber'), $own, 'the publisher neither changes local rows nor stops the subscription');
is(handles($node, 'subscriber', 'mail', 2), 'alice', 'and the released handler runs');
$node->safe_psql($_, "drop subscription $_") foreach qw(subscriber bare);
$node->sql("drop database $_") foreach qw(subscriber bare);

# The queue "local" is not replicated.
$node->safe_psql('app', q{set client_min_messages = error; select queue_create('local', '{"replication": "none"}'), handler_set('local', 'code.note'),
	schedule_set('local', 'soon', '1 s', payload => '9')});
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
like((run_command([ 'pg_dump', $standby->connstr('app') ]))[0], qr/^COPY qlog\.qlog_dumped_work .*^\{qlog_stored_schedules,queue,mail,/ms, 'the dump of a standby has them');
unlike(held_of($standby, 'app'), qr/copy/, 'where they are no copies');
is($standby->safe_psql('app', q{select count(*) from qlog_health where finding ~ '^(handler|schedule)'; select sum(value) from qlog_metrics where metric = 'qlog_handler_held'}),
	"0\n0", 'and raise no alarm');
$standby->promote;
$standby->safe_psql('app', 'truncate seen');
ok($standby->poll_query_until('app', q{select count(*) > 0 from seen where payload = '9'}), 'after a promotion they run, also on a queue that was not replicated');
$standby->stop;

$node->safe_psql('app', q{select queue_drop('local')});
$node->sql('alter system set qlog.max_handler_workers = 0');
$node->restart;
$node->safe_psql('app', q{select queue_push('mail', '3'), schedule_set('mail', 'soon', '1 s', payload => '4')});
$node->sql('alter system reset qlog.max_handler_workers');
my $work = work_of($node, 'app');
$node->stop;
my $new = new_cluster('new', 'qlog.max_handler_workers = 6');
is(upgrade($node, $new), '', 'pg_upgrade');
$new->append_conf('postgresql.conf', 'qlog.max_handler_workers = 0');
$new->start;
is(work_of($new, 'app') . $new->safe_psql('app', q{select payload from seen where payload in ('3', '4')}), $work, 'keeps the rows, and runs nothing');
$new->append_conf('postgresql.conf', 'qlog.max_handler_workers = 6');
$new->restart;
is(held_of($new, 'app'), '', 'none is held');
ok($new->poll_query_until('app', q{select count(distinct payload) = 2 from seen where payload in ('3', '4')}), 'and they run with no further step');

$new->stop;
done_testing();
