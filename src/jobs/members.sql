

---- What has become of the members of a flow

-- As in steps_to_read, no comparison may see a hidden error. Most rows have none to check.
CREATE VIEW _qlog_jobs.members_to_read WITH (security_barrier) AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key, state, result,
        CASE WHEN error IS NOT NULL AND (pg_has_role('pg_read_all_data', 'USAGE') OR (
            SELECT q.may_read FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id))
        THEN error END AS error
    FROM _qlog_jobs.members AS m
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id AND q.may_read);

-- Whoever sees a flow may count its members, in any queue.
CREATE VIEW _qlog_jobs.members_to_count WITH (security_barrier) AS
    SELECT flow_id, m.state, m.queue_id
    FROM _qlog_jobs.flows_to_read JOIN _qlog_jobs.members AS m USING (flow_id);

-- Returns the ids of the queues in which a flow has pending members.
CREATE FUNCTION _qlog_jobs.queues_of_pending(flow uuid) RETURNS int[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT queue_id FROM members_to_count
                 WHERE flow_id = flow AND state = 'pending');
END $$;

-- Does another member stand in for this one? A later one has replaced it, or an earlier one has won
-- a race for the dedup id, and is not lost itself. Being volatile, this sees a twin that is newer
-- than the caller's snapshot.
CREATE FUNCTION _qlog_jobs.has_twin(flow uuid, id uuid, key text, of_id int, group_name text)
RETURNS boolean LANGUAGE plpgsql STRICT AS $$
DECLARE
    of_queue bigint := (SELECT qlog_id FROM queues WHERE queue_id = of_id);
    same_queue int[] := ids_of(of_queue);
    earlier pg_catalog.uuid[];
BEGIN
    IF EXISTS (SELECT FROM members_to_read
               WHERE dedup_key = key AND flow_id = flow AND consumer_group = group_name
                   AND queue_id = ANY (same_queue) AND (message_id > id OR state = 'done')) THEN
        RETURN true;
    END IF;
    earlier := ARRAY(SELECT DISTINCT message_id FROM members_to_read
                     WHERE dedup_key = key AND flow_id = flow AND consumer_group = group_name
                         AND queue_id = ANY (same_queue) AND message_id <> id);
    RETURN earlier <> '{}' AND EXISTS (
        SELECT FROM find_jobs(of_queue, name_of(of_id), group_name, earlier)
        WHERE state <> 'unknown');
END $$;

-- Says why a member has neither a message nor an outcome. That it is lost needs proof: its queue
-- must be the one that got the message, and still have the name and the id that were searched.
CREATE FUNCTION _qlog_jobs.explain_absence(flow uuid, id int, of_queue bigint, queue_name text)
RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM flows_to_read WHERE flow_id = flow AND state <> 'open') THEN
        RETURN 'cancelled';
    ELSIF EXISTS (SELECT FROM queues WHERE queue_id = id AND is_native
                      AND qlog_id = of_queue AND queue = queue_name)
        AND NOT EXISTS (SELECT FROM moving_queues WHERE queue = queue_name) THEN
        RETURN 'lost';
    END IF;
    RETURN 'stranded';
END $$;

-- Returns the members that are stored as pending: up to `most` of them, or those with these ids.
CREATE FUNCTION _qlog_jobs.pending_rows(flow uuid, most int, only_ids uuid[])
RETURNS SETOF _qlog_jobs.members_to_read LANGUAGE plpgsql STABLE ROWS 10 AS $$
BEGIN
    IF only_ids IS NULL THEN
        RETURN QUERY SELECT * FROM members_to_read
        WHERE flow_id = flow AND state = 'pending' LIMIT most;
    ELSE
        RETURN QUERY SELECT * FROM members_to_read
        WHERE message_id = ANY (only_ids)
            AND (flow_id = flow AND state = 'pending') IS TRUE;    -- rules out the index by state
    END IF;
END $$;

-- Looks up what has become of these. Being STABLE, it chooses them in the caller's snapshot.
CREATE FUNCTION _qlog_jobs.pending_members(
    flow uuid, most int DEFAULT NULL, only_ids uuid[] DEFAULT NULL)
