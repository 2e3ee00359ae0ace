# Switching a queue from replication "none" to "wal" keeps everything about it, and gives it to a standby. A crash or a failover
# during the copy leaves the old queue.

use strict;
use warnings;

use QlogLine;
use QlogNode;
use Test::More;

my $x = QlogLine::primary('x', 'qlog.segment_size = 1', 'qlog.preallocate = 0', 'qlog.compression_level = 0', 'qlog.retention_naptime = 20');
my $switch = q{select queue_set('n', 'replication', 'wal')};

# A queue with one of everything. Its twin t gets the same history, and is replicated from the beginning.
sub history
{
	my ($sql) = @_;

	$x->sql($sql =~ s/\bQ\b/'$_'/gr) for qw(n t);
	return;
}

$x->sql(q{create role keeper; create role reader; select queue_create('n', '{"replication": "none"}'), queue_create('t')});
history(q{
	select queue_owner(Q, 'keeper'), queue_grant(Q, 'reader', 'pop'), queue_set(Q, 'retry_limit', '2');
	select queue_push(Q, g::text, 'done', case when g % 2 = 0 then 'id ' || g end) from generate_series(1, 9) g;
	select count(*) from queue_pop(Q, 9, auto_ack => true)});
$x->poll_sql(q{select sum(first_position) from qlog_stat_partitions where partition = 'done'}, 18);

# The standby begins with stale records of the queue.
my $y = QlogLine::standby('y', $x);
history(q{
	select queue_push(Q, g::text, 'purged') from generate_series(1, 3) g;
	select lease_id from queue_pop(Q) \gset
	select queue_purge(Q);
	select queue_nack(:lease_id);
	select queue_subscribe(Q, 'audit');
	select queue_push(Q, to_json(repeat(md5(g::text), 40)), headers => '{"a": 1}', ttl => '1 h') from generate_series(1, 1500) g;
	select queue_push(Q, '0', dedup_id => 'cancelled') as id \gset
	select queue_push(Q, g::text, 'p' || g % 7, 'kept ' || g) from generate_series(1, 40) g;
	select queue_push(Q, '\x00ff'::bytea);
	select queue_cancel(Q, :'id');
	select min(lease_id) as l, array_agg(message_id) filter (where position % 10 = 0) as good, array_agg(message_id) filter (where position in (1, 2)) as bad,
		array_agg(message_id) filter (where position = 3) as later from queue_pop(Q, 700, partition => '') \gset
	select queue_ack(:l, :'good'), queue_reject(:l, :'bad', 'no good');
	select queue_nack(:l, :'later', '1 h');
	select queue_nack(:l);
	select queue_reject(lease_id) from queue_pop(Q, 1, 'audit', 'p1');
	select queue_seek(Q, 'audit', partition => 'p1', to_position => 0, force => true);
	begin; select count(*) from queue_pop(Q, 2, partition => 'p2'); rollback;
	select queue_push(Q, g::text, 'late', 'delayed ' || g, delay => (9 - g) * interval '1 h') from generate_series(1, 3) g;
	select queue_subscribe(Q, 'idle'), queue_subscribe(Q, 'timed', '2020-01-01');
	select queue_pause(Q, 'push')});

# Everything that the views and a peek tell about the queue, and that must not change.
sub picture
{
	my ($node) = @_;

	return $node->sql(q{
		select owner, options - 'replication', acl, created_at, partitions, paused from qlog_queues where queue = 'n';
		select ready, leased, delayed, dead, pushed, popped, acked, nacked from qlog_stat_queues where queue = 'n';
		select partition, next_position, ready from qlog_stat_partitions where queue = 'n' order by 1;
		select consumer_group, lag, acked, redelivered from qlog_stat_consumer_groups where queue = 'n' order by 1;
		select consumer_group, partition, position, message_id, attempts, reason, md5(payload::text) from qlog_dead_letters where queue = 'n' order by 1, 3;
		select d from qlog_delayed_messages d where queue = 'n' order by message_id;
		select count(*), md5(string_agg(p::text, '' order by partition, position)) from queue_peek('n', batch => 10000) p});
}

# Consume a queue with all its groups, and describe each pop.
sub deliveries
{
	my ($node, $queue) = @_;

	return $node->sql(join '', map {
		my $group = $_;

		map { qq{select '$_', count(*), md5(string_agg(concat_ws(' ', position, attempt, payload, payload_bytes), ',' order by position))
			from queue_pop('$queue', 2000, $group, '$_', auto_ack => true);} x 3 } ('', qw(done purged p1 p2 p3))
	} qw(null 'audit' 'idle' 'timed'));
}

my $digest = q{select digest from qlog_state_digest('n')};
my $state = q{select options->>'replication', replicated from qlog_queues where queue = 'n'};
my $before = picture($x);

# A crash in the middle of the copy, of which a checkpoint and two standbys have seen a part.
my $z = QlogLine::standby('z', $x);
my $session = $x->stop_at('copy-before-side-queues', $switch);
$x->sql('select qlog_checkpoint(); insert into t values (0)');
is($x->sql($state), 'none|f', 'the queue does not count as replicated during the copy');
$x->wait_for_catchup($z, 'replay');
$z->promote;
is($z->sql("$state; select count(*) from queue_peek('n')"), "none|f\n0", 'a failover during the copy leaves the empty old queue');
is($z->sql("$switch; $state"), "\nwal|t", '... which can be switched there');
$z->stop('immediate');
$x->kill9_everything;
$session->finish;
$x->start;
is($x->sql($state), 'none|f', 'a crash during the copy leaves the old queue');
is(picture($x), $before, '... with everything in it');

$x->sql($switch);
is($x->sql($state), 'wal|t', 'the repeated call switches');
is(picture($x), $before, '... and changes nothing else');
my $switched = $x->sql($digest);
$x->kill9_everything;
$x->start;
is($x->sql($digest), $switched, 'a replay of the copy gives the same digest');
$y->restart;
$x->wait_for_catchup($y, 'replay');
ok($y->poll_sql("$state; $digest", "wal|t\n$switched"), 'so does the standby');
$x->sql(q{select queue_create('own', '{"replication": "none"}'), queue_push('own', '8'), queue_set('own', 'replication', 'wal')});
$x->wait_for_catchup($y, 'replay');
$y->promote;
is($y->sql(q{select payload from queue_peek('own')}), 8, 'a queue that was switched by the transaction that made it has travelled');
is(picture($y), $before, 'the promoted standby has everything');

for my $node ($x, $y)
{
	my $name = $node->name;

	is($node->sql(q{select * from qlog_verify('n', true)}), '', "$name: the new log is sound");
	is(deliveries($node, 'n'), deliveries($node, 't'), "$name: all groups get what they get from the twin");
	$node->sql(q{
		select queue_resume('n');
		select queue_push('n', '1', 'done', 'id 4'), queue_push('n', '2', 'p1', 'kept 8'), queue_push('n', '3', 'late', 'delayed 2'),
			queue_push('n', '4', dedup_id => 'cancelled'), queue_push('n', '5', 'done', 'id 5')});
	is($node->sql(q{select partition, position, payload from queue_pop('n', 10, 'idle') order by 1}), "|1502|4\ndone|9|5",
		"$name: dedup ids are known, and positions go on");
}

done_testing();
