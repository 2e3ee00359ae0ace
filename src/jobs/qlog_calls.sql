

---- What is used of qlog. These bind by oid, so qlog may be in any schema, and may move.
--
-- The search path has qlog's schema here, so each call is qualified or has the declared types.

SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

CREATE VIEW _qlog_jobs.messages WITH (security_invoker) AS
    SELECT queue, consumer_group, partition, message_id, place, state, attempt, visible_at,
        last_error, headers, dedup_id, "position"
    FROM qlog_messages;
CREATE VIEW _qlog_jobs.leases WITH (security_invoker) AS
    SELECT lease_id, queue, consumer_group, leased_at FROM qlog_leases;
CREATE VIEW _qlog_jobs.backlogs WITH (security_invoker) AS
    SELECT queue, depth + delayed + dead AS messages FROM qlog_stat_queues;
CREATE VIEW _qlog_jobs.moving_queues WITH (security_invoker) AS
    SELECT queue FROM qlog_dumped_queues WHERE left_behind IS NOT NULL;

-- Has the current role this privilege on the queue?
CREATE FUNCTION _qlog_jobs.may(queue text, privilege text) RETURNS boolean STABLE
RETURN has_queue_privilege(queue, privilege);

-- Has this role the privilege pop on the queue?
CREATE FUNCTION _qlog_jobs.role_may_pop(role text, queue text) RETURNS boolean STABLE
RETURN has_queue_privilege(role, queue, 'pop'::text);

-- Acknowledges messages of a lease at COMMIT.
CREATE FUNCTION _qlog_jobs.ack(lease bigint, ids uuid[], is_strict boolean) RETURNS bigint
RETURN queue_ack(lease, ids, is_strict);

-- Makes messages of a lease dead letters at COMMIT.
CREATE FUNCTION _qlog_jobs.reject(lease bigint, ids uuid[], reason text) RETURNS bigint
RETURN queue_reject(lease, ids, reason);

-- Gives a message back at once, which costs no attempt.
CREATE FUNCTION _qlog_jobs.release(lease bigint, id uuid, delay interval) RETURNS bigint
RETURN queue_release(lease, ARRAY[id], delay::qlog_interval);

-- Brings a dead letter back, for its own group alone.
CREATE FUNCTION _qlog_jobs.redrive(queue text, group_name text, id uuid) RETURNS bigint
RETURN queue_redrive_1_1(queue, group_name, NULL::int, ARRAY[id], NULL::text, true);

-- Makes a waiting message due. One that no group has received yet can only be changed for all,
-- and to one time, so the subquery reads the clock once.
CREATE FUNCTION _qlog_jobs.wake(queue_name text, group_name text, id uuid) RETURNS void
BEGIN ATOMIC
    UPDATE qlog_messages SET visible_at = (SELECT pg_catalog.clock_timestamp())
    WHERE queue = queue_name AND message_id = id AND state IN ('delayed', 'retrying')
        AND (consumer_group = group_name OR "position" IS NULL)
        AND visible_at > pg_catalog.clock_timestamp();
END;

-- Does the queue have this message for the group, in any state?
CREATE FUNCTION _qlog_jobs.has_message(queue_name text, id uuid, group_name text) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN EXISTS (SELECT FROM messages WHERE queue = queue_name AND message_id = id
                       AND coalesce(consumer_group, group_name) = group_name);
END $$;

-- A digest of all that a dump keeps of a message, which is not its id.
-- src/pg/jobs/fingerprint.c computes the same digest for one message.
CREATE VIEW _qlog_jobs.fingerprints WITH (security_invoker) AS
    SELECT queue, consumer_group, message_id, visible_at,
        pg_catalog.sha256(pg_catalog.convert_to(
            row(payload, pg_catalog.encode(pg_catalog.sha256(payload_bytes), 'hex'), partition,
                headers, dedup_id)::text,
            pg_catalog.getdatabaseencoding())) AS fingerprint
    FROM qlog_messages;

-- Deletes messages at COMMIT.
CREATE FUNCTION _qlog_jobs.remove(queue text, ids uuid[]) RETURNS bigint
RETURN (SELECT pg_catalog.count(*) FROM queue_delete(queue, ids));

-- Reads the whole queue, and leaves dead letters, whose rows would need the privilege manage.
-- IS TRUE makes the list a hash table, where a join would search for each id.
CREATE FUNCTION _qlog_jobs.remove_by_scan(queue_name text, ids uuid[]) RETURNS void
BEGIN ATOMIC
    DELETE FROM qlog_messages
    WHERE queue = queue_name AND state <> 'dead'
        AND (message_id IN (SELECT pg_catalog.unnest(ids))) IS TRUE;
END;

-- Returns what ties a message to a flow.
CREATE FUNCTION _qlog_jobs.peek(queue text, id uuid)
RETURNS TABLE (partition text, dedup_id text, headers json) ROWS 1
BEGIN ATOMIC
    SELECT m.partition, m.dedup_id, m.headers FROM queue_peek_message(queue, id) AS m;
END;

-- Pushes messages, and returns their ids.
CREATE FUNCTION _qlog_jobs.push(
    queue text, payloads json[], partitions text[], headers json[], dedup_ids text[] DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL, ttl interval DEFAULT NULL,
    on_duplicate text DEFAULT NULL) RETURNS uuid[]
RETURN ARRAY(SELECT queue_push_batch_1_1(
    queue, payloads::text[]::qlog_json[], partitions, dedup_ids, headers::text[]::qlog_json[],
    deliver_at, delay::qlog_interval, ttl::qlog_interval, on_duplicate));

SET LOCAL search_path = pg_catalog, pg_temp;
