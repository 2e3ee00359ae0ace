-- qlog 1.0 to 1.1. CREATE EXTENSION runs qlog--1.0.sql and then this script, so a change is written only here.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- Two releases call themselves 1.0. The second has the objects of qlog--1.0.sql. The first lacks many of them, and 23 of its
-- routines have other arguments or columns. This block brings both to one state, and keeps what users have built on them.
DO $update$
DECLARE
    -- The build puts the text of that script here.
    second_release text := $script$
@include qlog--1.0.sql
$script$;
    script_path text := pg_catalog.current_setting('search_path');
    extension oid;
    schema text;
    database oid;
    old_routines pg_catalog.pg_proc[];
    old_views pg_catalog.pg_class[];
    old_initial pg_catalog.pg_init_privs[];
    old_shared pg_catalog.pg_shdepend[];
    replaced oid[] := '{}';
    item record;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    SELECT oid, extnamespace::regnamespace INTO extension, schema FROM pg_extension WHERE extname = 'qlog';
    SELECT oid INTO database FROM pg_database WHERE datname = current_database();

    -- Note the privileges as they are.
    SELECT array_agg(p) FILTER (WHERE p.oid IS NOT NULL), array_agg(c) FILTER (WHERE c.oid IS NOT NULL),
           array_agg(i) FILTER (WHERE i.objoid IS NOT NULL)
    INTO old_routines, old_views, old_initial
    FROM pg_depend d
    LEFT JOIN pg_proc p ON (p.tableoid, p.oid) = (d.classid, d.objid)
    LEFT JOIN pg_class c ON (c.tableoid, c.oid) = (d.classid, d.objid)
    LEFT JOIN pg_init_privs i ON (i.classoid, i.objoid, i.objsubid) = (d.classid, d.objid, 0)
    WHERE d.refclassid = 'pg_extension'::regclass AND d.refobjid = extension AND d.deptype = 'e';
    SELECT array_agg(s) INTO old_shared
    FROM pg_depend d JOIN pg_shdepend s ON (s.dbid, s.classid, s.objid, s.objsubid) = (database, d.classid, d.objid, 0)
    WHERE d.refclassid = 'pg_extension'::regclass AND d.refobjid = extension AND d.deptype = 'e';

    -- The first release has no qlog_json_in. Its changed routines step aside, and the script of the second replaces the rest.
    IF NOT EXISTS (SELECT FROM unnest(old_routines) WHERE proname = 'qlog_json_in') THEN
        FOR item IN
            SELECT oid, proname FROM unnest(old_routines)
            WHERE proname IN ('queue_push', 'queue_push_batch', 'queue_push_batch_bytea', 'queue_push_batch_json', 'queue_pop',
                              'queue_wait', 'queue_ack', 'queue_nack', 'queue_renew', 'queue_redrive', 'queue_purge_dead',
                              'queue_transaction', 'queue_grant', 'queue_revoke', 'qlog_queues', 'qlog_stat_queues',
                              'qlog_stat_partitions', 'qlog_stat_consumer_groups', 'qlog_stat_log')
               OR (proname = 'has_queue_privilege' AND pronargs = 3)
        LOOP
            EXECUTE format('ALTER ROUTINE %s RENAME TO %I', item.oid::regprocedure, item.proname || '_1_0');
            replaced := replaced || item.oid;
        END LOOP;
        second_release := regexp_replace(second_release, '^CREATE (FUNCTION|PROCEDURE|VIEW) ', 'CREATE OR REPLACE \1 ', 'gn');
        PERFORM set_config('search_path', script_path, true);
        EXECUTE second_release;
    END IF;

    -- The first release took a role as a regrole. The argument has another name, as the payloads of queue_push have.
    PERFORM pg_catalog.set_config('search_path', script_path, true);
    CREATE FUNCTION queue_grant(queue text, role_id regrole, privilege text) RETURNS void
    AS 'MODULE_PATHNAME', 'queue_grant' LANGUAGE C VOLATILE PARALLEL UNSAFE;
    CREATE FUNCTION queue_revoke(queue text, role_id regrole, privilege text) RETURNS void
    AS 'MODULE_PATHNAME', 'queue_revoke' LANGUAGE C VOLATILE PARALLEL UNSAFE;
    CREATE FUNCTION has_queue_privilege(role_id regrole, queue text, privilege text) RETURNS boolean
    AS 'MODULE_PATHNAME', 'has_queue_privilege' LANGUAGE C STABLE PARALLEL RESTRICTED;
    SET LOCAL search_path = pg_catalog, pg_temp;

    -- Each routine and view gets the owner and privileges that it had, or those of its nearest predecessor with the same name.
    -- GRANT cannot do that here: it would record a user's privileges as the extension's own, and pg_dump would leave them out.
    FOR item IN
        WITH heir (classid, objid, owner, acl, source, source_owner, source_acl) AS (
            SELECT p.tableoid, p.oid, p.proowner, p.proacl, o.oid, o.proowner, o.proacl
            FROM pg_depend d JOIN pg_proc p ON (p.tableoid, p.oid) = (d.classid, d.objid),
            LATERAL (SELECT * FROM unnest(old_routines) o WHERE o.proname = p.proname
                     ORDER BY o.oid = p.oid DESC, o.pronargs = p.pronargs DESC, o.proargtypes[1] = p.proargtypes[1] DESC,
                              o.proargtypes[1] = 'text'::regtype DESC LIMIT 1) o
            WHERE d.refclassid = 'pg_extension'::regclass AND d.refobjid = extension AND d.deptype = 'e'
            UNION ALL
            SELECT c.tableoid, oid, c.relowner, c.relacl, oid, o.relowner, o.relacl FROM pg_class c JOIN unnest(old_views) o USING (oid))
        SELECT h.*, o.initprivs FROM heir h
        LEFT JOIN pg_init_privs i ON (i.classoid, i.objoid, i.objsubid) = (h.classid, h.objid, 0)
        LEFT JOIN unnest(old_initial) o ON (o.classoid, o.objoid) = (h.classid, h.source)
        WHERE (h.owner, h.acl, i.initprivs) IS DISTINCT FROM (h.source_owner, h.source_acl, o.initprivs)
    LOOP
        UPDATE pg_proc SET proowner = item.source_owner, proacl = item.source_acl WHERE tableoid = item.classid AND oid = item.objid;
        UPDATE pg_class SET relacl = item.source_acl WHERE tableoid = item.classid AND oid = item.objid;
        DELETE FROM pg_init_privs WHERE (classoid, objoid, objsubid) = (item.classid, item.objid, 0);
        INSERT INTO pg_init_privs SELECT item.objid, item.classid, 0, 'e', item.initprivs WHERE item.initprivs IS NOT NULL;
        DELETE FROM pg_shdepend WHERE (dbid, classid, objid, objsubid) = (database, item.classid, item.objid, 0);
        INSERT INTO pg_shdepend SELECT dbid, classid, item.objid, 0, refclassid, refobjid, deptype
        FROM unnest(old_shared) WHERE (classid, objid) = (item.classid, item.source);
    END LOOP;

    -- A replaced function goes, unless a user's view or function calls it. Then it calls its successor, and leaves the
    -- extension, so that a dump contains it.
    FOR item IN
        SELECT o.oid, o.oid::regprocedure::text AS signature, o.proname, o.provolatile,
               (SELECT string_agg(format('$%s::%s', n + 1, successor.proargtypes[n]::regtype), ', ' ORDER BY n)
                FROM generate_series(0, o.pronargs - 1) n) AS arguments,
               (SELECT string_agg(quote_ident(name), ', ' ORDER BY n)
                FROM unnest(o.proargnames, o.proargmodes) WITH ORDINALITY a (name, mode, n) WHERE mode IN ('o', 't')) AS columns
        FROM unnest(old_routines) o,
        LATERAL (SELECT p.proargtypes FROM pg_depend d JOIN pg_proc p ON (p.tableoid, p.oid) = (d.classid, d.objid)
                 WHERE d.refclassid = 'pg_extension'::regclass AND d.refobjid = extension AND d.deptype = 'e' AND p.proname = o.proname
                 ORDER BY p.proargtypes[0] = o.proargtypes[0] DESC, p.proargtypes[1] = o.proargtypes[1] DESC LIMIT 1) successor
        WHERE o.oid = ANY (replaced)
    LOOP
        BEGIN
            EXECUTE format('DROP ROUTINE %s', item.signature);
        EXCEPTION WHEN dependent_objects_still_exist THEN
            EXECUTE format('CREATE OR REPLACE FUNCTION %s.%I(%s) RETURNS %s %s BEGIN ATOMIC SELECT %s FROM %s.%I(%s); END',
                           schema, item.proname || '_1_0', pg_get_function_arguments(item.oid), pg_get_function_result(item.oid),
                           CASE item.provolatile WHEN 's' THEN 'STABLE' END, coalesce(item.columns, '*'),
                           schema, item.proname, item.arguments);
            EXECUTE format('ALTER EXTENSION qlog DROP FUNCTION %s', item.signature);
            EXECUTE format('ALTER FUNCTION %s DEPENDS ON EXTENSION qlog', item.signature);
            RAISE WARNING 'function % stays, because other objects call it', item.signature
            USING HINT = format('They work as before. To be rid of it, make them call %s and drop it.', item.proname);
        END;
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $update$;

