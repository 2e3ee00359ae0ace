-- A message may have qlog.max_message_size, a transaction qlog.max_transaction_bytes, and as many partitions and messages as it likes.
SET qlog.max_message_size = '8kB';
SELECT outcome($$SELECT queue_push('limits', to_json(repeat('x', 8190)))$$);
SELECT outcome($$SELECT queue_push('limits', to_json(repeat('x', 8191)))$$);
SELECT outcome($$SELECT queue_push('limits', convert_to(repeat('x', 8192), 'UTF8'))$$);
SELECT outcome($$SELECT queue_push('limits', convert_to(repeat('x', 8193), 'UTF8'))$$);
SELECT outcome($$SELECT queue_push('limits', '1', headers => to_json(repeat('x', 8190)))$$);
SELECT outcome($$SELECT * FROM queue_push_batch('limits', ARRAY['1', to_json(repeat('x', 8191))::text])$$);
SELECT outcome($$SELECT queue_push_batch_bytea('limits', ARRAY[convert_to(repeat('x', 8193), 'UTF8')])$$);
SELECT outcome($$SELECT queue_push_batch_json('limits', json_build_array(repeat('x', 8191)))$$);
SELECT outcome($$SELECT queue_transaction(jsonb_build_array(jsonb_build_object('op', 'push', 'queue', 'limits', 'payload', repeat('x', 8191))))$$);
RESET qlog.max_message_size;
SELECT length(coalesce(payload::text, encode(payload_bytes, 'escape'))) FROM queue_peek('limits');

-- As it is set: 16 MB, and one byte more; nothing at all; a megabyte.
SHOW qlog.max_message_size;
SELECT bytes, outcome(format('SELECT queue_push(%L, to_json(repeat(%L, %s)))', 'limits 2', 'x', bytes - 2)) AS json, outcome(format('SELECT queue_push(%L, convert_to(repeat(%L, %s), %L))', 'limits 2', 'y', bytes, 'UTF8')) AS bytea
FROM unnest(ARRAY[3, 1048576, 16777216, 16777217]) AS bytes;
SELECT outcome($$SELECT queue_push('limits 2', ''::bytea)$$), outcome($$SELECT queue_push('limits 2', '')$$);
SELECT length(payload::text) AS json, length(payload_bytes) AS bytea, trim('"xy' FROM coalesce(payload::text, encode(payload_bytes, 'escape'))) = '' AS same FROM queue_pop('limits 2', 100);
SELECT queue_drop('limits 2');

SET qlog.max_transaction_bytes = '1MB';
BEGIN;
SELECT count(queue_push('limits', to_json(repeat('x', 100000)))) FROM generate_series(1, 10);
SELECT outcome($$SELECT queue_push('limits', to_json(repeat('x', 100000)))$$);
SELECT outcome($$SELECT queue_push('limits', '"small"')$$);
SAVEPOINT a;
SELECT queue_push('limits', '"smaller"') IS NOT NULL AS pushed;
ROLLBACK TO a;
COMMIT;
-- What a savepoint gave back can be used again.
DO $$
BEGIN
	FOR i IN 1..100 LOOP
		BEGIN
			PERFORM queue_push('limits', to_json(repeat('x', 500000)));
			RAISE EXCEPTION 'undo';
		EXCEPTION WHEN raise_exception THEN
		END;
	END LOOP;
