-- What 1.3 can store beyond fill_1_2.sql, in the same session. First, a postponed message that holds up its key.
SELECT pg_temp.make('year of snoozes');
SELECT queue_push_batch('year of snoozes', ARRAY['1', '2'], ARRAY['ann', 'ann']);
SELECT queue_release(lease_id, delay => '364 days') FROM queue_pop('year of snoozes');

-- The rest is the extension qlog_jobs. The table fixture.job names the jobs whose status is looked at.
CREATE EXTENSION qlog_jobs;
CREATE TABLE fixture.job (queue text, consumer_group text, name text, id uuid);
CREATE TABLE fixture.flow (name text PRIMARY KEY, id uuid);
CREATE FUNCTION pg_temp.job(queue text, name text) RETURNS void LANGUAGE sql
AS $$ INSERT INTO fixture.job VALUES (queue, '', name, queue_push(queue, to_json(name), name)) $$;

-- Outcomes with several times to keep, of two groups, and of every form.
SELECT pg_temp.make('results'), queue_subscribe('results', 'audit'), queue_grant('results', 'reader', 'pop');
SELECT queue_grant('results', 'writer', 'push');
SELECT pg_temp.job('results', name) FROM unnest('{object,none,large,batch,expired,dead,ready}'::text[]) name;
INSERT INTO fixture.job SELECT queue, 'audit', name, id FROM fixture.job WHERE name IN ('object', 'none');
SELECT job_ack(lease_id, message_id, '{"b": 1.50,  "a": "Grüße"}', '36500 days') FROM queue_pop('results', partition => 'object');
SELECT job_ack(lease_id, message_id, '"audited"', '20000 days') FROM queue_pop('results', 1, 'audit', 'object');
SELECT job_ack(lease_id, message_id, keep => '10000 days') FROM queue_pop('results', partition => 'none');
SELECT job_ack(lease_id, message_id, to_json(repeat('large ', 20000))::text, '36500 days') FROM queue_pop('results', partition => 'large');
SELECT job_ack_batch('results', lease_id, ARRAY[message_id], ARRAY['[1]'], ARRAY[7], ARRAY[partition], ARRAY[2.5], keep => '36500 days')
FROM queue_pop('results', partition => 'batch');
SELECT queue_reject(lease_id, reason => 'cannot be done') FROM queue_pop('results', partition => 'dead');

-- Progress.
SELECT pg_temp.make('year of progress', '{"lease": "365 days"}');
SELECT pg_temp.job('year of progress', 'running');
SELECT message_id AS id FROM queue_pop('year of progress') \gset
SELECT job_report('year of progress', :'id', '{"percent": 40}');

-- Flows. Each has a key of its own name, in the queue of its members and in that of its follow-up.
SELECT pg_temp.make('members'), pg_temp.make('follow-ups');
CREATE FUNCTION pg_temp.flow(name text, members int, on_failure text DEFAULT NULL) RETURNS void LANGUAGE sql AS $$
  INSERT INTO fixture.flow VALUES (name, flow_open('follow-ups', json_build_object('after', name), on_failure, name, '36500 days'));
  SELECT flow_push(f.id, 'members', to_json(g), f.name) FROM fixture.flow f, generate_series(1, members) g WHERE f.name = flow.name $$;
CREATE FUNCTION pg_temp.finish(name text, members int) RETURNS bigint LANGUAGE sql
AS $$ SELECT sum(job_ack(lease_id, message_id, format('{"twice": %s}', payload::text::int * 2), '36500 days'))
      FROM queue_pop('members', members, partition => name) $$;

SELECT pg_temp.flow('finished', 2);
SELECT pg_temp.finish('finished', 2);
SELECT pg_temp.flow('continued', 2, 'continue');
SELECT queue_reject(lease_id, reason => 'the first fails') FROM queue_pop('members', partition => 'continued');
SELECT pg_temp.finish('continued', 1);
SELECT pg_temp.flow('open', 3);
SELECT pg_temp.finish('open', 1);
SELECT pg_temp.flow('held', 2);
SELECT pg_temp.finish('held', 1);
SELECT queue_reject(lease_id, reason => 'the second fails') FROM queue_pop('members', partition => 'held');
SELECT pg_temp.flow('cancelled', 2);
SELECT pg_temp.finish('cancelled', 1);
SELECT flow_cancel(id) FROM fixture.flow WHERE name = 'cancelled';

-- Outcomes follow a renamed queue, and do not pass to a new queue of the same name.
SELECT pg_temp.make('results, old name'), pg_temp.make('results again');
SELECT pg_temp.job('results, old name', 'renamed'), pg_temp.job('results again', 'dropped');
SELECT job_ack(lease_id, message_id, payload::text, '36500 days')
FROM unnest(ARRAY['results, old name', 'results again']) q, queue_pop(q);
SELECT queue_rename('results, old name', 'results, new name'), queue_drop('results again');
UPDATE fixture.job SET queue = 'results, new name' WHERE name = 'renamed';
SELECT pg_temp.make('results again');
CALL job_upkeep();

-- No upkeep has seen these two: a flow whose members are all done, and an outcome that has expired.
SELECT pg_temp.flow('due', 1);
SELECT pg_temp.finish('due', 1);
SELECT job_ack(lease_id, message_id, '"gone"', '1 s') FROM queue_pop('results', partition => 'expired');
SELECT pg_sleep(1.1);

-- The users' own objects on those of qlog_jobs.
CREATE VIEW fixture.results AS SELECT queue, partition, result FROM job_outcomes;
CREATE VIEW fixture.open_flows AS SELECT flow_id FROM job_flows WHERE state = 'open';
CREATE FUNCTION fixture.state_of(id uuid) RETURNS text LANGUAGE sql RETURN (job_status('results', id)).state;
