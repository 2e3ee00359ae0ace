-- qlog_jobs: results, status and flows (doc/howto/outcomes.md).
\echo Use "CREATE EXTENSION qlog_jobs" to load this file. \quit

-- Other roles may create objects in this extension's schema and in qlog's. So the path has neither,
-- except for the statements that name qlog's objects. Those qualify each built-in function, and give
-- each other routine and each operator exactly the declared types, so that nothing can fit better.
SET LOCAL search_path = pg_catalog, pg_temp;

-- In an older qlog, another role could own the names that this script takes for qlog's.
DO $$ BEGIN
    IF (SELECT extversion IN ('1.0', '1.1') FROM pg_extension WHERE extname = 'qlog') THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'qlog_jobs needs qlog 1.2 or later',
            HINT = 'Run ALTER EXTENSION qlog UPDATE first.';
    END IF;
END $$;

-- The update to 1.5 knows by this that the same statement has installed the extension.
SELECT set_config('qlog_jobs.installed_at', statement_timestamp()::text, true);

CREATE SCHEMA _qlog_jobs;
COMMENT ON SCHEMA _qlog_jobs IS 'Internal: the tables and helpers of the extension qlog_jobs.';


---- What is used of qlog. These definitions bind by oid, so qlog may be in any schema, and may move.

SELECT set_config('search_path', format('%s, pg_temp', extnamespace::regnamespace), true)
FROM pg_extension WHERE extname = 'qlog';

CREATE VIEW _qlog_jobs.messages WITH (security_invoker) AS
    SELECT queue, consumer_group, partition, message_id, state, attempt, visible_at, last_error, headers FROM qlog_messages;
CREATE VIEW _qlog_jobs.leases WITH (security_invoker) AS SELECT lease_id, queue, consumer_group, leased_at FROM qlog_leases;
CREATE VIEW _qlog_jobs.groups WITH (security_invoker) AS SELECT queue, consumer_group FROM qlog_stat_consumer_groups;
CREATE VIEW _qlog_jobs.backlogs WITH (security_invoker) AS SELECT queue, depth + delayed + dead AS messages FROM qlog_stat_queues;
CREATE VIEW _qlog_jobs.live_queues WITH (security_invoker) AS SELECT queue, created_at, log_id, owner, acl FROM qlog_queues;
CREATE VIEW _qlog_jobs.moving_queues WITH (security_invoker) AS SELECT queue FROM qlog_dumped_queues WHERE left_behind IS NOT NULL;

CREATE FUNCTION _qlog_jobs.may(queue text, privilege text) RETURNS boolean STABLE RETURN has_queue_privilege(queue, privilege);
CREATE FUNCTION _qlog_jobs.ack(lease bigint, ids uuid[], is_strict boolean) RETURNS bigint RETURN queue_ack(lease, ids, is_strict);
CREATE FUNCTION _qlog_jobs.reject(lease bigint, ids uuid[], reason text) RETURNS bigint RETURN queue_reject(lease, ids, reason);
CREATE FUNCTION _qlog_jobs.remove(queue text, ids uuid[]) RETURNS bigint RETURN (SELECT pg_catalog.count(*) FROM queue_delete(queue, ids));
CREATE FUNCTION _qlog_jobs.push(queue text, payloads json[], partitions text[], dedup_ids text[], headers json[],
                                deliver_at timestamptz, delay interval, ttl interval, on_duplicate text) RETURNS uuid[]
RETURN ARRAY(SELECT queue_push_batch_1_1(queue, payloads::text[]::qlog_json[], partitions, dedup_ids, headers::text[]::qlog_json[],
                                         deliver_at, delay::qlog_interval, ttl::qlog_interval, on_duplicate));

SET LOCAL search_path = pg_catalog, pg_temp;


---- Which queue a row belongs to

-- Rows must follow a renamed queue, and must not pass to a new queue of the same name. So they have an id from this table,
-- which recognizes a queue by its creation time and its log. A queue can have several ids, so that no first use waits for another.
CREATE TABLE _qlog_jobs.known_queues (
    queue_id int PRIMARY KEY,
    name text NOT NULL,
    home text,                  -- where the next two columns are valid; elsewhere, as after a restore, the name decides
    created_at timestamptz,
    log_id bigint,              -- NULL if another queue has the same time and log
    missing_since timestamptz);
CREATE INDEX ON _qlog_jobs.known_queues (name);
CREATE INDEX ON _qlog_jobs.known_queues (log_id);
CREATE SEQUENCE _qlog_jobs.queue_id_seq AS int;
SELECT pg_extension_config_dump('_qlog_jobs.known_queues', '');
SELECT pg_extension_config_dump('_qlog_jobs.queue_id_seq', '');

-- The value changes with a restore, a clone and pg_upgrade, all of which may create the queues anew.
DO $$ BEGIN
    EXECUTE format($f$CREATE FUNCTION _qlog_jobs.home() RETURNS text STABLE
                      RETURN %L || left(current_setting('server_version_num'), 2) || current_database()::text$f$, gen_random_uuid());
END $$;

