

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
