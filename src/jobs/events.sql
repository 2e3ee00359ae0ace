

---- Sleeps and waits
--
-- A wait and the event of its name are one record, whose row lock orders the worker and the sender.
-- If the sender comes second, it finds the job asleep and wakes it. If it comes first, job_suspend
-- sees the event, or the lock.

CREATE FUNCTION _qlog_jobs.bytes_of_events(id uuid, group_name text) RETURNS int
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT coalesce(max(total_bytes), 0) FROM steps
            WHERE message_id = id AND consumer_group = group_name AND kind = 'event');
END $$;

-- Makes the record of a sleep or a wait if there is none, and says how it stands.
CREATE FUNCTION _qlog_jobs.store_wait(
    lease_id bigint, of_kind text, of_name text, ends_at timestamptz, OUT state text,
    OUT result json)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_sort = off                       -- The last record must come from the index.
SET lock_timeout = '100 ms'                 -- A sender's long transaction must hold no worker.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    wait steps;
BEGIN
    IF lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        PERFORM refuse_unheld();
    END IF;
    LOOP
        wait := find_record(lease.held_id, lease.consumer_group, of_kind, of_name);
        IF wait.state IS NULL THEN
            PERFORM add_record(lease.qlog_id, lease.held_id, lease.consumer_group, of_kind, of_name,
                               'waiting', NULL, nullif(ends_at, 'infinity'));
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

CREATE FUNCTION _qlog_jobs.find_record(id uuid, group_name text, of_kind text, of_name text)
RETURNS _qlog_jobs.steps LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT s FROM steps AS s
            WHERE message_id = id AND consumer_group = group_name AND kind = of_kind
                AND name = of_name);
END $$;

-- Gives a wait its event or its timeout. Returns false if another transaction was faster.
CREATE FUNCTION _qlog_jobs.end_wait(wait _qlog_jobs.steps, new_state text, payload json)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    bytes int := coalesce(octet_length(payload::text), 0);
    total bigint := bytes_of_events(wait.message_id, wait.consumer_group)::bigint + bytes;
BEGIN
    total := checked_total('event', wait.name, bytes, 1, total);
    UPDATE steps SET state = new_state, result = payload, total_bytes = total
    WHERE message_id = wait.message_id AND consumer_group = wait.consumer_group AND kind = 'event'
        AND name = wait.name AND state = 'waiting';
    RETURN FOUND;
END $$;