COMMENT ON FUNCTION queue_grant(text, regrole, text) IS
'Gives a role a privilege, like queue_grant(queue, role, privilege).
This form takes a regrole or an oid.';
COMMENT ON FUNCTION queue_revoke(text, regrole, text) IS
'Takes privileges from a role, like queue_revoke(queue, role, privilege).
This form takes a regrole or an oid.';
COMMENT ON FUNCTION has_queue_privilege(regrole, text, text) IS
'Tells whether a role has any of the listed privileges on a queue.
This form takes a regrole or an oid, such as the owner in qlog_queues.';

-- The other types that the first release accepted for a payload or a duration.
CREATE FUNCTION qlog_json_from_bytea(bytea) RETURNS qlog_json
AS 'MODULE_PATHNAME', 'qlog_json_from_bytea' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_from_bytea(bytea) IS 'I/O';
CREATE CAST (bytea AS qlog_json) WITH FUNCTION qlog_json_from_bytea(bytea) AS IMPLICIT;
CREATE FUNCTION qlog_json_from_char(bpchar) RETURNS qlog_json AS 'rtrim1' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_from_char(bpchar) IS 'I/O';
CREATE CAST (bpchar AS qlog_json) WITH FUNCTION qlog_json_from_char(bpchar) AS IMPLICIT;
CREATE CAST (name AS qlog_json) WITH INOUT AS IMPLICIT;
CREATE CAST (time AS qlog_interval) WITH INOUT AS IMPLICIT;
COMMENT ON TYPE qlog_json IS
'An argument that holds JSON, which the receiving function checks.
It accepts json, jsonb and the string types without a cast, and qlog_json[] accepts
  arrays of them.
