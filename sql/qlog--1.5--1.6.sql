-- qlog 1.5 to 1.6. A new installation runs qlog--1.6.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit


---- Functions that an earlier update has left closed

-- The first scripts of 1.5 left qlog_stat_removals() to the default privileges, although qlog_metrics calls it. An administrator's
-- REVOKE looks the same, so this grants nothing. It names the roles that may read the other counters of queues.
DO $$
DECLARE
    removals regprocedure := 'qlog_stat_removals()';
    queues regprocedure := 'qlog_stat_queues()';
    script_path text := pg_catalog.current_setting('search_path');
    roles text;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    SELECT string_agg(DISTINCT coalesce(quote_ident(rolname), 'PUBLIC'), ', ') INTO roles
    FROM pg_proc AS p, aclexplode(coalesce(proacl, acldefault('f', proowner))) AS a LEFT JOIN pg_roles AS r ON r.oid = a.grantee
    WHERE p.oid = queues AND NOT has_function_privilege(coalesce(rolname, 'public'), removals, 'EXECUTE');
    IF roles IS NOT NULL THEN
        RAISE WARNING 'some roles cannot read qlog_metrics, because they may not call %', removals
        USING HINT = format('Unless you have intended this, run: GRANT EXECUTE ON FUNCTION %s TO %s', removals, roles);
    END IF;
    PERFORM set_config('search_path', script_path, true);
END $$;
