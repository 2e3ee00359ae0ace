-- A push makes the queue and the partition that it names, at once: they stay when it is rolled back.
BEGIN;
SELECT queue_push('auto', '1', 'lane') IS NOT NULL AS pushed;
ROLLBACK;
SELECT queue, partitions, options FROM qlog_queues WHERE queue = 'auto';
SELECT count(*) FROM queue_peek('auto');
SELECT queue_push('auto', '2', 'lane') IS NOT NULL AS pushed;
SELECT partition, "position", payload FROM queue_peek('auto');

SET qlog.auto_create = off;
SELECT outcome($$SELECT queue_push('auto off', '1')$$);
SELECT outcome($$SELECT queue_push_batch('auto off', ARRAY['1'])$$);
SELECT outcome($$SELECT queue_transaction('[{"op": "push", "queue": "auto off", "payload": 1}]')$$);
-- Partitions are not meant by the setting.
SELECT outcome($$SELECT queue_push('auto', '3', 'another')$$);
RESET qlog.auto_create;

-- queue_declare gives a push the options of a missing queue, and leaves an existing one alone.
BEGIN;
SELECT queue_push(queue_declare('auto declared', '{"rate_limit": 1}'), '1') IS NOT NULL AS pushed;
ROLLBACK;
SELECT queue_declare('auto declared', '{"rate_limit": 2}'), queue_declare('auto', '{"?": 1}'), queue_declare('auto off', NULL);
SELECT queue, options FROM qlog_queues WHERE queue IN ('auto', 'auto declared', 'auto off') ORDER BY 1;
BEGIN;
SELECT queue_drop('auto declared');
SELECT queue_push(queue_declare('auto declared', '{"rate_limit": 3}'), '1') IS NOT NULL AS pushed;
COMMIT;
SELECT options, (SELECT count(*) FROM queue_peek(queue)) FROM qlog_queues WHERE queue = 'auto declared';
SELECT left(outcome($$SELECT queue_declare('auto off', '{"?": 1}')$$), 5), left(outcome($$SELECT queue_declare(NULL, '{}')$$), 5);

-- It creates nothing that the push could not create.
SET qlog.auto_create = off;
SELECT outcome($$SELECT queue_push(queue_declare('auto off', '{}'), '1')$$);
RESET qlog.auto_create;
SET ROLE pg_monitor;
SELECT queue_declare('auto off', '{}');
RESET ROLE;

-- Everybody may call it, even where default privileges say otherwise. So it must be no way around a REVOKE of queue_create.
CREATE ROLE regress_qlog_declarer;
GRANT CREATE ON DATABASE :"DBNAME" TO regress_qlog_declarer;
BEGIN;
REVOKE EXECUTE ON FUNCTION queue_create(text, jsonb, boolean) FROM PUBLIC;
SET ROLE regress_qlog_declarer;
SELECT queue_declare('auto off', '{"rate_limit": 1}');
SELECT queue_push(queue_declare('auto revoked', '{"rate_limit": 1}'), '1') IS NOT NULL AS pushed;
ROLLBACK;
SET ROLE regress_qlog_declarer;
SELECT queue_declare('auto granted', '{"rate_limit": 1}');
RESET ROLE;
SELECT queue, options FROM qlog_queues WHERE queue IN ('auto off', 'auto revoked', 'auto granted') ORDER BY 1;
DROP OWNED BY regress_qlog_declarer;
DROP ROLE regress_qlog_declarer;

-- Only a push makes a queue.
SELECT outcome($$SELECT queue_pop('auto off')$$);
SELECT outcome($$SELECT queue_peek('auto off')$$);
SELECT outcome($$SELECT queue_drop('auto off')$$);
SELECT count(*) FROM qlog_queues WHERE queue = 'auto off';

-- In a transaction with table changes too.
CREATE TABLE auto_rows (i int);
BEGIN;
INSERT INTO auto_rows VALUES (1);
SELECT queue_push('auto joint', '1', 'lane') IS NOT NULL AS pushed;
ROLLBACK;
SELECT queue, partitions FROM qlog_queues WHERE queue = 'auto joint';
BEGIN;
INSERT INTO auto_rows VALUES (2);
SELECT queue_push('auto joint', '2', 'lane') IS NOT NULL AS pushed;
COMMIT;
SELECT i, payload, "position" FROM auto_rows, queue_peek('auto joint');
DROP TABLE auto_rows;
