

---- Reading outcomes

ALTER TABLE _qlog_jobs.outcomes_to_list ENABLE ROW LEVEL SECURITY;
CREATE POLICY reading ON _qlog_jobs.outcomes_to_list FOR SELECT
    USING (queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE may_read));

-- Shows nothing of a row but its address, and its result if the role may read that.
CREATE VIEW _qlog_jobs.results AS
    SELECT ctid AS address,
        CASE WHEN queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE may_read)
             THEN result END AS result
    FROM _qlog_jobs.outcomes;

CREATE OR REPLACE VIEW job_outcomes WITH (security_invoker) AS
    SELECT q.queue, o.consumer_group, o.partition, o.message_id, o.attempt, o.started_at,
        o.finished_at, o.expires_at,
        (SELECT r.result FROM _qlog_jobs.results AS r WHERE r.address = o.ctid) AS result,
        o.queue_id
    FROM _qlog_jobs.outcomes_to_list AS o JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE q.may_read AND o.expires_at > statement_timestamp();
COMMENT ON VIEW job_outcomes IS
'Has a row for each job that a consumer group has finished with an outcome, until it expires.
A role sees the queues on which it has the privilege pop.';

-- For a lookup by id. OFFSET 0 makes it check only the queues of the rows that it finds.
CREATE VIEW _qlog_jobs.outcomes_to_read WITH (security_barrier) AS
    SELECT o.*, q.qlog_id
    FROM _qlog_jobs.outcomes AS o,
        LATERAL (SELECT qlog_id FROM _qlog_jobs.queues
                 WHERE queue_id = o.queue_id AND may_read OFFSET 0) AS q;

-- Returns the newest outcome of each id, even if it has expired.
CREATE FUNCTION _qlog_jobs.outcomes_of(of_queue bigint, group_name text, ids uuid[])
RETURNS _qlog_jobs.outcomes_to_read[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT ON (message_id) o FROM outcomes_to_read AS o
                 WHERE message_id = ANY (ids) AND qlog_id = of_queue AND consumer_group = group_name
                 ORDER BY message_id, finished_at DESC);
END $$;

-- The same with a new snapshot, at any isolation level. Messages have no old versions, so an older
-- snapshot would find a job that has just finished in neither place.
CREATE FUNCTION _qlog_jobs.latest_outcomes_of(of_queue bigint, group_name text, ids uuid[])
RETURNS _qlog_jobs.outcomes_to_read[]
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_latest_outcomes';


---- Acks

CREATE FUNCTION _qlog_jobs.refuse_keep(keep interval) RETURNS interval LANGUAGE plpgsql AS $$
BEGIN
    RAISE invalid_parameter_value USING MESSAGE = format('cannot keep outcomes for %s', keep),
        HINT = 'Give 1 second to 36,500 days.';
END $$;

-- Returns the time in seconds, so that a day has 24 hours in every time zone.
CREATE FUNCTION _qlog_jobs.checked_keep(keep interval) RETURNS interval
RETURN CASE WHEN keep < '1 s' OR keep > '36500 days' THEN _qlog_jobs.refuse_keep(keep)
            ELSE make_interval(secs => date_part('epoch', coalesce(keep, '1 day'))) END;

