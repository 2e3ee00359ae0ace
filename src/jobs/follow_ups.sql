

---- Ending a flow. Only upkeep runs these functions.

-- Stores what holds a flow: a failed member, an error of its push, or neither.
CREATE FUNCTION _qlog_jobs.set_hold(flow _qlog_jobs.flows, member uuid, new_error text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    is_held boolean := member IS NOT NULL OR new_error IS NOT NULL;
BEGIN
    IF (flow.failed_member, flow.error, flow.held_since IS NOT NULL)
        IS DISTINCT FROM (member, new_error, is_held) THEN
        UPDATE flows SET failed_member = member, error = new_error,
            held_since = CASE WHEN is_held THEN coalesce(held_since, now()) END
        WHERE flow_id = flow.flow_id AND state = 'open';
    END IF;
END $$;

-- Stores the end of a pending member.
CREATE FUNCTION _qlog_jobs.end_member(flow uuid, member record, new_state text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    -- A locked row belongs to an ack. That makes it done, or fails since the message is deleted.
    UPDATE members SET state = new_state, result = member.result,
        error = CASE WHEN new_state <> 'cancelled' THEN member.error END
    WHERE ctid = (
        SELECT ctid FROM members
        WHERE message_id = member.message_id AND queue_id = member.queue_id
            AND consumer_group = member.consumer_group
            AND (flow_id = flow AND state = 'pending') IS TRUE     -- rules out the index by state
        FOR UPDATE SKIP LOCKED);
END $$;

-- Returns the most urgent member that holds the flow among the first `most`, or else among ever
-- more. Its state is NULL if there is none, and "unsure" if the search has to go on later.
CREATE FUNCTION _qlog_jobs.find_holder(
    flow _qlog_jobs.flows, most int, slice int, OUT id uuid, OUT state text)
LANGUAGE plpgsql AS $$
DECLARE
    member pg_catalog.record;
    seen int;
    dead int;
BEGIN
    LOOP
        seen := 0;
        dead := 0;
        FOR member IN
            SELECT * FROM pending_members(flow.flow_id, most) AS p
            ORDER BY NOT holds(p.state, flow.on_failure), urgency(p.state)
        LOOP
            IF holds(member.state, flow.on_failure) THEN
                id := member.message_id;
                state := member.state;
                RETURN;
            END IF;
            seen := seen + 1;
            dead := dead + (member.state = 'dead')::int;

            -- In a long search, each transaction stores the ends that are final, and commits.
            IF most >= slice AND member.state <> 'dead' THEN
                PERFORM end_member(flow.flow_id, member, member.state);
            END IF;
        END LOOP;
        IF seen < coalesce(most, seen + 1) THEN
            RETURN;
        ELSIF most >= slice AND dead < seen THEN
            state := 'unsure';
            RETURN;
        END IF;
        most := most * 4;
    END LOOP;
END $$;

-- Pushes the follow-up of a locked flow. Returns false if its queue refuses.
CREATE FUNCTION _qlog_jobs.push_follow_up(flow _qlog_jobs.flows) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := name_of(flow.queue_id);
    pushed pg_catalog.uuid[];
BEGIN
    BEGIN
        IF queue_name IS NULL THEN
            RAISE undefined_object USING MESSAGE = 'the queue of the follow-up was dropped';
        END IF;
        pushed := push(queue_name, ARRAY[flow.payload], ARRAY[flow.partition],
                       ARRAY[follow_up_headers(flow.headers, flow.flow_id, flow.stopped_by)]);

        -- The name may have passed to another queue while the push waited for it.
        IF name_of(flow.queue_id) IS DISTINCT FROM queue_name THEN
            RAISE object_in_use USING MESSAGE = 'the queue of the follow-up is being changed';
        END IF;
    EXCEPTION WHEN OTHERS THEN
        PERFORM set_hold(flow, NULL, SQLERRM);
        RETURN false;
    END;
    UPDATE flows
    SET state = 'finished', follow_up_id = pushed[1], ended_at = clock_timestamp(),
        expires_at = clock_timestamp() + keep, payload = 'null', headers = NULL, alarm_at = NULL,
        error = NULL, failed_member = NULL, held_since = NULL
    WHERE flow_id = flow.flow_id;
    RETURN true;
END $$;

-- Finishes a flow that no member has seemed to hold.
CREATE FUNCTION _qlog_jobs.finish_flow(id uuid) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    flow _qlog_jobs.flows;
    member pg_catalog.record;
BEGIN
    SELECT * INTO flow FROM flows WHERE flow_id = id AND state = 'open' FOR UPDATE NOWAIT;

    -- Only this look counts, because now nobody can add a member. Whoever has done so has left a
    -- note. The ends are stored last, since a dead letter may be redriven while a push is refused.
    IF FOUND AND NOT EXISTS (SELECT FROM members WHERE flow_id = id AND state = 'pending') THEN
        PERFORM push_follow_up(flow);
    ELSIF FOUND THEN
        BEGIN
            FOR member IN SELECT * FROM pending_members(id) LOOP
                IF holds(member.state, flow.on_failure) THEN
                    RAISE no_data_found USING MESSAGE = '';
                END IF;
                PERFORM end_member(id, member, member.state);
            END LOOP;
            IF NOT push_follow_up(flow) THEN
                RAISE no_data_found USING MESSAGE = (SELECT error FROM flows WHERE flow_id = id);
            END IF;
        EXCEPTION WHEN no_data_found THEN
            PERFORM set_hold(flow, NULL, nullif(SQLERRM, ''));
        END;
    END IF;
END $$;

-- Deletes a slice of the members of a flow that is stopped and locked. After the last, it pushes
-- the follow-up. Returns whether members are left.
CREATE FUNCTION _qlog_jobs.wind_down(flow _qlog_jobs.flows, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    member pg_catalog.record;
    seen int := 0;
    unfinished pg_catalog.uuid[] := '{}';
BEGIN
    -- A dead letter stays, to show what has failed.
    FOR member IN SELECT * FROM pending_members(flow.flow_id, slice) LOOP
        seen := seen + 1;
        IF holds(member.state, 'continue') THEN
            unfinished := unfinished || member.message_id;
        ELSE
            PERFORM end_member(flow.flow_id, member, member.state);
        END IF;
    END LOOP;
    PERFORM remove_members(flow.flow_id, unfinished);

    -- A member may have finished just before its message was locked.
    FOR member IN SELECT * FROM pending_members(flow.flow_id, only_ids => unfinished) LOOP
        PERFORM end_member(flow.flow_id, member,
                           CASE member.state WHEN 'done' THEN 'done' ELSE 'cancelled' END);
    END LOOP;
    IF seen < slice THEN
        PERFORM push_follow_up(flow);
    END IF;
    RETURN seen >= slice;
END $$;

-- Stops a flow, unless it has ended or may continue by now. Returns whether members are left.
CREATE FUNCTION _qlog_jobs.stop_flow(id uuid, cause text, slice int) RETURNS boolean
LANGUAGE plpgsql
SET lock_timeout = '250 ms'                 -- It waits for the COMMITs that add members.
AS $$
DECLARE
    flow _qlog_jobs.flows;
BEGIN
    PERFORM FROM flows WHERE flow_id = id FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        PERFORM close_gate(id);
    END IF;
    UPDATE flows SET stopped_by = cause
    WHERE flow_id = id AND state = 'open' AND (cause = 'deadline' OR on_failure = 'stop')
    RETURNING * INTO flow;
    RETURN FOUND AND wind_down(flow, slice);
END $$;

-- Does whatever is due for a flow. `suspect` is a member that may have failed, and `most` says at
-- how many others to look first. After changing about `slice` members it returns true, and needs
-- another transaction.
CREATE FUNCTION _qlog_jobs.advance_flow(id uuid, suspect uuid, most int, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    flow _qlog_jobs.flows;
    holder pg_catalog.record;
    needs_help boolean;
BEGIN
    SELECT * INTO flow FROM flows WHERE flow_id = id AND state = 'open';
    IF NOT FOUND OR NOT lives_here(flow.queue_id) THEN
        RETURN false;
    ELSIF flow.stopped_by IS NOT NULL THEN
        RETURN stop_flow(id, flow.stopped_by, slice);
    END IF;

    -- A known failure spares the search. If it has been mended, any other member may have failed.
    suspect := coalesce(flow.failed_member, suspect);
    IF suspect IS NOT NULL AND flow.on_failure <> 'continue' THEN
        SELECT p.message_id AS id, p.state INTO holder
        FROM pending_members(id, only_ids => ARRAY[suspect]) AS p
        WHERE p.state IN ('dead', 'lost', 'stranded');
        IF NOT FOUND THEN
            holder := find_holder(flow, NULL, slice);
        END IF;
    ELSE
        holder := find_holder(flow, most, slice);
    END IF;

    IF holder.state = 'unsure' THEN
        RETURN true;
    ELSIF holder.state IS NULL THEN
        PERFORM finish_flow(id);
    ELSIF holder.state IN ('dead', 'lost') AND flow.on_failure = 'stop' THEN
        RETURN stop_flow(id, 'failure', slice);
    ELSIF flow.deadline <= clock_timestamp() THEN
        RETURN stop_flow(id, 'deadline', slice);
    ELSE
        needs_help := holder.state IN ('dead', 'lost', 'stranded');
        PERFORM set_hold(flow, CASE WHEN needs_help THEN holder.id END, NULL);
    END IF;
    RETURN false;
END $$;

-- May this database push the follow-ups of flows with this id of a queue?
CREATE FUNCTION _qlog_jobs.lives_here(id int) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queues WHERE queue_id = id AND is_native);
END $$;

-- Like advance_flow, but no flow can hold up the others.
CREATE FUNCTION _qlog_jobs.try_flow(id uuid, suspect uuid, most int, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT advance_flow(id, suspect, most, slice) THEN
        RETURN false;
    END IF;
    INSERT INTO notes (kind, subject) VALUES ('flow', id) ON CONFLICT DO NOTHING;
    RETURN true;
EXCEPTION
    WHEN lock_not_available OR deadlock_detected OR serialization_failure THEN
        -- Somebody is at work on the flow or on one of its queues.
        INSERT INTO notes (kind, subject, put_off_at)
        VALUES (CASE WHEN suspect IS NULL THEN 'flow' ELSE 'letter' END, coalesce(suspect, id),
                clock_timestamp())
        ON CONFLICT DO NOTHING;
        RETURN false;
    WHEN OTHERS THEN
        -- The flow's owner chooses its members and their headers, and so can cause many an error.
        PERFORM set_hold(f, NULL, SQLERRM) FROM flows AS f WHERE flow_id = id;
        RETURN false;
END $$;
