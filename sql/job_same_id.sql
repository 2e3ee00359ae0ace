-- qlog_jobs: a job's steps belong to its queue, and reach another only with a redrive or with an entitled import.
\pset format unaligned
\pset tuples_only on
\set VERBOSITY sqlstate
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
CREATE ROLE regress_billing;
CREATE ROLE regress_web;
CREATE ROLE regress_worker;
SELECT format('GRANT CREATE ON DATABASE %I TO regress_billing, regress_web', current_database()) AS grant \gset
:grant;
CREATE TABLE exported OF qlog_export_row;
GRANT ALL ON exported TO PUBLIC;
CREATE FUNCTION forge(queue text, id uuid, payload json DEFAULT '0') RETURNS boolean
RETURN queue_import(queue, json_populate_record(NULL::qlog_export_row, json_build_object('message_id', id, 'payload', payload)), NULL);
CREATE FUNCTION replay(lease bigint, id uuid) RETURNS text RETURN (SELECT string_agg(name, ' ') FROM job_records(lease, id));
SET ROLE regress_billing;
SELECT queue_create('payments', '{"lease": "1 h"}'), queue_grant('payments', 'regress_web', 'push');
SELECT queue_create('later', '{"lease": "1 h"}'), queue_grant('later', 'regress_worker', 'pop');
SET ROLE regress_web;
SELECT queue_create('scratch', '{"lease": "1 h", "retry_limit": 10}'), queue_grant('scratch', 'public', 'pop');
CALL retry_at_once('scratch');

-- The producer imports the id of a job that has steps. Its copy is held, and neither reads nor adds any.
SELECT queue_push('payments', '1') AS id \gset
SET ROLE regress_billing;
SELECT lease_id AS lease FROM queue_pop('payments') \gset
SELECT job_step(:lease, :'id', 'load', '"secret"');
SET ROLE regress_web;
SELECT forge('scratch', :'id', '1');
SELECT lease_id AS own FROM queue_pop('scratch') \gset
SELECT replay(:own, :'id');
SELECT job_step(:own, :'id', 'charge');
SELECT job_wait_for(:own, :'id', 'paid');
SELECT job_send('scratch', :'id', 'paid');

-- Nor does a superuser who works on that queue bring the steps there, or delete them.
RESET ROLE;
SELECT replay(:own, :'id');
SELECT count(*), (job_status('scratch', :'id')).steps FROM job_history('scratch', :'id');
SELECT queue_reject(:own);
SELECT job_restart('scratch', :'id');
SELECT count(queue_restore('scratch', e, NULL)) FROM queue_export('scratch') AS e;
SELECT replay(lease_id, message_id) FROM queue_pop('scratch');
SELECT replay(:lease, :'id');

-- Nor does upkeep, once the producer has deleted the real job.
SET ROLE regress_web;
SELECT count(*) FROM queue_delete('payments', ARRAY[:'id'::uuid]);
CALL job_upkeep();
SELECT replay(lease_id, message_id) FROM queue_pop('scratch');
SELECT job_ack(lease_id, message_id) FROM queue_pop('scratch');
CALL job_upkeep();
RESET ROLE;
SELECT queue, last_step FROM job_removals;
DELETE FROM qlog_messages;

-- The producer goes first. The real job takes none of its steps, although the worker may pop both queues.
SET ROLE regress_web;
SELECT queue_push('payments', '2') AS id \gset
SELECT forge('scratch', :'id', '2');
SELECT lease_id AS own FROM queue_pop('scratch') \gset
SELECT job_step(:own, :'id', 'charge');
SET ROLE regress_billing;
SELECT lease_id AS lease FROM queue_pop('payments') \gset
SELECT replay(:lease, :'id');
SELECT count(*) FROM job_history('payments', :'id');

-- A redrive does not put those steps onto the real job either.
SET ROLE regress_web;
SELECT queue_reject(:own);
SELECT queue_redrive('scratch', to_queue => 'payments');

