-- This file belongs to qlog, not to the pgmq project.
--
-- From the interface of pgmq 1.12 to that of 1.13.1.
\echo Use "ALTER EXTENSION pgmq UPDATE" to load this file. \quit

SET LOCAL search_path = pg_catalog, pg_temp;

-- A publication of all tables refuses updates and deletes in a table without a replica identity.
ALTER TABLE pgmq.meta REPLICA IDENTITY USING INDEX meta_queue_name_key;
ALTER TABLE pgmq.notify_insert_throttle REPLICA IDENTITY USING INDEX notify_insert_throttle_queue_name_key;
ALTER TABLE pgmq.topic_bindings REPLICA IDENTITY USING INDEX topic_bindings_unique_pattern_queue;

-- Messages

-- Taking a message locks it, so whoever comes second waits and finds it gone.
CREATE OR REPLACE FUNCTION pgmq.archive(queue_name text, msg_ids bigint[]) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY EXECUTE pg_catalog.format(
        'INSERT INTO %s (msg_id, read_ct, enqueued_at, last_read_at, vt, message, headers) SELECT * FROM pgmq._take($1, $2) RETURNING msg_id',
        pgmq._table(queue_name, 'a')) USING queue_name, msg_ids;
END $$;
DROP FUNCTION pgmq._count_left(text, bigint[]);

-- It needs SELECT only on the columns vt and enqueued_at, as does _last_id().
CREATE FUNCTION pgmq._figures(queue_name text, OUT length bigint, OUT visible bigint, OUT oldest timestamptz, OUT newest timestamptz)
AS 'MODULE_PATHNAME', 'pgmq_figures' LANGUAGE C;

-- No queue has a default partition, so the new column is always NULL. A send may be later than now(), but no age is negative.
ALTER TYPE pgmq.metrics_result ADD ATTRIBUTE default_partition_length bigint;
CREATE OR REPLACE FUNCTION pgmq.metrics(queue_name text) RETURNS pgmq.metrics_result
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    result pgmq.metrics_result;
BEGIN
    SELECT queue_name, length,
           CASE WHEN length > 0 THEN greatest(date_part('epoch', now() - newest), 0)::integer END,
           CASE WHEN length > 0 THEN greatest(date_part('epoch', now() - oldest), 0)::integer END,
           pgmq._last_id(queue_name), now(), visible, NULL
    INTO result FROM pgmq._figures(queue_name);
    RETURN result;
END $$;

CREATE OR REPLACE FUNCTION pgmq.metrics_all() RETURNS SETOF pgmq.metrics_result
BEGIN ATOMIC
    SELECT figures.* FROM pgmq.meta, pgmq.metrics(meta.queue_name::text) AS figures;
END;

-- Queues

-- The view q_NAME_msg_id_seq stands in for the sequence that dashboards read. The result is NULL if the queue has none.
CREATE FUNCTION pgmq._counter(name text) RETURNS regclass
RETURN (SELECT oid FROM pg_class WHERE relnamespace = 'pgmq'::regnamespace AND relkind = 'v'
        AND relname = ('q_' || name || '_msg_id_seq')::pg_catalog.name AND octet_length(name) <= 50);

