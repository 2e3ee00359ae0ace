-- Pushes and acks over any queues in one call, all or nothing.
CREATE FUNCTION ops(operations jsonb) RETURNS SETOF text LANGUAGE sql AS
$$ SELECT CASE WHEN r ? 'message_id' THEN r->>'op' || ' ' || (r->>'message_id' IS NOT NULL) ELSE r::text END FROM jsonb_array_elements(queue_transaction(operations)) AS r $$;
SELECT ops('[{"op": "push", "queue": "tx 1", "payload": {"a": [1, null]}},
             {"op": "push", "queue": "tx 2", "payload": "text", "partition": "p", "headers": {"h": true}},
             {"op": "push", "queue": "tx 2", "payload": null},
             {"op": "push", "queue": "tx 1", "payload": 12.50, "partition": null, "headers": null, "dedup_id": null, "deliver_at": null}]');
SELECT partition, payload, headers FROM queue_peek('tx 1');
SELECT partition, payload, headers FROM queue_peek('tx 2') ORDER BY 1;
SELECT queue_transaction('[]');

-- Acks: the lease id as a number or a string.
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('tx 1', 2) GROUP BY lease_id \gset
SELECT ops(jsonb_build_array(jsonb_build_object('op', 'ack', 'lease_id', :lease_id, 'message_ids', (:'ids'::uuid[])[1:1]),
                             jsonb_build_object('op', 'push', 'queue', 'tx 2', 'payload', 'next'),
                             jsonb_build_object('op', 'ack', 'lease_id', :'lease_id')));
SELECT queue, ready, leased, acked FROM depth WHERE queue LIKE 'tx%' ORDER BY queue;

-- A lost lease refuses all of it.
SELECT outcome($$SELECT queue_transaction('[{"op": "push", "queue": "tx 1", "payload": 1}, {"op": "ack", "lease_id": "42"}]')$$);
SELECT queue, ready FROM depth WHERE queue = 'tx 1';

-- So does one message that its lease does not hold, wherever it stands; the reason names it. Nothing is done, the lease is as it was.
SELECT count(*) FROM queue_push_batch('tx 3', ARRAY['1', '2', '3', '4']);
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('tx 3', 3) GROUP BY lease_id \gset
SELECT replace(outcome(format('SELECT queue_transaction(%L)', jsonb_build_array(jsonb_build_object('op', 'push', 'queue', 'tx 1', 'payload', 1),
	jsonb_build_object('op', 'ack', 'lease_id', :'lease_id', 'message_ids', (:'ids'::uuid[])[1:2] || '00000000-0000-0000-0000-000000000001'::uuid)))), :'lease_id', 'LEASE');
SELECT queue_nack(:lease_id, (:'ids'::uuid[])[1:1], '1 h');
SELECT replace(replace(outcome(format('SELECT queue_transaction(%L)', jsonb_build_array(jsonb_build_object('op', 'ack', 'lease_id', :'lease_id', 'message_ids', :'ids'::uuid[]),
	jsonb_build_object('op', 'push', 'queue', 'tx 1', 'payload', 1)))), :'lease_id', 'LEASE'), (:'ids'::uuid[])[1]::text, 'GIVEN BACK');
SELECT replace(outcome(format('SELECT queue_transaction(%L)', jsonb_build_array(jsonb_build_object('op', 'ack', 'lease_id', :'lease_id'),
	jsonb_build_object('op', 'ack', 'lease_id', :'lease_id')))), :'lease_id', 'LEASE');
SELECT queue, ready, leased, acked FROM depth WHERE queue IN ('tx 1', 'tx 3') ORDER BY 1;
SELECT ops(jsonb_build_array(jsonb_build_object('op', 'ack', 'lease_id', :'lease_id', 'message_ids', (:'ids'::uuid[])[2:3] || (:'ids'::uuid[])[2])));

-- It belongs to its transaction like everything else.
BEGIN;
SELECT ops('[{"op": "push", "queue": "tx 1", "payload": "rolled back"}]');
ROLLBACK;
SELECT count(*) FROM queue_peek('tx 1');

-- What is wrong with an operation.
SELECT outcome(format('SELECT queue_transaction(%L)', o)) FROM unnest(ARRAY[
	NULL, '{}', '1', '[1]', '[[]]', '[{}]', '[{"op": 1}]', '[{"op": "pop"}]', '[{"op": "push"}]',
	'[{"op": "push", "queue": "tx 1"}]', '[{"op": "push", "queue": 1, "payload": 1}]', '[{"op": "push", "queue": null, "payload": 1}]',
	'[{"op": "push", "queue": "tx 1", "payload": 1}, {"op": "push", "queue": "tx 1", "payload": 1, "colour": "red"}]',
	'[{"op": "push", "queue": "tx 1", "payload": 1, "lease_id": 1}]', '[{"op": "ack"}]', '[{"op": "ack", "lease_id": true}]',
	'[{"op": "ack", "lease_id": "x"}]', '[{"op": "ack", "lease_id": 1, "queue": "tx 1"}]', '[{"op": "ack", "lease_id": 1.5}]',
	'[{"op": "ack", "lease_id": 99999999999999999999}]']) AS o;
SELECT lease_id FROM queue_pop('tx 2', 1, partition => '') \gset
SELECT outcome(format('SELECT queue_transaction(%L)', jsonb_build_array(jsonb_build_object('op', 'ack', 'lease_id', :'lease_id', 'message_ids', ids)))) FROM unnest(ARRAY['"x"', '[1]', '["x"]', '{}']::jsonb[]) AS ids;
SELECT count(*) FROM queue_peek('tx 1');

-- Payloads and headers arrive byte for byte, however deep. Keys and other strings may have escapes, and of two equal keys the last counts.
SELECT count(*) FROM jsonb_array_elements(queue_transaction(' [ { "o\u0070" : "push", "queue": "none", "queue": "tx\u00204", "partition": "\"\u00e9", "ttl": "1 us", "ttl": null,
	"payload" : {"b":1,  "a":1e2,"b":"\u0000"} , "headers":{"z":0,"a":[ ]} },
	{"payload":' || repeat('[', 70) || '"]"' || repeat(']', 70) || ',"op":"push","queue":"tx 4"}] '));
SELECT partition, payload, headers FROM queue_pop('tx 4', partition => '"é');
SELECT payload::text = repeat('[', 70) || '"]"' || repeat(']', 70) AS whole FROM queue_pop('tx 4', partition => '');
SELECT outcome(format('SELECT queue_transaction(%L)', o)) FROM unnest(ARRAY[
	'[{"op": "push", "queue": "tx\u0000", "payload": 1}]', '[{"op": "push", "queue": "tx 4", "payload": 1}] 1', '[{"op": "ack", "lease_id": 4.2e1}]']) AS o;

-- A long result is sound jsonb.
SELECT jsonb_array_length(r), r = r::text::jsonb AS sound, r->>99 = (r::text::jsonb)->>99 AS last,
	(SELECT count(DISTINCT e->>'message_id') FROM jsonb_array_elements(r) AS e) AS ids
FROM queue_transaction((SELECT json_agg(json_build_object('op', 'push', 'queue', 'tx 4', 'payload', i)) FROM generate_series(1, 100) AS i)) AS r;
SELECT queue_drop('tx 4');
DROP FUNCTION ops;
