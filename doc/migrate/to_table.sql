-- Moves unfinished messages and dead letters of a queue into an ordinary table, and returns the number of rows. See doc/howto/switch.md.
-- A crash loses and doubles nothing. Within a partition, the column "position" gives the order.
CREATE TABLE former_messages (
    queue text, consumer_group text, partition text, position bigint, message_id uuid, state text, attempt int, pushed_at timestamptz,
    visible_at timestamptz, expires_at timestamptz, payload json, payload_bytes bytea, headers json, dedup_id text, last_error text);

CREATE FUNCTION move_to_table(source text, batch int DEFAULT 10000) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    moved bigint;
BEGIN
    -- A role that may only manage the queue would delete messages whose payloads it cannot read.
    IF NOT (qlog.has_queue_privilege(source, 'pop') AND qlog.has_queue_privilege(source, 'manage')) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for queue "%s"', source), HINT = 'You need the privileges pop and manage.';
    END IF;

    -- The ids come first, because a delayed message must leave all its consumer groups at once.
    WITH gone AS (
        DELETE FROM qlog.qlog_messages
        WHERE queue = source AND message_id = ANY (ARRAY(SELECT message_id FROM qlog.qlog_messages WHERE queue = source LIMIT batch))
        RETURNING queue, consumer_group, partition, position, message_id, state, attempt, pushed_at,
                  visible_at, expires_at, payload, payload_bytes, headers, dedup_id, last_error)
    INSERT INTO former_messages SELECT * FROM gone;
    GET DIAGNOSTICS moved = ROW_COUNT;
    RETURN moved;
END $$;
