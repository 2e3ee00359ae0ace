-- What 1.4 can store beyond fill_1_3.sql, in the same session. First the records of long jobs. Each job has a key of its own name.
SELECT pg_temp.make('steps'), pg_temp.make('year of waits'), pg_temp.make('year of steps', '{"lease": "365 days"}');
SELECT pg_temp.make('steps of groups'), queue_subscribe('steps of groups', 'audit'), queue_grant('steps', 'reader', 'pop');
CREATE TABLE fixture.long_job (queue text, consumer_group text, name text PRIMARY KEY, id uuid);
INSERT INTO fixture.long_job SELECT q, '', n, queue_push(q, to_json(n), n)
FROM (VALUES ('steps', 'halfway'), ('steps', 'dead'), ('steps', 'told early'), ('steps', 'timed out'), ('steps', 'answered'),
             ('steps', 'deleted'), ('steps of groups', 'of all'), ('year of steps', 'running'), ('year of waits', 'sleeps'),
             ('year of waits', 'waits'), ('year of waits', 'waits for ever')) v (q, n);
INSERT INTO fixture.long_job SELECT queue, 'audit', 'of audit', id FROM fixture.long_job WHERE name = 'of all';
CREATE FUNCTION pg_temp.take_job(name text, OUT lease bigint, OUT id uuid) LANGUAGE sql AS $$
  SELECT m.lease_id, m.message_id FROM fixture.long_job j, queue_pop(j.queue, 1, j.consumer_group, replace(j.name, 'of audit', 'of all')) m
  WHERE j.name = take_job.name $$;

SELECT * FROM pg_temp.take_job('halfway') \gset
SELECT job_step(:lease, :'id', 'no result');
SELECT job_step(:lease, :'id', 'No Result', '{"b": 1.50,  "a": "Grüße"}');
SELECT job_step(:lease, :'id', E'it''s "三" \\ 🎉', 'null');
SELECT job_step(:lease, :'id', 'large', to_json(string_agg(md5(g::text), ' '))::text) FROM generate_series(1, 3000) g;
SELECT job_step(:lease, :'id', repeat('n', 200), '9007199254740993');
SELECT job_sleep(:lease, :'id', 'is over', until => '2000-01-01+00');
SELECT queue_nack(:lease, reason => 'after five steps');

SELECT * FROM pg_temp.take_job('dead') \gset
SELECT job_step(:lease, :'id', 'before the end', '1');
SELECT queue_reject(:lease, reason => 'after one step');
SELECT job_send('steps', :'id', 'to the dead', '"kept"');

SELECT job_send(queue, id, 'early', '{"before": "the wait"}'), job_send(queue, id, 'bare') FROM fixture.long_job WHERE name = 'told early';

SELECT * FROM pg_temp.take_job('timed out') \gset
SELECT job_wait_for(:lease, :'id', 'answer', '0 s');
SELECT queue_release(:lease);

SELECT * FROM pg_temp.take_job('answered') \gset
SELECT job_wait_for(:lease, :'id', 'answer', '36500 days');
SELECT job_suspend(:lease, :'id', 'answer');
SELECT job_send('steps', :'id', 'answer', '[42]');

SELECT * FROM pg_temp.take_job('of all') \gset
SELECT job_step(:lease, :'id', 'shared name', '"of the default group"');
SELECT queue_release(:lease);
SELECT * FROM pg_temp.take_job('of audit') \gset
SELECT job_step(:lease, :'id', 'shared name', '"of audit"');
SELECT queue_release(:lease);
SELECT job_send('steps of groups', :'id', 'only audit', '1', 'audit');

SELECT * FROM pg_temp.take_job('running') \gset
SELECT job_step(:lease, :'id', 'under a lease', '1');
SELECT job_report('year of steps', :'id', '{"percent": 40}');

SELECT * FROM pg_temp.take_job('sleeps') \gset
SELECT job_step(:lease, :'id', 'before the sleep', '1');
SELECT job_sleep(:lease, :'id', 'long', until => '2100-01-01 00:00:00.000001+00');
SELECT job_suspend(:lease, :'id', 'long');
SELECT queue_push('year of waits', '"behind the sleeper"', 'sleeps');

SELECT * FROM pg_temp.take_job('waits') \gset
SELECT job_wait_for(:lease, :'id', 'Approved by "Zoë"', '36500 days');
SELECT job_suspend(:lease, :'id', 'Approved by "Zoë"');

SELECT * FROM pg_temp.take_job('waits for ever') \gset
SELECT job_wait_for(:lease, :'id', 'some day');
SELECT job_suspend(:lease, :'id', 'some day');

