

---- The records of long jobs that have ended or moved
--
-- A job that has vanished halfway gets one more record, of the kind `removal`. Its records then stay
-- for a day, so that job_removals can show it, and it resumes if its message is restored.

-- Goes round the jobs that have records, because a delete, a purge, a time to live or a plain ack
-- leaves no note.
CREATE FUNCTION _qlog_jobs.sweep_steps(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    most int := greatest(20, 4 * size);
    mark bigint := mark_of('steps_mark');
    job _qlog_jobs.steps;
    seen int := 0;
    gone int := 0;
BEGIN
    PERFORM review_holds(most);
    SELECT * INTO job FROM steps WHERE message_id >= mark_to_id(mark)
    ORDER BY message_id, consumer_group LIMIT 1;

    -- A mark cannot lie between two ids that begin alike, so those jobs go together.
    WHILE FOUND AND (seen < most OR id_to_mark(job.message_id) = mark) LOOP
        mark := id_to_mark(job.message_id);
        PERFORM setval('steps_mark', least(mark + 1, (1::bigint << 60) - 1));
        seen := seen + 1;
        gone := gone + follow_job(job.message_id, job.consumer_group, job.queue_id)::int;
        SELECT * INTO job FROM steps
        WHERE (message_id, consumer_group) > (job.message_id, job.consumer_group)
        ORDER BY message_id, consumer_group LIMIT 1;
    END LOOP;
    IF seen < most THEN
        PERFORM setval('steps_mark', 0);
    END IF;

    -- Jobs tend to be removed together.
    RETURN seen >= most AND gone > 0;
END $$;

-- Notes the removal of a job that no queue has, or deletes its records. Returns false if the note
-- is there already, and must stay.
CREATE FUNCTION _qlog_jobs.end_job(id uuid, group_name text, own_id int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    own_ids int[] := ids_like(own_id);
    noticed_at pg_catalog.timestamptz := (find_record(id, group_name, 'removal', '')).recorded_at;

    -- A job that needs none of its records in another queue ends there without taking them.
    has_outcome boolean := EXISTS (
        SELECT FROM outcomes WHERE message_id = id AND consumer_group = group_name
            AND ids_like(queue_id) && (own_ids || permitted_ids(id, group_name, own_ids)));
BEGIN
    IF NOT has_outcome AND noticed_at > now() - interval '24 hours' THEN
        RETURN false;
    ELSIF NOT has_outcome AND noticed_at IS NULL THEN
        -- A job that has only been sent events has not begun.
        INSERT INTO steps (message_id, recorded_at, queue_id, number, total_bytes, consumer_group,
                           kind, name, state)
        SELECT id, clock_timestamp(), own_id, 0, 0, group_name, 'removal', '', 'done' FROM steps
        WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids)
            AND (kind NOT IN ('event', 'permit') OR state <> 'done')
        LIMIT 1 ON CONFLICT DO NOTHING;
        IF FOUND THEN
            RETURN true;
        END IF;
    END IF;
    DELETE FROM steps
    WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids);
    RETURN true;
END $$;

