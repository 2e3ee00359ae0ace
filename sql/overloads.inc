-- The lenient overloads. The build puts this text at the end of the update scripts of qlog and qlog_router.
--
-- Drivers send an integer as a partition, a bigint as a batch, and an id as varchar. The released declarations cannot change for
-- that, because drivers also ask them for the types of untyped parameters. So each gets one overload, which converts and calls it.
-- The overload takes the queue as a qlog_queue. PostgreSQL prefers text to that, and so picks the overload only if nothing else fits.
-- The functions that begin with a lease id can have none. Any second form fits queue_ack($1, $2) with untyped parameters, and PostgreSQL
-- then chooses only by a string type or a preferred type, which neither bigint nor uuid[] is.

DO $types$
DECLARE
    item record;
    source text;
BEGIN
    FOR item IN SELECT * FROM (VALUES
        ('qlog_queue', 'qlog_name', 'S', 'text,varchar,name', 'the name of a queue'),
        ('qlog_queue_list', 'qlog_names', 'A', 'text[]', 'the names of several queues'),
        ('qlog_key', 'qlog_key', 'U', 'text,varchar,name,int2,int4,int8,numeric,uuid', 'a partition, a dedup id or a message id'),
        ('qlog_value', 'qlog_value', 'U', 'text,varchar,json,jsonb,int2,int4,int8,numeric,float4,float8,bool,interval', 'options or their values'))
        AS types (name, io_prefix, category, sources, meaning)
    LOOP
        EXECUTE pg_catalog.format($$
            CREATE TYPE %1$s;
            CREATE FUNCTION %4$s_in(cstring) RETURNS %1$s AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
            CREATE FUNCTION %4$s_out(%1$s) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
            CREATE FUNCTION %4$s_recv(internal) RETURNS %1$s AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
            CREATE FUNCTION %4$s_send(%1$s) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
            CREATE TYPE %1$s (INPUT = %4$s_in, OUTPUT = %4$s_out, RECEIVE = %4$s_recv, SEND = %4$s_send,
                              LIKE = pg_catalog.text, CATEGORY = '%2$s');
            COMMENT ON FUNCTION %4$s_in(cstring) IS 'I/O';
            COMMENT ON FUNCTION %4$s_out(%1$s) IS 'I/O';
            COMMENT ON FUNCTION %4$s_recv(internal) IS 'I/O';
            COMMENT ON FUNCTION %4$s_send(%1$s) IS 'I/O';
            COMMENT ON TYPE %1$s IS 'Internal: an argument that holds %3$s.'
            $$::text, item.name, item.category, item.meaning, item.io_prefix);
        FOREACH source IN ARRAY pg_catalog.string_to_array(item.sources, ','::text) LOOP
            EXECUTE pg_catalog.format('CREATE CAST (%s AS %s) WITH INOUT AS IMPLICIT'::text, source, item.name);
        END LOOP;
    END LOOP;
END $types$;

-- A char(n) loses its padding, as it does in a cast to text.
CREATE FUNCTION qlog_name_from_char(bpchar) RETURNS qlog_queue AS 'rtrim1' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_name_from_char(bpchar) IS 'I/O';
CREATE CAST (bpchar AS qlog_queue) WITH FUNCTION qlog_name_from_char(bpchar) AS IMPLICIT;
CREATE FUNCTION qlog_key_from_char(bpchar) RETURNS qlog_key AS 'rtrim1' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_key_from_char(bpchar) IS 'I/O';
CREATE CAST (bpchar AS qlog_key) WITH FUNCTION qlog_key_from_char(bpchar) AS IMPLICIT;

-- A key may be a JSON string or number, and a list of keys an array of them. The functions name no schema, so they can be moved.
DO $json$
DECLARE
    source text;
BEGIN
    FOREACH source IN ARRAY ARRAY['json', 'jsonb'] LOOP
        EXECUTE pg_catalog.format($$
            CREATE FUNCTION qlog_key_from_%1$s(value pg_catalog.%1$s) RETURNS qlog_key
            LANGUAGE plpgsql STABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $body$ BEGIN
                IF %1$s_typeof(value) NOT IN ('string', 'number', 'null') THEN
                    RAISE invalid_parameter_value USING MESSAGE = 'a JSON ' || %1$s_typeof(value) || ' cannot be a partition or an id',
                        HINT = 'Pass a string or a number. Pass headers by name.';
                END IF;

                -- PostgreSQL's own error for these escapes would put the value into the server log.
                IF regexp_replace(value::text, $fine$\\\\|\\ud[89ab]..\\ud[c-f]..$fine$, '', 'gi') ~* $bad$\\u(0000|d[89a-f])$bad$ THEN
                    RAISE invalid_parameter_value USING MESSAGE = 'a partition or an id has an escape that is no character',
                        HINT = 'Leave out the character 0, and write surrogates in pairs.';
                END IF;
                RETURN value #>> '{}';
            END $body$;
            CREATE FUNCTION qlog_keys_from_%1$s(value pg_catalog.%1$s) RETURNS qlog_key[] STABLE STRICT PARALLEL SAFE
            RETURN ARRAY(SELECT qlog_key_from_%1$s(element) FROM pg_catalog.%1$s_array_elements($1) AS element);
            COMMENT ON FUNCTION qlog_key_from_%1$s(pg_catalog.%1$s) IS 'I/O';
            COMMENT ON FUNCTION qlog_keys_from_%1$s(pg_catalog.%1$s) IS 'I/O';
            CREATE CAST (pg_catalog.%1$s AS qlog_key) WITH FUNCTION qlog_key_from_%1$s(pg_catalog.%1$s) AS IMPLICIT;
            CREATE CAST (pg_catalog.%1$s AS qlog_key[]) WITH FUNCTION qlog_keys_from_%1$s(pg_catalog.%1$s) AS IMPLICIT
            $$::text, source);
    END LOOP;
