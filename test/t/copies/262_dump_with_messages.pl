# The dump of an earlier release with --include-foreign-data restores its messages, whether their table comes before or after the definitions.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
my $columns = 'payload json, payload_bytes bytea, partition text, dedup_id text, headers json, deliver_at timestamptz, ttl interval';

$node->sql("create role worker; create role keeper; grant create on database postgres to keeper");
foreach my $queue ('early', 'zlate')
{
	$node->sql(
		qq{select queue_create('$queue', '{"retry_limit": 7, "delay": "1 h"}'); select queue_subscribe('$queue', 'audit');
		select queue_grant('$queue', 'worker', 'pop');
		create foreign table $queue ($columns) server queue_copy options (queue '$queue');
		select count(queue_push('$queue', n::text, 'k' || n % 3, delay => '0 s')) from generate_series(1, 3000) n;
		select count(*) from queue_pop('$queue', 10, partition => 'k0', auto_ack => true);
		select count(*) from queue_pop('$queue', 4, partition => 'k0', consumer_group => 'audit', auto_ack => true);
		select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('$queue', 1, partition => 'k1');
		select count(*) from queue_pop('$queue', 5, partition => 'k2', lease => '1 h');
		select queue_push('$queue', '{"a":  "Jos\\u00e9\\t\\\\"}', dedup_id => 'one', headers => '{"h": 1}', delay => '0 s', ttl => '5 h');
		select queue_push('$queue', '\\x00ff'::bytea, delay => '0 s');
		select queue_push('$queue', '"later"', deliver_at => '2100-01-01 00:00+00', ttl => '1 h')});
}

# What the group that is furthest behind will get, in its order.
my $messages = q{select queue, partition, count(*), md5(string_agg(concat_ws('|', payload, payload_bytes, headers, dedup_id, state,
		ceil(extract(epoch from expires_at - visible_at) / 3600), case state when 'delayed' then visible_at end), ',' order by position))
	from qlog_messages where consumer_group = 'audit' group by 1, 2 order by 1, 2};
my $definitions = 'select queue_definitions()';
my %wanted = map { $_ => $node->sql($_) } $messages, $definitions;
is($node->sql('select count(*) from early'), 2999, 'the table has each message that some group has not finished');

my %part = map { $_ => run_tool($node, 'pg_dump', WITHOUT_MESSAGES, "--section=$_", 'postgres')->{output} } qw(pre-data data post-data);
my $script = join '', $part{'pre-data'}, foreign_rows($node, 'postgres', 'early'), $part{data}, foreign_rows($node, 'postgres', 'zlate'), $part{'post-data'};
foreach my $case (['plain'], [ 'atomic', '--single-transaction', '--file=-' ])
{
	my ($name, @options) = @$case;

	$node->sql("create database $name");
	is(run_tool($node, qw(psql -Xq -v ON_ERROR_STOP=1), @options, $name, \$script)->{status}, 0, "$name: restored");
	is($node->safe_psql($name, $messages), $wanted{$messages}, "$name: with the messages, their order and their times");
	is($node->safe_psql($name, $definitions), $wanted{$definitions}, "$name: and with options, groups and grants");
}

# The original, and a copy for each of two groups. The groups finish one after the other.
$node->sql(qq{select queue_create('twins'), queue_subscribe('twins', 'a'), queue_subscribe('twins', 'b');
	create foreign table twins ($columns) server queue_copy options (queue 'twins');
	select queue_push('twins', '1', 'k'), queue_push('twins', '2', 'k');
	select queue_reject(lease_id) from queue_pop('twins', consumer_group => 'a');
	select queue_reject(lease_id) from queue_pop('twins', consumer_group => 'b');
	select queue_redrive('twins', 'a', only_group => true);
	update qlog_messages set visible_at = now() where queue = 'twins' and state = 'dead'});
foreach my $step ([ '', '1 2' ], [ 'a', '2 1' ], [ 'b', '2 1' ])
{
	my ($group, $expected) = @$step;
	my $listed = q{select string_agg(payload::text, ' ') from twins};

	$node->poll_sql(q{select count(*) = 2 from qlog_messages where queue = 'twins' and consumer_group = 'b' and state = 'ready'});
	is($node->sql($listed), $expected, "a redriven message is listed once, before the group '$group' finishes it");
	$node->sql("delete from qlog_messages where queue = 'twins' and consumer_group = '$group'");
}

done_testing();