-- Creates that view, unless its name is too long or taken. _last_id() checks the reader's privileges on the queue's table.
CREATE FUNCTION pgmq._provide_counter(name text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    counter text := format('pgmq.%I', 'q_' || name || '_msg_id_seq');
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = pgmq._table(name, 'q')::regclass);
BEGIN
    IF octet_length(name) <= 50 AND to_regclass(counter) IS NULL AND pg_has_role(owner, 'USAGE') THEN
        EXECUTE format('CREATE VIEW %s AS SELECT greatest(id, 1) AS last_value, 0::bigint AS log_cnt, id > 0 AS is_called
                        FROM pgmq._last_id(%L::text) AS id', counter, name);
        EXECUTE format('GRANT SELECT ON %1$s TO PUBLIC; ALTER VIEW %1$s OWNER TO %2$s', counter, owner);
    END IF;
END $$;

-- Whoever gets the table must be able to drop the queue, and so gets the view too.
CREATE FUNCTION pgmq._counter_follows_table() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    item record;
BEGIN
    FOR item IN
        SELECT DISTINCT counter.oid::regclass AS counter, c.relowner::regrole AS owner FROM pg_event_trigger_ddl_commands() AS command
        JOIN pg_class c ON (c.tableoid, c.oid) = (command.classid, command.objid)
        JOIN pg_class counter ON (counter.relnamespace, counter.relname) = (c.relnamespace, (c.relname || '_msg_id_seq')::name)
        WHERE command.schema_name = 'pgmq' AND c.relkind = 'f' AND counter.relkind = 'v' AND counter.relowner <> c.relowner
    LOOP
        EXECUTE format('ALTER VIEW %s OWNER TO %s', item.counter, item.owner);
    END LOOP;
END $$;
CREATE EVENT TRIGGER pgmq_follow_table_owner ON ddl_command_end WHEN TAG IN ('ALTER FOREIGN TABLE', 'ALTER TABLE')
EXECUTE FUNCTION pgmq._counter_follows_table();
ALTER EVENT TRIGGER pgmq_follow_table_owner ENABLE ALWAYS;

CREATE OR REPLACE FUNCTION pgmq._create(queue_name text, partitioned boolean, unlogged boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    messages text := pgmq._table(queue_name, 'q');
    archive text := pgmq._table(queue_name, 'a');
    name text := lower(queue_name);
    kind "char";
    owner regrole;
BEGIN
    PERFORM pgmq.validate_queue_name(queue_name);

    -- The table names its queue, so PostgreSQL must not shorten it.
    IF octet_length(name) NOT BETWEEN 1 AND 61 THEN
        RAISE feature_not_supported USING MESSAGE = 'queue name is empty or too long', HINT = 'A name can have 1 to 61 bytes.';
    END IF;
    PERFORM pgmq.acquire_queue_lock(name);
    SELECT relkind, relowner INTO kind, owner FROM pg_class WHERE relnamespace = 'pgmq'::regnamespace AND relname = ('q_' || name)::pg_catalog.name;
    IF kind <> 'f' THEN
        RAISE duplicate_table USING MESSAGE = format('%s exists, and is not a queue of qlog', messages),
            HINT = 'If it comes from the original pgmq, move its messages with doc/migrate/pgmq_swap.sql.';
    END IF;
    IF pgmq._provide_queue(name, unlogged) THEN
        PERFORM pgmq._queue_owner(name, owner) WHERE owner IS NOT NULL;
    ELSIF kind IS NULL THEN
        RAISE NOTICE 'queue "%" has outlived its table, and keeps its messages', name;
    END IF;

    EXECUTE format('CREATE FOREIGN TABLE IF NOT EXISTS %s (msg_id bigint, read_ct integer, enqueued_at timestamptz,
                        last_read_at timestamptz, vt timestamptz, message jsonb, headers jsonb) SERVER pgmq', messages);
    EXECUTE format('CREATE TABLE IF NOT EXISTS %s (msg_id bigint PRIMARY KEY, read_ct integer NOT NULL DEFAULT 0,
                        enqueued_at timestamptz NOT NULL DEFAULT now(), last_read_at timestamptz,
                        archived_at timestamptz NOT NULL DEFAULT now(), vt timestamptz NOT NULL, message jsonb, headers jsonb)', archive);
    PERFORM pgmq._provide_counter(name);

    -- Exporters call metrics_all() as a member of pg_monitor, and these columns show no payload.
    IF kind IS NULL THEN
        EXECUTE format('GRANT SELECT (vt, enqueued_at) ON %s TO pg_monitor', messages);
    END IF;

    -- Even with IF NOT EXISTS, CREATE INDEX would wait for all who archive.
    IF to_regclass(format('pgmq.%I', 'archived_at_idx_' || queue_name)) IS NULL THEN
        EXECUTE format('CREATE INDEX IF NOT EXISTS %I ON %s (archived_at)', 'archived_at_idx_' || queue_name, archive);
    END IF;
    INSERT INTO pgmq.meta VALUES (_create.queue_name, partitioned, unlogged) ON CONFLICT DO NOTHING;
END $$;

CREATE OR REPLACE FUNCTION pgmq.drop_queue(queue_name text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    archive text := pgmq._table(queue_name, 'a');
    name text := lower(queue_name);
BEGIN
    PERFORM pgmq.acquire_queue_lock(name);
    IF NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = 'pgmq'::regnamespace AND relname = ('q_' || name)::pg_catalog.name) THEN
        RAISE NOTICE 'queue "%" does not exist', queue_name;
        RETURN false;
    END IF;

    -- Those who send or read hold this lock in shared mode, and none on the table.
    PERFORM pg_advisory_xact_lock(1259, pgmq._table(queue_name, 'q')::regclass::integer);
    IF pgmq._counter(name) IS NOT NULL THEN
        EXECUTE format('DROP VIEW %s', pgmq._counter(name));
    END IF;
    EXECUTE format('DROP FOREIGN TABLE %s', pgmq._table(queue_name, 'q'));
    IF pgmq._extension_exists('pg_partman') AND (SELECT relkind = 'p' FROM pg_class WHERE oid = to_regclass(archive)) THEN
        EXECUTE format('DELETE FROM %s.part_config WHERE parent_table = $1', pgmq._get_pg_partman_schema()) USING 'pgmq.a_' || name;
    END IF;
    EXECUTE format('DROP TABLE IF EXISTS %s', archive);
    IF pgmq._is_numbered(name) THEN
        PERFORM pgmq._queue_drop(name, false);
    END IF;
    DELETE FROM pgmq.meta WHERE lower(meta.queue_name) = name;
    RETURN true;
END $$;

-- The released function does the work under another name, so a REVOKE on it still holds.
ALTER FUNCTION pgmq.create_partitioned(text, text, text) RENAME TO _create_partitioned;
CREATE FUNCTION pgmq.create_partitioned(queue_name text, partition_interval text DEFAULT '10000', retention_interval text DEFAULT '100000',
                                        premake integer DEFAULT 4)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF premake < 1 THEN
        RAISE 'premake must be at least 1';
    END IF;
    PERFORM pgmq._create_partitioned(queue_name, partition_interval, retention_interval);
END $$;

-- Notifications

-- The trigger's second argument is the queue's name as it was written, for the channel.
CREATE FUNCTION pgmq._mark_notifying(queue_name text, throttle_interval_ms integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    EXECUTE format('CREATE OR REPLACE TRIGGER trigger_notify_queue_insert_listeners AFTER INSERT ON %s
                    EXECUTE FUNCTION pgmq.notify_queue_listeners(%L, %L)', pgmq._table(queue_name, 'q'), throttle_interval_ms, queue_name);
END $$;

CREATE OR REPLACE FUNCTION pgmq.enable_notify_insert(queue_name text, throttle_interval_ms integer DEFAULT 250) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET client_min_messages = warning AS $$
BEGIN
    IF throttle_interval_ms < 0 THEN
        RAISE 'throttle_interval_ms must be non-negative';
    END IF;
    PERFORM pgmq._require_queue(queue_name);
    PERFORM pgmq.disable_notify_insert(queue_name);
    INSERT INTO pgmq.notify_insert_throttle VALUES (enable_notify_insert.queue_name, enable_notify_insert.throttle_interval_ms);
    PERFORM pgmq._mark_notifying(queue_name, throttle_interval_ms);
END $$;

CREATE OR REPLACE FUNCTION pgmq.list_notify_insert_throttles()
RETURNS TABLE (queue_name text, throttle_interval_ms integer, last_notified_at timestamptz) STABLE
BEGIN ATOMIC
    SELECT t.queue_name, t.throttle_interval_ms,
           CASE WHEN has_column_privilege(relation, 'vt', 'SELECT') AND has_column_privilege(relation, 'enqueued_at', 'SELECT')
                THEN pgmq._last_notified_at(t.queue_name::text) END
    FROM pgmq.notify_insert_throttle AS t, pgmq._table(t.queue_name::text, 'q') AS relation ORDER BY 1;
END;

-- The queues that exist

DO $$
DECLARE
    item record;
BEGIN
    FOR item IN
        SELECT DISTINCT defaclrole::regrole AS creator FROM pg_default_acl, aclexplode(defaclacl) AS a
        WHERE defaclnamespace = 'pgmq'::regnamespace AND defaclobjtype = 'r' AND a.grantee = 'pg_monitor'::regrole
    LOOP
        EXECUTE format('ALTER DEFAULT PRIVILEGES FOR ROLE %s IN SCHEMA pgmq REVOKE SELECT ON TABLES FROM pg_monitor', item.creator);
    END LOOP;

    FOR item IN
        SELECT c.oid::regclass AS relation, substr(c.relname, 3) COLLATE "default" AS name, c.relkind = 'f' AS foreign_table,
               starts_with(c.relname, 'q_') AND s.srvname = 'pgmq' AS is_queue
        FROM pg_class c LEFT JOIN pg_foreign_table t ON t.ftrelid = c.oid LEFT JOIN pg_foreign_server s ON s.oid = t.ftserver
        WHERE c.relnamespace = 'pgmq'::regnamespace AND c.relkind IN ('r', 'p', 'f') AND c.relname ~ '^[qa]_'
    LOOP
        EXECUTE format('REVOKE SELECT ON %s FROM pg_monitor CASCADE', item.relation);
        IF item.is_queue THEN
            EXECUTE format('GRANT SELECT (vt, enqueued_at) ON %s TO pg_monitor', item.relation);
            IF pgmq._counter(item.name) IS NULL THEN
                PERFORM pgmq._provide_counter(item.name);

                -- What a script creates joins the extension, and would be missing from a dump.
                IF pgmq._counter(item.name) IS NOT NULL THEN
                    EXECUTE format('ALTER EXTENSION pgmq DROP VIEW %s', pgmq._counter(item.name));
                END IF;
            END IF;
            PERFORM pgmq._mark_notifying(queue_name::text, throttle_interval_ms) FROM pgmq.notify_insert_throttle
            WHERE lower(queue_name) = item.name AND queue_name <> item.name;
        END IF;

        -- A script's GRANT or REVOKE makes all privileges of a table initial ones, which pg_dump leaves out. Leaving the extension undoes that.
        IF NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = ('pg_class'::regclass::oid, item.relation::oid, 'e')) THEN
            EXECUTE format('ALTER EXTENSION pgmq ADD %1$s TABLE %2$s; ALTER EXTENSION pgmq DROP %1$s TABLE %2$s',
                           CASE WHEN item.foreign_table THEN 'FOREIGN' END, item.relation);
        END IF;
    END LOOP;
END $$;