END $json$;

-- The scripts declare the overloads of the pops themselves, with these types. A call with an untyped list of queues must keep to the
-- released form. Where it gives "fair", boolean is preferred to qlog_flag, which counts because both lists are of the same category.
-- Where it gives so many arguments that only that form used to fit, by_name keeps the form for one queue out: no untyped value fits anyenum.
CREATE DOMAIN qlog_flag AS pg_catalog.bool;
COMMENT ON DOMAIN qlog_flag IS 'Internal: an argument that holds a boolean.';
CREATE TYPE qlog_by_name AS ENUM ();
COMMENT ON TYPE qlog_by_name IS 'Internal: marks the place from which arguments must be given by name.';

DO $overloads$
DECLARE
    script_path text := pg_catalog.current_setting('search_path');
    schema text := pg_catalog.quote_ident(pg_catalog.current_schema());
    extension oid;
    routine record;
    form record;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    SELECT refobjid INTO STRICT extension FROM pg_depend
    WHERE (classid, objid, deptype) = ('pg_type'::regclass, (schema || '.qlog_queue')::regtype, 'e');

    -- A released routine gains arguments through a longer one named NAME_1_1, which its overload then calls instead.
    -- The longer one must check EXECUTE on the released one, or it would be a way around a REVOKE.
    FOR routine IN
        WITH member AS (
            SELECT p.* FROM pg_depend d JOIN pg_proc p ON (p.tableoid, p.oid) = (d.classid, d.objid)
            WHERE d.refobjid = extension AND d.deptype = 'e' AND p.pronamespace = schema::regnamespace AND p.proname ~ '^queue_'
              AND p.prokind = 'f')
        SELECT m.oid, m.proname, coalesce(longer.oid, m.oid) AS target
        FROM member m
        LEFT JOIN member longer ON longer.proname = m.proname || '_1_1'
                               AND starts_with(oidvectortypes(longer.proargtypes), oidvectortypes(m.proargtypes) || ',')
        WHERE m.proargnames[1] IN ('queue', 'queues') AND m.proname !~ '_1_1$|^queue_(pop|next)' AND m.proargtypes[0] IN ('text'::regtype, 'text[]'::regtype)
        ORDER BY m.oid
    LOOP
        -- The first argument gets another name, because PostgREST tells overloads apart only by names.
        -- "fair" is left out: with it, an untyped list of queues would fit two routines equally well.
        SELECT string_agg(concat_ws(' ', CASE WHEN n > 1 THEN quote_ident(name) WHEN name = 'queue' THEN 'queue_name' ELSE 'queue_names' END,
                                    coalesce(wide, type::text), CASE WHEN n > 1 THEN 'DEFAULT ' || fallback END), ', ' ORDER BY n) AS declared,
               string_agg(coalesce(wide, type::text), ', ' ORDER BY n) AS types,
               string_agg(format('%I => $%s', name, place) || CASE WHEN wide IS NULL THEN '' WHEN wide = 'bigint' THEN '::integer'
                                                                  WHEN wide LIKE '%[]' THEN '::text[]::' || type ELSE '::text::' || type END,
                          ', ' ORDER BY n) AS passed,
               count(wide) > 1 OR routine.target <> routine.oid AS needed,
               min(proname::text) AS callee
        INTO form
        FROM (SELECT p.proname, a.*, row_number() OVER (ORDER BY n) AS place, pg_get_function_arg_default(p.oid, n::int) AS fallback,
                     CASE WHEN n = 1 THEN schema || CASE name WHEN 'queue' THEN '.qlog_queue' ELSE '.qlog_queue_list' END
                          WHEN name IN ('partition', 'dedup_id', 'message_id') THEN schema || '.qlog_key'
                          WHEN name IN ('partitions', 'dedup_ids', 'message_ids') THEN schema || '.qlog_key[]'
                          WHEN name IN ('options', 'value') OR (name, type) = ('headers', 'json'::regtype) THEN schema || '.qlog_value'
                          WHEN type = 'integer'::regtype THEN 'bigint' END AS wide
              FROM pg_proc p, unnest(p.proargnames, coalesce(p.proallargtypes, p.proargtypes::oid[])::regtype[], p.proargmodes)
                              WITH ORDINALITY AS a (name, type, mode, n)
              WHERE p.oid = routine.target AND coalesce(mode, 'i') = 'i' AND name <> 'fair') AS arguments;
        CONTINUE WHEN NOT form.needed;

        EXECUTE (
            SELECT format('CREATE FUNCTION %s.%I(%s) RETURNS %s ', schema, routine.proname, form.declared,
                          coalesce('TABLE (' || columns || ')', pg_get_function_result(p.oid)))
                || format(CASE WHEN proretset THEN 'ROWS %s BEGIN ATOMIC SELECT * FROM %s.%I(%s); END' ELSE 'RETURN %2$s.%3$I(%4$s)' END,
                          prorows, schema, form.callee, form.passed)
            FROM pg_proc p,
            LATERAL (SELECT string_agg(format('%I %s', name, type::regtype), ', ' ORDER BY n)
                     FROM unnest(proargnames, proallargtypes, proargmodes) WITH ORDINALITY AS a (name, type, mode, n)
                     WHERE mode IN ('o', 't')) AS result (columns)
            WHERE p.oid = routine.target);
        EXECUTE format('COMMENT ON ROUTINE %s.%I(%s) IS %L', schema, routine.proname, form.types,
                       CASE WHEN routine.target = routine.oid THEN 'Overload: converts' ELSE 'This longer form converts' END
                       || format(' its arguments and calls %s, which needs the privilege EXECUTE too.', form.callee));
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $overloads$;