-- A rename changes the name, and a change of replication the log, so one of the two is enough.
CREATE VIEW _qlog_jobs.queues AS
    SELECT k.queue_id, q.queue, q.owner, q.acl FROM _qlog_jobs.live_queues AS q
    JOIN _qlog_jobs.known_queues AS k ON k.name = q.queue OR k.log_id = q.log_id
    WHERE CASE WHEN k.home = _qlog_jobs.home() THEN k.created_at = q.created_at ELSE k.name = q.queue AND k.missing_since IS NULL END;

CREATE VIEW _qlog_jobs.stamps AS
    SELECT queue, CASE WHEN created_at IS NOT NULL THEN _qlog_jobs.home() END AS home, created_at,
           CASE WHEN count(*) OVER (PARTITION BY created_at, log_id) = 1 THEN log_id END AS log_id
    FROM _qlog_jobs.live_queues;

-- These two judge a listed queue by its own row. A check by name would wait for whoever drops or renames any queue in the list, and then fail.
CREATE FUNCTION _qlog_jobs.allows(owner regrole, acl aclitem[], VARIADIC privileges text[]) RETURNS boolean
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF acl IS NULL THEN
        RETURN pg_has_role(owner, 'USAGE');
    END IF;
    -- The list stores qlog's privileges as those of a table, and PUBLIC as the role 0.
    RETURN EXISTS (SELECT FROM aclexplode(acl)
                   WHERE CASE privilege_type WHEN 'INSERT' THEN 'push' WHEN 'SELECT' THEN 'pop' WHEN 'UPDATE' THEN 'manage' END = ANY (privileges)
                       AND CASE grantee WHEN 0 THEN true ELSE pg_has_role(grantee, 'USAGE') END)
        OR EXISTS (SELECT FROM pg_roles WHERE rolname = current_user AND rolsuper);
END $$;

CREATE FUNCTION _qlog_jobs.allows_reading(owner regrole, acl aclitem[]) RETURNS boolean STABLE
RETURN pg_has_role('pg_read_all_data', 'USAGE') OR _qlog_jobs.allows(owner, acl, 'pop');

