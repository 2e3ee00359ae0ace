-- What 1.6 can store beyond fill_1_5.sql, in the same session.
-- First the named waits. Each job has timed out once, and has then waited for the same event under another name.
SELECT pg_temp.make('reminders'), pg_temp.make('year of reminders');
CREATE TABLE fixture.reminded (queue text, name text PRIMARY KEY, id uuid);
INSERT INTO fixture.reminded SELECT q, n, queue_push(q, to_json(n), n)
FROM (VALUES ('year of reminders', 'waits again'), ('reminders', 'paid late'), ('reminders', 'paid twice'),
             ('reminders', 'starts afresh')) v (q, n);
CREATE FUNCTION pg_temp.remind(name text, OUT lease bigint, OUT id uuid) LANGUAGE sql AS $$
  SELECT m.lease_id, m.message_id FROM fixture.reminded j, queue_pop(j.queue, partition => j.name) m
  WHERE j.name = remind.name $$;

SELECT * FROM pg_temp.remind('waits again') \gset
SELECT job_named_wait(:lease, :'id', 'first', ARRAY['paid'], '0 s');
SELECT job_named_wait(:lease, :'id', 'second, "Zoë"', ARRAY['paid', 'cancelled'], '36500 days');
SELECT job_suspend(:lease, :'id', 'second, "Zoë"');

SELECT * FROM pg_temp.remind('paid late') \gset
SELECT job_named_wait(:lease, :'id', 'first', ARRAY['paid'], '0 s');
SELECT job_named_wait(:lease, :'id', 'second, "Zoë"', ARRAY['paid', 'cancelled'], '36500 days');
SELECT job_suspend(:lease, :'id', 'second, "Zoë"');
SELECT job_send('reminders', :'id', 'paid', '{"b": 1.50,  "a": "Grüße"}');

-- The first wait of this job has no name, and its timeout occupies the record of the event.
SELECT * FROM pg_temp.remind('paid twice') \gset
SELECT job_wait_for(:lease, :'id', 'paid', '0 s');
SELECT job_named_wait(:lease, :'id', 'second, "Zoë"', ARRAY['paid', 'cancelled'], '36500 days');
SELECT job_suspend(:lease, :'id', 'second, "Zoë"');
SELECT job_send('reminders', :'id', 'paid', '"first"');
SELECT job_send('reminders', :'id', 'paid', '"second"');

-- A job that has failed twice, and has reset its attempts at a step. No log has the reset before the next delivery.
SELECT queue_set('reminders', 'retry_delay', '0');
SELECT queue_nack(lease) FROM pg_temp.remind('starts afresh');
SELECT queue_nack(lease) FROM pg_temp.remind('starts afresh');
SELECT * FROM pg_temp.remind('starts afresh') \gset
SELECT job_step(:lease, :'id', 'progress', '1');
SELECT job_reset_attempts(:lease, :'id');
SELECT queue_release(:lease);

-- A handler without an argument, whose options were changed without naming the function.
CREATE TABLE fixture.nudged (at timestamptz DEFAULT now());
CREATE FUNCTION fixture.nudge() RETURNS void LANGUAGE sql AS $$ INSERT INTO fixture.nudged DEFAULT VALUES $$;
SELECT pg_temp.make('nudges');
SELECT handler_set('nudges', 'fixture.nudge', workers => 0);
SELECT handler_set('nudges', timeout => '7 s');
SELECT queue_push('nudges', '"ignored"');

-- The users' own objects on what is new.
CREATE VIEW fixture.reminders AS
  SELECT j.queue, j.name AS job, h.* FROM fixture.reminded j, job_history(j.queue, j.id) h;
CREATE VIEW fixture.last_ticks AS SELECT queue, name, state FROM qlog_last_ticks;
CREATE FUNCTION fixture.wait_again(lease bigint, id uuid) RETURNS text LANGUAGE sql
RETURN job_named_wait(lease, id, 'second, "Zoë"', ARRAY['paid', 'cancelled'], '36500 days')::text;
