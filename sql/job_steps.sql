-- qlog_jobs: the steps, sleeps and events of a long job, as a worker in any language uses them.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
SELECT queue_create('long', '{"lease": "1 h", "retry_limit": 1, "retry_delay": "0"}');
CREATE TABLE work (step text);

PREPARE status(uuid) AS SELECT state, attempt, steps, last_step, waits_for, wait_kind, round(extract(epoch FROM waits_until - now()) / 3600)
	FROM job_status('long', $1);
PREPARE resume(bigint, uuid) AS SELECT kind, name, state, result FROM job_resume($1, $2);
PREPARE records AS SELECT count(*) FROM _qlog_jobs.steps;
\set pop 'SELECT lease_id AS l, message_id AS id, attempt FROM queue_pop(''long'', wait => ''5 s'')'

-- A step commits with its rows, satisfies the guard, and leaves the job in its lease.
SELECT queue_push('long', '"first"') \gset
:pop \gset
EXECUTE resume(:l, :'id');
SET qlog.require_ack = on;
BEGIN;
INSERT INTO work VALUES ('one');
SELECT job_step(:l, :'id', 'one', '{"n": 1.0e2}');
COMMIT;
BEGIN;
SELECT queue_push('other', '"from a step"') IS NOT NULL, job_step(:l, :'id', 'it''s two');
COMMIT;
EXECUTE status(:'id');

-- What a savepoint has rolled back does not count.
BEGIN;
INSERT INTO work VALUES ('stray');
SAVEPOINT s;
SELECT job_step(:l, :'id', 'three');
ROLLBACK TO s;
COMMIT;
RESET qlog.require_ack;

-- A step is done once.
BEGIN;
INSERT INTO work VALUES ('one');
SELECT job_step(:l, :'id', 'one');
COMMIT;

-- A step cannot commit after its lease, whether that ends before the call or after it.
BEGIN;
INSERT INTO work VALUES ('late');
SELECT job_step(:l, :'id', 'late');
SELECT queue_nack(:l);
COMMIT;
\set VERBOSITY sqlstate
SELECT job_step(:l, :'id', 'late');
SELECT job_sleep(:l, :'id', 'late', '1 s');
SELECT job_wait_for(:l, :'id', 'late');
SELECT job_resume(:l, :'id');
\set VERBOSITY default
SELECT job_suspend(:l, :'id', 'late');
TABLE work;

-- The retry finds the results as they were given. A sleep costs no attempt, and its end is stored once.
:pop \gset
EXECUTE resume(:l, :'id');
SELECT job_sleep(:l, :'id', 'nap', '100 ms');
SELECT job_suspend(:l, :'id', 'nap');
:pop \gset
SELECT :attempt, job_sleep(:l, :'id', 'nap', '1 day'), job_sleep(:l, :'id', 'past', until => now() - '1 s'::interval);

-- A new sleep is over only if it was so at the call, however long that call takes.
BEGIN;
SELECT job_sleep(:l, :'id', 'blink', '1 microsecond'), job_sleep(:l, :'id', 'none', '0');
SELECT job_sleep(:l, :'id', 'blink', '1 microsecond');
ROLLBACK;

-- An event wakes a job that waits for it, at COMMIT. The first of a name wins.
SELECT * FROM job_wait_for(:l, :'id', 'approved', '3 days');
SELECT job_suspend(:l, :'id', 'approved');
EXECUTE status(:'id');
SELECT job_send('long', :'id', 'early'), (SELECT count(*) FROM queue_pop('long'));
BEGIN;
SELECT job_send('long', :'id', 'approved', '"rolled back"');
ROLLBACK;
SELECT count(*) FROM queue_pop('long');
SELECT job_send('long', :'id', 'approved', '{"by": "support"}');
SELECT job_send('long', :'id', 'approved', '"again"');
:pop \gset
SELECT :attempt, * FROM job_wait_for(:l, :'id', 'approved', '3 days');
SELECT * FROM job_wait_for(:l, :'id', 'early', '0');

