

---- Sleeps and waits
--
-- A wait and the event of its name are one record, whose row lock orders the worker and the sender.
-- If the sender comes second, it finds the job asleep and wakes it. If it comes first, job_suspend
-- sees the event, or the lock.
--
-- A wait that has timed out keeps that record, because each replay must get the timeout. If a named
-- wait awaits the event again, a record of the kind `late event` takes its place.

-- Makes the record of a sleep or a wait if there is none, and says how it stands. A sleep that this
-- call has made is `new`.
CREATE FUNCTION _qlog_jobs.store_wait(
    lease_id bigint, of_kind text, of_name text, ends_at timestamptz, OUT state text,
    OUT result json)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '100 ms'                 -- A sender's long transaction must hold no worker.
AS $$
DECLARE
    job pg_catalog.record;
    wait _qlog_jobs.steps;
BEGIN
    job := held_job(lease_id); -- This may wait too, and the handler below does not cover DECLARE.
    ends_at := nullif(ends_at, 'infinity');
    LOOP
        wait := own_record(job.qlog_id, job.id, job.group_name, of_kind, of_name);
        IF wait.state IS NULL THEN
            IF store_record(next_record(job.qlog_id, job.id, job.group_name, of_kind, of_name,
                                        'waiting', NULL, ends_at)) AND of_kind = 'sleep' THEN
                state := 'new';
                RETURN;
            END IF;
        ELSIF wait.state = 'expected' THEN
            UPDATE steps AS s SET state = 'waiting', deadline = ends_at
            WHERE (message_id, consumer_group, kind, name, s.state)
                = (job.id, job.group_name, 'event', of_name, 'expected');
        ELSIF of_kind = 'event' AND wait.state = 'waiting' AND wait.deadline <= clock_timestamp()
        THEN
            PERFORM end_wait(wait, 'timed out', NULL);
        ELSE
            EXIT;
        END IF;
    END LOOP;
    state := state_now(wait.kind, wait.state, wait.deadline);
    result := wait.result;
EXCEPTION WHEN lock_not_available THEN
    state := 'waiting'; -- job_suspend lets the job look again soon.
END $$;

-- Gives a wait its event or its timeout. Returns false if another transaction was faster.
CREATE FUNCTION _qlog_jobs.end_wait(wait _qlog_jobs.steps, new_state text, payload json)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    ended _qlog_jobs.steps := next_record(
        (SELECT qlog_id FROM queues WHERE queue_id = wait.queue_id), wait.message_id,
        wait.consumer_group, wait.kind, wait.name, new_state, payload::text);
BEGIN
    UPDATE steps SET state = new_state, result = payload, total_bytes = ended.total_bytes,
        ended_at = greatest(least(ended.recorded_at, deadline), recorded_at)
    WHERE (message_id, consumer_group, kind, name, state)
        = (wait.message_id, wait.consumer_group, wait.kind, wait.name, wait.state);
    RETURN FOUND;
END $$;

