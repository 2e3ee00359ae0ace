

---- Which queue's job may use a record
--
-- An import can give any message any id, so an id alone opens nothing. A record belongs to the queue
-- in its queue_id, and only that queue's job reads or changes it. A redrive or an import into
-- another queue leaves a record of the kind `permit`, whose name is an id of that queue. The job
-- takes the records when it first needs them there. It needs no permit where that gives no role
-- anything new. src/pg/jobs/permits.c has the parts in C.

-- Is this an id of the queue? Unlike is_id_of, it usually needs no query.
CREATE FUNCTION _qlog_jobs.belongs_to(id int, of_queue bigint) RETURNS boolean
LANGUAGE c STABLE STRICT AS '$libdir/qlog', 'qlog_jobs_belongs_to';

-- Returns all ids of the same queue as this one, even if that queue has been dropped.
CREATE FUNCTION _qlog_jobs.ids_like(id int) RETURNS int[]
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN id || ids_of((SELECT qlog_id FROM queues WHERE queue_id = id))
        || ARRAY(SELECT k.queue_id FROM known_queues AS k JOIN known_queues AS given
                     USING (qlog_id, home) WHERE given.queue_id = id);
END $$;

-- Lets another queue take the records that a job has under own_id. `importer` is the role on whose
-- privilege that rests, or NULL.
CREATE FUNCTION _qlog_jobs.permit(
    id uuid, group_name text, own_id int, to_queue bigint, importer text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO steps (message_id, recorded_at, queue_id, number, total_bytes, consumer_group, kind,
                       name, state, result)
    VALUES (id, clock_timestamp(), own_id, 0, 0, group_name, 'permit', find_or_add_id(to_queue),
            'done', to_json(importer))
    ON CONFLICT (message_id, consumer_group, kind, name) DO UPDATE
    SET recorded_at = excluded.recorded_at, queue_id = excluded.queue_id, result = excluded.result;
END $$;

-- Has the queue a valid permit for the records that a job has under these ids?
CREATE FUNCTION _qlog_jobs.has_permit(of_queue bigint, id uuid, group_name text, own_ids int[])
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    permit _qlog_jobs.steps;
    source pg_catalog.text;
BEGIN
    SELECT * INTO permit FROM steps
    WHERE message_id = id AND consumer_group = group_name AND kind = 'permit'
        AND queue_id = ANY (own_ids) AND name = ANY (ids_of(of_queue)::text[])
    ORDER BY recorded_at DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    source := name_of(permit.queue_id);

    -- An importer that may still pop the old queue could import the job again now.
    IF (SELECT role_may_pop(rolname, source) FROM pg_catalog.pg_roles
        WHERE rolname = permit.result #>> '{}' AND source IS NOT NULL) THEN
        RETURN true;
    END IF;

    -- Otherwise the permit covers only a job that has left, and nothing that it has done since.
    RETURN NOT has_message(source, id, group_name) AND NOT EXISTS (
        SELECT FROM steps
        WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids)
            AND kind NOT IN ('permit', 'removal')
            AND greatest(recorded_at, ended_at) > permit.recorded_at);
END $$;

-- Returns the ids of the queues that have been given a permit for the records under these ids.
CREATE FUNCTION _qlog_jobs.permitted_ids(id uuid, group_name text, own_ids int[]) RETURNS int[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(SELECT name::int FROM steps
                 WHERE message_id = id AND consumer_group = group_name AND kind = 'permit'
                     AND queue_id = ANY (own_ids));
END $$;

-- Has the queue the very message for which the records under these ids were stored?
CREATE FUNCTION _qlog_jobs.has_same_message(
    of_queue bigint, id uuid, group_name text, own_ids int[]) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM steps WHERE message_id = id AND consumer_group = group_name
                       AND queue_id = ANY (own_ids)
                       AND (fingerprint = (SELECT fingerprint_of(of_queue, id))) IS TRUE);
END $$;

-- May a queue take the records that a job has under these ids? Without a permit, it must have the
-- same message, and the same owner and the same roles with pop and manage as their queue.
CREATE FUNCTION _qlog_jobs.may_take(of_queue bigint, id uuid, group_name text, own_ids int[])
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF has_permit(of_queue, id, group_name, own_ids) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (SELECT FROM known_queues JOIN queues AS q USING (queue_id)
                   WHERE queue_id = ANY (own_ids)
                       AND coalesce(access_of(q.qlog_id), last_access) = access_of(of_queue))
        AND has_same_message(of_queue, id, group_name, own_ids);
END $$;

-- Gives a queue the records that a job has under own_id, and returns the id that they have then.
-- Returns NULL if they are another queue's, and this one may not take them.
CREATE FUNCTION _qlog_jobs.take_records(of_queue bigint, id uuid, group_name text, own_id int)
RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    own_ids int[];
BEGIN
    IF belongs_to(own_id, of_queue) THEN
        RETURN own_id;
    END IF;
    own_ids := ids_like(own_id);
    IF may_take(of_queue, id, group_name, own_ids) THEN
        own_id := find_or_add_id(of_queue);
        DELETE FROM steps WHERE message_id = id AND consumer_group = group_name
            AND kind IN ('permit', 'removal') AND queue_id = ANY (own_ids);
        UPDATE steps SET queue_id = own_id
        WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids);
    END IF;

    -- Without a permit, another transaction may have just taken them for this queue.
    RETURN (SELECT queue_id FROM steps WHERE message_id = id AND consumer_group = group_name
                AND belongs_to(queue_id, of_queue) AND NOT EXISTS (
                    SELECT FROM steps WHERE message_id = id AND consumer_group = group_name
                        AND queue_id = ANY (own_ids))
            LIMIT 1);
