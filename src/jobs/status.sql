
---- Progress and status

CREATE TABLE _qlog_jobs.reports (
    message_id uuid, queue_id int, consumer_group text, attempt int NOT NULL, reported_at timestamptz NOT NULL, progress json,
    PRIMARY KEY (message_id, queue_id, consumer_group));

CREATE VIEW _qlog_jobs.reports_to_write WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.reports WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'pop'))
    WITH CHECK OPTION;

CREATE VIEW job_progress WITH (security_barrier) AS
    SELECT q.queue, r.consumer_group, r.message_id, r.attempt, r.reported_at, r.progress
    FROM _qlog_jobs.reports AS r JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE _qlog_jobs.allows_reading(q.owner, q.acl) AND r.attempt = (
        SELECT max(m.attempt) FROM _qlog_jobs.messages AS m
        WHERE m.queue = q.queue AND m.consumer_group = r.consumer_group AND m.message_id = r.message_id AND m.state = 'leased');
COMMENT ON VIEW job_progress IS 'Shows the last report of each running job that has called job_report in this attempt.';

CREATE FUNCTION job_report(queue text, message_id uuid, progress json, consumer_group text DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
#variable_conflict use_column
DECLARE
    queue_ids int[] := use_queue(queue, 'pop');
    fault text := fault_of(progress::text);
BEGIN
    IF fault IS NOT NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the progress ' || fault;
    END IF;
    INSERT INTO reports_to_write
    SELECT message_id, queue_ids[1], consumer_group, attempt, clock_timestamp(), job_report.progress FROM messages
    WHERE queue = job_report.queue AND consumer_group = coalesce(job_report.consumer_group, '') AND message_id = job_report.message_id
        AND state = 'leased' LIMIT 1
    ON CONFLICT (message_id, queue_id, consumer_group)
    DO UPDATE SET attempt = excluded.attempt, reported_at = excluded.reported_at, progress = excluded.progress;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION job_report IS
'Stores the progress of a running job, or returns false if it is not running.
Call it outside the job''s transaction, so that others see it at once.';

-- Returns a row for each id. An ack's outcome shows before its message goes, so the outcomes are read second, with a new snapshot.
CREATE FUNCTION _qlog_jobs.find(queue_name text, group_name text, ids uuid[])
RETURNS TABLE (message_id uuid, state text, attempt int, error text, visible_at timestamptz, result json) LANGUAGE plpgsql ROWS 10 AS $$
DECLARE
    -- A search for one id costs as much as reading some hundred messages.
    reads_all boolean := cardinality(ids) > 20 AND EXISTS (SELECT FROM backlogs AS b WHERE b.queue = queue_name AND b.messages / 200 < cardinality(ids));
    seen uuid[] := '{}';
BEGIN
    FOR message_id, state, attempt, error, visible_at, result IN
        SELECT DISTINCT ON (m.message_id) m.message_id,
               CASE WHEN m.state = 'leased' THEN 'running' WHEN m.state <> 'uncommitted' THEN m.state
                    WHEN m.visible_at > clock_timestamp() THEN 'delayed' ELSE 'ready' END, m.attempt, m.last_error, m.visible_at, NULL
        FROM (SELECT * FROM messages AS m WHERE NOT reads_all AND m.message_id = ANY (ids)
              UNION ALL
              SELECT * FROM messages AS m WHERE reads_all AND (m.message_id IN (SELECT unnest(ids))) IS TRUE) AS m
        WHERE m.queue = queue_name AND coalesce(m.consumer_group, group_name) = group_name ORDER BY m.message_id, m.state = 'dead'
    LOOP
        seen := seen || message_id;
        RETURN NEXT;
    END LOOP;
    ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(seen));
    IF ids = '{}' THEN
        RETURN;
    END IF;

    FOR message_id, state, attempt, error, visible_at, result IN
        SELECT o.message_id, 'done', o.attempt, NULL, NULL, o.result
        FROM outcomes_of(ARRAY(SELECT queue_id FROM queues WHERE queue = queue_name), group_name, ids) AS o
    LOOP
        seen := seen || message_id;
        RETURN NEXT;
    END LOOP;
    ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(seen));

    IF ids <> '{}' AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot tell the state of a job at this isolation level',
            DETAIL = 'The job is unknown, or was pushed or finished after the snapshot of the transaction.', HINT = 'Use READ COMMITTED.';
    END IF;
    RETURN QUERY SELECT unnest(ids), 'unknown', NULL::int, NULL, NULL::timestamptz, NULL::json;
END $$;

-- Returns the newest outcome of each id, even if it has expired. "+ 0" rules out the index by queue, which looks as good in an empty slot.
CREATE FUNCTION _qlog_jobs.outcomes_of(queue_ids int[], group_name text, ids uuid[]) RETURNS SETOF _qlog_jobs.outcomes
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT DISTINCT ON (message_id) * FROM outcomes
    WHERE message_id = ANY (ids) AND queue_id + 0 = ANY (queue_ids) AND consumer_group = group_name ORDER BY message_id, finished_at DESC;
END $$;

CREATE FUNCTION job_status(queue text, message_id uuid, consumer_group text DEFAULT NULL, OUT state text, OUT result json, OUT error text,
                           OUT progress json, OUT attempt int, OUT visible_at timestamptz, OUT started_at timestamptz, OUT finished_at timestamptz)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    group_name text := coalesce(consumer_group, '');
    outcome outcomes;
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    -- An outcome is the cheaper of the two to find.
    SELECT * INTO outcome FROM outcomes_of(use_queue(queue, 'read'), group_name, ARRAY[job_status.message_id]);
    IF NOT FOUND OR outcome.expires_at <= clock_timestamp() THEN
        SELECT f.state, f.attempt, f.error, f.visible_at INTO state, attempt, error, visible_at
        FROM find(queue, group_name, ARRAY[job_status.message_id]) AS f;
        IF state = 'running' THEN
            SELECT p.progress INTO progress FROM @extschema@.job_progress AS p
            WHERE p.queue = job_status.queue AND p.consumer_group = group_name AND p.message_id = job_status.message_id
            ORDER BY p.reported_at DESC;
        END IF;
        IF state <> 'done' THEN
            RETURN;
        END IF;
        SELECT * INTO outcome FROM outcomes_of(use_queue(queue, 'read'), group_name, ARRAY[job_status.message_id]) WHERE expires_at > clock_timestamp();
    END IF;
    state := CASE WHEN FOUND THEN 'done' ELSE 'unknown' END;
    SELECT outcome.result, outcome.attempt, outcome.started_at, outcome.finished_at INTO result, attempt, started_at, finished_at;
END $$;
COMMENT ON FUNCTION job_status IS
'Tells whether a job is delayed, ready, running, retrying, dead, done or unknown.
It needs the privilege pop.';

-- A procedure that commits can have no SET clause. It runs with the caller's rights, and names the schema of what it calls.
CREATE PROCEDURE job_wait(queue text, message_id uuid, wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL,
                          INOUT state text DEFAULT NULL, INOUT result json DEFAULT NULL, INOUT error text DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline timestamptz := pg_catalog.clock_timestamp() + coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT s.state, s.result, s.error INTO state, result, error FROM @extschema@.job_status(queue, message_id, consumer_group) AS s;
        EXIT WHEN state IN ('done', 'dead', 'unknown') OR pg_catalog.clock_timestamp() >= deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(least(pause, deadline - pg_catalog.clock_timestamp()));
        pause := least(pause * 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE job_wait IS
'Waits until a job is done, dead or unknown, or the time is over, and returns its state.
It commits between its looks, so it does not work in a transaction block.';

