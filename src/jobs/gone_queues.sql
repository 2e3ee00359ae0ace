

---- Forgetting dropped queues
--
-- Views judge each row of known_queues, so a row must not outlast the last use of its id.

-- Notes which of these ids belong to dropped queues, and returns whether any is new. The ids of a
-- copy do not count, because a restore or a subscription may yet bring rows that have them.
CREATE FUNCTION _qlog_jobs.note_gone_queues(ids int[]) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO gone_queues
    SELECT queue_id, pg_current_xact_id() FROM known_queues AS k
    WHERE queue_id = ANY (ids) AND missing_since IS NOT NULL AND home = home() AND NOT is_copy
        AND NOT EXISTS (SELECT FROM gone_queues AS g WHERE g.queue_id = k.queue_id OFFSET 0)
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

-- Returns those of these ids that no flow, member, record or report has.
CREATE FUNCTION _qlog_jobs.unused_ids(ids int[]) RETURNS int[] LANGUAGE plpgsql
SET enable_seqscan = on                     -- An index by queue would cost each job something.
AS $$
BEGIN
    RETURN ARRAY(
        SELECT unnest(ids)
        EXCEPT SELECT DISTINCT queue_id FROM flows
        EXCEPT SELECT DISTINCT queue_id FROM members
        EXCEPT SELECT DISTINCT queue_id FROM steps
        EXCEPT SELECT DISTINCT name::int FROM steps WHERE kind = 'permit'
        EXCEPT SELECT DISTINCT queue_id FROM reports);
END $$;

-- Deletes the ids of dropped queues that no row has any more.
CREATE FUNCTION _qlog_jobs.forget_gone_queues() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    megabytes bigint;
    pause pg_catalog.interval;
    ids int[];
BEGIN
    IF mark_to_time(mark_of('gone_mark')) BETWEEN clock_timestamp() AND now() + interval '1 day'
        OR NOT EXISTS (SELECT FROM gone_queues) THEN
        RETURN;
    END IF;

    -- The search reads whole tables, so it rests about a thousand times as long as it takes.
    megabytes := (pg_relation_size('flows') + pg_relation_size('members')
                  + pg_relation_size('steps')) / 1048576;
    pause := megabytes * interval '1 s' + (SELECT count(*) FROM gone_queues) * interval '1 ms';
    PERFORM setval('gone_mark', time_to_mark(now() + least(pause, interval '1 day')));

    -- A transaction that was open at the drop may still commit rows that have the id.
    ids := ARRAY(
        SELECT queue_id FROM gone_queues AS g
        WHERE noticed_by < pg_snapshot_xmin(pg_current_snapshot())
            AND NOT EXISTS (SELECT FROM outcomes AS o WHERE o.queue_id = g.queue_id OFFSET 0));

    -- A few ids cost less than reading large tables.
    IF cardinality(ids) <= megabytes / 10 THEN
        RETURN;
    END IF;

    -- The limit keeps the transaction short. A clone has the notes of its original, but not its home.
    ids := (unused_ids(ids))[1:20000];
    DELETE FROM known_queues
    WHERE queue_id = ANY (ids) AND missing_since IS NOT NULL AND home = home() AND NOT is_copy;
    DELETE FROM gone_queues WHERE queue_id = ANY (ids);
END $$;
