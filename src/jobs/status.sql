

---- Progress

CREATE VIEW _qlog_jobs.reports_to_write WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.reports AS r
    WHERE (SELECT q.may_pop FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id)
    WITH CHECK OPTION;

-- ON CONFLICT DO UPDATE reaches an existing row before the view checks anything. That row has the
-- queue of the new one, so this checks the new one first.
CREATE FUNCTION _qlog_jobs.check_report() RETURNS trigger
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM queues WHERE queue_id = NEW.queue_id AND may_pop) THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied for the progress of a job',
            HINT = 'The call needs the privilege pop, which queue_grant() gives.';
    END IF;
    RETURN NEW;
END $$;

CREATE TRIGGER check_report BEFORE INSERT ON _qlog_jobs.reports
FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.check_report();

-- A report has the state of its message if it is from the latest attempt, and otherwise NULL. A
-- release or a redrive lets the number of an attempt come again, so a running job is known by its
-- lease, and a redriven one by its position.
CREATE VIEW _qlog_jobs.reports_to_read WITH (security_barrier) AS
    SELECT queue, consumer_group, message_id, attempt, reported_at, progress, (
        SELECT m.state FROM _qlog_jobs.messages AS m
        WHERE m.queue = r.queue AND m.consumer_group = r.consumer_group
            AND m.message_id = r.message_id AND m.attempt = r.attempt
            AND CASE WHEN m.state = 'leased' THEN r.lease_id IS NULL OR r.lease_id
                         = _qlog_jobs.lease_at(m.queue, m.consumer_group, m.place)
                     ELSE m.state IN ('retrying', 'paused', 'dead') AND m."position" = r."position"
                END
        LIMIT 1) AS state, queue_id
    FROM (SELECT r.*, (SELECT q.queue FROM _qlog_jobs.queues AS q
                       WHERE q.queue_id = r.queue_id AND q.may_read) AS queue
          FROM _qlog_jobs.reports AS r) AS r
    WHERE queue IS NOT NULL;

CREATE VIEW @extschema@.job_progress WITH (security_barrier) AS
    SELECT queue, consumer_group, message_id, attempt, reported_at, progress
    FROM _qlog_jobs.reports_to_read WHERE state = 'leased';
COMMENT ON VIEW @extschema@.job_progress IS
'Shows the last report of each running job that has called job_report in this attempt.';

CREATE FUNCTION @extschema@.job_report(
    queue text, message_id uuid, progress json, consumer_group text DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
#variable_conflict use_column
DECLARE
    own_id int := register(use_queue(queue, 'pop'));
    fault pg_catalog.text := fault_of(progress::text);
BEGIN
    IF fault IS NOT NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the progress ' || fault;
    END IF;
    INSERT INTO reports_to_write
    SELECT message_id, own_id, consumer_group, attempt, clock_timestamp(), job_report.progress,
        coalesce(lease_at(queue, consumer_group, place), 0), "position"
    FROM messages
    WHERE queue = job_report.queue AND consumer_group = coalesce(job_report.consumer_group, '')
        AND message_id = job_report.message_id AND state = 'leased'
    LIMIT 1
    ON CONFLICT (message_id, queue_id, consumer_group) DO UPDATE
    SET attempt = excluded.attempt, reported_at = excluded.reported_at,
        progress = excluded.progress, lease_id = excluded.lease_id,
        "position" = excluded."position", look_at = NULL;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION @extschema@.job_report(text, uuid, json, text) IS
'Stores the progress of a running job, or returns false if it is not running.
Call it outside the job''s transaction, so that others see the progress at once.';


---- Status

-- Is reading a whole queue faster than searching it for these ids? A search costs as much as
-- reading some hundred messages. For a few ids, it is not worth listing the backlogs.
CREATE FUNCTION _qlog_jobs.is_scan_faster(queue_name text, ids uuid[]) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF coalesce(cardinality(ids), 0) <= 50 THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM backlogs
                   WHERE queue = queue_name AND messages / 200 < cardinality(ids));
END $$;

-- Returns the messages with these ids, in the faster way.
CREATE FUNCTION _qlog_jobs.messages_of(queue_name text, ids uuid[])
RETURNS SETOF _qlog_jobs.messages LANGUAGE plpgsql ROWS 10 AS $$
BEGIN
    IF is_scan_faster(queue_name, ids) THEN
        -- IS TRUE makes the list a hash table, where a join would search for each id.
        RETURN QUERY SELECT * FROM messages
        WHERE queue = queue_name AND (message_id IN (SELECT unnest(ids))) IS TRUE;
    ELSE
        RETURN QUERY SELECT * FROM messages WHERE queue = queue_name AND message_id = ANY (ids);
    END IF;
END $$;

-- Returns a row for each id. An ack's outcome shows before its message goes, so the outcomes are
-- read second.
CREATE FUNCTION _qlog_jobs.find_jobs(of_queue bigint, queue_name text, group_name text, ids uuid[])
RETURNS TABLE (message_id uuid, state text, attempt int, error text, visible_at timestamptz,
               result json)
LANGUAGE plpgsql ROWS 10 AS $$
DECLARE
    seen pg_catalog.uuid[] := '{}';
