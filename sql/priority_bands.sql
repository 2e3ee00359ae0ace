-- The messages without a partition are one partition for every call, although each priority is kept apart.
\pset format unaligned
CREATE FUNCTION put(queue text, name text, priority int, partition text DEFAULT NULL, delay interval DEFAULT NULL) RETURNS int LANGUAGE sql AS $$
	SELECT 1 FROM queue_push(queue, to_json(name), partition, headers => json_build_object('qlog_priority', priority), delay => delay) $$;
CREATE FUNCTION fill(queue text) RETURNS int LANGUAGE sql AS $$
	SELECT put(queue, 'low', -1) + put(queue, 'plain', 0) + put(queue, 'high', 1) + put(queue, 'keyed', 0, 'k') $$;
CREATE FUNCTION drain(queue text, partition text DEFAULT NULL) RETURNS text LANGUAGE sql AS $$
	SELECT coalesce(string_agg((SELECT payload #>> '{}' FROM queue_pop(queue, partition => partition, auto_ack => n > 0)), ' '), '-') FROM generate_series(1, 9) n $$;

-- Listing, peeking, exporting and popping.
SELECT fill('banded'), put('banded', 'later', 7, delay => '1 h'), put('banded', 'keyed later', 7, 'k', '1 h');
SELECT payload, priority, state FROM qlog_messages WHERE queue = 'banded' AND partition = '' ORDER BY priority;
SELECT count(*) FROM qlog_messages WHERE queue = 'banded' AND partition IN ('', 'k', 'none');
SELECT payload FROM qlog_messages WHERE queue = 'banded' AND partition = '' AND state = 'ready' ORDER BY pushed_at DESC, priority DESC LIMIT 2;
SELECT payload FROM qlog_messages WHERE queue = 'banded' AND partition = '' AND state = 'ready' ORDER BY message_id LIMIT 2;
UPDATE qlog_messages SET priority = 5 WHERE queue = 'banded';
SELECT string_agg(payload::text, ' ' ORDER BY payload::text) FROM queue_peek('banded', '');
SELECT count(*) FROM queue_peek('banded', '', batch => 2);
SELECT count(*) FROM queue_export('banded', partition => '');
SELECT queue_cancel_delayed('banded', '');
SELECT drain('banded', '');
SELECT drain('banded');

-- A purge takes what was there at its call.
SELECT fill('banded');
BEGIN;
SELECT queue_purge('banded', ''), put('banded', 'own', 1), put('banded', 'new band', 2);
COMMIT;
SELECT drain('banded');

-- Seeks. Positions repeat, so only 0 is one.
SELECT queue_create('sought', '{"consumed_retention": "1 day"}'), put('sought', 'old', 1);
SELECT clock_timestamp() AS since FROM pg_sleep(0.002) \gset
SELECT fill('sought') FROM pg_sleep(0.002);
SELECT queue_seek('sought', '', '', to_end => true);
SELECT drain('sought');
SELECT queue_seek('sought', '', '', to_time => :'since');
SELECT drain('sought');
SELECT queue_seek('sought', '', '', 0);
SELECT drain('sought');
SELECT queue_seek('sought', '', '', 1);
SELECT queue_seek('sought', '', to_position => 1);
SELECT * FROM queue_peek('sought', '', 1);
SELECT (SELECT count(*) FROM queue_peek('sought', '', 0)) AS from_0, (SELECT count(*) FROM queue_peek('sought', '', from_time => :'since')) AS from_time,
	(SELECT count(*) FROM queue_peek('sought', 'k', 1)) AS keyed;

-- A seek back sees the dead letter of a message with a priority.
SELECT clock_timestamp() AS since FROM pg_sleep(0.002) \gset
SELECT put('sought', 'dies', -5) FROM pg_sleep(0.002);
SELECT queue_reject(lease_id) FROM queue_pop('sought');
SELECT queue_seek('sought', '', '', to_time => :'since');

-- Order is refused for good once the priorities are apart, also in a new queue. With keys alone they never are.
SELECT queue_set('banded', 'ordered', 'true');
BEGIN;
SELECT queue_create('new'), fill('new');
SELECT queue_seek('new', '', '', to_end => true);
SAVEPOINT before;
SELECT queue_set('new', 'ordered', 'true');
ROLLBACK TO before;
COMMIT;
SELECT drain('new');
SELECT put('keyed', 'urgent', 1, 'k');
BEGIN;
SELECT queue_set('keyed', 'ordered', 'true'), put('keyed', 'first', 0), put('keyed', 'second', 2);
COMMIT;
SELECT 'SELECT payload FROM queue_pop(''keyed'', auto_ack => true)' FROM generate_series(1, 3) \gexec

-- Two running jobs with the same position have their own progress.
CREATE EXTENSION qlog_jobs;
SELECT put('reported', 'a', 0), put('reported', 'b', 1);
SELECT lease_id AS lease_b, message_id AS b FROM queue_pop('reported') \gset
SELECT lease_id AS lease_a, message_id AS a FROM queue_pop('reported') \gset
SELECT job_report('reported', :'a', '"of a"'), job_report('reported', :'b', '"of b"');
SELECT queue_ack(:lease_a);
SELECT progress FROM job_progress;
SELECT queue_release(:lease_b), (SELECT count(*) FROM queue_pop('reported'));
SELECT progress FROM job_progress;
DROP EXTENSION qlog_jobs;

SELECT count(queue_drop(queue)) FROM unnest('{banded, sought, new, keyed, reported}'::text[]) queue;
DROP FUNCTION fill, put, drain;
