-- Elements of one JSON array, byte for byte, in order.
SELECT count(*) FROM queue_push_batch_json('array', '[1, "a, ]\" \\", {"b" : [1,2 ,{"c": "]"}]},[[]] ,null,true , -1.50e3,""]');
SELECT "position", payload, partition FROM queue_peek('array', batch => 20);
SELECT count(*) FROM queue_push_batch_json('array', E' \n[\t{"x":  1}\r\n,\n 2 ] ', 'p', '{"h": 1}');
SELECT "position", payload, headers FROM queue_peek('array', 'p');
-- The ids come in the order of the input.
WITH pushed AS (SELECT id, n FROM queue_push_batch_json('array 2', (SELECT json_agg(i) FROM generate_series(1, 1000) AS i)) WITH ORDINALITY AS p(id, n))
SELECT count(*), count(DISTINCT id), min(n), max(n) FROM pushed;
SELECT count(*), min(payload::text::int), max(payload::text::int) FROM queue_peek('array 2', batch => 2000);
SELECT count(*) FROM (SELECT payload::text::int AS v, "position" AS p FROM queue_peek('array 2', batch => 2000)) AS q WHERE v <> p + 1;
-- None at all.
SELECT count(*) FROM queue_push_batch_json('array 3', '[]');
SELECT count(*) FROM queue_push_batch_json('array 3', ' [ ] ');
SELECT count(*) FROM queue_peek('array 3');
-- All or none; with the transaction.
BEGIN;
SELECT count(*) FROM queue_push_batch_json('array 3', '[1, 2]');
ROLLBACK;
SELECT count(*) FROM queue_peek('array 3');
-- A caller who stops reading has pushed all the same.
SELECT count(*) FROM (SELECT queue_push_batch_json('array 3', '[1, 2, 3]') LIMIT 1) AS one;
SELECT count(*) FROM queue_peek('array 3');
-- Wrong arguments.
SELECT outcome($$SELECT queue_push_batch_json('array', '{"a": [1]}')$$);
SELECT outcome($$SELECT queue_push_batch_json('array', '"[1]"')$$);
SELECT outcome($$SELECT queue_push_batch_json('array', '[1, 2')$$);
SELECT outcome($$SELECT queue_push_batch_json('array', NULL)$$);
SELECT outcome($$SELECT queue_push_batch_json(NULL, '[1]')$$);
SELECT outcome($$SELECT queue_push_batch_json('', '[1]')$$);
-- An array that is wrong at its end creates no queue.
SELECT left(outcome($$SELECT queue_push_batch_json('array 4', '[1, 2] 3')$$), 5);
SELECT count(*) FROM qlog_queues WHERE queue = 'array 4';
-- Random arrays, most of them damaged in one place: PostgreSQL's parser must refuse the same ones and find the same elements.
CREATE FUNCTION pg_temp.pick(VARIADIC a text[]) RETURNS text LANGUAGE sql AS 'SELECT a[1 + floor(random() * cardinality(a))]';
CREATE FUNCTION pg_temp.value(depth int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	n int := CASE WHEN depth = 1 AND random() < 0.1 THEN 40 ELSE random() * 3 END;
BEGIN
	RETURN pg_temp.pick('', '', ' ', E'\n\t') || CASE floor(random() * CASE depth WHEN 0 THEN 2 ELSE 4.2 END)
		WHEN 0 THEN pg_temp.pick('null', 'true', 'false', '0', '-12.50', '1e30', '2E-3')
		WHEN 1 THEN format('"%s%s"', repeat('x', (random() * 40)::int), pg_temp.pick('', '\"', '\\', '\n', '\u001f', U&'\00e4', '],', E'\x7f/'))
		WHEN 2 THEN format('[%s]', (SELECT string_agg(pg_temp.value(depth - 1), ',') FROM generate_series(1, n)))
		WHEN 3 THEN format('{%s}', (SELECT string_agg(format('"%s":%s', i * i, pg_temp.value(depth - 1)), ' ,') FROM generate_series(1, n) i))
		ELSE repeat('[', 62 + n) || pg_temp.value(0) || repeat(']', 62 + n) END;
END $$;
SET debug_discard_caches = 0; -- Without caches, this would take very long.
SELECT setseed(0.5) \gset
CREATE TEMP TABLE arrays AS SELECT i, format('[%s,%s ]', pg_temp.value(2), pg_temp.value(1)) AS whole FROM generate_series(1, 300) i;
CREATE TEMP TABLE texts AS SELECT i * 10 + k AS n, CASE k WHEN 0 THEN whole ELSE overlay(whole
	PLACING pg_temp.pick('', '"', '\', ',', ':', '[', ']', '{', '}', '1', '.', ' ', E'\n') FROM 2 + floor(random() * length(whole))::int FOR k % 2) END AS t
FROM arrays, generate_series(0, 9) k ORDER BY 1;
CREATE TEMP TABLE verdicts AS SELECT *, left(outcome(format('SELECT %L::json', t)), 5) AS theirs,
	left(outcome(format('SELECT queue_push_batch_json(''array 4'', %L)', t)), 5) AS ours FROM texts ORDER BY n;
RESET debug_discard_caches;
SELECT theirs, ours, count(*) > 500 AS many FROM verdicts GROUP BY 1, 2 ORDER BY 1, 2;
SELECT ARRAY(SELECT payload::text FROM queue_peek('array 4', batch => 10000)) =
	ARRAY(SELECT e::text FROM verdicts, json_array_elements(t::json) WITH ORDINALITY AS a(e, k) WHERE theirs = 'ok' ORDER BY n, k) AS same;
-- jsonb arrives exactly as PostgreSQL prints it.
SELECT count(*), bool_and(j::qlog_json::text = j::text) AS same
FROM arrays, unnest(ARRAY[whole::jsonb, whole::jsonb->0, whole::jsonb->1, jsonb_build_object(whole, '')]) j;
SELECT queue_drop('array 4');
