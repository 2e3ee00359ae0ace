-- Replaces the pgmq of a database by qlog's, or qlog's by the original, in one transaction. See doc/howto/pgmq.md.
-- Run it in psql as a superuser. The variable "install" has the command that installs the new one.
-- It copies each message twice. Stop the applications first, and let their reads finish.
--
-- To go back, restore the original's files and run the first of these commands. For a pgmq in plain SQL, run the second.
--
--   psql -f doc/migrate/pgmq_swap.sql -v install='CREATE EXTENSION pgmq'
--   psql -f doc/migrate/pgmq_swap.sql -v install='\i pgmq.sql'
\set ON_ERROR_STOP on
\if :{?install}
\else
\set install 'CREATE EXTENSION pgmq CASCADE;'
\endif
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL client_min_messages = warning;
LOCK pgmq.meta;

-- 1. Note what there is. Archives stay where they are.

CREATE TEMP TABLE old_meta ON COMMIT DROP AS TABLE pgmq.meta;
CREATE TEMP TABLE old_bindings (pattern text, queue_name text, bound_at timestamptz) ON COMMIT DROP;
CREATE TEMP TABLE old_throttles (queue_name text, throttle_interval_ms integer) ON COMMIT DROP;
CREATE TEMP TABLE old_messages (name text, msg_id bigint, read_ct integer, enqueued_at timestamptz, last_read_at timestamptz,
                                vt timestamptz, message jsonb, headers jsonb) ON COMMIT DROP;
CREATE TEMP TABLE old_queues ON COMMIT DROP AS
SELECT DISTINCT name, format('pgmq.%I', 'q_' || name) AS relation, c.relowner::regrole AS owner, c.relkind = 'f' AS on_qlog, 0::bigint AS last_id
FROM old_meta, lower(queue_name) AS name JOIN pg_class c ON c.oid = format('pgmq.%I', 'q_' || name)::regclass;

CREATE FUNCTION pg_temp.privileges() RETURNS TABLE (object text, grantee text, privilege text, grantable boolean) LANGUAGE sql AS $$
    WITH tables AS (SELECT * FROM pg_class WHERE relnamespace = 'pgmq'::regnamespace AND relkind IN ('r', 'p', 'f') AND relname !~ '^a_')
    SELECT object, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END, a.privilege_type || of_column, a.is_grantable
    FROM (SELECT 'TABLE ' || oid::regclass, '', coalesce(relacl, acldefault('r', relowner)) FROM tables
          UNION ALL
          SELECT 'TABLE ' || oid::regclass, format(' (%I)', attname), attacl FROM tables JOIN pg_attribute ON attrelid = oid AND NOT attisdropped
          UNION ALL
          SELECT 'ROUTINE ' || oid::regprocedure, '', coalesce(proacl, acldefault('f', proowner)) FROM pg_proc
          WHERE pronamespace = 'pgmq'::regnamespace AND proname !~ '^_') AS objects (object, of_column, acl), aclexplode(acl) AS a
$$;
CREATE TEMP TABLE old_privileges ON COMMIT DROP AS SELECT * FROM pg_temp.privileges();

-- Before 1.13.1, pg_monitor could read whole queues. It keeps only the columns that metrics() needs.
WITH whole AS (DELETE FROM old_privileges WHERE (grantee, privilege) = ('pg_monitor', 'SELECT')
               AND object IN (SELECT 'TABLE ' || relation::regclass FROM old_queues) RETURNING object)
INSERT INTO old_privileges SELECT object, 'pg_monitor', format('SELECT (%s)', name), false FROM whole, unnest('{vt,enqueued_at}'::text[]) AS name;

DO $$
DECLARE
    queue record;
    left_over bigint;
