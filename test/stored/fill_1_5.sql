-- What 1.5 can store beyond fill_1_4.sql, in the same session. With qlog.max_handler_workers = 0, the server runs no handler, tick or upkeep.
-- First the steps that have failed, the waits for any event, and the steps that are kept. Each job has a key of its own name.
SELECT pg_temp.make('tries'), pg_temp.make('year of tries');
CREATE TABLE fixture.tried (queue text, name text PRIMARY KEY, id uuid);
INSERT INTO fixture.tried SELECT q, n, queue_push(q, to_json(n), n)
FROM (VALUES ('year of tries', 'backs off'), ('tries', 'one try left'), ('tries', 'done at last'), ('tries', 'compensates'), ('tries', 'gave up'),
             ('year of tries', 'waits for any'), ('tries', 'has a winner'), ('tries', 'none came'), ('tries', 'kept'), ('tries', 'removed')) v (q, n);
CREATE FUNCTION pg_temp.try(name text, OUT lease bigint, OUT id uuid) LANGUAGE sql AS $$
  SELECT m.lease_id, m.message_id FROM fixture.tried j, queue_pop(j.queue, partition => j.name) m WHERE j.name = try.name $$;

SELECT * FROM pg_temp.try('backs off') \gset
SELECT job_fail_step(:lease, :'id', 'call', 'Timeout', 'no answer', -1, '365 days', '365 days');
SELECT job_suspend(:lease, :'id', 'call');

SELECT * FROM pg_temp.try('one try left') \gset
SELECT job_fail_step(:lease, :'id', 'call', 'Größe', E'first line\nit''s "三" \\ 🎉', 2, '0');
SELECT job_fail_step(:lease, :'id', 'call', repeat('C', 300), repeat('long ', 300), 2, '0');
SELECT queue_release(:lease);

SELECT * FROM pg_temp.try('done at last') \gset
SELECT job_fail_step(:lease, :'id', 'call', 'Timeout', 'only once', 2, '0');
SELECT job_step(:lease, :'id', 'call', '{"b": 1.50,  "a": "Grüße"}');
SELECT queue_release(:lease);

SELECT * FROM pg_temp.try('compensates') \gset
SELECT job_step(:lease, :'id', 'reserve', '1');
SELECT job_fail_step(:lease, :'id', 'call', 'Declined', 'for good');
SELECT job_step(:lease, :'id', 'undo', '2');
SELECT queue_release(:lease);

SELECT * FROM pg_temp.try('gave up') \gset
SELECT job_fail_step(:lease, :'id', 'call', 'Declined', 'not caught');
SELECT job_give_up(:lease, :'id', 'call');

SELECT * FROM pg_temp.try('waits for any') \gset
SELECT name FROM job_wait_for_any(:lease, :'id', ARRAY['yes', 'no, "Zoë"'], '36500 days') \gset
SELECT job_suspend(:lease, :'id', :'name');

SELECT * FROM pg_temp.try('has a winner') \gset
SELECT name FROM job_wait_for_any(:lease, :'id', ARRAY['yes', 'no, "Zoë"']) \gset
SELECT job_suspend(:lease, :'id', :'name');
SELECT job_send('tries', :'id', 'no, "Zoë"', '"first"');
BEGIN;
SET LOCAL qlog_jobs.traceparent = '00-0123456789abcdef0123456789abcdef-0123456789abcdef-01';
SELECT job_send('tries', :'id', 'yes', '"second"');
COMMIT;

SELECT * FROM pg_temp.try('none came') \gset
SELECT job_wait_for_any(:lease, :'id', ARRAY['yes', 'no, "Zoë"'], '0 s');
SELECT queue_release(:lease);

SELECT * FROM pg_temp.try('kept') \gset
SELECT job_fail_step(:lease, :'id', 'call', 'Timeout', 'only once', 2, '0');
SELECT job_step(:lease, :'id', 'call', '{"b": 1.50,  "a": "Grüße"}');
SELECT job_sleep(:lease, :'id', 'is over', until => '2000-01-01+00');
SELECT job_send('tries', :'id', 'yes', '[1]');
SELECT job_wait_for_any(:lease, :'id', ARRAY['yes', 'no']);
BEGIN; SELECT job_ack(:lease, :'id', '"with its steps"', '36500 days'); SELECT job_keep_steps(:lease, :'id'); COMMIT;

-- A removal is listed for a day after upkeep has noticed it. This lets upkeep see only that job, and in the year 2100.
SELECT * FROM pg_temp.try('removed') \gset
SELECT job_step(:lease, :'id', 'charged', '1');
SELECT queue_delete('tries', ARRAY[:'id'::uuid]);
BEGIN;
SET LOCAL search_path = _qlog_jobs;
SELECT follow_job(message_id, consumer_group, queue_id) FROM steps WHERE message_id = :'id';
UPDATE steps SET recorded_at = '2100-01-01+00' WHERE kind = 'removal';
COMMIT;

-- A message that has failed, and was then put off.
SELECT pg_temp.make('year of failed snoozes'), queue_push('year of failed snoozes', '"failed, then put off"');
SELECT queue_nack(lease_id, reason => 'once') FROM queue_pop('year of failed snoozes');
SELECT queue_release(lease_id, delay => '365 days') FROM queue_pop('year of failed snoozes');

-- A batch that is being halved: 32 messages have failed, and then the first 16.
SELECT pg_temp.make('halves', '{"retry_in_halves": true}');
SELECT count(*) FROM queue_push_batch('halves', ARRAY(SELECT generate_series(1, 32)::text));
SELECT queue_nack(min(lease_id)) FROM queue_pop('halves', 32);
SELECT queue_nack(min(lease_id)) FROM queue_pop('halves', 32);

