-- qlog_jobs 1.3 to 1.5. This names the roles and objects that the update affects. The build appends
-- the update to 1.4, and the update from there.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

SET LOCAL search_path = pg_catalog, pg_temp;

-- The database may have objects of its own with the names that version 1.4 adds.
DO $$
DECLARE
    place text := '@extschema@.';
    added text;
    names text[];
    clashes text[];
    other text;
BEGIN
    FOREACH added IN ARRAY ARRAY[
        'flow_set(uuid, timestamptz, json)',
        'flow_wait(uuid, interval, text, text, uuid)',
        'job_forget_steps(bigint, uuid)',
        'job_held_flows',
        'job_restart(text, uuid, text)',
        'job_resume(bigint, uuid)',
        'job_send(text, uuid, text, json, text)',
        'job_sleep(bigint, uuid, text, interval, timestamptz)',
        'job_step(bigint, uuid, text, text)',
        'job_steps(text, uuid, text)',
        'job_suspend(bigint, uuid, text)',
        'job_wait_for(bigint, uuid, text, interval)']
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

    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog_jobs 1.4 needs names that other objects have: '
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
        RAISE WARNING 'qlog_jobs 1.4 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog_jobs.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
END $$;

DO $$
DECLARE
    row_types oid[] := ARRAY['@extschema@.job_flows'::regtype, '@extschema@.job_flows[]'::regtype];
    item record;
BEGIN
    FOR item IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class AS c,
            LATERAL (SELECT c.relacl UNION ALL
                     SELECT attacl FROM pg_attribute WHERE attrelid = c.oid) AS l (acl),
            aclexplode(l.acl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace AND a.grantee <> c.relowner
            -- Version 1.3 has itself granted the other relations to PUBLIC.
            AND (a.grantee <> 0 OR c.relname IN ('flows', 'members', 'reports'))
            -- If CREATE EXTENSION runs this script, nobody has had these privileges yet.
            AND current_setting('qlog_jobs.installed_at', true)
                IS DISTINCT FROM statement_timestamp()::text
        GROUP BY 1 ORDER BY 1
    LOOP
        RAISE WARNING 'role % loses its privileges on the tables in schema _qlog_jobs', item.role
        USING DETAIL = 'They would open the results of all queues. Without them, pg_dump fails.',
              HINT = 'If the role makes backups, grant it pg_read_all_data.';
    END LOOP;

    FOR item IN
        SELECT DISTINCT pg_describe_object(d.classid, d.objid, d.objsubid) AS object
        FROM pg_depend AS d
        WHERE d.refclassid = 'pg_type'::regclass AND d.refobjid = ANY (row_types)
            AND d.deptype = 'n'
        ORDER BY 1
    LOOP
        RAISE WARNING '% uses the type job_flows, which gains three columns', item.object
        USING DETAIL = 'A function that builds such rows may fail, and so does the restore of '
                       'such values from an earlier dump.',
              HINT = 'Add deadline, stopped_by and held_since where it lists the columns, or '
                     'create it again. Then take a new dump.';
    END LOOP;
END $$;