-- Outcomes of two groups, without a result, large, of a batch, of a long job, and of a renamed queue.
SELECT pg_temp.make('outcomes, old name'), queue_subscribe('outcomes, old name', 'audit');
SELECT queue_push_batch('outcomes, old name', ARRAY['1', '2', '3', '4', '5'], ARRAY['both', 'none', 'large', 'batch', 'long']);
SELECT job_ack(lease_id, message_id, '{"b": 1.50,  "a": "Grüße"}', '36500 days') FROM queue_pop('outcomes, old name', partition => 'both');
SELECT job_ack(lease_id, message_id, '"audited"', '20000 days') FROM queue_pop('outcomes, old name', 1, 'audit', 'both');
SELECT job_ack(lease_id, message_id, keep => '36500 days') FROM queue_pop('outcomes, old name', partition => 'none');
SELECT job_ack(lease_id, message_id, (SELECT to_json(string_agg(md5(g::text), '')) FROM generate_series(1, 3000) g)::text, '36500 days')
FROM queue_pop('outcomes, old name', partition => 'large');
SELECT job_ack_batch('outcomes, old name', lease_id, ARRAY[message_id], ARRAY['[1]'], ARRAY[7], ARRAY[partition], ARRAY[2.5], keep => '36500 days')
FROM queue_pop('outcomes, old name', partition => 'batch');
SELECT lease_id AS lease, message_id AS id FROM queue_pop('outcomes, old name', partition => 'long') \gset
SELECT job_step(:lease, :'id', 'forgotten', '1');
BEGIN; SELECT job_ack(:lease, :'id', '"after a step"', '36500 days'); SELECT job_forget_steps(:lease, :'id'); COMMIT;

-- Flows with headers, deadlines and stops. Each has a key of its own name, among the members and the follow-ups.
SELECT pg_temp.make('parts'), pg_temp.make('wholes'), pg_temp.make('wholes, paused');
CREATE TABLE fixture.ruled_flow (name text PRIMARY KEY, id uuid);
CREATE FUNCTION pg_temp.ruled_flow(name text, on_failure text, deadline timestamptz, queue text DEFAULT 'wholes') RETURNS void LANGUAGE sql AS $$
  INSERT INTO fixture.ruled_flow
  VALUES (name, flow_set(flow_open(queue, json_build_object('after', name), on_failure, name, '36500 days'), deadline, format('{"of":  "%s", "n": 1.50}', name)::json));
  SELECT flow_push(f.id, 'parts', to_json(g), f.name) FROM fixture.ruled_flow f, generate_series(1, 3) g WHERE f.name = ruled_flow.name $$;
CREATE FUNCTION pg_temp.finish_parts(name text, members int) RETURNS bigint LANGUAGE sql
AS $$ SELECT sum(job_ack(lease_id, message_id, payload::text, '36500 days')) FROM queue_pop('parts', members, partition => name) $$;
CREATE FUNCTION pg_temp.fail(name text) RETURNS bigint LANGUAGE sql
AS $$ SELECT queue_reject(lease_id, reason => 'fails in ' || name) FROM queue_pop('parts', partition => name) $$;

SELECT pg_temp.ruled_flow('stopped by a failure', 'stop', NULL);
SELECT pg_temp.finish_parts('stopped by a failure', 1);
SELECT pg_temp.fail('stopped by a failure');
SELECT pg_temp.ruled_flow('stopped by its deadline', 'hold', '2000-01-01+00');
SELECT pg_temp.finish_parts('stopped by its deadline', 1);
SELECT pg_temp.ruled_flow('in time', 'stop', '2100-01-01+00');
SELECT pg_temp.finish_parts('in time', 1);
SELECT pg_temp.ruled_flow('held by a member', 'hold', '2100-01-01+00');
SELECT pg_temp.finish_parts('held by a member', 2);
SELECT pg_temp.fail('held by a member');
SELECT pg_temp.ruled_flow('held by a pause', 'hold', NULL, 'wholes, paused');
SELECT pg_temp.finish_parts('held by a pause', 3), queue_pause('wholes, paused', 'both');
SELECT pg_temp.ruled_flow('cancelled', 'continue', NULL);
SELECT pg_temp.finish_parts('cancelled', 1);
SELECT flow_cancel(id) FROM fixture.ruled_flow WHERE name = 'cancelled';
CALL job_upkeep();
CALL job_upkeep();

-- No upkeep has seen the rest: three flows that are due to end, a rename, and the records of a job that was deleted.
SELECT pg_temp.ruled_flow('due', 'hold', '2100-01-01+00');
SELECT pg_temp.finish_parts('due', 3);
SELECT pg_temp.ruled_flow('overdue', 'hold', '2000-01-01+00');
SELECT pg_temp.ruled_flow('to be stopped', 'stop', NULL);
SELECT pg_temp.fail('to be stopped');
SELECT queue_rename('outcomes, old name', 'outcomes');
SELECT * FROM pg_temp.take_job('deleted') \gset
SELECT job_step(:lease, :'id', 'left over', '1');
SELECT queue_delete('steps', ARRAY[:'id'::uuid]);

-- The users' own objects on what is new.
CREATE VIEW fixture.progress AS SELECT j.name, s.* FROM fixture.long_job j, job_status(j.queue, j.id, j.consumer_group) s;
CREATE VIEW fixture.stopped AS SELECT flow_id, stopped_by, deadline FROM job_flows WHERE stopped_by IS NOT NULL;
CREATE FUNCTION fixture.approve(id uuid) RETURNS text LANGUAGE sql RETURN job_send('year of waits', id, 'Approved by "Zoë"', '{"ok": true}');