RETURNS TABLE (queue_id int, queue text, consumer_group text, message_id uuid, state text,
               result json, error text)
LANGUAGE plpgsql STABLE ROWS 10 AS $$
DECLARE
    ids pg_catalog.uuid[];
    of_queue bigint;
    absence pg_catalog.text;
    key pg_catalog.text;
BEGIN
    FOR queue_id, consumer_group, ids IN
        SELECT m.queue_id, m.consumer_group, array_agg(m.message_id)
        FROM pending_rows(flow, most, only_ids) AS m GROUP BY 1, 2
    LOOP
        SELECT q.qlog_id, q.queue INTO of_queue, queue FROM queues AS q
        WHERE q.queue_id = pending_members.queue_id;
        absence := NULL;
        FOR message_id, state, result, error IN
            SELECT f.message_id, f.state, f.result, f.error
            FROM find_jobs(of_queue, queue, consumer_group, ids) AS f
        LOOP
            IF state = 'unknown' THEN
                absence := coalesce(absence, explain_absence(flow, queue_id, of_queue, queue));
                state := absence;
                IF state = 'stranded' THEN
                    error := 'its queue was dropped, or was copied and awaits qlog_finish_move()';
                ELSIF state = 'lost' THEN
                    SELECT max(m.dedup_key) INTO key FROM members_to_read AS m
                    WHERE m.message_id = pending_members.message_id
                        AND (m.flow_id = flow AND m.queue_id = pending_members.queue_id) IS TRUE;
                    IF has_twin(flow, message_id, key, queue_id, consumer_group) THEN
                        state := 'duplicate';
                    ELSE
                        error := 'it was deleted, has expired, or was acknowledged without an '
                                 'outcome';
                    END IF;
                END IF;
            END IF;
            RETURN NEXT;
        END LOOP;
    END LOOP;
END $$;

-- Does a member in this state keep its flow from finishing?
CREATE FUNCTION _qlog_jobs.holds(state text, on_failure text) RETURNS boolean IMMUTABLE
RETURN state NOT IN ('done', 'duplicate')
    AND (on_failure <> 'continue' OR state NOT IN ('dead', 'lost'));

-- A member that needs help comes before one that only needs time.
CREATE FUNCTION _qlog_jobs.urgency(state text) RETURNS int IMMUTABLE
RETURN array_position('{lost, dead, stranded, retrying, running}'::text[], state);