As the payload of queue_push it also accepts bytea, which makes a binary message.
It is not meant for columns.';
COMMENT ON TYPE qlog_interval IS
'An argument that holds a duration.
It accepts an interval, a time, or a text or varchar such as "30 s", without a cast.
A number without a unit means seconds, and causes a warning.
It is not meant for columns.';

COMMENT ON FUNCTION queue_cancel(text, uuid) IS
'Removes a delayed, ready or retrying message for all consumer groups, and frees its
  dedup id.
It acts at once and durably, even if the transaction rolls back.
Returns false if a consumer holds the message, or if it is finished or unknown.
Errors: 42704, 42501 (no privilege push, or only push and another role pushed the
  message with a dedup id), 22004, XX001, 53100, 53200, 25006.';
COMMENT ON VIEW qlog_dead_letters IS
'Lists the dead letters, oldest first in each consumer group.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads, headers and reasons are NULL without the privilege pop or pg_read_all_data.';

-- New in 1.1

-- The definitions of queues become real rows of qlog_dumped_queues, and so go wherever tables go.

CREATE TYPE qlog_role;
CREATE FUNCTION qlog_role_in(cstring) RETURNS qlog_role AS 'MODULE_PATHNAME', 'qlog_role_in' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_role_out(qlog_role) RETURNS cstring AS 'MODULE_PATHNAME', 'qlog_role_out' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_role_recv(internal) RETURNS qlog_role AS 'MODULE_PATHNAME', 'qlog_role_recv' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_role_send(qlog_role) RETURNS bytea AS 'MODULE_PATHNAME', 'qlog_role_send' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE TYPE qlog_role (INPUT = qlog_role_in, OUTPUT = qlog_role_out, RECEIVE = qlog_role_recv, SEND = qlog_role_send, LIKE = pg_catalog.oid);
COMMENT ON FUNCTION qlog_role_in(cstring) IS 'I/O';
COMMENT ON FUNCTION qlog_role_out(qlog_role) IS 'I/O';
COMMENT ON FUNCTION qlog_role_recv(internal) IS 'I/O';
COMMENT ON FUNCTION qlog_role_send(qlog_role) IS 'I/O';
COMMENT ON TYPE qlog_role IS
'Internal: an owner or grantee in qlog_dumped_queues.
It is like regrole, but a missing role gives a warning instead of an error.';

