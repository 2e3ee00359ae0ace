# The database "work" for the test of pg_upgrade: messages in every state, queues of pgmq, outcomes and flows.
# finish_work_ok then takes each of them to its end.

package QlogEveryState;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

our @EXPORT = qw(fill_work work_contents finish_work_ok);

# Each message has the key of its fate in the default group. The group "audit" has finished only "ready 1".
my $STATES = q{
	select queue_create('states', '{"lease": "1 h"}'), queue_subscribe('states', 'audit');
	select queue_push('states', to_json(key || ' ' || n), key, key || ' ' || n, '{"h": 1}', ttl => '30 d')
	from unnest('{ready, leased, retrying, postponed, dead, done}'::text[]) key, generate_series(1, 2) n order by n;
	select queue_push('states', '"delayed 1"', 'delayed', 'delayed 1', delay => '1 d'), queue_push('states', '"deleted 1"', 'deleted');
	delete from qlog_messages where queue = 'states' and partition = 'deleted';
	select queue_pop('states', consumer_group => 'audit', partition => 'ready', auto_ack => true), queue_pop('states', partition => 'done', auto_ack => true);
	create table held as select queue, lease_id, message_id from (values ('states')) q (queue), queue_pop(queue, partition => 'leased');
	select queue_nack(lease_id, retry_after => '1 d', reason => 'it has failed') from queue_pop('states', partition => 'retrying');
	select queue_release(lease_id, delay => '1 d') from queue_pop('states', partition => 'postponed');
	select queue_reject(lease_id, reason => 'it is bad') from queue_pop('states', partition => 'dead');

	select queue_create('unique', '{"dedup_until": "done", "replication": "none"}');
	select queue_push('unique', to_json(id), dedup_id => id) from unnest('{finished, unfinished}'::text[]) id;
	select queue_pop('unique', auto_ack => true)};

# These times end about when the server is down.
my $SOON = q{
	select queue_create('soon', '{"lease": "3 s", "retry_delay": "0"}');
	select queue_push('soon', to_json(key), key) from unnest('{leased, retrying, postponed}'::text[]) key;
	select queue_push('soon', '"delayed"', delay => '3 s');
	select from queue_pop('soon', partition => 'leased');
	select queue_nack(lease_id, retry_after => '3 s') from queue_pop('soon', partition => 'retrying');
	select queue_release(lease_id, delay => '3 s') from queue_pop('soon', partition => 'postponed')};

# In "items", 1 is archived, 2 hidden, 3 and 4 visible, 5 delayed and 6 deleted.
my $PGMQ = q{
	select pgmq.create('items'), pgmq.create_unlogged('loose'), pgmq.create('empty');
	select pgmq.bind_topic('item.#', 'items'), pgmq.send('loose', '"loose"');
	select pgmq.send('items', to_jsonb(n), '{"h": 1}'::jsonb, case n when 5 then 86400 else 0 end) from generate_series(1, 6) n;
	select pgmq.read('items', 3600, 2);
	select pgmq.archive('items', 1), pgmq.delete('items', 6)};

# Of the open flow, 1 is done, 2 running, 3 dead and 4 ready. Another flow has finished, and its follow-up waits.
my $JOBS = q{
	select queue_create('members', '{"lease": "1 h"}'), queue_create('after');
	select flow_push(flow_open('after', '"finished"'), 'members', '0');
	select job_ack(lease_id, message_id, '0') from queue_pop('members');
	call job_upkeep();
	create table jobs as select n, flow_push(flow, 'members', to_json(n)) as message_id from flow_open('after', '"open"') flow, generate_series(1, 4) n;
	select job_ack(lease_id, message_id, '10') from queue_pop('members');
	insert into held select 'members', lease_id, message_id from queue_pop('members');
	select job_report(queue, message_id, '{"percent": 40}') from held where queue = 'members';
	select queue_reject(lease_id, reason => 'it is bad') from queue_pop('members');
	call job_upkeep()};