CREATE FUNCTION _qlog_jobs.register(queue_name text) RETURNS int[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO known_queues SELECT nextval('queue_id_seq'), s.* FROM stamps AS s
    WHERE s.queue = queue_name AND NOT EXISTS (SELECT FROM queues WHERE queue = queue_name);
    RETURN ARRAY(SELECT queue_id FROM queues WHERE queue = queue_name ORDER BY 1);
END $$;

-- Checks the privilege push, pop or read, and returns the ids of a queue. A writer gets at least one, and uses the first.
CREATE FUNCTION _qlog_jobs.use_queue(queue_name text, privilege text) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    ids int[];
BEGIN
    IF queue_name IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "queue" must not be null';
    ELSIF NOT (may(queue_name, replace(privilege, 'read', 'pop')) OR (privilege = 'read' AND pg_has_role('pg_read_all_data', 'USAGE'))) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for queue "%s"', queue_name),
            HINT = format('The call needs the privilege %s, which queue_grant() gives.', replace(privilege, 'read', 'pop'));
    END IF;
    ids := ARRAY(SELECT queue_id FROM queues WHERE queue = queue_name ORDER BY 1);
    RETURN CASE WHEN ids = '{}' AND privilege <> 'read' THEN register(queue_name) ELSE ids END;
END $$;

-- Notes new names and dropped queues, because a dump can rely on nothing but the names.
CREATE FUNCTION _qlog_jobs.follow_queues() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    WITH present AS (
        SELECT DISTINCT ON (queue_id) queue_id, s.* FROM known_queues AS k JOIN queues USING (queue_id) JOIN stamps AS s USING (queue)
        ORDER BY queue_id, s.log_id = k.log_id DESC NULLS LAST),
    changed AS (
        UPDATE known_queues AS k SET (name, home, created_at, log_id, missing_since) = (p.queue, p.home, p.created_at, p.log_id, NULL)
        FROM present AS p
        WHERE p.queue_id = k.queue_id AND (k.name, k.home, k.log_id, k.missing_since) IS DISTINCT FROM (p.queue, p.home, p.log_id, NULL))
    UPDATE known_queues SET missing_since = now()
    WHERE home = home() AND missing_since IS NULL AND queue_id NOT IN (SELECT queue_id FROM present);
END $$;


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

CREATE VIEW @extschema@.job_outcomes WITH (security_invoker) AS
    SELECT queue, consumer_group, partition, message_id, attempt, started_at, finished_at, expires_at, result, queue_id
    FROM _qlog_jobs.outcomes JOIN _qlog_jobs.queues USING (queue_id) WHERE expires_at > statement_timestamp();
COMMENT ON VIEW @extschema@.job_outcomes IS
'Has a row for each job that a consumer group has finished with an outcome, until it expires.
A role sees the queues on which it has the privilege pop.';

CREATE VIEW @extschema@.job_queues WITH (security_invoker) AS SELECT queue, queue_id FROM _qlog_jobs.queues;
COMMENT ON VIEW @extschema@.job_queues IS 'Lists the ids under which job_outcomes indexes each queue. A queue can have several.';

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

CREATE FUNCTION @extschema@.job_ack_batch(queue text, lease_id bigint, message_ids uuid[], results text[] DEFAULT NULL, attempts int[] DEFAULT NULL,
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
COMMENT ON FUNCTION @extschema@.job_ack_batch(text, bigint, uuid[], text[], int[], text[], float8[], text, interval, boolean) IS
'Acknowledges jobs of one lease and stores their outcomes at COMMIT, and returns their number.
The caller supplies what job_ack looks up, which makes it much faster.';

CREATE FUNCTION @extschema@.job_ack(lease_id bigint, message_id uuid, result text DEFAULT NULL, keep interval DEFAULT NULL,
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
COMMENT ON FUNCTION @extschema@.job_ack(bigint, uuid, text, interval, boolean) IS
'Acknowledges a job and stores its outcome at COMMIT.
Returns 1, or 0 if the lease is gone or the result cannot be stored, which rejects the job.
With strict, both cases raise an error instead.';


---- Progress and status

CREATE TABLE _qlog_jobs.reports (
    message_id uuid, queue_id int, consumer_group text, attempt int NOT NULL, reported_at timestamptz NOT NULL, progress json,
    PRIMARY KEY (message_id, queue_id, consumer_group));

CREATE VIEW _qlog_jobs.reports_to_write WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.reports WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'pop'))
    WITH CHECK OPTION;

CREATE VIEW @extschema@.job_progress WITH (security_barrier) AS
    SELECT q.queue, r.consumer_group, r.message_id, r.attempt, r.reported_at, r.progress
    FROM _qlog_jobs.reports AS r JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE _qlog_jobs.allows_reading(q.owner, q.acl) AND r.attempt = (
        SELECT max(m.attempt) FROM _qlog_jobs.messages AS m
        WHERE m.queue = q.queue AND m.consumer_group = r.consumer_group AND m.message_id = r.message_id AND m.state = 'leased');
COMMENT ON VIEW @extschema@.job_progress IS 'Shows the last report of each running job that has called job_report in this attempt.';

CREATE FUNCTION @extschema@.job_report(queue text, message_id uuid, progress json, consumer_group text DEFAULT NULL) RETURNS boolean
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
COMMENT ON FUNCTION @extschema@.job_report(text, uuid, json, text) IS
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

CREATE FUNCTION @extschema@.job_status(queue text, message_id uuid, consumer_group text DEFAULT NULL, OUT state text, OUT result json, OUT error text,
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
COMMENT ON FUNCTION @extschema@.job_status(text, uuid, text) IS
'Tells whether a job is delayed, ready, running, retrying, dead, done or unknown.
It needs the privilege pop.';

-- A procedure that commits can have no SET clause. It runs with the caller's rights, and names the schema of what it calls.
CREATE PROCEDURE @extschema@.job_wait(queue text, message_id uuid, wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL,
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
COMMENT ON PROCEDURE @extschema@.job_wait(text, uuid, interval, text, text, json, text) IS
'Waits until a job is done, dead or unknown, or the time is over, and returns its state.
It commits between its looks, so it does not work in a transaction block.';


---- Flows

-- A flow belongs to the queue of its follow-up. Adding members locks its row FOR SHARE, and ending it FOR UPDATE.
CREATE TABLE _qlog_jobs.flows (
    flow_id uuid PRIMARY KEY, queue_id int NOT NULL, payload json NOT NULL, partition text,
    on_failure text NOT NULL CHECK (on_failure IN ('hold', 'continue')),
    keep interval NOT NULL CHECK (keep BETWEEN '1 s' AND '40000 days'),
    state text NOT NULL DEFAULT 'open' CHECK (state IN ('open', 'finished', 'cancelled')),
    opened_at timestamptz NOT NULL DEFAULT now(), ended_at timestamptz, expires_at timestamptz, follow_up_id uuid,
    error text);                -- why the flow could not be finished
CREATE INDEX ON _qlog_jobs.flows (opened_at);
CREATE INDEX ON _qlog_jobs.flows (expires_at);

-- A member has its own copy of the result, which lasts as long as the flow. A failure is stored only when the flow finishes.
CREATE TABLE _qlog_jobs.members (
    flow_id uuid, message_id uuid, queue_id int, consumer_group text,
    dedup_key text,             -- the partition and the dedup id
    state text NOT NULL DEFAULT 'pending', result json, error text,
    PRIMARY KEY (message_id, flow_id, queue_id, consumer_group));
CREATE INDEX ON _qlog_jobs.members (flow_id, state);
CREATE INDEX ON _qlog_jobs.members (dedup_key, flow_id) WHERE dedup_key IS NOT NULL;
SELECT pg_extension_config_dump('_qlog_jobs.flows', '');
SELECT pg_extension_config_dump('_qlog_jobs.members', '');

-- Roles reach these two tables through a view for each purpose. Policies would make pg_dump fail for pg_read_all_data.
CREATE VIEW _qlog_jobs.flows_to_read WITH (security_barrier) AS
    SELECT flow_id, queue_id, state, on_failure, opened_at, ended_at, follow_up_id, error FROM _qlog_jobs.flows
    WHERE pg_has_role('pg_read_all_data', 'USAGE') OR queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push', 'pop', 'manage'))
    ORDER BY opened_at DESC;
CREATE VIEW _qlog_jobs.flows_to_open AS
    SELECT flow_id, queue_id, payload, partition, on_failure, keep FROM _qlog_jobs.flows
    WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push')) WITH CHECK OPTION;
CREATE VIEW _qlog_jobs.flows_to_change WITH (security_barrier) AS
    SELECT flow_id, state, on_failure, keep, ended_at, expires_at FROM _qlog_jobs.flows
    WHERE state = 'open' AND queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'pop', 'manage'));

CREATE VIEW _qlog_jobs.members_to_read WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.members
    WHERE pg_has_role('pg_read_all_data', 'USAGE') OR queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'pop'));
