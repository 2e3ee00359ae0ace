-- queue_pop_json returns the same messages as queue_pop, which reads them in another group here.
SELECT queue_create('js"on'), queue_subscribe('js"on', 'rows');
SELECT count(*) FROM queue_pop_json('js"on', wait => '1 ms');
SELECT count(queue_push('js"on', p)) FROM unnest(ARRAY['{"a":  [1, null], "a": "é"}', '[]', '1e3', to_json(repeat('x', 100000))::text]) AS p;
SELECT count(queue_push('js"on', p)) FROM unnest(ARRAY['', '\x00ff5c22', repeat('y', 5000)]::bytea[]) AS p;
SELECT count(queue_push('js"on', '1', 'a"b\é', E'\n"\\é' || repeat(E'\x1f', 1000), '{"h": null}'));
SELECT queue_import('js"on', json_populate_record(NULL::qlog_export_row, '{"payload": 2, "attempts": 2, "pushed_at": "2001-02-03 04:05:06.07+02"}'), NULL);
SET bytea_output = escape;
CREATE TEMP TABLE batch AS SELECT * FROM queue_pop_json('js"on', 100, lease => '1 h');
RESET bytea_output;
CREATE TEMP TABLE popped AS SELECT * FROM queue_pop('js"on', 100, 'rows');
UPDATE popped SET lease_id = NULL, leased_until = NULL;
SELECT j.partition, j.position, j::text = p::text AS same
FROM batch, json_populate_recordset(NULL::qlog_message, messages) AS j LEFT JOIN popped AS p USING (message_id) ORDER BY 1, 2;
SELECT e ->> 'pushed_at' AS in_utc FROM batch, json_array_elements(messages) AS e WHERE e ->> 'attempt' = '3';
SELECT leased_until > now() + '50 min' AS runs, queue_ack(lease_id) FROM batch;

-- A NULL column is left out, but a payload of null is not. With several queues, a message names its own.
SELECT count(*) FROM queue_push_batch('js"on', ARRAY['null', '2', '3']);
SELECT (messages -> 0)::jsonb - 'message_id' - 'pushed_at' AS message FROM queue_pop_json(ARRAY['js"on'], auto_ack => true, fair => true);

-- A rollback gives the batch back.
BEGIN;
SELECT json_array_length(messages) FROM queue_pop_json('js"on', 10, max_bytes => 1);
ROLLBACK;
SELECT lag, leased FROM qlog_stat_consumer_groups WHERE queue = 'js"on' AND consumer_group = '';
SELECT queue_drop('js"on');