my $BY_STATE = q{select state, string_agg(payload #>> '{}', ', ' order by payload #>> '{}') from qlog_messages
	where queue = 'states' and consumer_group = '' group by 1 order by 1};

# fill_work(NODE, VERSION): qlog is installed in that version, and updated.
sub fill_work
{
	my ($node, $version) = @_;

	$node->sql('create database work; alter database work set search_path = public, qlog');
	$node->safe_psql('work', "create schema qlog; create extension qlog schema qlog version '$version'; alter extension qlog update;
		create extension qlog_own_schema; create extension qlog_jobs schema qlog; create extension pgmq");
	$node->safe_psql('work', $_) foreach $STATES, $PGMQ, $JOBS, $SOON;
	return is($node->safe_psql('work', $BY_STATE), <<~'END' =~ s/\n\z//r, 'there are messages in every state');
		dead|dead 1
		delayed|delayed 1, postponed 1
		leased|leased 1
		ready|dead 2, done 2, leased 2, postponed 2, ready 1, ready 2, retrying 2
		retrying|retrying 1
		END
}

# All that must stay the same. The time of a lease starts again at a restart.
sub work_contents
{
	my ($node) = @_;

	return $node->safe_psql('work', q{set client_min_messages = warning; select * from queue_definitions();
		select queue, consumer_group, partition, position, message_id, state, attempt, pushed_at, case when state <> 'leased' then visible_at end,
			expires_at, payload, headers, dedup_id, last_error from qlog_messages where queue <> 'soon' order by 1, 2, 5;
		select * from pgmq.list_queues() order by 1; select * from pgmq.list_topic_bindings(); select * from pgmq.a_items;
		select msg_id, read_ct, enqueued_at, message, headers from pgmq.q_items order by 1; select msg_id, message from pgmq.q_loose;
		select * from job_outcomes order by message_id; select * from job_progress; select * from job_flows order by opened_at;
		select n, state, attempt, result, progress, error from jobs, job_status('members', message_id) order by 1});
}

sub _gives
{
	my ($node, $name, $sql, @lines) = @_;

	return is($node->safe_psql('work', $sql), join("\n", @lines), $name);
}

# Acknowledges all that a group can get, and returns the payloads by key, each key in the order of delivery.
sub _drain
{
	my ($node, $queue, $group) = @_;
	my %of_key;

	while (my $rows = $node->safe_psql('work', "select partition, payload #>> '{}' from queue_pop('$queue', 100, '$group', auto_ack => true)"))
	{
		push @{ $of_key{ $_->[0] } }, $_->[1] foreach map { [ split /\|/ ] } split /\n/, $rows;
	}
	return join ', ', map { @{ $of_key{$_} } } sort keys %of_key;
}

sub _finish_states_ok
{
	my ($node) = @_;

	$node->safe_psql('work', q{select queue_push('states', '"again"', key, key || ' 1') from unnest('{ready, leased, delayed, dead, done}'::text[]) key;
		select queue_push('states', '"ready 3"', 'ready'); select queue_push('unique', to_json(id || ' again'), dedup_id => id) from unnest('{finished, unfinished}'::text[]) id});
	is(_drain($node, 'unique', ''), 'unfinished, finished again', 'with dedup_until = done, only the id of an unfinished message is taken');
	is(_drain($node, 'states', ''), 'dead 2, done 2, ready 1, ready 2, ready 3', 'ready messages come in order, no duplicate does, and a key waits behind its first');
	_gives($node, 'the lease holds', q{select queue_ack(lease_id) from held where queue = 'states'}, 1);
	$node->safe_psql('work', q{update qlog_messages set visible_at = now() where queue = 'states' and state <> 'ready'});
	$node->poll_query_until('work', q{select count(*) = 0 from qlog_messages where queue in ('states', 'soon') and state <> 'ready' and visible_at > now()});
	$node->poll_query_until('work', q{select count(*) = 0 from qlog_messages where state = 'delayed' and queue in ('states', 'soon') and attempt = 0});
	is(_drain($node, 'states', ''), 'dead 1, delayed 1, leased 2, postponed 1, postponed 2, retrying 1, retrying 2', 'the other messages come once they are due');
	is(_drain($node, 'states', 'audit'),
		'dead 1, dead 2, delayed 1, done 1, done 2, leased 1, leased 2, postponed 1, postponed 2, ready 2, ready 3, retrying 1, retrying 2', 'the second group gets its own');

	my @came;
	$node->wait_until(sub { push(@came, split /, /, _drain($node, 'soon', '')) >= 4 }, 'the messages whose times have ended');
	is("@{[ sort @came ]}", 'delayed leased postponed retrying', 'times that end during the upgrade bring each message once');
	return;
}

sub _finish_pgmq_ok
{
	my ($node) = @_;

	_gives($node, 'pgmq: ids go on, also through a topic', q{select pgmq.send('items', '7'); select pgmq.send_topic('item.new', '8'); select pgmq.send('empty', '1')}, 7, 1, 1);
	_gives($node, 'pgmq: only visible messages are read', q{select msg_id, read_ct, message from pgmq.read('items', 3600, 10)}, map { "$_|1|$_" } 3, 4, 7, 8);
	_gives($node, 'pgmq: the unlogged queue has its message', q{select message from pgmq.pop('loose')}, '"loose"');
	_gives($node, 'pgmq: all go into the archive',
		q{select count(*) from pgmq.archive('items', '{1, 2, 3, 4, 5, 6, 7, 8}'::bigint[]); select msg_id, read_ct from pgmq.a_items order by 1},
		6, qw(1|1 2|1 3|1 4|1 5|0 7|1 8|1));
	_gives($node, 'pgmq: queues can be dropped and made', q{select pgmq.drop_queue('empty'); select count(*) from pgmq.create('empty'); select pgmq.send('empty', '1');
		select msg_id from pgmq.pop('empty')}, 't', 1, 1, 1);
	return;
}

sub _finish_jobs_ok
{
	my ($node) = @_;
	my $follow_ups = q{call job_upkeep(); select payload, (select json_agg(result order by result::text) from flow_members((headers->>'qlog_after_flow')::uuid))
		from queue_pop('after', 10, auto_ack => true)};

	_gives($node, 'jobs have their states, results and progress', q{select state, result, progress from jobs, job_status('members', message_id) order by n},
		'done|10|', 'running||{"percent": 40}', 'dead||', 'ready||');
	_gives($node, 'the running and the ready member end',
		q{select job_ack(lease_id, message_id, '20') from held where queue = 'members'; select job_ack(lease_id, message_id, '40') from queue_pop('members', 10)}, 1, 1);
	_gives($node, 'the dead member holds its flow, and the finished flow has one follow-up', $follow_ups, '"finished"|[0]');
	_gives($node, 'the dead member is redriven', q{select queue_redrive('members'); select job_ack(lease_id, message_id, '30') from queue_pop('members')}, 1, 1);
	_gives($node, 'the flow finishes once, with the results from both sides of the upgrade', "$follow_ups; $follow_ups", '"open"|[10, 20, 30, 40]');
	return;
}

sub finish_work_ok
{
	my ($node) = @_;

	_finish_states_ok($node);
	_finish_pgmq_ok($node);
	_finish_jobs_ok($node);
	return _gives($node, 'no message is left', 'select queue, payload from qlog_messages');
}

1;
