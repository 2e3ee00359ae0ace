

---- A restore drops the grants on the internal tables and the closed functions, as the updates do

-- Lists the privileges on the internal tables and views: those of now, and those of installation.
CREATE VIEW _qlog_jobs.privileges AS
    SELECT c.oid::regclass AS relation, l.is_initial,
        p.privilege_type || coalesce(' (' || quote_ident(l.attname) || ')', '') AS privilege,
        CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END AS role
    FROM pg_catalog.pg_class AS c,
        LATERAL (SELECT false, NULL, c.relacl
                 UNION ALL
                 SELECT false, attname, attacl FROM pg_catalog.pg_attribute WHERE attrelid = c.oid
                 UNION ALL
                 SELECT true, attname, initprivs FROM pg_catalog.pg_init_privs
                 LEFT JOIN pg_catalog.pg_attribute ON attrelid = objoid AND attnum = objsubid
                 WHERE objoid = c.oid AND classoid = c.tableoid) AS l (is_initial, attname, acl),
        pg_catalog.aclexplode(l.acl) AS p
    WHERE c.relnamespace = '_qlog_jobs'::regnamespace::oid AND p.grantee <> c.relowner;

-- Grants come after all rows of a dump, so only an event trigger can see them. It has no SET
-- clause, because it knows a restore by the empty search_path that every dump sets.
CREATE FUNCTION _qlog_jobs.drop_restored_grants() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
    extra pg_catalog.record;
    regrants pg_catalog.text;
BEGIN
    IF pg_catalog.current_setting('search_path') OPERATOR(pg_catalog.<>) '' THEN
        RETURN;
    -- Any role's GRANT comes here, but a restore of this extension takes a superuser.
    ELSIF strpos(current_query(), '_qlog_jobs.') = 0
        OR NOT has_table_privilege('_qlog_jobs.privileges', 'SELECT') THEN
        RETURN;
    END IF;
    -- A role may keep what it has been given in the place of PUBLIC.
    FOR extra IN
        WITH present AS (
            SELECT relation, role, privilege FROM _qlog_jobs.privileges WHERE NOT is_initial),
        initial AS (SELECT relation, role, privilege FROM _qlog_jobs.privileges WHERE is_initial),
        withdrawn AS (TABLE initial EXCEPT TABLE present),
        allowed AS (
            TABLE initial UNION
            SELECT p.* FROM present AS p JOIN withdrawn AS w USING (relation, privilege)
            WHERE w.role = 'PUBLIC')
        SELECT relation, role, (
            SELECT string_agg(format('GRANT %s ON %s TO %s;', privilege, relation, role), '')
            FROM allowed AS a WHERE (a.relation, a.role) = (e.relation, e.role)) AS grants
        FROM (TABLE present EXCEPT TABLE allowed) AS e GROUP BY 1, 2
    LOOP
        RAISE WARNING 'the grant on the internal relation % to % is not restored',
            extra.relation, extra.role;
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', extra.relation, extra.role);
        regrants := concat(regrants, extra.grants);
    END LOOP;

    -- A function is closed unless the installation has given it to PUBLIC.
    FOR extra IN
        SELECT DISTINCT p.oid::pg_catalog.regprocedure AS routine,
            CASE a.grantee WHEN 0 THEN 'PUBLIC'
                           ELSE a.grantee::pg_catalog.regrole::pg_catalog.text END AS role
        FROM pg_catalog.pg_proc AS p
        JOIN pg_catalog.pg_init_privs AS i ON (i.classoid, i.objoid) = (p.tableoid, p.oid),
            aclexplode(p.proacl) AS a
        WHERE p.pronamespace = '_qlog_jobs'::pg_catalog.regnamespace AND a.grantee <> p.proowner
            AND NOT EXISTS (SELECT FROM aclexplode(i.initprivs) WHERE grantee = 0)
    LOOP
        RAISE WARNING 'the grant on the internal function % to % is not restored',
            extra.routine, extra.role;
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', extra.routine, extra.role);
    END LOOP;

    -- These come last, because they fire this trigger again.
    EXECUTE coalesce(regrants, '');
END $$;

CREATE EVENT TRIGGER qlog_jobs_restored_grants ON ddl_command_end WHEN TAG IN ('GRANT')
EXECUTE FUNCTION _qlog_jobs.drop_restored_grants();
