-- Arguments as drivers and people send them.
\pset format unaligned
\pset tuples_only on

-- Options as text, varchar or json, with values as strings and names in any case.
SELECT queue_create('lenient', '{"Retry_Limit": "5", "ORDERED": "false", "retention": "none", "delay": "off"}'::varchar);
SELECT queue_create('lenient json'::varchar, '{"notify": "true", "max_bytes": "1 MB"}'::json), queue_create('lenient text', '{}'::text, true);
SELECT queue, options FROM qlog_queues WHERE queue LIKE 'lenient%' ORDER BY queue COLLATE "C";
SELECT outcome(format('SELECT queue_create(%L, %L::text)', 'refused', options))
FROM unnest(ARRAY['{"retry_limit": "five"}', '{"ordered": "maybe"}', '{"lease": "none"}', '{"retry_limit": "off"}', '{"lease": "1 s", "LEASE": "2 s"}', '[]']) AS options;

-- Values of queue_set.
SELECT queue_set('lenient text', 'retry_limit', 7), queue_set('lenient text', 'Dead_Letters', false), queue_set('lenient text', 'max_bytes', 5000000000),
	queue_set('lenient text', 'lease', interval '2 min'), queue_set('lenient text', 'trace_every', 3::float8), queue_set('lenient text', 'retention', '1 day');
SELECT options FROM qlog_queues WHERE queue = 'lenient text';
SELECT queue_set('lenient text', 'retention', 'none'), queue_set('lenient text', 'max_bytes', 'OFF'), queue_set('lenient text', 'trace_every', 'off'),
	queue_set('lenient text', 'dedup_window', 'off'), queue_set('lenient text', 'replication', 'none'), queue_reset('lenient text', 'LEASE');
SELECT options FROM qlog_queues WHERE queue = 'lenient text';
SELECT outcome($$SELECT queue_set('lenient', 'retry_limit', 1.5)$$), outcome($$SELECT queue_set('lenient', 'retry_limit', NULL::int)$$);

-- A number or a uuid names the same partition and dedup id as its text, with every kind of payload.
SELECT queue_push('lenient', '1', partition => 42, dedup_id => 7::bigint) AS first \gset
SELECT queue_push('lenient', '0', partition => '42', dedup_id => '7') = :'first' AS duplicate;
SELECT count(*) FROM (VALUES (queue_push('lenient', '2'::json, 42::int2)), (queue_push('lenient', '3'::jsonb, 42::numeric)),
	(queue_push('lenient', 'four'::bytea, 42)), (queue_push('lenient'::varchar, '5'::varchar, 42, headers => '{"h": 1}'::varchar)),
	(queue_push('lenient', payload => '6', partition => 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid, dedup_id => :'first'::uuid))) AS pushed;
SELECT count(*) FROM queue_push_batch('lenient', ARRAY['7', '8'], partitions => ARRAY[43, 43], dedup_ids => ARRAY[70, NULL]::bigint[]);
SELECT count(*) FROM queue_push_batch_json('lenient', '[9]', partition => 44);
SELECT partition, payload, payload_bytes, headers, dedup_id FROM queue_peek('lenient', 42, batch => 10::bigint);
SELECT payload, dedup_id = :'first' FROM queue_peek('lenient', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11');
SELECT queue_purge('lenient', 44), queue_cancel_delayed('lenient', 44);

-- Ids as strings.
SELECT payload FROM queue_peek_message('lenient'::char(10), :'first'::char(40));
SELECT queue_cancel('lenient'::varchar, :'first'::varchar);
SELECT outcome($$SELECT queue_cancel('lenient', 'no id'::text)$$);
SELECT array_agg(message_id)::text AS ids, min(lease_id) AS lease FROM queue_pop('lenient', 2::bigint, partition => 43) \gset
SELECT queue_reject(:lease);
SELECT queue_redrive('lenient', batch => 1::bigint, message_ids => :'ids'::varchar[]);
SELECT queue_purge_dead('lenient', message_ids => :'ids'::text[]);

-- A bigint as batch, which must still fit an int.
SELECT payload FROM queue_pop(ARRAY['lenient json', 'lenient'], 1::bigint, partition => 42, auto_ack => true);
SELECT json_array_length(messages), queue_ack(lease_id) FROM queue_pop_json('lenient', 2::bigint, partition => 42, max_partitions => 1::bigint);
CALL queue_next('lenient', batch => 5::bigint, partition => 42) \gset
SELECT :'messages'::json->0->'payload', :acked;
CALL queue_next(ARRAY['lenient'], :lease_id, 5::bigint, partition => 42, wait => '10 ms');
SELECT outcome($$SELECT queue_peek('lenient', batch => 4294967297)$$);

-- Keys in JSON.
SELECT json_agg(id) AS ids FROM queue_push_batch('lenient json', ARRAY['1', '2'], partitions => '[45, "45"]'::jsonb, dedup_ids => '[null, 8]'::json) AS id \gset
SELECT queue_transaction('[{"op": "push", "queue": "lenient json", "payload": 3, "partition": 45, "dedup_id": -9}]') \gset
SELECT partition, payload, dedup_id FROM queue_peek('lenient json', '{"customer": 45}'::jsonb->'customer');
SELECT payload FROM queue_peek_message('lenient json', :'ids'::json->1);
SELECT count(*) FROM queue_delete('lenient json', :'ids'::json);
SELECT outcome($$SELECT queue_push('lenient json', '1', '{"h": 1}'::json)$$), outcome($$SELECT queue_delete('lenient json', '[[]]'::jsonb)$$);
SELECT k, outcome(format($$SELECT queue_peek('lenient json', %L::json)$$, k)) FROM unnest(ARRAY['"\u0000"', '"\ud83d"', '"\ud83d\ude00"', '"\\u0000"']) k;

-- An overload is no way around a REVOKE.
CREATE ROLE regress_qlog_lenient;
SELECT queue_grant('lenient', 'regress_qlog_lenient', 'all');
BEGIN;
REVOKE EXECUTE ON FUNCTION queue_set(text, text, text), queue_peek(text, text, bigint, timestamptz, int) FROM PUBLIC;
SET LOCAL ROLE regress_qlog_lenient;
SELECT outcome($$SELECT queue_set('lenient', 'retry_limit', 1)$$), outcome($$SELECT queue_peek('lenient', 42)$$), outcome($$SELECT queue_purge('lenient', 42)$$);
ROLLBACK;
SELECT count(queue_drop(queue)) FROM qlog_queues WHERE queue LIKE 'lenient%';
DROP ROLE regress_qlog_lenient;
