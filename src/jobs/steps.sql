

---- Writing the records of a long job
--
-- A public function holds the job with the caller's rights, and then calls one that acts as its
-- owner for that job. src/pg/jobs/records.c has the parts in C.

-- Describes the job that hold() has just named, or raises QL001. It also claims the job's records.
CREATE FUNCTION _qlog_jobs.held_job(
    lease_id bigint, OUT qlog_id bigint, OUT id uuid, OUT group_name text) LANGUAGE plpgsql AS $$
DECLARE
    lease pg_catalog.record := answered_lease(lease_id);
BEGIN
    IF NOT use_hold() OR lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'the lease does not hold the job any more';
    END IF;
    SELECT lease.qlog_id, lease.held_id, lease.consumer_group INTO qlog_id, id, group_name;
    PERFORM claim_records(qlog_id, id, group_name);
END $$;

-- Returns the name of a step, sleep or event, or raises an error.
CREATE FUNCTION _qlog_jobs.checked_name(name text) RETURNS text
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_checked_name';

-- Returns what a job's next record would be, without storing it. It raises an error past a limit,
-- and for the failure of a step that is done. It sees the newest rows at any isolation level.
CREATE FUNCTION _qlog_jobs.next_record(
    of_queue bigint, id uuid, group_name text, kind text, name text, state text,
    value text DEFAULT NULL, deadline timestamptz DEFAULT NULL) RETURNS _qlog_jobs.steps
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_next_record';

-- Returns the digest by which a job's records find its message after a restore.
CREATE FUNCTION _qlog_jobs.fingerprint_of(of_queue bigint, id uuid) RETURNS bytea
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_fingerprint';

-- Returns one record of a job. All of it is NULL if there is none.
CREATE FUNCTION _qlog_jobs.find_record(id uuid, group_name text, of_kind text, of_name text)
RETURNS _qlog_jobs.steps LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT s FROM steps AS s
            WHERE (message_id, consumer_group, kind, name) = (id, group_name, of_kind, of_name));
END $$;

-- Stores a record. Returns false if the job has one of this kind and name.
CREATE FUNCTION _qlog_jobs.store_record(new _qlog_jobs.steps) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO steps VALUES (new.*) ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

CREATE FUNCTION @extschema@.job_step(
    lease_id bigint, message_id uuid, name text, result text DEFAULT NULL)
RETURNS void LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_step';
COMMENT ON FUNCTION @extschema@.job_step(bigint, uuid, text, text) IS
'Stores a step of a job with its result, which is JSON as text.
The transaction then commits only while the lease holds the job.';


---- Resuming a job

-- A dump gives each message a new id, under which it would repeat its steps. Until
-- qlog_finish_move() has linked the two, this holds a job that may have come with records.
CREATE FUNCTION _qlog_jobs.hold_back_copy(of_queue bigint, id uuid) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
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

-- Raises the error for a job that is held after a restore.
CREATE FUNCTION _qlog_jobs.refuse_copy(queue_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'QL004' USING
        MESSAGE = format('a job of queue "%s" is held, because it may have come from another '
                         'database, where it has done some steps', queue_name),
        HINT = 'Once the restore has ended, let the owner of the database call qlog_finish_move().';
END $$;

-- Holds a job. Returns false if it is plainly a new one, which spares it the queries below.
CREATE FUNCTION _qlog_jobs.may_have_records(lease_id bigint, id uuid) RETURNS boolean
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_may_have_records';

-- Returns the records of the held job in their order.
CREATE FUNCTION _qlog_jobs.load_records(lease_id bigint) RETURNS SETOF _qlog_jobs.records
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    own_ids int[] := ARRAY(SELECT DISTINCT queue_id FROM steps
                           WHERE message_id = job.id AND consumer_group = job.group_name);
BEGIN
    IF own_ids = '{}' THEN
        PERFORM hold_back_copy(job.qlog_id, job.id);
    END IF;

    -- The job must learn of another queue's records now, and not after the work of a step.
    PERFORM take_or_hold(job.qlog_id, job.id, job.group_name, own_id)
    FROM unnest(own_ids) AS own_id WHERE NOT belongs_to(own_id, job.qlog_id);
    RETURN QUERY SELECT * FROM records WHERE message_id = job.id AND consumer_group = job.group_name
        AND belongs_to(queue_id, job.qlog_id)
    ORDER BY recorded_at, number;
END $$;

CREATE FUNCTION @extschema@.job_records(lease_id bigint, message_id uuid)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz, ended_at timestamptz, tries int, error_class text,
               error text, failed_at timestamptz, events text[], winner text, traceparent text)
LANGUAGE plpgsql AS $$
BEGIN
    IF _qlog_jobs.may_have_records(lease_id, message_id) THEN
        RETURN QUERY
        -- A named wait is stored as a wait for any event, but a worker must tell the two apart.
        SELECT CASE WHEN _qlog_jobs.is_named_wait(r.kind, r.name) THEN 'wait' ELSE r.kind END,
            r.name, r.state, r.result::pg_catalog.json, r.deadline, r.recorded_at,
            r.ended_at, r.tries, r.error_class, r.error, r.failed_at, r.events, r.winner,
            -- Only the newest record can be the event that has woken the job.
            CASE WHEN r.ended_at OPERATOR(pg_catalog.=) pg_catalog.max(r.ended_at) OVER ()
                 THEN r.traceparent END
        FROM _qlog_jobs.load_records(lease_id) AS r;
    END IF;
