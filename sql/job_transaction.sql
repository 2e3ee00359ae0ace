-- SET LOCAL qlog.job_transaction: the settings and the role of a job end with its transaction. "\;" joins statements into one message.
\pset format unaligned
\pset tuples_only on
\set VERBOSITY terse
SET client_min_messages = error;
SET debug_discard_caches = 0; -- Without caches, this would take very long.
CREATE EXTENSION qlog_jobs;
RESET debug_discard_caches;
CREATE ROLE regress_worker;
CREATE ROLE regress_tenant;
SELECT queue_create('marked', '{"lease": "1 h"}'), queue_grant('marked', 'regress_worker', 'pop');
SELECT count(*) FROM queue_push_batch('marked', array_fill('1'::text, ARRAY[20]));
CREATE TABLE marked (what text);
GRANT ALL ON marked TO PUBLIC;
CREATE FUNCTION sets_unseen() RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE 'SET app.tenant = ''function'''; END $$;
CREATE FUNCTION note_settings() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO marked VALUES (current_user || ' sees ' || current_setting('app.tenant'));
	RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON marked INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.what = 'deferred') EXECUTE FUNCTION note_settings();
PREPARE session AS SELECT current_user = 'regress_worker', session_user = 'regress_tenant', current_setting('app.tenant'), current_setting('work_mem'),
	current_setting('qlog.require_ack'), current_setting('qlog.job_transaction');

-- What a pooler has set stays, and all that the job sets goes.
SET app.tenant = 'pooler';
SET work_mem = '5MB';
SET ROLE regress_worker;
SELECT lease_id FROM queue_pop('marked') \gset
BEGIN;
SET LOCAL qlog.job_transaction = on;
SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;
SET work_mem = '6MB';
SAVEPOINT open;
SELECT sets_unseen();
SET ROLE regress_tenant;
EXECUTE session;
INSERT INTO marked VALUES ('deferred');
SELECT queue_ack(:lease_id);
COMMIT;
EXECUTE session;
TABLE marked;

-- The mark survives RESET ALL and the rollback of a savepoint.
BEGIN;
SET LOCAL qlog.job_transaction = on;
SAVEPOINT undone;
ROLLBACK TO undone;
RESET ALL;
SET SESSION AUTHORIZATION regress_tenant;
EXECUTE session;
COMMIT;
EXECUTE session;

-- The job's own COMMIT or ROLLBACK ends neither the guard nor the care for its settings, within that message.
BEGIN \; SET LOCAL qlog.job_transaction = on;
COMMIT \; SET app.tenant = 'after a commit' \; COMMIT \; SELECT set_config('work_mem', '7MB', false);
EXECUTE session;
BEGIN \; SET LOCAL qlog.job_transaction = on;
ROLLBACK \; INSERT INTO marked VALUES ('no: after a rollback');
BEGIN \; SET LOCAL qlog.job_transaction = on \; SELECT 1 / 0;
ROLLBACK \; SET app.tenant = 'after an error';
EXECUTE session;
BEGIN \; SET LOCAL qlog.job_transaction = on;
COMMIT AND CHAIN;
SELECT sets_unseen();
COMMIT;
EXECUTE session;

-- A job may begin in the message that ends another.
BEGIN \; SET LOCAL qlog.job_transaction = on \; SET work_mem = '8MB';
COMMIT \; BEGIN \; SET LOCAL qlog.job_transaction = keep_settings;
EXECUTE session;
SET work_mem = '9MB';
COMMIT;
EXECUTE session;
BEGIN \; SET LOCAL qlog.job_transaction = unguarded \; SET work_mem = '10MB' \; INSERT INTO marked VALUES ('unguarded') \; COMMIT;
EXECUTE session;

