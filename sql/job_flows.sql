-- qlog_jobs: a follow-up is pushed once and never early, and a flow that waits says why.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE SCHEMA "Some jobs";
CREATE EXTENSION qlog_jobs SCHEMA "Some jobs";
CALL public.hold_upkeep();
SET search_path = public, "Some jobs";
SELECT queue_create('parts', '{"lease": "1 h", "retry_limit": 0}');

PREPARE work(int) AS SELECT sum(job_ack(lease_id, message_id, payload::text)) FROM queue_pop('parts', $1);
PREPARE flow(uuid) AS SELECT state, members, done, failed, regexp_replace(held_by, '[0-9a-f-]{36}', 'ID'),
	(SELECT count(*) || ' follow-ups' FROM qlog_messages WHERE queue = 'sums' AND headers->>'qlog_after_flow' = $1::text)
	FROM job_flows WHERE flow_id = $1;
\set look 'CALL job_upkeep(); EXECUTE flow(:''f'');'

-- A member adds a member. The follow-up waits for that too, and reads the results.
SELECT f, flow_push(f, 'parts', '1', headers => '{"n": 1.0e2 } ') FROM flow_open('sums', '"total"', partition => 'ann') AS f \gset
:look
BEGIN;
SELECT replace(headers::text, :'f', 'FLOW'), job_ack(lease_id, message_id, '1'), flow_push((headers->>'qlog_flow')::uuid, 'parts', '2') IS NOT NULL
FROM queue_pop('parts');
COMMIT;
:look
EXECUTE work(1);
EXECUTE flow(:'f');
:look
:look
SELECT m.payload, m.partition, sum(r.result::text::int) FROM (SELECT payload::text, partition, headers FROM queue_peek('sums')) AS m,
	flow_members((m.headers->>'qlog_after_flow')::uuid) AS r GROUP BY 1, 2;
SELECT flow_cancel(:'f'), flow_continue(:'f');

-- There is no nesting: a flow that a member opens is one of its own.
SELECT f, flow_push(f, 'parts', '1') FROM flow_open('sums') AS f \gset
SELECT job_ack(lease_id, message_id), flow_push(flow_open('sums'), 'parts', '2') IS NOT NULL FROM queue_pop('parts');
:look
EXECUTE work(1);

-- A flow without members finishes, and one that is rolled back never was. Neither takes a member, nor does a finished one.
\set VERBOSITY sqlstate
SELECT flow_push(:'f', 'parts', '1');
SELECT flow_open('sums') AS f \gset
SELECT flow_push(:'f', 'parts', '1');
:look
BEGIN;
SELECT f, flow_push(f, 'parts', '1') FROM flow_open('sums') AS f \gset
ROLLBACK;
:look
SELECT flow_push(:'f', 'parts', '1');
SELECT flow_open('sums', NULL);
SELECT flow_open('sums', partition => repeat('x', 256));
\set VERBOSITY default
SELECT flow_open('sums', on_failure => 'skip');
SELECT flow_push(flow_open('sums'), 'parts', '1', headers => '[]');
SELECT flow_push(flow_open('sums'), 'parts', '1', consumer_group => 'typo');

-- A flow waits for the groups that its own transaction sees.
BEGIN;
SELECT queue_create('new groups'), queue_subscribe('new groups', 'g');
SELECT f, flow_push(f, 'new groups', '1') AS m FROM flow_open('sums') AS f \gset
SELECT consumer_group FROM flow_members(:'f') ORDER BY 1;
SELECT queue_unsubscribe('new groups', '', force => true);
SELECT f, flow_push(f, 'new groups', '1') AS m FROM flow_open('sums') AS f \gset
SELECT consumer_group FROM flow_members(:'f') ORDER BY 1;
ROLLBACK;
BEGIN;
SELECT queue_subscribe('parts', 'g'), queue_unsubscribe('parts', '', force => true);
SELECT f, flow_push(f, 'parts', '1') AS m FROM flow_open('sums') AS f \gset
SELECT consumer_group FROM flow_members(:'f') ORDER BY 1;
ROLLBACK;
-- A dead member holds its flow until it is redriven.
SELECT f, flow_push(f, 'parts', '1') FROM flow_open('sums') AS f \gset
SELECT queue_reject(lease_id, reason => 'no paper') FROM queue_pop('parts');
:look
SELECT queue_redrive('parts');
EXECUTE work(1);
:look

-- A deleted one holds it until the flow may continue.
SELECT f, flow_push(f, 'parts', '1') AS id FROM flow_open('sums') AS f \gset
SELECT queue_cancel('parts', :'id');
:look
SELECT flow_continue(:'f');
:look

