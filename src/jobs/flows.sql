
---- Flows

-- A flow belongs to the queue of its follow-up. Adding members locks its row FOR SHARE, and ending it FOR UPDATE.
CREATE TABLE _qlog_jobs.flows (
    flow_id uuid PRIMARY KEY, queue_id int NOT NULL, payload json NOT NULL, partition text,
    on_failure text NOT NULL CHECK (on_failure IN ('hold', 'continue')),
    keep interval NOT NULL CHECK (keep BETWEEN '1 s' AND '40000 days'),
    state text NOT NULL DEFAULT 'open' CHECK (state IN ('open', 'finished', 'cancelled')),
    opened_at timestamptz NOT NULL DEFAULT now(), ended_at timestamptz, expires_at timestamptz, follow_up_id uuid,
    error text);                -- why the flow could not be finished
CREATE INDEX ON _qlog_jobs.flows (opened_at);
CREATE INDEX ON _qlog_jobs.flows (expires_at);

-- A member has its own copy of the result, which lasts as long as the flow. A failure is stored only when the flow finishes.
CREATE TABLE _qlog_jobs.members (
    flow_id uuid, message_id uuid, queue_id int, consumer_group text,
    dedup_key text,             -- the partition and the dedup id
    state text NOT NULL DEFAULT 'pending', result json, error text,
    PRIMARY KEY (message_id, flow_id, queue_id, consumer_group));
CREATE INDEX ON _qlog_jobs.members (flow_id, state);
CREATE INDEX ON _qlog_jobs.members (dedup_key, flow_id) WHERE dedup_key IS NOT NULL;
SELECT pg_extension_config_dump('_qlog_jobs.flows', '');
SELECT pg_extension_config_dump('_qlog_jobs.members', '');

-- Roles reach these two tables through a view for each purpose. Policies would make pg_dump fail for pg_read_all_data.
CREATE VIEW _qlog_jobs.flows_to_read WITH (security_barrier) AS
    SELECT flow_id, queue_id, state, on_failure, opened_at, ended_at, follow_up_id, error FROM _qlog_jobs.flows
    WHERE pg_has_role('pg_read_all_data', 'USAGE') OR queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push', 'pop', 'manage'))
    ORDER BY opened_at DESC;
CREATE VIEW _qlog_jobs.flows_to_open AS
    SELECT flow_id, queue_id, payload, partition, on_failure, keep FROM _qlog_jobs.flows
    WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push')) WITH CHECK OPTION;
CREATE VIEW _qlog_jobs.flows_to_change WITH (security_barrier) AS
    SELECT flow_id, state, on_failure, keep, ended_at, expires_at FROM _qlog_jobs.flows
    WHERE state = 'open' AND queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'pop', 'manage'));

CREATE VIEW _qlog_jobs.members_to_read WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.members
    WHERE pg_has_role('pg_read_all_data', 'USAGE') OR queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'pop'));
CREATE VIEW _qlog_jobs.members_to_count WITH (security_barrier) AS
    SELECT flow_id, m.state, k.name AS queue, k.missing_since IS NOT NULL AS is_dropped
    FROM _qlog_jobs.flows_to_read JOIN _qlog_jobs.members AS m USING (flow_id) LEFT JOIN _qlog_jobs.known_queues AS k ON k.queue_id = m.queue_id;
CREATE VIEW _qlog_jobs.members_to_add AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key FROM _qlog_jobs.members AS m
    WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push'))
        AND (SELECT f.queue_id FROM _qlog_jobs.flows AS f WHERE f.flow_id = m.flow_id AND f.state = 'open')
            IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push', 'pop', 'manage'))
    WITH CHECK OPTION;
-- IS TRUE keeps an ack away from the index by state.
CREATE VIEW _qlog_jobs.members_to_ack WITH (security_barrier) AS
    SELECT message_id, queue_id, consumer_group, state, result FROM _qlog_jobs.members
    WHERE (state = 'pending') IS TRUE AND queue_id IN (SELECT queue_id FROM _qlog_jobs.queue_to_ack);

CREATE FUNCTION flow_open(queue text, payload json DEFAULT '{}', on_failure text DEFAULT NULL, partition text DEFAULT NULL,
                          keep interval DEFAULT NULL) RETURNS uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    id uuid := gen_random_uuid();
    queue_ids int[];
BEGIN
    IF on_failure NOT IN ('hold', 'continue') THEN
        RAISE invalid_parameter_value USING MESSAGE = format('invalid value for "on_failure": "%s"', on_failure), HINT = 'Give "hold" or "continue".';
    END IF;
    -- A trial push refuses now what would be refused at the end, and creates the queue as any push does.
    BEGIN
        PERFORM push(queue, ARRAY[payload], ARRAY[partition], NULL, ARRAY[json_build_object('qlog_after_flow', id)], NULL, NULL, NULL, NULL);
        RAISE no_data_found;
    EXCEPTION WHEN no_data_found THEN
        queue_ids := use_queue(queue, 'push');
    END;
    INSERT INTO flows_to_open VALUES (id, queue_ids[1], payload, partition, coalesce(on_failure, 'hold'), checked_keep(keep));
    RETURN id;