-- Returns why a text cannot be stored, or NULL.
CREATE FUNCTION _qlog_jobs.fault_of(value text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    parsed json;
    detail text;
BEGIN
    IF octet_length(value) > 1048576 THEN
        RETURN format('has %s bytes, and the limit is 1048576', octet_length(value));
    END IF;
    parsed := value::json;
    RETURN NULL;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
    RETURN 'is not JSON: ' || coalesce(nullif(detail, ''), SQLERRM);
END $$;

-- Stores the outcomes of jobs that the transaction has just acknowledged, or raises an error.
-- That ack has proved the privilege pop, and its lease gives the queue and the group.
CREATE FUNCTION _qlog_jobs.store_outcomes(
    lease_id bigint, acked bigint, ids uuid[], results json[], attempts int[], partitions text[],
    elapsed float8[], keep interval) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_bitmapscan = off                 -- A plain index scan starts faster, and needs no sort.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    finished timestamptz := clock_timestamp();
    own_id int;
    has_members boolean;
BEGIN
    -- The ack may count more messages than ids: a redrive can put a job into a lease twice.
    IF lease.qlog_id IS NULL OR acked < cardinality(ids) THEN
        -- A strict ack counts none if a job's transaction has answered the messages itself.
        IF ids = '{}' OR acked = 0 THEN
            RETURN 0;
        END IF;
        PERFORM refuse_outcomes(lease.consumer_group IS NULL, lease.qlog_id IS NULL);
    END IF;

    -- One query serves the usual job. A queue without an id, or with a copied one, needs more.
    SELECT CASE WHEN NOT k.is_copy THEN k.queue_id END,
        EXISTS (SELECT FROM members WHERE message_id = ANY (ids))
    INTO own_id, has_members
    FROM known_queues AS k WHERE k.qlog_id = lease.qlog_id AND k.created_at = lease.created_at
    ORDER BY k.is_copy DESC;
    IF own_id IS NULL THEN
        own_id := register(lease.qlog_id);
        has_members := true;
        PERFORM relink_acked(lease.qlog_id, lease.consumer_group, ids);
    END IF;

    -- Both copies of such a job may be named, and get one outcome.
    INSERT INTO outcomes (message_id, started_at, finished_at, expires_at, queue_id, attempt,
                          consumer_group, partition, result)
    SELECT DISTINCT ON (1)
        unnest(ids), finished - make_interval(secs => unnest(elapsed)), finished,
        finished + keep, own_id, unnest(attempts), lease.consumer_group, unnest(partitions),
        unnest(results);

    -- Each member has a row of its own, so the commits of a flow do not take turns.
    IF has_members THEN
        WITH done AS (
            UPDATE members
            SET state = 'done', result = results[array_position(ids, message_id)]
            WHERE message_id = ANY (ids) AND consumer_group = lease.consumer_group
                AND (state = 'pending') IS TRUE     -- IS TRUE rules out the index by state.
                AND (queue_id = own_id OR queue_id = ANY (ids_of(lease.qlog_id)))
            RETURNING flow_id)
        INSERT INTO notes (kind, subject) SELECT 'flow', flow_id FROM done ON CONFLICT DO NOTHING;
    END IF;

    -- A pop can return a message that is newer than the snapshot of its transaction.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        INSERT INTO notes (kind, subject) SELECT 'ack', unnest(ids) ON CONFLICT DO NOTHING;
    END IF;
    RETURN acked;
END $$;

CREATE FUNCTION _qlog_jobs.refuse_outcomes(is_repeated boolean, is_lease_gone boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF is_repeated THEN
        RAISE SQLSTATE 'QL002' USING MESSAGE = 'these jobs were acknowledged before',
            HINT = 'Roll back. Their outcomes have committed with the first ack.';
    ELSIF is_lease_gone THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'the lease has ended during the ack';
    END IF;
    RAISE SQLSTATE 'QL001' USING MESSAGE = 'a job is acknowledged twice',
        HINT = 'Name each message once.';
END $$;

-- Acknowledges jobs one by one. It rejects those with a bad result, and skips those that are gone.
CREATE FUNCTION _qlog_jobs.ack_each(
    queue text, lease bigint, ids uuid[], results text[], attempts int[], partitions text[],
    elapsed float8[], keep interval) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    acked bigint := 0;
    fault text;
BEGIN
    FOR i IN 1 .. cardinality(ids) LOOP
        BEGIN
            fault := fault_of(results[i]);
            IF fault IS NULL THEN
                acked := acked + store_outcomes(lease, ack(lease, ids[i:i], true), ids[i:i],
                    results[i:i]::json[], attempts[i:i], partitions[i:i], elapsed[i:i], keep);
            ELSIF reject(lease, ids[i:i], 'the result ' || fault) > 0 THEN
                RAISE WARNING 'a job of queue "%" is rejected, because its result cannot be stored',
                    queue;
            END IF;
        EXCEPTION WHEN SQLSTATE 'QL001' THEN
            NULL; -- As in queue_ack, a message that has left the lease is not counted.
        END;
    END LOOP;
    RETURN acked;
END $$;

CREATE OR REPLACE FUNCTION job_ack_batch(
    queue text, lease_id bigint, message_ids uuid[], results text[] DEFAULT NULL,
    attempts int[] DEFAULT NULL, partitions text[] DEFAULT NULL, elapsed float8[] DEFAULT NULL,
    consumer_group text DEFAULT NULL, keep interval DEFAULT NULL, strict boolean DEFAULT false)
RETURNS bigint LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    jobs int := cardinality(message_ids);
    fault text;
BEGIN
    IF queue IS NULL OR lease_id IS NULL OR message_ids IS NULL THEN
        RAISE null_value_not_allowed
            USING MESSAGE = 'arguments "queue", "lease_id" and "message_ids" must not be null';
    -- The first two arrays are read by subscript, so they must be flat and begin at 1.
    ELSIF format('[1:%s]', jobs) <> ANY (ARRAY[array_dims(message_ids), array_dims(results)])
        OR jobs <> ANY (ARRAY[cardinality(results), cardinality(attempts), cardinality(partitions),
                              cardinality(elapsed)]) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the arrays must have one element for each message';
    END IF;
    keep := checked_keep(keep);

    -- Small results need no look at each of them, and a strict call needs no savepoint.
    IF octet_length(array_to_string(results, '')) > 1048576 THEN
        fault := (SELECT min(fault_of(r)) FROM unnest(results) AS r);
    END IF;
    IF "strict" AND fault IS NULL THEN
        RETURN store_outcomes(lease_id, ack(lease_id, message_ids, true), message_ids,
                              results::json[], attempts, partitions, elapsed, keep);
    ELSIF "strict" THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the result ' || fault,
            HINT = 'Roll back, and call queue_reject().';
    ELSIF fault IS NULL THEN
        BEGIN
            RETURN store_outcomes(lease_id, ack(lease_id, message_ids, true), message_ids,
                                  results::json[], attempts, partitions, elapsed, keep);
        EXCEPTION WHEN SQLSTATE 'QL001' OR invalid_text_representation OR statement_too_complex THEN
            NULL; -- ack_each finds out which jobs are concerned.
        END;
    END IF;
    RETURN ack_each(queue, lease_id, message_ids, results, attempts, partitions, elapsed, keep);
END $$;
COMMENT ON FUNCTION job_ack_batch IS
'Acknowledges jobs of one lease and stores their outcomes at COMMIT, and returns their number.
They count for the queue and the group of the lease.
The caller supplies what job_ack looks up, which makes it much faster.';

CREATE OR REPLACE FUNCTION job_ack(
    lease_id bigint, message_id uuid, result text DEFAULT NULL, keep interval DEFAULT NULL,
    strict boolean DEFAULT false) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    lease leases;
    message record;
BEGIN
    SELECT * INTO lease FROM leases AS l WHERE l.lease_id = job_ack.lease_id;
    IF NOT FOUND AND current_setting('qlog.job_transaction') <> 'off' THEN
        -- The job may have taken a role that does not see its lease, and can still acknowledge.
        RETURN @extschema@.job_ack_batch(''::text, lease_id, ARRAY[message_id], ARRAY[result],
                                         NULL::int[], NULL::text[], NULL::float8[], NULL::text,
                                         keep, "strict");
    ELSIF NOT FOUND THEN
        -- The ack is late, repeated or not allowed.
        RETURN ack(lease_id, ARRAY[message_id], "strict");
    END IF;
    SELECT m.attempt, m.partition INTO message FROM messages AS m
    WHERE m.queue = lease.queue AND m.consumer_group = lease.consumer_group
        AND m.message_id = job_ack.message_id;
    RETURN @extschema@.job_ack_batch(
        lease.queue, lease_id, ARRAY[message_id], ARRAY[result], ARRAY[message.attempt],
        ARRAY[message.partition], ARRAY[date_part('epoch', clock_timestamp() - lease.leased_at)],
        lease.consumer_group, keep, "strict");
END $$;
COMMENT ON FUNCTION job_ack IS
'Acknowledges a job and stores its outcome at COMMIT.
Returns 1, or 0 if the lease is gone or the result cannot be stored, which rejects the job.
With strict, both cases raise an error instead.';
