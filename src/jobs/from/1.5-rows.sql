

---- After the parts, from version 1.5

-- Default privileges may have closed these successors, which the packages and the console call.
-- An administrator's REVOKE looks the same, so this grants nothing.
DO $$
DECLARE
    pairs regprocedure[] := ARRAY[
        ['@extschema@.job_resume(bigint, uuid)', '@extschema@.job_records(bigint, uuid)'],
        ['@extschema@.job_resume(bigint, uuid)', '@extschema@.job_has_progressed(bigint, uuid)'],
        ['@extschema@.job_steps(text, uuid, text)', '@extschema@.job_history(text, uuid, text)'],
        ['@extschema@.job_steps(text, uuid, text)', '@extschema@.job_long_jobs(text, text, text, uuid, text, int, text)']];
    closed record;
BEGIN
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
END $$;
