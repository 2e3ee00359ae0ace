
---- Outcomes

-- Rows are never changed. Those that expire at about the same time share a slot, which is truncated after that time.
CREATE TABLE _qlog_jobs.outcomes (
    message_id uuid NOT NULL, started_at timestamptz, finished_at timestamptz NOT NULL, expires_at timestamptz NOT NULL,
    queue_id int NOT NULL, attempt int, slot smallint NOT NULL, consumer_group text NOT NULL, partition text, result json)
PARTITION BY LIST (slot);
CREATE INDEX ON _qlog_jobs.outcomes (message_id);
CREATE INDEX ON _qlog_jobs.outcomes (finished_at);
CREATE INDEX ON _qlog_jobs.outcomes (queue_id, finished_at);

CREATE VIEW _qlog_jobs.slots AS SELECT generate_series(1, 12) AS slot;
DO $$
DECLARE
    n int;
BEGIN
    FOR n IN SELECT slot FROM _qlog_jobs.slots LOOP
        EXECUTE format('CREATE TABLE _qlog_jobs.outcomes_%s PARTITION OF _qlog_jobs.outcomes FOR VALUES IN (%1$s)
                        WITH (autovacuum_vacuum_insert_threshold = -1)', n);
        PERFORM pg_extension_config_dump(format('_qlog_jobs.outcomes_%s', n)::regclass, '');
    END LOOP;
END $$;

-- job_ack_batch names its queue in a setting, which spares it a check of the privileges on all other queues.
CREATE VIEW _qlog_jobs.queue_to_ack AS
    SELECT queue_id FROM _qlog_jobs.queues WHERE CASE queue WHEN (SELECT current_setting('qlog_jobs.queue', true)) THEN _qlog_jobs.may(queue, 'pop') END;

-- Unlike a view with a security barrier, policies let joins and ORDER BY use the indexes.
ALTER TABLE _qlog_jobs.outcomes ENABLE ROW LEVEL SECURITY;
CREATE POLICY reading ON _qlog_jobs.outcomes FOR SELECT
    USING (queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows_reading(owner, acl)));
CREATE POLICY writing ON _qlog_jobs.outcomes FOR INSERT WITH CHECK (queue_id IN (SELECT queue_id FROM _qlog_jobs.queue_to_ack));

CREATE VIEW job_outcomes WITH (security_invoker) AS
    SELECT queue, consumer_group, partition, message_id, attempt, started_at, finished_at, expires_at, result, queue_id
    FROM _qlog_jobs.outcomes JOIN _qlog_jobs.queues USING (queue_id) WHERE expires_at > statement_timestamp();
COMMENT ON VIEW job_outcomes IS
'Has a row for each job that a consumer group has finished with an outcome, until it expires.
A role sees the queues on which it has the privilege pop.';

CREATE VIEW job_queues WITH (security_invoker) AS SELECT queue, queue_id FROM _qlog_jobs.queues;
COMMENT ON VIEW job_queues IS 'Lists the ids under which job_outcomes indexes each queue. A queue can have several.';

-- A slot is kept until its last claim ends. Claims are not unique, so that no ack waits for another.
CREATE TABLE _qlog_jobs.claims (slot smallint NOT NULL, until timestamptz NOT NULL);
ALTER TABLE _qlog_jobs.claims REPLICA IDENTITY FULL;
SELECT pg_extension_config_dump('_qlog_jobs.claims', '');

CREATE FUNCTION _qlog_jobs.claim_slot(wanted timestamptz) RETURNS smallint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    free int[] := ARRAY(SELECT slot FROM slots EXCEPT SELECT slot FROM claims ORDER BY 1);
    later int := (SELECT slot FROM claims GROUP BY slot HAVING max(until) >= wanted ORDER BY max(until) LIMIT 1);
    chosen int;
BEGIN
    -- The last free slot is left to rows that outlive all others, since these would have to prolong a slot.
    chosen := coalesce(CASE WHEN cardinality(free) < 2 THEN later END, free[1], (SELECT slot FROM claims ORDER BY until DESC LIMIT 1));
    INSERT INTO claims VALUES (chosen, wanted);
    RETURN chosen;
END $$;

-- Returns the time in seconds, so that a day has 24 hours in every time zone.
CREATE FUNCTION _qlog_jobs.checked_keep(keep interval) RETURNS interval LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF keep NOT BETWEEN '1 s' AND '36500 days' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('cannot keep outcomes for %s', keep), HINT = 'Give 1 second to 36,500 days.';
    END IF;
    RETURN make_interval(secs => date_part('epoch', coalesce(keep, '1 day')));
END $$;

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

-- Acknowledges and records all of the jobs, or raises an error.
CREATE FUNCTION _qlog_jobs.record(queue_ids int[], group_name text, lease bigint, ids uuid[], results json[], attempts int[],
                                  partitions text[], elapsed float8[], keep interval) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    acked bigint := ack(lease, ids, true);
    finished timestamptz := clock_timestamp();
    -- The span is between half of keep and all of it, so one value of keep fills three slots, and similar values share them.
    span interval := make_interval(secs => 2 ^ floor(ln(date_part('epoch', keep)) / ln(2::float8)));
    wanted timestamptz := date_bin(span, finished + keep, 'epoch') + span;
    chosen smallint;
