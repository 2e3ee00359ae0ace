

---- The owner of the new objects

DO $$
DECLARE
    kept oid[] := current_setting('qlog_jobs.kept_objects');
    owner regrole;
    item record;
BEGIN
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
    PERFORM set_config('qlog_jobs.kept_objects', '', true);
END $$;
