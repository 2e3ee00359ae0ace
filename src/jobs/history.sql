

---- Reading the records of long jobs

-- Nothing is written when a sleep ends, or when a step's next try falls due.
CREATE FUNCTION _qlog_jobs.state_now(kind text, state text, deadline timestamptz) RETURNS text
RETURN CASE WHEN kind IN ('sleep', 'failure') AND deadline <= clock_timestamp() THEN 'done'
            ELSE state END;

-- The name that job_wait_for_any gives its wait is an array, which job_named_wait refuses.
CREATE FUNCTION _qlog_jobs.is_named_wait(kind text, name text) RETURNS boolean
RETURN kind = 'any' AND name NOT LIKE '{%';

-- The records as workers and readers see them. The result is text, so that it is kept unchanged.
CREATE VIEW _qlog_jobs.records AS
    SELECT message_id, consumer_group, queue_id, number,
        replace(kind, 'failure', 'step') COLLATE "default" AS kind, name COLLATE "default",
        CASE kind WHEN 'failure' THEN replace(state, 'waiting', 'retrying')
                  ELSE _qlog_jobs.state_now(kind, state, deadline) END AS state,
        CASE WHEN winner IS NULL THEN result
             ELSE (SELECT e.result FROM _qlog_jobs.steps AS e
                   WHERE (e.message_id, e.consumer_group, e.name, e.state)
                       = (s.message_id, s.consumer_group, s.winner, 'done')
                       AND e.kind IN ('event', 'late event')
                   ORDER BY e.kind LIMIT 1) END::text AS result,
        deadline, coalesce(first_failed_at, recorded_at) AS recorded_at,
        CASE WHEN state <> 'waiting' THEN coalesce(ended_at, recorded_at)
             WHEN kind = 'sleep' AND deadline <= clock_timestamp() THEN deadline END AS ended_at,
        CASE WHEN kind IN ('step', 'failure') THEN coalesce(tries, 1) END AS tries,
        error_class, error, failed_at, events, winner, traceparent
    FROM _qlog_jobs.steps AS s WHERE kind NOT IN ('removal', 'permit') AND state <> 'expected';

-- Whoever may read a job's queue may read its records, and those that its outcome has kept.
--
-- A comparison of texts passes a security barrier, and EXPLAIN ANALYZE tells how many hidden rows it
-- has matched. So the texts come from a subquery that has checked the privilege.
CREATE VIEW _qlog_jobs.steps_to_read WITH (security_barrier) AS
    SELECT s.message_id, s.consumer_group, s.queue_id, s.number, s.kind, t.name, s.state, t.result,
        s.deadline, s.recorded_at, s.ended_at, s.tries, t.error_class, t.error, s.failed_at,
        t.events, t.winner, t.traceparent
    FROM _qlog_jobs.records AS s, LATERAL (
        SELECT s.name, s.result, s.error_class, s.error, s.events, s.winner, s.traceparent
        FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id AND q.may_read OFFSET 0) AS t;
CREATE VIEW _qlog_jobs.kept_steps WITH (security_barrier) AS
    SELECT message_id, consumer_group, finished_at, expires_at, kept_steps, queue_id
    FROM _qlog_jobs.outcomes AS o
    WHERE (SELECT q.may_read FROM _qlog_jobs.queues AS q WHERE q.queue_id = o.queue_id);

