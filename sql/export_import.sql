-- queue_export and queue_import: every field survives, and a ledger makes an import repeatable.
SELECT queue_create('from'), queue_subscribe('from', 'audit'), queue_create('to', '{"delay": "1 h"}');
SELECT count(queue_push('from', to_json(p), p)) FROM unnest(ARRAY['done', 'leased', 'retry', 'dead']) AS p;
SELECT count(queue_push('from', to_json(i), 'ordered', 'id ' || i, '{"h":  1}', ttl => '1 d')) FROM generate_series(1, 3) AS i;
SELECT num_nonnulls(queue_push('from', '\x00ff'::bytea), queue_push('from', '"later"', 'ordered', delay => '2 h'));
SELECT queue_ack(lease_id) FROM queue_pop('from', partition => 'done');
SELECT attempt FROM queue_pop('from', partition => 'leased', lease => '1 h');
SELECT queue_nack(lease_id) FROM queue_pop('from', partition => 'retry');
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('from', partition => 'retry');
SELECT queue_reject(lease_id, reason => 'no stock') FROM queue_pop('from', partition => 'dead');
CREATE TABLE exported OF qlog_export_row;
INSERT INTO exported SELECT * FROM queue_export('from');
SET client_min_messages = warning;
SELECT ordinal, state, partition, attempts, deliver_at > now() AS later, expires_at > now() AS expires, dedup_id, headers, payload, payload_bytes
FROM exported ORDER BY ordinal;
SELECT state, partition, attempts, payload, reason FROM queue_export('from', dead_letters => true);
SELECT p, g, d, (SELECT count(*) FROM queue_export('from', p, g, d)) FROM (VALUES ('ordered', NULL, NULL), ('', NULL, false),
	('none', NULL, false), (NULL, 'audit', false), (NULL, 'audit', true), ('ordered', NULL, true)) AS v (p, g, d);

-- A rolled-back import leaves no trace. A partial one is completed by repeating it.
CREATE TABLE imported (message_id uuid PRIMARY KEY);
BEGIN;
SELECT count(queue_import('to', m, 'imported')) FROM exported AS m;
ROLLBACK;
SELECT queue_import('to', m, 'imported') FROM exported AS m WHERE ordinal <= 2 ORDER BY ordinal;
SELECT queue_import('to', m, 'imported') FROM exported AS m ORDER BY ordinal;
SELECT count(*), bool_and(to_json(m)::jsonb - 'ordinal' = to_json(e)::jsonb - 'ordinal') AS same FROM exported AS m JOIN queue_export('to') AS e USING (message_id);
-- Consumers see the old time and go on counting. The message is found by its id, and its dedup id counts.
SELECT p.attempt, p.pushed_at = e.pushed_at AS same_time, queue_reject(lease_id)
FROM queue_pop('to', partition => 'retry') AS p JOIN exported AS e USING (message_id);
SELECT attempts FROM qlog_dead_letters WHERE queue = 'to';
SELECT queue_redrive('to');
SELECT attempt FROM queue_pop('to', partition => 'retry', auto_ack => true);
SELECT p.payload, queue_push('to', '0', 'ordered', 'id 2') = e.message_id AS duplicate, queue_import('to', e, NULL)
FROM exported AS e, queue_peek_message('to', e.message_id) AS p WHERE e.dedup_id = 'id 2';
SELECT bool_or(queue_import('to', m, 'imported')) AS again FROM exported AS m;

-- Two old messages may have the same dedup id, and an expired message is not delivered.
CREATE FUNCTION message(json) RETURNS qlog_export_row RETURN json_populate_record(NULL::qlog_export_row, $1);
SELECT queue_import('to', message(m), NULL) FROM json_array_elements('[
	{"payload": 1, "partition": "old", "dedup_id": "d", "message_id": "01000000-0000-7000-8000-000000000001"},
	{"payload": 2, "partition": "old", "dedup_id": "d", "message_id": "01100000-0000-7000-8000-000000000002", "attempts": 2147483647},
	{"payload": 3, "partition": "old", "expires_at": "epoch"}]') AS m;
SELECT payload, attempt FROM queue_pop('to', 10, partition => 'old');

-- Mistakes.
\pset format unaligned
SELECT outcome(format('SELECT queue_import(''to'', message(%L), NULL)', m)) FROM json_array_elements('[{}, {"payload": 1, "payload_bytes": "a"},
	{"payload": 1, "attempts": -1}, {"payload": 1, "pushed_at": "infinity"}, {"payload": 1, "message_id": "01000000-0000-4000-8000-000000000001"}]') AS m;
CREATE UNLOGGED TABLE fleeting (message_id uuid PRIMARY KEY);
SELECT left(outcome(s), 5), s FROM unnest(ARRAY[
	$$SELECT queue_import('to', message('{"payload": 1}'), 'imported')$$,
	$$SELECT queue_import('to', m, 'fleeting') FROM exported AS m$$, $$SELECT queue_import('to', m, 'pg_class') FROM exported AS m$$,
	$$SELECT queue_import('to', m, 1) FROM exported AS m$$, $$SELECT queue_import('to', m, 'exported') FROM exported AS m$$,
	$$SELECT queue_import('none', m, NULL) FROM exported AS m$$, $$SELECT queue_import('to', NULL, NULL)$$,
	$$SELECT queue_export('none')$$, $$SELECT queue_export('from', consumer_group => 'none')$$,
	$$INSERT INTO qlog_dumped_queues VALUES ('q', '{queue_drop,a,b}')$$, $$INSERT INTO qlog_dumped_queues VALUES ('q', '{queue_create}')$$,
	$$INSERT INTO qlog_dumped_queues VALUES ('q', NULL)$$, $$SELECT qlog_restore_definition()$$,
	$$SELECT qlog_adopt()$$, $$SELECT qlog_adopt(roles => '[]')$$, $$SELECT qlog_remove_files(false)$$]) AS s;
DROP FUNCTION message;
DROP TABLE exported, imported, fleeting;
SELECT queue_drop('from'), queue_drop('to');