END $$;
RESET qlog.max_transaction_bytes;
-- By default there is no limit: what is beyond a few megabytes goes to a file, and what is beyond one entry to others.
SHOW qlog.max_transaction_bytes;
BEGIN;
SELECT count(queue_push('limits', to_json(repeat('x', 1000000)))) FROM generate_series(1, 40);
SAVEPOINT a;
SELECT count(queue_push('limits', to_json(repeat('y', 1000000)))) FROM generate_series(1, 20);
ROLLBACK TO a;
SELECT count(queue_push('limits', to_json(repeat('z', 1000000)))) FROM generate_series(1, 20);
SAVEPOINT b;
SELECT count(queue_push('limits', to_json(repeat('y', 10)))) FROM generate_series(1, 20);
ROLLBACK TO a;
SELECT count(queue_push('limits', to_json(i || repeat('z', 1000000)))) FROM generate_series(1, 30) AS i;
COMMIT;
SELECT left(payload->>0, 1) IN ('x') AS x, count(*), bool_and(length(payload::text) > 1000000) AS whole FROM queue_peek('limits', batch => 100) WHERE length(payload::text) > 900000 GROUP BY 1 ORDER BY 1;
SELECT array_agg(left(payload #>> '{}', 2) ORDER BY "position") FILTER (WHERE left(payload #>> '{}', 1) <> 'x') FROM queue_peek('limits', batch => 100) WHERE length(payload::text) > 900000;

-- 5,000 partitions, each with a message of before and one of after the others; nothing when it is rolled back.
SELECT count(*) FROM queue_push_batch('wide', array_fill('1'::text, ARRAY[5000]), (SELECT array_agg(i::text) FROM generate_series(1, 5000) AS i));
BEGIN;
SELECT count(queue_push('wide', '2', i::text)) FROM generate_series(1, 5000) AS i;
SAVEPOINT a;
SELECT count(queue_push('wide', '"undone"', i::text)) FROM generate_series(1, 5000) AS i;
ROLLBACK TO a;
SELECT count(queue_push('wide', '3', (5001 - i)::text)) FROM generate_series(1, 5000) AS i;
SELECT ready FROM depth WHERE queue = 'wide';
COMMIT;
SELECT ready FROM depth WHERE queue = 'wide';
BEGIN;
SELECT count(queue_push('wide', '4', i::text)) FROM generate_series(1, 5000) AS i;
ROLLBACK;
SELECT messages, count(*) FROM (SELECT partition, string_agg(payload::text, ' ' ORDER BY "position") AS messages FROM generate_series(1, 5) AS i, queue_pop('wide', 20000 + i, auto_ack => true) GROUP BY 1) AS m GROUP BY 1;
-- Messages with dedup ids, delayed ones, and an answer beside them; the twins of the second time are dropped.
SELECT count(*) FROM queue_push_batch('wide', array_fill('5'::text, ARRAY[3000]), (SELECT array_agg(i::text) FROM generate_series(1, 3000) AS i), (SELECT array_agg('d' || i) FROM generate_series(1, 3000) AS i));
BEGIN;
SELECT count(*) FROM queue_push_batch('wide', array_fill('6'::text, ARRAY[5000]), (SELECT array_agg(i::text) FROM generate_series(1, 5000) AS i), (SELECT array_agg('d' || i) FROM generate_series(1, 5000) AS i));
SELECT count(queue_push('wide', '7', (i % 10)::text, deliver_at => '3000-01-01'::timestamptz + (i / 2000) * interval '1 day')) FROM generate_series(1, 5000) AS i;
SELECT count(*) FROM queue_pop('wide', 2000, auto_ack => true);
COMMIT;
SELECT ready, leased FROM depth WHERE queue = 'wide';
SELECT delayed, deduplicated FROM qlog_stat_queues WHERE queue = 'wide';
-- A queue of the same transaction, with everything in it; and one that is dropped in the end.
BEGIN;
SELECT queue_create('wide 2', '{"max_bytes": 1000}');
SELECT queue_set('wide 2', 'max_bytes', '1000000000');
SELECT count(queue_push('wide 2', to_json(i), i::text)) FROM generate_series(1, 3000) AS i;
SELECT queue_drop('wide');
SELECT count(queue_push('wide 3', to_json(i), (i % 7)::text)) FROM generate_series(1, 3000) AS i;
ROLLBACK;
SELECT queue FROM qlog_queues WHERE queue LIKE 'wide%' ORDER BY 1;
BEGIN;
SELECT queue_create('wide 2', '{"max_bytes": 1000}');
SELECT queue_set('wide 2', 'max_bytes', '1000000000');
SELECT queue_subscribe('wide 2', 'g', 'oldest');
SELECT count(queue_push('wide 2', to_json(i), i::text)) FROM generate_series(1, 3000) AS i;
SELECT queue_drop('wide');
COMMIT;
SELECT count(*), sum((payload #>> '{}')::int) FROM generate_series(1, 3) AS i, queue_pop('wide 2', 4000 + i, consumer_group => 'g');
SELECT outcome($$SELECT queue_pop('wide')$$);
-- Too much for max_bytes: nothing of it is there.
SELECT queue_set('wide 2', 'max_bytes', '300000');
SELECT outcome($$SELECT queue_push('wide 2', to_json(repeat('x', 1000)), i::text) FROM generate_series(1, 5000) AS i$$);
DO $$ BEGIN PERFORM queue_push('wide 2', to_json(repeat(md5(i::text), 10)), i::text) FROM generate_series(1, 3000) AS i; END $$;
SELECT lag FROM qlog_stat_consumer_groups WHERE queue = 'wide 2' AND consumer_group = '';
SELECT queue_drop('wide 2'), queue_drop('wide 3', true);
