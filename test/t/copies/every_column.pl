# A dump and the switch of replication keep every column of a message.

use strict;
use warnings;

use QlogExactDump;
use QlogNode;
use Test::More;

# The buffer of reasons is then too small for those of the queue "many".
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'fsync = off', "qlog.state_memory = '2MB'" ]);
my $local = q{'{"replication": "none", "retry_delay": "1 h"}'};

# A restore numbers the positions anew, and a place is that of a record.
sub columns_in
{
	return $node->safe_psql($_[0], q{
		select to_jsonb(m) - 'position' - 'place' from qlog_messages m order by queue, consumer_group, message_id;
		select to_jsonb(d) - 'place' from qlog_dead_letters d order by queue, consumer_group, message_id});
}

sub restored
{
	my ($database, $dump) = @_;

	$node->sql("create database $database");
	return run_tool($node, qw(psql -Xq), $database, \$dump)->{errors} . columns_in($database);
}

$node->sql(qq{
	select queue_create(q, $local) from unnest('{mixed,many}'::text[]) q;
	select queue_subscribe('mixed', 'other');
	select queue_push('mixed', to_json(n)) from generate_series(1, 7) n;
	select queue_reject(lease_id, reason => 'no user') from queue_pop('mixed');
	select queue_nack(lease_id, reason => 'HTTP 500') from queue_pop('mixed', 2);
	select queue_nack(lease_id) from queue_pop('mixed');
	select queue_nack(lease_id, reason => e'a "quote", \\\\ and\\n') from queue_pop('mixed');
	select queue_nack(lease_id, reason => 'in the other group') from queue_pop('mixed', 2, 'other');
	select queue_nack(lease_id, retry_after => '0 s', reason => 'due again') from queue_pop('mixed');
	select queue_push('mixed', '"fell due"', 'key', delay => '1 ms'), queue_push('mixed', '"later"', delay => '1 day');
	select count(queue_push('many', to_json(n))) from generate_series(1, 300) n;
	set synchronous_commit = off;}
	  . q{select queue_nack(lease_id, reason => rpad(payload::text, 1000, '!')) from queue_pop('many');} x 300);
$node->poll_query_until('postgres', q{select count(*) = 2 from qlog_messages where partition = 'key' and position is not null}) or die;
is($node->sql(q{select count(distinct last_error) from qlog_messages}), 306, 'the messages have their errors');
my $columns = columns_in('postgres');

is(restored('copy', run_tool($node, qw(pg_dump postgres))->{output}), $columns, 'a restore has the same columns');
is(restored('second', run_tool($node, qw(pg_dump copy))->{output}), $columns, 'and so has the copy of a copy');

my $reader = begin_dump($node, 'second');
my $snapshot = $reader->value('select pg_export_snapshot()');

$node->safe_psql('second', 'delete from qlog_messages; select qlog_checkpoint()');
is(restored('replayed', run_tool($node, 'pg_dump', "--snapshot=$snapshot", 'second')->{output}), $columns, 'a dump has the errors of messages that have gone since');
$reader->close;

$node->freeze('qlog checkpointer');
$node->sql(q{select queue_set('mixed', 'replication', 'wal')});
$node->kill9_everything;
$node->start;
$node->sql(q{select queue_set('many', 'replication', 'wal')});
is(columns_in('postgres'), $columns, 'the switch of replication keeps them, also through a replay');

my $by_time = q{select payload from qlog_messages where queue = 'mixed' and consumer_group = 'other' and state = 'ready' order by visible_at desc};

is($node->safe_psql('copy', "$by_time limit 1"), '"fell due"', 'a page by time goes by the old times');

# A copied message that moves arrives anew.
my $before = $node->sql('select clock_timestamp()');

is( $node->sql(qq{
		select queue_reschedule('mixed', array_agg(distinct message_id), now() + '1 day') from qlog_messages where payload::text = '"fell due"' \\gset
		select queue_reschedule('mixed', array_agg(distinct message_id), now()) from qlog_messages where payload::text = '"fell due"' \\gset
		select queue_reject(lease_id) from queue_pop('mixed') \\gset
		select count(*) from qlog_dead_letters where died_at > '$before'}),
	1, 'a copied message dies at the present time');
$node->poll_query_until('postgres', q{select count(*) = 2 from qlog_messages where partition = 'key' and position is not null}) or die;
is($node->sql(qq{select bool_and(visible_at > '$before') from qlog_messages where partition = 'key'}), 't', 'and falls due at the present time');
$node->stop;

done_testing();