-- A job is acknowledged, with its outcome and its steps, whichever role it has taken, and although it is read-only.
RESET ROLE;
SET debug_discard_caches = 0; -- Without caches, this would take very long.
SET ROLE regress_worker;
SELECT lease_id, message_id AS id FROM queue_pop('marked') \gset
BEGIN \; SET LOCAL qlog.job_transaction = on \; SET ROLE regress_tenant \; SET TRANSACTION READ ONLY;
SELECT job_step(:lease_id, :'id', 'step', '1');
COMMIT;
SELECT name, result FROM job_steps('marked', :'id');
BEGIN \; SET LOCAL qlog.job_transaction = on \; SET ROLE regress_tenant \; SET TRANSACTION READ ONLY;
SELECT job_ack(:lease_id, :'id', '2', strict => true), job_forget_steps(:lease_id, :'id');
COMMIT;
SELECT state, result FROM job_status('marked', :'id');

-- A job may answer its message itself. Only outside a job does the strict ack then fail.
SELECT lease_id, message_id AS id FROM queue_pop('marked') \gset
BEGIN \; SELECT queue_ack(:lease_id);
\set VERBOSITY sqlstate
SELECT queue_ack(:lease_id, ARRAY[:'id']::uuid[], strict => true);
\set VERBOSITY terse
ROLLBACK;
BEGIN \; SET LOCAL qlog.job_transaction = on \; SELECT queue_ack(:lease_id);
SELECT queue_ack(:lease_id, ARRAY[:'id']::uuid[], strict => true), job_ack(:lease_id, :'id', '3', strict => true);
COMMIT;
SELECT count(*) FROM job_status('marked', :'id') WHERE result IS NOT NULL;

-- Nobody gains a privilege: not for other calls, not in a function that runs as its owner, and not by the mark alone.
SELECT lease_id FROM queue_pop('marked') \gset
BEGIN \; SET LOCAL qlog.job_transaction = on \; SET ROLE regress_tenant \; SELECT count(*) FROM queue_pop('marked');
ROLLBACK;
RESET ROLE;
RESET debug_discard_caches;
CREATE FUNCTION acks_as_tenant(lease bigint) RETURNS bigint SECURITY DEFINER RETURN queue_ack(lease);
ALTER FUNCTION acks_as_tenant OWNER TO regress_tenant;
BEGIN \; SET LOCAL qlog.job_transaction = on \; SELECT acks_as_tenant(:lease_id);
ROLLBACK;
SET ROLE regress_tenant;
BEGIN \; SET LOCAL qlog.job_transaction = on \; SELECT queue_ack(:lease_id);
ROLLBACK;
RESET ROLE;
BEGIN READ ONLY \; SET LOCAL qlog.job_transaction = on \; SELECT queue_ack(:lease_id);
ROLLBACK;

-- With unlock, a rollback releases the advisory locks that the transaction has taken for its session. Earlier ones stay.
PREPARE locks AS SELECT string_agg(objid || ' ' || mode, ', ' ORDER BY objid, mode) AS locks FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid();
CREATE PROCEDURE take(key int) LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_lock(key); END';
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; CALL take(9) \; ROLLBACK;
BEGIN \; SET LOCAL qlog.job_transaction = on \; CALL take(1) \; ROLLBACK;
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; SAVEPOINT early \; CALL take(2) \; ROLLBACK TO early \; COMMIT;
BEGIN \; SET LOCAL qlog.job_transaction = 'keep_settings, unlock' \; CALL take(3) \; CALL take(3) \; SHOW qlog.job_transaction;
SELECT FROM pg_advisory_lock_shared(1), pg_advisory_lock(3, 4), pg_advisory_xact_lock(5);
SELECT 1 / 0;
ROLLBACK;
EXECUTE locks;

-- So does a COMMIT that fails, and a ROLLBACK that the next job follows in the same message.
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; CALL take(3) \; CREATE TABLE never () \; COMMIT;
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; CALL take(4) \; ROLLBACK \;
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; CALL take(5) \; COMMIT;
EXECUTE locks;

-- qlog.job_locks settles the locks of any number of transactions.
SET qlog.job_locks = keep;
CALL take(6);
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; CALL take(7) \; COMMIT;
SET qlog.job_locks = release;
SET qlog.job_locks = release;
EXECUTE locks;
SET qlog.job_locks = on;
SELECT set_config('qlog.job_locks', 'release', false);
BEGIN \; SET LOCAL qlog.job_transaction = 'on, lock';
ROLLBACK;
SELECT FROM pg_advisory_unlock_all();