CREATE VIEW _qlog_jobs.members_to_count WITH (security_barrier) AS
    SELECT flow_id, m.state, k.name AS queue, k.missing_since IS NOT NULL AS is_dropped
    FROM _qlog_jobs.flows_to_read JOIN _qlog_jobs.members AS m USING (flow_id) LEFT JOIN _qlog_jobs.known_queues AS k ON k.queue_id = m.queue_id;
CREATE VIEW _qlog_jobs.members_to_add AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key FROM _qlog_jobs.members AS m
    WHERE queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push'))
        AND (SELECT f.queue_id FROM _qlog_jobs.flows AS f WHERE f.flow_id = m.flow_id AND f.state = 'open')
            IN (SELECT queue_id FROM _qlog_jobs.queues WHERE _qlog_jobs.allows(owner, acl, 'push', 'pop', 'manage'))
    WITH CHECK OPTION;
-- IS TRUE keeps an ack away from the index by state.
CREATE VIEW _qlog_jobs.members_to_ack WITH (security_barrier) AS
    SELECT message_id, queue_id, consumer_group, state, result FROM _qlog_jobs.members
    WHERE (state = 'pending') IS TRUE AND queue_id IN (SELECT queue_id FROM _qlog_jobs.queue_to_ack);

CREATE FUNCTION @extschema@.flow_open(queue text, payload json DEFAULT '{}', on_failure text DEFAULT NULL, partition text DEFAULT NULL,
                          keep interval DEFAULT NULL) RETURNS uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    id uuid := gen_random_uuid();
    queue_ids int[];
BEGIN
    IF on_failure NOT IN ('hold', 'continue') THEN
        RAISE invalid_parameter_value USING MESSAGE = format('invalid value for "on_failure": "%s"', on_failure), HINT = 'Give "hold" or "continue".';
    END IF;
    -- A trial push refuses now what would be refused at the end, and creates the queue as any push does.
    BEGIN
        PERFORM push(queue, ARRAY[payload], ARRAY[partition], NULL, ARRAY[json_build_object('qlog_after_flow', id)], NULL, NULL, NULL, NULL);
        RAISE no_data_found;
    EXCEPTION WHEN no_data_found THEN
        queue_ids := use_queue(queue, 'push');
    END;
    INSERT INTO flows_to_open VALUES (id, queue_ids[1], payload, partition, coalesce(on_failure, 'hold'), checked_keep(keep));
    RETURN id;
END $$;
COMMENT ON FUNCTION @extschema@.flow_open(text, json, text, text, interval) IS
'Opens a flow and returns its id. Push its members in the same transaction.
The queue, payload and partition are those of the follow-up.';

CREATE FUNCTION _qlog_jobs.flow_of(flow uuid) RETURNS _qlog_jobs.flows_to_read LANGUAGE plpgsql AS $$
DECLARE
    visible flows_to_read;
BEGIN
    SELECT * INTO visible FROM flows_to_read WHERE flow_id = flow;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('flow %s does not exist', coalesce(flow::text, 'NULL')),
            HINT = 'It may have expired, or you have no privilege on the queue of its follow-up.';
    END IF;
    RETURN visible;
END $$;

-- Keeps a flow from ending before this transaction does.
CREATE FUNCTION _qlog_jobs.keep_open(flow uuid) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- A flow that was committed without members is over, even if job_upkeep has not seen it yet.
    PERFORM FROM flows WHERE flow_id = flow AND state = 'open' AND (opened_at = now() OR EXISTS (SELECT FROM members WHERE flow_id = flow)) FOR SHARE;
    IF NOT FOUND THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = format('flow %s has ended', flow),
            HINT = 'Push members in the transaction that opens the flow, or in that of another member.';
    END IF;
END $$;

-- The header is added to the text, because jsonb would change numbers and refuse some strings. Of equal keys, the last counts.
CREATE FUNCTION _qlog_jobs.member_headers(headers json, flow uuid) RETURNS json STABLE
RETURN format('%s"qlog_flow": "%s"}', CASE WHEN strpos(headers::text, '"') > 0 THEN left(rtrim(headers::text, E' \t\r\n'), -1) || ', ' ELSE '{' END, flow)::json;

