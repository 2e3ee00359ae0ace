-- A trigger instead of an outbox table: the row change and its message are one.
CREATE SCHEMA shop;
CREATE TABLE shop."Order" (id int PRIMARY KEY, customer text, amount numeric, note json);
CREATE TRIGGER to_queue AFTER INSERT OR UPDATE OR DELETE ON shop."Order" FOR EACH ROW EXECUTE FUNCTION queue_push_row('orders', 'customer');
INSERT INTO shop."Order" VALUES (1, 'ann', 1.50, '{"a": 1}'), (2, 'bob', 2, NULL), (3, NULL, NULL, NULL);
UPDATE shop."Order" SET amount = amount + 1 WHERE id < 3;
DELETE FROM shop."Order" WHERE id = 2;
UPDATE shop."Order" SET amount = 5 WHERE id = 42;
SELECT partition, "position", payload FROM queue_peek('orders', batch => 100) ORDER BY partition, "position";
-- A rollback, a failed savepoint.
BEGIN;
INSERT INTO shop."Order" VALUES (4, 'ann', 4, NULL);
ROLLBACK;
BEGIN;
INSERT INTO shop."Order" VALUES (5, 'eve', 5, NULL);
SAVEPOINT s;
INSERT INTO shop."Order" VALUES (6, 'eve', 6, NULL);
ROLLBACK TO s;
UPDATE shop."Order" SET customer = 'adam' WHERE id = 5;
COMMIT;
SELECT partition, payload FROM queue_peek('orders', 'eve') UNION ALL SELECT partition, payload::text::json FROM queue_peek('orders', 'adam');
SELECT count(*) FROM queue_peek('orders', 'ann');

-- Names with quotes, dropped and generated columns, no partition column.
CREATE TABLE "a ""table" (a int, b int, c text GENERATED ALWAYS AS ('g' || a) STORED, d int);
ALTER TABLE "a ""table" DROP COLUMN b;
CREATE TRIGGER t AFTER INSERT ON "a ""table" FOR EACH ROW EXECUTE FUNCTION queue_push_row('changes');
INSERT INTO "a ""table" (a, d) VALUES (1, 2);
SELECT payload->>'table' AS "table", payload->'new' AS new, payload->'old' AS old FROM queue_peek('changes');
-- A deferred one, a condition, COPY, a partitioned table.
CREATE TABLE parted (k int, v text) PARTITION BY LIST (k);
CREATE TABLE parted_1 PARTITION OF parted FOR VALUES IN (1);
CREATE TABLE parted_2 PARTITION OF parted FOR VALUES IN (2);
CREATE TRIGGER t AFTER INSERT OR UPDATE ON parted FOR EACH ROW WHEN (new.v <> 'silent') EXECUTE FUNCTION queue_push_row('parted', 'k');
COPY parted FROM stdin;
1	x
2	silent
2	y
\.
UPDATE parted SET k = 2 WHERE v = 'x';
SELECT partition, payload->>'op' AS op, payload->>'table' AS "table", payload->>'partition' AS part, payload->'new' AS new, payload->'old' AS old
FROM queue_peek('parted') ORDER BY partition, "position";
-- Partitions of partitions, in other schemas, with columns in another order, changed by themselves; detached it is a table like others.
CREATE TABLE shop."Sub" (v text, k int) PARTITION BY LIST (v);
CREATE TABLE shop.leaf (k int, gone int, v text);
ALTER TABLE shop.leaf DROP COLUMN gone;
ALTER TABLE shop."Sub" ATTACH PARTITION shop.leaf FOR VALUES IN ('deep');
ALTER TABLE parted ATTACH PARTITION shop."Sub" FOR VALUES IN (3);
INSERT INTO parted VALUES (3, 'deep');
INSERT INTO shop.leaf VALUES (3, 'deep');
ALTER TABLE shop."Sub" DETACH PARTITION shop.leaf;
CREATE TRIGGER t AFTER INSERT ON shop.leaf FOR EACH ROW EXECUTE FUNCTION queue_push_row('parted', 'k');
INSERT INTO shop.leaf VALUES (3, 'alone');
SELECT payload FROM queue_peek('parted', '3') ORDER BY "position";

-- The same message and the same partition whatever the settings of whoever changes the row; which stay as they are.
CREATE TABLE telling (id int, f float8, f4 float4[], b bytea, i interval, ii interval[], d date[], t timestamptz, r tstzrange, m money, c regclass);
CREATE TRIGGER f AFTER INSERT ON telling FOR EACH ROW EXECUTE FUNCTION queue_push_row('told', 'f');
CREATE TRIGGER t AFTER INSERT ON telling FOR EACH ROW EXECUTE FUNCTION queue_push_row('told', 't');
CREATE TRIGGER b AFTER INSERT ON telling FOR EACH ROW EXECUTE FUNCTION queue_push_row('told', 'b');
PREPARE tell AS INSERT INTO telling VALUES (1, 0.1::float8 + 0.2, ARRAY[1.1::float4], '\x00ff', '1 day 2 h', ARRAY['3 months'::interval],
	ARRAY['2024-02-01'::date], '2024-07-01 12:00+00', '[2024-07-01 12:00+00,2024-07-02 12:00+00)', 1234.5::float8::numeric::money, 'shop.leaf');