-- The real job begins once the other has ended.
SELECT job_restart('scratch', :'id');
SET ROLE regress_billing;
SELECT replay(:lease, :'id') IS NULL, job_step(:lease, :'id', 'load');

-- A role that may only push cannot redrive another payload under the id of a job.
SET ROLE regress_web;
SELECT queue_purge('scratch'), forge('scratch', :'id', '"other"');
SELECT queue_reject(lease_id) FROM queue_pop('scratch');
SELECT queue_redrive('scratch', to_queue => 'payments');

-- The answer is the same for the job's own payload, so it confirms no guess.
SELECT queue_create('guess'), forge('guess', :'id', '2');
SELECT queue_reject(lease_id) FROM queue_pop('guess');
SELECT queue_redrive('guess', to_queue => 'payments');

-- With pop on the target, the role may add a second copy.
SET ROLE regress_billing;
SELECT queue_grant('payments', 'regress_web', 'pop');
SET ROLE regress_web;
BEGIN;
SELECT queue_redrive('guess', to_queue => 'payments');
ROLLBACK;
SELECT queue_drop('guess');
SET ROLE regress_billing;
SELECT queue_revoke('payments', 'regress_web', 'pop');
SET ROLE regress_web;

-- Nor may it use the id after it has deleted that job, whose steps are still there.
SELECT count(*) FROM queue_delete('payments', ARRAY[:'id'::uuid]);
SELECT queue_redrive('scratch', to_queue => 'payments');
SELECT queue_purge_dead('scratch');
SET ROLE regress_billing;
SELECT forge('payments', :'id', '2');
SELECT lease_id AS lease FROM queue_pop('payments') \gset
SET ROLE regress_web;

-- It can redrive a long job of its own, at any isolation level, and the steps follow.
SELECT queue_push('scratch', '3') AS own_id \gset
SELECT job_step(lease_id, message_id, 'own'), queue_reject(lease_id) FROM queue_pop('scratch');
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT queue_redrive('scratch', to_queue => 'payments');
COMMIT;
SELECT queue_revoke('scratch', 'public', 'pop');
SET ROLE regress_billing;
SELECT replay(lease_id, message_id), job_ack(lease_id, message_id) FROM queue_pop('payments');

-- But not once more under that id, which has an outcome now.
SET ROLE regress_web;
SELECT forge('scratch', :'own_id');
SELECT queue_reject(lease_id) FROM queue_pop('scratch');
SELECT queue_redrive('scratch', to_queue => 'payments');

-- A job that has come from a queue may go back to it.
SET ROLE regress_billing;
SELECT queue_create('origin'), queue_grant('origin', 'regress_web', 'push'), queue_push('origin', '4') IS NOT NULL;
SELECT job_step(lease_id, message_id, 'there'), queue_reject(lease_id) FROM queue_pop('origin');
RESET ROLE;
SELECT queue_purge_dead('scratch'), queue_redrive('origin', to_queue => 'scratch');
SET ROLE regress_web;
SELECT queue_reject(lease_id) FROM queue_pop('scratch');
SELECT queue_redrive('scratch', to_queue => 'origin');
SET ROLE regress_billing;
SELECT replay(lease_id, message_id) FROM queue_pop('origin');

-- A role with pop imports the job into another queue. The original keeps its steps until the copy runs.
SELECT queue_release(:lease);
INSERT INTO exported SELECT * FROM queue_export('payments');
SELECT queue_import('later', e, NULL) FROM exported AS e;
CALL job_upkeep();
SELECT (job_status('payments', :'id')).last_step, (job_status('later', :'id')).last_step;
SET ROLE regress_worker;
SELECT lease_id AS lease FROM queue_pop('later') \gset
SELECT replay(:lease, :'id');
SELECT queue_release(:lease);
SET ROLE regress_billing;
SELECT replay(lease_id, message_id) FROM queue_pop('payments');
SELECT queue_purge('payments');
SELECT queue_name FROM job_long_jobs() WHERE message_id = :'id';

