-- qlog_jobs: outcomes, status, progress and expiry.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
SET IntervalStyle = postgres;
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
SELECT queue_create('exports', '{"lease": "1 h", "retry_limit": 1}');

-- One job goes through every state. An id that never existed is unknown.
SELECT state FROM job_status('exports', gen_random_uuid());
BEGIN;
SELECT queue_push('exports', '1', 'ann', delay => '1 h') AS id \gset
SELECT state FROM job_status('exports', :'id');
COMMIT;
PREPARE status AS SELECT state, result, error, progress, attempt FROM job_status('exports', :'id');
EXECUTE status;
SELECT count(*) FROM queue_reschedule('exports', ARRAY[:'id'::uuid], now());
CALL queue_wait('exports');
EXECUTE status;
SELECT job_report('exports', :'id', '0');
SELECT lease_id FROM queue_pop('exports') \gset
SELECT job_report('exports', :'id', '10'), job_report('exports', :'id', '{"rows": 20}');
EXECUTE status;
CALL job_wait('exports', :'id', '20 ms');
SELECT queue_nack(:lease_id, reason => 'no disk');
EXECUTE status;
SELECT lease_id FROM queue_pop('exports') \gset
EXECUTE status;
SELECT queue_reject(:lease_id, reason => 'still no disk');
CALL job_wait('exports', :'id');
SELECT queue_redrive('exports');
SELECT lease_id FROM queue_pop('exports') \gset
BEGIN;
SELECT job_ack(:lease_id, :'id', '"rolled back"');
ROLLBACK;
SELECT job_ack(:lease_id, :'id', '{"file":  "a\u0000", "n": 9007199254740993}');
EXECUTE status;
CALL job_wait('exports', :'id');

-- A repeated ack stores nothing.
SELECT job_ack(:lease_id, :'id', '2');
\set VERBOSITY sqlstate
BEGIN;
SELECT job_ack_batch('exports', :lease_id, ARRAY[:'id'::uuid], '{2}');
COMMIT;
\set VERBOSITY default
SELECT queue, partition, attempt, started_at <= finished_at, expires_at - finished_at = '24 h', result FROM job_outcomes;

-- A result is stored whole, or the ack fails. With strict => false, its job is dead at once, and neither that nor a deleted job harms the others.
SELECT count(*) FROM queue_push_batch_json('exports', '[1, 2, 3, 4, 5]');
SELECT lease_id, array_agg(message_id) AS ids FROM queue_pop('exports', 5) GROUP BY 1 \gset
SELECT job_ack(:lease_id, (:'ids'::uuid[])[1], repeat('1', 1048577), strict => true);
SELECT job_ack(:lease_id, (:'ids'::uuid[])[1], 'NaN');
SELECT job_ack_batch('exports', :lease_id, :'ids', '{1}');
SELECT job_ack_batch('exports', :lease_id, :'ids', keep => '0');
SELECT job_ack_batch('exports', :lease_id, NULL);
SELECT count(*) FROM queue_delete('exports', (:'ids'::uuid[])[4:4]);
SELECT job_ack_batch('exports', :lease_id, :'ids', ARRAY[repeat('1', 1048576), repeat('1', 1048577), 'NaN', '4', NULL], strict => false);
SELECT state, length(result::text), error FROM unnest(:'ids'::uuid[]) AS id, job_status('exports', id);

-- A job that is named twice has one outcome.
SELECT queue_push('exports', '6') AS twice \gset
SELECT job_ack_batch('exports', lease_id, ARRAY[message_id, message_id], '{1,2}') FROM queue_pop('exports');
SELECT result FROM job_outcomes WHERE message_id = :'twice';