CREATE FUNCTION @extschema@.flow_push_batch(flow_id uuid, queue text, payloads text[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
                                ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL, consumer_group text DEFAULT NULL) RETURNS SETOF uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $$
DECLARE
    group_names text[] := ARRAY(SELECT g.consumer_group FROM groups AS g WHERE g.queue = flow_push_batch.queue);
    marked json[] := array_fill(member_headers(NULL, flow_id), ARRAY[coalesce(cardinality(payloads), 0)]);
    queue_ids int[];
    ids uuid[];
BEGIN
    PERFORM flow_of(flow_id), keep_open(flow_id);
    IF EXISTS (SELECT FROM unnest(headers) AS h WHERE json_typeof(h::json) <> 'object') THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the headers of a member must be a JSON object';
    ELSIF headers IS NOT NULL THEN
        marked := ARRAY(SELECT member_headers(h::json, flow_id) FROM unnest(headers) AS h);
    END IF;
    -- A new queue lists no group yet.
    group_names := coalesce(nullif(group_names, '{}'), '{""}');
    IF consumer_group <> ALL (group_names) THEN
        RAISE undefined_object USING MESSAGE = format('consumer group "%s" of queue "%s" does not exist', consumer_group, queue),
            HINT = 'Commit queue_subscribe() first.';
    END IF;
    -- A job from elsewhere does not know this flow, and cannot add members to it. So it stands in for a member only on request.
    ids := push(queue, payloads::json[], partitions, dedup_ids, marked, deliver_at, delay, ttl, coalesce(on_duplicate, 'error'));
    queue_ids := use_queue(queue, 'push');

    -- A duplicate has the id of the earlier job, which may be a member already.
    INSERT INTO members_to_add
    SELECT flow_id, j.id, queue_ids[1], g, coalesce(j.partition, '') || E'\n' || j.dedup_id
    FROM unnest(ids, partitions, dedup_ids) AS j (id, partition, dedup_id), unnest(group_names) AS g WHERE g = coalesce(consumer_group, g)
    ON CONFLICT DO NOTHING;
    RETURN QUERY SELECT unnest(ids);
END $$;
COMMENT ON FUNCTION @extschema@.flow_push_batch(uuid, text, text[], text[], text[], text[], timestamptz, interval, interval, text, text) IS
'Pushes messages as queue_push_batch does, and makes them members of a flow.
The flow waits for the given consumer group, or for all that the queue has now.';

CREATE FUNCTION @extschema@.flow_push(flow_id uuid, queue text, payload json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                          headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
                          ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL, consumer_group text DEFAULT NULL) RETURNS uuid
RETURN (SELECT @extschema@.flow_push_batch(flow_id, queue, ARRAY[payload::text], ARRAY[partition], ARRAY[dedup_id], ARRAY[headers::text],
                               deliver_at, delay, ttl, on_duplicate, consumer_group));
COMMENT ON FUNCTION @extschema@.flow_push(uuid, text, json, text, text, json, timestamptz, interval, interval, text, text) IS 'Pushes one member of a flow, as flow_push_batch does, and returns its id.';

-- Tells what has become of up to `most` members that are not stored as ended. Being STABLE, it chooses them in the caller's snapshot.
CREATE FUNCTION _qlog_jobs.pending_members(flow uuid, most int DEFAULT NULL)
RETURNS TABLE (queue_id int, queue text, consumer_group text, message_id uuid, state text, result json, error text)
LANGUAGE plpgsql STABLE ROWS 10
SET search_path = _qlog_jobs, pg_temp SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    ids uuid[];
    absence text;
BEGIN
    FOR queue_id, consumer_group, ids IN
        SELECT m.queue_id, m.consumer_group, array_agg(m.message_id)
        FROM (SELECT * FROM members_to_read AS m WHERE m.flow_id = flow AND m.state = 'pending' LIMIT most) AS m GROUP BY 1, 2
    LOOP
        queue := name_of(queue_id);
        absence := NULL;
        FOR message_id, state, result, error IN SELECT f.message_id, f.state, f.result, f.error FROM find(queue, consumer_group, ids) AS f LOOP
            IF state = 'unknown' THEN
                absence := coalesce(absence, explain_absence(flow, queue_id, queue));
                state := CASE WHEN absence = 'lost' AND has_twin(flow, message_id, queue_id, consumer_group) THEN 'duplicate' ELSE absence END;
                error := CASE state WHEN 'lost' THEN 'it was deleted, has expired, or was acknowledged without an outcome'
                                    WHEN 'stranded' THEN 'its queue was dropped, or was restored and awaits qlog_finish_move()' END;
            END IF;
            RETURN NEXT;
        END LOOP;
    END LOOP;
END $$;

-- The queue is checked after the search, so that a rename during the search loses no member.
CREATE FUNCTION _qlog_jobs.explain_absence(flow uuid, id int, queue_name text) RETURNS text
RETURN CASE WHEN EXISTS (SELECT FROM _qlog_jobs.flows_to_read WHERE flow_id = flow AND state = 'cancelled') THEN 'cancelled'
            WHEN EXISTS (SELECT FROM _qlog_jobs.moving_queues WHERE queue = queue_name)
                OR NOT EXISTS (SELECT FROM _qlog_jobs.queues WHERE queue_id = id AND queue = queue_name) THEN 'stranded'
            ELSE 'lost' END;

-- Does another member stand in for this one? A later one has replaced it, or an earlier one has won a race for the dedup id.
CREATE FUNCTION _qlog_jobs.has_twin(flow uuid, id uuid, of_queue int, group_name text) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    key text := (SELECT min(dedup_key) FROM members_to_read WHERE message_id = id);
BEGIN
    RETURN key IS NOT NULL AND EXISTS (SELECT FROM members_to_read WHERE dedup_key = key AND flow_id = flow AND queue_id = of_queue
                                       AND consumer_group = group_name AND (message_id > id OR state = 'done'));
END $$;

CREATE FUNCTION @extschema@.flow_members(flow_id uuid)
RETURNS TABLE (queue text, consumer_group text, message_id uuid, state text, result json, error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp SET jit = off AS $$
BEGIN
    PERFORM flow_of(flow_id);
    RETURN QUERY
    SELECT q.queue, m.consumer_group, m.message_id, m.state, m.result, m.error FROM members_to_read AS m
    LEFT JOIN (SELECT q.queue_id, min(q.queue) AS queue FROM queues AS q GROUP BY 1) AS q USING (queue_id)
    WHERE m.flow_id = flow_members.flow_id AND m.state <> 'pending'
    UNION ALL
    SELECT p.queue, p.consumer_group, p.message_id, p.state, p.result, p.error FROM pending_members(flow_id) AS p
    ORDER BY 3, 2;
END $$;
COMMENT ON FUNCTION @extschema@.flow_members(uuid) IS
'Lists the members of a flow with their states and results, in the order of their ids.
A role sees those in queues on which it has the privilege pop.';

CREATE FUNCTION _qlog_jobs.holds(state text, on_failure text) RETURNS boolean IMMUTABLE
RETURN state NOT IN ('done', 'duplicate') AND (on_failure = 'hold' OR state NOT IN ('dead', 'lost'));

-- Says in words what an open flow waits for. A member that needs help comes before one that only needs time.
CREATE FUNCTION _qlog_jobs.holder(flow uuid, on_failure text) RETURNS text LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce(
        (SELECT concat('member ', message_id, ' of queue "' || queue || '"', ', group "' || nullif(consumer_group, '') || '",', ' is ', state, ': ' || error)
         FROM pending_members(flow) WHERE holds(state, on_failure)
         ORDER BY array_position('{stranded, lost, dead, retrying, running}', state), message_id LIMIT 1),
        (SELECT format('a member of queue "%s", which %s', m.queue, CASE WHEN m.is_dropped THEN 'was dropped' ELSE 'you may not read' END)
         FROM members_to_count AS m WHERE m.flow_id = flow AND m.state = 'pending'
             AND (m.is_dropped OR m.queue NOT IN (SELECT queue FROM queues WHERE allows_reading(owner, acl))) LIMIT 1),
        'the next call of job_upkeep()');
END $$;

-- Being STABLE, this hides the volatile qlog_queues() from the planner, which would otherwise compute job_flows whole.
CREATE FUNCTION _qlog_jobs.name_of(id int) RETURNS text STABLE RETURN (SELECT min(queue) FROM _qlog_jobs.queues WHERE queue_id = id);

-- Beside one large flow, the planner would read all members for each small one.
CREATE FUNCTION _qlog_jobs.count_members(flow uuid, states text[]) RETURNS bigint STABLE SET enable_seqscan = off SET jit = off
RETURN (SELECT count(*) FROM _qlog_jobs.members_to_count WHERE flow_id = flow AND state = ANY (states));

-- The costly columns are computed only if they are selected.
CREATE VIEW @extschema@.job_flows AS
    SELECT f.flow_id, _qlog_jobs.name_of(f.queue_id) AS queue, f.state, f.on_failure,
        _qlog_jobs.count_members(f.flow_id, '{pending, done, dead, lost}') AS members,
        _qlog_jobs.count_members(f.flow_id, '{done}') AS done,
        CASE f.state WHEN 'open' THEN (SELECT count(*) FROM _qlog_jobs.pending_members(f.flow_id) AS p WHERE p.state IN ('dead', 'lost'))
            ELSE _qlog_jobs.count_members(f.flow_id, '{dead, lost}') END AS failed,
        CASE f.state WHEN 'open' THEN coalesce(f.error, _qlog_jobs.holder(f.flow_id, f.on_failure)) END AS held_by,
        f.opened_at, f.ended_at, f.follow_up_id
    FROM _qlog_jobs.flows_to_read AS f;
COMMENT ON VIEW @extschema@.job_flows IS
'Shows the counts of each flow, and what holds it.
A role sees a flow if it has a privilege on the queue of the follow-up.';

-- Locks a flow for a change. Returns false if it has ended.
CREATE FUNCTION _qlog_jobs.lock_flow(flow uuid) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM flows_to_change WHERE flow_id = flow FOR UPDATE;
    IF NOT FOUND AND (flow_of(flow)).state = 'open' THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'The call needs the privilege pop or manage on the queue of the follow-up.';
    END IF;
    RETURN FOUND;
END $$;

CREATE FUNCTION @extschema@.flow_continue(flow_id uuid) RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    PERFORM lock_flow(flow_id);
    UPDATE flows_to_change AS f SET on_failure = 'continue' WHERE f.flow_id = flow_continue.flow_id;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION @extschema@.flow_continue(uuid) IS 'Lets a flow finish although members have failed. Returns false if it has ended.';

CREATE FUNCTION @extschema@.flow_cancel(flow_id uuid) RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot cancel a flow at this isolation level',
            DETAIL = 'The snapshot may lack some members.', HINT = 'Use READ COMMITTED.';
    ELSIF NOT lock_flow(flow_id) THEN
        RETURN false;
    END IF;
    IF (SELECT count(*) FROM members_to_count AS m WHERE m.flow_id = flow_cancel.flow_id AND m.state = 'pending' AND NOT m.is_dropped)
        > (SELECT count(*) FROM members_to_read AS m WHERE m.flow_id = flow_cancel.flow_id AND m.state = 'pending') THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for members of flow %s', flow_id),
            HINT = 'The call needs the privilege pop on the queues of all unfinished members.';
    END IF;
    -- A job that only stands in for a duplicate belongs to whoever pushed it.
    PERFORM remove(q.queue, array_agg(m.message_id)) FROM members_to_read AS m JOIN queues AS q USING (queue_id)
    WHERE m.flow_id = flow_cancel.flow_id AND m.state = 'pending' AND (m.dedup_key IS NULL OR (
        SELECT strpos(j.headers::text, m.flow_id::text) > 0 FROM messages AS j WHERE j.queue = q.queue AND j.message_id = m.message_id LIMIT 1))
    GROUP BY q.queue;
    UPDATE flows_to_change AS f SET state = 'cancelled', ended_at = now(), expires_at = now() + keep WHERE f.flow_id = flow_cancel.flow_id;
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.flow_cancel(uuid) IS
'Ends a flow without its follow-up, and deletes its unfinished members, at COMMIT.
Returns false if it has ended.';


---- Upkeep: what cannot be done in the transaction of a job

-- Mostly the first members tell, which spares a look at all of them.
CREATE FUNCTION _qlog_jobs.is_held(flow uuid, on_failure text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    most int := 1;
    seen int;
    held boolean;
BEGIN
    LOOP
        SELECT count(*), bool_or(holds(state, on_failure)) IS TRUE INTO seen, held FROM pending_members(flow, most);
        EXIT WHEN held OR seen < most;
        most := most * 16;
    END LOOP;
    RETURN held;
END $$;

-- Pushes the follow-up and returns true, unless something holds the flow.
CREATE FUNCTION _qlog_jobs.finish_flow(id uuid, policy text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    flow flows;
    member record;
    queue_name text;
BEGIN
    -- A flow that is held is not locked.
    IF is_held(id, policy) THEN
        UPDATE flows SET error = NULL WHERE flow_id = id AND error IS NOT NULL;
        RETURN false;
    END IF;
    SELECT * INTO flow FROM flows WHERE flow_id = id AND state = 'open' FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN false;
    END IF;

    -- Only this look counts, because now nobody can add a member.
    FOR member IN SELECT * FROM pending_members(id) LOOP
        IF holds(member.state, flow.on_failure) THEN
            RAISE lock_not_available;
        END IF;
        UPDATE members SET state = member.state, result = member.result, error = member.error
        WHERE message_id = member.message_id
            AND (flow_id = id AND queue_id = member.queue_id AND consumer_group = member.consumer_group AND state = 'pending') IS TRUE;
    END LOOP;
    queue_name := name_of(flow.queue_id);
    IF queue_name IS NULL THEN
        RAISE undefined_object USING MESSAGE = 'the queue of the follow-up was dropped';
    END IF;
    UPDATE flows SET state = 'finished', error = NULL, ended_at = clock_timestamp(), expires_at = clock_timestamp() + keep,
        follow_up_id = (push(queue_name, ARRAY[payload], ARRAY[partition], NULL, ARRAY[json_build_object('qlog_after_flow', id)], NULL, NULL, NULL, NULL))[1]
    WHERE flow_id = id;
    RETURN true;
EXCEPTION
    WHEN lock_not_available THEN
        RETURN false; -- Somebody is at work on the flow. A later call finishes it.
    WHEN OTHERS THEN
        -- A paused or full queue must not hold up other flows.
        UPDATE flows SET error = SQLERRM WHERE flow_id = id AND error IS DISTINCT FROM SQLERRM;
        RETURN false;
END $$;

-- Flows whose members are all done are found at once. Other ends show only in qlog_messages, so a sample of the rest is looked at.
-- Returns whether more flows may be due.
CREATE FUNCTION _qlog_jobs.finish_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    finished int := 0;
    flow record;
BEGIN
    FOR flow IN
        WITH open AS (
            SELECT flow_id, on_failure,
                   error IS NULL AND (SELECT true FROM members AS m WHERE m.flow_id = f.flow_id AND m.state = 'pending' LIMIT 1) IS NULL AS is_due
            FROM flows AS f WHERE expires_at IS NULL)
        (SELECT * FROM open WHERE is_due LIMIT 1000)
        UNION ALL (SELECT * FROM open WHERE NOT is_due AND on_failure = 'continue' ORDER BY random() LIMIT 30)
        UNION ALL (SELECT * FROM open WHERE NOT is_due AND on_failure = 'hold' ORDER BY random() LIMIT 10)
    LOOP
        finished := finished + finish_flow(flow.flow_id, flow.on_failure)::int;
    END LOOP;
    RETURN finished >= 1000;
END $$;

-- Returns whether more flows may have expired.
CREATE FUNCTION _qlog_jobs.expire_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    removed int := 0;
    flow record;
    queue_name text;
BEGIN
    -- A flow goes with the queue of its follow-up.
    UPDATE flows AS f SET state = 'cancelled', ended_at = now(), expires_at = now() FROM known_queues AS k
    WHERE f.expires_at IS NULL AND k.queue_id = f.queue_id AND k.missing_since < now() - f.keep;

    FOR flow IN SELECT flow_id, queue_id, follow_up_id FROM flows WHERE expires_at <= now() ORDER BY expires_at LIMIT 1000 LOOP
        queue_name := name_of(flow.queue_id);
        -- The follow-up must find the results however late it runs.
        IF EXISTS (SELECT FROM messages WHERE queue = queue_name AND message_id = flow.follow_up_id)
            OR EXISTS (SELECT FROM moving_queues WHERE queue = queue_name) THEN
            UPDATE flows SET expires_at = now() + keep WHERE flow_id = flow.flow_id;
        ELSE
            DELETE FROM members WHERE flow_id = flow.flow_id;
            DELETE FROM flows WHERE flow_id = flow.flow_id;
            removed := removed + 1;
        END IF;
    END LOOP;
    RETURN removed > 500;
END $$;

CREATE FUNCTION _qlog_jobs.expire_reports() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM reports WHERE reported_at < now() - interval '10 s' AND message_id NOT IN (
        SELECT message_id FROM messages WHERE state = 'leased' AND queue = ANY (ARRAY(SELECT DISTINCT queue FROM queues JOIN reports USING (queue_id))));
END $$;

CREATE FUNCTION _qlog_jobs.expire_outcomes() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    expired smallint[] := ARRAY(SELECT slot FROM claims GROUP BY slot HAVING max(until) < now());
    n smallint;
BEGIN
    -- An ack misses a member that its snapshot does not see. Then the outcome is the only proof that the member is done.
    FOREACH n IN ARRAY expired LOOP
        EXECUTE format($q$
            UPDATE members AS m SET state = 'done', result = o.result FROM outcomes_%s AS o, known_queues AS a, known_queues AS b
            WHERE m.flow_id = ANY (ARRAY(SELECT flow_id FROM flows WHERE expires_at IS NULL)) AND m.state = 'pending'
                AND o.message_id = m.message_id AND o.consumer_group = m.consumer_group
                AND a.queue_id = m.queue_id AND b.queue_id = o.queue_id AND a.name = b.name AND a.created_at = b.created_at$q$, n);
    END LOOP;
    FOREACH n IN ARRAY expired LOOP
        EXECUTE format('LOCK TABLE outcomes_%s', n);
        -- Whoever wrote to the slot has ended by now, so all claims for its rows show.
        CONTINUE WHEN EXISTS (SELECT FROM claims WHERE slot = n AND until >= now());
        EXECUTE format('TRUNCATE outcomes_%s', n);
        DELETE FROM claims WHERE slot = n AND until < now();
    END LOOP;
END $$;

-- A step that meets a lock, such as a dump's, is left to a later call. The brief wait lets it through between short readers.
-- Returns whether the step has more to do.
CREATE FUNCTION _qlog_jobs.upkeep_step(step int) RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER
SET search_path = _qlog_jobs, pg_temp SET lock_timeout = '20 ms' SET qlog.auto_create = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'read committed' AND pg_try_advisory_xact_lock('flows'::regclass::oid::int, step) THEN
        CASE step
            WHEN 1 THEN PERFORM follow_queues(), expire_reports();
            WHEN 2 THEN PERFORM expire_outcomes();
            WHEN 3 THEN RETURN finish_flows();
            WHEN 4 THEN RETURN expire_flows();
        END CASE;
    END IF;
    RETURN false;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;

CREATE PROCEDURE @extschema@.job_upkeep() LANGUAGE plpgsql AS $$
DECLARE
    step int := 1;
BEGIN
    WHILE step <= 4 LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SET LOCAL qlog.require_ack = off;
        IF NOT _qlog_jobs.upkeep_step(step) THEN
            step := step + 1;
        END IF;
    END LOOP;
    COMMIT;
END $$;
COMMENT ON PROCEDURE @extschema@.job_upkeep() IS
'Pushes the follow-ups that are due, and frees the space of what has expired.
The runners call it. Other workers call it about once a second, outside a transaction block.';


---- Privileges. Everything here checks the role's privileges on the queues.

GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA _qlog_jobs TO PUBLIC;
GRANT SELECT ON @extschema@.job_outcomes, @extschema@.job_queues, @extschema@.job_progress, @extschema@.job_flows, _qlog_jobs.messages, _qlog_jobs.leases, _qlog_jobs.groups,
    _qlog_jobs.backlogs, _qlog_jobs.moving_queues, _qlog_jobs.queues, _qlog_jobs.queue_to_ack, _qlog_jobs.claims, _qlog_jobs.flows_to_read,
    _qlog_jobs.members_to_read, _qlog_jobs.members_to_count TO PUBLIC;
GRANT SELECT, INSERT ON _qlog_jobs.outcomes TO PUBLIC;
GRANT SELECT, INSERT, UPDATE ON _qlog_jobs.reports_to_write TO PUBLIC;
GRANT INSERT ON _qlog_jobs.flows_to_open, _qlog_jobs.members_to_add TO PUBLIC;
GRANT SELECT, UPDATE (state, on_failure, ended_at, expires_at) ON _qlog_jobs.flows_to_change TO PUBLIC;
GRANT SELECT, UPDATE (state, result) ON _qlog_jobs.members_to_ack TO PUBLIC;
