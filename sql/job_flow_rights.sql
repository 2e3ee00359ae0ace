-- qlog_jobs: neither the public routines nor the internal views let a role's flow harm the jobs and flows of others.
\pset format unaligned
\pset tuples_only on
\set VERBOSITY sqlstate
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
CREATE ROLE regress_pusher;
CREATE ROLE regress_popper;
CREATE ROLE regress_worker;
SELECT queue_create('payments', '{"lease": "1 h"}'), queue_create('notify'), queue_create('own');
SELECT queue_grant('notify', 'regress_pusher', 'push'), queue_grant('own', 'regress_pusher', 'all'), queue_grant('notify', 'regress_popper', 'pop');
SELECT queue_grant('notify', 'regress_worker', 'push'), queue_grant('payments', 'regress_worker', 'pop');
PREPARE payments AS SELECT count(*) FROM qlog_messages WHERE queue = 'payments';

-- A member that fails stops this flow, so only a role with a part in the flow may add one.
SELECT f, count(*) FROM flow_open('notify', on_failure => 'stop') AS f, flow_push_batch(f, 'payments', '{1,2}') GROUP BY f \gset
SET ROLE regress_pusher;
SELECT flow_push(:'f', 'notify', '0');
INSERT INTO _qlog_jobs.members_to_add SELECT :'f', gen_random_uuid(), queue_id, '' FROM job_queues WHERE queue = 'notify';
SET ROLE regress_worker;
SELECT flow_push(:'f', 'notify', '0') IS NOT NULL;
RESET ROLE;
SELECT flow_cancel(:'f');

-- A further member of the same transaction notices a cancel, and a privilege that was revoked.
SELECT f, flow_push(f, 'payments', '0') AS member FROM flow_open('notify') AS f \gset
BEGIN;
SELECT flow_push(:'f', 'own', '1') IS NOT NULL, flow_cancel(:'f');
SELECT flow_push(:'f', 'own', '2');
ROLLBACK;
BEGIN;
SET ROLE regress_pusher;
SELECT flow_push(:'f', 'own', '1') IS NOT NULL;
RESET ROLE;
SELECT queue_revoke('notify', 'regress_pusher', 'push');
SET ROLE regress_pusher;
SELECT flow_push(:'f', 'own', '2');
ROLLBACK;

-- Each level of a transaction can add members, and takes back only its own.
BEGIN;
SELECT flow_push(:'f', 'own', '1') IS NOT NULL;
SAVEPOINT kept;
SELECT flow_push(:'f', 'own', '2') IS NOT NULL;
SAVEPOINT undone;
SELECT count(*) FROM flow_push_batch(:'f', 'own', '{3,4}');
ROLLBACK TO undone;
SELECT flow_push(:'f', 'own', '5') IS NOT NULL;
RELEASE kept;
SAVEPOINT next;
SELECT flow_push(:'f', 'own', '6') IS NOT NULL;
SELECT string_agg(payload::text, ' ' ORDER BY message_id) FROM flow_members(:'f') JOIN qlog_messages USING (queue, message_id) WHERE queue = 'own';
ROLLBACK;

-- One member opens the view neither for another queue, nor for one to which the role may only pop.
SELECT queue_id AS payments FROM job_queues WHERE queue = 'payments' \gset
SET ROLE regress_worker;
BEGIN;
SELECT flow_push(:'f', 'notify', '1') IS NOT NULL;
INSERT INTO _qlog_jobs.members_to_add VALUES (:'f', gen_random_uuid(), :payments, '');
ROLLBACK;
BEGIN;
SELECT flow_push(:'f', 'notify', '1') IS NOT NULL;
INSERT INTO _qlog_jobs.members_to_add VALUES (:'f', gen_random_uuid(), _qlog_jobs.register(_qlog_jobs.qlog_id_of('payments')), '');
ROLLBACK;
RESET ROLE;
SELECT flow_cancel(:'f');

-- The members of a dropped queue keep nobody out.
SELECT f, flow_push(f, 'brief', '1') AS member FROM flow_open('notify', on_failure => 'stop') AS f \gset
SELECT queue_drop('brief');
SELECT flow_push(:'f', 'notify', '0') IS NOT NULL, flow_cancel(:'f');

-- Any role with a privilege on the follow-up may add to a flow that holds. The view lets none stop, end or expire it.
SELECT f, count(*) FROM flow_open('notify') AS f, flow_push_batch(f, 'payments', '{1,2}') GROUP BY f \gset
SET ROLE regress_pusher;
SELECT flow_push(:'f', 'own', '0') IS NOT NULL;
SET ROLE regress_popper;
UPDATE _qlog_jobs.flows_to_change SET on_failure = 'stop';
UPDATE _qlog_jobs.flows_to_change SET state = 'finished';
UPDATE _qlog_jobs.flows_to_change SET expires_at = now();
UPDATE _qlog_jobs.flows_to_change SET held_since = '-infinity';
UPDATE _qlog_jobs.flows_to_change SET state = 'cancelled', ended_at = now(), expires_at = now() + keep;
SELECT flow_continue(:'f');
RESET ROLE;
SELECT flow_cancel(:'f');
EXECUTE payments;

