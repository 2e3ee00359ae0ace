-- DELETE and UPDATE on qlog_messages take effect at COMMIT, for messages in any state.
SET client_min_messages = warning;
CREATE TEMP VIEW m AS
SELECT consumer_group AS g, string_agg(payload || ' ' || state || CASE WHEN visible_at = '2100-01-01' THEN '!' ELSE '' END, ', ' ORDER BY payload::text) AS rows
FROM qlog_messages WHERE queue = 'change' GROUP BY 1 ORDER BY 1;
CREATE PROCEDURE pg_temp.fill() LANGUAGE plpgsql AS $$
BEGIN
	PERFORM queue_push('change', i::text) FROM generate_series(1, 4) i;
	PERFORM queue_push('change', '5', delay => '1 h');
	COMMIT;
	PERFORM queue_reject(lease_id) FROM queue_pop('change');
	PERFORM queue_nack(lease_id) FROM queue_pop('change');
	PERFORM FROM queue_pop('change');
END $$;
SELECT queue_create('change', '{"retry_delay": "1 h", "lease": "1 h"}') \gset
CALL pg_temp.fill();
TABLE m;

-- Rollbacks and savepoints undo both.
BEGIN;
SELECT queue_push('change', '6') \gset
SAVEPOINT s;
WITH gone AS (DELETE FROM qlog_messages WHERE queue = 'change' RETURNING payload::text, state) SELECT * FROM gone ORDER BY 1;
TABLE m;
ROLLBACK TO s;
TABLE m;
UPDATE qlog_messages SET visible_at = '2100-01-01' WHERE queue = 'change';
TABLE m;
SELECT payload FROM qlog_messages WHERE queue = 'change' AND state = 'delayed' ORDER BY payload::text;
ROLLBACK;
TABLE m;

-- Committed, they leave what they showed.
BEGIN;
SELECT queue_push('change', '6') \gset
UPDATE qlog_messages SET visible_at = '2100-01-01' WHERE queue = 'change';
COMMIT;
TABLE m;
SELECT count(*) FROM queue_pop('change', 10);
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'change' AND payload::text = '2' RETURNING payload, visible_at = now() AS new_time;
SELECT payload, attempt FROM queue_pop('change', 10, wait => '1 min', auto_ack => true);
DELETE FROM qlog_messages WHERE queue = 'change';
CALL pg_temp.fill();
BEGIN;
SELECT queue_push('change', '6') \gset
DELETE FROM qlog_messages WHERE queue = 'change';
COMMIT;
TABLE m;
SELECT ready, leased, delayed, dead FROM depth WHERE queue = 'change';

-- A row stands for one group.
SELECT queue_subscribe('change', 'other', 'new') \gset
SELECT count(queue_push('change', i::text, 'k' || i % 2)) FROM generate_series(1, 6) i;
DELETE FROM qlog_messages WHERE queue = 'change' AND consumer_group = 'other' AND payload::text = '3';
DELETE FROM qlog_messages WHERE queue = 'change' AND payload::text = '4';
TABLE m;

-- A join may name a row twice, and a subquery does not see the deletes of its own statement.
CREATE TEMP TABLE jobs AS SELECT message_id FROM qlog_messages WHERE queue = 'change' AND payload::text = '6';
WITH gone AS (DELETE FROM qlog_messages m USING jobs WHERE queue = 'change' AND m.message_id = jobs.message_id RETURNING 1) SELECT count(*) FROM gone;
DELETE FROM qlog_messages m WHERE queue = 'change' AND consumer_group = ''
AND message_id = (SELECT message_id FROM qlog_messages WHERE queue = m.queue AND consumer_group = '' AND partition = m.partition ORDER BY position LIMIT 1);
TABLE m;

-- What is refused changes nothing.
SELECT outcome(s) FROM unnest(ARRAY[$$UPDATE qlog_messages SET payload = '[]' WHERE queue = 'change'$$,
	$$UPDATE qlog_messages SET visible_at = NULL WHERE queue = 'change'$$]) s;
BEGIN READ ONLY;
DELETE FROM qlog_messages WHERE queue = 'change';
ROLLBACK;
CREATE ROLE regress_qlog_editor;
SET ROLE regress_qlog_editor;
SELECT outcome($$DELETE FROM qlog_messages WHERE queue = 'change'$$);
RESET ROLE;
SELECT queue_grant('change', 'regress_qlog_editor', 'push') \gset
SET ROLE regress_qlog_editor;
SELECT left(outcome($$DELETE FROM qlog_messages WHERE queue = 'change'$$), 42);
RESET ROLE;
TABLE m;
SELECT queue_grant('change', 'regress_qlog_editor', 'pop') \gset
SET ROLE regress_qlog_editor;
DELETE FROM qlog_messages WHERE queue = 'change';
RESET ROLE;
TABLE m;

-- Positions beyond 65,535 reach the DELETE as they are.
SELECT queue_unsubscribe('change', 'other') \gset
SELECT count(*) FROM queue_push_batch('change', ARRAY(SELECT i::text FROM generate_series(1, 70000) i), array_fill('long'::text, '{70000}'));
DELETE FROM qlog_messages WHERE queue = 'change' AND position BETWEEN 65535 AND 65537 RETURNING position, payload;
SELECT count(*), count(*) FILTER (WHERE position BETWEEN 65535 AND 65537) FROM qlog_messages WHERE queue = 'change';
SELECT queue_drop('change');
DROP ROLE regress_qlog_editor;

-- A statement sees the dead letters that it deletes or reschedules itself, but not those of the statement before.
SELECT queue_create('change') \gset
SELECT count(queue_push('change', i::text)) FROM generate_series(1, 4) i;
SELECT sum(queue_reject(lease_id, ARRAY[message_id])) FROM queue_pop('change', 4);
BEGIN;
DELETE FROM qlog_messages WHERE queue = 'change' AND payload::text = '1';
WITH d AS (DELETE FROM qlog_messages WHERE queue = 'change' AND payload::text = '2' RETURNING 1)
SELECT 'deleted ' || count(*) FROM d UNION ALL SELECT rows FROM m;
WITH u AS (UPDATE qlog_messages SET visible_at = '2100-01-01' WHERE queue = 'change' AND payload::text = '3' RETURNING message_id)
SELECT payload, state FROM qlog_messages WHERE queue = 'change' AND message_id = ANY (ARRAY(TABLE u));
WITH d AS (DELETE FROM qlog_messages WHERE queue = 'change' AND payload::text = '4' RETURNING message_id)
SELECT payload FROM qlog_messages WHERE queue = 'change' AND message_id = ANY (ARRAY(TABLE d)) FOR UPDATE;
COMMIT;
TABLE m;
SELECT queue_drop('change');