-- Rows are left here only by a restore with disabled triggers. Inserting them again makes their queues.
INSERT INTO qlog_dumped_queues SELECT * FROM qlog_dumped_queues;
TRUNCATE qlog_dumped_queues;
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_queues', '');
DROP CAST (qlog_dumped_queues AS json);
ALTER TABLE qlog_dumped_queues
    ALTER queue TYPE text COLLATE pg_catalog."C", ADD PRIMARY KEY (queue),
    ADD options jsonb, ADD owner qlog_role, ADD grantees qlog_role[], ADD privileges text[], ADD consumer_groups text[], ADD paused text,
    ADD system_id bigint, ADD directory_id bigint, ADD database oid, ADD home text, ADD left_behind text, ADD warned boolean;
COMMENT ON TABLE qlog_dumped_queues IS
'Holds the definitions of this database''s queues for dumps, subscribers, clones and
  pg_upgrade.
qlog keeps the rows; qlog_queues lists the queues.';
COMMENT ON FUNCTION qlog_dump_definitions(qlog_dumped_queues) IS
'Internal: returns the definitions of this database''s queues in the form of version 1.0,
  whose dumps may name this function.
It warns and returns none if qlog is not in service.
Errors: 42501 (the role may not see every queue).';

CREATE FUNCTION qlog_keep_definitions() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_keep_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_keep_definitions() IS
'Internal: keeps the rows of qlog_dumped_queues through UPDATE and DELETE, and writes
  them anew after TRUNCATE.
Errors: 39P01 (unsuitable trigger), 55000 (the queues were left behind).';
CREATE TRIGGER keep BEFORE UPDATE OR DELETE ON qlog_dumped_queues FOR EACH ROW EXECUTE FUNCTION qlog_keep_definitions();
CREATE TRIGGER keep_before BEFORE TRUNCATE ON qlog_dumped_queues EXECUTE FUNCTION qlog_keep_definitions();
CREATE TRIGGER keep_after AFTER TRUNCATE ON qlog_dumped_queues EXECUTE FUNCTION qlog_keep_definitions();
ALTER TABLE qlog_dumped_queues ENABLE ALWAYS TRIGGER keep, ENABLE ALWAYS TRIGGER keep_before, ENABLE ALWAYS TRIGGER keep_after;

-- This stores the queues that exist.
TRUNCATE qlog_dumped_queues;

CREATE FUNCTION qlog_finish_move() RETURNS int
AS 'MODULE_PATHNAME', 'qlog_finish_move' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_finish_move() IS
'Declares that this database needs none of the messages that a restore or an upgrade has
  left behind, and returns the number of their queues.
Queues that were refused start empty, even if the transaction rolls back.
Errors: 42501 (not the owner of the database).';

COMMENT ON FUNCTION qlog_checkpoint(boolean) IS
'Stores the state of all queues now, and returns the number of the newest log entry that
  is covered.
With snapshot, it waits while a base backup runs.
Errors: 42501 (not a member of pg_checkpoint), 58030, 57P03, XX001 (out of service),
  55000 (the library is not preloaded).';


---- Dead letters