-- The same holds for COPY. Upkeep moves the steps once the original is gone.
RESET ROLE;
CREATE FOREIGN TABLE payments_copy (message_id uuid, payload json) SERVER queue_copy OPTIONS (queue 'payments');
GRANT ALL ON payments_copy TO regress_billing;
SET ROLE regress_billing;
INSERT INTO payments_copy VALUES (:'id', '2');
SELECT queue_purge('later');
CALL job_upkeep();
SELECT queue_name, last_step_name FROM job_long_jobs() WHERE message_id = :'id';

-- After a drop, the steps pass only with the job's own message, and to a queue of other roles only if their owner imports it.
SELECT queue_drop('payments');
SET ROLE regress_web;
SELECT queue_create('payments'), forge('payments', :'id', '2');
SELECT replay(lease_id, message_id) FROM queue_pop('payments');
SET ROLE regress_billing;
SELECT queue_create('guessed'), forge('guessed', :'id', '"guess"');
SELECT replay(lease_id, message_id) FROM queue_pop('guessed');
SELECT queue_create('shared'), queue_grant('shared', 'regress_web', 'manage'), queue_grant('shared', 'regress_web', 'push');
SET ROLE regress_web;
SELECT forge('shared', :'id', '2');
SET ROLE regress_billing;
SELECT replay(lease_id, message_id) FROM queue_pop('shared');
SELECT queue_create('rebuilt');
SELECT queue_import('rebuilt', e, NULL) FROM exported AS e;
SELECT replay(lease_id, message_id) FROM queue_pop('rebuilt');

-- A permit does not outlast the importer's privilege, neither while the job goes on nor for what it has done since.
SELECT queue_create('lent'), queue_grant('lent', 'regress_web', 'pop'), queue_push('lent', '6') AS id \gset
SELECT lease_id AS lease FROM queue_pop('lent') \gset
SELECT job_step(:lease, :'id', 'before');
SET ROLE regress_web;
SELECT queue_create('borrowed'), forge('borrowed', :'id', '6');
SET ROLE regress_billing;
SELECT queue_revoke('lent', 'regress_web', 'pop');
SET ROLE regress_web;
SELECT lease_id AS own FROM queue_pop('borrowed') \gset
SELECT replay(:own, :'id');
SET ROLE regress_billing;
SELECT job_step(:lease, :'id', 'after'), queue_ack(:lease);
SET ROLE regress_web;
SELECT replay(:own, :'id');

-- The ack of one job does not let its worker delete the steps of another.
SET ROLE regress_billing;
SELECT queue_push('lent', '7') AS dead, queue_push('lent', '8') AS done \gset
SELECT job_step(lease_id, message_id, 'kept'), queue_reject(lease_id) FROM queue_pop('lent');
SELECT queue_ack(lease_id), job_forget_steps(lease_id, :'dead') FROM queue_pop('lent');
SELECT name FROM job_history('lent', :'dead');

-- A queue of the same roles needs no permit, so a job keeps the steps that it has done after its import.
SELECT queue_create('first'), queue_create('second'), queue_push('first', '5') IS NOT NULL;
SELECT queue_import('second', e, NULL) FROM queue_export('first') AS e;
SELECT job_step(lease_id, message_id, 'late') FROM queue_pop('first');
SELECT queue_drop('first');
CALL job_upkeep();
SELECT last_step_name FROM job_long_jobs('second');

RESET ROLE;
DROP FOREIGN TABLE payments_copy;
DROP FUNCTION forge, replay;
DROP TABLE exported;
DROP EXTENSION qlog_jobs;
DROP OWNED BY regress_billing, regress_web, regress_worker;
DROP ROLE regress_billing, regress_web, regress_worker;