BEGIN
    FOR message_id, state, attempt, error, visible_at, result IN
        SELECT DISTINCT ON (m.message_id) m.message_id,
            CASE WHEN m.state = 'leased' THEN 'running'
                 WHEN m.state <> 'uncommitted' THEN m.state
                 WHEN m.visible_at > clock_timestamp() THEN 'delayed'
                 ELSE 'ready' END,
            m.attempt, m.last_error, nullif(m.visible_at, 'infinity'), NULL
        FROM messages_of(queue_name, ids) AS m
        WHERE coalesce(m.consumer_group, group_name) = group_name
        -- A job that was brought back counts more than its earlier dead letter.
        ORDER BY m.message_id, m.state = 'dead'
    LOOP
        seen := seen || message_id;
        RETURN NEXT;
    END LOOP;
    IF cardinality(seen) = cardinality(ids) THEN
        RETURN;
    END IF;

    ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(seen));
    seen := '{}';
    FOR message_id, state, attempt, error, visible_at, result IN
        SELECT o.message_id, 'done', o.attempt, NULL, NULL, o.result
        FROM unnest(latest_outcomes_of(of_queue, group_name, ids)) AS o
    LOOP
        seen := seen || message_id;
        RETURN NEXT;
    END LOOP;
    RETURN QUERY SELECT id, 'unknown', NULL::int, NULL, NULL::timestamptz, NULL::json
    FROM (SELECT unnest(ids) EXCEPT SELECT unnest(seen)) AS missing (id);
END $$;

CREATE FUNCTION @extschema@.job_status(
    queue text, message_id uuid, consumer_group text DEFAULT NULL, OUT state text, OUT result json,
    OUT error text, OUT progress json, OUT attempt int, OUT visible_at timestamptz,
    OUT started_at timestamptz, OUT finished_at timestamptz, OUT steps int, OUT last_step text,
    OUT waits_for text, OUT waits_until timestamptz, OUT wait_kind text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_sort = off                       -- The last step must come from the index.
AS $$
DECLARE
    group_name pg_catalog.text := coalesce(consumer_group, '');
    ids pg_catalog.uuid[] := ARRAY[message_id];
    of_queue bigint;
    outcome _qlog_jobs.outcomes_to_read;
    summary _qlog_jobs.summaries_to_read;
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    of_queue := use_queue(queue, 'read');
    steps := 0;

    -- An outcome is the cheaper of the two to find.
    outcome := (outcomes_of(of_queue, group_name, ids))[1];
    IF (outcome.expires_at > clock_timestamp()) IS NOT TRUE THEN
        SELECT f.state, f.attempt, f.error, f.visible_at INTO state, attempt, error, visible_at
        FROM find_jobs(of_queue, queue, group_name, ids) AS f;
        IF state IN ('running', 'retrying', 'paused', 'dead') THEN
            SELECT p.progress INTO progress FROM reports_to_read AS p
            WHERE p.queue = job_status.queue AND p.consumer_group = group_name
                AND p.message_id = job_status.message_id
                AND p.state = replace(job_status.state, 'running', 'leased')
            ORDER BY p.reported_at DESC;
        END IF;
        IF state = 'unknown' THEN
            -- A restore may have given a long job a new id.
            IF present_id(message_id) <> message_id THEN
                SELECT * INTO state, result, error, progress, attempt, visible_at, started_at,
                    finished_at, steps, last_step, waits_for, waits_until, wait_kind
                FROM @extschema@.job_status(queue, present_id(message_id), consumer_group);
            END IF;
            RETURN;
        ELSIF state <> 'done' THEN
            SELECT * INTO summary FROM summaries_to_read AS s
            WHERE s.message_id = job_status.message_id AND s.consumer_group = group_name
                AND s.queue_id = ANY ((SELECT ids_of_job(of_queue, ids[1], group_name))::int[])
            LIMIT 1;
            steps := coalesce(summary.steps, 0);
            last_step := summary.last_step;

            -- A message that has failed once counts as retrying whenever it waits.
            IF state IN ('delayed', 'retrying') AND summary.waits_for IS NOT NULL
                AND coalesce(summary.waits_until, 'infinity') > clock_timestamp() THEN
                SELECT 'delayed', summary.waits_for, summary.waits_until, summary.wait_kind
                INTO state, waits_for, waits_until, wait_kind;
            END IF;
            RETURN;
        END IF;

        -- The job has finished since the first look, or its outcome has expired.
        outcome := (latest_outcomes_of(of_queue, group_name, ids))[1];
        IF (outcome.expires_at > clock_timestamp()) IS NOT TRUE THEN
            state := 'unknown';
            attempt := NULL;
            RETURN;
        END IF;
    END IF;
    state := 'done';
    result := outcome.result;
    attempt := outcome.attempt;
    started_at := outcome.started_at;
    finished_at := outcome.finished_at;
END $$;
COMMENT ON FUNCTION @extschema@.job_status(text, uuid, text) IS
'Tells whether a job is delayed, ready, running, retrying, paused, dead, done or unknown.
For a long job, it also shows the steps and what the job waits for.
It needs the privilege pop.';

-- A procedure that commits can have no SET clause. It runs with the caller's rights and search path,
-- so it names the schema of each type, function and operator.
CREATE PROCEDURE @extschema@.job_wait(
    queue text, message_id uuid, wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL,
    INOUT state text DEFAULT NULL, INOUT result json DEFAULT NULL, INOUT error text DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline pg_catalog.timestamptz :=
        pg_catalog.clock_timestamp() OPERATOR(pg_catalog.+) coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT s.state, s.result, s.error INTO state, result, error
        FROM @extschema@.job_status(queue, message_id, consumer_group) AS s;
        EXIT WHEN state OPERATOR(pg_catalog.=) ANY ('{done, dead, unknown}')
            OR pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>=) deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(
            least(pause, deadline OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()));
        pause := least(pause OPERATOR(pg_catalog.*) 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE @extschema@.job_wait(text, uuid, interval, text, text, json, text) IS
'Waits until a job is done, dead or unknown, or the wait times out, and returns the state
  of the job.
It commits between polls, so it does not work in a transaction block.';
