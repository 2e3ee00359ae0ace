-- Messages. The code is in src/pg/pgmq. One symbol serves all overloads, because a wrapper would cost more than the call.

CREATE FUNCTION pgmq.send(queue_name text, msg jsonb) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send' LANGUAGE C;
CREATE FUNCTION pgmq.send(queue_name text, msg jsonb, delay integer) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send' LANGUAGE C;
CREATE FUNCTION pgmq.send(queue_name text, msg jsonb, delay timestamptz) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send' LANGUAGE C;
CREATE FUNCTION pgmq.send(queue_name text, msg jsonb, headers jsonb) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send' LANGUAGE C;
CREATE FUNCTION pgmq.send(queue_name text, msg jsonb, headers jsonb, delay integer) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send' LANGUAGE C;
CREATE FUNCTION pgmq.send(queue_name text, msg jsonb, headers jsonb, delay timestamptz) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send' LANGUAGE C;

CREATE FUNCTION pgmq.send_batch(queue_name text, msgs jsonb[]) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;
CREATE FUNCTION pgmq.send_batch(queue_name text, msgs jsonb[], delay integer) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;
CREATE FUNCTION pgmq.send_batch(queue_name text, msgs jsonb[], delay timestamptz) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;
CREATE FUNCTION pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[]) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;
CREATE FUNCTION pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[], delay integer) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;
CREATE FUNCTION pgmq.send_batch(queue_name text, msgs jsonb[], headers jsonb[], delay timestamptz) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;

CREATE FUNCTION pgmq.read(queue_name text, vt integer, qty integer, conditional jsonb DEFAULT '{}') RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read' LANGUAGE C;
CREATE FUNCTION pgmq.read_with_poll(queue_name text, vt integer, qty integer, max_poll_seconds integer DEFAULT 5,
    poll_interval_ms integer DEFAULT 100, conditional jsonb DEFAULT '{}') RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read' LANGUAGE C;
CREATE FUNCTION pgmq.read_grouped(queue_name text, vt integer, qty integer) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read_grouped' LANGUAGE C;
CREATE FUNCTION pgmq.read_grouped_with_poll(queue_name text, vt integer, qty integer, max_poll_seconds integer DEFAULT 5,
    poll_interval_ms integer DEFAULT 100) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read_grouped' LANGUAGE C;
CREATE FUNCTION pgmq.read_grouped_rr(queue_name text, vt integer, qty integer) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read_grouped_rr' LANGUAGE C;
CREATE FUNCTION pgmq.read_grouped_rr_with_poll(queue_name text, vt integer, qty integer, max_poll_seconds integer DEFAULT 5,
    poll_interval_ms integer DEFAULT 100) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read_grouped_rr' LANGUAGE C;
CREATE FUNCTION pgmq.read_grouped_head(queue_name text, vt integer, qty integer) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read_grouped_head' LANGUAGE C;
CREATE FUNCTION pgmq.read_grouped_head_with_poll(queue_name text, vt integer, qty integer, max_poll_seconds integer DEFAULT 5,
    poll_interval_ms integer DEFAULT 100) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_read_grouped_head' LANGUAGE C;
CREATE FUNCTION pgmq.pop(queue_name text, qty integer DEFAULT 1) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_pop' LANGUAGE C;

CREATE FUNCTION pgmq.set_vt(queue_name text, msg_id bigint, vt integer) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_set_vt' LANGUAGE C;
CREATE FUNCTION pgmq.set_vt(queue_name text, msg_id bigint, vt timestamptz) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_set_vt' LANGUAGE C;
CREATE FUNCTION pgmq.set_vt(queue_name text, msg_ids bigint[], vt integer) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_set_vt' LANGUAGE C;
CREATE FUNCTION pgmq.set_vt(queue_name text, msg_ids bigint[], vt timestamptz) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_set_vt' LANGUAGE C;
CREATE FUNCTION pgmq.delete(queue_name text, msg_id bigint) RETURNS boolean
AS 'MODULE_PATHNAME', 'pgmq_delete' LANGUAGE C;
CREATE FUNCTION pgmq.delete(queue_name text, msg_ids bigint[]) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_delete' LANGUAGE C;
CREATE FUNCTION pgmq.purge_queue(queue_name text) RETURNS bigint
AS 'MODULE_PATHNAME', 'pgmq_purge' LANGUAGE C;

-- Deletes messages and returns them.
CREATE FUNCTION pgmq._take(queue_name text, msg_ids bigint[]) RETURNS SETOF pgmq.message_record
AS 'MODULE_PATHNAME', 'pgmq_take' LANGUAGE C;

-- How many of these messages are there, once the commits that are under way have taken effect.
CREATE FUNCTION pgmq._count_left(queue_name text, msg_ids bigint[]) RETURNS bigint
AS 'MODULE_PATHNAME', 'pgmq_count_left' LANGUAGE C;

