

---- Copies: a restore, a clone or a subscriber holds its flows until qlog_finish_move()

-- Returns the flow that a header names. The operator ->> refuses some \u escapes in any string of
-- the headers, so these become harmless ones first.
CREATE FUNCTION _qlog_jobs.flow_in(headers json, key text) RETURNS uuid LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN substring(replace(headers::text, E'\\u', E'\\/')::json ->> key,
                     '^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid;
EXCEPTION WHEN statement_too_complex THEN
    RETURN NULL; -- The push had more of the stack left for these nested headers.
END $$;

-- A dump gives its messages new ids, so only their headers still name the flow. This lets such
-- messages take the places of as many members that were copied. None counts twice.
CREATE FUNCTION _qlog_jobs.relink(flow uuid, of_queue bigint, group_name text, ids uuid[],
                                  keys text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    copied_ids int[] := ARRAY(SELECT queue_id FROM queues
                              WHERE queue_id = ANY (ids_of(of_queue)) AND NOT is_native);
    copied_id int;
BEGIN
    -- A member that was replaced had no message to dump.
    WITH superseded AS (
        DELETE FROM members WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM members
            WHERE flow_id = flow AND state = 'pending' AND consumer_group = group_name
                AND queue_id = ANY (copied_ids)
                AND has_twin(flow, message_id, dedup_key, queue_id, group_name) IS NOT TRUE
            LIMIT cardinality(ids) FOR UPDATE SKIP LOCKED))
        RETURNING queue_id)
    SELECT min(queue_id) INTO copied_id FROM superseded;
    IF copied_id IS NOT NULL THEN
        INSERT INTO members (flow_id, message_id, queue_id, consumer_group, dedup_key)
        SELECT flow, unnest(ids), copied_id, group_name, unnest(keys) ON CONFLICT DO NOTHING;
    END IF;
END $$;

-- Is this job a member of the flow?
CREATE FUNCTION _qlog_jobs.is_member(flow uuid, id uuid, group_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM members
                   WHERE message_id = id AND flow_id = flow AND consumer_group = group_name);
END $$;