-- qlog.session_digest changes with what outlasts a transaction, also with a custom setting or the role.
SELECT current_setting('qlog.session_digest') AS digest \gset
PREPARE is_same AS SELECT current_setting('qlog.session_digest') = :'digest' AS is_same;
BEGIN \; SET LOCAL app.owner = 'ann' \; SELECT FROM set_config('work_mem', '777', true) \; COMMIT;
BEGIN \; SET LOCAL qlog.job_transaction = unguarded \; SET app.owner = 'ann' \; COMMIT;
SET qlog.require_ack = off;
BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE \; EXECUTE is_same \; COMMIT;
SET app.owner = 'ann';
EXECUTE is_same;
SELECT current_setting('qlog.session_digest') AS of_ann \gset
SET app.owner = 'bob';
SELECT current_setting('qlog.session_digest') = :'of_ann' AS is_same;
SET app.owner = '';
SET ROLE pg_monitor;
EXECUTE is_same;
RESET ROLE;
EXECUTE is_same;
SET qlog.session_digest = '1';
RESET qlog.require_ack;
DEALLOCATE is_same;

-- The locks may lie in any partition of the lock table.
SELECT count(pg_advisory_lock(key)) FROM generate_series(101, 200) AS key;
BEGIN \; SET LOCAL qlog.job_transaction = 'on, unlock' \; SELECT count(pg_advisory_lock(key)) FROM generate_series(151, 300) AS key \; ROLLBACK;
SELECT count(*), min(objid), max(objid) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid();
SELECT FROM pg_advisory_unlock_all();
DROP PROCEDURE take;

-- qlog knows the functions for a session's locks by a range of OIDs. Each function in the catalog that takes such a
-- lock is the only one that a job calls. The lock is held during the job, and gone after its rollback.
CREATE VIEW lock_functions AS
	SELECT oid, proname, pronargs FROM pg_proc WHERE proname ~ '^pg_.*advisory' AND proname !~ '_xact_';
SELECT 'BEGIN; SET LOCAL qlog.job_transaction = ''on, unlock''',
	format('SELECT FROM %s(%s)', proname, CASE pronargs WHEN 1 THEN '1' ELSE '1, 2' END),
	'EXECUTE locks', 'ROLLBACK', 'EXECUTE locks'
FROM lock_functions WHERE proname !~ 'unlock' ORDER BY proname, pronargs \gexec

-- The range also has the functions that unlock, and no others. This lists each function that is on the wrong side.
SELECT oid::regprocedure FROM pg_proc
WHERE (oid IN (SELECT oid FROM lock_functions))
	<> (oid BETWEEN 'pg_advisory_lock(bigint)'::regprocedure AND 'pg_advisory_unlock_all()'::regprocedure);
DROP VIEW lock_functions;

-- Other ways of setting the mark are refused.
SET qlog.job_transaction = on;
SELECT set_config('qlog.job_transaction', 'on', true);
ALTER ROLE regress_worker SET qlog.job_transaction = on;
DO $$ BEGIN SET LOCAL qlog.job_transaction = on; END $$;
BEGIN \; SAVEPOINT early \; SET LOCAL qlog.job_transaction = on;
ROLLBACK;
BEGIN \; SET LOCAL qlog.job_transaction = on \; SET LOCAL qlog.job_transaction = off;
ROLLBACK;
BEGIN \; SET LOCAL qlog.job_transaction = on \; SET LOCAL qlog.job_transaction = unguarded;
ROLLBACK;
BEGIN \; SET LOCAL qlog.job_transaction = on \; PREPARE TRANSACTION 'job';
EXECUTE session;
TABLE marked;

DROP TABLE marked;
DROP FUNCTION sets_unseen, note_settings, acks_as_tenant;
SELECT queue_drop('marked');
SET debug_discard_caches = 0; -- Without caches, this would take very long.
DROP EXTENSION qlog_jobs;
DROP ROLE regress_worker, regress_tenant;