END $$;

-- Like take_records, but holds the job if that fails. Its own records would need the same keys.
CREATE FUNCTION _qlog_jobs.take_or_hold(of_queue bigint, id uuid, group_name text, own_id int)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF take_records(of_queue, id, group_name, own_id) IS NULL THEN
        PERFORM mark_hold(id);
        RAISE SQLSTATE 'QL004' USING
            MESSAGE = format('job %s of queue "%s" is held, because a job of queue "%s" has steps '
                             'under the same id', id, (live_queue(of_queue)).queue,
                             (SELECT coalesce(queue, last_name) FROM queues
                              WHERE queue_id = own_id)),
            HINT = hint_for_hold(of_queue, group_name, own_id);
    END IF;
END $$;

-- Calls take_or_hold if one of the job's records, found without a query, is another queue's.
CREATE FUNCTION _qlog_jobs.claim_records(of_queue bigint, id uuid, group_name text) RETURNS void
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_claim';

-- Two jobs that begin at once do not see each other's records. So claim_records is not enough, and
-- each query reads only the records of its own queue, or checks them as this one does.
CREATE FUNCTION _qlog_jobs.own_record(
    of_queue bigint, id uuid, group_name text, of_kind text, of_name text) RETURNS _qlog_jobs.steps
LANGUAGE plpgsql AS $$
DECLARE
    stored _qlog_jobs.steps := find_record(id, group_name, of_kind, of_name);
BEGIN
    IF NOT belongs_to(stored.queue_id, of_queue) THEN
        PERFORM take_or_hold(of_queue, id, group_name, stored.queue_id);
        RETURN own_record(of_queue, id, group_name, of_kind, of_name);
    END IF;
    RETURN stored;
END $$;