END $$;
COMMENT ON FUNCTION @extschema@.job_records(bigint, uuid) IS
'Returns the steps, failures, sleeps and waits of a leased job, so that its worker can replay them.
It raises QL004 if the job is held after a restore.';

-- Returns the rows of job_records as arrays of texts, or NULL if there are none. The packages call
-- this, because planning a query of job_records costs far more than finding that a job is new.
CREATE FUNCTION _qlog_jobs.job_records_json(lease_id bigint, id uuid) RETURNS json
LANGUAGE plpgsql AS $$
BEGIN
    -- A role that may not call job_records gets the error of that call.
    IF NOT pg_catalog.has_function_privilege(
        '@extschema@.job_records(bigint, pg_catalog.uuid)'::pg_catalog.regprocedure::pg_catalog.oid,
        'EXECUTE')
    THEN
        PERFORM @extschema@.job_records(lease_id, id);
    END IF;
    IF NOT _qlog_jobs.may_have_records(lease_id, id) THEN
        RETURN NULL;
    END IF;
    RETURN pg_catalog.array_to_json(ARRAY(
        SELECT ARRAY[
            CASE WHEN _qlog_jobs.is_named_wait(r.kind, r.name) THEN 'wait' ELSE r.kind END, r.name,
            pg_catalog.array_to_json(r.events)::pg_catalog.text, r.state, r.result::pg_catalog.text,
            r.winner, r.error_class, r.error, r.tries::pg_catalog.text,
            CASE WHEN r.ended_at OPERATOR(pg_catalog.=) pg_catalog.max(r.ended_at) OVER ()
                 THEN r.traceparent END]
        FROM _qlog_jobs.load_records(lease_id) AS r));
END $$;

CREATE FUNCTION @extschema@.job_resume(lease_id bigint, message_id uuid)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz) LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NOT may_have_records(lease_id, message_id) THEN
        RETURN;
    END IF;
    FOR kind, name, state, result, deadline, recorded_at IN
        SELECT r.kind, r.name, r.state, r.result, r.deadline,
            CASE r.kind WHEN 'step' THEN r.ended_at ELSE r.recorded_at END
        FROM load_records(lease_id) AS r
    LOOP
        IF kind = 'any' OR (kind = 'step' AND state <> 'done') THEN
            -- No error undoes a release, so it is not charged even if the worker sends a nack.
            PERFORM release(lease_id, message_id, '5 s');
            RAISE SQLSTATE 'QL004' USING
                MESSAGE = format('a job is left to a newer worker, because of its %s "%s"',
                                 CASE kind WHEN 'any' THEN 'wait' ELSE 'failed step' END, name),
                HINT = 'Update the package of this worker, or let it call job_records().';
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
COMMENT ON FUNCTION @extschema@.job_resume(bigint, uuid) IS
'Like job_records, but for a worker that supports neither job_fail_step nor
  job_wait_for_any.
If the job has used either function, the call releases the job for 5 seconds and raises
  QL004.';

CREATE FUNCTION @extschema@.job_has_progressed(lease_id bigint, message_id uuid) RETURNS boolean
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_has_progressed';
COMMENT ON FUNCTION @extschema@.job_has_progressed(bigint, uuid) IS
'Tells whether a leased job has committed a step since its last failed attempt.';

-- Like hold(), and lets the job's next delivery be attempt 1, unless this one fails.
CREATE FUNCTION _qlog_jobs.start_afresh(lease bigint, id uuid) RETURNS bigint
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_start_afresh';

