-- This file belongs to qlog, not to the pgmq project.
--
-- The interface of pgmq 1.12 on qlog's queues (doc/howto/pgmq.md). Clients depend on the names and the order of arguments and
-- columns, and some on the SQLSTATE P0001 of a refused argument.
\echo Use "CREATE EXTENSION pgmq CASCADE" to load this file. \quit

-- The schema may be older than the extension, and other roles may create objects in it.
SET LOCAL search_path = pg_catalog, pg_temp;

CREATE TYPE pgmq.message_record AS (
    msg_id bigint, read_ct integer, enqueued_at timestamptz, last_read_at timestamptz, vt timestamptz, message jsonb, headers jsonb);
CREATE TYPE pgmq.queue_record AS (queue_name varchar, is_partitioned boolean, is_unlogged boolean, created_at timestamptz);
CREATE TYPE pgmq.metrics_result AS (
    queue_name text, queue_length bigint, newest_msg_age_sec integer, oldest_msg_age_sec integer, total_messages bigint,
    scrape_time timestamptz, queue_visible_length bigint);

CREATE TABLE pgmq.meta (
    queue_name varchar NOT NULL UNIQUE,
    is_partitioned boolean NOT NULL,
    is_unlogged boolean NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now());

-- A send reads the interval from the queue's trigger and keeps its time in shared memory, so last_notified_at never changes here.
CREATE TABLE pgmq.notify_insert_throttle (
    queue_name varchar NOT NULL UNIQUE REFERENCES pgmq.meta (queue_name) ON DELETE CASCADE,
    throttle_interval_ms integer NOT NULL DEFAULT 0,
    last_notified_at timestamptz NOT NULL DEFAULT 'epoch');

-- In a pattern, * stands for one word and # for any text.
CREATE TABLE pgmq.topic_bindings (
    pattern text NOT NULL,
    queue_name text NOT NULL REFERENCES pgmq.meta (queue_name) ON DELETE CASCADE,
    bound_at timestamptz NOT NULL DEFAULT now(),
    compiled_regex text GENERATED ALWAYS AS (
        '^' || replace(replace(regexp_replace(pattern, '[^[:alnum:]_*#-]', E'\\\\\\&', 'g'), '*', '[^.]+'), '#', '.*') || '$') STORED,
    CONSTRAINT topic_bindings_unique_pattern_queue UNIQUE (pattern, queue_name));

-- A parallel restore may fill these two before meta. Their keys still cascade, and _require_queue() checks new rows.
ALTER TABLE pgmq.notify_insert_throttle DISABLE TRIGGER ALL;
ALTER TABLE pgmq.topic_bindings DISABLE TRIGGER ALL;

SELECT pg_extension_config_dump('pgmq.meta', '');
SELECT pg_extension_config_dump('pgmq.notify_insert_throttle', '');
SELECT pg_extension_config_dump('pgmq.topic_bindings', '');

-- Exporters for pgmq call metrics_all() as a member of pg_monitor.
GRANT USAGE ON SCHEMA pgmq TO pg_monitor;
GRANT SELECT ON pgmq.meta, pgmq.notify_insert_throttle, pgmq.topic_bindings TO pg_monitor;
ALTER DEFAULT PRIVILEGES IN SCHEMA pgmq GRANT SELECT ON TABLES TO pg_monitor;

CREATE FUNCTION pgmq._handler() RETURNS fdw_handler AS 'MODULE_PATHNAME', 'pgmq_fdw_handler' LANGUAGE C;
CREATE FOREIGN DATA WRAPPER pgmq HANDLER pgmq._handler;
CREATE SERVER pgmq FOREIGN DATA WRAPPER pgmq;
GRANT USAGE ON FOREIGN SERVER pgmq TO PUBLIC;

-- These are qlog's own functions. Declared again here, they need neither the name of qlog's schema nor a privilege on it.
CREATE FUNCTION pgmq._queue_create(queue text, options jsonb, if_not_exists boolean) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_create' LANGUAGE C;
CREATE FUNCTION pgmq._queue_drop(queue text, if_exists boolean) RETURNS boolean AS 'MODULE_PATHNAME', 'queue_drop' LANGUAGE C;
CREATE FUNCTION pgmq._queue_owner(queue text, new_owner regrole) RETURNS void AS 'MODULE_PATHNAME', 'queue_owner' LANGUAGE C;
CREATE FUNCTION pgmq._queues(OUT queue text, OUT owner regrole, OUT options jsonb, OUT acl aclitem[], OUT created_at timestamptz,
                             OUT log_id bigint, OUT directory text, OUT partitions bigint, OUT damage text, OUT paused text,
                             OUT replicated boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_queues' LANGUAGE C;

CREATE FUNCTION pgmq.format_table_name(queue_name text, prefix text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF queue_name OPERATOR(pg_catalog.~) '[$;'']|--' THEN
        RAISE 'queue name "%" has invalid characters', queue_name USING HINT = 'A name cannot contain $, ;, '' or --.';
    END IF;
    RETURN pg_catalog.lower(prefix OPERATOR(pg_catalog.||) '_' OPERATOR(pg_catalog.||) queue_name);
END $$;

-- The qualified and quoted name of a queue's table (q) or archive (a).
CREATE FUNCTION pgmq._table(queue_name text, prefix text) RETURNS text
RETURN format('pgmq.%I', pgmq.format_table_name(queue_name, prefix));

