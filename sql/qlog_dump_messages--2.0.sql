-- qlog_dump_messages: the table into which dumps of 1.9 to 1.11 restore their messages. It takes no part in new dumps.
\echo Use "CREATE EXTENSION qlog_dump_messages" to load this file. \quit

-- The path has qlog's schema too, into which other roles may have put functions.
SET LOCAL search_path = pg_catalog, pg_temp;

-- Whoever installs this beside an older qlog expects dumps with messages.
DO $$
BEGIN
    IF (SELECT extversion FROM pg_extension WHERE extname = 'qlog') LIKE '1.%' THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'qlog_dump_messages no longer puts messages into dumps',
            HINT = 'Run ALTER EXTENSION qlog UPDATE. Every dump then has the messages.';
    END IF;
END $$;

CREATE SCHEMA _qlog_dump_messages;

-- The check fails a restore that has disabled the trigger.
CREATE TABLE _qlog_dump_messages.backlog (
    kind text, queue text, ordinal bigint, message_id uuid, partition text, state text, groups json, pushed_at timestamptz,
    deliver_at timestamptz, expires_at timestamptz, dedup_id text, headers json, payload json, payload_bytes bytea, details json,
    CONSTRAINT restore_without_disable_triggers CHECK (false));
COMMENT ON TABLE _qlog_dump_messages.backlog IS
'Restores the messages in a dump of an earlier release, and stores no row itself.
After that restore, the extension can be dropped.';

CREATE FUNCTION _qlog_dump_messages.restore() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_backlog' LANGUAGE C;
COMMENT ON FUNCTION _qlog_dump_messages.restore() IS
'Internal: collects the rows of a dump, and restores their queues at the last row.
Errors: those of qlog_restore_messages.';

CREATE TRIGGER restore BEFORE INSERT ON _qlog_dump_messages.backlog
FOR EACH ROW EXECUTE FUNCTION _qlog_dump_messages.restore();

-- Without a replica identity, a publication of all tables would make a DELETE fail.
ALTER TABLE _qlog_dump_messages.backlog ENABLE ALWAYS TRIGGER restore, REPLICA IDENTITY FULL;

-- The function checks the privileges on each queue.
GRANT USAGE ON SCHEMA _qlog_dump_messages TO PUBLIC;
GRANT SELECT, INSERT ON _qlog_dump_messages.backlog TO PUBLIC;
REVOKE ALL ON FUNCTION _qlog_dump_messages.restore() FROM PUBLIC;
