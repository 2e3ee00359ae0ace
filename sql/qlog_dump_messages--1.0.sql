-- qlog_dump_messages: pg_dump carries the work that was unfinished in its snapshot (doc/operations/backup.md).
\echo Use "CREATE EXTENSION qlog_dump_messages" to load this file. \quit

-- The path has qlog's schema too, into which other roles may have put functions.
SET LOCAL search_path = pg_catalog, pg_temp;

-- The schema is fixed, so that the filter of the dump can name a function. It sorts before names in lower case, so
-- pg_dump reads the messages early.
CREATE SCHEMA _qlog_dump_messages;

-- The table must be logged, or the dump of a standby would skip it silently. Its check fails a restore that has
-- disabled the trigger.
CREATE TABLE _qlog_dump_messages.backlog (
    kind text,
    queue text,
    ordinal bigint,
    message_id uuid,
    partition text,
    state text,
    groups json,
    pushed_at timestamptz,
    deliver_at timestamptz,
    expires_at timestamptz,
    dedup_id text,
    headers json,
    payload json,
    payload_bytes bytea,
    details json,
    CONSTRAINT restore_without_disable_triggers CHECK (false));
COMMENT ON TABLE _qlog_dump_messages.backlog IS
'Stands for the unfinished messages in a dump, and stores no row itself.
Inserting the rows of a dump restores their queues.';

CREATE FUNCTION _qlog_dump_messages.dump() RETURNS SETOF _qlog_dump_messages.backlog
AS 'MODULE_PATHNAME', 'qlog_dump_backlog' LANGUAGE C;
COMMENT ON FUNCTION _qlog_dump_messages.dump() IS
'Internal: returns the unfinished work as the snapshot of pg_dump sees it.
Errors: 55000 (a gap, with qlog.strict_dumps).';

-- In FROM, the function's whole result would go through a temporary file.
SELECT pg_extension_config_dump('_qlog_dump_messages.backlog',
    'UNION ALL SELECT (dumped).* FROM (SELECT _qlog_dump_messages.dump() AS dumped) AS rows');

CREATE FUNCTION _qlog_dump_messages.restore() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_backlog' LANGUAGE C;
COMMENT ON FUNCTION _qlog_dump_messages.restore() IS
'Internal: collects the rows of a dump, and restores their queues at the last row.
Errors: 22023 (malformed or missing rows), 39P01 (unsuitable trigger), 55000 (a queue is
  left out, with qlog.strict_dumps), and those of queue_create.';

CREATE TRIGGER restore BEFORE INSERT ON _qlog_dump_messages.backlog
FOR EACH ROW EXECUTE FUNCTION _qlog_dump_messages.restore();
ALTER TABLE _qlog_dump_messages.backlog ENABLE ALWAYS TRIGGER restore;

CREATE TABLE _qlog_dump_messages.restores (
    queue text,
    problem text,
    dump_id text,
    queue_id bigint,
    restored_by oid);
COMMENT ON TABLE _qlog_dump_messages.restores IS
'Says which queues a restore has filled, and why it has left others out.
qlog_health shows each problem until the queue is restored or the row is deleted.';

-- Without this, a publication of all tables would make a DELETE fail.
ALTER TABLE _qlog_dump_messages.backlog REPLICA IDENTITY FULL;
ALTER TABLE _qlog_dump_messages.restores REPLICA IDENTITY FULL;

-- The functions check the privileges on each queue. Default privileges must not take dump() from a role that dumps.
GRANT USAGE ON SCHEMA _qlog_dump_messages TO PUBLIC;
GRANT SELECT, INSERT ON _qlog_dump_messages.backlog TO PUBLIC;
GRANT SELECT, DELETE ON _qlog_dump_messages.restores TO pg_database_owner;
GRANT EXECUTE ON FUNCTION _qlog_dump_messages.dump() TO PUBLIC;
REVOKE ALL ON FUNCTION _qlog_dump_messages.restore() FROM PUBLIC;
