# doc/migrate/to_table.sql moves each message of each group exactly once, in every state and through crashes.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => ["search_path = 'public, qlog'"]);

$node->sql('create extension qlog_own_schema cascade;' . slurp_file("$ENV{TEST_INPUTS}/doc/migrate/to_table.sql"));
$node->sql(q{select queue_create('q', '{"lease": "1 h", "retry_delay": "1 h"}'), queue_subscribe('q', 'audit'), queue_push('other', '0');
	select count(queue_push('q', to_json(n), dedup_id => n::text, headers => '{"h": 1}')) from generate_series(1, 20) n;
	select queue_reject(lease_id, reason => 'bad') from queue_pop('q', 3) limit 1;
	select queue_nack(lease_id, reason => 'later') from queue_pop('q');
	select count(*) from queue_pop('q', 2, auto_ack => true);
	select count(*) from queue_pop('q', 2);
	select count(queue_push('q', '\x00ff'::bytea, 'key')), count(queue_push('q', to_json(n), delay => '1 day')) from generate_series(1, 5) n;
	select qlog_checkpoint()});

sub rows_of
{
	return $node->sql("select consumer_group, message_id, partition, position, state, attempt, payload, payload_bytes, headers, dedup_id, last_error
		from $_[0] where queue = 'q' order by 1, 2");
}
my $before = rows_of('qlog_messages');
is($node->sql("select string_agg(distinct state, ' ') from qlog_messages"), 'dead delayed leased ready retrying', 'the queue has every state');

$node->sql("create role keeper; grant insert on former_messages to keeper; select queue_grant('q', 'keeper', 'manage')");
is($node->sqlstate("set role keeper; select move_to_table('q')"), '42501', 'a role that cannot read the payloads is refused');

foreach my $point (qw(after-fill commit-event-before-settle commit-event-after-decision))
{
	my $stopped = $node->stop_at($point, "select move_to_table('q', 5)");

	$node->kill9_everything;
	$stopped->finish;
	$node->start;
}
cmp_ok($node->sql('select count(*) from former_messages'), '>', 0, 'a call that was killed after its commit record counts');
1 while $node->sql("select move_to_table('q', 7)") > 0;
is(rows_of('former_messages'), $before, 'the table has what the queue had');
is($node->sql('select queue from qlog_messages'), 'other', 'and only the other queue has a message left');
$node->stop;

done_testing();
