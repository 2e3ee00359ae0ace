-- qlog_jobs: a role sees and changes only what belongs to its queues.
\pset format unaligned
\pset tuples_only on
\set VERBOSITY sqlstate
CREATE EXTENSION qlog_jobs;
CREATE ROLE regress_pusher;
CREATE ROLE regress_worker;
CREATE ROLE regress_stranger;
CREATE ROLE regress_reader IN ROLE pg_read_all_data;
SELECT queue_create(q, '{"lease": "1 h"}'), queue_grant(q, 'regress_pusher', 'push'), queue_grant(q, 'regress_worker', 'pop')
FROM unnest('{parts,sums}'::text[]) AS q;
SELECT queue_create('own'), queue_grant('own', 'regress_stranger', 'all');
PREPARE seen AS SELECT (SELECT count(*) FROM job_outcomes), (SELECT count(*) FROM _qlog_jobs.outcomes), (SELECT count(*) FROM job_progress),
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

-- The tables behind the functions follow the same rules.
SET qlog_jobs.queue = parts;
SELECT FROM _qlog_jobs.outcomes_1;
SELECT FROM _qlog_jobs.members;
INSERT INTO _qlog_jobs.outcomes VALUES (:'id', now(), now(), 'infinity', :queue_id, 1, 1, '');
INSERT INTO _qlog_jobs.flows_to_open VALUES (gen_random_uuid(), :queue_id, '1', NULL, 'hold', '1 h');
INSERT INTO _qlog_jobs.members_to_add VALUES (:'f', gen_random_uuid(), (_qlog_jobs.register('own'))[1], '');
UPDATE _qlog_jobs.members_to_ack SET state = 'done' RETURNING 'changed';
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

RESET ROLE;
DROP EXTENSION qlog_jobs;
SELECT queue_drop('parts'), queue_drop('sums'), queue_drop('own');
DROP ROLE regress_pusher, regress_worker, regress_stranger, regress_reader;