-- Has each row of steps with the last step of its job, and with what that job has last begun to
-- wait for. In the row of a removal, this is what it waited for then. The joins leave out what
-- belongs to another queue's job of the same id.
CREATE VIEW _qlog_jobs.summaries_to_read WITH (security_barrier) AS
    SELECT r.message_id, r.consumer_group, r.queue_id, r.kind,
        -- As in steps_to_read, no comparison may see a hidden text.
        CASE WHEN (SELECT pg_has_role('pg_read_all_data', 'USAGE')) OR EXISTS (
            SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id AND q.may_read)
        THEN r.name END AS name,
        r.number, r.state, r.recorded_at,
        coalesce(step.number, 0) AS steps, step.name COLLATE "default" AS last_step,
        step.recorded_at AS last_step_at, wait.name COLLATE "default" AS waits_for, wait.events,
        replace(wait.kind, 'failure', 'retry') COLLATE "default" AS wait_kind,
        wait.deadline AS waits_until, wait.tries, wait.error_class, wait.error,
        EXISTS (SELECT FROM _qlog_jobs.steps WHERE message_id = r.message_id
                    AND consumer_group = r.consumer_group AND kind = 'removal') AS is_removed
    FROM _qlog_jobs.steps AS r
    LEFT JOIN LATERAL (
        SELECT * FROM (
            SELECT * FROM _qlog_jobs.steps
            WHERE message_id = r.message_id AND consumer_group = r.consumer_group AND kind = 'step'
                AND number > 0
            ORDER BY number DESC LIMIT 1) AS last
        WHERE queue_id = r.queue_id OR queue_id = ANY (_qlog_jobs.ids_like(r.queue_id))
        OFFSET 0) AS step ON true
    LEFT JOIN LATERAL (
        SELECT * FROM (
            SELECT * FROM _qlog_jobs.steps
            WHERE message_id = r.message_id AND consumer_group = r.consumer_group
                AND kind < 'step' AND state = 'waiting' -- The other kinds are one range of the index.
                AND (kind IN ('event', 'any') OR deadline > CASE r.kind
                     WHEN 'removal' THEN r.recorded_at ELSE (SELECT clock_timestamp()) END)
            ORDER BY recorded_at DESC LIMIT 1) AS last
        WHERE queue_id = r.queue_id OR queue_id = ANY (_qlog_jobs.ids_like(r.queue_id))
        OFFSET 0) AS wait ON true
    -- An EXISTS below OR lets the planner check each row's queue if the rows are few, and all
    -- queues at once if they are many.
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id AND q.may_read)
    ORDER BY r.message_id, r.consumer_group;

-- Returns the records of a job in their order: those of now, or else those of its last outcome.
CREATE FUNCTION _qlog_jobs.history(queue text, id uuid, group_name text)
RETURNS SETOF _qlog_jobs.steps_to_read LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    of_queue bigint;
    ids int[];
    has_leftovers boolean;
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    of_queue := use_queue(queue, 'read');
    id := present_id(id);
    ids := ids_of_job(of_queue, id, group_name);
    IF EXISTS (SELECT FROM summaries_to_read WHERE message_id = id AND consumer_group = group_name
                   AND kind = 'removal' AND queue_id = ANY (ids))
        AND NOT has_message(queue, id, group_name) THEN
        RETURN;
    END IF;

    -- An event that was sent while its job ended stays until upkeep deletes it. It must not hide
    -- the kept records. The search for the message comes last, because it costs most.
    has_leftovers := EXISTS (SELECT FROM kept_steps WHERE message_id = id
                                 AND consumer_group = group_name AND kept_steps IS NOT NULL)
        AND EXISTS (SELECT FROM steps_to_read WHERE message_id = id AND consumer_group = group_name)
        AND NOT has_message(queue, id, group_name);
    RETURN QUERY SELECT * FROM steps_to_read
    WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (ids)
        AND NOT has_leftovers
    ORDER BY recorded_at, number;
    IF NOT FOUND THEN
        RETURN QUERY SELECT * FROM json_populate_recordset(NULL::steps_to_read, (
            SELECT kept_steps FROM kept_steps
            WHERE message_id = id AND consumer_group = group_name AND expires_at > clock_timestamp()
                AND (queue_id = ANY (ids)) IS TRUE         -- rules out the index by queue
            ORDER BY finished_at DESC LIMIT 1));
    END IF;
END $$;

CREATE FUNCTION @extschema@.job_history(
    queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz, ended_at timestamptz, tries int, error_class text,
               error text, failed_at timestamptz, events text[], winner text)
BEGIN ATOMIC
    SELECT r.kind, r.name, r.state, r.result::json, r.deadline, r.recorded_at, r.ended_at, r.tries,
        r.error_class, r.error, r.failed_at, r.events, r.winner
    FROM _qlog_jobs.history(queue, message_id, coalesce(consumer_group, '')) AS r
    WHERE r.kind <> 'late event'; -- Its wait shows it.
END;
COMMENT ON FUNCTION @extschema@.job_history(text, uuid, text) IS
'Lists the steps, sleeps and waits of a job, oldest first, with their times, tries and
  last errors.
A finished job still has these records if its worker has called job_keep_steps.
The caller needs the privilege pop.';

CREATE FUNCTION @extschema@.job_steps(queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz)
BEGIN ATOMIC
    SELECT r.kind, r.name, r.state, r.result::json, r.deadline,
        CASE r.kind WHEN 'step' THEN r.ended_at ELSE r.recorded_at END
    FROM _qlog_jobs.history(queue, message_id, coalesce(consumer_group, '')) AS r
    WHERE r.kind IN ('sleep', 'event') OR (r.kind = 'step' AND r.state = 'done');
