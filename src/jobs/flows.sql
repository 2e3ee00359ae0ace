

---- Opening a flow

-- Shows a role that may push to a queue how much its open flows take.
CREATE VIEW _qlog_jobs.flow_sizes WITH (security_barrier) AS
    SELECT * FROM (
        SELECT queue_id, sum(200 + pg_column_size(payload) + coalesce(pg_column_size(headers), 0)
                             + coalesce(pg_column_size(partition), 0)) AS bytes
        FROM _qlog_jobs.flows WHERE state = 'open' GROUP BY queue_id) AS f
    WHERE EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_push);

-- Raises an error if the open flows of a queue take more than so many bytes.
CREATE FUNCTION _qlog_jobs.check_room(of_queue bigint, most bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    ids int[] := ids_of(of_queue);
BEGIN
    -- Adding up is needless while the whole table is smaller.
    IF pg_table_size('flows') <= most THEN
        RETURN true;
    ELSIF most < (SELECT sum(bytes) FROM flow_sizes WHERE queue_id = ANY (ids)) THEN
        RAISE configuration_limit_exceeded USING
            MESSAGE = format('the open flows of queue "%s" take more than %s',
                             (live_queue(of_queue)).queue, pg_size_pretty(most)),
            HINT = 'Let some of them end, or raise the option max_bytes of the queue.';
    END IF;
    RETURN true;
END $$;

-- Sets stored_at in a new flow. As a default of the table, that would apply to a restore too.
CREATE VIEW _qlog_jobs.new_flows AS SELECT * FROM _qlog_jobs.flows;
ALTER VIEW _qlog_jobs.new_flows ALTER stored_at SET DEFAULT clock_timestamp();

-- Has the flows that this transaction has opened. max_bytes bounds the messages of a role that may
-- only push, and so it bounds its follow-ups too, though never below 64 MB.
CREATE VIEW _qlog_jobs.flows_to_open WITH (security_barrier) AS
    SELECT flow_id, queue_id, payload, partition, on_failure, keep, headers, deadline, alarm_at
    FROM _qlog_jobs.new_flows AS f
    -- The parts of `keep` must not cancel out, or upkeep would overflow or renew a flow for ever.
    WHERE opened_at = now() AND date_trunc('month', keep) = '0' AND date_part('day', keep) >= 0
        AND keep >= date_trunc('day', keep) AND (
        SELECT q.max_bytes IS NULL OR q.may_pop OR q.may_manage
            OR _qlog_jobs.check_room(q.qlog_id, greatest(q.max_bytes, 64 * 1024 * 1024))
        FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_push)
    WITH CHECK OPTION;

-- ON CONFLICT DO UPDATE reaches a row that its view hides. So roles may only insert into the view
-- above, and only update this one.
CREATE VIEW _qlog_jobs.flows_to_set AS SELECT * FROM _qlog_jobs.flows_to_open;

-- The header is added to the text, because jsonb would change numbers and refuse some strings.
-- Of equal keys, the last counts.
CREATE FUNCTION _qlog_jobs.with_header(headers json, key text, value text) RETURNS json STABLE
RETURN format('%s"%s": "%s"}',
              CASE WHEN strpos(headers::text, '"') > 0     -- Only an empty object has no quote.
                   THEN left(rtrim(headers::text, E' \t\r\n'), -1) || ', ' ELSE '{' END,
              key, value)::json;

-- Raises the error that a push of this follow-up would raise now, and pushes nothing.
CREATE FUNCTION _qlog_jobs.try_push(queue text, payload json, partition text, headers json)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM push(queue, ARRAY[payload], ARRAY[partition], ARRAY[headers]);
    RAISE no_data_found;
EXCEPTION WHEN no_data_found THEN
    NULL;
END $$;

CREATE FUNCTION @extschema@.flow_open(
    queue text, payload json DEFAULT '{}', on_failure text DEFAULT NULL,
    partition text DEFAULT NULL, keep interval DEFAULT NULL) RETURNS uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    id pg_catalog.uuid := gen_random_uuid();
    own_id int;
BEGIN
    IF on_failure NOT IN ('hold', 'continue', 'stop') THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('invalid value for "on_failure": "%s"', left(on_failure, 200)),
                  HINT = 'Give "hold", "continue" or "stop".';
    END IF;

    -- This refuses now what would be refused at the end, and creates the queue as any push does.
    PERFORM try_push(queue, payload, partition, json_build_object('qlog_after_flow', id));
    own_id := register(use_queue(queue, 'push'));
    INSERT INTO flows_to_open
    VALUES (id, own_id, payload, partition, coalesce(on_failure, 'hold'), checked_keep(keep));
    PERFORM note_flow(id);
    RETURN id;
END $$;
COMMENT ON FUNCTION @extschema@.flow_open(text, json, text, text, interval) IS
'Opens a flow and returns its id.
Push its members in the same transaction.
The queue, payload and partition are those of the follow-up, the message that is pushed
  when the flow finishes.';

CREATE FUNCTION @extschema@.flow_set(
    flow_id uuid, deadline timestamptz DEFAULT NULL, headers json DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    flow _qlog_jobs.flows_to_set;
BEGIN
    IF json_typeof(headers) <> 'object' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the headers of a follow-up must be a JSON object';
    END IF;
    UPDATE flows_to_set AS f
    SET headers = coalesce(flow_set.headers, f.headers),
        deadline = coalesce(flow_set.deadline, f.deadline),
        alarm_at = coalesce(flow_set.deadline, f.deadline)
    WHERE f.flow_id = flow_set.flow_id RETURNING * INTO flow;
    IF NOT FOUND THEN
        PERFORM flow_of(flow_id);
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('flow %s was opened by another transaction', flow_id),
                  HINT = 'Call flow_set() in the transaction that opens the flow.';
    ELSIF headers IS NOT NULL THEN
        PERFORM try_push(name_of(flow.queue_id), flow.payload, flow.partition,
                         follow_up_headers(headers, flow_id, 'deadline'));
    END IF;
    RETURN flow_id;
END $$;
COMMENT ON FUNCTION @extschema@.flow_set(uuid, timestamptz, json) IS
'Sets the deadline of a flow or the headers of its follow-up, and returns the id of the
  flow.
A NULL argument changes nothing.
Call it in the transaction that opens the flow.';

-- Adds the headers that tell a follow-up of its flow.
CREATE FUNCTION _qlog_jobs.follow_up_headers(headers json, flow uuid, stopped_by text) RETURNS json
STABLE RETURN _qlog_jobs.with_header(
    CASE WHEN stopped_by IS NULL THEN headers
         ELSE _qlog_jobs.with_header(headers, 'qlog_stopped_by', stopped_by) END,
    'qlog_after_flow', flow::text);


---- Finding a flow

-- In these views, an EXISTS below OR lets the planner check each row's queue if the rows are few,
-- and all queues at once if they are many.
CREATE VIEW _qlog_jobs.flows_to_read WITH (security_barrier) AS
    SELECT flow_id, queue_id, state, on_failure, opened_at, ended_at, follow_up_id,
        -- As in steps_to_read, no comparison may see a hidden error.
        CASE WHEN error IS NOT NULL AND (pg_has_role('pg_read_all_data', 'USAGE') OR (
            SELECT q.may_see FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id))
        THEN error END AS error,
        deadline, stopped_by, held_since, stored_at
    FROM _qlog_jobs.flows AS f
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_see)
    ORDER BY opened_at DESC;

-- Returns a flow that the current role may see, or raises an error.
CREATE FUNCTION _qlog_jobs.flow_of(flow uuid) RETURNS _qlog_jobs.flows_to_read
LANGUAGE plpgsql AS $$
DECLARE
    visible _qlog_jobs.flows_to_read;
BEGIN
    SELECT * INTO visible FROM flows_to_read WHERE flow_id = flow;
    IF NOT FOUND THEN
        RAISE undefined_object USING
            MESSAGE = format('flow %s does not exist', coalesce(flow::text, 'NULL')),
            HINT = 'It may have expired, or you have no privilege on the queue of its follow-up.';
    END IF;
    RETURN visible;
END $$;

-- Whoever sees a flow may ask upkeep to look at it. Doing so without cause does no harm.
CREATE VIEW _qlog_jobs.notes_to_add AS
    SELECT kind, subject FROM _qlog_jobs.notes AS n
    WHERE kind = 'flow' AND (SELECT true FROM _qlog_jobs.flows_to_read WHERE flow_id = n.subject)
    WITH CHECK OPTION;

CREATE FUNCTION _qlog_jobs.note_flow(flow uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO _qlog_jobs.notes_to_add VALUES ('flow', flow) ON CONFLICT DO NOTHING;
END $$;

-- Returns the present name of the queue with this id, or NULL if it is gone.
CREATE FUNCTION _qlog_jobs.name_of(id int) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT queue FROM queues WHERE queue_id = id);
END $$;


---- Adding members
--
-- Three locks on the row of a flow keep its end apart from the transactions that add members:
--
--   FOR KEY SHARE       from the first new member on; it keeps the flow from finishing
--   FOR SHARE           only during their COMMIT, which fails if the flow has ended
--   FOR NO KEY UPDATE   for a cancel or a stop, which therefore waits only for COMMITs

-- Has the current role just passed begin_adding for this flow, and register for this id, and may it
-- push to that queue?
CREATE FUNCTION _qlog_jobs.may_add(flow uuid, id int) RETURNS boolean
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_may_add';

CREATE VIEW _qlog_jobs.members_to_add AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key FROM _qlog_jobs.members
    WHERE _qlog_jobs.may_add(flow_id, queue_id)
    WITH CHECK OPTION;

-- Raises the error for a member that comes too late.
CREATE FUNCTION _qlog_jobs.refuse_member(flow uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('flow %s has ended', flow),
        HINT = 'Push members in the transaction that opens the flow, or in that of another member.';
END $$;

-- Has the current role any privilege on the queue with this id?
CREATE FUNCTION _qlog_jobs.may_use(id int) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queues WHERE queue_id = id AND (may_push OR may_pop OR may_manage));
END $$;

-- Raises an error unless the current role may add members to a flow.
CREATE FUNCTION _qlog_jobs.check_adding(flow uuid) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    visible _qlog_jobs.flows_to_read := flow_of(flow);
    own_id int;
    refused int[] := '{}';
BEGIN
    IF NOT may_use(visible.queue_id) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'The call needs a privilege on the queue of the follow-up.';
    ELSIF visible.on_failure <> 'stop' OR visible.opened_at = now() THEN
        RETURN;
    END IF;

    -- A member that fails makes this flow delete the others. So the role must have a part in the
    -- flow already. The first member usually shows that.
    FOR own_id IN SELECT queue_id FROM members_to_count WHERE flow_id = flow LOOP
        CONTINUE WHEN own_id = ANY (refused);
        IF may_use(own_id) THEN
            RETURN;
        END IF;
        refused := refused || own_id;
    END LOOP;

    -- A dropped queue has no members left to delete.
    IF EXISTS (SELECT FROM queues WHERE queue_id = ANY (refused) AND queue IS NOT NULL) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'A flow that stops at a failure also needs a privilege on the queue of a member.';
    END IF;
END $$;

-- Calls check_adding, and then keep_flow_open. Further members of the same flow need neither.
CREATE FUNCTION _qlog_jobs.begin_adding(flow uuid) RETURNS void
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_begin_adding';

-- Keeps a flow from finishing until this transaction ends, or raises an error if it has ended.
CREATE FUNCTION _qlog_jobs.keep_flow_open(flow uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    was_opened_earlier boolean;
BEGIN
    SELECT opened_at <> now() INTO was_opened_earlier FROM flows
    WHERE flow_id = flow AND state = 'open' AND stopped_by IS NULL FOR KEY SHARE;
    IF NOT FOUND THEN
        PERFORM refuse_member(flow);
    ELSIF was_opened_earlier THEN
        -- A flow that was committed without members is over, even if upkeep has not seen it yet.
        PERFORM refuse_member(flow) WHERE NOT EXISTS (SELECT FROM members WHERE flow_id = flow);

        -- Others can still cancel or stop the flow. This note fires commit_adding at COMMIT.
        INSERT INTO notes (kind, subject) VALUES ('adding', flow) ON CONFLICT DO NOTHING;
    END IF;
END $$;

-- Shared locks on a row overtake a waiting exclusive one. So whoever has to wait for a flow closes
-- this gate, an advisory lock that is granted in turn, and no further COMMIT gets ahead of it.
CREATE FUNCTION _qlog_jobs.close_gate(flow uuid) RETURNS void
RETURN pg_advisory_xact_lock('_qlog_jobs.members'::regclass::oid::int, uuid_hash(flow));

-- Fails the COMMIT of a transaction that has added members, if their flow has ended meanwhile.
CREATE FUNCTION _qlog_jobs.commit_adding() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- On another role's table, the casts of its columns would run with this function's rights.
    IF TG_RELID <> 'notes'::regclass::oid THEN
        RAISE trigger_protocol_violated
            USING MESSAGE = 'commit_adding() must be a trigger on _qlog_jobs.notes',
                  HINT = format('Drop trigger "%s" on "%s".', TG_NAME, TG_TABLE_NAME);
    END IF;

    -- The rollback frees the lock at once, so that a transaction can pass any number of gates.
    BEGIN
        PERFORM pg_advisory_xact_lock_shared('members'::regclass::oid::int, uuid_hash(NEW.subject));
        RAISE no_data_found;
    EXCEPTION WHEN no_data_found THEN
        NULL;
    END;

    -- A transaction that has cancelled the flow itself has deleted its new members too.
    PERFORM FROM flows
    WHERE flow_id = NEW.subject AND ((state = 'open' AND stopped_by IS NULL) OR ended_at = now())
    FOR SHARE;
    IF NOT FOUND THEN
        PERFORM refuse_member(NEW.subject);
    END IF;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER commit_adding AFTER INSERT ON _qlog_jobs.notes INITIALLY DEFERRED
FOR EACH ROW WHEN (NEW.kind = 'adding') EXECUTE FUNCTION _qlog_jobs.commit_adding();

-- Returns what two duplicates have in common, or NULL without a dedup id.
CREATE FUNCTION _qlog_jobs.dedup_key(partition text, dedup_id text) RETURNS text IMMUTABLE
RETURN coalesce(partition, '') || E'\n' || dedup_id;

-- Does the work of flow_push_batch. It returns an array, so that flow_push needs no query around it.
CREATE FUNCTION _qlog_jobs.push_members(
    flow_id uuid, queue text, payloads text[], partitions text[], dedup_ids text[], headers text[],
    deliver_at timestamptz, delay interval, ttl interval, on_duplicate text, consumer_group text)
RETURNS uuid[]
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    marked pg_catalog.json[] := array_fill(with_header(NULL, 'qlog_flow', flow_id::text),
                                ARRAY[coalesce(cardinality(payloads), 0)]);
    of_queue bigint;
    own_id int;
    ids pg_catalog.uuid[];
BEGIN
    PERFORM begin_adding(flow_id);
    IF headers IS NOT NULL THEN
        IF EXISTS (SELECT FROM unnest(headers) AS h WHERE json_typeof(h::json) <> 'object') THEN
            RAISE invalid_parameter_value
                USING MESSAGE = 'the headers of a member must be a JSON object';
        END IF;
        marked := ARRAY(SELECT with_header(h::json, 'qlog_flow', flow_id::text)
                        FROM unnest(headers) AS h);
    END IF;

    -- A job from elsewhere does not know this flow, and cannot add members to it. So it stands in
    -- for a member only on request.
    ids := push(queue, payloads::json[], partitions, marked, dedup_ids, deliver_at, delay, ttl,
                coalesce(on_duplicate, 'error'));
    of_queue := use_queue(queue, 'push');
    own_id := register(of_queue);

    -- In a queue without groups, a member waits for the default group.
    IF consumer_group IS NOT NULL THEN
        IF push_members.consumer_group <> ALL (
            SELECT coalesce(g.consumer_group, '')
            FROM (SELECT) AS one LEFT JOIN groups_of(of_queue) AS g ON true)
        THEN
            RAISE undefined_object USING
                MESSAGE = format('consumer group "%s" of queue "%s" does not exist',
                                 consumer_group, queue),
                HINT = 'Create it with queue_subscribe().';
        END IF;
    END IF;

    -- A duplicate has the id of the earlier job, which may be a member already.
    INSERT INTO members_to_add
    SELECT flow_id, j.id, own_id, coalesce(push_members.consumer_group, g.consumer_group, ''),
        dedup_key(j.partition, j.dedup_id)
    FROM unnest(ids, partitions, dedup_ids) AS j (id, partition, dedup_id)
    LEFT JOIN groups_of(of_queue) AS g ON push_members.consumer_group IS NULL
    ON CONFLICT DO NOTHING;
    RETURN ids;
END $$;

CREATE FUNCTION @extschema@.flow_push_batch(
    flow_id uuid, queue text, payloads text[], partitions text[] DEFAULT NULL,
    dedup_ids text[] DEFAULT NULL, headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
    delay interval DEFAULT NULL, ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS SETOF uuid
LANGUAGE plpgsql AS $$
DECLARE
    member_id pg_catalog.uuid;
BEGIN
    FOREACH member_id IN ARRAY _qlog_jobs.push_members(
        flow_id, queue, payloads, partitions, dedup_ids, headers, deliver_at, delay, ttl,
        on_duplicate, consumer_group)
    LOOP
        RETURN NEXT member_id;
    END LOOP;
END $$;
COMMENT ON FUNCTION @extschema@.flow_push_batch(
    uuid, text, text[], text[], text[], text[], timestamptz, interval, interval, text, text) IS
'Pushes messages as queue_push_batch does, and makes them members of a flow.
The flow waits for the given consumer group, or for all groups that the queue has now.';

CREATE FUNCTION @extschema@.flow_push(
    flow_id uuid, queue text, payload json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
    headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
    ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL, consumer_group text DEFAULT NULL)
RETURNS uuid
RETURN (_qlog_jobs.push_members(
    flow_id, queue, ARRAY[payload::text], ARRAY[partition], ARRAY[dedup_id],
    CASE WHEN headers IS NOT NULL THEN ARRAY[headers::text] END,
    deliver_at, delay, ttl, on_duplicate, consumer_group))[1];
COMMENT ON FUNCTION @extschema@.flow_push(
    uuid, text, json, text, text, json, timestamptz, interval, interval, text, text) IS
'Pushes one member of a flow, as flow_push_batch does, and returns its id.';


---- Continuing and cancelling

-- Lets a row change only as flow_continue and flow_cancel change it.
CREATE VIEW _qlog_jobs.checked_flows AS
    SELECT flow_id, queue_id, state, on_failure, keep, ended_at, expires_at, stopped_by, held_since
    FROM _qlog_jobs.flows AS f
    -- A flow that stops deletes its members in all queues, so no role may make it one. In the check
    -- of a changed row, the subquery still sees its old version.
    WHERE (on_failure = 'continue'
           OR on_failure = (SELECT on_failure FROM _qlog_jobs.flows WHERE flow_id = f.flow_id))
        AND CASE state
            WHEN 'open' THEN ended_at IS NULL AND expires_at IS NULL
                AND isfinite(held_since) IS NOT FALSE
            WHEN 'cancelled' THEN ended_at = now() AND expires_at = now() + keep AND NOT EXISTS (
                SELECT FROM _qlog_jobs.queues WHERE NOT may_read AND queue_id = ANY (ARRAY(
                    SELECT DISTINCT queue_id FROM _qlog_jobs.members
                    WHERE flow_id = f.flow_id AND state = 'pending')))
            END
    WITH CHECK OPTION;

CREATE VIEW _qlog_jobs.flows_to_change WITH (security_barrier) AS
    SELECT flow_id, state, on_failure, keep, ended_at, expires_at, stopped_by, held_since
    FROM _qlog_jobs.checked_flows AS f
    WHERE state = 'open' AND (SELECT q.may_pop OR q.may_manage FROM _qlog_jobs.queues AS q
                              WHERE q.queue_id = f.queue_id);

-- Locks a flow for a change. Returns false if it has ended.
CREATE FUNCTION _qlog_jobs.lock_flow(flow uuid) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- The lock table has no room for the gates of all flows, so only a busy one's is closed.
    PERFORM FROM flows_to_change WHERE flow_id = flow FOR NO KEY UPDATE SKIP LOCKED;
    IF FOUND THEN
        RETURN true;
    ELSIF EXISTS (SELECT FROM flows_to_change WHERE flow_id = flow) THEN
        PERFORM close_gate(flow);
        PERFORM FROM flows_to_change WHERE flow_id = flow FOR NO KEY UPDATE;
        RETURN FOUND;
    ELSIF (flow_of(flow)).state = 'open' THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'The call needs the privilege pop or manage on the queue of the follow-up.';
    END IF;
    RETURN false;
END $$;

CREATE FUNCTION @extschema@.flow_continue(flow_id uuid) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    PERFORM lock_flow(flow_id);
    UPDATE flows_to_change AS f SET on_failure = 'continue'
    WHERE f.flow_id = flow_continue.flow_id AND f.stopped_by IS NULL;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM note_flow(flow_id);
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.flow_continue(uuid) IS
'Lets a flow finish although members have failed.
Returns false if the flow has already ended.';

-- Deletes the messages of pending members: of all, or of those with these ids. A running job whose
-- message is deleted cannot commit.
CREATE FUNCTION _qlog_jobs.remove_members(flow uuid, only_ids uuid[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text;
    ids pg_catalog.uuid[];

    -- A member's headers end so, unless a move has reordered them. Comparing that spares the parser.
    usual_end pg_catalog.text := ltrim(with_header(NULL, 'qlog_flow', flow::text)::text, '{');

    -- A role can open a flow under the id of an expired one. A flow is kept for at least a second,
    -- so the members of that one have ids below this. An id begins with its time in milliseconds.
    earliest pg_catalog.uuid := (
        SELECT lpad(to_hex(floor(date_part('epoch', stored_at) * 1000)::bigint - 999), 12, '0')
            || repeat('0', 20)
        FROM flows_to_read WHERE flow_id = flow);
BEGIN
    FOR queue_name, ids IN
        SELECT name_of(queue_id), array_agg(message_id)
        FROM pending_rows(flow, NULL, only_ids) GROUP BY queue_id ORDER BY queue_id
    LOOP
        CONTINUE WHEN queue_name IS NULL;

        -- Any job can be listed as a member, if only to stand in for a duplicate. It belongs to the
        -- flow only if its header says so.
        ids := ARRAY(SELECT message_id FROM messages_of(queue_name, ids)
                     WHERE earliest IS NULL OR message_id >= earliest
                     GROUP BY message_id
                     HAVING every((right(headers::text, length(usual_end)) = usual_end
                                   OR flow_in(headers, 'qlog_flow') = flow) IS TRUE));
        IF is_scan_faster(queue_name, ids) THEN
            PERFORM remove_by_scan(queue_name, ids);
            ids := ARRAY(SELECT message_id FROM messages_of(queue_name, ids));
        END IF;
        PERFORM remove(queue_name, ids);
    END LOOP;
END $$;

CREATE FUNCTION @extschema@.flow_cancel(flow_id uuid) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    used pg_catalog.record;
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot cancel a flow at this isolation level',
            DETAIL = 'The snapshot may lack some members.', HINT = 'Use READ COMMITTED.';
    ELSIF NOT lock_flow(flow_id) THEN
        RETURN false;
    END IF;

    -- No member can be added any more, so the next snapshots have them all.
    FOR used IN
        SELECT * FROM queues WHERE queue_id = ANY (queues_of_pending(flow_id)) AND queue IS NOT NULL
    LOOP
        IF NOT used.may_read THEN
            RAISE insufficient_privilege
                USING MESSAGE = format('permission denied for members of flow %s', flow_id),
                HINT = 'The call needs the privilege pop on the queues of all unfinished members.';
        ELSIF NOT used.is_native AND used.may_pop
            AND EXISTS (SELECT FROM pending_members(flow_id) AS p WHERE p.state = 'stranded') THEN
            PERFORM relink_queue(used.qlog_id);
        END IF;
    END LOOP;
    PERFORM remove_members(flow_id, NULL);
    UPDATE flows_to_change AS f
    SET state = 'cancelled', ended_at = now(), expires_at = now() + keep, held_since = NULL
    WHERE f.flow_id = flow_cancel.flow_id;
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.flow_cancel(uuid) IS
'Ends a flow at COMMIT without pushing its follow-up, and deletes its unfinished members.
Returns false if the flow has already ended.';
