

---- Only in this version: new and changed functions, views and triggers

CREATE OR REPLACE VIEW _qlog_jobs.queues AS
    SELECT queue_id, name AS last_name, missing_since,
        CASE WHEN is_copy THEN false
             WHEN home = _qlog_jobs.home() THEN true
             -- The very queue has come along, as with qlog_adopt(). That is a move, unless the
             -- original goes on and publishes its flows.
             WHEN (_qlog_jobs.live_queue(present_id)).created_at = created_at
                 THEN NOT _qlog_jobs.is_subscriber()
             ELSE false END AS is_native,
        (_qlog_jobs.live_queue(present_id)).*
    FROM (SELECT k.*, CASE WHEN (_qlog_jobs.live_queue(k.qlog_id)).created_at = k.created_at
                               THEN k.qlog_id
                           -- The search would find nothing, and many dropped queues may have outcomes.
                           WHEN k.missing_since IS NOT NULL AND k.created_at IS NOT NULL THEN NULL
                           ELSE _qlog_jobs.search_queue(k) END AS present_id
          FROM _qlog_jobs.known_queues AS k) AS k;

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

CREATE OR REPLACE FUNCTION _qlog_jobs.visit_queues() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark bigint := mark_of('queues_mark');
    ids int[] := ARRAY(SELECT queue_id FROM known_queues WHERE queue_id > mark
                       ORDER BY queue_id LIMIT 100);
    has_changed boolean;
BEGIN
    -- After the last queue, the next round begins at 0.
    PERFORM setval('queues_mark', coalesce(ids[100], 0));
    has_changed := follow_queues(ids);
    has_changed := note_gone_queues(ids) OR has_changed;
    RETURN has_changed AND ids[100] IS NOT NULL;
END $$;

CREATE OR REPLACE FUNCTION _qlog_jobs.look_back() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- This is the last step, so the others have just deleted what has expired.
    PERFORM forget_gone_queues();
    IF mark_to_time(mark_of('look_back_mark')) BETWEEN now() - interval '10 min' AND now() THEN
        RETURN false;
    END IF;
    PERFORM setval('look_back_mark', time_to_mark(now()));
    PERFORM setval('outcomes_mark', time_to_mark(least(min(expires_at), now()))) FROM outcomes;
    PERFORM setval('flows_mark', time_to_mark(least(min(expires_at), now()))) FROM flows;
    PERFORM setval('notes_mark', least(xact::text::bigint, mark_of('notes_mark')))
    FROM (SELECT xact FROM notes ORDER BY xact LIMIT 1) AS first;
    DELETE FROM letter_marks WHERE side_queue NOT IN (
        SELECT side_queue FROM groups_of(NULL) WHERE side_queue IS NOT NULL);
    RETURN false;
END $$;