-- A job cannot fall asleep before its wait has committed.
SELECT job_wait_for(:l, :'id', 'hasty'), job_suspend(:l, :'id', 'hasty');

-- An event that comes while the job is going to sleep is not missed.
SELECT state FROM job_wait_for(:l, :'id', 'racing');
SELECT job_send('long', :'id', 'racing');
SELECT job_suspend(:l, :'id', 'racing');
:pop \gset

-- A timeout is the result for good, from the deadline on.
SELECT state FROM job_wait_for(:l, :'id', 'slow', '1 s');
SELECT pg_sleep(1);
SELECT job_send('long', :'id', 'slow');
SELECT state FROM job_wait_for(:l, :'id', 'slow', '1 day');
SELECT job_send('long', :'id', 'slow');

-- An event cannot pass for a step, nor end a sleep.
SELECT job_sleep(:l, :'id', 'cool', '5 h'), job_send('long', :'id', 'cool'), job_send('long', :'id', 'four');
SELECT job_suspend(:l, :'id', 'cool');
EXECUTE status(:'id');
SELECT kind, name, state, result FROM job_steps('long', :'id');

-- A dead job keeps its records and takes events. A redrive resumes it, also in another queue.
SELECT count(*) FROM queue_reschedule('long', ARRAY[:'id'::uuid], now());
SELECT queue_reject(lease_id) FROM queue_pop('long');
SELECT job_send('long', :'id', 'meanwhile');
CALL job_upkeep();
EXECUTE status(:'id');
SELECT queue_create('second'), queue_redrive('long', to_queue => 'second');
CALL job_upkeep();
SELECT lease_id AS l FROM queue_pop('second') \gset
SELECT count(*) FROM job_resume(:l, :'id');

-- A restart does not.
SELECT job_restart('second', :'id');
SELECT queue_reject(:l);
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT job_restart('second', :'id');
ROLLBACK;
SELECT job_restart('second', :'id');
SELECT lease_id AS l FROM queue_pop('second') \gset
SELECT count(*) FROM job_resume(:l, :'id');

-- The records go with the ack, and only with it. A step may share that transaction.
SELECT job_step(:l, :'id', 'one');
SELECT job_forget_steps(:l, :'id');
SELECT job_step(:l, :'id', 'two'), job_forget_steps(:l, :'id');
BEGIN;
SELECT job_step(:l, :'id', 'two');
SELECT job_ack(:l, :'id');
SELECT job_forget_steps(:l, :'id');
COMMIT;
EXECUTE records;
SELECT job_send('second', :'id', 'x'), job_send('long', :'id', 'x'), job_send('long', gen_random_uuid(), 'x');

-- An event may come with the push, and does not hurry a delayed job.
BEGIN;
SELECT queue_push('long', '"later"', delay => '1 day') AS id \gset
SELECT job_send('long', :'id', 'ready');
COMMIT;
CALL job_upkeep();
EXECUTE status(:'id');
EXECUTE records;

-- Upkeep deletes what any other end leaves: a delete, a plain ack, a purge, a time to live, a drop.
SELECT count(*) FROM queue_delete('long', ARRAY[:'id'::uuid]);
SELECT count(*) FROM queue_push_batch('long', array_fill('1'::text, '{300}')) AS id, job_send('long', id, 'e');
SELECT count(job_send('second', queue_push('second', '1'), 'e')), count(job_send('other', queue_push('other', '1', ttl => '20 ms'), 'e'));
CALL job_upkeep();
SELECT count(*) FROM _qlog_jobs.steps JOIN job_queues USING (queue_id) WHERE queue = 'long' AND message_id <> :'id';
SELECT count(*) FROM queue_pop('long', 100, auto_ack => true);
SELECT queue_purge('long'), queue_drop('second'), pg_sleep(0.03);
CALL job_upkeep();
CALL job_upkeep();
EXECUTE records;