EXECUTE tell;
SET extra_float_digits = -5;
SET bytea_output = escape;
SET IntervalStyle = iso_8601;
SET DateStyle = 'German, DMY';
SET TimeZone = 'Asia/Tokyo';
SET search_path = shop, public;
SET quote_all_identifiers = on;
EXECUTE tell;
SELECT current_setting('extra_float_digits') AS float, current_setting('bytea_output') AS bytea, current_setting('IntervalStyle') AS interval,
	current_setting('DateStyle') AS date, current_setting('TimeZone') AS zone, current_setting('search_path') AS path;
RESET ALL;
SELECT partition, count(*), count(DISTINCT payload::text) AS texts FROM queue_peek('told', batch => 100) GROUP BY 1 ORDER BY 1;
SELECT payload FROM queue_peek('told', batch => 1);
CREATE TABLE late (id int);
CREATE CONSTRAINT TRIGGER t AFTER INSERT ON late DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION queue_push_row('late');
INSERT INTO late VALUES (1);
SELECT payload->'new' AS new FROM queue_peek('late');

-- A bulk statement with a partition per row: all or nothing.
CREATE TABLE bulk (id int, v int);
INSERT INTO bulk SELECT i, 0 FROM generate_series(1, 5000) AS i;
CREATE TRIGGER t AFTER UPDATE ON bulk FOR EACH ROW EXECUTE FUNCTION queue_push_row('bulk', 'id');
BEGIN;
UPDATE bulk SET v = 1;
ROLLBACK;
UPDATE bulk SET v = v + 2;
SELECT count(*), count(DISTINCT partition), bool_and(payload->'new'->>'id' = partition AND (payload->'new'->>'v')::int = 2) AS right FROM generate_series(1, 6) AS i, queue_pop('bulk', 10000 + i, auto_ack => true);
DROP TABLE bulk;

-- The rights are those of whoever changes the row.
CREATE ROLE qlog_clerk;
GRANT USAGE ON SCHEMA shop TO qlog_clerk;
GRANT ALL ON shop."Order" TO qlog_clerk;
SET ROLE qlog_clerk;
SELECT outcome($$INSERT INTO shop."Order" VALUES (7, 'ann', 7, NULL)$$);
RESET ROLE;
SELECT count(*) FROM shop."Order" WHERE id = 7;
-- Wrong use.
SELECT outcome($$SELECT queue_push_row()$$);
CREATE TABLE wrong (id int, p text);
SELECT outcome('CREATE TRIGGER t ' || definition) FROM unnest(ARRAY[
	$$BEFORE INSERT ON wrong FOR EACH ROW EXECUTE FUNCTION queue_push_row('wrong')$$,
	$$AFTER INSERT ON wrong EXECUTE FUNCTION queue_push_row('wrong')$$,
	$$AFTER INSERT ON wrong FOR EACH ROW EXECUTE FUNCTION queue_push_row()$$,
	$$AFTER INSERT ON wrong FOR EACH ROW EXECUTE FUNCTION queue_push_row('')$$,
	$$AFTER INSERT ON wrong FOR EACH ROW EXECUTE FUNCTION queue_push_row('wrong', 'no such column')$$]) AS definition;
CREATE TRIGGER t AFTER INSERT ON wrong FOR EACH ROW EXECUTE FUNCTION queue_push_row('wrong', 'p');
-- The column cannot go, not even through a parent. Its type and the other columns may change.
CREATE TABLE elder (p text);
SELECT outcome(statement) FROM unnest(ARRAY['ALTER TABLE wrong RENAME p TO q', 'ALTER TABLE wrong ADD x int, DROP p CASCADE',
	$$CREATE OR REPLACE TRIGGER t AFTER INSERT ON wrong FOR EACH ROW EXECUTE FUNCTION queue_push_row('wrong', 'P')$$,
	'ALTER TABLE wrong INHERIT elder; ALTER TABLE elder RENAME p TO q',
	'ALTER TABLE wrong RENAME id TO number', 'ALTER TABLE wrong ALTER p TYPE varchar', 'ALTER TABLE IF EXISTS missing DROP p']) AS statement;
-- No value fails the INSERT. One that is no valid name has its SHA-256 as partition.
INSERT INTO wrong VALUES (1, repeat('x', 255)), (2, repeat('x', 256)), (3, E'a\nb'), (4, E'a\nb'), (5, repeat('x', 65537)), (6, ''), (7, NULL);
SELECT number, length(partition), partition = p AS plain, partition = encode(sha256(convert_to(p, 'UTF8')), 'hex') AS hashed
FROM queue_peek('wrong') JOIN wrong ON number = (payload->'new'->>'number')::int ORDER BY number;
DROP TABLE elder;
DROP TABLE wrong, late, telling, parted, "a ""table";
DROP SCHEMA shop CASCADE;
DROP ROLE qlog_clerk;