-- For readers: returns the ids under which a queue's job has its records, or may take them.
CREATE FUNCTION _qlog_jobs.ids_of_job(of_queue bigint, id uuid, group_name text) RETURNS int[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    ids int[] := ids_of(of_queue);
BEGIN
    RETURN ids || ARRAY(
        SELECT unnest(ids_like(queue_id)) FROM summaries_to_read
        WHERE message_id = id AND consumer_group = group_name AND kind = 'permit'
            AND name = ANY (ids::text[]));
END $$;


---- Imports

-- Returns qlog's id of the queue with this id, or 0 if it is gone.
CREATE FUNCTION _qlog_jobs.qlog_id_for(id int) RETURNS bigint
RETURN coalesce((SELECT qlog_id FROM _qlog_jobs.queues WHERE queue_id = id), 0);

-- May this role give a queue the records that a job has in a dropped one? The owner and the message
-- must be the same. The grants may differ, since the old owner could have given any. If that owner
-- is unknown, a superuser decides.
CREATE FUNCTION _qlog_jobs.may_pass_on(
    importer text, id uuid, group_name text, own_id int, to_queue bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    old_owner pg_catalog.text := last_owner(own_id);
BEGIN
    RETURN has_rights_of(importer, old_owner)
        AND (old_owner IS NULL OR old_owner IS NOT DISTINCT FROM owner_of(to_queue))
        AND has_same_message(to_queue, id, group_name, ids_like(own_id));
END $$;

-- qlog calls this for an imported message that has records under own_id, in another queue. It has
-- checked the privileges, and gives the importing role if that is entitled to them. The restore of
-- a dump has no such role, and brings its own permits.
CREATE FUNCTION _qlog_jobs.permit_import(
    id uuid, group_name text, own_id int, to_queue bigint, importer text, is_dump boolean)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    -- This is NULL if a restore has not loaded the ids yet.
    source pg_catalog.text :=
        (SELECT coalesce(queue, last_name) FROM queues WHERE queue_id = own_id);
BEGIN
    IF source IS NULL THEN
        RETURN;
    ELSIF importer IS NOT NULL THEN
        PERFORM permit(id, group_name, own_id, to_queue, importer);
    ELSIF NOT is_dump AND NOT may_take(to_queue, id, group_name, ids_like(own_id)) THEN
        PERFORM note_hold(to_queue, id, group_name, own_id);
        RAISE WARNING 'long job % is imported into queue "%" without its steps',
            id, (live_queue(to_queue)).queue
        USING DETAIL = format('The steps belong to queue "%s". The job is held. If they are '
                              'deleted, it starts from its first step again.', source),
              HINT = hint_for_hold(to_queue, group_name, own_id);
    END IF;
END $$;

-- Before version 1.7, redrives and imports left no permit, and upkeep searched all queues. This
-- makes that search once more, for the jobs under these ids that have left their queues.
CREATE FUNCTION _qlog_jobs.permit_earlier_moves(own_ids int[]) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    own_id int;
    ids pg_catalog.uuid[];
    group_name pg_catalog.text;
BEGIN
    FOR own_id, group_name, ids IN
        SELECT queue_id, consumer_group, array_agg(DISTINCT message_id)
        FROM steps JOIN known_queues USING (queue_id)
        WHERE queue_id = ANY (own_ids) AND NOT has_permits GROUP BY 1, 2
    LOOP
        ids := ARRAY(SELECT unnest(ids) EXCEPT
                     SELECT message_id FROM messages_of(name_of(own_id), ids)
                     WHERE coalesce(consumer_group, group_name) = group_name);
        PERFORM permit(message_id, group_name, own_id, qlog_id_of(queue)) FROM messages
        WHERE message_id = ANY (ids) AND consumer_group = group_name AND ids <> '{}';
    END LOOP;
    UPDATE known_queues SET has_permits = true WHERE queue_id = ANY (own_ids);
END $$;


---- Redrives

-- Waits for the redrives from this queue to others, and keeps new ones out until COMMIT.
CREATE FUNCTION _qlog_jobs.await_redrives(of_queue bigint) RETURNS void
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_await_redrives';

-- Records, members and outcomes are found by id. So a role that may only push to a queue must not
-- redrive a message there under the id of another job, even if that job's message is gone. The
-- content does not count, because the answer would confirm a guess of the other job's payload.
CREATE FUNCTION _qlog_jobs.check_redriven_ids(of_queue bigint, to_queue bigint, ids uuid[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    to_name pg_catalog.text := (live_queue(to_queue)).queue;
    from_ids int[] := ids_of(of_queue);
    to_ids int[] := ids_of(to_queue);
    taken pg_catalog.uuid;
BEGIN
    -- The copies that the redrive has just made are uncommitted.
    SELECT message_id INTO taken FROM messages_of(to_name, ids) WHERE state <> 'uncommitted';

    -- A permit for the source shows that the job has come from the target, and now goes back.
    IF taken IS NULL THEN
        SELECT id INTO taken FROM unnest(ids) AS a (id)
        WHERE (EXISTS (SELECT FROM outcomes WHERE message_id = id AND queue_id = ANY (to_ids))
               OR EXISTS (SELECT FROM members WHERE message_id = id AND queue_id = ANY (to_ids))
               OR EXISTS (SELECT FROM steps WHERE message_id = id AND (queue_id = ANY (to_ids)
                              OR (kind = 'permit' AND name = ANY (to_ids::text[])))))
            AND NOT EXISTS (SELECT FROM steps WHERE message_id = id AND queue_id = ANY (to_ids)
                                AND kind = 'permit' AND name = ANY (from_ids::text[]))
        LIMIT 1;
    END IF;
    IF taken IS NOT NULL THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('queue "%s" has another job with the id %s', to_name, taken),
            DETAIL = 'That job is unfinished, or its steps, its outcome or its flow are still stored.',
            HINT = 'Redrive the message as a role with the privilege pop or manage on that queue.';
    END IF;
END $$;

-- queue_redrive calls this for a message that it moves to another queue, and for which the groups
-- in `owners` have records. Those of its own group, which are under own_id, go to the group of the
-- same name, or else to the only group. Other groups begin jobs of their own.
CREATE FUNCTION _qlog_jobs.redrive_records(
    id uuid, owners text[], of_queue bigint, group_name text, own_id int, to_queue bigint,
    to_groups text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    to_name pg_catalog.text := (live_queue(to_queue)).queue;
    heir pg_catalog.text := CASE WHEN group_name = ANY (to_groups) THEN group_name
                                 WHEN cardinality(to_groups) = 1 THEN to_groups[1] END;
    changes_group boolean;
    rival pg_catalog.text;
BEGIN
    -- Records that are another queue's stay where they are.
    IF own_id IS NOT NULL THEN
        own_id := take_records(of_queue, id, group_name, own_id);
    END IF;
    changes_group := own_id IS NOT NULL AND heir IS DISTINCT FROM group_name;
    IF changes_group AND current_setting('transaction_isolation') <> 'read committed' THEN
        -- An older snapshot would miss the job's last steps.
        RAISE invalid_transaction_state USING
            MESSAGE = 'a redrive of a long job to another consumer group needs READ COMMITTED',
            HINT = 'Call queue_redrive() in a transaction of its own.';
    ELSIF changes_group AND heir IS NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('cannot tell which consumer group of queue "%s" resumes long job %s',
                             to_name, id),
            HINT = format('Redrive it to a queue that has the group "%s", or only one group.',
                          group_name);
    END IF;

    -- Records are found by id and group, so no other job of this message may end up with the same.
    SELECT g INTO rival FROM unnest(to_groups) AS g
    WHERE CASE WHEN g = group_name OR NOT (changes_group OR g = ANY (owners)) THEN false
               WHEN changes_group AND g = ANY (owners) THEN true
               ELSE EXISTS (SELECT FROM messages
                            WHERE message_id = id AND consumer_group = g AND queue <> to_name) END;
    IF FOUND THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('long job %s would share its steps with the job that consumer group '
                             '"%s" has for the same message', id, rival),
            HINT = format('Redrive it with only_group in its own queue, or to a queue without the '
                          'group "%s".', rival);
    END IF;

    IF changes_group THEN
        UPDATE steps SET consumer_group = heir, queue_id = (SELECT find_or_add_id(to_queue))
        WHERE message_id = id AND consumer_group = group_name AND belongs_to(queue_id, of_queue);
    ELSIF own_id IS NOT NULL THEN
        PERFORM permit(id, group_name, own_id, to_queue);
    END IF;
END $$;
