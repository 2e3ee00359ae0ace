# One leader flushes the WAL for the commits on replicated queues (rule W3). Tables flush the same WAL at any time.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['autovacuum = off', "qlog.log_flush_interval = '60s'"]);
my $db = QlogWire->to($node);

$node->sql(q{select queue_create('q', '{"replication": "wal"}'); create table t(n int)});

# A commit that finds no guard flushes for itself, so push until one leads.
my $leader = QlogWire->to($node);

$leader->value(q{set qlog.debug_stop = 'leader-after-wal-flush'});
my $pushed = 0;
until ($node->log_contains('stopped at'))
{
	$leader->send_query(q{select queue_push('q', '0', 'leader')});
	$pushed++;
	$node->wait_until(sub { $node->log_contains('stopped at') || $db->value(q{select count(*) from queue_peek('q', batch => 1000)}) == $pushed }, 'a push');
	$leader->result unless $node->log_contains('stopped at');
}

$node->freeze('walwriter');
my @followers = map { QlogWire->to($node) } 1 .. 5;
my $pids = join ', ', map { $_->pid } @followers;

# A follower returns at once if a background process has just flushed its record.
$followers[$_]->send_query(qq{select queue_push('q', '$_', 'follower $_')}) foreach 0 .. $#followers;
$node->poll_sql(qq{select count(*) from pg_stat_activity where pid in ($pids) and query like '%queue_push%'
	and (wait_event = 'QlogSync' or state = 'idle')}, scalar @followers);
my @waiting = split /\n/, $node->sql("select pid from pg_stat_activity where pid in ($pids) and wait_event = 'QlogSync'");

cmp_ok(scalar @waiting, '>', 1, 'commits wait for the leader');
is($db->value(q{select count(*) from queue_peek('q', batch => 1000)}), $pushed - 1 + @followers - @waiting, 'and their messages are not visible yet');

# The leader calls one of them to lead next. By the time that this one runs, a row has flushed the records of all.
kill 'STOP', @waiting;
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
ok(!$leader->result->{error}, 'the leader returns');
$db->value('insert into t values (1) returning n');
kill 'CONT', @waiting;
is(scalar(grep { !$_->result->{error} } @followers), scalar @followers, 'no follower is forgotten');

$node->kill9_everything;
$node->start;
is($node->sql(q{select count(*) from queue_peek('q', batch => 1000)}), $pushed + @followers, 'all survive a crash');
$node->stop;

done_testing();