CREATE FUNCTION @extschema@.job_sleep(
    lease_id bigint, message_id uuid, name text, delay interval DEFAULT NULL,
    until timestamptz DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    called_at pg_catalog.timestamptz := clock_timestamp();
    state pg_catalog.text;
BEGIN
    IF (delay IS NULL) = (until IS NULL) OR NOT isfinite(coalesce(until, now() + delay)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a sleep needs one finite end',
            HINT = 'Give either "delay" or "until".';
    END IF;
    until := coalesce(until, called_at + delay);
    state := (store_wait(hold(lease_id, message_id), 'sleep', name, until)).state;

    -- Whether a new sleep suspends its job must not depend on how long it takes to store it.
    RETURN state = 'done' OR (state = 'new' AND until <= called_at);
END $$;
COMMENT ON FUNCTION @extschema@.job_sleep(bigint, uuid, text, interval, timestamptz) IS
'Returns whether a job''s sleep has ended.
The first call stores the time at which the sleep ends.
If the result is false, commit and call job_suspend.';

CREATE FUNCTION @extschema@.job_wait_for(
    lease_id bigint, message_id uuid, name text, timeout interval DEFAULT NULL, OUT state text,
    OUT result json) LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    SELECT w.state, w.result INTO state, result
    FROM store_wait(hold(lease_id, message_id), 'event', name, clock_timestamp() + timeout) AS w;
END $$;
COMMENT ON FUNCTION @extschema@.job_wait_for(bigint, uuid, text, interval) IS
'Returns the state of a job''s wait for an event: done with its payload, timed out, or waiting.
If it is waiting, commit and call job_suspend. Without a timeout, the job waits for ever.';

-- Like store_wait, for the first of several events. While it waits, each event has a record that is
-- `expected`, whose lock orders the worker and the sender.
CREATE FUNCTION _qlog_jobs.store_choice(
    lease_id bigint, of_name text, names text[], ends_at timestamptz, OUT state text,
    OUT winner text, OUT result json)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '100 ms'                 -- A sender's long transaction must hold no worker.
AS $$
#variable_conflict use_column
DECLARE
    job pg_catalog.record;
    wait _qlog_jobs.steps;
    is_named boolean := is_named_wait('any', of_name);
    kinds pg_catalog.text[] := CASE WHEN is_named THEN '{event, late event}' ELSE '{event}' END;
    is_over boolean;
    first pg_catalog.record;
BEGIN
    job := held_job(lease_id);
    wait := own_record(job.qlog_id, job.id, job.group_name, 'any', of_name);
    IF wait.state IS NULL THEN
        wait := next_record(job.qlog_id, job.id, job.group_name, 'any', of_name, 'waiting', NULL,
                            nullif(ends_at, 'infinity'));
        wait.events := names;
        PERFORM store_record(wait);
    END IF;
    IF wait.state = 'waiting' THEN
        names := wait.events; -- Like the deadline, these are those of the first call.

        -- This waits for senders, because one that has begun in time still wins.
        is_over := wait.deadline <= clock_timestamp();
        DELETE FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
            AND kind = ANY (kinds) AND state = 'expected' AND is_over
            AND belongs_to(queue_id, job.qlog_id);
        SELECT name, coalesce(ended_at, recorded_at) AS sent_at INTO first FROM steps
        WHERE message_id = job.id AND consumer_group = job.group_name AND kind = ANY (kinds)
            AND name = ANY (names) AND state = 'done' AND belongs_to(queue_id, job.qlog_id)
            AND (coalesce(ended_at, recorded_at) > wait.deadline
                 AND coalesce(ended_at, recorded_at) > wait.recorded_at) IS NOT TRUE
        ORDER BY sent_at, name LIMIT 1;
        IF FOUND OR is_over THEN
            UPDATE steps SET winner = first.name,
                state = CASE WHEN first.name IS NULL THEN 'timed out' ELSE 'done' END,
                ended_at = greatest(coalesce(first.sent_at, deadline), recorded_at)
            WHERE message_id = job.id AND consumer_group = job.group_name AND kind = 'any'
                AND name = of_name AND belongs_to(queue_id, job.qlog_id)
            RETURNING * INTO wait;

            -- No record tells whether job_wait_for has returned an event, so only the other waits
            -- count here.
            IF is_named AND EXISTS (
                SELECT FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
                    AND kind = 'any' AND name <> of_name AND winner = wait.winner
                    AND belongs_to(queue_id, job.qlog_id))
            THEN
                RAISE WARNING 'the wait "%" of job % has returned the event "%" a second time',
                    of_name, job.id, wait.winner
                    USING HINT = 'A job gets only one event of each name. '
                                 'In a loop, put a number into the name of the event.';
            END IF;
            DELETE FROM steps WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
                    AND kind = ANY (kinds) AND state = 'expected'
                    AND belongs_to(queue_id, job.qlog_id)
                FOR UPDATE SKIP LOCKED));
        ELSE
            PERFORM store_record(next_record(job.qlog_id, job.id, job.group_name, 'event', event,
                                             'expected')) FROM unnest(names) AS event;

            -- A wait that the handler has left behind may still time out.
            PERFORM store_record(next_record(job.qlog_id, job.id, job.group_name, 'late event',
                                             name, 'expected'))
            FROM steps WHERE is_named AND message_id = job.id AND consumer_group = job.group_name
                AND kind = 'event' AND name = ANY (names) AND state IN ('timed out', 'waiting')
                AND belongs_to(queue_id, job.qlog_id);
        END IF;
    END IF;
    state := wait.state;
    winner := wait.winner;
    result := coalesce(
        (own_record(job.qlog_id, job.id, job.group_name, 'event', wait.winner)).result,
        (own_record(job.qlog_id, job.id, job.group_name, 'late event', wait.winner)).result);
EXCEPTION WHEN lock_not_available THEN
    state := 'waiting'; -- job_suspend lets the job look again soon.
END $$;

-- Returns the distinct names of a wait's events in order, or raises an error.
CREATE FUNCTION _qlog_jobs.checked_events(events text[]) RETURNS text[] LANGUAGE plpgsql AS $$
BEGIN
    IF events IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "events" must not be null';
    ELSIF cardinality(events) NOT BETWEEN 1 AND 100 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a wait needs 1 to 100 events';
    END IF;
    RETURN ARRAY(SELECT DISTINCT checked_name(e) COLLATE "C" FROM unnest(events) e ORDER BY 1);
