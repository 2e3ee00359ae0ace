-- Queues. "Orders" consists of the numbered queue "orders" of qlog, the foreign table q_orders, the table a_orders and a row of meta.

CREATE FUNCTION pgmq.validate_queue_name(queue_name text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF length(queue_name) > 47 THEN
        RAISE 'queue name is too long' USING HINT = 'A name can have 47 characters.';
    END IF;
END $$;

-- Clients that take this lock themselves compute the same key.
CREATE FUNCTION pgmq.acquire_queue_lock(queue_name text) RETURNS void
BEGIN ATOMIC
    SELECT pg_advisory_xact_lock(hashtext('pgmq.queue_' || queue_name));
END;

-- Is there a numbered queue of this name? The answer is NULL if the current role sees no queue of this name at all.
CREATE FUNCTION pgmq._is_numbered(name text) RETURNS boolean
RETURN (SELECT options @> '{"numbered": true}' FROM pgmq._queues() WHERE queue = name);

-- Creates the queue of qlog, unless it exists. Returns whether it was created.
CREATE FUNCTION pgmq._provide_queue(name text, unlogged boolean) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    numbered boolean := pgmq._is_numbered(name);
    options jsonb := '{"numbered": true, "retry_limit": -1, "partition_concurrency": 1000000}';
BEGIN
    IF numbered THEN
        RETURN false;
    ELSIF NOT numbered THEN
        RAISE duplicate_object USING MESSAGE = format('queue "%s" already exists, and was not made by pgmq', name),
            HINT = 'Choose another name, or rename that queue with queue_rename().';
    END IF;
    RETURN pgmq._queue_create(name, CASE WHEN unlogged THEN options || '{"replication": "none"}' ELSE options END, false);
END $$;

CREATE FUNCTION pgmq._create(queue_name text, partitioned boolean, unlogged boolean) RETURNS void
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

    -- Even with IF NOT EXISTS, CREATE INDEX would wait for all who archive.
    IF to_regclass(format('pgmq.%I', 'archived_at_idx_' || queue_name)) IS NULL THEN
        EXECUTE format('CREATE INDEX IF NOT EXISTS %I ON %s (archived_at)', 'archived_at_idx_' || queue_name, archive);
    END IF;
    INSERT INTO pgmq.meta VALUES (_create.queue_name, partitioned, unlogged) ON CONFLICT DO NOTHING;
END $$;

CREATE FUNCTION pgmq.create(queue_name text) RETURNS void BEGIN ATOMIC SELECT pgmq._create(queue_name, false, false); END;
CREATE FUNCTION pgmq.create_non_partitioned(queue_name text) RETURNS void BEGIN ATOMIC SELECT pgmq._create(queue_name, false, false); END;
CREATE FUNCTION pgmq.create_unlogged(queue_name text) RETURNS void BEGIN ATOMIC SELECT pgmq._create(queue_name, false, true); END;

CREATE FUNCTION pgmq.create_partitioned(queue_name text, partition_interval text DEFAULT '10000', retention_interval text DEFAULT '100000')
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pgmq._create(queue_name, true, false);
    RAISE NOTICE 'queue "%" needs no partitions, so its intervals are ignored', queue_name
    USING HINT = 'To remove old messages, set its option retention with queue_set(), and call pgmq.convert_archive_partitioned().';
END $$;

-- A restore creates the foreign table without pgmq.create(), and ALTER TABLE gives it away. Its queue follows.
CREATE FUNCTION pgmq._follow_table() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    item record;
BEGIN
    FOR item IN
        SELECT substr(c.relname, 3) COLLATE "default" AS name, c.relowner::regrole AS owner,
               c.relnatts <> 7 OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attisdropped) AS reshaped
        FROM pg_event_trigger_ddl_commands() AS command
        JOIN pg_class c ON (c.tableoid, c.oid) = (command.classid, command.objid)
        JOIN pg_foreign_table t ON t.ftrelid = c.oid
        JOIN pg_foreign_server s ON s.oid = t.ftserver
        WHERE command.schema_name = 'pgmq' AND s.srvname = 'pgmq' AND starts_with(c.relname, 'q_')
    LOOP
        -- The table could never be read again, because a dropped column keeps its number.
        IF item.reshaped THEN
            RAISE feature_not_supported USING MESSAGE = 'the table of a queue cannot gain or lose columns',
                HINT = 'Put further values into the headers of the messages.';
        ELSIF TG_TAG = 'CREATE FOREIGN TABLE' THEN
            PERFORM pgmq._provide_queue(item.name, false);

            -- Otherwise a role could create the queue in advance, and read what is sent to the table.
            IF EXISTS (SELECT FROM pgmq._queues() WHERE queue = item.name AND owner <> item.owner) THEN
                RAISE duplicate_object USING MESSAGE = format('queue "%s" already exists, and belongs to another role', item.name),
                    HINT = 'Choose another name, act as that role, or take the queue over with queue_owner().';
            END IF;
        ELSIF pgmq._is_numbered(item.name) THEN
            PERFORM pgmq._queue_owner(queue, item.owner) FROM pgmq._queues() WHERE queue = item.name AND owner <> item.owner;
        ELSE
            RAISE feature_not_supported USING MESSAGE = format('pgmq has no queue "%s" for this table', item.name),
                HINT = 'A table must have the name of its queue. pgmq.create() makes a missing queue.';
        END IF;
    END LOOP;
