-- qlog_jobs: a role sees and changes only what belongs to its queues.
\pset format unaligned
\pset tuples_only on
\set VERBOSITY sqlstate
CREATE ROLE regress_reports;
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO regress_reports;
ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO regress_reports;
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
CREATE ROLE regress_monitor IN ROLE pg_monitor;
CREATE ROLE regress_pusher;
CREATE ROLE regress_worker;
CREATE ROLE regress_stranger;
CREATE ROLE regress_reader IN ROLE pg_read_all_data;
SELECT queue_create(q, '{"lease": "1 h"}'), queue_grant(q, 'regress_pusher', 'push'), queue_grant(q, 'regress_worker', 'pop')
FROM unnest('{parts,sums}'::text[]) AS q;
SELECT queue_create('own'), queue_grant('own', 'regress_stranger', 'all');
PREPARE seen AS SELECT (SELECT count(*) FROM job_outcomes), (SELECT count(*) FROM _qlog_jobs.outcomes_to_list), (SELECT count(*) FROM job_progress),
	(SELECT count(*) FROM job_flows), (SELECT count(*) FROM _qlog_jobs.members_to_read);

SET ROLE regress_pusher;
SELECT f, count(*) FROM flow_open('sums') AS f, flow_push_batch(f, 'parts', '{1,2}') GROUP BY f \gset
SELECT queue_id FROM job_queues WHERE queue = 'parts' \gset

SET ROLE regress_worker;
SELECT job_ack(lease_id, message_id, '"secret"') FROM queue_pop('parts');
SELECT lease_id, message_id AS id FROM queue_pop('parts') \gset
SELECT job_report('parts', :'id', '50');
EXECUTE seen;
SELECT state, result FROM flow_members(:'f');
SELECT flow_open('sums');
SELECT flow_push(:'f', 'parts', '3');

SET ROLE regress_pusher;
EXECUTE seen;
SELECT members, done, held_by FROM job_flows;
SELECT job_status('parts', :'id');
SELECT flow_cancel(:'f');
SELECT flow_continue(:'f');

SET ROLE regress_reader;
EXECUTE seen;
SELECT state, progress FROM job_status('parts', :'id');
SELECT job_report('parts', :'id', '0');
SELECT flow_cancel(:'f');

SET ROLE regress_stranger;
EXECUTE seen;
SELECT job_status('parts', :'id');
SELECT job_ack(:lease_id, :'id');
SELECT job_ack_batch('own', :lease_id, ARRAY[:'id'::uuid]);
SELECT flow_members(:'f');
SELECT flow_push(:'f', 'own', '1');
SELECT flow_cancel(:'f');
SELECT flow_set(:'f', now());

SET ROLE regress_monitor;
EXECUTE seen;
SELECT flow_push(:'f', 'parts', '1');

-- Neither default privileges nor BYPASSRLS open a result.
SET ROLE regress_reports;
EXECUTE seen;
SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class
WHERE relnamespace = '_qlog_jobs'::regnamespace AND relkind = 'r' AND has_table_privilege(oid, 'SELECT');
SELECT _qlog_jobs.finish_move();
DELETE FROM job_flows;
DELETE FROM job_queues;
RESET ROLE;
ALTER ROLE regress_pusher BYPASSRLS;
SET ROLE regress_pusher;
SELECT (SELECT count(*) FROM job_outcomes), (SELECT count(result) FROM _qlog_jobs.results), (SELECT count(*) FROM _qlog_jobs.outcomes_to_read);

-- The tables behind the functions follow the same rules.
SET ROLE regress_stranger;
SELECT FROM _qlog_jobs.outcomes;
SELECT FROM _qlog_jobs.members;
INSERT INTO _qlog_jobs.outcomes_1 VALUES (:'id', now(), now(), 'infinity', :queue_id, 1, 1, '');
SELECT _qlog_jobs.register_acked(1, '', ARRAY[:'id'::uuid]);
SELECT _qlog_jobs.permit(:'id', '', :queue_id, 1);
INSERT INTO _qlog_jobs.flows_to_open VALUES (gen_random_uuid(), :queue_id, '1', NULL, 'hold', '1 h');
INSERT INTO _qlog_jobs.members_to_add VALUES (:'f', gen_random_uuid(), _qlog_jobs.register(_qlog_jobs.qlog_id_of('own')), '');
UPDATE _qlog_jobs.flows_to_set SET deadline = now() RETURNING 'changed';
UPDATE _qlog_jobs.flows_to_change SET state = 'cancelled' RETURNING 'changed';
UPDATE _qlog_jobs.reports_to_write SET progress = '0' RETURNING 'changed';

-- A cancel deletes members, so it needs their queues too.
RESET ROLE;
SELECT queue_grant('sums', 'regress_stranger', 'pop');
SET ROLE regress_stranger;
SELECT flow_cancel(:'f');

-- The follow-up needs no privilege of the role that happens to push it.
SET ROLE regress_worker;
SELECT job_ack(:lease_id, :'id');
CALL job_upkeep();
SELECT payload FROM queue_pop('sums');

-- With max_bytes, a role that may only push can store 64 MB of follow-ups. These payloads have 1 MB each, and do not compress.
RESET ROLE;
SELECT queue_set('sums', 'max_bytes', '10 MB');
SELECT to_json(string_agg(md5(n::text), '')) AS large FROM generate_series(1, 32000) AS n \gset
SET ROLE regress_pusher;
SELECT count(flow_open('sums', :'large')) FROM generate_series(1, 65);
SELECT flow_open('sums', :'large');
SELECT flow_open('parts', :'large') IS NOT NULL;
RESET ROLE;
SELECT count(flow_cancel(flow_id)) FROM job_flows WHERE state = 'open';
SET ROLE regress_pusher;
SELECT flow_open('sums', :'large') IS NOT NULL;

RESET ROLE;
DROP EXTENSION qlog_jobs;
DROP OWNED BY regress_reports;
SELECT queue_drop('parts'), queue_drop('sums'), queue_drop('own');
DROP ROLE regress_reports, regress_monitor, regress_pusher, regress_worker, regress_stranger, regress_reader;
