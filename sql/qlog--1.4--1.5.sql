-- qlog 1.4 to 1.5.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.5 adds.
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
        'handler_drop(text, text)',
        'handler_run(text, text)',
        'handler_set(text, text, text, bigint, bigint, qlog_value, qlog_value)',
        'qlog_dumped_work',
        'qlog_guard_work()',
        'qlog_handlers',
        'qlog_handlers()',
        'qlog_restore_work()',
        'qlog_schedule_hold(bigint, qlog_role)',
        'qlog_schedule_shows(text, qlog_role, boolean)',
        'qlog_schedules',
        'qlog_stat_backlog',
        'qlog_stat_backlog()',
        'qlog_stat_removals',
        'qlog_stat_removals()',
        'qlog_stored_handlers',
        'qlog_stored_schedules',
        'queue_restore(text, qlog_export_row, regclass)',
        'schedule_drop(text, text)',
        'schedule_next(text, text, int, timestamptz)',
        'schedule_run(text, text)',
        'schedule_set(text, text, text, qlog_json, text, qlog_interval, text, qlog_json, '
            'boolean, boolean)']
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
            MESSAGE = 'qlog 1.5 needs names that other objects have: '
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
        RAISE WARNING 'qlog 1.5 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- Removed messages

CREATE FUNCTION qlog_stat_removals(OUT queue text, OUT by_purge bigint, OUT by_delete bigint, OUT by_cancel bigint,
                                   OUT by_replacement bigint, OUT by_ttl bigint, OUT by_retention bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_removals' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_removals() IS 'Rows of the view qlog_stat_removals.';
GRANT EXECUTE ON FUNCTION qlog_stat_removals() TO PUBLIC;
CREATE VIEW qlog_stat_removals AS SELECT * FROM qlog_stat_removals();
COMMENT ON VIEW qlog_stat_removals IS
'Counts the unfinished messages that were removed from each queue, by cause.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_removals TO PUBLIC;

CREATE FUNCTION qlog_stat_backlog(OUT queue text, OUT consumer_group text, OUT behind interval) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_backlog' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_backlog() IS 'Rows of the view qlog_stat_backlog.';
GRANT EXECUTE ON FUNCTION qlog_stat_backlog() TO PUBLIC;
CREATE VIEW qlog_stat_backlog AS SELECT * FROM qlog_stat_backlog();
COMMENT ON VIEW qlog_stat_backlog IS
'Shows how long the messages of each consumer group have waited for a consumer.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_backlog TO PUBLIC;

CREATE FUNCTION queue_restore(queue text, message qlog_export_row, ledger regclass) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_restore' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_restore(text, qlog_export_row, regclass) IS
'Pushes an exported message back to each consumer group that lacks it, like queue_import.
Returns false, and pushes nothing, if the ledger has the id, every group still has the
  message, or another message has its dedup id.
Errors: 23505 (another message has its number), and those of queue_import.';


---- The tables of handlers and schedules

-- Only qlog's functions write these tables. A row whose stamp is not this database's is a copy, and is held. The default
-- consumer group is ''.
CREATE TABLE qlog_stored_handlers (
    queue text COLLATE pg_catalog."C", consumer_group text COLLATE pg_catalog."C", function text NOT NULL,
    owner qlog_role NOT NULL, owner_name name NOT NULL, workers int NOT NULL, batch int NOT NULL, timeout interval NOT NULL,
    outcomes interval, stamp bigint NOT NULL,
    PRIMARY KEY (queue, consumer_group));
COMMENT ON TABLE qlog_stored_handlers IS
'Internal: holds the handlers of this database.
qlog keeps the rows; qlog_handlers lists the handlers.';

CREATE TABLE qlog_stored_schedules (
    queue text COLLATE pg_catalog."C", name text COLLATE pg_catalog."C", schedule text NOT NULL, payload json, payload_bytes bytea,
    time_zone text, catch_up interval, partition text, headers json, paused boolean NOT NULL DEFAULT false,
    skip_unfinished boolean NOT NULL DEFAULT false, owner qlog_role NOT NULL, next_at timestamptz, last_at timestamptz,
    last_message_id uuid, missed bigint NOT NULL DEFAULT 0, held text, due_at timestamptz, stamp bigint NOT NULL,
    PRIMARY KEY (queue, name));
COMMENT ON TABLE qlog_stored_schedules IS
'Internal: holds the schedules of this database.
qlog keeps the rows; qlog_schedules lists the schedules.';

-- due_at is when the server must next look at a schedule. It is NULL while the schedule is paused.
CREATE INDEX qlog_stored_schedules_due ON qlog_stored_schedules (stamp, due_at) WHERE due_at IS NOT NULL;

-- A grant on all tables, or a default privilege, must not open them.
ALTER TABLE qlog_stored_handlers ENABLE ROW LEVEL SECURITY;
ALTER TABLE qlog_stored_schedules ENABLE ROW LEVEL SECURITY;

-- The first copy of a subscription reads the tables, with a role that gets all their changes anyway.
CREATE POLICY readers ON qlog_stored_handlers FOR SELECT USING (true);
CREATE POLICY readers ON qlog_stored_schedules FOR SELECT
USING (pg_catalog.pg_has_role('pg_read_all_data', 'USAGE')
       OR (SELECT rolreplication FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) CURRENT_USER));

