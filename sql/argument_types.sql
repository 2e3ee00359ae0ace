-- JSON arguments take json, jsonb, text and varchar. Only jsonb changes the spelling.
SELECT outcome(format($$SELECT queue_push('typed', payload => '[1,1]'::%1$s, headers => '{"h":1}'::%1$s),
	(SELECT queue_push_batch('typed', ARRAY['[2,2]']::%1$s[], headers => ARRAY['{"h":2}']::%1$s[])),
	(SELECT queue_push_batch_json('typed', '[[3,3]]'::%1$s, headers => '{"h":3}'::%1$s)),
	queue_transaction('[{"op": "push", "queue": "typed", "payload": 4}]'::%1$s)$$, type))
FROM unnest(ARRAY['json', 'jsonb', 'text', 'varchar']) AS type;
SELECT payload, headers FROM queue_pop('typed', 100, auto_ack => true);

-- Text that is not JSON is refused everywhere. In a batch, the error names the element.
SELECT queue_push('typed', payload => '{');
SELECT queue_push('typed', '1', headers => '{');
SELECT queue_push_batch_json('typed', '[1, x]');
SELECT queue_push_batch_json('typed', '[1]', headers => '');
SELECT queue_push_batch('typed', ARRAY['1', '2', 'x']);
SELECT queue_push_batch('typed', ARRAY['1', NULL]::jsonb[]);
SELECT queue_push_batch('typed', ARRAY['1', '2'], partitions => ARRAY['a', E'\n']);
SELECT queue_push_batch_bytea('typed', ARRAY['1', '2']::bytea[], headers => ARRAY['x', NULL]);
SELECT queue_transaction('[{"op": "push", "queue": "typed", "payload": 1}, {"op": "push", "queue": "", "payload": 1}]');
SET qlog.max_message_size = 1;
SELECT queue_push_batch_json('typed', jsonb_build_array(1, repeat('x', 2000)));
RESET qlog.max_message_size;
SELECT ready FROM depth WHERE queue = 'typed';

-- Durations may be strings.
SELECT count(queue_push('typed', '1', delay => d, ttl => '1 day'::varchar)) FROM unnest(ARRAY['0 s', '1 h']) AS d;
SELECT round(extract(epoch FROM leased_until - now()) / 3600) AS leased,
	round(extract(epoch FROM queue_renew(lease_id, '5 h'::text) - now()) / 3600) AS renewed, queue_release(lease_id, delay => '1 h'::text)
FROM queue_pop('typed', 2, wait => '1 s'::text, lease => '3 h'::varchar);
SELECT ready, delayed FROM depth WHERE queue = 'typed';
SELECT queue_push('typed', '1', delay => 'soon'::text);

-- PostgREST chooses among overloads by the names of the arguments. No set of names may fit two functions.
WITH f AS (SELECT oid, proname, proargnames[1:pronargs] AS names, proargnames[1:pronargs - pronargdefaults] AS required
	FROM pg_proc WHERE probin = '$libdir/qlog')
SELECT count(*) > 0 AS overloads, count(*) FILTER (WHERE a.required <@ b.names AND b.required <@ a.names) AS ambiguous
FROM f a JOIN f b ON a.proname = b.proname AND a.oid < b.oid;
-- It converts the body of a request like this.
SELECT count(queue_push(queue := b.queue, payload := b.payload, headers := b.headers, ttl := b.ttl))
FROM json_to_record('{"queue": "typed", "payload": {"a": 1}, "headers": {"h": 1}, "ttl": "1 h"}')
	AS b(queue text, payload qlog_json, headers qlog_json, ttl qlog_interval);
SELECT count(*) FROM json_to_record('{"queue": "typed", "payloads": [{"a": 2}, {"a": 3}]}') AS b(queue text, payloads qlog_json[]),
	queue_push_batch(queue := b.queue, payloads := b.payloads);
SELECT payload, headers FROM json_to_record('{"queues": ["typed"], "batch": 5}') AS b(queues text[], batch int),
	queue_pop(queues := b.queues, batch := b.batch);
SELECT queue_drop('typed');
