-- With qlog.require_ack, changes commit only together with an ack.
SELECT queue_create('guarded', '{"lease": "1 h"}');
SELECT count(*) FROM queue_push_batch('guarded', array_fill('1'::text, ARRAY[20]));
CREATE TABLE guarded (what text);
CREATE TEMP TABLE scratch (i int);
CREATE SEQUENCE guarded_ids;
CREATE PROCEDURE commits_early() LANGUAGE plpgsql AS $$
BEGIN
	INSERT INTO guarded VALUES ('procedure, with an ack');
	PERFORM queue_ack(lease_id) FROM queue_pop('guarded');
	COMMIT;
	INSERT INTO guarded VALUES ('no: procedure');
	COMMIT;
	PERFORM queue_ack(lease_id) FROM queue_pop('guarded');
END $$;
CREATE ROLE regress_handler;
SET ROLE regress_handler;
SET qlog.require_ack = on;
RESET ROLE;

-- A dropped BEGIN, and an early COMMIT.
INSERT INTO guarded VALUES ('no: autocommit');
\set VERBOSITY sqlstate
BEGIN;
INSERT INTO guarded VALUES ('no: early commit');
COMMIT;
CALL commits_early();
BEGIN;
INSERT INTO guarded VALUES ('no: prepared');
PREPARE TRANSACTION 'guarded';

-- Each kind of change.
UPDATE guarded SET what = 'no: update';
DELETE FROM guarded;
TRUNCATE guarded;
INSERT INTO scratch VALUES (1);
CREATE TABLE unguarded ();
DO $$BEGIN PERFORM queue_push('guarded', '2'); END$$;
DO $$BEGIN PERFORM queue_push('guarded', '2', delay => '1 h'); END$$;
DO $$BEGIN PERFORM queue_purge('guarded'); END$$;
DELETE FROM qlog_messages WHERE queue = 'guarded';
BEGIN;
SAVEPOINT s;
INSERT INTO guarded VALUES ('no: released savepoint');
RELEASE s;
COMMIT;
SET track_counts = off;
INSERT INTO guarded VALUES ('no: without statistics');
RESET track_counts;

-- These are no changes.
SELECT pg_current_xact_id() IS NOT NULL AS has_xid, nextval('guarded_ids');
SELECT what FROM guarded FOR UPDATE;
UPDATE guarded SET what = 'none' WHERE false;
NOTIFY guarded;
BEGIN;
SAVEPOINT s;
INSERT INTO guarded VALUES ('no: rolled back');
SELECT queue_push('guarded', '2') IS NOT NULL AS pushed;
ROLLBACK TO s;
COMMIT;
SELECT lease_id AS a FROM queue_pop('guarded') \gset
SELECT queue_renew(:a) > now() AS renewed;
SELECT queue_release(:a);
SELECT queue_nack(lease_id) FROM queue_pop('guarded');

-- An ack, a reject and a pop that acknowledges let changes commit.
SELECT lease_id AS b FROM queue_pop('guarded') \gset
BEGIN;
INSERT INTO guarded VALUES ('ack');
SELECT queue_push('guarded', '2') IS NOT NULL AS pushed;
SELECT queue_ack(:b);
COMMIT;
BEGIN;
SELECT queue_reject(lease_id) FROM queue_pop('guarded');
INSERT INTO guarded VALUES ('reject');
COMMIT;
INSERT INTO guarded SELECT 'auto_ack' FROM queue_pop('guarded', auto_ack => true);

-- A late ack, one that was rolled back and a nack do not. A miss and a repeated ack keep their own errors.
BEGIN;
INSERT INTO guarded VALUES ('no: late ack');
SELECT queue_ack(:a);
COMMIT;
SELECT lease_id AS c FROM queue_pop('guarded') \gset
BEGIN;
INSERT INTO guarded VALUES ('no: ack rolled back');
SAVEPOINT s;
SELECT queue_ack(:c);
ROLLBACK TO s;
COMMIT;
BEGIN;
INSERT INTO guarded VALUES ('no: nack');
SELECT queue_nack(:c);
COMMIT;
BEGIN;
INSERT INTO guarded VALUES ('no: repeated ack');
SELECT queue_ack(:b);
COMMIT;

-- The value at COMMIT counts.
BEGIN;
INSERT INTO guarded VALUES ('set local off');
SET LOCAL qlog.require_ack = off;
COMMIT;
INSERT INTO guarded VALUES ('no: on again');
RESET qlog.require_ack;
BEGIN;
INSERT INTO guarded VALUES ('no: set local on');
SET LOCAL qlog.require_ack = on;
COMMIT;
SELECT what FROM guarded ORDER BY what COLLATE "C";
SELECT ready + delayed + blocked AS waiting, leased, dead FROM depth WHERE queue = 'guarded';

-- A refused commit costs its pop an attempt, so that a faulty handler does not loop.
SELECT queue_create('guarded_once', '{"retry_delay": "0 s"}');
SELECT queue_push('guarded_once', '1') IS NOT NULL AS pushed;
SET qlog.require_ack = on;
INSERT INTO guarded SELECT 'no: pop' FROM queue_pop('guarded_once');
SELECT attempt FROM queue_pop('guarded_once', auto_ack => true);

-- A session that ends still drops its temporary tables.
SELECT pg_backend_pid() AS pid \gset
\c -
SET client_min_messages = error;
SELECT pg_terminate_backend(:pid, 60000) IS NOT NULL AS ended;
SELECT count(*) FROM pg_class WHERE relname = 'scratch';
DROP TABLE guarded;
DROP SEQUENCE guarded_ids;
DROP PROCEDURE commits_early;
DROP ROLE regress_handler;
SELECT queue_drop('guarded'), queue_drop('guarded_once');