END $$;
CREATE EVENT TRIGGER pgmq_follow_table ON ddl_command_end WHEN TAG IN ('CREATE FOREIGN TABLE', 'ALTER FOREIGN TABLE', 'ALTER TABLE')
EXECUTE FUNCTION pgmq._follow_table();
ALTER EVENT TRIGGER pgmq_follow_table ENABLE ALWAYS;

-- The functions do not pass through the table, so a trigger on it would miss their work.
CREATE FUNCTION pgmq._refuse_trigger() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() AS command
               JOIN pg_trigger g ON (g.tableoid, g.oid) = (command.classid, command.objid)
               JOIN pg_foreign_table t ON t.ftrelid = g.tgrelid
               JOIN pg_foreign_server s ON s.oid = t.ftserver
               WHERE s.srvname = 'pgmq' AND g.tgname <> 'trigger_notify_queue_insert_listeners') THEN
        RAISE feature_not_supported USING MESSAGE = 'the table of a queue cannot have triggers',
            HINT = 'Use pgmq.enable_notify_insert(), a second consumer group, or a trigger on the archive.';
    END IF;
END $$;
CREATE EVENT TRIGGER pgmq_refuse_trigger ON ddl_command_end WHEN TAG IN ('CREATE TRIGGER') EXECUTE FUNCTION pgmq._refuse_trigger();

CREATE FUNCTION pgmq.list_queues() RETURNS SETOF pgmq.queue_record
BEGIN ATOMIC
    SELECT queue_name, is_partitioned, is_unlogged, created_at FROM pgmq.meta;
END;

