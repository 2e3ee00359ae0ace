-- The digest changes with the committed state of its queue, and with nothing else.
SELECT queue_create('digest', '{"consumed_retention": "1 h"}'), queue_create('digest other');
CREATE TEMP TABLE seen (digest text PRIMARY KEY);
CREATE FUNCTION is_new() RETURNS boolean LANGUAGE sql AS $$
	WITH added AS (INSERT INTO seen SELECT digest FROM qlog_state_digest('digest') ON CONFLICT DO NOTHING RETURNING 1)
	SELECT EXISTS (TABLE added) $$;
SELECT seq > 0 AS seq, digest ~ '^[0-9a-f]{16}$' AS digest, undecided, is_new() FROM qlog_state_digest('digest');
SELECT count(queue_push('digest', '1')) FROM generate_series(1, 1000);
SELECT is_new();
SELECT count(*) FROM queue_pop('digest', batch => 1000);
SELECT is_new();
SELECT queue_push('digest other', '1') IS NOT NULL AS pushed;
SELECT is_new();
BEGIN;
SELECT queue_pause('digest', 'both'), is_new();
COMMIT;
SELECT is_new();
SELECT queue_resume('digest');
SELECT is_new();

SELECT outcome(s) FROM unnest(ARRAY[$$SELECT qlog_state_digest(NULL)$$,
	$$SELECT queue_create('digest new'), qlog_state_digest('digest new')$$]) AS s;
SELECT has_function_privilege('pg_monitor', 'qlog_state_digest(text)', 'EXECUTE');
SELECT queue_drop('digest'), queue_drop('digest other');
DROP FUNCTION is_new;