CREATE FUNCTION qlog_guard_work() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_guard_work' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_guard_work() IS
'Internal: keeps statements from changing the stored handlers and schedules, and stores
  the rows of a subscription as copies.
Errors: 42501 (an INSERT or UPDATE), 39P01 (unsuitable trigger).';
CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE ON qlog_stored_handlers FOR EACH ROW EXECUTE FUNCTION qlog_guard_work();
CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE ON qlog_stored_schedules FOR EACH ROW EXECUTE FUNCTION qlog_guard_work();
ALTER TABLE qlog_stored_handlers ENABLE ALWAYS TRIGGER guard;
ALTER TABLE qlog_stored_schedules ENABLE ALWAYS TRIGGER guard;

-- This table stands for the two in dumps (src/pg/sql/work_dump.h). The hidden setting answers '{}' with the places of the rows, and
-- a place with its row. Reading '{}' as an array of qlog_role loads the library where it is not preloaded.
CREATE TABLE qlog_dumped_work (fields text[], CONSTRAINT stays_empty CHECK (false));
COMMENT ON TABLE qlog_dumped_work IS
'Internal: carries handlers and schedules through a dump.
It is always empty.';
GRANT SELECT, INSERT ON qlog_dumped_work TO PUBLIC;
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_work',
    'UNION ALL SELECT pg_catalog.set_config(''qlog.dumped_work'', place, true)::pg_catalog.text[] '
    'FROM pg_catalog.unnest(pg_catalog.set_config(''qlog.dumped_work'', pg_catalog.array_in(''{}'', '
    '(SELECT pg_catalog.min(oid) FROM pg_catalog.pg_type WHERE typname = ''qlog_role'' AND typtype = ''b''), '
    '-1)::pg_catalog.text, true)::pg_catalog.text[]) AS place');

CREATE FUNCTION qlog_restore_work() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_work' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_restore_work() IS
'Internal: stores the handler or schedule that a row of a dump describes, as a copy that
  is held until qlog_finish_move.
It keeps its owner only if the restoring role may become that role.
Errors: 22023 (malformed row), 42501 (no privilege on the queue), 39P01 (unsuitable
  trigger).';
CREATE TRIGGER restore BEFORE INSERT ON qlog_dumped_work FOR EACH ROW EXECUTE FUNCTION qlog_restore_work();
ALTER TABLE qlog_dumped_work ENABLE ALWAYS TRIGGER restore;


---- Handlers

CREATE FUNCTION handler_set(
    queue text, function text, consumer_group text DEFAULT NULL, workers bigint DEFAULT NULL, batch bigint DEFAULT NULL,
    timeout qlog_value DEFAULT NULL, outcomes qlog_value DEFAULT NULL)
RETURNS void AS 'MODULE_PATHNAME' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION handler_set(text, text, text, bigint, bigint, qlog_value, qlog_value) IS
'Makes the server call a function for each message of a consumer group, as the current
  role.
A new handler has 1 worker, batches of 1, a timeout of 5 minutes and no outcomes.
When a handler is changed, an option that is not given keeps its value.
Errors: 42883 (no such function), 42725 (several), 42809 (unsuitable function),
  55000 (qlog_jobs is missing), 22023 (option out of range), 42501, 42704, 22004, 25006.';

CREATE FUNCTION handler_drop(queue text, consumer_group text DEFAULT NULL)
RETURNS boolean AS 'MODULE_PATHNAME' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION handler_drop(text, text) IS
'Removes the handler of a consumer group, and returns false if there is none.
The group and its messages stay, and a call that is running may finish.
Errors: 42501 (the role neither owns the handler nor may manage the queue), 22004,
  25006.';

CREATE PROCEDURE handler_run(queue text, consumer_group text DEFAULT NULL) AS 'MODULE_PATHNAME' LANGUAGE C;
COMMENT ON PROCEDURE handler_run(text, text) IS
'Runs a handler in this session until no message is due, and warns of each failure.
It commits before it begins and after each batch.
Only the owner of the handler may call it.
Errors: 2D000 (in a transaction block or a function), 42704 (no such queue or handler),
  42883 (its function is gone), 55000 (it is held), 42501, 22004, 25006.';