CREATE FUNCTION job_sleep(
    lease_id bigint, message_id uuid, name text, delay interval DEFAULT NULL,
    until timestamptz DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF (delay IS NULL) = (until IS NULL) OR NOT isfinite(coalesce(until, now() + delay)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a sleep needs one finite end',
            HINT = 'Give either "delay" or "until".';
    END IF;
    RETURN (store_wait(hold(lease_id, message_id), 'sleep', name,
                       coalesce(until, clock_timestamp() + delay))).state = 'done';
END $$;
COMMENT ON FUNCTION job_sleep IS
'Stores the end of a job''s sleep at the first call, and returns whether that time has come.
If not, commit and call job_suspend.';

CREATE FUNCTION job_wait_for(
    lease_id bigint, message_id uuid, name text, timeout interval DEFAULT NULL, OUT state text,
    OUT result json) LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    SELECT w.state, w.result INTO state, result
    FROM store_wait(hold(lease_id, message_id), 'event', name, clock_timestamp() + timeout) AS w;
END $$;
COMMENT ON FUNCTION job_wait_for IS
'Returns the state of a job''s wait for an event: done with its payload, timed out, or waiting.
If it is waiting, commit and call job_suspend. Without a timeout, the job waits for ever.';

-- Returns for how long the held job can be away. The caller releases it while the lock lasts.
CREATE FUNCTION _qlog_jobs.lock_wait(lease_id bigint, of_name text) RETURNS interval
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    wait steps := find_record(lease.held_id, lease.consumer_group, 'sleep', of_name);
    has_slept boolean := wait.state IS NOT NULL;
BEGIN
    IF state_now('sleep', wait.state, wait.deadline) IS DISTINCT FROM 'waiting' THEN
        SELECT * INTO wait FROM steps
        WHERE message_id = lease.held_id AND consumer_group = lease.consumer_group
            AND kind = 'event' AND name = of_name
        FOR SHARE NOWAIT;
        IF NOT FOUND AND NOT has_slept THEN
            RAISE lock_not_available; -- A sender has kept the wait from being stored.
        ELSIF wait.state IS DISTINCT FROM 'waiting' THEN
            RETURN '0';
        END IF;
    END IF;

    -- A release takes at most a year. A job that wakes early goes to sleep again.
    RETURN greatest(least(wait.deadline - clock_timestamp(), '364 days'), '0');
END $$;

CREATE FUNCTION job_suspend(lease_id bigint, message_id uuid, name text) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    released bigint;
BEGIN
    name := checked_name(name);

    -- The release would fail this transaction's COMMIT, and leave the job asleep without its wait.
    IF (answered_lease(lease_id)).held_id = message_id THEN
        RAISE active_sql_transaction
            USING MESSAGE = 'job_suspend() needs a transaction of its own',
                  HINT = 'Commit the call of job_sleep() or job_wait_for() first.';
    END IF;
    released := release(lease_id, message_id, lock_wait(hold(lease_id, message_id), name));

    -- This undoes the hold, which would fail the COMMIT. A release is never undone.
    RAISE no_data_found;
EXCEPTION
    WHEN no_data_found THEN
        RETURN released;
    WHEN SQLSTATE 'QL001' THEN
        RETURN 0;
    WHEN lock_not_available OR serialization_failure THEN
        -- A sender is at work. It has found the job awake, so the job must look again by itself.
        RETURN release(lease_id, message_id, '250 ms');
END $$;
COMMENT ON FUNCTION job_suspend IS
'Releases a job until its sleep or wait of this name ends, which costs no attempt.
Returns 1, or 0 if the lease is gone.';


---- Sending an event

-- An insert here sends an event. The first trigger checks the caller's privileges, and the second
-- does the work with those of its owner.
CREATE VIEW _qlog_jobs.events_to_send AS
    SELECT NULL::text AS queue, NULL::uuid AS message_id, NULL::text AS consumer_group,
        NULL::text AS name, NULL::json AS payload, NULL::text AS answer;

CREATE FUNCTION _qlog_jobs.check_sender() RETURNS trigger
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NEW.queue IS NULL OR NOT (may(NEW.queue, 'pop') OR may(NEW.queue, 'manage')) THEN
        PERFORM use_queue(NEW.queue, 'push');
    END IF;
    IF NEW.message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF json_typeof(NEW.payload) = 'null' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the payload of an event must not be null',
            HINT = 'The job would take it for a timeout. Leave the payload out to send true.';
    END IF;
    NEW.name := checked_name(NEW.name);
    RETURN NEW;
END $$;

-- Stores an event, wakes the job if it waits for it, and returns sent, duplicate or late.
CREATE FUNCTION _qlog_jobs.deliver_event(
    of_queue bigint, id uuid, group_name text, of_name text, payload json) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    wait steps;
BEGIN
    -- A second round follows if the worker or another sender has written the record meanwhile.
    LOOP
        wait := find_record(id, group_name, 'event', of_name);
        IF wait.state IS NULL THEN
            EXIT WHEN add_record(of_queue, id, group_name, 'event', of_name, 'done', payload::text,
                                 NULL);
        ELSIF wait.state = 'done' THEN
            RETURN 'duplicate';
        ELSIF wait.state = 'timed out' OR wait.deadline <= clock_timestamp() THEN
            RETURN 'late';
        ELSIF end_wait(wait, 'done', payload) THEN
            PERFORM wake((live_queue(of_queue)).queue, group_name, id);
            EXIT;
        END IF;
    END LOOP;
    RETURN 'sent';
END $$;

CREATE FUNCTION _qlog_jobs.send_event() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    of_queue bigint := qlog_id_of(NEW.queue);
    group_name text := coalesce(NEW.consumer_group, '');
    id uuid := present_id(NEW.message_id);
    job_state text := (SELECT state FROM find_jobs(of_queue, NEW.queue, group_name, ARRAY[id]));
    own_id int := (SELECT queue_id FROM steps
                   WHERE message_id = id AND consumer_group = group_name LIMIT 1);
BEGIN
    IF job_state IN ('done', 'unknown') THEN
        -- In a copy, the job may be there under a new id.
        IF EXISTS (SELECT FROM queues WHERE queue_id = own_id AND NOT is_native) THEN
            PERFORM refuse_copy(NEW.queue);
        END IF;
        NEW.answer := replace(job_state, 'done', 'over');
        RETURN NEW;
    ELSIF own_id IS NULL THEN
        PERFORM hold_back_copy(of_queue, id);
    END IF;
    NEW.answer := deliver_event(of_queue, id, group_name, NEW.name, coalesce(NEW.payload, 'true'));
    IF NEW.answer = 'sent' AND job_state = 'dead' THEN
        NEW.answer := 'dead';
    END IF;
    RETURN NEW;
END $$;

-- Triggers fire in the order of their names.
CREATE TRIGGER check_sender INSTEAD OF INSERT ON _qlog_jobs.events_to_send
    FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.check_sender();
CREATE TRIGGER send_event INSTEAD OF INSERT ON _qlog_jobs.events_to_send
    FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.send_event();

CREATE FUNCTION job_send(
    queue text, message_id uuid, name text, payload json DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    said text;
BEGIN
    INSERT INTO events_to_send VALUES (queue, message_id, consumer_group, name, payload)
    RETURNING answer INTO said;
    IF said IS NULL THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = 'job_send() does not work while "session_replication_role" is replica',
                  HINT = 'Give the calling function SET session_replication_role = origin.';
    END IF;
    RETURN said;
END $$;
COMMENT ON FUNCTION job_send IS
'Sends an event to a job at COMMIT, and wakes the job if it waits for that name.
Returns sent, duplicate, late, dead, over or unknown. It needs push, pop or manage.';
