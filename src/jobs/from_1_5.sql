-- qlog_jobs 1.5 to 1.6. The shared parts of src/jobs replace each function and view in place.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.6 adds.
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
        'job_named_wait(bigint, uuid, text, text[], qlog_interval)',
        'job_reset_attempts(bigint, uuid)']
    LOOP
        names := pg_catalog.array_append(names, pg_catalog.split_part(added, '(', 1));
        CONTINUE WHEN pg_catalog.to_regprocedure(place || added) IS NULL;
        clashes := pg_catalog.array_append(clashes, place || added);
    END LOOP;

    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog_jobs 1.6 needs names that other objects have: '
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
        RAISE WARNING 'qlog_jobs 1.6 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find that of qlog_jobs.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;

-- privileges.sql leaves these objects alone, so that an administrator's grants stay.
SELECT pg_catalog.set_config('qlog_jobs.kept_objects', ARRAY(
    SELECT objid FROM pg_catalog.pg_depend AS d JOIN pg_catalog.pg_extension AS e
        ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
    WHERE e.extname = 'qlog_jobs')::text, true);

-- These have no OR REPLACE.
DROP POLICY reading ON _qlog_jobs.outcomes_to_list;
DROP TRIGGER commit_adding ON _qlog_jobs.notes;
DROP EVENT TRIGGER qlog_jobs_restored_grants;
