-- qlog 1.3 to 1.4.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit


---- Objects that a dump would no longer restore

-- A stored query remembers how many columns a function had, and goes on working when the function gains more. But a dump names the
-- columns of WITH ORDINALITY and of ROWS FROM by position, so that the name of a later column would go to one of the new ones.
DO $grown$
DECLARE
    script_path text := pg_catalog.current_setting('search_path');
    item record;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    FOR item IN
        WITH grown (function, columns) AS (
            SELECT p.oid, cardinality(proallargtypes) FROM pg_proc AS p JOIN pg_extension AS e ON e.extnamespace = p.pronamespace
            WHERE extname = 'qlog' AND proname IN ('qlog_leases', 'qlog_stat_consumer_groups') AND pronargs = 0
            UNION ALL
            -- These get their eighth column from the update of pgmq, which may come later.
            SELECT p.oid, 8 FROM pg_proc AS p JOIN pg_extension AS e ON e.extnamespace = p.pronamespace
            WHERE extname = 'pgmq' AND proname IN ('metrics', 'metrics_all')),
        stored (classid, objid, object, tree) AS (
            SELECT tableoid, oid, CASE rulename WHEN '_RETURN' THEN pg_describe_object('pg_class'::regclass, ev_class, 0) END,
                   concat(ev_qual, ev_action) FROM pg_rewrite
            UNION ALL
            SELECT tableoid, oid, NULL, prosqlbody::text FROM pg_proc
            UNION ALL
            SELECT tableoid, oid, NULL, concat(polqual, polwithcheck) FROM pg_policy)
        SELECT DISTINCT coalesce(s.object, pg_describe_object(s.classid, s.objid, 0)) AS object, g.function::regprocedure::text AS function
        FROM grown AS g
        JOIN pg_depend AS d ON (d.refclassid, d.refobjid) = ('pg_proc'::regclass, g.function)
        JOIN stored AS s ON (s.classid, s.objid) = (d.classid, d.objid),
        -- Each piece begins with one function of a FROM item. After it comes another function, or whether the rows are numbered.
        string_to_table(s.tree, '{RANGETBLFUNCTION ') AS piece
        WHERE starts_with(piece, format(':funcexpr {FUNCEXPR :funcid %s ', g.function))
          AND substring(piece FROM ':funccolcount (\d+) [^}]*\}(?: $|\) :funcordinality true)')::int < g.columns
        ORDER BY 1, 2
    LOOP
        RAISE WARNING '% would not be restored rightly from a dump or by pg_upgrade', item.object
        USING DETAIL = format('It reads %s in ROWS FROM or WITH ORDINALITY, and was created before that function gained columns.', item.function),
              HINT = 'Update all extensions of qlog, then drop it and create it again. If it lists the function''s columns, add the new ones.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $grown$;
