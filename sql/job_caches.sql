-- qlog_jobs in the stage "caches": a single call takes minutes there, so only job_keep_steps runs without caches.
\pset format unaligned
\pset tuples_only on
SET debug_discard_caches = 0;
CREATE EXTENSION qlog_jobs;
SELECT queue_push('kept steps', '1') AS id \gset
SELECT lease_id AS l FROM queue_pop('kept steps', lease => '1 h') \gset
SELECT job_step(:l, :'id', 'first', '7');

-- The outcome keeps the step, with the names of its columns.
BEGIN;
SELECT job_ack(:l, :'id', '"fine"');
RESET debug_discard_caches;
SELECT job_keep_steps(:l, :'id');
SET debug_discard_caches = 0;
COMMIT;
SELECT kind, name, result FROM job_history('kept steps', :'id');

SELECT queue_drop('kept steps');
DROP EXTENSION qlog_jobs;
