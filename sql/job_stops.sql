-- qlog_jobs: a flow stops at a failure or a deadline, its follow-up learns why, and a held flow is counted.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
SELECT queue_create('parts', '{"lease": "1 h", "retry_limit": 0}'), queue_create('sums');

PREPARE work(int) AS SELECT sum(job_ack(lease_id, message_id, payload::text)) FROM queue_pop('parts', $1);
PREPARE flow(uuid) AS SELECT state, stopped_by, members, done, failed,
	(SELECT string_agg(replace(headers::text, $1::text, 'FLOW'), ' ') FROM qlog_messages WHERE queue = 'sums' AND strpos(headers::text, $1::text) > 0)
	FROM job_flows WHERE flow_id = $1;
PREPARE members(uuid) AS SELECT state, error, count(*) FROM flow_members($1) GROUP BY 1, 2 ORDER BY 1;
PREPARE held AS SELECT queue, cause, flows, since <= now() FROM job_held_flows ORDER BY 1, 2;
\set look 'CALL job_upkeep(); EXECUTE flow(:''f'');'

-- A follow-up has its headers as they were given. It cannot be misled about its flow.
SELECT flow_set(flow_open('sums'), headers => '{"n": 1.0e2, "zero": "\u0000"}') AS f \gset
:look
SELECT queue_purge('sums');
SELECT flow_set(flow_open('sums'), headers => '{"qlog_after_flow": "another"}') AS f \gset
CALL job_upkeep();
SELECT headers->>'qlog_after_flow' = :'f' FROM queue_pop('sums', auto_ack => true);
SELECT flow_set(flow_open('sums'), headers => '[]');
\set VERBOSITY sqlstate
SELECT flow_set(flow_open('sums'), headers => json_build_object('long', repeat('x', 20000000)));
SELECT flow_set(:'f', now());
SELECT flow_set(NULL, now());
\set VERBOSITY default

-- Without a failure, and before its deadline, a flow finishes as any other.
SELECT f, flow_push(f, 'parts', '1') FROM flow_set(flow_open('sums', on_failure => 'stop'), now() + '1 h') AS f \gset
CALL flow_wait(:'f', '20 ms');
EXECUTE work(1);
:look
CALL flow_wait(:'f') \gset
SELECT :'state', :'follow_up_id' = message_id FROM queue_pop('sums', auto_ack => true);
CALL flow_wait(gen_random_uuid());

-- The first failure stops it, also behind members that still run. These cannot commit, and the dead letter stays.
SELECT f, count(*) FROM flow_open('sums', on_failure => 'stop') AS f, flow_push_batch(f, 'parts', array_fill('1'::text, '{400}')) GROUP BY f \gset
EXECUTE work(1);
SELECT lease_id AS running, min(message_id::text) AS id FROM queue_pop('parts', 50) GROUP BY 1 \gset
SELECT queue_reject(lease_id, reason => 'no paper') FROM queue_pop('parts');
:look
EXECUTE members(:'f');
SELECT job_ack(:running, :'id');
SELECT state, count(*) FROM qlog_messages WHERE queue = 'parts' GROUP BY 1;
SELECT flow_continue(:'f'), flow_cancel(:'f'), queue_purge_dead('parts');

-- So does a lost member.
SELECT f, flow_push(f, 'parts', '1'), flow_push(f, 'parts', '2') AS id FROM flow_open('sums', on_failure => 'stop') AS f \gset
SELECT queue_cancel('parts', :'id');
:look
EXECUTE members(:'f');

-- A deadline ends a flow that waits, and one that is held. It leaves a job that only stands in for a member.
SELECT queue_push('parts', '"foreign"', dedup_id => 'taken', delay => '1 h') \gset
BEGIN;
SELECT flow_set(flow_open('sums'), now() + '1 s', '{"a": 1}') AS f \gset
SELECT count(*) FROM flow_push_batch(:'f', 'parts', '{1,2,3,4}', dedup_ids => '{NULL,NULL,own,taken}', on_duplicate => 'ignore');
COMMIT;
EXECUTE work(1);
SELECT queue_reject(lease_id, reason => 'no ink') FROM queue_pop('parts');
SELECT pg_sleep_until(deadline) FROM job_flows WHERE flow_id = :'f';
:look
EXECUTE members(:'f');
SELECT state, payload FROM qlog_messages WHERE queue = 'parts' ORDER BY 1;
DELETE FROM qlog_messages;

-- A flow whose members were all done does not count as late.
SELECT f, flow_push(f, 'parts', '1') FROM flow_set(flow_open('sums'), '-infinity') AS f \gset
EXECUTE work(1);
:look

-- A stopped flow takes no member while its follow-up is refused.
SELECT f, flow_push(f, 'parts', '1') FROM flow_set(flow_open('sums'), now()) AS f \gset
SELECT queue_pause('sums', 'both');
:look
EXECUTE held;
\set VERBOSITY sqlstate
SELECT flow_push(:'f', 'parts', '2');
\set VERBOSITY default
SELECT queue_resume('sums');
:look
EXECUTE held;

-- A flow counts as held until the last of its failures is mended. One that may continue does not.
SELECT f, flow_push(f, 'parts', '1') AS one, flow_push(f, 'parts', '2'), flow_push(f, 'parts', '3', delay => '1 h') FROM flow_open('sums') AS f \gset
SELECT flow_push(f, 'parts', '4') <> flow_push(f, 'parts', '5', delay => '1 h') FROM flow_open('sums', on_failure => 'continue') AS f;
CALL job_upkeep();
EXECUTE held;
SELECT DISTINCT queue_reject(lease_id) FROM (SELECT DISTINCT lease_id FROM queue_pop('parts', 3)) AS popped;
CALL job_upkeep();
EXECUTE held;
SELECT queue_redrive('parts', message_ids => ARRAY[:'one'::uuid]);
EXECUTE work(1);
CALL job_upkeep();
EXECUTE held;
SELECT queue_redrive('parts');
CALL job_upkeep();
EXECUTE held;

-- A dead member that is redriven while the follow-up is refused is waited for again.
DELETE FROM qlog_messages;
SELECT count(flow_cancel(flow_id)) FROM job_flows WHERE state = 'open';
SELECT f, flow_push(f, 'parts', '1') FROM flow_open('sums', on_failure => 'continue') AS f \gset
SELECT queue_reject(lease_id), queue_pause('sums', 'both') FROM queue_pop('parts');
:look
EXECUTE held;
SELECT queue_redrive('parts'), queue_resume('sums');
:look
EXECUTE held;
EXECUTE work(1);
:look

-- A transaction may cancel a flow to which it has added a member.
SELECT f, flow_push(f, 'parts', '1') FROM flow_open('sums') AS f \gset
SELECT flow_push(:'f', 'parts', '2') IS NOT NULL, flow_cancel(:'f');
:look

-- A large cancel deletes members in every state, and no other job.
SELECT f, count(*) FROM flow_open('sums') AS f, flow_push_batch(f, 'parts', array_fill('1'::text, '{200}')) GROUP BY f \gset
SELECT flow_push(:'f', 'parts', '2', delay => '1 h'), queue_push('parts', '"other"') \gset
SELECT queue_reject(lease_id) FROM queue_pop('parts');
SELECT count(*) FROM queue_pop('parts', 5);
SELECT flow_cancel(:'f');
SELECT payload FROM qlog_messages WHERE queue = 'parts';

DROP EXTENSION qlog_jobs;
SELECT queue_drop('parts'), queue_drop('sums');