CREATE FUNCTION @extschema@.flow_members(flow_id uuid)
RETURNS TABLE (queue text, consumer_group text, message_id uuid, state text, result json,
               error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    PERFORM flow_of(flow_id);
    RETURN QUERY
    SELECT (SELECT q.queue FROM queues AS q WHERE q.queue_id = m.queue_id), m.consumer_group,
        m.message_id, m.state, m.result, m.error
    FROM members_to_read AS m WHERE m.flow_id = flow_members.flow_id AND m.state <> 'pending'
    UNION ALL
    SELECT p.queue, p.consumer_group, p.message_id, p.state, p.result, p.error
    FROM pending_members(flow_id) AS p
    ORDER BY 3, 2;
END $$;
COMMENT ON FUNCTION @extschema@.flow_members(uuid) IS
'Lists the members of a flow with their states and results, in the order of their ids.
A role sees the members in queues on which it has the privilege pop.';


---- The state of a flow

-- Counts the members in these states. With `looks_up`, pending ones count by what became of them.
CREATE FUNCTION _qlog_jobs.count_members(flow uuid, states text[], looks_up boolean) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN (SELECT count(*) FROM members_to_count WHERE flow_id = flow AND state = ANY (states))
        + (SELECT count(*) FROM pending_members(flow) WHERE looks_up AND state = ANY (states));
END $$;

-- Says in words what an open flow waits for.
CREATE FUNCTION _qlog_jobs.holder(flow uuid, own_id int, on_failure text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce(
        (SELECT 'it was copied from another database; qlog_finish_move() releases it'
         WHERE NOT EXISTS (SELECT FROM queues WHERE queue_id = own_id AND is_native)),
        (SELECT concat('member ', message_id, ' of queue "' || queue || '"',
                       ', group "' || nullif(consumer_group, '') || '",', ' is ', state,
                       ': ' || error)
         FROM pending_members(flow) WHERE holds(state, on_failure)
         ORDER BY urgency(state), message_id LIMIT 1),
        (SELECT format('a member of queue "%s", which %s', last_name,
                       CASE WHEN queue IS NULL THEN 'was dropped' ELSE 'you may not read' END)
         FROM queues WHERE queue_id = ANY (queues_of_pending(flow)) AND may_read IS NOT TRUE
         LIMIT 1),
        'the next call of job_upkeep()');
END $$;

-- The costly columns are computed only if they are selected.
CREATE VIEW @extschema@.job_flows WITH (security_invoker) AS
    SELECT f.flow_id,
        (SELECT q.queue FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id) AS queue,
        f.state, f.on_failure,
        _qlog_jobs.count_members(f.flow_id, '{pending, done, dead, lost, cancelled}', false)
            AS members,
        _qlog_jobs.count_members(f.flow_id, '{done}', false) AS done,
        _qlog_jobs.count_members(f.flow_id, '{dead, lost}', f.state = 'open') AS failed,
        CASE f.state WHEN 'open' THEN
            coalesce(f.error, _qlog_jobs.holder(f.flow_id, f.queue_id, f.on_failure)) END
            AS held_by,
        f.opened_at, f.ended_at, f.follow_up_id, f.deadline, f.stopped_by, f.held_since
    FROM _qlog_jobs.flows_to_read AS f;
COMMENT ON VIEW @extschema@.job_flows IS
'Shows the member counts of each flow, and what an open flow is waiting for.
A role sees a flow if it has a privilege on the queue of the follow-up, and pg_monitor
  sees all.';

-- A subscriber is meant to leave the flows of its publisher alone, so those do not count.
CREATE VIEW @extschema@.job_held_flows WITH (security_barrier) AS
    SELECT q.queue, h.cause, sum(h.flows)::bigint AS flows, min(h.since) AS since
    FROM (SELECT queue_id, CASE WHEN error IS NULL THEN 'member' ELSE 'follow-up' END AS cause,
              count(*) AS flows, min(held_since) AS since
          FROM _qlog_jobs.flows WHERE held_since IS NOT NULL GROUP BY 1, 2
          UNION ALL
          SELECT queue_id, 'copy', count(*), min(opened_at) FROM _qlog_jobs.flows
          WHERE state = 'open' AND NOT _qlog_jobs.is_subscriber()
              AND EXISTS (SELECT FROM _qlog_jobs.queues WHERE NOT is_native)
          GROUP BY 1) AS h
    JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE q.may_see AND q.is_native = (h.cause <> 'copy')
    GROUP BY 1, 2;
COMMENT ON VIEW @extschema@.job_held_flows IS
'Counts the flows that cannot end without help, by the queue of the follow-up and the cause.
It is cheap enough for monitoring. A role sees the queues that it sees in qlog_queues.';

-- Like job_wait, this can have no SET clause.
CREATE PROCEDURE @extschema@.flow_wait(
    flow_id uuid, wait interval DEFAULT '30 s', INOUT state text DEFAULT NULL,
    INOUT stopped_by text DEFAULT NULL, INOUT follow_up_id uuid DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline pg_catalog.timestamptz :=
        pg_catalog.clock_timestamp() OPERATOR(pg_catalog.+) coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT f.state, f.stopped_by, f.follow_up_id INTO state, stopped_by, follow_up_id
        FROM @extschema@.job_flows AS f WHERE f.flow_id OPERATOR(pg_catalog.=) flow_wait.flow_id;
        state := coalesce(state, 'unknown');
        EXIT WHEN state OPERATOR(pg_catalog.<>) 'open'
            OR pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>=) deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(
            least(pause, deadline OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()));
        pause := least(pause OPERATOR(pg_catalog.*) 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE @extschema@.flow_wait(uuid, interval, text, text, uuid) IS
'Waits until a flow is finished, cancelled or unknown, or the wait times out, and returns
  the state of the flow.
It commits between polls, so it does not work in a transaction block.';
