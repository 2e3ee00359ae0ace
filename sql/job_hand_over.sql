-- New groups get the backlog of a default group only if its jobs have no past that they would lose.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
SELECT count(queue_create(q)) FROM unnest('{redriven, purged, stepped, woken, parts, sums, later, kept, delayed, plain}'::text[]) AS q;
PREPARE replace(text, text) AS SELECT queue_subscribe($1, 'heir', $2), queue_unsubscribe($1, '');
PREPARE backlog(text) AS SELECT consumer_group, payload, state FROM qlog_messages WHERE queue = $1;

-- The copy of a redrive is for its own group, and a purged letter must not come back.
SELECT count(queue_push(q, '1')) FROM unnest('{redriven, purged}'::text[]) AS q;
SELECT queue_reject(lease_id) FROM unnest('{redriven, purged}'::text[]) AS q, queue_pop(q);
SELECT queue_redrive_1_1('redriven', only_group => true), queue_purge_dead('purged');
EXECUTE replace('redriven', NULL);
EXECUTE replace('purged', NULL);
EXECUTE backlog('redriven');

-- The hint works.
SELECT payload FROM queue_pop('redriven', 9, auto_ack => true);
EXECUTE replace('redriven', 'new');
EXECUTE replace('purged', 'new');
EXECUTE backlog('redriven');
EXECUTE backlog('purged');

-- A step, in either order of the calls.
SELECT queue_push('stepped', '2') \gset
SELECT lease_id AS l, message_id AS id FROM queue_pop('stepped') \gset
SELECT job_step(:l, :'id', 'charge');
EXECUTE replace('stepped', NULL);
SELECT queue_unsubscribe('stepped', ''), queue_subscribe('stepped', 'heir');
SELECT job_ack(:l, :'id');
EXECUTE replace('stepped', 'new');

-- An event that has come before its job's first run.
SELECT job_send('woken', id, 'paid') FROM queue_push('woken', '3') AS id;
EXECUTE replace('woken', NULL);
EXECUTE backlog('woken');

-- A member of a flow.
SELECT f, flow_push(f, 'parts', '4') FROM flow_open('sums') AS f \gset
EXECUTE replace('parts', NULL);
SELECT job_ack(lease_id, message_id) FROM queue_pop('parts');
EXECUTE replace('parts', 'new');
CALL job_upkeep();
SELECT state, done, failed FROM job_flows WHERE flow_id = :'f';

-- A job that is put off, in the same transaction too, and one that waits for its retry. The hint works.
SELECT queue_push('later', '6') \gset
SELECT lease_id AS l FROM queue_pop('later') \gset
SELECT queue_release(:l, delay => '1 day'), queue_subscribe('later', 'heir'), queue_unsubscribe('later', '');
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'later';
SELECT queue_release(lease_id, delay => '1 day') FROM queue_pop('later');
EXECUTE replace('later', NULL);
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'later';
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('later');
EXECUTE replace('later', NULL);
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'later';
BEGIN;
UPDATE qlog_messages SET visible_at = now() + '1 day' WHERE queue = 'later';
EXECUTE replace('later', NULL);
COMMIT;
EXECUTE replace('later', NULL);
EXECUTE backlog('later');

-- A purge keeps a leased job and a postponed one, which no new group would get. It takes a retry.
SELECT queue_push('kept', '8') \gset
SELECT lease_id AS l FROM queue_pop('kept') \gset
SELECT queue_purge('kept');
EXECUTE replace('kept', NULL);
SELECT queue_release(:l, delay => '1 h');
SELECT queue_purge('kept');
EXECUTE replace('kept', NULL);
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'kept';
EXECUTE replace('kept', NULL);
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('kept');
SELECT queue_purge('kept');
SELECT queue_push('kept', '9', 'key') \gset
EXECUTE replace('kept', NULL);
EXECUTE backlog('kept');

-- A delayed job stays delayed, also if the transaction moves it.
SELECT queue_push('delayed', '7', delay => '1 day') AS id \gset
BEGIN;
SELECT count(*) FROM queue_reschedule('delayed', ARRAY[:'id']::uuid[], now() + '2 days');
EXECUTE replace('delayed', NULL);
COMMIT;
EXECUTE backlog('delayed');

-- Other jobs are handed over: a follow-up, and one that has only been tried.
SELECT queue_push('plain', '5') \gset
SELECT queue_nack(lease_id) FROM queue_pop('plain');
EXECUTE replace('plain', NULL);
EXECUTE backlog('plain');
EXECUTE replace('sums', NULL);
SELECT count(*) FROM queue_pop('sums', 9, consumer_group => 'heir');

DEALLOCATE ALL;
SELECT count(queue_drop(q)) FROM unnest('{redriven, purged, stepped, woken, parts, sums, later, kept, delayed, plain}'::text[]) AS q;
DROP EXTENSION qlog_jobs;