END;
COMMENT ON FUNCTION @extschema@.job_steps(text, uuid, text) IS
'Lists the sleeps and events of a job, and its steps that are done, oldest first.
job_history shows more.
The caller needs the privilege pop.';

CREATE FUNCTION @extschema@.job_long_jobs(
    queue text DEFAULT NULL, last_step text DEFAULT NULL, waits_for text DEFAULT NULL,
    after_id uuid DEFAULT NULL, after_group text DEFAULT NULL, max_rows int DEFAULT 100,
    kind text DEFAULT NULL)
RETURNS TABLE (queue_name text, consumer_group text, message_id uuid, steps int,
               last_step_name text, last_step_at timestamptz, wait_kind text, wait_names text[],
               waits_until timestamptz, tries int, error_class text, error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_sort = off                       -- A page must come from the index.
AS $$
#variable_conflict use_variable
DECLARE
    wanted pg_catalog.text := coalesce(waits_for, nullif(last_step, ''));
    ids int[];
    names pg_catalog.text[];
BEGIN
    IF kind NOT IN ('event', 'any', 'sleep', 'retry', 'none') THEN
        RAISE invalid_parameter_value USING MESSAGE = format('invalid value for "kind": "%s"', left(kind, 200)),
            HINT = 'Give "event", "any", "sleep", "retry" or "none".';
    END IF;
    PERFORM use_queue(queue, 'read') WHERE queue IS NOT NULL;
    SELECT array_agg(q.queue_id), array_agg(q.queue) INTO ids, names FROM queues AS q
    WHERE q.may_read AND q.queue = coalesce(queue, q.queue);
    RETURN QUERY
    SELECT DISTINCT ON (s.message_id, s.consumer_group) names[array_position(ids, s.queue_id)],
        s.consumer_group, s.message_id, s.steps, s.last_step, s.last_step_at, s.wait_kind,
        coalesce(s.events, nullif(ARRAY[s.waits_for], '{NULL}')), s.waits_until, s.tries,
        s.error_class, s.error
    FROM summaries_to_read AS s
    -- Each row costs two searches, so as few records as possible stand for a job: those of the name
    -- or of the kind, or else its first step. A sleep stays `waiting`, so only the first is taken.
    WHERE CASE WHEN wanted IS NOT NULL THEN s.name = wanted
               WHEN kind = 'sleep' THEN s.kind = 'sleep' AND s.number = 1
               WHEN kind <> 'none' THEN s.kind = replace(kind, 'retry', 'failure')
                   AND s.state = 'waiting'
               ELSE s.number = 1 AND (s.kind = 'step' OR s.steps = 0) END
        AND s.queue_id = ANY (ids) AND NOT s.is_removed
        AND (after_id IS NULL OR (s.message_id, s.consumer_group) > (after_id, after_group))
        AND (last_step IS NULL OR s.last_step = last_step OR (last_step = '' AND s.steps = 0))
        AND (kind IS NULL OR coalesce(s.wait_kind, 'none') = kind)
        AND (waits_for IS NULL OR waits_for = ANY (coalesce(s.events, ARRAY[s.waits_for])))
    ORDER BY s.message_id, s.consumer_group LIMIT max_rows;
END $$;
COMMENT ON FUNCTION @extschema@.job_long_jobs(text, text, text, uuid, text, int, text) IS
'Lists a page of the jobs that have stored steps, sleeps, waits or events.
Each row shows the last step of a job and what the job waits for.
A role sees the queues on which it has the privilege pop.';

CREATE VIEW @extschema@.job_removals WITH (security_barrier) AS
    SELECT coalesce(q.queue, q.last_name) AS queue, r.consumer_group::text COLLATE "default",
        r.message_id, r.recorded_at AS noticed_at, r.steps, r.last_step, r.last_step_at,
        r.waits_for AS waited_for
    FROM _qlog_jobs.summaries_to_read AS r JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE r.kind = 'removal' AND r.recorded_at > now() - interval '24 hours'
        -- A restored job is not listed, even before upkeep has come by.
        AND NOT _qlog_jobs.has_message(q.queue, r.message_id, r.consumer_group);
COMMENT ON VIEW @extschema@.job_removals IS
'Lists each long job that was removed before it finished, with its last step.
A job appears once job_upkeep has noticed the removal, and stays listed for a day.
A role sees the queues on which it has the privilege pop.';