BEGIN
    IF acked <> cardinality(ids) THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'a job is acknowledged twice', HINT = 'Name each message once.';
    END IF;
    SELECT slot INTO chosen FROM claims WHERE until = wanted;
    chosen := coalesce(chosen, claim_slot(wanted));
    INSERT INTO outcomes
    SELECT j.id, finished - make_interval(secs => j.seconds), finished, finished + keep, queue_ids[1], j.attempt, chosen, group_name,
           j.partition, j.result
    FROM unnest(ids, results, attempts, partitions, elapsed) AS j (id, result, attempt, partition, seconds);

    -- Each member has a row of its own, so the commits of a flow do not take turns.
    UPDATE members_to_ack SET state = 'done', result = results[array_position(ids, message_id)]
    WHERE message_id = ANY (ids) AND queue_id = ANY (queue_ids) AND consumer_group = group_name;
    RETURN acked;
END $$;

CREATE FUNCTION job_ack_batch(queue text, lease_id bigint, message_ids uuid[], results text[] DEFAULT NULL, attempts int[] DEFAULT NULL,
                              partitions text[] DEFAULT NULL, elapsed float8[] DEFAULT NULL, consumer_group text DEFAULT NULL,
                              keep interval DEFAULT NULL, strict boolean DEFAULT false) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    queue_ids int[] := use_queue(queue, 'pop');
    acked bigint := 0;
    fault text;
BEGIN
    IF lease_id IS NULL OR message_ids IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'arguments "lease_id" and "message_ids" must not be null';
    ELSIF cardinality(message_ids) <> ANY (ARRAY[cardinality(results), cardinality(attempts), cardinality(partitions), cardinality(elapsed)])
        OR format('[1:%s]', cardinality(message_ids)) <> ANY (ARRAY[array_dims(message_ids), array_dims(results)]) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the arrays must have one element for each message';
    END IF;
    queue := set_config('qlog_jobs.queue', queue, true);
    keep := checked_keep(keep);
    consumer_group := coalesce(consumer_group, '');

    -- Small results need no look at each of them, and a strict call needs no savepoint.
    IF octet_length(array_to_string(results, '')) > 1048576 THEN
        fault := (SELECT min(fault_of(r)) FROM unnest(results) AS r);
    END IF;
    IF "strict" AND fault IS NOT NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the result ' || fault, HINT = 'Roll back, and call queue_reject().';
    ELSIF "strict" THEN
        RETURN record(queue_ids, consumer_group, lease_id, message_ids, results::json[], attempts, partitions, elapsed, keep);
    ELSIF fault IS NULL THEN
        BEGIN
            RETURN record(queue_ids, consumer_group, lease_id, message_ids, results::json[], attempts, partitions, elapsed, keep);
        EXCEPTION WHEN SQLSTATE 'QL001' OR invalid_text_representation OR statement_too_complex THEN
            NULL; -- The loop finds out which jobs are concerned.
        END;
    END IF;
    FOR i IN 1 .. cardinality(message_ids) LOOP
        BEGIN
            fault := fault_of(results[i]);
            IF fault IS NULL THEN
                acked := acked + record(queue_ids, consumer_group, lease_id, message_ids[i:i], results[i:i]::json[], attempts[i:i],
                                        partitions[i:i], elapsed[i:i], keep);
            ELSIF reject(lease_id, message_ids[i:i], 'the result ' || fault) > 0 THEN
                RAISE WARNING 'a job of queue "%" is rejected, because its result cannot be stored', queue;
            END IF;
        EXCEPTION WHEN SQLSTATE 'QL001' THEN
            NULL; -- As in queue_ack, a message that has left the lease is not counted.
        END;
    END LOOP;
    RETURN acked;
END $$;
COMMENT ON FUNCTION job_ack_batch IS
'Acknowledges jobs of one lease and stores their outcomes at COMMIT, and returns their number.
The caller supplies what job_ack looks up, which makes it much faster.';

CREATE FUNCTION job_ack(lease_id bigint, message_id uuid, result text DEFAULT NULL, keep interval DEFAULT NULL,
                        strict boolean DEFAULT false) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    lease leases;
    message record;
BEGIN
    SELECT * INTO lease FROM leases AS l WHERE l.lease_id = job_ack.lease_id;
    IF NOT FOUND THEN
        RETURN ack(lease_id, ARRAY[message_id], "strict"); -- The ack is late, repeated or not allowed.
    END IF;
    SELECT m.attempt, m.partition INTO message FROM messages AS m
    WHERE m.queue = lease.queue AND m.consumer_group = lease.consumer_group AND m.message_id = job_ack.message_id;
    RETURN @extschema@.job_ack_batch(lease.queue, lease_id, ARRAY[message_id], ARRAY[result], ARRAY[message.attempt], ARRAY[message.partition],
                                     ARRAY[date_part('epoch', clock_timestamp() - lease.leased_at)], lease.consumer_group, keep, "strict");
END $$;
COMMENT ON FUNCTION job_ack IS
'Acknowledges a job and stores its outcome at COMMIT.
Returns 1, or 0 if the lease is gone or the result cannot be stored, which rejects the job.
With strict, both cases raise an error instead.';

