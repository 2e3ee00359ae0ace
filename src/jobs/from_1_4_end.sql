

---- What the update from version 1.4 does after the shared parts

DO $$
DECLARE
    kept oid[] := pg_catalog.current_setting('qlog_jobs.kept_objects');
    script_path text := pg_catalog.current_setting('search_path');
    dumped oid[];
    owner regrole;
    item record;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    SELECT extconfig INTO dumped FROM pg_extension WHERE extname = 'qlog_jobs';
    SELECT relowner INTO owner FROM pg_class WHERE oid = '_qlog_jobs.flows'::regclass;

    -- The older functions act as their owner, who may no longer be a superuser.
    FOR item IN
        SELECT o.type, o.identity
        FROM pg_extension AS e
        JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e'),
            pg_identify_object(d.classid, d.objid, 0) AS o
        WHERE e.extname = 'qlog_jobs' AND d.objid <> ALL (kept)
            AND o.type IN ('table', 'view', 'sequence', 'function', 'procedure')
    LOOP
        EXECUTE format('ALTER %s %s OWNER TO %s', item.type, item.identity, owner);
    END LOOP;

    -- A role that could read all tables of a dump can go on making dumps. The grant is the
    -- administrator's, and so must not count as one of the installation.
    FOR item IN
        SELECT added::regclass AS relation, reader.role
        FROM unnest(dumped) AS added,
            (SELECT a.grantee::regrole AS role FROM pg_class AS c, aclexplode(c.relacl) AS a
             WHERE c.oid = ANY (dumped) AND c.oid = ANY (kept) AND a.privilege_type = 'SELECT'
                 AND a.grantee NOT IN (0, c.relowner)
             GROUP BY 1 HAVING array_agg(c.relname) @> '{outcomes, steps, flows, members}')
                AS reader
        WHERE added <> ALL (kept)
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', item.relation, item.role);
        DELETE FROM pg_init_privs
        WHERE (classoid, objoid) = ('pg_class'::regclass, item.relation);
    END LOOP;
    PERFORM set_config('qlog_jobs.kept_objects', '', true);
    PERFORM set_config('search_path', script_path, true);
END $$;