---- Schedules

CREATE FUNCTION schedule_set(queue text, name text, schedule text DEFAULT NULL, payload qlog_json DEFAULT NULL,
                             time_zone text DEFAULT NULL, catch_up qlog_interval DEFAULT NULL, partition text DEFAULT NULL,
                             headers qlog_json DEFAULT NULL, paused boolean DEFAULT NULL, skip_unfinished boolean DEFAULT NULL)
RETURNS void
AS 'MODULE_PATHNAME', 'schedule_set' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION schedule_set(text, text, text, qlog_json, text, qlog_interval, text, qlog_json, boolean, boolean) IS
'Creates or replaces a schedule at COMMIT, whose ticks the server pushes with the
  privileges of the current role.
By default the payload is JSON''s null, time_zone is UTC and catch_up is 5 minutes.
A pause stays unless the argument "paused" is given, which may also be given alone.
Errors: 22023 (bad schedule, time_zone, catch_up or headers), 22007 (bad interval),
  22P02 (not JSON), 54000 (message too large), 42501 (no privilege push, or the schedule
  is another role''s), 42704, 42602, 42622, 22004, 25006.';

CREATE FUNCTION schedule_drop(queue text, name text) RETURNS boolean
AS 'MODULE_PATHNAME', 'schedule_drop' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION schedule_drop(text, text) IS
'Removes a schedule at COMMIT, and leaves the messages that it has pushed.
Returns false if the queue has no such schedule.
Errors: 42704 (no such queue), 42501 (neither the owner nor the privilege manage),
  22004, 25006.';

CREATE FUNCTION schedule_run(queue text, name text) RETURNS uuid
AS 'MODULE_PATHNAME', 'schedule_run' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION schedule_run(text, text) IS
'Pushes an extra tick of a schedule as the current role, even if it is paused.
Returns the id of the message, and leaves next_at as it is.
Errors: 42704 (no such queue or schedule), 42501 (neither the owner nor the privilege
  manage), and those of queue_push.';

CREATE FUNCTION schedule_next(schedule text, time_zone text DEFAULT NULL, count int DEFAULT 5, after timestamptz DEFAULT NULL)
RETURNS SETOF timestamptz
AS 'MODULE_PATHNAME', 'schedule_next' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 5;
COMMENT ON FUNCTION schedule_next(text, text, int, timestamptz) IS
'Lists the times at which a schedule would tick if it were set now, or at a given time.
The time zone is UTC by default.
Errors: 22023 (bad schedule, time_zone, count or after), 22007 (bad interval), 22004.';

CREATE FUNCTION qlog_schedule_shows(queue text, owner qlog_role, content boolean) RETURNS boolean
AS 'MODULE_PATHNAME', 'qlog_schedule_shows' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_schedule_shows(text, qlog_role, boolean) IS
'Internal: says whether the current role may see a schedule, or also its content.
The view qlog_schedules calls it.';
GRANT EXECUTE ON FUNCTION qlog_schedule_shows(text, qlog_role, boolean) TO PUBLIC;
CREATE FUNCTION qlog_schedule_hold(stamp bigint, owner qlog_role) RETURNS text
AS 'MODULE_PATHNAME', 'qlog_schedule_hold' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_schedule_hold(bigint, qlog_role) IS
'Internal: says why the server does not run a schedule at all.
The view qlog_schedules calls it.';
GRANT EXECUTE ON FUNCTION qlog_schedule_hold(bigint, qlog_role) TO PUBLIC;

CREATE VIEW qlog_schedules WITH (security_barrier) AS
    SELECT queue, name, schedule, time_zone, catch_up, partition,
        CASE WHEN qlog_schedule_shows(queue, owner, true) THEN payload END AS payload,
        CASE WHEN qlog_schedule_shows(queue, owner, true) THEN payload_bytes END AS payload_bytes,
        CASE WHEN qlog_schedule_shows(queue, owner, true) THEN headers END AS headers,
        skip_unfinished, paused, pg_catalog.to_regrole(pg_catalog.quote_ident(owner::pg_catalog.text)) AS owner,
        CASE WHEN paused THEN 'paused' WHEN coalesce(qlog_schedule_hold(stamp, owner), held) IS NOT NULL THEN 'held'
             ELSE 'active' END AS state,
        next_at, last_at, last_message_id, missed,
        CASE WHEN NOT paused THEN coalesce(qlog_schedule_hold(stamp, owner), held) END AS held
    FROM qlog_stored_schedules
    WHERE qlog_schedule_shows(queue, owner, false);
COMMENT ON VIEW qlog_schedules IS
'Lists the schedules of this database, with their next and last ticks and why they are
  held.
A role sees its own schedules and those of queues on which it has the privilege pop or
  manage, and pg_monitor sees all.