END $$;
COMMENT ON FUNCTION flow_open IS
'Opens a flow and returns its id. Push its members in the same transaction.
The queue, payload and partition are those of the follow-up.';

CREATE FUNCTION _qlog_jobs.flow_of(flow uuid) RETURNS _qlog_jobs.flows_to_read LANGUAGE plpgsql AS $$
DECLARE
    visible flows_to_read;
BEGIN
    SELECT * INTO visible FROM flows_to_read WHERE flow_id = flow;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('flow %s does not exist', coalesce(flow::text, 'NULL')),
            HINT = 'It may have expired, or you have no privilege on the queue of its follow-up.';
    END IF;
    RETURN visible;
END $$;

-- Keeps a flow from ending before this transaction does.
CREATE FUNCTION _qlog_jobs.keep_open(flow uuid) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- A flow that was committed without members is over, even if job_upkeep has not seen it yet.
    PERFORM FROM flows WHERE flow_id = flow AND state = 'open' AND (opened_at = now() OR EXISTS (SELECT FROM members WHERE flow_id = flow)) FOR SHARE;
    IF NOT FOUND THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = format('flow %s has ended', flow),
            HINT = 'Push members in the transaction that opens the flow, or in that of another member.';
    END IF;
END $$;

-- The header is added to the text, because jsonb would change numbers and refuse some strings. Of equal keys, the last counts.
CREATE FUNCTION _qlog_jobs.member_headers(headers json, flow uuid) RETURNS json STABLE
RETURN format('%s"qlog_flow": "%s"}', CASE WHEN strpos(headers::text, '"') > 0 THEN left(rtrim(headers::text, E' \t\r\n'), -1) || ', ' ELSE '{' END, flow)::json;