-- A flow deletes neither a job without its header, nor one that an expired flow of the same id has left.
SELECT gen_random_uuid() AS expired \gset
SELECT queue_push('payments', '1', dedup_id => 'plain') AS plain \gset
SELECT queue_grant('payments', 'regress_pusher', 'push');
SELECT queue_push('payments', '2', dedup_id => 'old', headers => json_build_object('qlog_flow', :'expired')) AS old \gset
SET ROLE regress_pusher;
BEGIN;
SELECT pg_sleep(1);
INSERT INTO _qlog_jobs.flows_to_open SELECT :'expired', queue_id, '0', NULL, 'hold', '1 h' FROM job_queues WHERE queue = 'own';
SELECT flow_push(flow_set(:'expired', now()), 'payments', '3', dedup_id => 'new') IS NOT NULL;
INSERT INTO _qlog_jobs.members_to_add
SELECT :'expired', id, queue_id, '' FROM job_queues, unnest(ARRAY[:'plain', :'old']::uuid[]) AS id WHERE queue = 'payments';
COMMIT;
CALL job_upkeep();
SELECT stopped_by FROM job_flows WHERE flow_id = :'expired';
RESET ROLE;
SELECT string_agg(payload::text, ' ' ORDER BY payload::text) FROM qlog_messages WHERE queue = 'payments';

-- Years and days that cancel out compare as a short time, but would overflow in upkeep.
SET ROLE regress_pusher;
\set huge '1000000 years -359999999 days'
INSERT INTO _qlog_jobs.flows_to_open SELECT gen_random_uuid(), queue_id, '0', NULL, 'hold', :'huge' FROM job_queues WHERE queue = 'own';
INSERT INTO _qlog_jobs.flows_to_open SELECT gen_random_uuid(), queue_id, '0', NULL, 'hold', '-11 months 331 days' FROM job_queues WHERE queue = 'own';
SELECT flow_open('own', keep => :'huge');
SELECT job_ack(lease_id, message_id, '1', :'huge') FROM queue_pop('own');
SELECT flow_open('own', keep => '100 years') IS NOT NULL;
RESET ROLE;

-- Another flow that lists the id of a replaced member does not make that member count as lost.
SELECT f, flow_push(f, 'payments', '4', dedup_id => 'twice') AS replaced FROM flow_open('notify', on_failure => 'stop') AS f \gset
SELECT flow_push(:'f', 'payments', '5', dedup_id => 'twice', on_duplicate => 'replace') IS NOT NULL;
SET ROLE regress_pusher;
BEGIN;
SELECT flow_open('own') AS own \gset
SELECT _qlog_jobs.begin_adding(:'own');
INSERT INTO _qlog_jobs.members_to_add VALUES (:'own', :'replaced', _qlog_jobs.register(_qlog_jobs.qlog_id_of('own')), '', 'zzz');
COMMIT;
RESET ROLE;
CALL job_upkeep();
SELECT string_agg(state, ' ') FROM flow_members(:'f');
SELECT flow_cancel(:'f');

-- Upkeep that is rolled back hides no note. Only its note finishes a flow without members.
SELECT flow_open('notify') AS empty \gset
BEGIN;
SELECT _qlog_jobs.upkeep_step('notes', 64), _qlog_jobs.upkeep_step('notes', 64);
ROLLBACK;
CALL job_upkeep();
SELECT state FROM job_flows WHERE flow_id = :'empty';

-- Any error holds only its own flow.
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'bad flow'; END $$;
CREATE TRIGGER refuse BEFORE UPDATE OF stopped_by ON _qlog_jobs.flows FOR EACH ROW EXECUTE FUNCTION refuse();
SELECT f AS bad, flow_push(flow_set(f, now()), 'own', '1') AS member FROM flow_open('own') AS f \gset
SELECT flow_open('notify') AS healthy \gset
CALL job_upkeep();
SELECT state, held_by FROM job_flows WHERE flow_id IN (:'bad', :'healthy') ORDER BY state;
DROP TRIGGER refuse ON _qlog_jobs.flows;
DROP FUNCTION refuse;
CALL job_upkeep();
SELECT state, stopped_by FROM job_flows WHERE flow_id = :'bad';

-- Headers that are nested too deeply for the stack name no flow.
SELECT ('{"qlog_flow": "' || :'bad' || '", "a": ' || repeat('[', 3000) || repeat(']', 3000) || '}') AS deep \gset
CREATE TEMP TABLE deep AS SELECT :'deep'::json AS headers;
SET max_stack_depth = '200kB';
SELECT _qlog_jobs.flow_in(headers, 'qlog_flow') IS NULL FROM deep;
RESET max_stack_depth;

-- A hold serves one call, so a later function of the transaction cannot use it as another role.
SELECT lease_id AS lease, message_id AS id FROM queue_pop('payments') \gset
SELECT job_step(:lease, :'id', 'load', '"secret"');
SET search_path = _qlog_jobs, public;
BEGIN;
SELECT name FROM job_records(:lease, :'id');
SET ROLE regress_popper;
SELECT result FROM load_records(:lease);
ROLLBACK;
RESET search_path;

-- Queues of one transaction have the same time. One that takes the name of a dropped one gets no outcome, even before upkeep.
SELECT queue_create('salaries'), queue_create('sibling');
SELECT queue_push('salaries', '1') IS NOT NULL;
SELECT job_ack(lease_id, message_id, '"secret"') FROM queue_pop('salaries');
SELECT queue_drop('salaries');
SELECT queue_rename('sibling', 'salaries');
SELECT count(*) FROM job_outcomes WHERE queue = 'salaries';

DROP EXTENSION qlog_jobs;
SELECT count(queue_drop(q)) FROM unnest('{payments,notify,own,salaries}'::text[]) AS q;
DROP ROLE regress_pusher, regress_popper, regress_worker;