END $$;

-- The type qlog_interval is in qlog's schema.
SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

CREATE FUNCTION @extschema@.job_wait_for_any(
    lease_id bigint, message_id uuid, events text[], timeout qlog_interval DEFAULT NULL,
    OUT state text, OUT winner text, OUT result json, OUT name text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    events := checked_events(events);
    name := events::text;
    IF octet_length(name) > 200 THEN
        name := left(name, 32) || '... ' || encode(sha256(convert_to(name, 'UTF8')), 'hex');
    END IF;
    SELECT c.state, c.winner, c.result INTO state, winner, result FROM store_choice(
        hold(lease_id, message_id), name, events, clock_timestamp() + timeout::text::interval) AS c;
END $$;
COMMENT ON FUNCTION @extschema@.job_wait_for_any(bigint, uuid, text[], qlog_interval) IS
'Like job_wait_for, but waits for the first of several events.
Each replay of the job gets the same event.
If the state is waiting, commit and call job_suspend with the returned name.';

CREATE FUNCTION @extschema@.job_named_wait(
    lease_id bigint, message_id uuid, name text, events text[], timeout qlog_interval DEFAULT NULL,
    OUT state text, OUT winner text, OUT result json)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NOT is_named_wait('any', checked_name(name)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the name of a wait must not begin with "{"',
            HINT = 'Choose another name. Such names belong to job_wait_for_any().';
    END IF;
    SELECT c.state, c.winner, c.result INTO state, winner, result
    FROM store_choice(hold(lease_id, message_id), name, checked_events(events),
                      clock_timestamp() + timeout::text::interval) AS c;
END $$;
COMMENT ON FUNCTION @extschema@.job_named_wait(bigint, uuid, text, text[], qlog_interval) IS
'Like job_wait_for_any, but the wait is identified by its own name and not by its events.
So a job can wait for the same event again after a timeout.
The call warns if it returns an event that has already ended another wait.';

SET LOCAL search_path = pg_catalog, pg_temp;

-- Returns for how long the held job can be away, because of its sleep, wait or retry of this name.
-- It locks the awaited events, so that none comes between this look and the caller's release.
CREATE FUNCTION _qlog_jobs.time_away(lease_id bigint, of_name text) RETURNS interval
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    wait _qlog_jobs.steps;
    has_event boolean := false;
BEGIN
    -- Records of several kinds may share the name. An event ends no sleep, so a sleep comes first.
    SELECT * INTO wait FROM steps
    WHERE message_id = job.id AND consumer_group = job.group_name AND name = of_name
        AND kind IN ('sleep', 'failure', 'event', 'any') AND belongs_to(queue_id, job.qlog_id)
    ORDER BY state_now(kind, state, deadline) <> 'waiting', kind IN ('event', 'any') LIMIT 1;
    IF NOT FOUND THEN
        RAISE lock_not_available; -- A sender has kept the wait from being stored.
    ELSIF wait.kind IN ('event', 'any') THEN
        SELECT bool_or(state = 'done') INTO has_event FROM (
            SELECT state FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
                AND kind IN ('event', 'late event') AND belongs_to(queue_id, job.qlog_id)
                AND (kind = 'event' OR is_named_wait(wait.kind, of_name))
                AND name = ANY (coalesce(wait.events, ARRAY[of_name]))
            FOR SHARE NOWAIT) AS awaited;
    END IF;
    IF has_event OR wait.state <> 'waiting' THEN
        RETURN '0';
    END IF;

    -- A release takes at most a year. A job that wakes early goes to sleep again.
    RETURN greatest(least(wait.deadline - clock_timestamp(), '364 days'), '0');
END $$;

CREATE FUNCTION @extschema@.job_suspend(lease_id bigint, message_id uuid, name text) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    released bigint;
BEGIN
    IF ask_handler(lease_id, message_id, 'suspend', checked_name(name)) THEN
        RETURN 1;
    -- The release would fail this transaction's COMMIT, and leave the job asleep without its wait.
    ELSIF (answered_lease(lease_id)).held_id = message_id THEN
        RAISE active_sql_transaction
            USING MESSAGE = 'job_suspend() needs a transaction of its own',
                  HINT = 'Commit the call of job_sleep() or job_wait_for() first.';
    END IF;
    released := release(lease_id, message_id, time_away(hold(lease_id, message_id), name));

    -- This undoes the hold, which would fail the COMMIT. A release is never undone.
    RAISE no_data_found;
EXCEPTION
    WHEN no_data_found THEN
        RETURN released;
    WHEN SQLSTATE 'QL001' THEN
        -- This releases nothing, but keeps a late ack of the lease from finishing the job.
        RETURN release(lease_id, message_id, '0');
    WHEN lock_not_available OR serialization_failure THEN
        -- A sender is at work. It has found the job awake, so the job must look again by itself.
        RETURN release(lease_id, message_id, '250 ms');
END $$;
COMMENT ON FUNCTION @extschema@.job_suspend(bigint, uuid, text) IS
'Releases a job until the named sleep or wait ends, or until the named step is due for a
  retry.
This does not count as an attempt.
Returns 1, or 0 if the lease is gone.';


---- Sending an event

-- Raises an error unless the caller may send this event.
CREATE FUNCTION _qlog_jobs.check_event(queue text, id uuid, name text, payload json) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF queue IS NULL OR NOT (may(queue, 'pop') OR may(queue, 'manage')) THEN
        PERFORM use_queue(queue, 'push');
    END IF;
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF json_typeof(payload) = 'null' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the payload of an event must not be null',
            HINT = 'The job would take it for a timeout. Leave the payload out to send true.';
    END IF;
    PERFORM checked_name(name);
END $$;

-- Stores an event, wakes the job if it waits for it, and returns sent, duplicate or late.
CREATE FUNCTION _qlog_jobs.deliver_event(
    of_queue bigint, id uuid, group_name text, of_name text, payload json) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    wait _qlog_jobs.steps;
    trace pg_catalog.text := left(current_setting('qlog_jobs.traceparent', true), 55);
BEGIN
    -- A second round follows if the worker or another sender has written the record meanwhile.
    LOOP
        wait := own_record(of_queue, id, group_name, 'event', of_name);
        IF wait.state = 'timed out'
            OR (wait.state = 'waiting' AND wait.deadline <= clock_timestamp()) THEN
            wait := own_record(of_queue, id, group_name, 'late event', of_name);
            IF wait.state IS NULL THEN
                RETURN 'late';
            END IF;
        END IF;
        IF wait.state IS NULL THEN
            EXIT WHEN store_record(next_record(of_queue, id, group_name, 'event', of_name, 'done',
                                               payload::text));
        ELSIF wait.state = 'done' THEN
            RETURN 'duplicate';
        ELSIF end_wait(wait, 'done', payload) THEN
            PERFORM wake((live_queue(of_queue)).queue, group_name, id);
            EXIT;
        END IF;
    END LOOP;
    UPDATE steps SET traceparent = trace
    WHERE (message_id, consumer_group, name) = (id, group_name, of_name)
        AND kind = coalesce(wait.kind, 'event') AND trace <> '';
    RETURN 'sent';
END $$;

-- Does the work of job_send, whose C function calls it after check_event.
CREATE FUNCTION _qlog_jobs.store_event(
    queue text, sent_to uuid, name text, payload json, of_group text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    of_queue bigint := qlog_id_of(queue);
    group_name pg_catalog.text := coalesce(of_group, '');
    id pg_catalog.uuid := present_id(sent_to);
    job_state pg_catalog.text := (
        SELECT state FROM find_jobs(of_queue, queue, group_name, ARRAY[id]));
    own_id int := (SELECT queue_id FROM steps
                   WHERE message_id = id AND consumer_group = group_name LIMIT 1);
    answer pg_catalog.text;
BEGIN
    -- A redrive may be taking the job to another queue. It must see this event, or end first.
    IF job_state = 'dead' THEN
        PERFORM await_redrives(of_queue);
        job_state := (SELECT state FROM find_jobs(of_queue, queue, group_name, ARRAY[id]));
    END IF;
    IF job_state IN ('done', 'unknown') THEN
        -- In a copy, the job may be there under a new id.
        IF EXISTS (SELECT FROM queues WHERE queue_id = own_id AND NOT is_native) THEN
            PERFORM refuse_copy(queue);
        END IF;
        RETURN replace(job_state, 'done', 'over');
    ELSIF own_id IS NULL THEN
        PERFORM hold_back_copy(of_queue, id);
    END IF;
    PERFORM claim_records(of_queue, id, group_name);
    answer := deliver_event(of_queue, id, group_name, name, coalesce(payload, 'true'));
    RETURN CASE WHEN answer = 'sent' AND job_state = 'dead' THEN 'dead' ELSE answer END;
END $$;

CREATE FUNCTION @extschema@.job_send(
    queue text, message_id uuid, name text, payload json DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS text LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_send';
COMMENT ON FUNCTION @extschema@.job_send(text, uuid, text, json, text) IS
'Sends an event to a job at COMMIT, and wakes the job if it waits for an event of that
  name.
Returns sent, duplicate, late, dead, over or unknown.
It needs the privilege push, pop or manage.';
