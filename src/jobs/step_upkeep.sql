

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


---- Telling qlog_health of the jobs that another queue's records hold (permits.sql)
--
-- A search of all queues for all long jobs would cost too much. So imports and upkeep note the held
-- jobs that they meet, up to ten for each queue, and upkeep deletes the notes that are out of date.

-- Has the queue this job, and may it not take the records under own_id?
CREATE FUNCTION _qlog_jobs.is_held(of_queue bigint, id uuid, group_name text, own_id int)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN NOT belongs_to(own_id, of_queue)
        AND EXISTS (SELECT FROM steps
                    WHERE message_id = id AND consumer_group = group_name AND queue_id = own_id)
        AND has_message((live_queue(of_queue)).queue, id, group_name)
        AND NOT may_take(of_queue, id, group_name, ids_like(own_id));
END $$;

-- Notes a job if it is held. The table has no unique key, so that no transaction waits for another.
CREATE FUNCTION _qlog_jobs.note_hold(of_queue bigint, id uuid, group_name text, own_id int)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF (SELECT count(*) < 10 AND bool_or(message_id = id AND consumer_group = group_name) IS NOT TRUE
        FROM held_jobs WHERE qlog_id = of_queue) AND is_held(of_queue, id, group_name, own_id) THEN
        INSERT INTO held_jobs VALUES (of_queue, id, group_name, own_id);
    END IF;
END $$;

-- The error that a worker gets would roll a note back, so the worker leaves a mark for upkeep.
-- The mark has only the last such job, but the others are tried again.
CREATE FUNCTION _qlog_jobs.mark_hold(id uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM setval('held_mark', id_to_mark(id))
    WHERE current_setting('transaction_read_only') = 'off';
END $$;

-- Checks up to `most` notes again, and notes the job that a worker has marked.
CREATE FUNCTION _qlog_jobs.review_holds(most int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    mark bigint := mark_of('held_mark');
    job pg_catalog.record;
BEGIN
    FOR job IN SELECT ctid AS address, * FROM held_jobs ORDER BY random() LIMIT most LOOP
        IF NOT is_held(job.qlog_id, job.message_id, job.consumer_group COLLATE "default",
                       job.queue_id) THEN
            DELETE FROM held_jobs WHERE ctid = job.address;
        END IF;
    END LOOP;
    IF mark = 0 THEN
        RETURN;
    END IF;
    PERFORM setval('held_mark', 0);
    FOR job IN
        SELECT DISTINCT message_id, consumer_group COLLATE "default", queue_id FROM steps
        WHERE message_id BETWEEN mark_to_id(mark) AND rpad(lpad(to_hex(mark), 15, '0'), 32, 'f')::uuid
        LIMIT most
    LOOP
        PERFORM note_hold(qlog_id_of(queue), job.message_id, job.consumer_group, job.queue_id)
        FROM (SELECT DISTINCT queue FROM messages WHERE message_id = job.message_id) AS found;
    END LOOP;
EXCEPTION WHEN lock_not_available OR serialization_failure OR data_corrupted OR undefined_object THEN
    RETURN; -- The next round looks again.
END $$;

-- Says how to end the hold of a job whose records are under own_id.
CREATE FUNCTION _qlog_jobs.hint_for_hold(of_queue bigint, group_name text, own_id int) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    old_owner pg_catalog.text := last_owner(own_id);
    who pg_catalog.text := CASE
        WHEN old_owner IS NULL THEN 'run this as a superuser'
        WHEN old_owner = owner_of(of_queue) THEN format('run this as role %I', old_owner)
        ELSE format('give its new queue to role %I, and run this as that role', old_owner) END;
    caution pg_catalog.text := CASE WHEN (SELECT count(*) FROM groups_of(of_queue)) > 1
        THEN ' A consumer group that has finished the message then gets it again.' END;
BEGIN
    RETURN format('If the job has come unchanged from that queue, %s: SELECT queue_restore(%2$L, m, '
                  'NULL) FROM queue_export(%2$L, NULL, %3$L) AS m WHERE message_id = ''ID''.%4$s '
                  'If it is another job, delete it, or wait until those steps are gone.',
                  who, (live_queue(of_queue)).queue, group_name, caution);
END $$;

-- The finding jobs_held. A role that may push could delete a job by its id, so it gets no ids.
CREATE VIEW _qlog_jobs.hold_findings WITH (security_barrier) AS
    SELECT live.queue, h.consumer_group COLLATE "default",
        format('Jobs are held, because queue "%s" has steps under the same ids.',
               coalesce(source.queue, source.last_name))
            || CASE WHEN live.may_read OR live.may_manage
                    THEN format(' They include %s.', h.ids) ELSE '' END AS detail,
        _qlog_jobs.hint_for_hold(h.qlog_id, h.consumer_group COLLATE "default", h.queue_id) AS hint
    FROM (SELECT qlog_id, consumer_group, queue_id,
              string_agg(DISTINCT message_id::text, ', ') AS ids
          FROM _qlog_jobs.held_jobs AS j
          WHERE EXISTS (SELECT FROM _qlog_jobs.steps AS s
                        WHERE (s.message_id, s.consumer_group, s.queue_id)
                            = (j.message_id, j.consumer_group, j.queue_id)
                        OFFSET 0)           -- rules out a scan of all steps
          GROUP BY 1, 2, 3) AS h
    JOIN _qlog_jobs.queues AS source USING (queue_id), _qlog_jobs.live_queue(h.qlog_id) AS live
    WHERE live.may_see
    UNION ALL
    -- These are the queues in which hold_back_copy refuses each job that has no records.
    SELECT live.queue, NULL, 'A restore has brought steps and messages. Long jobs whose steps have '
        'not been found are held, and so are new ones.',
        'Once the restore has ended, let the owner of the database call qlog_finish_move().'
    FROM _qlog_jobs.restored_queues AS r, _qlog_jobs.live_queue(_qlog_jobs.qlog_id_of(r.name)) AS live
    WHERE r.home = _qlog_jobs.home() AND live.may_see AND r.name IN (
        SELECT name FROM _qlog_jobs.known_queues
        WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.steps));
