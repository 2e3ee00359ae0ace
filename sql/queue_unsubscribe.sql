-- A consumer group with unfinished messages or dead letters is dropped only with force.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE FUNCTION pg_temp.groups(name text) RETURNS text LANGUAGE sql AS $$
	SELECT coalesce(string_agg(quote_literal(consumer_group), ' ' ORDER BY consumer_group), 'none') FROM qlog_stat_consumer_groups WHERE queue = name $$;

-- Each state counts, also behind finished messages.
SELECT count(queue_create(q)) FROM unnest('{ready, leased, retrying, delayed, postponed, paused, dead, finished}'::text[]) AS q;
SELECT count(queue_push(queue, '0', 'key')) FROM qlog_queues WHERE queue IN ('ready', 'leased', 'retrying', 'delayed', 'postponed', 'paused', 'dead', 'finished');
SELECT count(*) FROM unnest('{ready, leased, retrying, delayed, postponed, paused, dead, finished}'::text[]) AS q, queue_pop(q, auto_ack => true);
SELECT count(queue_push(q, '1', 'key')) FROM unnest('{ready, leased, retrying, postponed, paused, dead}'::text[]) AS q;
SELECT count(queue_push('delayed', '1', delay => '1 h'));
SELECT count(*) FROM queue_pop('leased');
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('retrying');
SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('postponed');
SELECT queue_pause('paused', partition => 'key');
SELECT queue_reject(lease_id) FROM queue_pop('dead');
SELECT q, left(outcome(format($$SELECT queue_subscribe(%1$L, 'heir'), queue_unsubscribe(%1$L, '')$$, q)), 5)
FROM unnest('{ready, leased, retrying, delayed, postponed, paused, dead, finished}'::text[]) AS q;
SELECT q, pg_temp.groups(q) FROM unnest('{ready, dead, finished}'::text[]) AS q;

-- The hint works.
SELECT queue_unsubscribe('dead', '');
SELECT queue_pause('dead', 'push');
SELECT queue_redrive('dead', '');
SELECT payload FROM queue_pop('dead', auto_ack => true);
SELECT queue_unsubscribe('dead', '');

-- Only true forces.
SELECT left(outcome(format($$SELECT queue_unsubscribe('ready', '', force => %s)$$, f)), 5) FROM unnest('{false, "NULL", true}'::text[]) AS f;
SELECT pg_temp.groups('ready');
SELECT queue_unsubscribe('ready', 'missing', force => true);

-- The transaction's own work counts as done: its earlier pushes, its acks and its deletes.
BEGIN;
SELECT queue_create('own');
SELECT count(queue_push('own', '1'));
SELECT queue_unsubscribe('own', '');
ROLLBACK;
BEGIN;
SELECT queue_ack(lease_id) FROM qlog_leases WHERE queue = 'leased';
DELETE FROM qlog_messages WHERE queue = 'retrying';
SELECT queue_unsubscribe('leased', ''), queue_unsubscribe('retrying', '');
SELECT count(queue_push('leased', '2'));
COMMIT;
SELECT pg_temp.groups('leased'), pg_temp.groups('retrying');

-- What only another group has, or what has expired, is no work of this one.
SELECT queue_create('shared'), queue_subscribe('shared', 'billing'), queue_subscribe('shared', 'search'), queue_unsubscribe('shared', '');
SELECT count(queue_push('shared', '1'));
SELECT count(*) FROM queue_pop('shared', consumer_group => 'search', auto_ack => true);
SELECT queue_reject(lease_id) FROM queue_pop('shared', consumer_group => 'billing');
SELECT queue_redrive('shared', 'billing');
SELECT count(queue_push('shared', '2', ttl => '1 ms'));
SELECT pg_sleep(0.01);
SELECT queue_unsubscribe('shared', 'search');
SELECT payload FROM queue_pop('shared', 9, 'billing');

-- With auto_subscribe, named groups come and go. The default group keeps its backlog.
SELECT queue_create('cache', '{"auto_subscribe": true}'), queue_subscribe('cache', 'host 1');
SELECT count(queue_push('cache', '1'));
SELECT queue_unsubscribe('cache', 'host 1');
SELECT queue_subscribe('cache', 'billing'), queue_unsubscribe('cache', '');
SELECT consumer_group, payload FROM qlog_messages WHERE queue = 'cache';

-- No pop and no wait creates a group, even for the owner. Both starts of the hint work.
SELECT count(queue_push('finished', '3'));
SELECT payload FROM queue_pop('finished', consumer_group => 'Heir');
CALL queue_wait('finished', '1 h');
SELECT pg_temp.groups('finished');
SELECT queue_subscribe('finished', 'Heir', 'oldest'), queue_subscribe('finished', '', 'new');
SELECT max(payload::text) FROM queue_pop('finished', 9, 'Heir', partition => '');
SELECT count(*) FROM queue_pop('finished');

-- The form with force is no way around a REVOKE.
CREATE ROLE regress_dropper;
SELECT queue_grant('paused', 'regress_dropper', 'manage');
BEGIN;
REVOKE EXECUTE ON FUNCTION queue_unsubscribe(text, text) FROM PUBLIC;
SET LOCAL ROLE regress_dropper;
SELECT queue_unsubscribe('paused', '', force => true);
ROLLBACK;
SELECT count(queue_drop(q)) FROM unnest('{ready, leased, retrying, delayed, postponed, paused, dead, finished, shared, cache}'::text[]) AS q;
DROP ROLE regress_dropper;