-- Lets a job's records follow it to another queue, or ends them. Returns whether it has just left.
CREATE FUNCTION _qlog_jobs.follow_job(id uuid, group_name text, own_id int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := name_of(own_id);
    other_queue bigint;
    new_id int;
    is_awaited boolean := false;
BEGIN
    IF NOT has_message(queue_name, id, group_name) THEN
        -- In a copy, the message may yet come.
        IF NOT lives_here(own_id) OR EXISTS (SELECT FROM moving_queues WHERE queue = queue_name)
        THEN
            RETURN false;
        END IF;

        -- A redrive, an import or a rename may have put the job elsewhere. A search of all queues
        -- that meets a rename can miss it, so it takes two.
        FOR search IN 1 .. 2 LOOP
            FOR other_queue IN
                SELECT DISTINCT qlog_id_of(queue) FROM messages
                WHERE message_id = id AND consumer_group = group_name
            LOOP
                new_id := take_records(other_queue, id, group_name, own_id);
                IF new_id IS NOT NULL THEN
                    RETURN new_id <> own_id;
                END IF;
                PERFORM note_hold(other_queue, id, group_name, own_id);

                -- The owner's own job would repeat its steps if they expired. A message that merely
                -- has the id must not keep them.
                is_awaited := is_awaited OR ((owner_of(other_queue) = last_owner(own_id)) IS TRUE
                    AND has_same_message(other_queue, id, group_name, ids_like(own_id)));
            END LOOP;
            EXIT WHEN is_awaited;
        END LOOP;
        IF NOT is_awaited THEN
            RETURN end_job(id, group_name, own_id);
        END IF;
    END IF;
    DELETE FROM steps WHERE message_id = id AND consumer_group = group_name AND kind = 'removal';
    RETURN false;
EXCEPTION WHEN serialization_failure OR data_corrupted OR undefined_object THEN
    RETURN false; -- The next round looks again.
END $$;


---- What an export or a dump asks (src/pg/jobs/jobs.c)

-- Returns the sorted ids of the jobs that have begun, and not only been sent events.
CREATE FUNCTION _qlog_jobs.jobs_with_steps() RETURNS uuid[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT message_id FROM steps
                 WHERE kind NOT IN ('event', 'permit') OR state <> 'done' ORDER BY 1);
END $$;

-- Returns the sorted ids of the jobs that sleep, wait, or are between two tries of a step.
CREATE FUNCTION _qlog_jobs.jobs_asleep() RETURNS uuid[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT message_id FROM steps
                 WHERE state_now(kind, state, deadline) = 'waiting' ORDER BY 1);
END $$;

-- Returns the consumer groups that have any record for a message.
CREATE FUNCTION _qlog_jobs.groups_with_records(id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT consumer_group FROM steps WHERE message_id = id);
END $$;


---- After a restore

-- qlog calls this in each transaction that loads messages from a dump.
CREATE FUNCTION _qlog_jobs.note_restore(queue text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO restored_queues VALUES (queue, home()) ON CONFLICT DO NOTHING;
END $$;

-- qlog calls this too if the messages keep their ids. Then none may get the records of another.
CREATE FUNCTION _qlog_jobs.note_kept_ids(queue text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO restored_queues VALUES (queue, home() || ' with ids') ON CONFLICT DO NOTHING;
END $$;

-- Applications still know a restored job by its old id.
CREATE VIEW _qlog_jobs.former_ids WITH (security_barrier) AS
    SELECT first_id, message_id FROM _qlog_jobs.steps AS s
    WHERE first_id IS NOT NULL
        AND (SELECT q.may_see FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

CREATE FUNCTION _qlog_jobs.present_id(id uuid) RETURNS uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce((SELECT message_id FROM former_ids WHERE first_id = id LIMIT 1), id);
END $$;

-- Gives the copied records of a queue to the messages that have the same content. Such messages
-- are interchangeable, but the one that is due last gets the job that waits longest. A message that
-- is delayed to a time at which none of the jobs wakes comes last, since a dump may wake a job.
CREATE FUNCTION _qlog_jobs.relink_steps(of_queue bigint, copied_ids int[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on    -- The table is read whole.
AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
    has_kept_ids boolean := EXISTS (SELECT FROM restored_queues
                                    WHERE name = queue_name AND home = home() || ' with ids');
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
                      FILTER (WHERE state_now(kind, state, deadline) = 'waiting') AS wakes_at,
                  min(least(deadline, recorded_at + interval '363 days'))
                      FILTER (WHERE state_now(kind, state, deadline) = 'waiting') AS first_due
              FROM steps AS s
              WHERE queue_id = ANY (copied_ids)
                  AND NOT EXISTS (SELECT FROM present WHERE message_id = s.message_id)
              GROUP BY 1, 2 HAVING bool_and(kind <> 'removal')) AS j),
    sleeps AS (
        SELECT consumer_group, fingerprint, min(first_due) - interval '1 min' AS earliest,
            max(wakes_at) + interval '1 min' AS latest
        FROM old_jobs GROUP BY 1, 2),
    new_jobs AS (
        SELECT *, row_number() OVER (
            PARTITION BY consumer_group, fingerprint
            ORDER BY (visible_at > now() AND visible_at NOT BETWEEN earliest AND latest) IS TRUE,
                greatest(visible_at, now()) DESC, message_id) AS turn
        FROM present AS p LEFT JOIN sleeps USING (consumer_group, fingerprint)
        WHERE NOT has_kept_ids AND NOT EXISTS (SELECT FROM steps WHERE message_id = p.message_id)),
    pairs AS (
        SELECT o.message_id AS old_id, consumer_group, n.message_id AS new_id
        FROM old_jobs AS o LEFT JOIN new_jobs AS n USING (consumer_group, fingerprint, turn)),
    linked AS (
        UPDATE steps AS s
        SET message_id = new_id,
            first_id = CASE WHEN fingerprint IS NOT NULL THEN coalesce(first_id, old_id) END
        FROM pairs AS p
        WHERE s.message_id = old_id AND s.consumer_group = p.consumer_group AND new_id IS NOT NULL
            AND s.queue_id = ANY (copied_ids))
    SELECT count(*) INTO unlinked FROM pairs WHERE new_id IS NULL;
    IF unlinked > 0 THEN
        RAISE WARNING 'the steps of % job% of queue "%" have found no message',
            unlinked, CASE WHEN unlinked > 1 THEN 's' ELSE '' END, queue_name
        USING DETAIL = 'Those jobs were over or dead, or their messages were not restored whole.',
              HINT = 'Unless they are imported with their ids within a day, they start afresh.';
    END IF;
END $$;