-- Relinks all members and follow-ups among the messages of a queue.
CREATE FUNCTION _qlog_jobs.relink_messages(of_queue bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
    copied_ids int[] := ARRAY(SELECT queue_id FROM queues
                              WHERE queue_id = ANY (ids_of(of_queue)) AND NOT is_native);
    follow_up pg_catalog.record;
BEGIN
    PERFORM relink(flow, of_queue, consumer_group, array_agg(message_id), array_agg(key))
    FROM (SELECT flow_in(headers, 'qlog_flow') AS flow, consumer_group, message_id,
              dedup_key(partition, dedup_id) AS key
          FROM messages WHERE queue = queue_name AND headers IS NOT NULL) AS m
    WHERE flow IS NOT NULL AND NOT is_member(flow, message_id, consumer_group)
    GROUP BY flow, consumer_group;

    FOR follow_up IN
        SELECT flow_in(headers, 'qlog_after_flow') AS flow, message_id FROM messages
        WHERE queue = queue_name AND strpos(headers::text, '"qlog_after_flow"') > 0
    LOOP
        -- A flow that is still open has finished between the dump's snapshot and its messages.
        UPDATE flows
        SET follow_up_id = follow_up.message_id, state = 'finished', held_since = NULL,
            ended_at = coalesce(ended_at, now()), expires_at = coalesce(expires_at, now() + keep)
        WHERE flow_id = follow_up.flow AND queue_id = ANY (copied_ids) AND state <> 'cancelled';
    END LOOP;
END $$;

-- Checks the privilege pop, and calls relink_messages.
CREATE FUNCTION _qlog_jobs.relink_queue(of_queue bigint) RETURNS void
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_relink_queue';

-- Returns the id for the outcomes of a queue that has none yet, or a copied one. It relinks these
-- jobs, which a worker finishes before the flows are released.
CREATE FUNCTION _qlog_jobs.register_acked(of_queue bigint, group_name text, ids uuid[]) RETURNS int
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    own_id int := find_or_add_id(of_queue);
    live pg_catalog.record := live_queue(of_queue);
BEGIN
    -- A flow that came with a dump is older than the queues that the restore has made.
    IF EXISTS (SELECT FROM flows WHERE ended_at IS NULL AND opened_at < live.created_at) THEN
        PERFORM relink(flow, of_queue, group_name, array_agg(id), array_agg(key))
        FROM (SELECT flow_in(m.headers, 'qlog_flow') AS flow, id,
                  dedup_key(m.partition, m.dedup_id) AS key
              FROM unnest(ids) AS id, peek(live.queue, id) AS m) AS m
        WHERE flow IS NOT NULL AND NOT is_member(flow, id, group_name) GROUP BY flow;
    END IF;
    RETURN own_id;
END $$;

-- Marks the ids that a subscription brings, for search_queue. The mark outlasts the subscription.
CREATE FUNCTION _qlog_jobs.mark_replicated() RETURNS trigger
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- Tools that load a dump act as a replica too.
    NEW.is_replicated := NEW.is_replicated OR subscribes_to_ids();
    RETURN NEW;
END $$;

CREATE TRIGGER mark_replicated BEFORE INSERT OR UPDATE ON _qlog_jobs.known_queues
FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.mark_replicated();
ALTER TABLE _qlog_jobs.known_queues ENABLE REPLICA TRIGGER mark_replicated;

-- Returns these copied ids without those whose name another role's queue has taken, and warns of
-- the latter. They stay copies, so that a later qlog_finish_move() can still release them.
CREATE FUNCTION _qlog_jobs.without_taken_names(ids int[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    taken pg_catalog.record;
BEGIN
    FOR taken IN
        SELECT last_name, last_owner(queue_id) AS owner, array_agg(queue_id) AS own_ids FROM queues
        WHERE queue_id = ANY (ids) AND qlog_id IS NULL AND missing_since IS NULL
            AND qlog_id_of(last_name) <> 0
            AND queue_id IN (SELECT queue_id FROM known_queues WHERE is_replicated)
        GROUP BY 1, 2 ORDER BY 1
    LOOP
        RAISE WARNING 'queue "%" does not get the results, steps and flows of the publisher',
            taken.last_name
        USING DETAIL = format('Its owner lacks the rights of %s, who owned the publisher''s queue.',
                              coalesce(quote_ident(taken.owner), 'the unknown role')),
              HINT = 'Check its grants, give it to that role with queue_owner(), and repeat the call.';
        ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(taken.own_ids));
    END LOOP;
    RETURN ids;
END $$;

-- qlog_finish_move() calls this for the owner of the database. From then on the flows live here.
CREATE FUNCTION _qlog_jobs.finish_move() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp SET jit = off AS $$
DECLARE
    copied_ids int[];
BEGIN
    PERFORM empty_slots();

    -- A publisher before version 1.8 names no owners, and a move need not bring the roles. Once the
    -- subscription is gone, this call vouches for the queues that have the names of such rows.
    UPDATE known_queues SET is_replicated = false
    WHERE is_replicated AND NOT subscribes_to_ids()
        AND (owner IS NULL OR last_owner(queue_id) IS NULL);
    PERFORM follow_queues(ARRAY(SELECT queue_id FROM known_queues));
    copied_ids := ARRAY(SELECT queue_id FROM queues WHERE NOT is_native);
    IF copied_ids <> '{}' AND is_subscriber() THEN
        RAISE WARNING 'the flows of the publisher stay held, because a subscription brings them'
            USING HINT = 'To take them over, drop the subscription and repeat the call.';
        RETURN;
    END IF;
    copied_ids := without_taken_names(copied_ids);
    IF EXISTS (SELECT FROM flows) THEN
        PERFORM relink_messages(qlog_id)
        FROM (SELECT DISTINCT qlog_id FROM queues
              WHERE queue_id = ANY (copied_ids) AND qlog_id IS NOT NULL) AS copied;
    END IF;
    PERFORM relink_steps(qlog_id, array_agg(queue_id)) FROM queues
    WHERE queue_id = ANY (ARRAY(SELECT DISTINCT queue_id FROM steps))
        AND queue_id = ANY (copied_ids) AND qlog_id IS NOT NULL
    GROUP BY qlog_id;
    PERFORM permit_earlier_moves(copied_ids);
    DELETE FROM restored_queues;

    -- A queue that has not come by now counts as dropped.
    UPDATE known_queues
    SET home = home(), is_copy = false, is_replicated = false, qlog_id = q.qlog_id,
        missing_since = CASE WHEN q.qlog_id IS NULL THEN coalesce(q.missing_since, now()) END
    FROM queues AS q WHERE q.queue_id = known_queues.queue_id AND q.queue_id = ANY (copied_ids);
    INSERT INTO notes (kind, subject) SELECT 'flow', flow_id FROM flows WHERE state = 'open'
    ON CONFLICT DO NOTHING;
END $$;