BEGIN
    IF to_regclass('pgmq.topic_bindings') IS NOT NULL THEN
        INSERT INTO old_bindings SELECT pattern, queue_name, bound_at FROM pgmq.topic_bindings;
    END IF;
    IF to_regclass('pgmq.notify_insert_throttle') IS NOT NULL THEN
        INSERT INTO old_throttles SELECT queue_name, throttle_interval_ms FROM pgmq.notify_insert_throttle;
    END IF;
    FOR queue IN TABLE old_queues LOOP
        -- Wait for the queue's users, and keep them out. ALTER TABLE changes nothing, but unlike LOCK it takes a foreign table.
        PERFORM pg_advisory_xact_lock(1259, queue.relation::regclass::integer);
        EXECUTE format('ALTER TABLE %s OWNER TO %s', queue.relation, queue.owner);
        IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = queue.relation::regclass AND tgname <> 'trigger_notify_queue_insert_listeners')
           OR EXISTS (SELECT FROM pg_class WHERE oid = queue.relation::regclass AND relrowsecurity)
           OR EXISTS (SELECT FROM pg_index WHERE indrelid = queue.relation::regclass AND indisunique AND NOT indisprimary)
           OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = queue.relation::regclass AND attnum > 0 AND NOT attisdropped
                      AND attname NOT IN ('msg_id', 'read_ct', 'enqueued_at', 'last_read_at', 'vt', 'message', 'headers')) THEN
            RAISE feature_not_supported USING HINT = 'Drop them if the application can do without.',
                MESSAGE = format('%s has triggers, row security, unique indexes or columns that would be lost', queue.relation);
        END IF;
        IF queue.on_qlog THEN
            EXECUTE format('SELECT (SELECT dead FROM %1$s.qlog_stat_queues WHERE queue = $1) + coalesce(sum(lag), 0)
                            FROM %1$s.qlog_stat_consumer_groups WHERE queue = $1 AND consumer_group <> ''''',
                           (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'qlog')) INTO left_over USING queue.name;
            IF left_over > 0 THEN
                RAISE object_in_use USING HINT = 'Redrive or purge the dead letters, and let the other groups finish.',
                    MESSAGE = format('queue "%s" has dead letters or messages for other consumer groups', queue.name);
            END IF;
            UPDATE old_queues SET last_id = pgmq._last_id(name) WHERE name = queue.name;
        ELSE
            -- Older versions lack these columns.
            EXECUTE format('ALTER TABLE %s ADD IF NOT EXISTS last_read_at timestamptz, ADD IF NOT EXISTS headers jsonb', queue.relation);
            EXECUTE format('ALTER TABLE IF EXISTS pgmq.%I ADD IF NOT EXISTS last_read_at timestamptz, ADD IF NOT EXISTS headers jsonb',
                           'a_' || queue.name);
            EXECUTE format('UPDATE old_queues SET last_id = (SELECT last_value - (NOT is_called)::integer FROM %s) WHERE name = $1',
                           pg_get_serial_sequence(queue.relation, 'msg_id')) USING queue.name;
        END IF;
        EXECUTE format('INSERT INTO old_messages SELECT DISTINCT ON (msg_id) $1, msg_id, read_ct, enqueued_at, last_read_at, vt, message, headers
                        FROM %s', queue.relation) USING queue.name;

        -- The table shows a running job that has been replaced, which must not come back. An export does not.
        IF queue.on_qlog THEN
            EXECUTE format('DELETE FROM old_messages WHERE name = $1 AND vt > now() AND NOT EXISTS (
                                SELECT FROM %s.queue_export($1) WHERE (''x'' || right(message_id::text, 12))::bit(48)::bigint = msg_id)',
                           (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'qlog')) USING queue.name;
        END IF;
    END LOOP;
END $$;
CREATE INDEX ON old_messages (name, msg_id);

-- 2. Remove the old pgmq. Nothing is dropped by CASCADE, so a view or function of yours that depends on it stops the script.

CREATE SCHEMA pgmq_replaced;
DO $$
DECLARE
    item record;
    partman regnamespace := (SELECT extnamespace FROM pg_extension WHERE extname = 'pg_partman');
BEGIN
    -- In older versions, queues and archives belong to the extension.
    FOR item IN
        SELECT c.oid::regclass AS relation, c.relkind FROM pg_extension e
        JOIN pg_depend d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e')
        JOIN pg_class c ON (c.tableoid, c.oid) = (d.classid, d.objid) WHERE e.extname = 'pgmq' AND c.relname ~ '^[qa]_'
    LOOP
        EXECUTE format('ALTER EXTENSION pgmq DROP %s %s', CASE item.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, item.relation);
    END LOOP;
    FOR item IN TABLE old_queues LOOP
        IF partman IS NOT NULL THEN
            EXECUTE format('DELETE FROM %s.part_config WHERE parent_table = $1', partman) USING 'pgmq.q_' || item.name;
        END IF;
        EXECUTE format('DROP %s TABLE %s', CASE WHEN item.on_qlog THEN 'FOREIGN' END, item.relation);
        IF item.on_qlog THEN
            PERFORM pgmq._queue_drop(item.name, false);
            IF (SELECT relkind FROM pg_class WHERE oid = to_regclass(format('pgmq.%I', 'q_' || item.name || '_msg_id_seq'))) = 'v' THEN
                EXECUTE format('DROP VIEW pgmq.%I', 'q_' || item.name || '_msg_id_seq');
            END IF;
        END IF;
    END LOOP;
    DROP EXTENSION IF EXISTS pgmq;

    -- Where pgmq was plain SQL, only their names tell its functions from yours. All step aside until the new names are known.
    DROP TABLE IF EXISTS pgmq.topic_bindings, pgmq.notify_insert_throttle, pgmq.meta;
    FOR item IN
        SELECT 'ROUTINE ' || oid::regprocedure AS object FROM pg_proc WHERE pronamespace = 'pgmq'::regnamespace
        UNION ALL
        SELECT 'TYPE ' || oid::regtype FROM pg_type
        WHERE typnamespace = 'pgmq'::regnamespace AND typname IN ('message_record', 'queue_record', 'metrics_result')
    LOOP
        EXECUTE format('ALTER %s SET SCHEMA pgmq_replaced', item.object);
    END LOOP;
END $$;

-- 3. Install the new one.

SET LOCAL search_path TO DEFAULT;
:install
;
SET LOCAL search_path = pg_catalog, pg_temp;

DO $$
DECLARE
    item record;
BEGIN
    FOR item IN
        SELECT oid::regprocedure AS routine, proname IN (SELECT proname FROM pg_proc WHERE pronamespace = 'pgmq'::regnamespace) AS replaced
        FROM pg_proc WHERE pronamespace = 'pgmq_replaced'::regnamespace
    LOOP
        EXECUTE format(CASE WHEN item.replaced THEN 'DROP ROUTINE %s' ELSE 'ALTER ROUTINE %s SET SCHEMA pgmq' END, item.routine);
    END LOOP;
END $$;
DROP TYPE IF EXISTS pgmq_replaced.message_record, pgmq_replaced.queue_record, pgmq_replaced.metrics_result;
DROP SCHEMA pgmq_replaced;

-- 4. Fill it.

DO $$
DECLARE
    on_qlog boolean := to_regproc('pgmq._restore') IS NOT NULL;
    item record;
    message record;
BEGIN
    -- A publication of all tables would refuse the UPDATE of the original's table, which has no replica identity.
    IF NOT on_qlog THEN
        ALTER TABLE pgmq.meta REPLICA IDENTITY FULL;
    END IF;
    FOR item IN TABLE old_meta LOOP
        EXECUTE format('SELECT pgmq.%s($1)', CASE WHEN item.is_unlogged THEN 'create_unlogged' ELSE 'create' END) USING item.queue_name::text;
        UPDATE pgmq.meta SET created_at = item.created_at, is_partitioned = item.is_partitioned AND on_qlog WHERE queue_name = item.queue_name;
    END LOOP;
    FOR item IN TABLE old_queues LOOP
        IF on_qlog THEN
            FOR message IN SELECT * FROM old_messages WHERE name = item.name ORDER BY msg_id LOOP
                PERFORM pgmq._restore(item.name, message.msg_id, message.read_ct, message.enqueued_at, message.last_read_at, message.vt,
                                      message.message, message.headers);
            END LOOP;
            PERFORM pgmq._set_last_id(item.name, item.last_id);
        ELSE
            EXECUTE format('INSERT INTO %s (msg_id, read_ct, enqueued_at, last_read_at, vt, message, headers) OVERRIDING SYSTEM VALUE
                            SELECT msg_id, read_ct, enqueued_at, last_read_at, vt, message, headers FROM old_messages
                            WHERE name = $1 ORDER BY msg_id', item.relation) USING item.name;
            PERFORM setval(pg_get_serial_sequence(item.relation, 'msg_id'), greatest(item.last_id, 1), item.last_id > 0);
        END IF;
    END LOOP;
    INSERT INTO pgmq.topic_bindings (pattern, queue_name, bound_at) TABLE old_bindings;
    PERFORM pgmq.enable_notify_insert(queue_name, throttle_interval_ms) FROM old_throttles;

    FOR item IN TABLE old_queues LOOP
        EXECUTE format('ALTER TABLE %s OWNER TO %s', item.relation, item.owner);
    END LOOP;
    CREATE TEMP TABLE new_privileges ON COMMIT DROP AS SELECT * FROM pg_temp.privileges();
    FOR item IN SELECT * FROM new_privileges WHERE object IN (SELECT object FROM old_privileges) EXCEPT TABLE old_privileges LOOP
        EXECUTE format('REVOKE %s ON %s FROM %s', item.privilege, item.object, item.grantee);
    END LOOP;

    -- A REVOKE on a table also takes the privileges on its columns, so look again.
    FOR item IN SELECT * FROM old_privileges WHERE object IN (SELECT object FROM new_privileges) EXCEPT SELECT * FROM pg_temp.privileges() LOOP
        EXECUTE format('GRANT %s ON %s TO %s %s', item.privilege, item.object, item.grantee, CASE WHEN item.grantable THEN 'WITH GRANT OPTION' END);
    END LOOP;

    -- The original's metrics read the sequence.
    FOR item IN SELECT relation, grantee FROM old_queues JOIN old_privileges ON object = 'TABLE ' || relation WHERE privilege ~ '^SELECT' LOOP
        CONTINUE WHEN on_qlog;
        EXECUTE format('GRANT SELECT ON %s TO %s', pg_get_serial_sequence(item.relation, 'msg_id'), item.grantee);
    END LOOP;
END $$;
DROP FUNCTION pg_temp.privileges();
COMMIT;
