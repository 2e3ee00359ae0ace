-- qlog_jobs 1.3 to 1.5. This names the roles and objects that the update affects. Then come the
-- released update to 1.4, and the update from there.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

DO $$
DECLARE
    row_types oid[] := ARRAY['job_flows'::regtype, 'job_flows[]'::regtype];
    script_path text := pg_catalog.current_setting('search_path');
    item record;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    FOR item IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class AS c,
            LATERAL (SELECT c.relacl UNION ALL
                     SELECT attacl FROM pg_attribute WHERE attrelid = c.oid) AS l (acl),
            aclexplode(l.acl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace AND a.grantee <> c.relowner
            -- Version 1.3 has itself granted the other relations to PUBLIC.
            AND (a.grantee <> 0 OR c.relname IN ('flows', 'members', 'reports'))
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
    PERFORM set_config('search_path', script_path, true);
END $$;
