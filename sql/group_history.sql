-- What is deleted for one consumer group stays in the history of the others, and a seek to removed messages warns.
\pset format unaligned
\pset tuples_only on
SELECT queue_create('events', '{"consumed_retention": "30 days"}'), queue_subscribe('events', 'billing'), queue_subscribe('events', 'search'),
	queue_unsubscribe('events', '');
CREATE PROCEDURE pg_temp.replay(INOUT payloads text DEFAULT NULL) LANGUAGE plpgsql AS $$
BEGIN
	PERFORM queue_seek('events', 'search', to_time => '-infinity', force => true);
	COMMIT;
	SELECT string_agg(payload::text, ' ') INTO payloads FROM queue_pop('events', 100, 'search', auto_ack => true);
END $$;
CREATE TEMP VIEW searched AS SELECT count(*) FROM queue_pop('events', 100, 'search', auto_ack => true);
PREPARE delete_billing AS DELETE FROM qlog_messages WHERE queue = 'events' AND consumer_group = 'billing';

-- Search has finished the message, which is ready, leased or dead in billing.
SELECT count(queue_push('events', '1'));
TABLE searched;
EXECUTE delete_billing;
SELECT count(queue_push('events', '2', dedup_id => '2'));
TABLE searched;
SELECT count(*) FROM queue_pop('events', 1, 'billing');
EXECUTE delete_billing;
SELECT count(queue_push('events', '3', dedup_id => '3'));
TABLE searched;
SELECT queue_reject(lease_id) FROM queue_pop('events', 1, 'billing');
EXECUTE delete_billing;

-- It has died in both groups. Or it was redriven to billing. Or the same transaction finishes it for search.
SELECT count(queue_push('events', '4', dedup_id => '4'));
SELECT queue_reject(lease_id) FROM unnest('{billing, search}'::text[]) AS g, queue_pop('events', 1, g);
EXECUTE delete_billing;
SELECT count(queue_push('events', '5', dedup_id => '5'));
SELECT queue_reject(lease_id) FROM unnest('{billing, search}'::text[]) AS g, queue_pop('events', 1, g);
SELECT queue_redrive('events', 'billing');
EXECUTE delete_billing;
SELECT count(queue_push('events', '6'));
BEGIN;
TABLE searched;
EXECUTE delete_billing;
COMMIT;
SELECT count(*) FROM qlog_messages WHERE queue = 'events' AND consumer_group = 'billing';
CALL pg_temp.replay();

-- A message that is deleted for all groups leaves the history, and that alone causes no warning.
SELECT count(queue_push('events', '7'));
DELETE FROM qlog_messages WHERE queue = 'events' AND state = 'ready';
SELECT queue_push('events', '8') AS id \gset
TABLE searched;
SELECT count(*) FROM queue_delete('events', ARRAY[:'id']::uuid[]);
CALL pg_temp.replay();

-- A delayed message cannot be deleted for one group.
SELECT queue_push('events', '9', delay => '1 h') AS id \gset
EXECUTE delete_billing;
SELECT count(*) FROM queue_reschedule('events', ARRAY[:'id']::uuid[], now() + interval '2 h');

-- After a purge, only a seek to the time before it warns.
SELECT clock_timestamp() AS before \gset
SELECT count(queue_push('events', '10'));
SELECT queue_purge('events');
SELECT count(queue_push('events', '11'));
SELECT clock_timestamp() AS after \gset
SELECT count(queue_push('events', '12'));
\set VERBOSITY terse
SELECT 'before', queue_seek('events', 'search', to_time => :'before');
SELECT 'first', queue_seek('events', 'search', '', to_position => 0);
SELECT 'after', queue_seek('events', 'search', to_time => :'after');
SELECT 'kept', queue_seek('events', 'search', '', to_position => first_position) FROM qlog_stat_partitions WHERE queue = 'events';
SELECT 'end', queue_seek('events', 'search', to_end => true);
\set VERBOSITY default

-- A key that is paused for one group keeps a replaced message only for that group, also after a change for the other.
SELECT queue_seek('events', 'billing', to_end => true);
SELECT count(queue_push('events', to_json(n), 'key', dedup_id => 'id ' || n)) FROM generate_series(20, 21) AS n;
SELECT queue_pause('events', partition => 'key', consumer_group => 'billing');
SELECT count(queue_push('events', '22', 'key', dedup_id => 'id 20', on_duplicate => 'replace'));
SELECT consumer_group, payload, state FROM qlog_messages WHERE queue = 'events' AND partition = 'key' ORDER BY 1, "position";
SELECT count(queue_push('events', '30', 'other', dedup_id => 'id 30'));
SELECT queue_pause('events', partition => 'other', consumer_group => 'billing');
BEGIN;
UPDATE qlog_messages SET visible_at = now() + interval '1 h' WHERE queue = 'events' AND partition = 'other' AND consumer_group = 'search';
SELECT count(queue_push('events', '31', 'other', dedup_id => 'id 30', on_duplicate => 'replace'));
COMMIT;
SELECT consumer_group, payload, state FROM qlog_messages WHERE queue = 'events' AND partition = 'other' ORDER BY 1, "position";
SELECT queue_drop('events');
