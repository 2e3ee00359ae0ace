

---- Steps that fail
--
-- A step that has failed has a record of the kind `failure`, until it is done. Once that record is
-- `failed`, the job may have compensated for it. So only job_give_up takes it back, and only if the
-- job has neither done nor tried a step since.

-- Counts a failed try of the held job, and returns the record. A stored failure stays as it is.
CREATE FUNCTION _qlog_jobs.store_failure(
    lease_id bigint, of_name text, class text, message text, retries int, backoff interval,
    backoff_max interval) RETURNS _qlog_jobs.steps
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    earlier _qlog_jobs.steps;
    failure _qlog_jobs.steps;
BEGIN
    IF (retries >= -1) IS NOT TRUE OR backoff NOT BETWEEN '0' AND '365 days'
        OR backoff_max NOT BETWEEN '0' AND '365 days' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'invalid retries or backoff of a step',
            HINT = 'Give 0 or more retries, or -1 for no limit, and a backoff of 0 to 365 days.';
    END IF;

    -- The record is made anew, so that it is the job's last failure.
    DELETE FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
        AND kind = 'failure' AND name = of_name AND state <> 'failed'
        AND belongs_to(queue_id, job.qlog_id)
    RETURNING * INTO earlier;
    failure := next_record(job.qlog_id, job.id, job.group_name, 'failure', of_name, 'failed');
    failure.first_id := earlier.first_id;
    failure.tries := CASE earlier.state WHEN 'waiting' THEN earlier.tries + 1 ELSE 1 END;
    failure.first_failed_at := coalesce(earlier.first_failed_at, failure.recorded_at);
    failure.failed_at := failure.recorded_at;
    failure.error_class := left(coalesce(class, ''), 200);
    failure.error := left(coalesce(message, ''), 1000);
    IF retries = -1 OR failure.tries <= retries THEN
        failure.state := 'waiting';
        failure.deadline := failure.failed_at + make_interval(secs => least(
            date_part('epoch', backoff) * 2 ^ least(failure.tries - 1, 60),
            date_part('epoch', coalesce(backoff_max, greatest(backoff, '1 h')))));
    END IF;
    PERFORM store_record(failure);
    RETURN own_record(job.qlog_id, job.id, job.group_name, 'failure', of_name);
END $$;

-- The type qlog_interval is in qlog's schema.
SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

CREATE FUNCTION @extschema@.job_fail_step(
    lease_id bigint, message_id uuid, name text, error_class text, error text,
    retries int DEFAULT 0, backoff qlog_interval DEFAULT NULL,
    backoff_max qlog_interval DEFAULT NULL)
RETURNS TABLE (state text, tries int, deadline timestamptz, error_class text, error text)
BEGIN ATOMIC
    SELECT pg_catalog.replace(r.state, 'waiting', 'retrying'), r.tries, r.deadline, r.error_class,
        r.error
    FROM _qlog_jobs.store_failure(_qlog_jobs.hold(lease_id, message_id), name, error_class, error,
        retries, coalesce(backoff::text::interval, '1 s'), backoff_max::text::interval) AS r;
END;
COMMENT ON FUNCTION @extschema@.job_fail_step(
    bigint, uuid, text, text, text, int, qlog_interval, qlog_interval) IS
'Counts a failed try of a step.
If the returned state is "retrying", commit and call job_suspend.
If the state is "failed", the failure is stored, and each replay of the job gets that
  failure.';

SET LOCAL search_path = pg_catalog, pg_temp;

-- job_step calls this for a step that has failed before. The step's record takes over its tries.
CREATE FUNCTION _qlog_jobs.close_failure(id uuid, group_name text, of_name text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    WITH failure AS (
        DELETE FROM steps
        WHERE (message_id, consumer_group, kind, name) = (id, group_name, 'failure', of_name)
        RETURNING *)
    UPDATE steps AS s
    SET tries = CASE f.state WHEN 'waiting' THEN f.tries + 1 END, first_id = f.first_id,
        first_failed_at = f.first_failed_at, failed_at = f.failed_at, error_class = f.error_class,
        error = f.error
    FROM failure AS f
    WHERE (s.message_id, s.consumer_group, s.kind, s.name) = (id, group_name, 'step', of_name);
END $$;

-- Gives a failed step of the held job new tries, if that is safe. Also describes the failure.
CREATE FUNCTION _qlog_jobs.renew_tries(
    lease_id bigint, of_name text, OUT is_renewed boolean, OUT description text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    failure _qlog_jobs.steps :=
        own_record(job.qlog_id, job.id, job.group_name, 'failure', checked_name(of_name));
    present _qlog_jobs.steps;
BEGIN
    description := concat_ws(': ', format('step "%s" has failed', of_name),
                             nullif(failure.error_class, ''), nullif(failure.error, ''));
    IF failure.state = 'failed' THEN
        present := next_record(job.qlog_id, job.id, job.group_name, 'failure', of_name, 'failed');
    END IF;
    UPDATE steps SET state = 'dead'
    WHERE (message_id, consumer_group, kind, name) = (job.id, job.group_name, 'failure', of_name)
        AND steps_before = present.steps_before     -- No step was done since,
        AND number = present.number - 1;            -- and no other has failed.
    is_renewed := FOUND;
END $$;

CREATE FUNCTION @extschema@.job_give_up(
    lease_id bigint, message_id uuid, name text, reason text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    step pg_catalog.record := renew_tries(hold(lease_id, message_id), name);
BEGIN
    -- Both take effect at COMMIT, so only a redrive lets the job use the new tries.
    reason := coalesce(reason, step.description);
    IF NOT ask_handler(lease_id, message_id, 'reject', reason) THEN
        PERFORM reject(lease_id, ARRAY[message_id], reason);
    END IF;
    RETURN step.is_renewed;
END $$;
COMMENT ON FUNCTION @extschema@.job_give_up(bigint, uuid, text, text) IS
'Rejects a job that has not caught the stored failure of the named step.
Returns true if a redrive will give the step new tries.
A redrive does so unless the job has done or tried another step since the failure.';
