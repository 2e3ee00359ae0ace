-- COPY and INSERT into a foreign table push one message for each row, in order and byte for byte.
\pset format unaligned
\pset tuples_only on
CREATE SCHEMA copying;
SET search_path = copying, public;
CREATE FOREIGN TABLE lines (payload text) SERVER queue_copy OPTIONS (queue 'copy');
COPY lines FROM STDIN;
{"a":  1}
"two"
\.
\echo :ROW_COUNT
INSERT INTO lines SELECT generate_series(3, 4) RETURNING payload;
EXPLAIN (COSTS OFF) INSERT INTO lines VALUES ('0');
SELECT "position", payload FROM queue_pop('copy', 10, auto_ack => true);

-- A bad row fails the whole statement, and a rollback discards the rows. The replication role does not.
COPY lines FROM STDIN;
0
{
\.
INSERT INTO lines VALUES ('0'), (NULL);
BEGIN;
INSERT INTO lines VALUES ('0');
ROLLBACK;
BEGIN;
SET LOCAL session_replication_role = replica;
INSERT INTO lines VALUES ('5');
SAVEPOINT s;
COPY lines FROM STDIN;
0
\.
ROLLBACK TO s;
SELECT ready FROM depth WHERE queue = 'copy';
COMMIT;
SELECT payload FROM queue_pop('copy', 10, auto_ack => true);

-- Every argument of queue_push can be a column, in any order. No row inherits a value from the row before.
CREATE DOMAIN short AS varchar(5);
CREATE FOREIGN TABLE wide (gone int, ttl interval, delay interval, deliver_at timestamptz, headers jsonb, dedup_id short,
	partition text, payload jsonb, queue text DEFAULT 'copy') SERVER queue_copy;
ALTER FOREIGN TABLE wide DROP gone;
COPY wide FROM STDIN (FORMAT csv, DELIMITER ';');
;;;[1,2];once;p;[1,1];copy
;;;;once;p;0;copy
;;;;;p;2;copy
1 us;;;;;p;0;copy
;1 day;;;;;3;copy
;;3000-01-01;;;;4;copy
;;;;;;5;copy 2
\.
INSERT INTO wide (payload, partition) VALUES ('6', 'p');
SELECT payload, partition, dedup_id, headers FROM queue_pop('copy', 10, auto_ack => true);
SELECT queue, ready, delayed FROM depth WHERE queue ^@ 'copy' ORDER BY 1;
INSERT INTO wide (payload, queue) VALUES ('0', NULL);

-- A binary payload, in a partition of a partitioned table.
CREATE TABLE routed (payload bytea, headers json) PARTITION BY LIST (length(payload));
CREATE FOREIGN TABLE pairs PARTITION OF routed FOR VALUES IN (2) SERVER queue_copy OPTIONS (queue 'copy');
INSERT INTO routed VALUES ('\x00ff', '[1,2]');
SELECT payload, payload_bytes, headers FROM queue_pop('copy', 10, auto_ack => true);

-- The current role needs the privilege push, whoever owns the table.
CREATE ROLE regress_qlog_loader;
GRANT USAGE ON SCHEMA copying TO regress_qlog_loader;
GRANT INSERT ON lines TO regress_qlog_loader;
SET ROLE regress_qlog_loader;
CREATE FOREIGN TABLE pg_temp.own (payload json) SERVER queue_copy OPTIONS (queue 'copy');
SELECT left(outcome(format('INSERT INTO %s (payload) VALUES (''0'')', t)), 40) FROM unnest('{lines,own,wide}'::text[]) t;
RESET ROLE;
SELECT queue_grant('copy', 'regress_qlog_loader', 'push') \gset
SET ROLE regress_qlog_loader;
SELECT left(outcome(format('INSERT INTO %s (payload) VALUES (''7'')', t)), 40) FROM unnest('{lines,own,wide}'::text[]) t;
RESET ROLE;
SELECT payload FROM queue_pop('copy', 10, auto_ack => true);

-- PostgreSQL lets a read-only transaction write to a temporary table, but it must not push.
BEGIN READ ONLY;
INSERT INTO own VALUES ('0');
ROLLBACK;

-- Wrong definitions and wrong uses.
SELECT outcome(format('CREATE FOREIGN TABLE bad (%s) SERVER queue_copy %s; INSERT INTO bad DEFAULT VALUES', columns, options))
FROM (VALUES ('payload text', ''), ('payload text, queue text', $$OPTIONS (queue 'q')$$), ('queue text', ''),
	('queue text, payload int', ''), ('queue text, payload text, headers bytea', ''), ('queue text, body text', ''),
	('payload text', $$OPTIONS (name 'q')$$), ('payload text', $$OPTIONS (queue '')$$),
	($$payload text OPTIONS (queue 'q')$$, '')) v (columns, options);
SELECT outcome(s) FROM unnest(ARRAY['TABLE lines', 'TABLE routed', 'DELETE FROM lines', 'UPDATE lines SET payload = 1', 'TRUNCATE lines']) s;
SELECT left(outcome('DELETE FROM lines WHERE false'), 5);
ANALYZE lines;

SELECT queue_drop('copy'), queue_drop('copy 2');
SET client_min_messages = warning;
DROP SCHEMA copying CASCADE;
DROP FOREIGN TABLE own;
DROP ROLE regress_qlog_loader;