-- Each cause of a removal has another count. One of the purged messages is restored.
SELECT pg_temp.make('removals', '{"dedup_until": "done"}');
SELECT count(*) FROM queue_push_batch('removals', ARRAY['1', '2', '3', '4', '5', '6'], array_fill('purged'::text, ARRAY[6]));
CREATE TEMP TABLE purged AS SELECT m FROM queue_export('removals') m WHERE m.payload::text = '2';
SELECT queue_purge('removals', 'purged');
SELECT queue_restore('removals', m, 'fixture.ledger') FROM purged;
SELECT count(*) FROM queue_push_batch('removals', ARRAY['1', '2', '3', '4', '5'], array_fill('deleted'::text, ARRAY[5]));
DELETE FROM qlog_messages WHERE queue = 'removals' AND partition = 'deleted';
SELECT count(*) FROM queue_push_batch('removals', ARRAY['1', '2', '3', '4'], deliver_at => '2100-01-01+00');
SELECT queue_cancel_delayed('removals');
SELECT format($$SELECT queue_push('removals', '%s', 'replaced', 'same', on_duplicate => 'replace')$$, g) FROM generate_series(1, 4) g \gexec
SELECT count(*) FROM queue_push_batch('removals', ARRAY['1', '2'], ARRAY['expired', 'expired'], ttl => interval '10 ms');
SELECT pg_sleep(0.1);
SELECT FROM queue_pop('removals', 2, partition => 'expired');

-- Retention runs only while the first database is filled.
SELECT current_setting('qlog.retention_naptime') = '100ms' AS retains \gset
\if :retains
SELECT pg_temp.make('retained', '{"retention": "1 s"}'), queue_push('retained', '"too old"');
DO $$ BEGIN
  FOR i IN 1..600 LOOP
    EXIT WHEN by_retention > 0 FROM qlog_stat_removals WHERE queue = 'retained';
    PERFORM pg_sleep(0.05);
  END LOOP;
END $$;
SELECT queue_set('retained', 'retention', '36500 days');
\endif

-- Handlers: with every option, of a named group and another owner, for a batch, of a renamed queue, dropped, and one for the server.
CREATE TABLE fixture.handled (queue text, who text DEFAULT current_user, payload text, schedule text);
GRANT USAGE ON SCHEMA fixture TO runner; GRANT INSERT ON fixture.handled TO runner;
CREATE FUNCTION fixture."Handle öne"(body jsonb) RETURNS jsonb LANGUAGE sql
AS $$ INSERT INTO fixture.handled (queue, payload) VALUES ('handled', body) RETURNING jsonb_build_object('did', body) $$;
CREATE FUNCTION fixture.handle_many(batch qlog_message[]) RETURNS void LANGUAGE sql
AS $$ INSERT INTO fixture.handled (queue, payload, schedule) SELECT 'served', payload, headers->>'schedule' FROM unnest(batch) $$;
SELECT pg_temp.make('handled'), queue_subscribe('handled', 'audit'), queue_subscribe('handled', 'dropped'), queue_grant('handled', 'runner', 'push, pop');
SELECT handler_set('handled', 'fixture."Handle öne"', workers => 0, batch => 7, timeout => '90 s', outcomes => '36500 days');
SELECT handler_set('handled', 'fixture.handle_many', 'dropped', workers => 0);
SELECT handler_drop('handled', 'dropped');
CREATE FUNCTION public.audit(body text) RETURNS void LANGUAGE sql AS $$ INSERT INTO fixture.handled (queue, payload) VALUES ('handled', body) $$;
SET ROLE runner;
SELECT handler_set('handled', 'public.audit', 'audit', workers => 0);
RESET ROLE;
SELECT queue_push('handled', '"before"');
CALL handler_run('handled');
SELECT queue_push('handled', '"after"');
SELECT pg_temp.make('served, old name');
SELECT handler_set('served, old name', 'fixture.handle_many', workers => 2, batch => 50);

-- Schedules: paused, far away, with every option, binary, of another owner, run by hand, dropped, and one that is always due.
SELECT pg_temp.make('ticks'), queue_grant('ticks', 'runner', 'push');
SELECT schedule_set('ticks', 'paused', '30 2 L * *', '{"b": 1.50,  "a": "Grüße"}', 'Europe/Berlin', '2 h', 'çé 三', '{"h":  1}', true, true);
SELECT schedule_set('ticks', 'Far "Äway"', '36500 days', '\x00ff'::bytea, '+05:30');
SELECT schedule_set('ticks', 'dropped', '@daily');
SELECT schedule_drop('ticks', 'dropped'), schedule_run('ticks', 'paused');
SET ROLE runner;
SELECT schedule_set('ticks', 'of the runner', '0 0 29 FEB *');
RESET ROLE;
SELECT schedule_set('served, old name', 'each second', '1 s', '"tick"');
SELECT queue_rename('served, old name', 'served');

-- The users' own objects on what is new.
CREATE VIEW fixture.tries AS SELECT j.queue, j.name AS job, h.* FROM fixture.tried j, job_history(j.queue, j.id) h;
CREATE VIEW fixture.work AS SELECT queue, function FROM qlog_handlers UNION ALL SELECT queue, name FROM qlog_schedules;
CREATE FUNCTION fixture.answer(id uuid, body jsonb) RETURNS text LANGUAGE sql RETURN job_send('year of tries', id, 'yes', body);
