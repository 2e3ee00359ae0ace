-- qlog 1.0 to 1.1. CREATE EXTENSION runs qlog--1.0.sql and then this script, so a change is written only here.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- New in 1.1

-- The definitions of queues become real rows of qlog_dumped_queues, and so go wherever tables go.

CREATE TYPE qlog_role;
CREATE FUNCTION qlog_role_in(cstring) RETURNS qlog_role AS 'MODULE_PATHNAME', 'qlog_role_in' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_role_out(qlog_role) RETURNS cstring AS 'MODULE_PATHNAME', 'qlog_role_out' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_role_recv(internal) RETURNS qlog_role AS 'MODULE_PATHNAME', 'qlog_role_recv' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_role_send(qlog_role) RETURNS bytea AS 'MODULE_PATHNAME', 'qlog_role_send' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE TYPE qlog_role (INPUT = qlog_role_in, OUTPUT = qlog_role_out, RECEIVE = qlog_role_recv, SEND = qlog_role_send, LIKE = pg_catalog.oid);
COMMENT ON FUNCTION qlog_role_in IS 'I/O';
COMMENT ON FUNCTION qlog_role_out IS 'I/O';
COMMENT ON FUNCTION qlog_role_recv IS 'I/O';
COMMENT ON FUNCTION qlog_role_send IS 'I/O';
COMMENT ON TYPE qlog_role IS
'Internal: an owner or grantee in qlog_dumped_queues.
It is like regrole, but a missing role gives a warning instead of an error.';

-- Rows are left here only by a restore with disabled triggers. Inserting them again makes their queues.
INSERT INTO qlog_dumped_queues SELECT * FROM qlog_dumped_queues;
TRUNCATE qlog_dumped_queues;
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_queues', '');
DROP CAST (qlog_dumped_queues AS json);
ALTER TABLE qlog_dumped_queues
    ALTER queue TYPE text COLLATE pg_catalog."C", ADD PRIMARY KEY (queue),
    ADD options jsonb, ADD owner qlog_role, ADD grantees qlog_role[], ADD privileges text[], ADD consumer_groups text[], ADD paused text,
    ADD directory_id bigint, ADD database oid, ADD home text, ADD left_behind text, ADD warned boolean;
COMMENT ON TABLE qlog_dumped_queues IS
'Holds the definitions of this database''s queues for dumps, subscribers, clones and
  pg_upgrade.
qlog keeps the rows; qlog_queues lists the queues.';
COMMENT ON FUNCTION qlog_dump_definitions(qlog_dumped_queues) IS
'Internal: returns the definitions of this database''s queues in the form of version 1.0,
  whose dumps may name this function.
It warns and returns none if qlog is not in service.
Errors: 42501 (the role may not see every queue).';

CREATE FUNCTION qlog_keep_definitions() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_keep_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_keep_definitions() IS
'Internal: keeps the rows of qlog_dumped_queues through UPDATE and DELETE, and writes
  them anew after TRUNCATE.
Errors: 39P01 (unsuitable trigger), 55000 (the queues were left behind).';
CREATE TRIGGER keep BEFORE UPDATE OR DELETE ON qlog_dumped_queues FOR EACH ROW EXECUTE FUNCTION qlog_keep_definitions();
CREATE TRIGGER keep_before BEFORE TRUNCATE ON qlog_dumped_queues EXECUTE FUNCTION qlog_keep_definitions();
CREATE TRIGGER keep_after AFTER TRUNCATE ON qlog_dumped_queues EXECUTE FUNCTION qlog_keep_definitions();
ALTER TABLE qlog_dumped_queues ENABLE ALWAYS TRIGGER keep, ENABLE ALWAYS TRIGGER keep_before, ENABLE ALWAYS TRIGGER keep_after;

-- This stores the queues that exist.
TRUNCATE qlog_dumped_queues;

CREATE FUNCTION qlog_finish_move() RETURNS int
AS 'MODULE_PATHNAME', 'qlog_finish_move' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_finish_move() IS
'Declares that this database needs none of the messages that a restore or an upgrade has
  left behind, and returns the number of their queues.
Queues that were refused start empty, even if the transaction rolls back.
Errors: 42501 (not the owner of the database).';
