

---- Functions of version 1.5 that default privileges have closed

-- The packages and the console call these successors as soon as they exist, in the place of the
-- older function or beside it. An administrator's REVOKE looks the same, so this grants nothing.
DO $$
DECLARE
    pairs regprocedure[] := ARRAY[
        ['job_resume(bigint, uuid)', 'job_records(bigint, uuid)'],
        ['job_resume(bigint, uuid)', 'job_has_progressed(bigint, uuid)'],
        ['job_steps(text, uuid, text)', 'job_history(text, uuid, text)'],
        ['job_steps(text, uuid, text)', 'job_long_jobs(text, text, text, uuid, text, int, text)']];
    script_path text := pg_catalog.current_setting('search_path');
    closed record;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    FOR closed IN
        SELECT coalesce(quote_ident(rolname), 'PUBLIC') AS role,
            string_agg(DISTINCT pairs[n][2]::text, ', ') AS routines
        FROM generate_subscripts(pairs, 1) AS n JOIN pg_proc AS p ON p.oid = pairs[n][1],
            aclexplode(coalesce(proacl, acldefault('f', proowner))) AS a
            LEFT JOIN pg_roles AS r ON r.oid = a.grantee
        WHERE NOT has_function_privilege(coalesce(rolname, 'public'), pairs[n][2], 'EXECUTE')
        GROUP BY 1 ORDER BY 1
    LOOP
        RAISE WARNING 'role % may not call functions that the packages need for long jobs',
            closed.role
        USING HINT = format('Unless you have intended this, run: '
                            'GRANT EXECUTE ON FUNCTION %s TO %s', closed.routines, closed.role);
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;