CREATE FUNCTION pgmq.drop_queue(queue_name text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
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

CREATE FUNCTION pgmq.drop_queue(queue_name text, partitioned boolean) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RAISE WARNING 'the argument "partitioned" of drop_queue() is deprecated' USING HINT = 'Leave it out.';
    PERFORM pgmq.drop_queue(queue_name);
    RETURN true;
END $$;

CREATE FUNCTION pgmq.detach_archive(queue_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pgmq.format_table_name(queue_name, 'a');
    RAISE WARNING 'detach_archive() is deprecated, and does nothing' USING DETAIL = 'An archive is no part of the extension.';
END $$;

-- Each group is a partition of the queue, so there is nothing to index. A missing queue is still an error.
CREATE FUNCTION pgmq._create_fifo_index_if_not_exists(queue_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pgmq._table(queue_name, 'q')::pg_catalog.regclass;
END $$;
CREATE FUNCTION pgmq.create_fifo_index(queue_name text) RETURNS void
BEGIN ATOMIC
    SELECT pgmq._create_fifo_index_if_not_exists(queue_name);
END;
CREATE FUNCTION pgmq.create_fifo_indexes_all() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pgmq.create_fifo_index(queue_name::pg_catalog.text) FROM pgmq.meta;
END $$;

CREATE FUNCTION pgmq._belongs_to_pgmq(table_name text) RETURNS boolean
RETURN EXISTS (
    SELECT FROM pg_depend d JOIN pg_extension e ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
    WHERE e.extname = 'pgmq' AND d.classid = 'pg_class'::regclass AND d.objid = to_regclass(format('pgmq.%I', table_name)));

-- Archives that pg_partman keeps

CREATE FUNCTION pgmq._extension_exists(extension_name text) RETURNS boolean
RETURN EXISTS (SELECT FROM pg_extension WHERE extname = extension_name);
CREATE FUNCTION pgmq._get_pg_partman_schema() RETURNS text
RETURN (SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'pg_partman');
CREATE FUNCTION pgmq._get_pg_partman_major_version() RETURNS integer
RETURN (SELECT substring(extversion FROM '^[0-9]+')::integer FROM pg_extension WHERE extname = 'pg_partman');
CREATE FUNCTION pgmq._get_partition_col(partition_interval text) RETURNS text
RETURN CASE WHEN partition_interval !~ '^ *[-+]?[0-9]+ *$' THEN 'enqueued_at' ELSE 'msg_id' END;

CREATE FUNCTION pgmq._ensure_pg_partman_installed() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF NOT pgmq._extension_exists('pg_partman') THEN
        RAISE 'a partitioned archive needs the extension pg_partman' USING HINT = 'Run CREATE EXTENSION pg_partman.';
    END IF;
END $$;

-- The rows that the archive has so far stay in a_NAME_old. As in pgmq, leading_partition has no effect.
CREATE FUNCTION pgmq.convert_archive_partitioned(table_name text, partition_interval text DEFAULT '10000',
                                                 retention_interval text DEFAULT '100000', leading_partition integer DEFAULT 10)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    archive text := pgmq._table(table_name, 'a');
    name text := pgmq.format_table_name(table_name, 'a');
    kind "char" := (SELECT relkind FROM pg_class WHERE oid = to_regclass(archive));
    by_id boolean := pgmq._get_partition_col(partition_interval) = 'msg_id';
    key text := CASE WHEN by_id THEN 'msg_id' ELSE 'archived_at' END;
    partman text := pgmq._get_pg_partman_schema();
BEGIN
    IF kind IS DISTINCT FROM 'r' THEN
        RAISE NOTICE '% %', archive, CASE kind WHEN 'p' THEN 'is partitioned already' ELSE 'does not exist' END;
        RETURN;
    END IF;
    PERFORM pgmq._ensure_pg_partman_installed();
    EXECUTE format('ALTER TABLE %s RENAME TO %I', archive, name || '_old');
    EXECUTE format('DROP INDEX IF EXISTS pgmq.%I', 'archived_at_idx_' || table_name);

    -- A primary key must contain the partition key.
    EXECUTE format('CREATE TABLE %s (LIKE pgmq.%I INCLUDING ALL %s) PARTITION BY RANGE (%I)',
                   archive, name || '_old', CASE WHEN NOT by_id THEN 'EXCLUDING INDEXES' END, key);
    EXECUTE format('CREATE INDEX %I ON %s (archived_at)', 'archived_at_idx_' || table_name, archive);
    EXECUTE format('SELECT %s.create_parent(p_parent_table => $1, p_control => $2, p_interval => $3, p_type => $4)', partman)
    USING 'pgmq.' || name, key, partition_interval, CASE WHEN pgmq._get_pg_partman_major_version() < 5 THEN 'native' ELSE 'range' END;
    EXECUTE format('UPDATE %s.part_config SET (retention, retention_keep_table, retention_keep_index, infinite_time_partitions)
                    = ($2, false, false, true) WHERE parent_table = $1', partman) USING 'pgmq.' || name, retention_interval;
END $$;

