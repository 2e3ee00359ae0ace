# Removed messages are counted by cause, also after a crash and on a standby. A committed purge, seek or drop is logged.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', 'fsync = off', "qlog.retention_naptime = '20 ms'");
my $standby = QlogLine::standby('standby', $node);
my $counts = q{select string_agg(concat_ws(' ', queue, by_purge, by_delete, by_cancel, by_replacement, by_ttl, by_retention), ', ' order by queue)
	from qlog_stat_removals where queue not in ('q', 'o')};

sub counts_of { return $node->sql("select by_purge, by_delete, by_cancel, by_replacement, by_ttl, by_retention from qlog_stat_removals where queue = '$_[0]'") }

sub fill
{
	my ($queue, $n, $arguments) = @_;

	return $node->sql("select count(queue_push('$queue', to_json(n)" . ($arguments ? ", $arguments" : '') . ")) from generate_series(1, $n) n");
}

# Starts the purge of a new queue with so many retries that they are freed in slices, and stops it after the first slice.
sub purge_first_slice
{
	my ($queue) = @_;

	fill($queue, 3000);
	$node->sql("select queue_nack(min(lease_id), retry_after => '1 day') from queue_pop('$queue', $_)") foreach 1000, 1000, 500;
	$node->sql('select qlog_checkpoint()');
	return $node->stop_at('commit-event-between-slices', "select queue_purge('$queue')");
}

# Runs a script, and returns the lines about roles that it has caused.
sub logged
{
	my ($script) = @_;
	my $offset = -s $node->logfile;

	$node->sql($script);
	return join "\n", slurp_file($node->logfile, $offset) =~ /LOG:  (role .*)/g;
}

$node->sql(q{create role ann; select queue_create('all', '{"replication": "none"}'), queue_owner('all', 'ann')});
fill('all', 10);
fill('all', 5, "delay => '1 day'");
$node->sql("select queue_release(lease_id, delay => '1 day') from queue_pop('all')");
$node->sql("begin; delete from qlog_messages where queue = 'all'; select queue_purge('all'); rollback");
$node->sql("update qlog_messages set visible_at = now() + '2 days' where queue = 'all' and position is null");
is(counts_of('all'), '0|0|0|0|0|0', 'a rollback and a reschedule remove nothing');

$node->sql("delete from qlog_messages where queue = 'all' and payload::text = '5'");
$node->sql("select queue_cancel('all', message_id) from qlog_messages where queue = 'all' and payload::text = '10'");
$node->sql("select queue_push('all', '1', dedup_id => 'twin', on_duplicate => 'replace')") foreach 1 .. 4;
is(logged("set role ann; select queue_purge('all'), queue_purge('all', '')"),
	'role "ann" purged queue "all" in database "postgres": 8 unfinished messages', 'two purges of a queue share a line');
$node->sql("select queue_cancel_delayed('all')");
fill('all', 4, "ttl => '1 ms'");
$node->poll_sql("select not exists (select from qlog_messages where queue = 'all')");
$node->sql("select queue_pop('all')");
fill('all', 7);
$node->sql("select queue_set('all', 'retention', '1 ms')");
$node->poll_sql("select depth = 0 from qlog_stat_queues where queue = 'all'");
is(counts_of('all'), '8|8|0|3|4|7', 'each cause has its count');
$node->sql("select queue_set('all', 'replication', 'wal')");
is(counts_of('all'), '8|8|0|3|4|7', 'a switch of replication keeps them');
is($node->sql(q{select string_agg(substring(metric, 'by_(.*)_total') || value, ' ' order by metric) from qlog_metrics
	where metric ~ 'removed_by' and labels->>'queue' = 'all'}), 'cancel0 delete8 purge8 replacement3 retention7 ttl4', 'they are metrics too');

foreach my $answer ('ack', 'nack')
{
	my $push = "select queue_push('$answer', '1', dedup_id => 'twin', on_duplicate => 'replace')";

	$node->sql($push);
	my $lease = $node->sql("select lease_id from queue_pop('$answer')");
	$node->sql("$push; select queue_$answer($lease)");
}
is(counts_of('ack') . ' ' . counts_of('nack'), '0|0|0|0|0|0 0|0|0|1|0|0', 'a replaced message that is leased counts if it comes back');

$node->sql("select queue_create('groups'), queue_subscribe('groups', 'g')");
fill('groups', 9);
$node->sql("select queue_release(lease_id, delay => '1 day') from queue_pop('groups'); select queue_cancel_delayed('groups')");
$node->sql("delete from qlog_messages where queue = 'groups' and consumer_group = '' and position = 1; select queue_purge('groups')");
is(counts_of('groups'), '9|2|0|0|0|0', 'a removal for one group counts, and a purge counts the group that loses most');

