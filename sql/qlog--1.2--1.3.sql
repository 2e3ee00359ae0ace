-- qlog 1.2 to 1.3.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit


---- A view and the function of its name have the same columns

-- CREATE OR REPLACE refuses further OUT arguments, and a new function would lose the grants and views of the old one. Those views
-- go on reading the first columns, as they do when a table gains a column.
UPDATE pg_catalog.pg_proc AS short
SET proallargtypes = long.proallargtypes, proargmodes = long.proargmodes, proargnames = long.proargnames
FROM pg_catalog.pg_proc AS long,
     (VALUES ('qlog_leases()'::regprocedure::oid, 'qlog_leases_1_2()'::regprocedure::oid),
             ('qlog_stat_consumer_groups()'::regprocedure::oid, 'qlog_stat_consumer_groups_1_2()'::regprocedure::oid)) AS pair (short_id, long_id)
WHERE short.oid = short_id AND long.oid = long_id;

-- qlog_metrics reads one of these functions, and gets the definition that it has in a new database. It keeps its options.
-- pg_get_viewdef leaves the variadic jsonb_build_object unqualified, and another role could then add a closer match.
DO $metrics$
BEGIN
    EXECUTE (SELECT pg_catalog.format('CREATE OR REPLACE VIEW qlog_metrics %s AS %s',
                                      'WITH (' || pg_catalog.array_to_string(reloptions, ', ') || ')',
                                      pg_catalog.regexp_replace(pg_catalog.pg_get_viewdef(oid),
                                          '(?<![.])jsonb_build_object[(]', 'pg_catalog.jsonb_build_object(', 'g'))
             FROM pg_catalog.pg_class WHERE oid = 'qlog_metrics'::regclass::oid);
END $metrics$;


---- Views that show their readers all queues of their owner

-- qlog_check_setup() makes the same search.
DO $views$
DECLARE
    view regclass;
BEGIN
    FOR view IN
        SELECT DISTINCT v.oid
        FROM pg_catalog.pg_foreign_server AS s
        JOIN pg_catalog.pg_foreign_table AS t ON t.ftserver = s.oid
        JOIN pg_catalog.pg_depend AS d ON (d.refclassid, d.refobjid) = ('pg_catalog.pg_class'::regclass::oid, t.ftrelid)
        JOIN pg_catalog.pg_rewrite AS r ON (r.tableoid, r.oid) = (d.classid, d.objid)
        JOIN pg_catalog.pg_class AS v ON v.oid = r.ev_class AND v.relkind = 'v'
        WHERE s.srvname IN ('qlog_messages', 'queue_copy') AND coalesce(t.ftoptions[1], '') !~ '^view='
          AND coalesce(v.reloptions::text, '') !~ 'security_invoker'
        ORDER BY 1
    LOOP
        RAISE WARNING 'view % reads and changes messages with the privileges of its owner', view
        USING DETAIL = 'Before qlog 1.2, each reader needed its own privileges on the queues.',
              HINT = pg_catalog.format('If they still should, run ALTER VIEW %s SET (security_invoker = true). Otherwise set it to false.', view);
    END LOOP;
END $views$;

COMMENT ON VIEW qlog_stat_history IS
'Shows the traffic and backlog of queues in the last 1,440 periods of
  qlog.history_interval, by default a day of minutes.
It outlasts a restart.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

-- A dedup id cannot tell a runner what a schedule pushed before its time or its partition was edited. The table is unlogged, so that
-- no publication sends it to a subscriber that lacks it. Each role has its own rows, and so cannot hold back the ticks of another.
CREATE UNLOGGED TABLE qlog_ticks (
    pusher name DEFAULT CURRENT_USER, queue text COLLATE pg_catalog."C", schedule text COLLATE pg_catalog."C", tick timestamptz NOT NULL,
    PRIMARY KEY (pusher, queue, schedule));
COMMENT ON TABLE qlog_ticks IS
'Internal: holds the latest tick that the runners have pushed for each schedule.
They push only later ones.';
ALTER TABLE qlog_ticks ENABLE ROW LEVEL SECURITY;
CREATE POLICY own_rows ON qlog_ticks USING (pusher OPERATOR(pg_catalog.=) CURRENT_USER);
GRANT SELECT, INSERT, UPDATE, DELETE ON qlog_ticks TO PUBLIC;

COMMENT ON VIEW qlog_delayed_messages IS
'Lists the committed messages that are delayed, first those that have not entered their
  partition, in commit order.
Messages that wait for a retry are not listed.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
