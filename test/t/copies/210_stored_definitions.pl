# Each queue has a row in its database, which follows every change and brings the queue into a clone of a template.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogStored;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 });
$node->sql('create role alice; create role "Bob B"; create role carol; create database app');
define_queues($node, 'app');
rows_match_ok($node, 'app', 'created queues have rows, also the one that a push made');

# Clones.
my $expected = definitions_of($node, 'app');
$node->sql("create database $_ template app") foreach qw(popped listed cleaned);
is(complaints($node, 'popped', q{begin; set role "Bob B"; select queue_pop('mail', consumer_group => 'audit'); rollback}), '',
	'the first use of a clone finds queue, grant and group, without a warning');
is(definitions_of($node, 'popped'), $expected, 'a clone has all definitions');
is($node->safe_psql('listed', 'begin read only; select count(*), sum(depth) from qlog_stat_queues'), '3|0', 'a listing finds them too, empty');
like(moved_check($node, 'listed'), qr/^ok/, 'a clone misses no messages');
$node->safe_psql('cleaned', 'delete from qlog_dumped_queues; update qlog_dumped_queues set paused = null; truncate qlog_dumped_queues');
rows_match_ok($node, 'cleaned', 'a tool that empties every table leaves the rows');
$node->safe_psql('popped', q{select queue_push('topic', '1'); select queue_drop('implicit'), queue_rename('mail', 'post')});
$node->kill9_everything;
$node->start;
is(definitions_of($node, 'cleaned'), $expected, 'queues that were made from rows survive a crash');
is($node->safe_psql('popped', 'select queue, depth from qlog_stat_queues order by 1'), "post|0\ntopic|1", 'dropped and renamed ones do not come back');
is(definitions_of($node, 'app'), $expected, 'the template is unchanged');

$node->sql('create database raced template app');
my @racers = map { QlogWire->to($node, dbname => 'raced') } 1 .. 4;
$_->send_query(q{select queue_push('mail', '1')}) foreach @racers;
$_->result, $_->close foreach @racers;
is($node->safe_psql('raced', q{select depth from qlog_stat_queues where queue = 'mail'}), 4, 'sessions that race for the first use get one queue');

# Changes.
$node->safe_psql('app', q{begin; select queue_create('never'), queue_set('mail', 'retry_limit', '1'), queue_drop('topic'); rollback;
	begin; select queue_subscribe('mail', 'kept'); savepoint s; select queue_rename('mail', 'other'); rollback to s; commit});
rows_match_ok($node, 'app', 'rollbacks and savepoints');
$node->safe_psql('app', q{select queue_rename('implicit', 'x'), queue_rename('topic', 'implicit'), queue_rename('x', 'topic')});
rows_match_ok($node, 'app', 'two queues swap their names');
$node->safe_psql('app', q{select queue_create('local', '{"replication": "none"}'), queue_subscribe('local', 'g'), queue_unsubscribe('local', '');
	select queue_set('local', 'replication', 'wal')});
rows_match_ok($node, 'app', 'a queue is replaced by a replicated one');

my $slow = QlogWire->to($node, dbname => 'app');
$slow->query(q{begin isolation level repeatable read; select queue_subscribe('mail', 'slow')});
$node->safe_psql('app', q{select queue_set('mail', 'retry_limit', '3'), queue_rename('mail', 'letters')});
$slow->query('commit');
rows_match_ok($node, 'app', 'a group is added while another transaction alters and renames the queue');

$node->safe_psql('app', q{begin; select queue_push('orphan', '1'); rollback});
$slow->query('begin; lock table qlog_dumped_queues in share mode');
is($node->safe_psql('app', q{set lock_timeout = '60s'; select count(queue_push('orphan', '2'))}), 1, 'a push does not wait for the table');
$slow->query('rollback');
$node->safe_psql('app', q{select queue_push('orphan', '3'); select queue_set('orphan', 'auto_subscribe', 'on');
	select queue_pop('orphan', consumer_group => 'made by a pop', auto_ack => true); select queue_push('orphan', '4')});
rows_match_ok($node, 'app', 'later commits store what a push or a pop has created');

# Only queue work that is not joint reaches this point.
my $first = $node->stop_at('commit-event-before-append', q{select queue_push('fresh', '1')});
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$first->finish;
is($node->sql('select queue, depth from qlog_dumped_queues join qlog_stat_queues using (queue)'), 'fresh|1', 'the row does not make a first push joint');
my $versions = q{select string_agg(xmin::text, ' ' order by queue) from qlog_dumped_queues};
my $before = $node->safe_psql('app', $versions);
$node->safe_psql('app', q{select queue_push('orphan', '5'), queue_push('letters', '6'); select queue_pop('orphan', auto_ack => true)});
is($node->safe_psql('app', $versions), $before, 'ordinary work writes no row');
$slow->close;

# Roles.
$node->safe_psql('app', q{select queue_owner('orphan', 'carol'); alter role carol rename to "Carol C"});
is($node->safe_psql('app', q{select owner from qlog_dumped_queues where queue = 'orphan'}), 'Carol C', 'a row follows the name of a role');
$node->sql('create database heirs template app');
$node->safe_psql('app', 'drop owned by "Carol C"; drop role "Carol C"');
rows_match_ok($node, 'app', 'DROP OWNED');
is($node->safe_psql('heirs', q{select owner = current_user::regrole from qlog_queues where queue = 'orphan'}), 't', 'a queue whose owner is gone goes to the owner of the extension');
like(complaints($node, 'app', q{set role alice; insert into qlog_dumped_queues (queue, options, owner, consumer_groups) values ('mine', '{}', 'alice', '{""}')}),
	qr/permission denied to create queue "mine"/, 'an inserted row needs the privilege to create its queue');
like(complaints($node, 'app', 'set role alice; select qlog_finish_move()'), qr/permission denied for function/, 'only the owner of the database finishes a move');

# The SQL objects of 1.0, and the update.
$node->sql('create database old');
define_queues($node, 'old', '1.0');
like(moved_check($node, 'old'), qr/^warning\|.*ALTER EXTENSION/, 'version 1.0 stores nothing, which the check warns of');
$node->safe_psql('old', 'set client_min_messages = error; create publication everything for all tables; alter extension qlog update');
is(definitions_of($node, 'old'), $expected, 'the update keeps the queues');
rows_match_ok($node, 'old', 'and stores them');
$node->safe_psql('old', 'drop extension qlog; create extension qlog');
is($node->safe_psql('old', 'select (select count(*) from qlog_queues), count(*) from qlog_dumped_queues'), '0|0', 'a new extension has neither queues nor rows');
$node->stop;
done_testing();
