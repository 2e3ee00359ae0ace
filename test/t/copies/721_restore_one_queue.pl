# The recipe of doc/operations/backup.md brings back each message of a purge once.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

QlogNode::without_upkeep();

my $page = 'doc/operations/backup.md';
my $node = QlogNode->started('main', extension => 0, init => { has_archiving => 1, allows_streaming => 1 },
	conf => [ 'fsync = off', "search_path = 'public, qlog'", 'client_min_messages = error' ]);
my ($export, $load, $restore) = map { split /\n\n/, example_block($_)->{code} =~ s{'orders\.csv'}{"'" . $node->basedir . "/orders.csv'"}er }
  qw(export_purged_messages.sql restore_purged_messages.sql);

sub push_all
{
	my ($kind, $n, $arguments) = @_;

	return $node->sql("select count(queue_push('orders', json_build_object('kind', '$kind', 'n', n), $arguments)) from generate_series(1, $n) n");
}

sub lease_of { return $node->sql("select min(lease_id) from queue_pop('orders', 9, partition => '$_[0]')") }

$node->sql(q{create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog; select queue_create('orders', '{"lease": "1 h"}')});
$node->backup('base');

push_all($_, 2, "partition => '$_'") foreach qw(finished leased retrying postponed dead long);
push_all('plain', 100, "partition => 'key'");
push_all('dedup', 100, 'dedup_id => n::text');
push_all('delayed', 100, "delay => '1 day'");
$node->sql('select queue_ack(' . lease_of('finished') . '), queue_reject(' . lease_of('dead') . ')');
$node->sql('select queue_nack(' . lease_of('retrying') . ", retry_after => '1 day')");
$node->sql("select queue_release(lease_id, delay => '1 day') from queue_pop('orders', partition => 'postponed')");
$node->sql("select job_step(lease_id, message_id, 'charge') from queue_pop('orders', partition => 'long')");
$node->sql('select queue_release(lease_id) from qlog_leases');
my $lease = lease_of('leased');
$node->sql("create table before as select message_id, payload::text, dedup_id from qlog_messages where payload->>'kind' <> 'leased'");

is($node->sql("select queue_purge('orders')"), 205, 'the purge');
my ($xid) = slurp_file($node->logfile) =~ /purged queue "orders".*\n.*The transaction was (\d+)/ or die 'the log does not name the transaction';

# Work goes on until somebody notices.
$node->sql("select queue_ack($lease); call job_upkeep()");
$node->sql(q{select queue_push('orders', '{"kind": "newer"}', dedup_id => '7', on_duplicate => 'replace')});
is($node->sql('select last_step from job_removals'), 'charge', 'it has ended a long job');
my $last = $node->sql('select pg_walfile_name(pg_switch_wal())');
$node->poll_sql("select last_archived_wal >= '$last' from pg_stat_archiver");

my $side = QlogNode->new('side');
my ($settings) = slurp_file("$ENV{TEST_INPUTS}/$page") =~ /```ini\n(.*?)```/s;
$side->init_from_backup($node, 'base', has_restoring => 1, standby => 0);
chmod 0700, $side->qlog_dir;
$side->append_conf('postgresql.conf', $settings =~ s/7345/$xid/r);
$side->start;
$side->poll_sql("select pg_get_wal_replay_pause_state() = 'paused'");

# A reader waits only briefly for the queues to catch up with the replay. The two leased messages are not in the table.
$side->poll_sql("select count(*) = 2 + (select count(*) from before) from qlog_messages");
$side->safe_psql('postgres', $export);
$side->stop;

$node->safe_psql('postgres', $load);
is($node->sql("begin; $restore rollback"), 204, 'a restore that fails');
is($node->sql($restore), 204, 'can be repeated');
is($node->sql($restore), 0, 'and adds nothing the next time');