-- Each consumer group has its own records, and an event wakes only the group that it names.
SELECT queue_subscribe('long', 'audit');
SELECT queue_push('long', '"for two"') \gset
:pop \gset
SELECT lease_id AS audit FROM queue_pop('long', consumer_group => 'audit') \gset
SELECT job_step(:l, :'id', 'one'), (job_wait_for(:l, :'id', 'go')).state, (job_wait_for(:audit, :'id', 'go')).state;
SELECT job_suspend(:l, :'id', 'go'), job_suspend(:audit, :'id', 'go');
SELECT job_send('long', :'id', 'go', consumer_group => 'audit');
SELECT consumer_group, visible_at < now() + '1 min' FROM qlog_messages WHERE queue = 'long' ORDER BY 1;
SELECT lease_id AS l FROM queue_pop('long', consumer_group => 'audit') \gset
EXECUTE resume(:l, :'id');

-- Bad input, and the limits.
SELECT job_step(NULL, :'id', 'x');
SELECT job_step(:l, NULL, 'x');
SELECT job_step(:l, :'id', NULL);
SELECT job_step(:l, :'id', '');
SELECT job_step(:l, :'id', repeat('é', 101));
SELECT job_step(:l, :'id', 'x', 'not JSON');
SELECT job_step(:l, :'id', 'x', to_json(repeat('x', 1048575))::text);
SELECT count(job_step(:l, :'id', n::text, to_json(repeat('x', 1048574))::text)) FROM generate_series(1, 65) AS n;
SELECT job_step(:l, :'id', 'many');
UPDATE _qlog_jobs.steps SET number = 99999 WHERE name = 'many';
SELECT job_step(:l, :'id', 'last');
SELECT job_step(:l, :'id', 'too many');
SELECT job_sleep(:l, :'id', 'x');
SELECT job_sleep(:l, :'id', 'x', until => 'infinity');
SELECT job_send('long', :'id', 'x', 'null');
SELECT job_send('long', NULL, 'x');
SELECT job_send(NULL, :'id', 'x');
SELECT job_send('missing', :'id', 'x');
SELECT job_send('long', :'id', 'go', to_json(repeat('x', 1048575)));
SELECT count(job_send('long', :'id', n::text)) FROM generate_series(1, 1000) AS n;
SET session_replication_role = replica;
SELECT job_send('long', :'id', 'go');
RESET session_replication_role;
BEGIN;
SELECT count(*) FROM job_resume(:l, :'id');
PREPARE TRANSACTION 'step';

-- A role that may push can send, and learns nothing else. Pop on another queue opens nothing.
CREATE ROLE regress_web;
CREATE ROLE regress_stranger;
SELECT queue_grant('long', 'regress_web', 'push'), queue_grant('other', 'regress_stranger', 'pop');
SET ROLE regress_web;
SELECT job_send('long', :'id', 'go');
\set VERBOSITY sqlstate
SELECT job_steps('long', :'id');
SELECT job_resume(:l, :'id');
SELECT job_restart('long', :'id');
SET ROLE regress_stranger;
SELECT job_send('long', :'id', 'x');
SELECT _qlog_jobs.store_event('long', :'id', 'x', NULL, NULL);
SELECT _qlog_jobs.store_failure(:l, 'x', '', '', 0, '0', '0');
SELECT _qlog_jobs.load_records(:l);
SET search_path = _qlog_jobs;
SELECT deliver_event(1, :'id', '', 'x', NULL);
RESET search_path;
SELECT count(*) FROM job_steps('other', :'id');
DELETE FROM _qlog_jobs.steps_to_delete RETURNING 1;
BEGIN;
SELECT lease_id AS other, queue_ack(lease_id) FROM queue_pop('other') \gset
SELECT job_forget_steps(:other, :'id');
COMMIT;
\set VERBOSITY default
RESET ROLE;
SELECT kind, name, state FROM job_steps('long', :'id');

SELECT queue_drop('long'), queue_drop('other');
DROP ROLE regress_web, regress_stranger;
DROP TABLE work;
DROP EXTENSION qlog_jobs;
