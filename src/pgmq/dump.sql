-- Dumps. pg_dump skips the rows of foreign tables, but reads a table of an extension through a filter. This table stays empty: its
-- filter adds the messages of all queues, and its trigger turns restored rows into messages.

-- After the messages of a queue comes a row with only its last id. The last columns have what queue_push can give a message, and
-- the queue's table does not show: message_text and headers_text are set if jsonb would spell them differently.
CREATE TABLE pgmq._dumped_messages (queue_name text, last_id bigint, LIKE pgmq.message_record,
    message_id uuid, pushed_at timestamptz, partition text, dedup_id text, expires_at timestamptz,
    message_bytes bytea, message_text text, headers_text text);
GRANT SELECT, INSERT ON pgmq._dumped_messages TO PUBLIC;

CREATE FUNCTION pgmq._messages(queue_name text) RETURNS SETOF pgmq._dumped_messages AS 'MODULE_PATHNAME', 'pgmq_messages' LANGUAGE C;

-- A scan is no snapshot, and may meet a message twice.
CREATE FUNCTION pgmq._dump_messages() RETURNS SETOF pgmq._dumped_messages LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    name text;
    last pgmq._dumped_messages;
BEGIN
    FOR name IN
        SELECT substr(c.relname, 3) FROM pg_foreign_table t JOIN pg_foreign_server s ON s.oid = t.ftserver JOIN pg_class c ON c.oid = t.ftrelid
        WHERE s.srvname = 'pgmq' AND c.relnamespace = 'pgmq'::regnamespace AND starts_with(c.relname, 'q_') ORDER BY c.relname
    LOOP
        BEGIN
            RETURN QUERY SELECT DISTINCT ON (m.msg_id) m.* FROM pgmq._messages(name) AS m ORDER BY m.msg_id;
            last.queue_name := name;
            last.last_id := pgmq._last_id(name);
            RETURN NEXT last;
        EXCEPTION WHEN undefined_table THEN
            RAISE WARNING 'table "q_%" has no queue, and so no messages to dump', name
            USING HINT = 'Call pgmq.drop_queue() or pgmq.create() for it.';
        END;
    END LOOP;
END $$;
SELECT pg_extension_config_dump('pgmq._dumped_messages', 'UNION ALL SELECT * FROM pgmq._dump_messages()');

CREATE FUNCTION pgmq._restore_message() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NEW.msg_id IS NULL THEN
        PERFORM pgmq._set_last_id(NEW.queue_name, NEW.last_id);
    ELSIF NEW.msg_id > pgmq._last_id(NEW.queue_name) THEN
        PERFORM pgmq._restore(NEW.queue_name, NEW.msg_id, NEW.read_ct, NEW.enqueued_at, NEW.last_read_at, NEW.vt, NEW.message, NEW.headers,
                              NEW.message_id, NEW.pushed_at, NEW.partition, NEW.dedup_id, NEW.expires_at,
                              NEW.message_bytes, NEW.message_text, NEW.headers_text);
    ELSE
        RAISE unique_violation USING MESSAGE = format('queue "%s" has given out the id %s already', NEW.queue_name, NEW.msg_id),
            HINT = 'Drop the queue and create it again, and then repeat the restore.';
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER restore BEFORE INSERT ON pgmq._dumped_messages FOR EACH ROW EXECUTE FUNCTION pgmq._restore_message();
ALTER TABLE pgmq._dumped_messages ENABLE ALWAYS TRIGGER restore;

-- pg_restore --disable-triggers would leave the messages here as rows, where no consumer finds them.
ALTER TABLE pgmq._dumped_messages ADD CONSTRAINT restore_without_disable_triggers CHECK (false);