# Retention has its turn between two slices of this purge. A replay must still find the freed messages.
my $offset = -s $node->logfile;
my $session = purge_first_slice('many');
my $passes = $node->sql("select passes from qlog_stat_workers where role = 'retention'");
$node->poll_sql("select passes >= $passes + 2 from qlog_stat_workers where role = 'retention'");
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$session->finish;
unlink $node->data_dir . '/pgsql_tmp.qlog_go_on';
ok($node->log_contains(qr/purged queue "many" .*: 3000 unfinished messages/, $offset), 'a purge of many retries');

# A replay meets the purge before the decision on this push.
$node->sql("select queue_create('joint')");
$node->sql("begin; insert into t values (1); select queue_push('joint', '1'), queue_push('joint', '2'); commit; select queue_purge('joint')");
my $expected = 'ack 0 0 0 0 0 0, all 8 8 0 3 4 7, groups 9 2 0 0 0 0, joint 2 0 0 0 0 0, many 3000 0 0 0 0 0, nack 0 0 0 1 0 0';
is($node->sql($counts), $expected, 'the counts of all queues');
QlogLine::same($standby, $node, 'the standby has caught up');
is($standby->sql($counts), $expected, 'and has the same counts');
$standby->stop;
$node->kill9_everything;
$node->start;
is($node->sql($counts), $expected, 'so has a replay');
$node->sql('select qlog_checkpoint()');
$node->restart;
is($node->sql($counts), $expected, 'and a checkpoint');

$session = purge_first_slice('torn');
$node->sql('select qlog_checkpoint()');
$node->kill9_everything;
$session->finish;
$node->start;
is(counts_of('torn'), '3000|0|0|0|0|0', 'a checkpoint between two slices of a purge keeps its count');
$node->sql('select qlog_checkpoint()');
$node->restart;
fill('torn', 5);
$node->sql("select queue_purge('torn')");
is(counts_of('torn'), '3005|0|0|0|0|0', 'and the next purge does not count those slices again');

fill('keys', 2, "partition => '$_'") foreach qw(a b c d);
is(logged("select queue_purge('keys', 'a'), queue_purge('keys', 'a')") =~ s/^role \S+ //r,
	'purged partition "a" of queue "keys" in database "postgres": 2 unfinished messages', 'the line of a purge names its partition');
is(logged("begin; select queue_purge('keys', 'b'), queue_purge('keys', 'c'); savepoint s; select queue_purge('keys'); rollback to s; commit") =~ s/^role \S+ //r,
	'purged several partitions of queue "keys" in database "postgres": 4 unfinished messages', 'or says that there were several');

my $where = 'queue "lines" in database "postgres"';
$node->sql("select queue_create('lines'), queue_subscribe('lines', 'g'), queue_owner('lines', 'ann')");
fill('lines', 6);
fill('lines', 1, "delay => '1 day'");
$node->sql("select queue_reject(min(lease_id)) from queue_pop('lines', 2, consumer_group => '$_')") foreach '', 'g';
is(logged(q{begin; select queue_purge('lines'), queue_seek('lines', 'g', to_end => true), queue_drop('lines'); rollback;
	begin; savepoint a; savepoint b; select queue_purge('lines'); release b; select queue_drop('lines'); rollback to a; commit}), '', 'no line without a commit');
is(logged("set role ann; select queue_seek('lines', 'g', to_end => true)"),
	qq{role "ann" moved consumer group "g" of $where to the end: 4 unfinished messages before, 0 now}, 'the line of a seek');
is(logged("set role ann; select queue_purge_dead('lines', 'g')"), qq{role "ann" purged consumer group "g" of $where: 2 dead letters}, 'of a purge of dead letters');
fill('lines', 1);
is(logged("set role ann; select queue_unsubscribe('lines', 'g', force => true)"),
	qq{role "ann" dropped consumer group "g" of $where: 1 unfinished messages, 0 dead letters}, 'of the drop of a group');
is(logged("begin; set local role ann; select queue_drop('lines'); reset role; commit"),
	qq{role "ann" dropped $where: 6 unfinished messages, 2 dead letters}, 'and of a queue, with the role of the call');
like(logged('drop owned by ann'), qr/^role "\w+" dropped queue "all" in database "postgres": 0 unfinished/, 'DROP OWNED writes one');

fill('spared', 3);
$node->sql(q{select queue_pop('spared', lease => '1 h'); select queue_purge('spared')});
is($node->sql(q{select position, first_position from qlog_messages join qlog_stat_partitions using (queue) where queue = 'spared'}),
	'0|3', 'a leased message that a purge has spared lies below first_position');

$node->sql('create database other');
$node->safe_psql('other', "create extension qlog; select queue_push('there', '1')");
like(logged('drop database other'), qr/^role "\w+" dropped queue "there" in database "other": 1 unfinished/, 'and so does DROP DATABASE');
$node->stop;

done_testing();
