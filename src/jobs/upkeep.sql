
---- Upkeep: what cannot be done in the transaction of a job

-- Mostly the first members tell, which spares a look at all of them.
CREATE FUNCTION _qlog_jobs.is_held(flow uuid, on_failure text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    most int := 1;
    seen int;
    held boolean;
BEGIN
    LOOP
        SELECT count(*), bool_or(holds(state, on_failure)) IS TRUE INTO seen, held FROM pending_members(flow, most);
        EXIT WHEN held OR seen < most;
        most := most * 16;
    END LOOP;
    RETURN held;
END $$;

-- Pushes the follow-up and returns true, unless something holds the flow.
CREATE FUNCTION _qlog_jobs.finish_flow(id uuid, policy text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    flow flows;
    member record;
    queue_name text;
BEGIN
    -- A flow that is held is not locked.
    IF is_held(id, policy) THEN
        UPDATE flows SET error = NULL WHERE flow_id = id AND error IS NOT NULL;
        RETURN false;
    END IF;
    SELECT * INTO flow FROM flows WHERE flow_id = id AND state = 'open' FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- Only this look counts, because now nobody can add a member.
    FOR member IN SELECT * FROM pending_members(id) LOOP
        IF holds(member.state, flow.on_failure) THEN
            RAISE lock_not_available;
        END IF;
        UPDATE members SET state = member.state, result = member.result, error = member.error
        WHERE message_id = member.message_id
            AND (flow_id = id AND queue_id = member.queue_id AND consumer_group = member.consumer_group AND state = 'pending') IS TRUE;
    END LOOP;
    queue_name := name_of(flow.queue_id);
    IF queue_name IS NULL THEN
        RAISE undefined_object USING MESSAGE = 'the queue of the follow-up was dropped';
    END IF;
    UPDATE flows SET state = 'finished', error = NULL, ended_at = clock_timestamp(), expires_at = clock_timestamp() + keep,
        follow_up_id = (push(queue_name, ARRAY[payload], ARRAY[partition], NULL, ARRAY[json_build_object('qlog_after_flow', id)], NULL, NULL, NULL, NULL))[1]
    WHERE flow_id = id;
    RETURN true;
EXCEPTION
    WHEN lock_not_available THEN
        RETURN false; -- Somebody is at work on the flow. A later call finishes it.
    WHEN OTHERS THEN
        -- A paused or full queue must not hold up other flows.
        UPDATE flows SET error = SQLERRM WHERE flow_id = id AND error IS DISTINCT FROM SQLERRM;
        RETURN false;
END $$;

-- Flows whose members are all done are found at once. Other ends show only in qlog_messages, so a sample of the rest is looked at.
-- Returns whether more flows may be due.
CREATE FUNCTION _qlog_jobs.finish_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    finished int := 0;
    flow record;
BEGIN
    FOR flow IN
        WITH open AS (
            SELECT flow_id, on_failure,
                   error IS NULL AND (SELECT true FROM members AS m WHERE m.flow_id = f.flow_id AND m.state = 'pending' LIMIT 1) IS NULL AS is_due
            FROM flows AS f WHERE expires_at IS NULL)
        (SELECT * FROM open WHERE is_due LIMIT 1000)
        UNION ALL (SELECT * FROM open WHERE NOT is_due AND on_failure = 'continue' ORDER BY random() LIMIT 30)
        UNION ALL (SELECT * FROM open WHERE NOT is_due AND on_failure = 'hold' ORDER BY random() LIMIT 10)
    LOOP
        finished := finished + finish_flow(flow.flow_id, flow.on_failure)::int;
    END LOOP;
    RETURN finished >= 1000;
END $$;

-- Returns whether more flows may have expired.
CREATE FUNCTION _qlog_jobs.expire_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    removed int := 0;
    flow record;
    queue_name text;
BEGIN
    -- A flow goes with the queue of its follow-up.
    UPDATE flows AS f SET state = 'cancelled', ended_at = now(), expires_at = now() FROM known_queues AS k
    WHERE f.expires_at IS NULL AND k.queue_id = f.queue_id AND k.missing_since < now() - f.keep;

    FOR flow IN SELECT flow_id, queue_id, follow_up_id FROM flows WHERE expires_at <= now() ORDER BY expires_at LIMIT 1000 LOOP
        queue_name := name_of(flow.queue_id);
        -- The follow-up must find the results however late it runs.
        IF EXISTS (SELECT FROM messages WHERE queue = queue_name AND message_id = flow.follow_up_id)
            OR EXISTS (SELECT FROM moving_queues WHERE queue = queue_name) THEN
            UPDATE flows SET expires_at = now() + keep WHERE flow_id = flow.flow_id;
        ELSE
            DELETE FROM members WHERE flow_id = flow.flow_id;
            DELETE FROM flows WHERE flow_id = flow.flow_id;
            removed := removed + 1;
        END IF;
    END LOOP;
    RETURN removed > 500;
END $$;

CREATE FUNCTION _qlog_jobs.expire_reports() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM reports WHERE reported_at < now() - interval '10 s' AND message_id NOT IN (
        SELECT message_id FROM messages WHERE state = 'leased' AND queue = ANY (ARRAY(SELECT DISTINCT queue FROM queues JOIN reports USING (queue_id))));
END $$;

CREATE FUNCTION _qlog_jobs.expire_outcomes() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    expired smallint[] := ARRAY(SELECT slot FROM claims GROUP BY slot HAVING max(until) < now());
    n smallint;
BEGIN
    -- An ack misses a member that its snapshot does not see. Then the outcome is the only proof that the member is done.
    FOREACH n IN ARRAY expired LOOP
        EXECUTE format($q$
            UPDATE members AS m SET state = 'done', result = o.result FROM outcomes_%s AS o, known_queues AS a, known_queues AS b
            WHERE m.flow_id = ANY (ARRAY(SELECT flow_id FROM flows WHERE expires_at IS NULL)) AND m.state = 'pending'
                AND o.message_id = m.message_id AND o.consumer_group = m.consumer_group
                AND a.queue_id = m.queue_id AND b.queue_id = o.queue_id AND a.name = b.name AND a.created_at = b.created_at$q$, n);
    END LOOP;
    FOREACH n IN ARRAY expired LOOP
        EXECUTE format('LOCK TABLE outcomes_%s', n);
        -- Whoever wrote to the slot has ended by now, so all claims for its rows show.
        CONTINUE WHEN EXISTS (SELECT FROM claims WHERE slot = n AND until >= now());
        EXECUTE format('TRUNCATE outcomes_%s', n);
        DELETE FROM claims WHERE slot = n AND until < now();
    END LOOP;
END $$;

-- A step that meets a lock, such as a dump's, is left to a later call. The brief wait lets it through between short readers.
-- Returns whether the step has more to do.
CREATE FUNCTION _qlog_jobs.upkeep_step(step int) RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER
SET search_path = _qlog_jobs, pg_temp SET lock_timeout = '20 ms' SET qlog.auto_create = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'read committed' AND pg_try_advisory_xact_lock('flows'::regclass::oid::int, step) THEN
        CASE step
            WHEN 1 THEN PERFORM follow_queues(), expire_reports();
            WHEN 2 THEN PERFORM expire_outcomes();
            WHEN 3 THEN RETURN finish_flows();
            WHEN 4 THEN RETURN expire_flows();
        END CASE;
    END IF;
    RETURN false;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;

CREATE PROCEDURE job_upkeep() LANGUAGE plpgsql AS $$
DECLARE
    step int := 1;
BEGIN
    WHILE step <= 4 LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SET LOCAL qlog.require_ack = off;
        IF NOT _qlog_jobs.upkeep_step(step) THEN
            step := step + 1;
        END IF;
    END LOOP;
    COMMIT;
END $$;
COMMENT ON PROCEDURE job_upkeep IS
'Pushes the follow-ups that are due, and frees the space of what has expired.
The runners call it. Other workers call it about once a second, outside a transaction block.';


---- Privileges. Everything here checks the role's privileges on the queues.

GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA _qlog_jobs TO PUBLIC;
GRANT SELECT ON job_outcomes, job_queues, job_progress, job_flows, _qlog_jobs.messages, _qlog_jobs.leases, _qlog_jobs.groups,
    _qlog_jobs.backlogs, _qlog_jobs.moving_queues, _qlog_jobs.queues, _qlog_jobs.queue_to_ack, _qlog_jobs.claims, _qlog_jobs.flows_to_read,
    _qlog_jobs.members_to_read, _qlog_jobs.members_to_count TO PUBLIC;
GRANT SELECT, INSERT ON _qlog_jobs.outcomes TO PUBLIC;
GRANT SELECT, INSERT, UPDATE ON _qlog_jobs.reports_to_write TO PUBLIC;
GRANT INSERT ON _qlog_jobs.flows_to_open, _qlog_jobs.members_to_add TO PUBLIC;
GRANT SELECT, UPDATE (state, on_failure, ended_at, expires_at) ON _qlog_jobs.flows_to_change TO PUBLIC;
GRANT SELECT, UPDATE (state, result) ON _qlog_jobs.members_to_ack TO PUBLIC;
