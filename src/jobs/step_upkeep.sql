

---- The records of long jobs that have ended or moved

-- Returns the next `most` jobs that have records, and all whose ids begin as the last one does.
CREATE FUNCTION _qlog_jobs.next_long_jobs(mark bigint, most int) RETURNS SETOF _qlog_jobs.steps
LANGUAGE plpgsql ROWS 20 AS $$
DECLARE
    job steps;
    taken int := 0;
BEGIN
    SELECT * INTO job FROM steps WHERE message_id >= mark_to_id(mark)
    ORDER BY message_id, consumer_group LIMIT 1;
    WHILE FOUND AND (taken < most OR id_to_mark(job.message_id) = mark) LOOP
        RETURN NEXT job;
        taken := taken + 1;
        mark := id_to_mark(job.message_id);
        SELECT * INTO job FROM steps
        WHERE (message_id, consumer_group) > (job.message_id, job.consumer_group)
        ORDER BY message_id, consumer_group LIMIT 1;
    END LOOP;
END $$;

-- Goes round these jobs, because a delete, a purge, a time to live or a plain ack leaves no note.
CREATE FUNCTION _qlog_jobs.sweep_steps(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    most int := greatest(20, 4 * size);
    job record;
    seen int := 0;
    gone int := 0;
BEGIN
    FOR job IN SELECT message_id, consumer_group, queue_id
               FROM next_long_jobs(mark_of('steps_mark'), most) LOOP
        PERFORM setval('steps_mark', least(id_to_mark(job.message_id) + 1, (1::bigint << 60) - 1));
        seen := seen + 1;
        gone := gone + follow_job(job.message_id, job.consumer_group, job.queue_id)::int;
    END LOOP;
    IF seen < most THEN
        PERFORM setval('steps_mark', 0);
    END IF;

    -- Jobs tend to be removed together.
    RETURN seen >= most AND gone > 0;
END $$;

-- Lets a job's records follow it to another queue, or deletes them. Returns whether it has left.
CREATE FUNCTION _qlog_jobs.follow_job(id uuid, group_name text, own_id int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := name_of(own_id);
BEGIN
    -- In a copy, the message may yet come.
    IF EXISTS (SELECT FROM messages WHERE queue = queue_name AND message_id = id
                   AND coalesce(consumer_group, group_name) = group_name)
        OR NOT EXISTS (SELECT FROM queues WHERE queue_id = own_id AND is_native)
        OR EXISTS (SELECT FROM moving_queues WHERE queue = queue_name) THEN
        RETURN false;
    END IF;

    -- A redrive or a rename may have put the job elsewhere. A search of all queues that meets a
    -- rename can miss it, so it takes two.
    FOR search IN 1 .. 2 LOOP
        SELECT queue INTO queue_name FROM messages
        WHERE message_id = id AND consumer_group = group_name LIMIT 1;
        IF FOUND THEN
            own_id := register(qlog_id_of(queue_name));
            UPDATE steps SET queue_id = own_id
            WHERE message_id = id AND consumer_group = group_name;
            RETURN true;
        END IF;
    END LOOP;
    DELETE FROM steps WHERE message_id = id AND consumer_group = group_name;
    RETURN true;
EXCEPTION WHEN serialization_failure OR data_corrupted OR undefined_object THEN
    RETURN false; -- The next round looks again.
END $$;


---- After a restore

-- qlog calls this in each transaction that loads messages from a dump.
CREATE FUNCTION _qlog_jobs.note_restore(queue text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO restored_queues VALUES (queue, home()) ON CONFLICT DO NOTHING;
END $$;

-- Applications still know a restored job by its old id.
CREATE FUNCTION _qlog_jobs.present_id(id uuid) RETURNS uuid
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce((SELECT message_id FROM steps WHERE first_id = id LIMIT 1), id);
END $$;

-- Gives the copied records of a queue to the messages that have the same content. Such messages
-- are interchangeable, but the one that is due last gets the job that waits longest.
CREATE FUNCTION _qlog_jobs.relink_steps(of_queue bigint, copied_ids int[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on    -- The table is read whole.
AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
    unlinked bigint;
BEGIN
    WITH present AS MATERIALIZED (
        SELECT message_id, consumer_group, fingerprint, visible_at FROM fingerprints
        WHERE queue = queue_name),
    old_jobs AS (
        SELECT *, row_number() OVER (PARTITION BY consumer_group, fingerprint
                                     ORDER BY wakes_at DESC NULLS LAST, message_id) AS turn
        FROM (SELECT message_id, consumer_group,
                  (array_agg(fingerprint) FILTER (WHERE fingerprint IS NOT NULL))[1] AS fingerprint,
                  max(coalesce(deadline, 'infinity'))
                      FILTER (WHERE state_now(kind, state, deadline) = 'waiting') AS wakes_at
              FROM steps AS s
              WHERE queue_id = ANY (copied_ids)
                  AND NOT EXISTS (SELECT FROM present WHERE message_id = s.message_id)
              GROUP BY 1, 2) AS j),
    new_jobs AS (
        SELECT *, row_number() OVER (PARTITION BY consumer_group, fingerprint
                                     ORDER BY greatest(visible_at, now()) DESC, message_id) AS turn
        FROM present AS p
        WHERE NOT EXISTS (SELECT FROM steps WHERE message_id = p.message_id)),
    pairs AS (
        SELECT o.message_id AS old_id, consumer_group, n.message_id AS new_id
        FROM old_jobs AS o LEFT JOIN new_jobs AS n USING (consumer_group, fingerprint, turn)),
    linked AS (
        UPDATE steps AS s
        SET message_id = new_id,
            first_id = CASE WHEN fingerprint IS NOT NULL THEN coalesce(first_id, old_id) END
        FROM pairs AS p
        WHERE s.message_id = old_id AND s.consumer_group = p.consumer_group AND new_id IS NOT NULL)
    SELECT count(*) INTO unlinked FROM pairs WHERE new_id IS NULL;
    IF unlinked > 0 THEN
        RAISE WARNING 'the steps of % jobs of queue "%" have found no message, and will be deleted',
            unlinked, queue_name
        USING DETAIL = 'Those jobs were over or dead, or their messages were not restored whole.',
              HINT = 'If they are pushed again, they start from their first step.';
    END IF;
END $$;