-- Members end without a worker: by their lease, their ttl and a purge. A delayed one still holds the flow.
BEGIN;
SELECT flow_open('sums', on_failure => 'continue') AS f \gset
SELECT flow_push(:'f', 'parts', '1') AS id, flow_push(:'f', 'parts', '2', ttl => '1 ms'), flow_push(:'f', 'parts', '3', delay => '1 h') \gset
COMMIT;
SELECT payload FROM queue_pop('parts', lease => '1 ms');
CALL job_wait('parts', :'id', '3 min');
SELECT count(*) FROM flow_push_batch(:'f', 'parts', array_fill('4'::text, '{30}'), array_fill('bob'::text, '{30}'));
:look
SELECT queue_purge('parts', 'bob');
:look
SELECT queue_cancel_delayed('parts');
:look
SELECT state, error, count(*) FROM flow_members(:'f') GROUP BY 1, 2 ORDER BY 1;
SELECT queue_purge_dead('parts');

-- A duplicate stands for the earlier job, finished or not. A replaced member is no failure.
SELECT queue_push('parts', '1', dedup_id => 'done'), queue_push('parts', '2', dedup_id => 'waits') \gset
EXECUTE work(1);
SELECT f, count(*) FROM flow_open('sums') AS f, flow_push_batch(f, 'parts', '{3,4,5,6}', dedup_ids => '{done,waits,new,new}', on_duplicate => 'ignore') GROUP BY f \gset
SELECT flow_push(:'f', 'parts', '7', dedup_id => 'new', on_duplicate => 'replace') \gset
:look
EXECUTE work(9);
:look
SELECT state, result FROM flow_members(:'f');

-- The flow waits for each consumer group, or for the one that is named.
SELECT queue_subscribe('parts', 'audit');
SELECT f, flow_push(f, 'parts', '1'), flow_push(f, 'parts', '2', consumer_group => '') FROM flow_open('sums') AS f \gset
EXECUTE work(2);
:look
SELECT job_ack(lease_id, message_id, '"seen"') FROM queue_pop('parts', consumer_group => 'audit');
:look
SELECT consumer_group, result FROM flow_members(:'f');
SELECT queue_unsubscribe('parts', 'audit', force => true);

-- A cancel takes a running member from its worker.
SELECT f, count(*) FROM flow_open('sums') AS f, flow_push_batch(f, 'parts', '{1,2,3}') GROUP BY f \gset
EXECUTE work(1);
SELECT lease_id, message_id FROM queue_pop('parts') \gset
SELECT flow_cancel(:'f');
SELECT job_ack(:lease_id, :'message_id');
:look
SELECT state FROM flow_members(:'f');

-- A follow-up that is refused comes later.
SELECT flow_open('sums') AS f \gset
SELECT queue_pause('sums', 'both');
:look
SELECT queue_resume('sums');
:look

-- A flow outlives the outcomes of its members, also that of a duplicate. It expires only after its follow-up.
SELECT queue_push('parts', '1', dedup_id => 'brief') \gset
SELECT job_ack(lease_id, message_id, '1', '1 s') FROM queue_pop('parts');
SELECT f, count(*) FROM flow_open('sums', keep => '1 s') AS f, flow_push_batch(f, 'parts', '{1,2,3}', dedup_ids => '{brief,NULL,NULL}', on_duplicate => 'ignore') GROUP BY f \gset
SELECT job_ack(lease_id, message_id, '2', '1 s') FROM queue_pop('parts');
SELECT pg_sleep(2);
:look
EXECUTE work(1);
:look
SELECT pg_sleep(1);
:look
SELECT result FROM flow_members(:'f');
SELECT queue_purge('sums') > 0, pg_sleep(1);
:look
SELECT count(*) FROM _qlog_jobs.members WHERE flow_id = :'f';

-- A rename loses no member. A drop holds the flow, even one that may continue.
SELECT f, flow_push(f, 'parts', '1') FROM flow_open('sums', on_failure => 'continue') AS f \gset
SELECT queue_rename('parts', 'pieces');
SELECT queue_create('parts');
:look
SELECT queue_drop('pieces');
:look
SELECT flow_cancel(:'f');

-- The follow-up goes to a renamed queue, and not to the successor of a dropped one.
SELECT flow_open('sums') AS f \gset
SELECT queue_rename('sums', 'totals');
CALL job_upkeep();
SELECT count(*) FROM queue_peek('totals');
SELECT flow_open('sums') AS f \gset
SELECT queue_drop('sums');
SELECT queue_create('sums');
:look

DROP EXTENSION qlog_jobs;
DROP SCHEMA "Some jobs";
SELECT queue_drop('parts'), queue_drop('sums'), queue_drop('totals');
