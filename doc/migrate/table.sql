-- Moves the oldest rows of a job table into a qlog queue, and returns their number. See doc/howto/switch.md.
-- Adapt the names to your table. This one is jobs (id, payload, attempts, created_at, run_at).
-- If finished or claimed jobs stay in the table, exclude them with a WHERE in the inner SELECT.
-- The function skips locked rows, so the old workers may go on beside it.
-- In qlog, deliver_at replaces a column run_at, the lease a column locked_until, and dedup_id with dedup_until = done a unique index.
CREATE FUNCTION move_from_jobs(target text, batch int DEFAULT 1000) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    old record;
    message qlog.qlog_export_row;
    moved bigint := 0;
BEGIN
    FOR old IN
        WITH gone AS (DELETE FROM jobs WHERE id = ANY (ARRAY(
            SELECT id FROM jobs ORDER BY id LIMIT batch FOR UPDATE SKIP LOCKED)) RETURNING *)
        SELECT * FROM gone ORDER BY id
    LOOP
        message.payload := old.payload;
        message.attempts := old.attempts;
        message.pushed_at := old.created_at;
        message.deliver_at := old.run_at;
        PERFORM qlog.queue_import(target, message, ledger => NULL);
        moved := moved + 1;
    END LOOP;
    RETURN moved;
END $$;
