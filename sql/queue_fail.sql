-- queue_fail answers a lease by the SQLSTATE of its job's error.
\pset format unaligned
\pset tuples_only on
SET qlog.max_pop_wait = '1 min';
CREATE VIEW failed AS SELECT payload::text, state, attempt, last_error FROM qlog_messages WHERE queue = 'fail' ORDER BY 1;
CREATE PROCEDURE anew(options jsonb, messages int DEFAULT 1, key text DEFAULT NULL) LANGUAGE plpgsql AS $$
BEGIN
	PERFORM queue_drop('fail', true);
	COMMIT;
	PERFORM queue_create('fail', '{"lease": "1 h", "retry_delay": "1 h"}' || options);
	PERFORM queue_push('fail', to_json(n), key) FROM generate_series(1, messages) AS n;
END $$;
SET client_min_messages = warning;

-- Each row of the rule. With no attempt to lose, a charged message is dead at once.
CREATE TABLE cases (n serial, code text, reason text);
INSERT INTO cases (code, reason) VALUES
	('22012', 'division by zero'), ('57014', 'statement timeout'), ('55000', 'not a lock'), ('QL003', 'no ack'), ('00000', 'no error'),
	('53400', 'temporary file size exceeds temp_file_limit (1kB)'), ('23505', NULL), (NULL, 'not from the database'), ('', 'empty'), (NULL, NULL),
	('QL005', 'unknown customer'), ('QL005', NULL),
	('40001', 'serialization'), ('40P01', 'deadlock'), ('55P03', 'lock'), ('53100', 'disk full'), ('53200', 'no memory'), ('QL002', 'repeated ack'),
	('53400', 'queue is full'), ('53400', NULL), ('QL001', 'lease lost'), ('QL004', 'held');
SELECT count(queue_create('fail ' || retry_limit || ' ' || n, jsonb_build_object('retry_limit', retry_limit, 'retry_delay', '1 h')))
FROM cases, generate_series(0, 1) AS retry_limit;
CREATE VIEW case_queues AS SELECT 'fail ' || retry_limit || ' ' || n AS queue, retry_limit, cases.* FROM cases, generate_series(0, 1) AS retry_limit;
SELECT count(queue_push(queue, '1')) FROM case_queues;
SELECT now() AS began \gset
SELECT sum(queue_fail(lease_id, NULL, code, reason)) FROM case_queues, queue_pop(queue);
SELECT code, array_agg(concat_ws(' ', state, attempt) ORDER BY retry_limit), last_error
FROM case_queues JOIN qlog_messages USING (queue) WHERE code IS DISTINCT FROM 'QL004' GROUP BY n, code, last_error ORDER BY n, last_error COLLATE "C";

-- A held job is delayed until its time has come.
SELECT state = 'delayed' OR clock_timestamp() > :'began'::timestamptz + '5 s', attempt, last_error FROM case_queues JOIN qlog_messages USING (queue) WHERE code = 'QL004';
SELECT count(queue_drop(queue)) FROM case_queues;

-- An ordinary failure waits for retry_delay, a conflict for 10 ms and then twice as long, and a held job for 5 s.
CREATE FUNCTION waits(code text, delay interval) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
	lease bigint := (SELECT lease_id FROM queue_pop('fail', wait => '1 min'));
	before timestamptz := clock_timestamp();
BEGIN
	PERFORM queue_fail(lease, sqlstate => code);
	RETURN (SELECT coalesce(nullif(visible_at, pushed_at) - delay BETWEEN before - interval '1 ms' AND clock_timestamp(), clock_timestamp() > before + delay)
		FROM qlog_messages WHERE queue = 'fail');
END $$;
CALL anew('{}');
SELECT waits('40001', '10 ms');
SELECT waits('53400', '20 ms');
SELECT waits('55P03', '40 ms');
SELECT waits('22012', '1 h');
CALL anew('{}');
SELECT waits('QL004', '5 s');

-- A wait is a retry: a cancel of delayed messages leaves it, and a purge removes it.
CALL anew('{}');
SELECT queue_fail(lease_id, NULL, '53400', 'full') FROM queue_pop('fail');
SELECT queue_push('fail', '2', delay => '1 h') IS NOT NULL;
SELECT queue_cancel_delayed('fail', '');
TABLE failed;
SELECT queue_purge('fail');
TABLE failed;

-- A release with a delay postpones the message, whatever it has met before.
CALL anew('{}');
SELECT queue_fail(lease_id, NULL, '40001', 'conflict') FROM queue_pop('fail');
SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('fail', wait => '1 min');
TABLE failed;
SELECT queue_purge('fail');
SELECT queue_cancel_delayed('fail', '');