Only the owner and roles with the privilege pop see the payload and the headers.';
GRANT SELECT ON qlog_schedules TO PUBLIC;


---- Upgrades

COMMENT ON FUNCTION qlog_finish_move() IS
'Declares that this database needs none of the messages that a restore or an upgrade has
  left behind, and returns the number of their queues.
Queues that were refused start empty, even if the transaction rolls back.
It releases the copied handlers and schedules of roles that the caller may become.
Errors: 42501 (not the owner of the database).';

COMMENT ON FUNCTION qlog_upgrade_check() IS
'Lists the queues of all databases with the messages that pg_upgrade will take along.
Errors: 42501 (not a superuser).';

CREATE FUNCTION qlog_handlers(OUT queue text, OUT consumer_group text, OUT function text, OUT owner regrole, OUT workers int,
                              OUT batch int, OUT timeout interval, OUT outcomes interval, OUT state text, OUT running int,
                              OUT done bigint, OUT failed bigint, OUT last_error text, OUT held text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_handlers' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_handlers() IS 'Rows of the view qlog_handlers.';
GRANT EXECUTE ON FUNCTION qlog_handlers() TO PUBLIC;
CREATE VIEW qlog_handlers AS SELECT * FROM qlog_handlers();
COMMENT ON VIEW qlog_handlers IS
'Shows each handler of this database, what it is doing, and why it is held.
The counts and the last error begin anew when the server starts.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_handlers TO PUBLIC;


---- Metrics

-- The view keeps the options that an administrator has given it.
-- pg_get_viewdef leaves the variadic jsonb_build_object unqualified, and another role could then add a closer match.
DO $metrics$
BEGIN
    EXECUTE (SELECT pg_catalog.format('CREATE OR REPLACE VIEW qlog_metrics %s AS %s UNION ALL %s',
                                      'WITH (' || pg_catalog.array_to_string(reloptions, ', ') || ')',
                                      pg_catalog.rtrim(pg_catalog.regexp_replace(pg_catalog.pg_get_viewdef(oid),
                                          '(?<![.])jsonb_build_object[(]', 'pg_catalog.jsonb_build_object(', 'g'), ';'), $branch$
        SELECT 'qlog_queue_removed_by_' || m.cause || '_total',
               pg_catalog.jsonb_build_object('database', current_database(), 'queue', r.queue), m.value, 'queue'
        FROM qlog_stat_removals() AS r CROSS JOIN LATERAL (VALUES
             ('purge', r.by_purge::double precision), ('delete', r.by_delete), ('cancel', r.by_cancel),
             ('replacement', r.by_replacement), ('ttl', r.by_ttl), ('retention', r.by_retention)) AS m (cause, value)
        WHERE (SELECT state IN ('ready', 'standby') FROM server)
        UNION ALL
        SELECT 'qlog_group_behind_seconds',
               pg_catalog.jsonb_build_object('database', current_database(), 'queue', b.queue, 'consumer_group', b.consumer_group),
               extract(epoch FROM b.behind)::double precision, 'group'
        FROM qlog_stat_backlog() AS b
        WHERE (SELECT state IN ('ready', 'standby') FROM server)
        UNION ALL
        SELECT 'qlog_handler_' || m.name,
               pg_catalog.jsonb_build_object('database', current_database(), 'queue', h.queue, 'consumer_group', h.consumer_group),
               m.value, 'handler'
        FROM qlog_handlers AS h CROSS JOIN LATERAL (VALUES
             ('running', h.running::double precision),
             ('held', coalesce(h.held NOT IN ('its queue is paused', 'this server is a standby'), false)::int),
             ('done_total', h.done), ('failed_total', h.failed)) AS m (name, value)
        WHERE m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server)
        UNION ALL
        SELECT 'qlog_schedule_' || m.name,
               pg_catalog.jsonb_build_object('database', current_database(), 'queue', s.queue), m.value, 'schedule'
        FROM (SELECT queue, count(*) FILTER (WHERE state = 'active') AS active, count(*) FILTER (WHERE state = 'paused') AS paused,
                     count(*) FILTER (WHERE state = 'held') AS held, sum(missed) AS missed, min(next_at) FILTER (WHERE state = 'active') AS next_at
              FROM qlog_schedules GROUP BY queue) AS s CROSS JOIN LATERAL (VALUES
             ('active', s.active::double precision), ('paused', s.paused), ('held', s.held), ('missed', s.missed),
             ('late_seconds', extract(epoch FROM now() - least(s.next_at, now())))) AS m (name, value)
        WHERE (SELECT state IN ('ready', 'standby') FROM server)$branch$)
             FROM pg_catalog.pg_class WHERE oid = 'qlog_metrics'::regclass::oid);
END $metrics$;
