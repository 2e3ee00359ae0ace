

---- Reading the records of a long job

-- Whoever may read a job's queue may read its records.
CREATE VIEW _qlog_jobs.steps_to_read WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.steps AS s
    WHERE (SELECT q.may_read FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

-- Nothing is written when a sleep ends.
CREATE FUNCTION _qlog_jobs.state_now(kind text, state text, deadline timestamptz) RETURNS text
RETURN CASE WHEN kind = 'sleep' AND deadline <= clock_timestamp() THEN 'done' ELSE state END;

CREATE FUNCTION job_steps(queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    PERFORM use_queue(queue, 'read');
    IF EXISTS (SELECT FROM steps_to_read AS s
               WHERE s.message_id = job_steps.message_id AND s.kind = 'removal'
                   AND s.consumer_group = coalesce(job_steps.consumer_group, ''))
        AND NOT has_message(queue, message_id, coalesce(consumer_group, '')) THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT s.kind, s.name, state_now(s.kind, s.state, s.deadline), s.result, s.deadline,
        s.recorded_at
    FROM steps_to_read AS s
    WHERE s.message_id = (SELECT present_id(job_steps.message_id))
        AND s.consumer_group = coalesce(job_steps.consumer_group, '') AND s.kind <> 'removal'
    ORDER BY s.recorded_at, s.number;
END $$;
COMMENT ON FUNCTION job_steps IS
'Lists the steps, sleeps and events of an unfinished job, oldest first.
It needs the privilege pop.';


---- Writing them. These functions act as their owner, for the job that hold() has just named.

CREATE FUNCTION _qlog_jobs.refuse_unheld() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'QL001' USING MESSAGE = 'the lease does not hold the job any more';
END $$;

CREATE FUNCTION _qlog_jobs.checked_name(name text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF name IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "name" must not be null';
    ELSIF name = '' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the name of a step, sleep or event must not be empty';
    ELSIF octet_length(name) > 200 THEN
        RAISE program_limit_exceeded USING MESSAGE = format(
            'the name "%s..." has %s bytes, and the limit is 200', left(name, 40),
            octet_length(name));
    END IF;
    RETURN name;
END $$;

-- Returns total_bytes, or raises an error if a job may not get this record.
CREATE FUNCTION _qlog_jobs.checked_total(
    kind text, name text, bytes int, number int, total_bytes bigint) RETURNS int
LANGUAGE plpgsql AS $$
DECLARE
    most int := CASE kind WHEN 'event' THEN 1000 ELSE 100000 END;
BEGIN
    name := checked_name(name);
    IF bytes > 1048576 THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('the value of %s "%s" has %s bytes, and the limit is 1048576',
                             kind, name, bytes),
            HINT = 'Store the data in a table, and pass its key.';
    ELSIF number > most THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('%s "%s" is one too many: the limit is %s %ss in a job',
                             kind, name, most, kind),
            HINT = 'Let the job push a successor that goes on with the work.';
    ELSIF total_bytes > 67108864 THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('with "%s", the %ss of the job have %s bytes, and the limit is %s',
                             name, kind, total_bytes, 67108864),
            HINT = 'Store the data in a table, and pass its key.';
    END IF;
    RETURN total_bytes;
END $$;

CREATE FUNCTION _qlog_jobs.fingerprint_of(of_queue bigint, id uuid) RETURNS bytea
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
BEGIN
    RETURN (SELECT fingerprint FROM fingerprints
            WHERE queue = queue_name AND message_id = id LIMIT 1);
END $$;

-- Adds a record within the limits. Returns false if the job has one of this kind and name.
CREATE FUNCTION _qlog_jobs.add_record(
    of_queue bigint, id uuid, group_name text, of_kind text, new_name text, new_state text,
    value text, ends_at timestamptz) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    bytes int := coalesce(octet_length(value), 0);
    counted int;
    total int;
    own_id int;
    digest bytea;
BEGIN
    SELECT number, total_bytes, queue_id INTO counted, total, own_id FROM steps
    WHERE message_id = id AND consumer_group = group_name AND kind = of_kind AND number > 0
    ORDER BY number DESC LIMIT 1;
    IF NOT FOUND THEN
        counted := 0;
        total := 0;
        own_id := register(of_queue);
        digest := fingerprint_of(of_queue, id);
    ELSIF of_kind = 'event' THEN
        -- An event may fill an earlier wait, so the last one need not have the total.
        total := bytes_of_events(id, group_name);
    END IF;
    total := checked_total(of_kind, new_name, bytes, counted + 1, total::bigint + bytes);
    INSERT INTO steps (message_id, recorded_at, deadline, queue_id, number, total_bytes,
                       consumer_group, kind, name, state, result, fingerprint)
    VALUES (id, clock_timestamp(), ends_at, own_id, counted + 1, total, group_name, of_kind,
            new_name, new_state, value::json, digest)
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

CREATE FUNCTION _qlog_jobs.store_step(lease_id bigint, name text, result text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_sort = off                       -- The last step must come from the index.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
BEGIN
    IF lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        PERFORM refuse_unheld();
    ELSIF NOT add_record(lease.qlog_id, lease.held_id, lease.consumer_group, 'step', name, 'done',
                         result, NULL) THEN
        RAISE unique_violation USING MESSAGE = format('step "%s" is done already', name),
            HINT = 'Roll back, and skip the steps that job_resume() returns.';
    END IF;
END $$;

CREATE FUNCTION job_step(lease_id bigint, message_id uuid, name text, result text DEFAULT NULL)
RETURNS void
RETURN _qlog_jobs.store_step(_qlog_jobs.hold(lease_id, message_id), name, result);
COMMENT ON FUNCTION job_step IS
'Stores a step of a job with its result, which is JSON as text.
The transaction then commits only while the lease holds the job.';


---- Resuming a job

-- A dump gives each message a new id, under which it would repeat its steps. Until
-- qlog_finish_move() has linked the two, this holds a job that may have come with records.
CREATE FUNCTION _qlog_jobs.hold_back_copy(of_queue bigint, id uuid) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
    copied_ids int[];
    is_held boolean;
BEGIN
    -- A restore may load the messages before the records.
    SELECT EXISTS (SELECT FROM restored_queues WHERE name = queue_name AND home = home()),
        ARRAY(SELECT queue_id FROM known_queues
              WHERE name = queue_name AND (is_copy OR home IS DISTINCT FROM home()))
    INTO is_held, copied_ids;

    -- A subscriber has the records of its publisher, but never the messages.
    IF NOT is_held AND copied_ids <> '{}' AND NOT is_subscriber() THEN
        is_held := EXISTS (
            SELECT FROM steps JOIN queues AS q USING (queue_id)
            WHERE fingerprint = (SELECT fingerprint_of(of_queue, id))
                AND queue_id = ANY (copied_ids) AND NOT q.is_native);
    END IF;
    IF is_held THEN
        PERFORM refuse_copy(queue_name);
    END IF;
END $$;

CREATE FUNCTION _qlog_jobs.refuse_copy(queue_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'QL004' USING
        MESSAGE = format('a job of queue "%s" is held, because it may have come from another '
                         'database, where it has done some steps', queue_name),
        HINT = 'Once the restore has ended, let the owner of the database call qlog_finish_move().';
END $$;

CREATE FUNCTION _qlog_jobs.load_records(lease_id bigint)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    own_id int;
BEGIN
    IF lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        PERFORM refuse_unheld();
    END IF;
    SELECT queue_id INTO own_id FROM steps
    WHERE message_id = lease.held_id AND consumer_group = lease.consumer_group LIMIT 1;
    IF NOT FOUND THEN
        PERFORM hold_back_copy(lease.qlog_id, lease.held_id);
        RETURN;
    END IF;

    -- The records of a job that has moved must follow it now, or its ack would leave them behind.
    IF NOT EXISTS (SELECT FROM known_queues WHERE queue_id = own_id AND qlog_id = lease.qlog_id)
    THEN
        PERFORM follow_queues(ARRAY[own_id]);
        PERFORM follow_job(lease.held_id, lease.consumer_group, own_id);
    END IF;
    RETURN QUERY
    SELECT s.kind, s.name, state_now(s.kind, s.state, s.deadline), s.result, s.deadline,
        s.recorded_at
    FROM steps AS s WHERE s.message_id = lease.held_id AND s.consumer_group = lease.consumer_group
        AND s.kind <> 'removal'
    ORDER BY s.recorded_at, s.number;
END $$;

CREATE FUNCTION job_resume(lease_id bigint, message_id uuid)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz) LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT * FROM _qlog_jobs.load_records(_qlog_jobs.hold(lease_id, message_id));
END $$;
COMMENT ON FUNCTION job_resume IS
'Returns the steps, sleeps and events of a leased job, so that its worker can skip what is done.
It raises QL004 if the job is held after a restore.';


---- Removing the records

CREATE FUNCTION job_forget_steps(lease_id bigint, message_id uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
BEGIN
    -- The ack proves the privilege pop. Without it, the job would repeat its steps.
    IF lease.qlog_id IS NULL OR lease.held_id IS NOT NULL THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'this transaction has not acknowledged the job',
            HINT = 'Call job_forget_steps() right after the ack, in its transaction.';
    END IF;
    DELETE FROM steps AS s
    WHERE s.message_id = job_forget_steps.message_id AND s.consumer_group = lease.consumer_group
        AND s.queue_id = ANY (ARRAY(SELECT queue_id FROM known_queues
                                    WHERE qlog_id = lease.qlog_id));
END $$;
COMMENT ON FUNCTION job_forget_steps IS
'Deletes the records of a job that this transaction has just acknowledged.
Without this call or an outcome, job_removals lists the job for a day.';

CREATE VIEW _qlog_jobs.steps_to_delete WITH (security_barrier) AS
    SELECT message_id, consumer_group FROM _qlog_jobs.steps AS s
    WHERE (SELECT q.may_manage FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

CREATE FUNCTION job_restart(queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF current_setting('transaction_isolation') <> 'read committed' THEN
        -- An older snapshot would miss the job's last steps.
        RAISE invalid_transaction_state USING MESSAGE = 'job_restart() needs READ COMMITTED',
            HINT = 'Call it in a transaction of its own.';
    END IF;
    PERFORM use_queue(queue, 'manage');
    message_id := present_id(message_id);
    IF redrive(queue, consumer_group, message_id) = 0 THEN
        RETURN false;
    END IF;
    DELETE FROM steps_to_delete AS s
    WHERE s.message_id = job_restart.message_id
        AND s.consumer_group = coalesce(job_restart.consumer_group, '');
    RETURN true;
END $$;
COMMENT ON FUNCTION job_restart IS
'Starts a dead job afresh: deletes its steps, sleeps and events, and redrives it.
Returns false if the job is no dead letter. It needs the privilege manage.';