-- Only a reject is undone by a rollback.
CALL anew('{}', 3);
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('fail', 3) GROUP BY 1 \gset
BEGIN;
SELECT queue_fail(:lease_id, (:'ids'::uuid[])[1:1], '22012'), queue_fail(:lease_id, (:'ids'::uuid[])[2:2], '40001'),
	queue_fail(:lease_id, (:'ids'::uuid[])[3:3], 'QL005');
ROLLBACK;
TABLE failed;

-- A malformed SQLSTATE answers nothing. Neither does a lease that is gone, or an id that it does not hold.
SELECT outcome(format('SELECT queue_fail(%s, sqlstate => ''ECONNRESET'')', :lease_id));
SELECT code, left(outcome(format('SELECT queue_fail(%s, sqlstate => %L)', :lease_id, code)), 5) FROM unnest(ARRAY['4000', '400010', '40p01', '40 01', '400é']) AS code;
SELECT code, queue_fail(:lease_id, (:'ids'::uuid[])[1:2], code), queue_fail(0, NULL, code), queue_fail(42, NULL, code)
FROM unnest(ARRAY[NULL, '40001', 'QL004', 'QL005']) AS code;

-- The rule counts only the messages that the lease still holds.
SELECT queue_fail(:lease_id, :'ids', 'QL005', 'the last one');
TABLE failed;

-- After an error of several messages, each comes alone and has lost nothing.
CALL anew('{"retry_limit": 0}', 3);
SELECT queue_fail(min(lease_id), NULL, '22012', 'one of them') FROM queue_pop('fail', 3);
TABLE failed;
SELECT count(*), queue_fail(min(lease_id), NULL, '22012', 'this one') FROM queue_pop('fail', 3, wait => '1 min');
SELECT count(*), max(attempt), queue_ack(min(lease_id)) FROM queue_pop('fail', 3, wait => '1 min');
CALL anew('{"retry_limit": 0}', 2);
SELECT queue_fail(min(lease_id), NULL, 'QL005', 'one of them') FROM queue_pop('fail', 2);
TABLE failed;
SELECT count(*), max(attempt) FROM queue_pop('fail', 2, wait => '1 min');

-- With retry_in_halves, the batch shrinks until the bad message is alone.
CALL anew('{"retry_limit": 0, "retry_in_halves": true}', 4);
SELECT count(*), queue_fail(min(lease_id), NULL, 'QL005', 'of four') FROM queue_pop('fail', 4);
SELECT count(*), queue_fail(min(lease_id), NULL, '22012', 'of two') FROM queue_pop('fail', 4);
SELECT count(*), queue_ack(min(lease_id)) FROM queue_pop('fail', 4);
SELECT count(*), queue_fail(min(lease_id), NULL, '22012', 'alone') FROM queue_pop('fail', 4);
TABLE failed;

-- The later messages of a key go back too, and stay behind the one that waits.
CALL anew('{}', 3, 'key');
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('fail', 3) GROUP BY 1 \gset
SELECT queue_fail(:lease_id, (:'ids'::uuid[])[1:1], '55P03', 'locked');
SELECT payload, attempt, last_error FROM failed;
SELECT payload, attempt FROM queue_pop('fail', 3, wait => '1 min');

-- A REVOKE of queue_nack closes every answer, and one of queue_reject closes QL005.
CALL anew('{}', 2);
CREATE ROLE regress_fail;
SELECT lease_id FROM queue_pop('fail') \gset
SET ROLE regress_fail;
SELECT left(outcome(format('SELECT queue_fail(%s)', :lease_id)), 40);
RESET ROLE;
SELECT queue_grant('fail', 'regress_fail', 'pop');
BEGIN;
REVOKE EXECUTE ON FUNCTION queue_nack(bigint, uuid[], qlog_interval, text) FROM PUBLIC;
SET LOCAL ROLE regress_fail;
SELECT code, outcome(format('SELECT queue_fail(%s, sqlstate => %L)', :lease_id, code)) FROM unnest(ARRAY['22012', '40001', 'QL005']) AS code;
ROLLBACK;
BEGIN;
REVOKE EXECUTE ON FUNCTION queue_reject FROM PUBLIC;
SET LOCAL ROLE regress_fail;
SELECT outcome(format('SELECT queue_fail(%s, sqlstate => ''QL005'')', :lease_id));
SELECT queue_fail(:lease_id, sqlstate => '22012');
ROLLBACK;

SELECT queue_drop('fail');
DROP ROLE regress_fail;
DROP VIEW failed, case_queues;
DROP TABLE cases;
DROP ROUTINE anew, waits;