CREATE FUNCTION flow_push_batch(flow_id uuid, queue text, payloads text[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
                                ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL, consumer_group text DEFAULT NULL) RETURNS SETOF uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    group_names text[] := ARRAY(SELECT g.consumer_group FROM groups AS g WHERE g.queue = flow_push_batch.queue);
    marked json[] := array_fill(member_headers(NULL, flow_id), ARRAY[coalesce(cardinality(payloads), 0)]);
    queue_ids int[];
    ids uuid[];
BEGIN
    PERFORM flow_of(flow_id), keep_open(flow_id);
    IF EXISTS (SELECT FROM unnest(headers) AS h WHERE json_typeof(h::json) <> 'object') THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the headers of a member must be a JSON object';
    ELSIF headers IS NOT NULL THEN
        marked := ARRAY(SELECT member_headers(h::json, flow_id) FROM unnest(headers) AS h);
    END IF;
    -- A new queue lists no group yet.
    group_names := coalesce(nullif(group_names, '{}'), '{""}');
    IF consumer_group <> ALL (group_names) THEN
        RAISE undefined_object USING MESSAGE = format('consumer group "%s" of queue "%s" does not exist', consumer_group, queue),
            HINT = 'Commit queue_subscribe() first.';
    END IF;
    -- A job from elsewhere does not know this flow, and cannot add members to it. So it stands in for a member only on request.
    ids := push(queue, payloads::json[], partitions, dedup_ids, marked, deliver_at, delay, ttl, coalesce(on_duplicate, 'error'));
    queue_ids := use_queue(queue, 'push');

    -- A duplicate has the id of the earlier job, which may be a member already.
    INSERT INTO members_to_add
    SELECT flow_id, j.id, queue_ids[1], g, coalesce(j.partition, '') || E'\n' || j.dedup_id
    FROM unnest(ids, partitions, dedup_ids) AS j (id, partition, dedup_id), unnest(group_names) AS g WHERE g = coalesce(consumer_group, g)
    ON CONFLICT DO NOTHING;
    RETURN QUERY SELECT unnest(ids);
END $$;
COMMENT ON FUNCTION flow_push_batch IS
'Pushes messages as queue_push_batch does, and makes them members of a flow.
The flow waits for the given consumer group, or for all that the queue has now.';

CREATE FUNCTION flow_push(flow_id uuid, queue text, payload json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                          headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
                          ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL, consumer_group text DEFAULT NULL) RETURNS uuid
RETURN (SELECT flow_push_batch(flow_id, queue, ARRAY[payload::text], ARRAY[partition], ARRAY[dedup_id], ARRAY[headers::text],
                               deliver_at, delay, ttl, on_duplicate, consumer_group));
COMMENT ON FUNCTION flow_push IS 'Pushes one member of a flow, as flow_push_batch does, and returns its id.';

-- Tells what has become of up to `most` members that are not stored as ended. Being STABLE, it chooses them in the caller's snapshot.
CREATE FUNCTION _qlog_jobs.pending_members(flow uuid, most int DEFAULT NULL)
RETURNS TABLE (queue_id int, queue text, consumer_group text, message_id uuid, state text, result json, error text)
LANGUAGE plpgsql STABLE ROWS 10
SET search_path = _qlog_jobs, pg_temp SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    ids uuid[];
    absence text;
BEGIN
    FOR queue_id, consumer_group, ids IN
        SELECT m.queue_id, m.consumer_group, array_agg(m.message_id)
        FROM (SELECT * FROM members_to_read AS m WHERE m.flow_id = flow AND m.state = 'pending' LIMIT most) AS m GROUP BY 1, 2
    LOOP
        queue := name_of(queue_id);
        absence := NULL;
        FOR message_id, state, result, error IN SELECT f.message_id, f.state, f.result, f.error FROM find(queue, consumer_group, ids) AS f LOOP
            IF state = 'unknown' THEN
                absence := coalesce(absence, explain_absence(flow, queue_id, queue));
                state := CASE WHEN absence = 'lost' AND has_twin(flow, message_id, queue_id, consumer_group) THEN 'duplicate' ELSE absence END;
                error := CASE state WHEN 'lost' THEN 'it was deleted, has expired, or was acknowledged without an outcome'
                                    WHEN 'stranded' THEN 'its queue was dropped, or was restored and awaits qlog_finish_move()' END;
            END IF;
            RETURN NEXT;
        END LOOP;
    END LOOP;
END $$;

-- The queue is checked after the search, so that a rename during the search loses no member.
CREATE FUNCTION _qlog_jobs.explain_absence(flow uuid, id int, queue_name text) RETURNS text
RETURN CASE WHEN EXISTS (SELECT FROM _qlog_jobs.flows_to_read WHERE flow_id = flow AND state = 'cancelled') THEN 'cancelled'
            WHEN EXISTS (SELECT FROM _qlog_jobs.moving_queues WHERE queue = queue_name)
                OR NOT EXISTS (SELECT FROM _qlog_jobs.queues WHERE queue_id = id AND queue = queue_name) THEN 'stranded'
            ELSE 'lost' END;

-- Does another member stand in for this one? A later one has replaced it, or an earlier one has won a race for the dedup id.
CREATE FUNCTION _qlog_jobs.has_twin(flow uuid, id uuid, of_queue int, group_name text) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    key text := (SELECT min(dedup_key) FROM members_to_read WHERE message_id = id);
BEGIN
    RETURN key IS NOT NULL AND EXISTS (SELECT FROM members_to_read WHERE dedup_key = key AND flow_id = flow AND queue_id = of_queue
                                       AND consumer_group = group_name AND (message_id > id OR state = 'done'));
END $$;

CREATE FUNCTION flow_members(flow_id uuid)
RETURNS TABLE (queue text, consumer_group text, message_id uuid, state text, result json, error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp SET jit = off AS $$
BEGIN
    PERFORM flow_of(flow_id);
    RETURN QUERY
    SELECT q.queue, m.consumer_group, m.message_id, m.state, m.result, m.error FROM members_to_read AS m
    LEFT JOIN (SELECT q.queue_id, min(q.queue) AS queue FROM queues AS q GROUP BY 1) AS q USING (queue_id)
    WHERE m.flow_id = flow_members.flow_id AND m.state <> 'pending'
    UNION ALL
    SELECT p.queue, p.consumer_group, p.message_id, p.state, p.result, p.error FROM pending_members(flow_id) AS p
    ORDER BY 3, 2;
END $$;
COMMENT ON FUNCTION flow_members IS
'Lists the members of a flow with their states and results, in the order of their ids.
A role sees those in queues on which it has the privilege pop.';

CREATE FUNCTION _qlog_jobs.holds(state text, on_failure text) RETURNS boolean IMMUTABLE
RETURN state NOT IN ('done', 'duplicate') AND (on_failure = 'hold' OR state NOT IN ('dead', 'lost'));

-- Says in words what an open flow waits for. A member that needs help comes before one that only needs time.
CREATE FUNCTION _qlog_jobs.holder(flow uuid, on_failure text) RETURNS text LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce(
        (SELECT concat('member ', message_id, ' of queue "' || queue || '"', ', group "' || nullif(consumer_group, '') || '",', ' is ', state, ': ' || error)
         FROM pending_members(flow) WHERE holds(state, on_failure)
         ORDER BY array_position('{stranded, lost, dead, retrying, running}', state), message_id LIMIT 1),
        (SELECT format('a member of queue "%s", which %s', m.queue, CASE WHEN m.is_dropped THEN 'was dropped' ELSE 'you may not read' END)
         FROM members_to_count AS m WHERE m.flow_id = flow AND m.state = 'pending'
             AND (m.is_dropped OR m.queue NOT IN (SELECT queue FROM queues WHERE allows_reading(owner, acl))) LIMIT 1),
        'the next call of job_upkeep()');
END $$;

-- Being STABLE, this hides the volatile qlog_queues() from the planner, which would otherwise compute job_flows whole.
CREATE FUNCTION _qlog_jobs.name_of(id int) RETURNS text STABLE RETURN (SELECT min(queue) FROM _qlog_jobs.queues WHERE queue_id = id);

-- Beside one large flow, the planner would read all members for each small one.
CREATE FUNCTION _qlog_jobs.count_members(flow uuid, states text[]) RETURNS bigint STABLE SET enable_seqscan = off SET jit = off
RETURN (SELECT count(*) FROM _qlog_jobs.members_to_count WHERE flow_id = flow AND state = ANY (states));

-- The costly columns are computed only if they are selected.
CREATE VIEW job_flows AS
    SELECT f.flow_id, _qlog_jobs.name_of(f.queue_id) AS queue, f.state, f.on_failure,
        _qlog_jobs.count_members(f.flow_id, '{pending, done, dead, lost}') AS members,
        _qlog_jobs.count_members(f.flow_id, '{done}') AS done,
        CASE f.state WHEN 'open' THEN (SELECT count(*) FROM _qlog_jobs.pending_members(f.flow_id) AS p WHERE p.state IN ('dead', 'lost'))
            ELSE _qlog_jobs.count_members(f.flow_id, '{dead, lost}') END AS failed,
        CASE f.state WHEN 'open' THEN coalesce(f.error, _qlog_jobs.holder(f.flow_id, f.on_failure)) END AS held_by,
        f.opened_at, f.ended_at, f.follow_up_id
    FROM _qlog_jobs.flows_to_read AS f;
COMMENT ON VIEW job_flows IS
'Shows the counts of each flow, and what holds it.
A role sees a flow if it has a privilege on the queue of the follow-up.';

-- Locks a flow for a change. Returns false if it has ended.
CREATE FUNCTION _qlog_jobs.lock_flow(flow uuid) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM flows_to_change WHERE flow_id = flow FOR UPDATE;
    IF NOT FOUND AND (flow_of(flow)).state = 'open' THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'The call needs the privilege pop or manage on the queue of the follow-up.';
    END IF;
    RETURN FOUND;
END $$;

CREATE FUNCTION flow_continue(flow_id uuid) RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    PERFORM lock_flow(flow_id);
    UPDATE flows_to_change AS f SET on_failure = 'continue' WHERE f.flow_id = flow_continue.flow_id;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION flow_continue IS 'Lets a flow finish although members have failed. Returns false if it has ended.';

CREATE FUNCTION flow_cancel(flow_id uuid) RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot cancel a flow at this isolation level',
            DETAIL = 'The snapshot may lack some members.', HINT = 'Use READ COMMITTED.';
    ELSIF NOT lock_flow(flow_id) THEN
        RETURN false;
    END IF;
    IF (SELECT count(*) FROM members_to_count AS m WHERE m.flow_id = flow_cancel.flow_id AND m.state = 'pending' AND NOT m.is_dropped)
        > (SELECT count(*) FROM members_to_read AS m WHERE m.flow_id = flow_cancel.flow_id AND m.state = 'pending') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for members of flow %s', flow_id),
            HINT = 'The call needs the privilege pop on the queues of all unfinished members.';
    END IF;
    -- A job that only stands in for a duplicate belongs to whoever pushed it.
    PERFORM remove(q.queue, array_agg(m.message_id)) FROM members_to_read AS m JOIN queues AS q USING (queue_id)
    WHERE m.flow_id = flow_cancel.flow_id AND m.state = 'pending' AND (m.dedup_key IS NULL OR (
        SELECT strpos(j.headers::text, m.flow_id::text) > 0 FROM messages AS j WHERE j.queue = q.queue AND j.message_id = m.message_id LIMIT 1))
    GROUP BY q.queue;
    UPDATE flows_to_change AS f SET state = 'cancelled', ended_at = now(), expires_at = now() + keep WHERE f.flow_id = flow_cancel.flow_id;
    RETURN true;
END $$;
COMMENT ON FUNCTION flow_cancel IS
'Ends a flow without its follow-up, and deletes its unfinished members, at COMMIT.
Returns false if it has ended.';