my $now = "select message_id, payload::text, dedup_id from qlog_messages";
is($node->sql("$now except all table before") =~ s/^[^|]*\|//r, '{"kind": "newer"}|7', 'no message is doubled, and no finished one is back');
is($node->sql("table before except all $now") =~ s/^[^|]*\|//r, '{"kind" : "dedup", "n" : 7}|7', 'only the replaced one is missing');
is($node->sql("select string_agg(payload->>'n', ' ' order by position) from qlog_messages where partition = 'key'"), join(' ', 1 .. 100), 'a key keeps its order');
is($node->sql("select count(*) filter (where queue_restore('orders', m, null)) from queue_export('orders') m"), 0, 'without a ledger, a message that is there is left out');

$node->restart;
is($node->sql("select queue_push('orders', '0', dedup_id => '8') = (select message_id from before where dedup_id = '8')"), 't', 'the dedup ids count');
is($node->sql('select count(*) from job_removals'), 0, 'the long job is back');
is($node->sql("select name from queue_pop('orders', partition => 'long'), job_resume(lease_id, message_id)"), 'charge', 'and resumes after its step');
is($node->sql('select count(*) from restored'), 204, 'the ledger lacks the message that was left out');
$node->sql("select queue_cancel('orders', message_id) from qlog_messages where dedup_id = '7'");
is($node->sql($restore), 1, 'which comes back once its dedup id is free');

# Exports a queue into the table of its name, and purges the queue.
sub save_and_purge
{
	my ($queue) = @_;

	return $node->sql("create table $queue as select m from queue_export('$queue') m; select queue_purge('$queue')");
}

sub restore_sql
{
	my ($queue, $ledger, $from) = @_;

	return "select count(*) filter (where queue_restore('$queue', m, $ledger)) from " . ($from // $queue);
}

sub error_of { return ($node->psql('postgres', "\\set VERBOSITY sqlstate\n$_[0]"))[2] =~ s/.*ERROR: +//sr }

sub held_by
{
	my ($queue, $group) = @_;

	return $node->sql("select string_agg(payload || ' ' || state, ', ' order by payload::text) from qlog_messages where queue = '$queue' and consumer_group = '$group'");
}

my $numbers = "select string_agg(right(message_id::text, 2), ' ' order by position) from qlog_messages where queue = ";
$node->sql(q{select queue_create(name, '{"numbered": true}') from unnest(array['numbered', 'anew']) name;
	select queue_push('numbered', to_json(n), dedup_id => case when n < 3 then n::text end) from generate_series(1, 4) n});
save_and_purge('numbered');
is(join(' ', map { $node->sql(restore_sql('numbered', 'null')) } 1, 2), '4 0', 'numbered messages come back once, with or without a dedup id');
is($node->sql("$numbers 'numbered'"), '01 02 03 04', 'and keep their numbers');
is(error_of(restore_sql('anew', 'null', 'purged m')), '22023', 'a message without a number is refused');
$node->sql("select queue_push('anew', '0')");
is(error_of(restore_sql('anew', 'null', 'numbered')), '23505', 'and so is one whose number is taken');
$node->sql("select queue_pop('anew', auto_ack => true); " . restore_sql('anew', 'null', 'numbered') . "; select queue_push('anew', '0')");
is($node->sql("$numbers 'anew'"), '01 02 03 04 05', 'a push goes on after the restored numbers');

# The purge leaves the group "ahead" a dead, a sleeping and a leased message. The two other groups lose all.
foreach my $until (qw(window done))
{
	my $queue = "until_$until";
	my $options = $until eq 'done' ? ', "dedup_until": "done"' : '';
	my $pop = "from queue_pop('$queue', 1, 'ahead')";

	$node->sql(qq{select queue_create('$queue', '{"lease": "1 h"$options}'), queue_subscribe('$queue', 'ahead'), queue_subscribe('$queue', 'slow');
		select queue_push('$queue', to_json(n), dedup_id => n::text) from generate_series(1, 5) n;
		select queue_reject(lease_id) $pop; select queue_release(lease_id, delay => '1 h') $pop; select lease_id $pop});
	save_and_purge($queue);
	is(join(' ', map { $node->sql(restore_sql($queue, $_)) } "'restored'", 'null'), '5 0', "$queue: messages that only some groups have lost come back once");
	is(held_by($queue, 'ahead'), '1 dead, 2 delayed, 3 leased, 4 ready, 5 ready', 'a group that has kept one gets no second copy');
	$node->restart;
	foreach my $group ('', 'slow')
	{
		$node->sql("select queue_push('$queue', to_json(n + 10), dedup_id => n::text) from generate_series(2, 5) n");
		is($node->sql("select string_agg(payload::text, ' ') from queue_pop('$queue', 9, '$group', auto_ack => true)"), '1 2 3 4 5', "group '$group' gets each in order, and no twin");
	}
}

$node->sql("select queue_push('raced', '1', dedup_id => 'x')");
save_and_purge('raced');
my $restorer = $node->background_psql('postgres');
$restorer->query_safe('begin; ' . restore_sql('raced', "'restored'"));
is($node->sqlstate("set lock_timeout = 1; select queue_push('raced', '2', dedup_id => 'x', on_duplicate => 'replace')"), '55P03', 'a twin waits for the restore');
$restorer->query_safe('commit');
$restorer->quit;
is($node->sql("select payload from restored join qlog_messages using (message_id) where qlog_messages.queue = 'raced'"), 1, 'so the ledger names a message that was stored');
$node->stop;

done_testing();
