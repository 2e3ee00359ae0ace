-- qlog 1.5 to 1.6.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.6 adds.
DO $$
DECLARE
    place text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.');
    script_path text := pg_catalog.current_setting('search_path');
    added text;
    names text[];
    clashes text[];
    other text;
BEGIN
    FOREACH added IN ARRAY ARRAY[
        'qlog_claim_deaths(text[], text)',
        'qlog_confirm_deaths(text, text, bytea)',
        'qlog_devices',
        'qlog_devices()',
        'qlog_last_ticks',
        'qlog_tick_state(text, uuid)']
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

    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog 1.6 needs names that other objects have: '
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
        RAISE WARNING 'qlog 1.6 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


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


---- The space on each device

CREATE FUNCTION qlog_devices(OUT directory text, OUT shared_logs text[], OUT used_bytes bigint, OUT free_bytes bigint,
                             OUT used_pct double precision, OUT reserve_bytes bigint, OUT stops_pushes boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_devices_view' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 3;
COMMENT ON FUNCTION qlog_devices() IS 'Rows of the view qlog_devices.';
REVOKE ALL ON FUNCTION qlog_devices() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_devices() TO pg_monitor;
CREATE VIEW qlog_devices AS SELECT * FROM qlog_devices();
COMMENT ON VIEW qlog_devices IS
'Shows the space on each file system that holds files of qlog.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_devices TO pg_monitor;


---- The last ticks of schedules

CREATE FUNCTION qlog_tick_state(queue text, message_id uuid, OUT state text, OUT consumer_group text, OUT attempt int, OUT error text)
RETURNS record
AS 'MODULE_PATHNAME', 'qlog_tick_state' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_tick_state(text, uuid) IS
'Internal: says what has become of the message of a tick.
The view qlog_last_ticks calls it.';
GRANT EXECUTE ON FUNCTION qlog_tick_state(text, uuid) TO PUBLIC;

-- A role that is kept from qlog_schedules is kept from this view too.
CREATE VIEW qlog_last_ticks WITH (security_invoker) AS
    SELECT s.queue, s.name, s.last_at AS tick, s.last_message_id AS message_id, t.state, t.consumer_group, t.attempt, t.error
    FROM qlog_schedules AS s CROSS JOIN LATERAL qlog_tick_state(s.queue, s.last_message_id) AS t;
COMMENT ON VIEW qlog_last_ticks IS
'Says what has become of the last tick of each schedule in qlog_schedules.
The error is NULL for a role that may not read the queue''s dead letters.';
GRANT SELECT ON qlog_last_ticks TO PUBLIC;

-- The view keeps the options that an administrator has given it.
-- pg_get_viewdef leaves the variadic jsonb_build_object unqualified, and another role could then add a closer match.
DO $metrics$
BEGIN
    EXECUTE (SELECT pg_catalog.format('CREATE OR REPLACE VIEW qlog_metrics %s AS %s UNION ALL %s',
                                      'WITH (' || pg_catalog.array_to_string(reloptions, ', ') || ')',
                                      pg_catalog.rtrim(pg_catalog.regexp_replace(pg_catalog.pg_get_viewdef(oid),
                                          '(?<![.])jsonb_build_object[(]', 'pg_catalog.jsonb_build_object(', 'g'), ';'), $branch$
        SELECT 'qlog_' || finding,
               pg_catalog.jsonb_build_object('database', current_database(), 'queue', queue), max(found)::double precision, 'schedule'
        FROM (SELECT DISTINCT queue, finding, 0 AS found FROM qlog_schedules, (VALUES ('schedule_dead'), ('schedule_unconsumed')) AS f (finding)
              UNION ALL
              SELECT queue, finding, 1 FROM qlog_health() WHERE finding IN ('schedule_dead', 'schedule_unconsumed')) AS h
        WHERE (SELECT state IN ('ready', 'standby') FROM server)
        GROUP BY finding, queue$branch$)
             FROM pg_catalog.pg_class WHERE oid = 'qlog_metrics'::regclass::oid);
END $metrics$;


---- handler_set without a function

-- Replacing the function keeps its privileges, and the views that call it.
CREATE OR REPLACE FUNCTION handler_set(
    queue text, function text DEFAULT NULL, consumer_group text DEFAULT NULL, workers bigint DEFAULT NULL,
    batch bigint DEFAULT NULL, timeout qlog_value DEFAULT NULL, outcomes qlog_value DEFAULT NULL)
RETURNS void AS 'MODULE_PATHNAME' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION handler_set(text, text, text, bigint, bigint, qlog_value, qlog_value) IS
'Makes the server call a function for each message of a consumer group, as the current
  role.
A new handler has 1 worker, batches of 1, a timeout of 5 minutes and no outcomes.
When a handler is changed, an argument that is not given keeps its value.
Errors: 42883 (no such function), 42725 (several), 42809 (unsuitable function),
  55000 (qlog_jobs is missing), 22023 (option out of range), 42501, 42704, 22004, 25006.';


---- Deaths that the runners report

CREATE FUNCTION qlog_claim_deaths(queues text[], consumer_group text,
                                  OUT queue text, OUT first_place bytea, OUT end_place bytea, OUT dropped bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_claim_deaths' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_claim_deaths(text[], text) IS
'Internal: gives a runner the places of messages that have died without an answer.
No other runner gets them for 30 seconds.
It leaves out the queues on which the role lacks the privilege pop.';
GRANT EXECUTE ON FUNCTION qlog_claim_deaths(text[], text) TO PUBLIC;

CREATE FUNCTION qlog_confirm_deaths(queue text, consumer_group text, end_place bytea) RETURNS void
AS 'MODULE_PATHNAME', 'qlog_confirm_deaths' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_confirm_deaths(text, text, bytea) IS
'Internal: says that a runner has reported what qlog_claim_deaths gave it.
It takes effect at once.';
GRANT EXECUTE ON FUNCTION qlog_confirm_deaths(text, text, bytea) TO PUBLIC;
