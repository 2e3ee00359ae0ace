-- Single dead letters are redriven, purged, or sent to another queue.
SELECT queue_create('letters'), queue_create('letters 2');
CREATE TEMP VIEW counts AS
SELECT queue, pushed, ready, (SELECT string_agg(payload::text, ' ') FROM qlog_dead_letters WHERE queue = q.queue) AS dead
FROM qlog_stat_queues q WHERE queue IN ('letters', 'letters 2') ORDER BY queue;
SELECT array_agg(queue_push('letters', i::text, 'p', headers => '{"h": 1}')) AS ids FROM generate_series(1, 6) i \gset
SELECT sum(queue_reject(lease_id)) FROM queue_pop('letters', 6);

-- Unknown ids are ignored, and a letter is taken once. A redriven letter does not count as pushed again; a push beside it does.
SELECT queue_redrive('letters', message_ids => '{}'), queue_purge_dead('letters', message_ids => ARRAY[gen_random_uuid()]);
BEGIN;
SELECT queue_redrive('letters', message_ids => (:'ids'::uuid[])[2:2] || (:'ids'::uuid[])[2:2]);
SELECT queue_purge_dead('letters', message_ids => (:'ids'::uuid[])[2:3]);
SELECT count(queue_push('letters', '7', 'p'));
COMMIT;
TABLE counts;

-- In another queue a letter keeps its id, its headers and the name of its partition.
BEGIN;
SELECT queue_redrive('letters', to_queue => 'letters 2');
ROLLBACK;
SELECT queue_redrive('letters', batch => 1, message_ids => (:'ids'::uuid[])[5:6], to_queue => 'letters 2');
TABLE counts;
SELECT message_id = (:'ids'::uuid[])[5] AS same_id, partition, attempt, payload, headers FROM queue_pop('letters 2', 9, auto_ack => true);

-- Refusals change nothing.
SELECT queue_purge_dead('letters', message_ids => '{NULL}');
SELECT queue_redrive('letters', to_queue => 'no such queue');
SELECT queue_pause('letters 2', 'both');
SELECT queue_redrive('letters', to_queue => 'letters 2');
SELECT queue_resume('letters 2'), queue_set('letters 2', 'max_bytes', '10');
\set VERBOSITY sqlstate
DO $$ BEGIN PERFORM queue_redrive('letters', to_queue => 'letters 2'); END $$;
\set VERBOSITY terse
SELECT queue_reset('letters 2', 'max_bytes');
CREATE ROLE regress_qlog_manager;
SELECT queue_grant('letters', 'regress_qlog_manager', 'manage');
SET ROLE regress_qlog_manager;
SELECT queue_redrive('letters', to_queue => 'letters 2');
RESET ROLE;
SELECT queue_grant('letters', 'regress_qlog_manager', 'pop');
SET ROLE regress_qlog_manager;
SELECT queue_redrive('letters', to_queue => 'letters 2');
-- Naming the letters' own queue is a plain redrive.
SELECT queue_redrive('letters', batch => 1, to_queue => 'letters');
RESET ROLE;
TABLE counts;

-- The count is also right if the copies need several log entries.
SELECT count(queue_push('letters 2', '0', (i % 2)::text)) FROM generate_series(1, 1200) i;
SELECT sum(queue_reject(lease_id)) FROM (SELECT DISTINCT lease_id FROM queue_pop('letters 2', 1200)) l;
BEGIN;
SELECT count(queue_push('letters 2', '0', (i % 2)::text)) FROM generate_series(1, 1100) i;
SELECT queue_redrive('letters 2');
COMMIT;
TABLE counts;
SELECT queue_drop('letters'), queue_drop('letters 2');
DROP ROLE regress_qlog_manager;