CREATE FUNCTION queue_redrive_1_1(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL, message_ids uuid[] DEFAULT NULL,
                                  to_queue text DEFAULT NULL, only_group boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_redrive_1_1(text, text, int, uuid[], text, boolean) IS
'Internal: queue_redrive with the argument only_group.
Call queue_redrive instead.';
COMMENT ON FUNCTION queue_redrive(text, text, int, uuid[], text) IS
'Moves dead letters, oldest first, back to the end of their partitions at COMMIT, and
  returns their number.
Their attempts begin anew, and with only_group no other consumer group gets them.
It stops with a warning once one transaction can move no more.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22023 (batch below
  1, or only_group with to_queue), 54000 (transaction too large), 55000 (to_queue is
  paused), 53400 (to_queue is full), 22004, 53100, 53200, XX001, 25006.';


---- Memory and monitoring


CREATE FUNCTION qlog_limits(OUT resource text, OUT queue text, OUT used bigint, OUT capacity bigint, OUT ratio double precision,
                            OUT last_removal timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_limits' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 400;
COMMENT ON FUNCTION qlog_limits() IS 'Rows of the view qlog_limits.';
-- Default privileges must not take this function from the readers of qlog_metrics.
GRANT EXECUTE ON FUNCTION qlog_limits() TO PUBLIC;
CREATE VIEW qlog_limits AS SELECT * FROM qlog_limits();
COMMENT ON VIEW qlog_limits IS
'Shows how close each resource is to slowing or refusing calls, or to removing unread
  messages.
A role sees the queues on which it has a privilege, and pg_monitor sees all rows.';
GRANT SELECT ON qlog_limits TO PUBLIC;

-- The subquery on "server" is evaluated before its branch, so the functions that would raise are not called.
CREATE OR REPLACE VIEW qlog_metrics AS
WITH server AS MATERIALIZED (SELECT * FROM qlog_stat_server())
SELECT 'qlog_server_' || m.name AS metric, '{}'::jsonb AS labels, m.value, 'server' AS subsystem
FROM server AS s CROSS JOIN LATERAL (VALUES
     ('up', (s.state = 'ready')::int::double precision), ('standby', (s.state = 'standby')::int),
     ('stash_bytes', s.stash_bytes)) AS m (name, value)
WHERE m.value IS NOT NULL
UNION ALL
SELECT 'qlog_queue_' || m.name AS metric,
       pg_catalog.jsonb_build_object('database', current_database(), 'queue', q.queue) AS labels, m.value, 'queue'
FROM qlog_stat_queues() AS q CROSS JOIN LATERAL (VALUES
     ('ready', q.ready::double precision), ('leased', q.leased), ('delayed', q.delayed), ('dead', q.dead),
     ('blocked', q.blocked), ('depth', q.depth),
     ('pushed_total', q.pushed), ('popped_total', q.popped), ('acked_total', q.acked), ('nacked_total', q.nacked),
     ('expired_total', q.expired), ('deduplicated_total', q.deduplicated), ('dropped_total', q.dropped),
     ('removed_unread_total', q.removed_unread), ('waiting', q.waiting), ('wakeups_total', q.wakeups),
     ('oldest_ready_age_seconds', extract(epoch FROM q.oldest_ready_age)), ('bytes', q.bytes), ('live_bytes', q.live_bytes),
     ('last_push_timestamp_seconds', extract(epoch FROM q.last_push)),
     ('last_pop_timestamp_seconds', extract(epoch FROM q.last_pop))) AS m (name, value)
WHERE m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
SELECT 'qlog_group_' || m.name,
       pg_catalog.jsonb_build_object('database', current_database(), 'queue', g.queue, 'consumer_group', g.consumer_group), m.value, 'group'
FROM qlog_stat_consumer_groups() AS g CROSS JOIN LATERAL (VALUES
     ('lag', g.lag::double precision), ('leased', g.leased), ('acked_total', g.acked), ('redelivered_total', g.redelivered),
     ('ready', g.ready), ('blocked', g.blocked),
     ('full_partitions', g.full_partitions), ('oldest_unacked_age_seconds', extract(epoch FROM g.oldest_unacked_age)),
     ('last_pop_timestamp_seconds', extract(epoch FROM g.last_pop))) AS m (name, value)
WHERE m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
SELECT 'qlog_log_' || m.name, '{}', m.value, 'log'
FROM qlog_stat_log() AS l CROSS JOIN LATERAL (VALUES
     ('entries_total', l.entries::double precision), ('bytes_total', l.bytes), ('fsyncs_total', l.fsyncs),
     ('fsync_seconds_total', l.fsync_time / 1000::float8), ('group_size_avg', l.group_size_avg), ('group_size_max', l.group_size_max),
     ('waits_total', l.waits), ('durable_seq', l.durable_seq), ('checkpoint_seq', l.checkpoint_seq),
     ('checkpoints_total', l.checkpoints), ('state_memory_used_bytes', l.state_memory_used),
     ('state_memory_limit_bytes', l.state_memory_limit), ('index_memory_used_bytes', l.index_memory_used),
     ('index_memory_limit_bytes', l.index_memory_limit), ('disk_free_bytes', l.disk_free),
     ('disk_reserve_bytes', l.disk_reserve), ('pushes_refused', l.pushes_refused::int),
     ('unlogged_decisions', l.unlogged_decisions), ('damaged_places', (SELECT count(*) FROM qlog_damage()))) AS m (name, value)
WHERE m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
SELECT CASE h.kind WHEN 'sync' THEN 'qlog_log_sync_seconds_' ELSE 'qlog_queue_wait_seconds_' END || m.name,
       jsonb_strip_nulls(pg_catalog.jsonb_build_object('database', CASE h.kind WHEN 'wait' THEN current_database() END,
                                            'queue', h.queue, 'le', m.le)), m.value, 'latency'
FROM qlog_stat_latency() AS h CROSS JOIN LATERAL (VALUES
     ('bucket', replace(h.le_seconds::text, 'Infinity', '+Inf'), h.count::double precision), ('sum', NULL, h.sum_seconds),
     ('count', NULL, CASE h.le_seconds WHEN 'Infinity' THEN h.count END)) AS m (name, le, value)
WHERE m.value IS NOT NULL AND (SELECT state = 'ready' FROM server)
UNION ALL
SELECT 'qlog_trace_' || m.name, '{}', m.value, 'trace'
FROM qlog_stat_traces() AS t CROSS JOIN LATERAL (VALUES
     ('events_total', t.events::double precision), ('dropped_total', t.dropped), ('bytes', t.bytes)) AS m (name, value)
WHERE m.value IS NOT NULL AND (SELECT state = 'ready' FROM server)
UNION ALL
SELECT 'qlog_follower_' || m.name, '{}', m.value, 'follower'
FROM qlog_stat_follower() AS f CROSS JOIN LATERAL (VALUES
     ('paused', (f.state = 'paused')::int::double precision), ('received_seq', f.received_seq), ('folded_seq', f.folded_seq),
     ('decided_seq', f.decided_seq), ('lag_entries', f.lag_entries), ('lag_bytes', f.lag_bytes),
     ('lag_seconds', extract(epoch FROM f.lag))) AS m (name, value)
WHERE m.value IS NOT NULL
UNION ALL
-- Standbys without slots may share a name, but two series must not.
SELECT 'qlog_replication_' || m.name, pg_catalog.jsonb_build_object('standby', coalesce(r.slot_name::text, r.application_name)),
       max(m.value), 'replication'
FROM qlog_stat_replication AS r CROSS JOIN LATERAL (VALUES
     ('away', (r.state = 'away')::int::double precision), ('flush_lag_bytes', r.flush_lag_bytes),
     ('replay_lag_bytes', r.replay_lag_bytes), ('held_bytes', r.held_bytes),
     ('slot_lost', (r.wal_status = 'lost')::int)) AS m (name, value)
WHERE m.value IS NOT NULL AND r.application_name IS DISTINCT FROM 'pg_basebackup'
GROUP BY 1, 2
UNION ALL
SELECT 'qlog_worker_' || m.name, pg_catalog.jsonb_build_object('role', w.role), m.value, 'worker'
FROM qlog_stat_workers() AS w CROSS JOIN LATERAL (VALUES
     ('up', (w.pid IS NOT NULL)::int::double precision), ('failing', (w.last_error IS NOT NULL)::int),
     ('restarts_total', w.restarts), ('passes_total', w.passes), ('last_pass_seconds', w.last_pass_time / 1000::float8),
     ('last_pass_timestamp_seconds', extract(epoch FROM w.last_pass_at))) AS m (name, value)
WHERE m.value IS NOT NULL
UNION ALL
SELECT 'qlog_limit_' || l.resource || '_ratio', '{}', l.ratio, 'limit'
FROM qlog_limits() AS l
WHERE l.queue IS NULL AND (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
SELECT 'qlog_queue_' || l.resource || m.unit,
       pg_catalog.jsonb_build_object('database', current_database(), 'queue', l.queue), m.value, 'queue'
FROM qlog_limits() AS l CROSS JOIN LATERAL (VALUES
     ('_ratio', l.ratio), ('_bytes', CASE l.resource WHEN 'memory' THEN l.used END)) AS m (unit, value)
WHERE l.queue IS NOT NULL AND m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server);


---- Dedup ids

COMMENT ON FUNCTION queue_set(text, text, text) IS
'Sets one option of a queue at COMMIT.
If replication is changed from none, COMMIT waits for the leases to end and copies the
  queue.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown option or bad
  value), 22007 (not an interval), 22004, 25006, and from the copy 25001 (other queue
  work in the transaction), 55P03 (a lease did not end in time),
  53100, 53200, XX001.';

COMMENT ON FUNCTION queue_push(text, qlog_json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message with a JSON payload, which can be popped from COMMIT on.
A named partition is delivered in order; NULL means the default partition, where
  consumers compete.
Returns the id of the message, or that of an earlier message with the same dedup_id.
Errors: 22P02 (not JSON), 22023 (bad dedup_id, deliver_at, delay, ttl or on_duplicate),
  54000 (message or transaction too large), 55000 (the queue is paused), 53400
  (max_bytes reached), 23505 (a duplicate is refused), 42704, 42501, 22004, 53100,
  53200, 25006.';


CREATE FUNCTION queue_push_1_1(queue text, payload qlog_json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                               headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                               ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_1_1(text, qlog_json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push with the argument on_duplicate.
Call queue_push instead.';

CREATE FUNCTION queue_push_1_1(queue text, payload_text text, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                               headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                               ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_1_1(text, text, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push with the argument on_duplicate.
Call queue_push instead.';

CREATE FUNCTION queue_push_1_1(queue text, payload_json json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                               headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                               ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_json' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_1_1(text, json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push with the argument on_duplicate.
Call queue_push instead.';

CREATE FUNCTION queue_push_1_1(queue text, payload_jsonb jsonb, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                               headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                               ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_jsonb' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_1_1(text, jsonb, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push with the argument on_duplicate.
Call queue_push instead.';

CREATE FUNCTION queue_push_1_1(queue text, payload_bytes bytea, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                               headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                               ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_1_1(text, bytea, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push with the argument on_duplicate.
Call queue_push instead.';

CREATE FUNCTION queue_push_batch_1_1(queue text, payloads qlog_json[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                     headers qlog_json[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                     ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_text' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_1_1(text, qlog_json[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push_batch with the argument on_duplicate.
Call queue_push_batch instead.';

CREATE FUNCTION queue_push_batch_bytea_1_1(queue text, payloads bytea[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                           headers qlog_json[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                           ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_bytea_1_1(text, bytea[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text) IS
'Internal: queue_push_batch_bytea with the argument on_duplicate.
Call queue_push_batch_bytea instead.';

---- Queues of pgmq

COMMENT ON FUNCTION queue_drop(text, boolean) IS
'Drops a queue with all its messages at COMMIT, and deletes its files soon after.
Returns true, or false if the queue is missing and if_exists is true.
Errors: 42704, 42501 (not the owner), 2BP01 (pgmq has a table for it), 22004, 25006.';

COMMENT ON FUNCTION queue_rename(text, text) IS
'Renames a queue at COMMIT.
Its messages, leases, consumer groups and privileges stay.
Errors: 42704, 42710 (the new name exists), 42501 (not the owner), 42602, 42622, 42939,
  2BP01 (pgmq has a table for it), 22004, 25006.';

---- Deleting and rescheduling messages

CREATE FUNCTION queue_delete(queue text, message_ids uuid[]) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_delete' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_delete(text, uuid[]) IS
'Removes messages in any state for all consumer groups, and returns the ids of those that
  are unfinished.
It takes effect at COMMIT, which fails if another transaction has finished one of them
  meanwhile and this one has other work.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 40001 (finished
  meanwhile), XX001, 53200, 25006.';

CREATE FUNCTION queue_reschedule(queue text, message_ids uuid[], at timestamptz) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_reschedule' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_reschedule(text, uuid[], timestamptz) IS
'Makes messages in any state wait until a time, and returns the ids of those that are
  unfinished.
A leased message leaves its lease, and a dead letter is redriven.
It takes effect at COMMIT, like queue_delete.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 22023 (infinite
  time), 40001 (finished meanwhile), 54000 (a group is too far behind the others),
  XX001, 53100, 53200, 25006.';


---- Messages as a table

CREATE FUNCTION qlog_messages_handler() RETURNS fdw_handler
AS 'MODULE_PATHNAME', 'qlog_messages_handler' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_messages_handler() IS
'Internal: implements the foreign table qlog_messages.
Only PostgreSQL calls it.
Errors: 42501, 0A000 (a row lock, or an update of another column), 42P16, 42804, 22004,
  XX001, 25006.';
CREATE FOREIGN DATA WRAPPER qlog_messages HANDLER qlog_messages_handler;
COMMENT ON FOREIGN DATA WRAPPER qlog_messages IS
'Internal: implements the foreign table qlog_messages.
It has no options.';
CREATE SERVER qlog_messages FOREIGN DATA WRAPPER qlog_messages;
COMMENT ON SERVER qlog_messages IS
'Internal: serves the foreign table qlog_messages.
It has no options.';
CREATE FOREIGN TABLE qlog_messages (
    queue text, consumer_group text, partition text, "position" bigint, message_id uuid, state text, attempt int,
    pushed_at timestamptz, visible_at timestamptz, expires_at timestamptz, payload json, payload_bytes bytea, headers json, dedup_id text)
SERVER qlog_messages;
COMMENT ON FOREIGN TABLE qlog_messages IS
'Has a row for each unfinished message and consumer group, and is no snapshot.
DELETE and an UPDATE of visible_at take effect at COMMIT.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads, headers and dedup ids are NULL without the privilege pop or pg_read_all_data.';
GRANT SELECT, UPDATE, DELETE ON qlog_messages TO PUBLIC;
COMMENT ON FUNCTION qlog_copy_handler() IS
'Internal: implements the foreign-data wrapper queue_copy.
Only PostgreSQL calls it.
Errors: 42P16 (unsuitable columns), 42804 (no column fits a payload), and those of
  queue_push.';
COMMENT ON SERVER queue_copy IS
'Each row that COPY or INSERT adds to a table on this server is pushed at COMMIT.
The columns are named like the arguments of queue_push, and the option queue may take
  the place of that column.
Reading the table gives the unfinished messages, without dead letters.
The current role needs the privilege push to add rows, and pop to read them.';


---- Arguments and frameworks

@include overloads.inc

-- The first release took a regrole under the name "role". These forms lose every other call, as the overloads above do. Their result
-- is declared first, because PostgREST then finds other names, and does not confuse them with the forms for text.

CREATE FUNCTION queue_grant(OUT queue_grant void, queue qlog_queue, role regrole, privilege text)
AS 'MODULE_PATHNAME', 'queue_grant' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_grant(qlog_queue, regrole, text) IS
'Overload: takes a regrole under the name role.
It needs the privilege EXECUTE on the forms for text too.';

CREATE FUNCTION queue_revoke(OUT queue_revoke void, queue qlog_queue, role regrole, privilege text)
AS 'MODULE_PATHNAME', 'queue_revoke' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_revoke(qlog_queue, regrole, text) IS
'Overload: takes a regrole under the name role.
It needs the privilege EXECUTE on the forms for text too.';

CREATE FUNCTION has_queue_privilege(OUT has_queue_privilege boolean, role regrole, queue qlog_queue, privilege text)
AS 'MODULE_PATHNAME', 'has_queue_privilege' LANGUAGE C STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION has_queue_privilege(regrole, qlog_queue, text) IS
'Overload: takes a regrole under the name role.
It needs the privilege EXECUTE on the forms for text too.';

-- The overloads of the pops, which add per_partition. They check EXECUTE on the released forms when they are called.

CREATE FUNCTION queue_pop(queue_name qlog_queue, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                          by_name anyenum DEFAULT NULL::qlog_by_name, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_message AS 'MODULE_PATHNAME', 'queue_pop' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(qlog_queue, bigint, text, qlog_key, qlog_interval, qlog_interval, boolean, bigint, bigint, anyenum, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE FUNCTION queue_pop(queue_names qlog_queue_list, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                          fair qlog_flag DEFAULT false, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_queue_message AS 'MODULE_PATHNAME', 'queue_pop_several' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(qlog_queue_list, bigint, text, qlog_key, qlog_interval, qlog_interval, boolean, bigint, bigint, qlog_flag, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE FUNCTION queue_pop_json(queue_name qlog_queue, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                               wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                               by_name anyenum DEFAULT NULL::qlog_by_name, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_batch AS 'MODULE_PATHNAME', 'queue_pop_json' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_pop_json(qlog_queue, bigint, text, qlog_key, qlog_interval, qlog_interval, boolean, bigint, bigint, anyenum, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE FUNCTION queue_pop_json(queue_names qlog_queue_list, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                               wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                               fair qlog_flag DEFAULT false, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_batch AS 'MODULE_PATHNAME', 'queue_pop_json_several' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_pop_json(qlog_queue_list, bigint, text, qlog_key, qlog_interval, qlog_interval, boolean, bigint, bigint, qlog_flag, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE PROCEDURE queue_next(queue_name qlog_queue, INOUT lease_id bigint DEFAULT NULL, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition qlog_key DEFAULT NULL, wait qlog_interval DEFAULT '30 s', lease qlog_interval DEFAULT NULL,
                            max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL,
                            by_name anyenum DEFAULT NULL::qlog_by_name, per_partition bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_next' LANGUAGE C;
COMMENT ON PROCEDURE queue_next(qlog_queue, bigint, bigint, text, qlog_key, qlog_interval, qlog_interval, bigint, bigint, bigint, json, anyenum, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE PROCEDURE queue_next(queue_names qlog_queue_list, INOUT lease_id bigint DEFAULT NULL, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition qlog_key DEFAULT NULL, wait qlog_interval DEFAULT '30 s', lease qlog_interval DEFAULT NULL,
                            max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair qlog_flag DEFAULT false,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL, per_partition bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_next_several' LANGUAGE C;
COMMENT ON PROCEDURE queue_next(qlog_queue_list, bigint, bigint, text, qlog_key, qlog_interval, qlog_interval, bigint, bigint, qlog_flag, bigint, json, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';
