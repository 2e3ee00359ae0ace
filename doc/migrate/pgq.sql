-- Moves the next batch of a PgQ consumer into a qlog queue. See doc/howto/switch.md.
-- Returns the number of events, or NULL if there is no batch. The batch is finished in the transaction that pushes.
--
-- Stop the consumer between two batches, but do not unregister it, and keep pgqd running.
-- An event's type and extra fields become headers. ev_data becomes a JSON string; change the marked line if it is JSON already.
-- The old queue is empty when pgq.retry_queue has none of its events, another tick has passed, and the function returns NULL.
--
-- With several consumers, stop the ticker until all have finished their last batch and their retries.
-- Create a consumer group for each, unregister all but one from PgQ, and run the function under the remaining name.
CREATE FUNCTION move_from_pgq(source text, consumer text, target text) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    batch bigint := pgq.next_batch(source, consumer);
    old record;
    message qlog.qlog_export_row;
    moved bigint := 0;
BEGIN
    IF batch IS NULL THEN
        RETURN NULL;
    END IF;
    FOR old IN SELECT * FROM pgq.get_batch_events(batch) ORDER BY ev_id LOOP
        message.payload := coalesce(to_json(old.ev_data), 'null');  -- write old.ev_data::json if your events are JSON
        message.headers := json_strip_nulls(json_build_object('type', old.ev_type,
            'extra1', old.ev_extra1, 'extra2', old.ev_extra2, 'extra3', old.ev_extra3, 'extra4', old.ev_extra4));
        message.attempts := old.ev_retry;
        message.pushed_at := old.ev_time;
        PERFORM qlog.queue_import(target, message, ledger => NULL);
        moved := moved + 1;
    END LOOP;
    IF pgq.finish_batch(batch) = 0 THEN
        RAISE 'another session has finished batch % of consumer "%"', batch, consumer;
    END IF;
    RETURN moved;
END $$;