-- The lease says for which queue and group a job is done, whatever the caller says.
SELECT queue_create('shared'), queue_create('other');
SELECT queue_subscribe('shared', 'audit');
SELECT queue_push('shared', '1') AS omitted, queue_push('shared', '2') AS misnamed \gset
SELECT job_ack_batch('shared', lease_id, ARRAY[message_id]) FROM queue_pop('shared', consumer_group => 'audit');
SELECT job_ack_batch('other', lease_id, ARRAY[message_id], consumer_group => '') FROM queue_pop('shared', consumer_group => 'audit');
SELECT (job_status('shared', id)).state, (job_status('shared', id, 'audit')).state, (job_status('other', id)).state
FROM unnest(ARRAY[:'omitted', :'misnamed']::uuid[]) AS id;
SELECT queue_drop('shared'), queue_drop('other');

-- Status works with one snapshot too.
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT state FROM job_status('exports', :'id');
SELECT state FROM job_status('exports', gen_random_uuid());
ROLLBACK;

-- An outcome is deleted when it expires, whatever other lifetimes are in use.
SELECT count(*) FROM queue_push_batch('exports', ARRAY(SELECT generate_series(0, 15)::text));
SELECT message_id AS brief, job_ack(lease_id, message_id, '"brief"', '1 s') FROM queue_pop('exports') \gset
SELECT sum(job_ack(lease_id, message_id, '"long"', interval '1 h' * 2 ^ payload::text::int)) FROM queue_pop('exports', 15);
SELECT pg_sleep_until(min(expires_at)) FROM _qlog_jobs.outcomes;
SELECT state FROM job_status('exports', :'brief');
UPDATE _qlog_jobs.reports SET reported_at = reported_at - interval '1 min';
SET qlog.require_ack = on;
CALL job_upkeep();
RESET qlog.require_ack;
SELECT count(*) FROM _qlog_jobs.reports;
SELECT result::text, count(*) FROM _qlog_jobs.outcomes WHERE result::text IN ('"brief"', '"long"') GROUP BY 1;

-- Outcomes follow a renamed queue, and go with a dropped one. A new queue of the name inherits none.
SELECT queue_rename('exports', 'reports');
SELECT queue_create('exports');
SELECT queue, count(*) FROM job_outcomes GROUP BY 1;
SELECT (job_status('exports', :'id')).state, (job_status('reports', :'id')).state;
CALL job_upkeep();
SELECT queue_set('reports', 'replication', 'none');
SELECT queue_set('reports', 'replication', 'wal');
SELECT queue, count(*) FROM job_outcomes GROUP BY 1;
SELECT queue_drop('reports');
SELECT state FROM job_status('reports', :'id');
SELECT queue_create('reports');
SELECT count(*) FROM job_outcomes;

-- A redrive to all groups gives a job twice to a group that was behind. Its ack stores one outcome.
SELECT queue_create('twice');
SELECT queue_subscribe('twice', 'g');
SELECT count(*) FROM queue_push_batch('twice', ARRAY['1', '2']);
SELECT sum(queue_reject(lease_id, ARRAY[message_id])) FROM queue_pop('twice', 2, consumer_group => 'g');
SELECT queue_redrive('twice', 'g', only_group => false);
CREATE TEMP TABLE copies AS SELECT lease_id, message_id, payload::text FROM queue_pop('twice', 4);
SELECT job_ack(lease_id, message_id, payload) FROM (SELECT DISTINCT * FROM copies WHERE payload = '1') AS first;
SELECT job_ack_batch('twice', lease_id, array_agg(message_id), array_agg(payload)) FROM copies WHERE payload = '2' GROUP BY lease_id;
SELECT result::text FROM job_outcomes WHERE queue = 'twice' ORDER BY 1;
SELECT queue_drop('twice');

-- Dropping the extension leaves the messages.
SELECT flow_push(flow_open('reports'), 'exports', '7') IS NOT NULL;
DROP EXTENSION qlog_jobs;
SELECT payload, to_regnamespace('_qlog_jobs') FROM queue_pop('exports');
SELECT queue_drop('exports'), queue_drop('reports');
