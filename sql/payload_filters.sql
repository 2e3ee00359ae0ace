-- A condition on a payload's field gives the rows of a plain scan, however the payload is spelled.
\pset format unaligned
CREATE FUNCTION pick(seed int, VARIADIC choices text[]) RETURNS text LANGUAGE sql
RETURN choices[1 + (hashint4(seed) & 65535) % cardinality(choices)];
CREATE FUNCTION blank(seed int) RETURNS text LANGUAGE sql RETURN pick(seed, '', '', ' ', E'\n\t', E' \r');
CREATE TABLE spellings AS SELECT
	ARRAY['"f"', '"f"', '"f"', '"\u0066"', '"F"', '"g"', '"g"', '"x\"f"', '"é"', '"\u00e9"', '"a/b"', '"a\/b"', '"0"', '""', '"\\"'] AS keys,
	ARRAY['17', '170', '1', '-17', '17.0', '17.50', '17.5', '1.7e1', '17E0', '0', '-0', '-0.0', 'true', 'false', 'null', '"17"', '"017"', '" +17"',
		'"1\u0037"', '"true"', '"null"', '""', '"ann"', '"ANN"', '"ann "', '"a\"n"', '"a\\"', '"\\u0066"', '"é"', '"\u00e9"', '"\ud83d\ude00"', '"😀"',
		'"a\/b"', '"a\nb"', '"f"', '"\"f\": 17"', '"{\"f\": 17}"', '[17]', '["ann", 1]', '{}', '{"f":17}', '[{"f" : "ann"}]', '{"f": {"f": 1.7e1}}'] AS "values";
CREATE FUNCTION member(seed int) RETURNS text LANGUAGE sql
RETURN (SELECT blank(seed) || pick(seed + 1, VARIADIC keys) || blank(seed + 2) || ':' || blank(seed + 3) || pick(seed + 4, VARIADIC "values") || blank(seed + 5)
	FROM spellings);
SELECT queue_create('sieved');
SELECT count(queue_push('sieved', CASE i % 10
	WHEN 0 THEN (SELECT pick(i, VARIADIC "values") FROM spellings)
	WHEN 1 THEN '[{' || member(20 * i) || '}]'
	WHEN 2 THEN '{"g": {' || member(20 * i) || '}}'
	ELSE '{' || member(20 * i) || ',' || member(20 * i + 10) || '}' END)) FROM generate_series(1, 600) i;
SELECT count(queue_push('sieved', bytes)) FROM unnest(ARRAY['{"f": 17}', '', '\x00ff']::bytea[]) bytes;

-- IS TRUE hides a condition from the sieve. Returns the number of rows, or raises an error if the two scans differ.
CREATE FUNCTION compare(condition text, queue text DEFAULT 'sieved') RETURNS int LANGUAGE plpgsql AS $$
DECLARE
	query text := 'SELECT array_agg(message_id ORDER BY message_id) FROM qlog_messages WHERE queue = $1 AND ';
	sieved uuid[];
	plain uuid[];
BEGIN
	EXECUTE query || '(' || condition || ')' INTO sieved USING queue;
	EXECUTE query || '(' || condition || ') IS TRUE' INTO plain USING queue;
	ASSERT sieved IS NOT DISTINCT FROM plain, condition;
	RETURN coalesce(cardinality(plain), 0);
