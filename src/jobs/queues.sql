-- qlog_jobs: results, status and flows (doc/howto/outcomes.md). The script is joined from the files of src/jobs.
\echo Use "CREATE EXTENSION qlog_jobs" to load this file. \quit

CREATE SCHEMA _qlog_jobs;
COMMENT ON SCHEMA _qlog_jobs IS 'Internal: the tables and helpers of the extension qlog_jobs.';


---- What is used of qlog. These definitions bind by oid, so qlog may be in any schema, and may move.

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
CREATE FUNCTION _qlog_jobs.remove(queue text, ids uuid[]) RETURNS bigint RETURN (SELECT count(*) FROM queue_delete(queue, ids));
CREATE FUNCTION _qlog_jobs.push(queue text, payloads json[], partitions text[], dedup_ids text[], headers json[],
                                deliver_at timestamptz, delay interval, ttl interval, on_duplicate text) RETURNS uuid[]
RETURN ARRAY(SELECT queue_push_batch_1_1(queue, payloads::text[]::qlog_json[], partitions, dedup_ids, headers::text[]::qlog_json[],
                                         deliver_at, delay::qlog_interval, ttl::qlog_interval, on_duplicate));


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