-- The last id that was given out. It can only be raised.
CREATE FUNCTION pgmq._last_id(queue_name text) RETURNS bigint
AS 'MODULE_PATHNAME', 'pgmq_last_number' LANGUAGE C;
CREATE FUNCTION pgmq._set_last_id(queue_name text, last_id bigint) RETURNS void
AS 'MODULE_PATHNAME', 'pgmq_set_number' LANGUAGE C;

-- Adds a message with its id and its history. Call it in the order of the ids.
CREATE FUNCTION pgmq._restore(queue_name text, msg_id bigint, read_ct integer, enqueued_at timestamptz, last_read_at timestamptz,
    vt timestamptz, message jsonb, headers jsonb, message_id uuid DEFAULT NULL, pushed_at timestamptz DEFAULT NULL,
    partition text DEFAULT NULL, dedup_id text DEFAULT NULL, expires_at timestamptz DEFAULT NULL,
    message_bytes bytea DEFAULT NULL, message_text text DEFAULT NULL, headers_text text DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'pgmq_restore' LANGUAGE C;

-- The first send to a queue starts above this id. A queue can begin anew beside its old archive, as in the clone of a template.
CREATE FUNCTION pgmq._id_floor(queue text) RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    archive regclass := to_regclass(format('pgmq.%I', 'a_' || queue));
    last_id bigint;
BEGIN
    IF has_table_privilege(archive, 'SELECT') THEN
        EXECUTE format('SELECT max(msg_id) FROM %s', archive) INTO last_id;
    END IF;
    RETURN greatest(last_id, 0);
END $$;

-- These two leave search_path alone, because triggers on the archive may rely on it.
CREATE FUNCTION pgmq.archive(queue_name text, msg_ids bigint[]) RETURNS SETOF bigint LANGUAGE plpgsql AS $$
DECLARE
    statement pg_catalog.text := pg_catalog.format(
        'WITH added AS (INSERT INTO %s (msg_id, read_ct, enqueued_at, last_read_at, vt, message, headers)
                        SELECT * FROM pgmq._take($1, $2) RETURNING msg_id) SELECT ARRAY(TABLE added)', pgmq._table(queue_name, 'a'));
    archived bigint[];
    left_before bigint;
    left_now bigint;
BEGIN
    -- Taking a message locks nothing, so two who archive it meet only at the archive's key. The loser starts over and finds it gone.
    -- If nothing has gone between two tries, it is no race: the archive had that key before.
    LOOP
        BEGIN
            EXECUTE statement INTO archived USING queue_name, msg_ids;
            EXIT;
        EXCEPTION WHEN unique_violation THEN
            left_now := pgmq._count_left(queue_name, msg_ids);
            IF left_now OPERATOR(pg_catalog.=) left_before THEN
                RAISE;
            END IF;
            left_before := left_now;
        END;
    END LOOP;
    RETURN QUERY SELECT pg_catalog.unnest(archived);
END $$;

CREATE FUNCTION pgmq.archive(queue_name text, msg_id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pgmq.archive(queue_name, ARRAY[msg_id]);
    RETURN FOUND;
END $$;

CREATE FUNCTION pgmq._validate_batch_params(msgs jsonb[], headers jsonb[]) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF coalesce(cardinality(msgs), 0) = 0 THEN
        RAISE 'msgs must have at least one message';
    ELSIF cardinality(headers) <> cardinality(msgs) THEN
        RAISE 'headers has % elements, but msgs has %', cardinality(headers), cardinality(msgs)
        USING HINT = 'Give one element for each message, or NULL for the whole array.';
    END IF;
END $$;

CREATE FUNCTION pgmq._send_batch(queue_name text, msgs jsonb[], headers jsonb[], delay timestamptz) RETURNS SETOF bigint
AS 'MODULE_PATHNAME', 'pgmq_send_batch' LANGUAGE C;

-- A message's time is that of its send, which may be later than now(). No age is negative for that.
CREATE FUNCTION pgmq.metrics(queue_name text) RETURNS pgmq.metrics_result LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    result pgmq.metrics_result;
BEGIN
    EXECUTE format(
        'SELECT $1, count(*), min(age), max(age), pgmq._last_id($1), now(), count(*) FILTER (WHERE vt <= now())
         FROM (SELECT vt, greatest(date_part(''epoch'', now() - enqueued_at), 0)::integer AS age FROM %s) AS messages',
        pgmq._table(queue_name, 'q')) INTO result USING queue_name;
    RETURN result;
END $$;

CREATE FUNCTION pgmq.metrics_all() RETURNS SETOF pgmq.metrics_result
BEGIN ATOMIC
    SELECT figures.* FROM pgmq.meta, pgmq.metrics(meta.queue_name::text) AS figures;
END;

