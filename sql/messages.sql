-- qlog_messages shows each unfinished message for each group, and tables on the server queue_copy show each once.
SET client_min_messages = warning;
CREATE TEMP VIEW m AS
SELECT consumer_group AS g, partition AS p, position, state, attempt, payload::text,
       CASE WHEN visible_at > clock_timestamp() THEN 'later' WHEN visible_at IS NOT NULL THEN 'now' END AS visible
FROM qlog_messages WHERE queue = 'table';
SELECT queue_create('table', '{"retry_delay": "1 h"}') \gset
SELECT queue_subscribe('table', 'other') \gset
SELECT count(*) FROM queue_push_batch('table', ARRAY['1', '2', '3', '4', '5', '6']);
SELECT queue_push('table', '7', 'key', dedup_id => 'seven', headers => '{"h": 1}') AS keyed \gset
SELECT queue_push('table', '8', 'key', delay => '1 h') AS delayed \gset
SELECT count(*) FROM queue_pop('table', 1, partition => '', auto_ack => true);
SELECT queue_reject(lease_id), message_id AS dead FROM queue_pop('table', 1, partition => '') \gset
SELECT queue_nack(lease_id) FROM queue_pop('table', 1, partition => '');
SELECT lease_id AS lease, message_id AS leased FROM queue_pop('table', 1, partition => '', lease => '1 h') \gset
SELECT * FROM m ORDER BY g, payload;
SELECT message_id = :'keyed' AS id, headers, dedup_id, payload_bytes, expires_at, pushed_at BETWEEN now() - interval '1 h' AND now() AS pushed
FROM qlog_messages WHERE queue = 'table' AND consumer_group = '' AND payload::text = '7';

-- A pushed condition selects exactly the rows that PostgreSQL's own filter does, and leaves no filter behind.
CREATE FUNCTION pg_temp.compare(condition text, OUT n bigint, OUT same boolean, OUT pushed boolean) LANGUAGE plpgsql AS $$
DECLARE
	rows constant text := 'SELECT count(*), array_agg((consumer_group, message_id, state)::text ORDER BY consumer_group, message_id) FROM ';
	found text[];
	wanted text[];
	plan json;
BEGIN
	EXECUTE rows || '(SELECT * FROM qlog_messages OFFSET 0) m WHERE ' || condition INTO n, wanted;
	EXECUTE rows || 'qlog_messages WHERE ' || condition INTO n, found;
	EXECUTE 'EXPLAIN (FORMAT JSON) SELECT * FROM qlog_messages WHERE ' || condition INTO plan;
	same := found IS NOT DISTINCT FROM wanted;
	pushed := plan->0->'Plan'->'Filter' IS NULL;
END $$;
BEGIN;
SELECT queue_push('table', '9', 'new') AS own \gset
SELECT label, c.* FROM unnest(ARRAY[
	'true', $$consumer_group = 'other'$$, $$consumer_group IN ('', 'none', NULL)$$, $$partition = 'key'$$, $$partition = ''::varchar$$,
	$$partition IN ('key', 'new', 'key', repeat('x', 300))$$, $$partition = ANY ('{}')$$, $$partition = (SELECT NULL::text)$$,
	$$state = 'ready'$$, $$state = 'leased'$$, $$state = 'retrying'$$, $$state = 'delayed'$$, $$state = 'dead'$$, $$state = 'uncommitted'$$,
	$$state IN ('leased', 'dead', 'done')$$, $$state <> 'ready'$$, $$state = 'dead' AND partition = 'key'$$,
	'position = 1', 'position >= 2 AND position < 4', '3 < position', 'position <= 2::smallint', 'position > -5', 'position < 0',
	'position > 9223372036854775807', 'position <= 9223372036854775807', 'position IN (1, 2)',
	$$message_id = '@keyed'$$, $$message_id = '@delayed'$$, $$message_id = '@dead'$$, $$message_id = '@leased'$$, $$message_id = '@own'$$,
	$$message_id IN ('@dead', '@own', '@dead') AND state = 'dead'$$, $$message_id = '@keyed' AND partition = ''$$,
	$$message_id = '00000000-0000-7000-8000-000000000000'$$]) label,
	pg_temp.compare($$queue = 'table' AND $$ || replace(replace(replace(replace(replace(label,
		'@keyed', :'keyed'), '@delayed', :'delayed'), '@dead', :'dead'), '@leased', :'leased'), '@own', :'own')) c;
SELECT label, c.* FROM unnest(ARRAY[$$queue IN ('table', 'missing', '', 'table')$$, $$queue = 'qlog_reserved'$$]) label, pg_temp.compare(label) c;
ROLLBACK;
EXPLAIN (COSTS OFF) SELECT * FROM qlog_messages WHERE queue = 'table' AND state IN ('ready', 'dead') AND position > 2 AND attempt > 0 LIMIT 1;

-- A join looks each id up, and two scans of one statement do not disturb each other.
CREATE TEMP TABLE orders AS SELECT unnest(ARRAY[:'keyed', :'delayed', :'dead', NULL]::uuid[]) AS job;
ANALYZE orders;
EXPLAIN (COSTS OFF) SELECT * FROM orders JOIN qlog_messages ON message_id = job AND queue = 'table';
SELECT state, payload FROM orders LEFT JOIN qlog_messages ON message_id = job AND queue = 'table' AND consumer_group = '' ORDER BY 1;
SELECT count(*), bool_and(a.payload::text = b.payload::text) FROM qlog_messages a,
	LATERAL (SELECT * FROM qlog_messages WHERE queue = a.queue AND message_id = a.message_id AND consumer_group = 'other' OFFSET 0) b
