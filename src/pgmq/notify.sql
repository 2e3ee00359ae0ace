-- Notifications. A send notifies if the queue's table has the trigger below, whose argument is the least interval in milliseconds.

CREATE FUNCTION pgmq._last_notified_at(queue_name text) RETURNS timestamptz AS 'MODULE_PATHNAME', 'pgmq_last_notified' LANGUAGE C;

-- The trigger is only a mark: the send has notified already.
CREATE FUNCTION pgmq.notify_queue_listeners() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;

-- The lock is the shared form of acquire_queue_lock(), and keeps the queue from being dropped.
CREATE FUNCTION pgmq._require_queue(queue_name text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(hashtext('pgmq.queue_' || lower(queue_name)));
    IF NOT EXISTS (SELECT FROM pgmq.meta WHERE meta.queue_name = _require_queue.queue_name) THEN
        RAISE 'queue "%" does not exist', queue_name USING HINT = 'Create it with pgmq.create().';
    END IF;
END $$;

CREATE FUNCTION pgmq.disable_notify_insert(queue_name text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    EXECUTE format('DROP TRIGGER IF EXISTS trigger_notify_queue_insert_listeners ON %s', pgmq._table(queue_name, 'q'));
    DELETE FROM pgmq.notify_insert_throttle AS t WHERE lower(t.queue_name) = lower(disable_notify_insert.queue_name);
END $$;

CREATE FUNCTION pgmq.enable_notify_insert(queue_name text, throttle_interval_ms integer DEFAULT 250) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET client_min_messages = warning AS $$
BEGIN
    IF throttle_interval_ms < 0 THEN
        RAISE 'throttle_interval_ms must be non-negative';
    END IF;
    PERFORM pgmq._require_queue(queue_name);
    PERFORM pgmq.disable_notify_insert(queue_name);
    INSERT INTO pgmq.notify_insert_throttle VALUES (enable_notify_insert.queue_name, enable_notify_insert.throttle_interval_ms);
    EXECUTE format('CREATE TRIGGER trigger_notify_queue_insert_listeners AFTER INSERT ON %s EXECUTE FUNCTION pgmq.notify_queue_listeners(%L)',
                   pgmq._table(queue_name, 'q'), throttle_interval_ms);
END $$;

CREATE FUNCTION pgmq.update_notify_insert(queue_name text, throttle_interval_ms integer) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    enabled boolean := EXISTS (SELECT FROM pgmq.notify_insert_throttle AS t WHERE t.queue_name = update_notify_insert.queue_name);
BEGIN
    -- This checks the arguments, and the error below undoes it.
    PERFORM pgmq.enable_notify_insert(queue_name, throttle_interval_ms);
    IF NOT enabled THEN
        RAISE 'queue "%" does not have notify_insert enabled', queue_name USING HINT = 'Call pgmq.enable_notify_insert().';
    END IF;
END $$;

CREATE FUNCTION pgmq.list_notify_insert_throttles()
RETURNS TABLE (queue_name text, throttle_interval_ms integer, last_notified_at timestamptz) STABLE
BEGIN ATOMIC
    SELECT t.queue_name, t.throttle_interval_ms,
           CASE WHEN has_table_privilege(pgmq._table(t.queue_name::text, 'q'), 'SELECT') THEN pgmq._last_notified_at(t.queue_name::text) END
    FROM pgmq.notify_insert_throttle AS t ORDER BY 1;
END;

