-- qlog 1.7 to 1.8. A new installation runs qlog--1.8.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.8 adds.
DO $$
DECLARE
    place text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.');
    script_path text := pg_catalog.current_setting('search_path');
    added text;
    names text[];
    clashes text[];
    other text;
BEGIN
    FOREACH added IN ARRAY ARRAY[
        'qlog_citus_two_phase(boolean)']
    LOOP
        IF added LIKE '%)' THEN
            names := pg_catalog.array_append(names, pg_catalog.split_part(added, '(', 1));
            CONTINUE WHEN pg_catalog.to_regprocedure(place || added) IS NULL;
        ELSE
            CONTINUE WHEN pg_catalog.to_regclass(place || added) IS NULL
                AND pg_catalog.to_regtype(place || added) IS NULL;
        END IF;
        clashes := pg_catalog.array_append(clashes, place || added);
    END LOOP;

    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog 1.8 needs names that other objects have: '
                || array_to_string(clashes, ', '),
            HINT = 'Rename these objects or move them to another schema, and run the update again.';
    END IF;
    FOR other IN
        SELECT p.oid::regprocedure FROM pg_proc AS p
        WHERE proname = ANY (names) AND NOT EXISTS (
            SELECT FROM pg_depend AS d
            JOIN pg_extension AS e ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
            WHERE (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
                AND e.extname IN ('qlog', 'qlog_jobs', 'qlog_router'))
        ORDER BY p.oid
    LOOP
        RAISE WARNING 'qlog 1.8 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- Queues on the coordinator of Citus

CREATE FUNCTION qlog_citus_two_phase(enable boolean DEFAULT true) RETURNS boolean
AS 'MODULE_PATHNAME', 'qlog_citus_two_phase' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_citus_two_phase(boolean) IS
'Makes the pushes and acks of a Citus coordinator atomic with the rows of a single
  worker, by a commit in two phases.
It holds for this database until a call with false, and warns if workers have queues.
Returns whether the call has changed anything.
Errors: 42501 (not a superuser), 55000 (not a coordinator), 42P06 (an ordinary role has
  the schema _qlog_citus), 25006, 57P03.';
REVOKE ALL ON FUNCTION qlog_citus_two_phase(boolean) FROM PUBLIC;


---- The comments of the longer pushes, which are C functions

COMMENT ON FUNCTION queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_1_1 too.';
COMMENT ON FUNCTION queue_push(qlog_queue, text, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_1_1 too.';
COMMENT ON FUNCTION queue_push(qlog_queue, json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_1_1 too.';
COMMENT ON FUNCTION queue_push(qlog_queue, jsonb, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_1_1 too.';
COMMENT ON FUNCTION queue_push(qlog_queue, bytea, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_1_1 too.';
COMMENT ON FUNCTION queue_push_batch(qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_batch_1_1 too.';
COMMENT ON FUNCTION queue_push_batch_bytea(qlog_queue, bytea[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text) IS
'This longer form adds on_duplicate, and needs the privilege EXECUTE on queue_push_batch_bytea_1_1 too.';
