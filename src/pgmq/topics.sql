-- Topics: a send to each queue that has a pattern for the routing key.

-- Checks words that are joined by dots. `wildcards` has the characters that are allowed besides those of a word.
CREATE FUNCTION pgmq._validate_words(argument text, words text, wildcards text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    fault text := CASE
        WHEN coalesce(words, '') = '' THEN 'cannot be NULL or empty'
        WHEN length(words) > 255 THEN 'cannot exceed 255 characters'
        WHEN translate(words, wildcards, '') !~ '^[A-Za-z0-9_.-]*$' THEN 'has invalid characters'
        WHEN words LIKE '.%' THEN 'cannot start with a dot'
        WHEN words LIKE '%.' THEN 'cannot end with a dot'
        WHEN words LIKE '%..%' THEN 'cannot have consecutive dots'
        WHEN words ~ '[*#]{2}' THEN 'cannot have adjacent wildcards'
    END;
BEGIN
    IF fault IS NOT NULL THEN
        RAISE '% %', argument, fault USING DETAIL = format('It is %L.', left(words, 300)),
            HINT = 'Join words of letters, digits, _ and - with dots. In a pattern, * stands for one word and # for any text.';
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION pgmq.validate_routing_key(routing_key text) RETURNS boolean IMMUTABLE
RETURN pgmq._validate_words('routing_key', routing_key, '');
CREATE FUNCTION pgmq.validate_topic_pattern(pattern text) RETURNS boolean IMMUTABLE
RETURN pgmq._validate_words('pattern', pattern, '*#');

CREATE FUNCTION pgmq._require_text(argument text, value text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF coalesce(value, '') = '' THEN
        RAISE '% cannot be NULL or empty', argument;
    END IF;
END $$;

CREATE FUNCTION pgmq.bind_topic(pattern text, queue_name text) RETURNS void
BEGIN ATOMIC
    SELECT pgmq.validate_topic_pattern(pattern), pgmq._require_text('queue_name', queue_name), pgmq._require_queue(queue_name);
    INSERT INTO pgmq.topic_bindings VALUES (bind_topic.pattern, bind_topic.queue_name) ON CONFLICT DO NOTHING;
END;

CREATE FUNCTION pgmq.unbind_topic(pattern text, queue_name text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM pgmq._require_text('pattern', pattern), pgmq._require_text('queue_name', queue_name);
    DELETE FROM pgmq.topic_bindings AS b WHERE (b.pattern, b.queue_name) = (unbind_topic.pattern, unbind_topic.queue_name);
    RETURN FOUND;
END $$;

CREATE FUNCTION pgmq.list_topic_bindings() RETURNS TABLE (pattern text, queue_name text, bound_at timestamptz, compiled_regex text) STABLE
BEGIN ATOMIC
    SELECT * FROM pgmq.topic_bindings ORDER BY 3 DESC, 1, 2;
END;

CREATE FUNCTION pgmq.list_topic_bindings(queue_name text)
RETURNS TABLE (pattern text, queue_name text, bound_at timestamptz, compiled_regex text) STABLE
BEGIN ATOMIC
    SELECT * FROM pgmq.topic_bindings AS b WHERE b.queue_name = $1 ORDER BY 3 DESC, 1;
END;

CREATE FUNCTION pgmq.test_routing(routing_key text) RETURNS TABLE (pattern text, queue_name text, compiled_regex text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM pgmq.validate_routing_key(routing_key);
    RETURN QUERY SELECT b.pattern, b.queue_name, b.compiled_regex FROM pgmq.topic_bindings AS b WHERE routing_key ~ b.compiled_regex ORDER BY 1, 2;
END $$;

CREATE FUNCTION pgmq.send_batch_topic(routing_key text, msgs jsonb[], headers jsonb[], delay timestamptz)
RETURNS TABLE (queue_name text, msg_id bigint) LANGUAGE plpgsql AS $$
DECLARE
    targets pg_catalog.text[] := ARRAY(SELECT DISTINCT r.queue_name FROM pgmq.test_routing(routing_key) AS r ORDER BY 1);
BEGIN
    PERFORM pgmq._validate_batch_params(msgs, headers);
    FOREACH queue_name IN ARRAY targets LOOP
        RETURN QUERY SELECT queue_name, pgmq.send_batch(queue_name, msgs, headers, delay);
    END LOOP;
END $$;

CREATE FUNCTION pgmq.send_batch_topic(routing_key text, msgs jsonb[], headers jsonb[], delay integer)
RETURNS TABLE (queue_name text, msg_id bigint)
BEGIN ATOMIC SELECT * FROM pgmq.send_batch_topic(routing_key, msgs, headers, clock_timestamp() + delay * interval '1 s'); END;
CREATE FUNCTION pgmq.send_batch_topic(routing_key text, msgs jsonb[], headers jsonb[]) RETURNS TABLE (queue_name text, msg_id bigint)
BEGIN ATOMIC SELECT * FROM pgmq.send_batch_topic(routing_key, msgs, headers, 0); END;
CREATE FUNCTION pgmq.send_batch_topic(routing_key text, msgs jsonb[], delay timestamptz) RETURNS TABLE (queue_name text, msg_id bigint)
BEGIN ATOMIC SELECT * FROM pgmq.send_batch_topic(routing_key, msgs, NULL::jsonb[], delay); END;
CREATE FUNCTION pgmq.send_batch_topic(routing_key text, msgs jsonb[], delay integer) RETURNS TABLE (queue_name text, msg_id bigint)
BEGIN ATOMIC SELECT * FROM pgmq.send_batch_topic(routing_key, msgs, NULL::jsonb[], delay); END;
CREATE FUNCTION pgmq.send_batch_topic(routing_key text, msgs jsonb[]) RETURNS TABLE (queue_name text, msg_id bigint)
BEGIN ATOMIC SELECT * FROM pgmq.send_batch_topic(routing_key, msgs, NULL::jsonb[], 0); END;

CREATE FUNCTION pgmq.send_topic(routing_key text, msg jsonb, headers jsonb, delay integer) RETURNS integer
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF msg IS NULL THEN
        RAISE 'msg cannot be NULL';
    ELSIF delay < 0 THEN
        RAISE 'delay cannot be negative';
    END IF;
    RETURN (SELECT count(*) FROM pgmq.send_batch_topic(routing_key, ARRAY[msg], ARRAY[headers], delay));
END $$;

CREATE FUNCTION pgmq.send_topic(routing_key text, msg jsonb, delay integer) RETURNS integer
RETURN pgmq.send_topic(routing_key, msg, NULL::jsonb, delay);
CREATE FUNCTION pgmq.send_topic(routing_key text, msg jsonb) RETURNS integer
RETURN pgmq.send_topic(routing_key, msg, NULL::jsonb, 0);

