-- qlog 1.9 to 1.10. A new installation runs qlog--1.10.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.10 adds.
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
        'queue_message_leases(text, uuid)', 'qlog_disk_usage()', 'qlog_disk_usage']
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
            MESSAGE = 'qlog 1.10 needs names that other objects have: '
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
        RAISE WARNING 'qlog 1.10 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- Who holds a message

CREATE FUNCTION queue_message_leases(queue text, message_id uuid)
RETURNS TABLE (consumer_group text, lease_id bigint)
AS 'MODULE_PATHNAME', 'queue_message_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_message_leases(text, uuid) IS
'Returns the leases that hold a message now, with their consumer groups.
Returns no row if the message is not leased, or if message_id is NULL.
Errors: 42704, 42501 (no SELECT on qlog_messages), 22004, XX001.';


---- Who uses the disk

CREATE FUNCTION qlog_disk_usage(OUT kind text, OUT database text, OUT queue text, OUT log_id bigint, OUT files bigint, OUT bytes bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_disk_usage_view' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_disk_usage() IS 'Rows of the view qlog_disk_usage.';
REVOKE ALL ON FUNCTION qlog_disk_usage() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_disk_usage() TO pg_monitor;
CREATE VIEW qlog_disk_usage AS SELECT * FROM qlog_disk_usage();
COMMENT ON VIEW qlog_disk_usage IS
'Shows the disk space of all files of qlog, by kind of file and by queue.
The sum of its bytes is what du counts.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_disk_usage TO pg_monitor;