WHERE a.queue = 'table' AND a.consumer_group = '';
SELECT outcome('SELECT * FROM qlog_messages FOR SHARE'), outcome('INSERT INTO qlog_messages DEFAULT VALUES');

-- The transaction sees its own pushes, answers, groups and queues, and savepoints undo them.
BEGIN;
SELECT queue_ack(:lease);
SELECT queue_unsubscribe('table', 'other', force => true) \gset
SELECT queue_push('table', '10', 'key', delay => '1 h') \gset
SAVEPOINT s;
SELECT queue_create('table 2') \gset
SELECT queue_subscribe('table 2', 'second') \gset
SELECT count(queue_push('table 2', i::text, nullif('k' || i, 'k0'))) FROM generate_series(0, 2) i;
SELECT consumer_group, partition, state, payload FROM qlog_messages WHERE queue = 'table 2' ORDER BY 1, 2;
SELECT queue_push('table', '11') \gset
ROLLBACK TO s;
SELECT * FROM m ORDER BY payload;

-- A statement does not read what it pushes itself.
SELECT count(queue_push('table', payload, 'key', delay => '1 h')) FROM qlog_messages WHERE queue = 'table' AND state = 'uncommitted';
ROLLBACK;

-- A letter that is redriven to its own group has no row for the others.
BEGIN;
SELECT queue_redrive('table', only_group => true);
SELECT g, state FROM m WHERE payload = '2' ORDER BY g;
ROLLBACK;

-- Expired messages have no row, a group that starts late lacks the earlier ones, and a purge leaves what it leaves.
SELECT queue_push('table', '12', ttl => '1 us') \gset
SELECT queue_subscribe('table', 'late', 'new') \gset
SELECT queue_push('table', '13') \gset
SELECT g, string_agg(payload, ' ' ORDER BY payload::int) FROM m GROUP BY g ORDER BY g;

-- Tables on the server queue_copy have each message once, without the dead letters.
CREATE FOREIGN TABLE table_copy (payload jsonb, payload_bytes bytea, partition varchar, dedup_id text, headers jsonb, delay interval, ttl interval)
SERVER queue_copy OPTIONS (queue 'table');
CREATE FOREIGN TABLE table_json (queue text, payload json) SERVER queue_copy;
CREATE FOREIGN TABLE table_missing (payload json) SERVER queue_copy OPTIONS (queue 'missing');
SELECT queue_unsubscribe('table', 'other', force => true) \gset
SELECT count(*) FROM table_json WHERE queue = 'table';
INSERT INTO table_copy (payload_bytes, ttl) VALUES ('\x00ff', '2 h');
SELECT payload, payload_bytes, partition, dedup_id, headers, ceil(extract(epoch FROM delay) / 3600) AS delay, ceil(extract(epoch FROM ttl) / 3600) AS ttl
FROM table_copy ORDER BY payload;
SELECT outcome(s) FROM unnest(ARRAY[$$SELECT payload FROM table_json WHERE queue = 'table'$$, 'TABLE table_missing',
	$$INSERT INTO table_copy (payload, payload_bytes) VALUES ('1', '\x01')$$]) s;

-- Privileges are those of the other views.
CREATE ROLE regress_qlog_reader;
GRANT SELECT ON table_copy, table_json TO regress_qlog_reader;
CREATE FUNCTION pg_temp.seen(OUT rows bigint, OUT ids bigint, OUT contents bigint, OUT by_id bigint, OUT copied bigint) LANGUAGE sql AS $$
	SELECT count(*), count(message_id), count(payload) + count(payload_bytes) + count(headers) + count(dedup_id),
	       (SELECT count(*) FROM qlog_messages WHERE message_id = current_setting('my.id')::uuid),
	       (SELECT count(*) FROM table_json WHERE queue = 'table')
	FROM qlog_messages WHERE queue = 'table' AND consumer_group = ''
$$;
SET my.id = :'keyed';
SET ROLE regress_qlog_reader;
SELECT * FROM pg_temp.seen();
SELECT left(outcome('TABLE table_copy'), 40);
SET row_security = off;
SELECT left(outcome('TABLE table_json'), 23);
RESET row_security;
RESET ROLE;
SELECT queue_grant('table', 'regress_qlog_reader', 'push') \gset
SET ROLE regress_qlog_reader;
SELECT * FROM pg_temp.seen();
RESET ROLE;
SELECT queue_grant('table', 'regress_qlog_reader', 'manage') \gset
SET ROLE regress_qlog_reader;
SELECT * FROM pg_temp.seen();
RESET ROLE;
SELECT queue_grant('table', 'regress_qlog_reader', 'pop') \gset
SET ROLE regress_qlog_reader;
SELECT * FROM pg_temp.seen();
RESET ROLE;

SELECT queue_purge('table') \gset
SELECT * FROM m ORDER BY g, payload;

-- A queue without groups still shows what it keeps.
SELECT queue_unsubscribe('table', 'late', force => true), queue_unsubscribe('table', '', force => true) \gset
SELECT queue_push('table', '14') \gset
SELECT g IS NULL AS no_group, state, payload FROM m ORDER BY payload;
SELECT queue_drop('table');
DROP FOREIGN TABLE table_copy, table_json, table_missing;
DROP ROLE regress_qlog_reader;