END $$;
CREATE VIEW texts AS SELECT DISTINCT text FROM spellings, unnest("values") v, LATERAL (VALUES (v::json #>> '{}'), (v::jsonb #>> '{}')) AS forms (text);
SELECT form, sum(compare(format(form, text))) > 0 AS has_rows FROM texts, unnest(ARRAY[
	$$payload->>'f' = %L$$, $$%L = payload::jsonb->>'f'$$, $$payload->>'é' = %L$$, $$payload->>'a/b' = %L$$, $$payload->>'' = %L$$,
	$$payload->'g'->>'f' = %L$$, $$payload #>> '{0,f}' = %L$$, $$payload::jsonb #>> '{f,0}' = %L$$, $$payload->>'f' IN (%L, 'ann', NULL)$$,
	$$payload->>'f' = %L AND payload->>'g' <> ''$$]) form GROUP BY form ORDER BY form COLLATE "C";
SELECT form, sum(compare(format(form, v))) > 0 AS has_rows FROM spellings, unnest("values") v, unnest(ARRAY[
	$$payload::jsonb @> %L$$, $$payload::jsonb @> jsonb_build_object('f', %L::jsonb)$$, $$payload::jsonb->'g' @> jsonb_build_object('é', %L::jsonb)$$]) form
GROUP BY form ORDER BY form COLLATE "C";

-- Conditions that look similar.
CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
SELECT condition, compare(condition) > 0 AS has_rows FROM unnest(ARRAY[
	$$payload->>'f' = 'Ann' COLLATE any_case$$, $$payload->>'f' = 'ann' COLLATE "und-x-icu"$$, $$payload->>'f' <> 'ann'$$,
	$$payload->>'f' = ALL ('{}')$$, $$payload->>'f' = payload->>'g'$$, $$payload->>'f' = 'ann' OR payload->>'g' = '17'$$,
	$$payload->>'f' = (SELECT NULL)$$, $$payload::jsonb @> (SELECT NULL::jsonb)$$]) condition;

-- A cast to an integer reads several spellings, and JSON within a string has no escapes left.
SELECT count(queue_push('cast', '{"f": ' || v || ', "g": "{\"f\": 17}"}'))
FROM queue_create('cast'), unnest('{17, 18, -17, 0, -0, "null"}'::text[] || ARRAY['"17"', '"017"', '" +17 "', '"1\u0037"', '"18"']) v;
SELECT condition, compare(condition, 'cast') FROM unnest(ARRAY[
	$$(payload->>'f')::int = 17$$, $$0 = (payload->>'f')::bigint$$, $$(payload::jsonb->>'f')::smallint IN (-17, 18)$$, $$(payload->>'f')::int > 17$$,
	$$(payload->>'f')::numeric = 17.0$$, $$(payload->>'g')::json->>'f' = '17'$$]) condition;

-- Values may be long, and may change from one pass to the next. Pages, uncommitted pushes and dead letters are sieved too.
BEGIN;
SELECT count(queue_push('cast', json_build_object('f', repeat('x', n)))) FROM unnest('{65535, 65536, 65537}'::int[]) n;
SELECT n, (SELECT count(*) FROM qlog_messages WHERE queue = 'cast' AND payload->>'f' = repeat('x', n)) AS equal,
	(SELECT count(*) FROM qlog_messages WHERE queue = 'cast' AND payload::jsonb @> jsonb_build_object('f', repeat('x', n))) AS contains
FROM unnest('{0, 1, 65535, 65536}'::int[]) n;
ROLLBACK;
SELECT position FROM qlog_messages WHERE queue = 'cast' AND payload->>'f' = '17' ORDER BY position DESC LIMIT 2;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'cast' AND payload->>'f' IN ('18', '-17');
SELECT payload->'f' AS f FROM qlog_dead_letters WHERE queue = 'cast' AND payload->>'f' = '18' ORDER BY position;

-- PostgreSQL tests only what has passed the sieve. A role that may not read payloads learns nothing from that number.
CREATE FUNCTION tested_in_vain(condition text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	plan json;
BEGIN
	EXECUTE 'EXPLAIN (ANALYZE, FORMAT JSON) SELECT FROM qlog_messages WHERE queue = ''orders'' AND ' || condition INTO plan;
	RETURN plan->0->'Plan'->>'Rows Removed by Filter';
END $$;
SELECT count(queue_push('orders', format('{"name": "Ren\u00e9e\n", "customer": %s, "sum": 17, "to": {"city": "c%1$s"}}', i)))
FROM queue_create('orders'), generate_series(1, 200) i;
SELECT condition, tested_in_vain(condition) FROM unnest(ARRAY[
	$$payload->>'customer' = '17'$$, $$(payload->>'customer')::int = ANY ('{17, 18}')$$, $$payload #>> '{to,city}' = 'c17'$$,
	$$payload->>'sum' = '17' AND payload->'to'->>'city' = 'c17'$$, $$payload::jsonb @> '{"to": {"city": "c17"}}'$$,
	$$(payload->>'customer' = '17') IS TRUE$$]) condition;
CREATE ROLE regress_sieve_monitor IN ROLE pg_monitor;
SET ROLE regress_sieve_monitor;
SELECT tested_in_vain($$payload->>'customer' = '17'$$);
RESET ROLE;

DROP ROLE regress_sieve_monitor;
SELECT queue_drop('sieved'), queue_drop('cast'), queue_drop('orders');
DROP VIEW texts;
DROP FUNCTION member, blank, pick, compare, tested_in_vain;
DROP TABLE spellings;
DROP COLLATION any_case;