-- The attempt of the held job's last step will come again, and must not look like progress then.
CREATE FUNCTION _qlog_jobs.renumber_attempt(lease_id bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
BEGIN
    UPDATE steps SET attempt = 1
    WHERE attempt > 1 AND belongs_to(queue_id, job.qlog_id) AND ctid = (
        SELECT ctid FROM steps
        WHERE message_id = job.id AND consumer_group = job.group_name AND kind = 'step'
            AND number > 0
        ORDER BY number DESC LIMIT 1);
END $$;

CREATE FUNCTION @extschema@.job_reset_attempts(lease_id bigint, message_id uuid) RETURNS void
BEGIN ATOMIC
    SELECT _qlog_jobs.renumber_attempt(_qlog_jobs.start_afresh(lease_id, message_id));
END;
COMMENT ON FUNCTION @extschema@.job_reset_attempts(bigint, uuid) IS
'Makes the next delivery of a job count as attempt 1, if the current delivery ends with
  job_suspend or queue_release.
Call it after a step, so that only the failures since the last progress count toward
  retry_limit.';


---- Removing the records

-- Does the lease hold this message? An ack takes it away only at COMMIT.
CREATE FUNCTION _qlog_jobs.lease_holds(lease_id bigint, id uuid) RETURNS boolean
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_lease_holds';

CREATE FUNCTION @extschema@.job_forget_steps(lease_id bigint, message_id uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    lease pg_catalog.record := answered_lease(lease_id);
BEGIN
    -- A handler's function gets an error here. Unlike PERFORM, an assignment starts no query.
    found := ask_handler(lease_id, message_id, 'forget', '');

    -- The ack proves the privilege pop. Without it, the job would repeat its steps.
    IF lease.qlog_id IS NULL OR lease.held_id IS NOT NULL THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'this transaction has not acknowledged the job',
            HINT = 'Call job_forget_steps() right after the ack, in its transaction.';
    ELSIF lease_holds(lease_id, message_id) IS NOT TRUE THEN
        RETURN; -- The ack was for other jobs. This one may be dead, or run again.
    END IF;
    DELETE FROM steps AS s
    WHERE s.message_id = job_forget_steps.message_id AND s.consumer_group = lease.consumer_group
        AND belongs_to(s.queue_id, lease.qlog_id);
END $$;
COMMENT ON FUNCTION @extschema@.job_forget_steps(bigint, uuid) IS
'Deletes the records of a job that this transaction has just acknowledged.
Without this call or an outcome, job_removals lists the job for a day.';

CREATE FUNCTION @extschema@.job_keep_steps(lease_id bigint, message_id uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    lease pg_catalog.record := answered_lease(lease_id);
BEGIN
    IF ask_handler(lease_id, message_id, 'keep', '') THEN
        RETURN;
    END IF;

    -- to_jsonb(r) reads its keys from freed memory if the catalog caches are reset during the call.
    UPDATE outcomes AS o SET kept_steps = (
        SELECT json_agg(jsonb_strip_nulls(to_json(r)::jsonb) - '{message_id, queue_id}'::text[]
                        ORDER BY r.recorded_at, r.number)
        FROM records AS r WHERE r.message_id = message_id AND r.consumer_group = o.consumer_group
            AND belongs_to(r.queue_id, lease.qlog_id))
    WHERE o.message_id = message_id AND o.consumer_group = lease.consumer_group
        AND belongs_to(o.queue_id, lease.qlog_id)
        AND (o.finished_at >= now()) IS TRUE;              -- rules out the index by time
    IF NOT FOUND AND lease.qlog_id IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = 'this transaction has stored no outcome of the job',
                  HINT = 'Call job_keep_steps() right after job_ack(), in its transaction.';
    END IF;
    PERFORM @extschema@.job_forget_steps(lease_id, message_id);
END $$;
COMMENT ON FUNCTION @extschema@.job_keep_steps(bigint, uuid) IS
'Like job_forget_steps, but keeps the records for job_history until the job''s outcome
  expires.';

CREATE VIEW _qlog_jobs.steps_to_delete WITH (security_barrier) AS
    SELECT message_id, consumer_group, queue_id FROM _qlog_jobs.steps AS s
    WHERE (SELECT q.may_manage FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

CREATE FUNCTION @extschema@.job_restart(
    queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    group_name pg_catalog.text := coalesce(consumer_group, '');
    of_queue bigint;
    ids int[];
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF current_setting('transaction_isolation') <> 'read committed' THEN
        -- An older snapshot would miss the job's last steps.
        RAISE invalid_transaction_state USING MESSAGE = 'job_restart() needs READ COMMITTED',
            HINT = 'Call it in a transaction of its own.';
    END IF;
    of_queue := use_queue(queue, 'manage');
    message_id := present_id(message_id);
    IF redrive(queue, consumer_group, message_id) = 0 THEN
        RETURN false;
    END IF;
    ids := ids_of_job(of_queue, message_id, group_name);
    DELETE FROM steps_to_delete AS s
    WHERE s.message_id = job_restart.message_id AND s.consumer_group = group_name
        AND s.queue_id = ANY (ids);
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.job_restart(text, uuid, text) IS
'Starts a dead job afresh: deletes its steps, sleeps and events, and redrives it.
Returns false if the job is not a dead letter.
It needs the privilege manage.';


---- Long jobs in a handler, whose function cannot answer its lease

-- Returns false unless a handler is running this job. Then that does what is asked, afterwards.
CREATE FUNCTION _qlog_jobs.ask_handler(lease_id bigint, id uuid, ending text, detail text)
RETURNS boolean LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_ask_handler';

-- The handler calls this after a function that has held its job (src/pg/handler/call.c).
CREATE FUNCTION _qlog_jobs.end_run(lease bigint, id uuid, ending text, detail text) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    CASE ending
        WHEN 'reject' THEN PERFORM reject(lease, ARRAY[id], detail);
        WHEN 'suspend' THEN PERFORM @extschema@.job_suspend(lease, id, detail);
        WHEN 'keep' THEN PERFORM @extschema@.job_keep_steps(lease, id);
        WHEN 'forget' THEN PERFORM @extschema@.job_forget_steps(lease, id);
        WHEN 'ack' THEN PERFORM ack(lease, ARRAY[id], true);
    END CASE;
END $$;
