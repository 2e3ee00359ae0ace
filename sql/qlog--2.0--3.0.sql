-- qlog 2.0 to 3.0. A new installation runs qlog--3.0.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have functions of its own with the signatures that version 3.0 adds.
DO $$
DECLARE
    place text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.');
    script_path text := pg_catalog.current_setting('search_path');
    added text;
    names text[];
    clashes text[];
    other regprocedure;
BEGIN
    FOREACH added IN ARRAY ARRAY[
        'queue_set(text, text, text, text)', 'queue_set(qlog_queue, text, qlog_value, text)', 'queue_reset(text, text, text)',
        'queue_pause(text, text, text)', 'queue_resume(text, text, text)', 'queue_unsubscribe(text, text, boolean)',
        'qlog_queues(text)', 'qlog_stat_consumer_groups(text, text)']
    LOOP
        names := pg_catalog.array_append(names, pg_catalog.split_part(added, '(', 1));
        CONTINUE WHEN pg_catalog.to_regprocedure(place || added) IS NULL;
        clashes := pg_catalog.array_append(clashes, place || added);
    END LOOP;

    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog 3.0 needs names that other objects have: '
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
        RAISE WARNING 'qlog 3.0 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- NULL is no longer taken for all partitions or all messages

CREATE OR REPLACE FUNCTION queue_transaction(operations qlog_json) RETURNS jsonb
AS 'MODULE_PATHNAME', 'queue_transaction_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_transaction(qlog_json) IS
'Runs a JSON array of pushes and acks on any queues, which take effect together at
  COMMIT.
Returns an array with one result for each operation.
Errors: 22023 (malformed operation), 23505 (a dedup id was pushed before), QL001 (a
  lease is gone or lacks a named message), 22004, and those of queue_push and queue_ack.';

CREATE OR REPLACE FUNCTION queue_seek(queue text, consumer_group text, partition text DEFAULT pg_catalog.current_setting('qlog.omitted'),
                           to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false) RETURNS void
AS 'MODULE_PATHNAME', 'queue_seek_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_cancel_delayed(queue text, partition text DEFAULT pg_catalog.current_setting('qlog.omitted')) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_cancel_delayed_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_purge(queue text, partition text DEFAULT pg_catalog.current_setting('qlog.omitted')) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_redrive(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL,
                              message_ids uuid[] DEFAULT ARRAY[pg_catalog.current_setting('qlog.omitted')::uuid],
                              to_queue text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_redrive_1_1(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL,
                                  message_ids uuid[] DEFAULT ARRAY[pg_catalog.current_setting('qlog.omitted')::uuid],
                                  to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_cancel_delayed(queue_name qlog_queue, partition qlog_key DEFAULT pg_catalog.current_setting('qlog.omitted'))
RETURNS bigint
RETURN queue_cancel_delayed(queue => queue_name::text, partition => partition::text);

CREATE OR REPLACE FUNCTION queue_redrive(queue_name qlog_queue, consumer_group text DEFAULT NULL, batch bigint DEFAULT NULL::int,
                              message_ids qlog_key[] DEFAULT ARRAY[pg_catalog.current_setting('qlog.omitted')::uuid],
                              to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL)
RETURNS bigint
RETURN queue_redrive_1_1(queue => queue_name::text, consumer_group => consumer_group, batch => batch::int,
                         message_ids => message_ids::text[]::uuid[], to_queue => to_queue, only_group => only_group);

CREATE OR REPLACE FUNCTION queue_seek(queue_name qlog_queue, consumer_group text, partition qlog_key DEFAULT pg_catalog.current_setting('qlog.omitted'),
                           to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false)
RETURNS void
RETURN queue_seek(queue => queue_name::text, consumer_group => consumer_group, partition => partition::text, to_position => to_position,
                  to_time => to_time, to_end => to_end);

CREATE OR REPLACE FUNCTION queue_purge(queue_name qlog_queue, partition qlog_key DEFAULT pg_catalog.current_setting('qlog.omitted'))
RETURNS bigint
RETURN queue_purge(queue => queue_name::text, partition => partition::text);


---- The tables that carry dumps behave as other tables do, for tools that work on every table

-- Masking scripts truncate with session_replication_role = replica.
ALTER TABLE qlog_dumped_messages ENABLE ALWAYS TRIGGER empty;

-- Without a replica identity, a publication of all tables would make a DELETE fail.
ALTER TABLE qlog_dumped_work REPLICA IDENTITY FULL;

-- Cleaners delete from every table, and this one has no row. A GRANT would make an administrator's changes initial privileges.
DO $$
DECLARE
    carrier text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.qlog_dumped_messages');
    script_path text := pg_catalog.current_setting('search_path');
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF EXISTS (SELECT FROM pg_class AS c JOIN pg_init_privs AS i ON (i.classoid, i.objoid, i.objsubid) = (c.tableoid, c.oid, 0)
               WHERE c.oid = carrier::regclass::oid AND c.relacl = i.initprivs) THEN
        EXECUTE format('GRANT DELETE ON %s TO PUBLIC', carrier);
    END IF;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- What a transaction with rows gives back is not delivered at once

COMMENT ON FUNCTION queue_nack(bigint, uuid[], qlog_interval, text) IS
'Gives messages of a lease back as failed, even if the transaction rolls back.
They are retried, or become dead letters once they have used up retry_limit.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message of an
  ordered partition is already answered), 22023 (negative retry_after), 22004, 25006.';

COMMENT ON FUNCTION queue_release(bigint, uuid[], qlog_interval) IS
'Gives messages of a lease back without counting a failure, even if the transaction rolls
  back.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message of an
  ordered partition is already answered), 22023 (negative delay), 22004, 25006.';

COMMENT ON FUNCTION queue_back_off(bigint, uuid[], qlog_interval, text, boolean) IS
'Gives messages back because another service is unavailable.
Their partitions wait with them, and in an outage so does their consumer group.
Returns the number of messages, or 0 if the lease is gone.
Errors: those of queue_nack.';


---- A cancel frees a dedup id only as a delete does

COMMENT ON FUNCTION queue_cancel(text, uuid) IS
'Removes a delayed, ready or retrying message for all consumer groups.
It takes effect at COMMIT, like queue_delete.
Returns false if a consumer holds the message, or if it is dead, finished or unknown.
Errors: 42704, 42501 (no privilege push, or only push and another role pushed the
  message with a dedup id), 22004, 40001 (changed since the snapshot of the
  transaction), 40P01 (deadlock), 55P03 (lock_timeout), XX001, 53100, 53200, 25006.';


---- An UPDATE makes a dead letter

COMMENT ON FOREIGN TABLE qlog_messages IS
'Has a row for each unfinished message and consumer group.
An UPDATE may change visible_at, or set state to ''dead''; it locks a message as it does
  a row, and so do DELETE and FOR UPDATE.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads, headers, dedup ids and errors are NULL without the privilege pop or
  pg_read_all_data.';


---- Waiting for others never costs an attempt

COMMENT ON FUNCTION queue_fail(bigint, uuid[], text, text) IS
'Answers a failed job as a handler would: the SQLSTATE of its error selects a retry, an
  uncounted retry after a conflict, or a dead letter (QL005).
Pass the error''s text as the reason, by which a push that qlog has refused is known.
Returns the number of messages, or 0 if the lease is gone.
Errors: 22023 (not an SQLSTATE), and those of queue_nack and queue_reject.';


---- A consumer group has its own pause and limits, and is not dropped with its work

CREATE FUNCTION queue_set(queue text, option text, value text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_set_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_set(text, text, text, text) IS
'Overload: sets the option for one consumer group.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION queue_set(queue_name qlog_queue, option text, value qlog_value, consumer_group text) RETURNS void
RETURN queue_set(queue => queue_name::text, option => option, value => value::text, consumer_group => consumer_group);
COMMENT ON FUNCTION queue_set(qlog_queue, text, qlog_value, text) IS
'Overload: converts its arguments and calls queue_set, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_reset(queue text, option text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_reset_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reset(text, text, text) IS
'Overload: lets one consumer group follow its queue again.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION queue_pause(queue text, side text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_pause_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_pause(text, text, text) IS
'Overload: pauses the pops of one consumer group.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION queue_resume(queue text, side text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_resume_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_resume(text, text, text) IS
'Overload: ends the pause of one consumer group.
It needs the privilege EXECUTE on the form without a group too.';

COMMENT ON FUNCTION queue_subscribe(text, text, text) IS
'Creates a consumer group at COMMIT, starting at new messages, the oldest message or a
  timestamp.
Returns false, and changes nothing, if the group exists.
Errors: 42704, 42501 (no privilege manage), 22007 (start_at is not a timestamp),
  54000 (more than 64 groups), 22004, 42602, 42622, 53200, 25006.';

COMMENT ON FUNCTION queue_unsubscribe(text, text) IS
'Drops a consumer group at COMMIT.
Returns false if there is no such group.
Errors: 42704, 42501 (no privilege manage), 55000 (the group has unfinished messages or
  dead letters), 22004, 42602, 42622, 25006.';

CREATE FUNCTION queue_unsubscribe(queue text, consumer_group text, force boolean) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_unsubscribe' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_unsubscribe(text, text, boolean) IS
'Overload: with force, drops the group together with its work.
It needs the privilege EXECUTE on the form without force too.';

COMMENT ON FUNCTION queue_set(text, text, text) IS
'Sets one option of a queue or of a consumer group at COMMIT.
If replication is changed from none, COMMIT waits for the leases to end and copies the
  queue.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown option or bad
  value), 22007 (not an interval), 22004, 25006, and from the copy 25001 (other queue
  work in the transaction), 55P03 (a lease did not end in time),
  53100, 53200, XX001.';

COMMENT ON FUNCTION queue_pause(text, text) IS
'Pauses the pushes or the pops of a queue, a consumer group or a partition, at COMMIT.
Either the side or the partition must be given.
Leases keep running and can be answered.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown side, or the
  partition is no key), 22004 (no side), 55000 (the partition has no message to hold the
  pause), 25006.';

COMMENT ON FUNCTION queue_resume(text, text) IS
'Ends the pause of a queue, a consumer group or a partition, at COMMIT.
A side also ends the pause of a consumer group that queue_back_off has begun.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown side), 22004,
  25006.';

CREATE FUNCTION qlog_queues(queue text) RETURNS jsonb
AS 'MODULE_PATHNAME', 'qlog_options_of_groups' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_queues(text) IS 'Rows of the view qlog_queues.';
GRANT EXECUTE ON FUNCTION qlog_queues(text) TO PUBLIC;

CREATE FUNCTION qlog_stat_consumer_groups(queue text, consumer_group text, OUT group_paused boolean, OUT effective_options jsonb)
AS 'MODULE_PATHNAME', 'qlog_settings_of_group' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_consumer_groups(text, text) IS 'Rows of the view qlog_stat_consumer_groups.';
GRANT EXECUTE ON FUNCTION qlog_stat_consumer_groups(text, text) TO PUBLIC;

-- CREATE OR REPLACE VIEW would reset the options that an administrator has chosen.
DO $$
DECLARE
    place text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.');
    script_path text := pg_catalog.current_setting('search_path');
    view text;
    query text;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    FOR view, query IN VALUES
        (place || 'qlog_queues', 'SELECT q.*, %1$s(q.queue) AS group_options FROM %1$s() AS q'),
        (place || 'qlog_stat_consumer_groups', 'SELECT g.*, (%1$s(g.queue, g.consumer_group)).* FROM %1$s() AS g')
    LOOP
        EXECUTE (SELECT format('CREATE OR REPLACE VIEW %1$s %2$s AS ' || query, view, 'WITH (' || array_to_string(reloptions, ', ') || ')')
                 FROM pg_class WHERE oid = view::regclass);
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- The metrics have the pause and the limits of each consumer group

-- A replaced view would lose the options that an administrator has given it.
DO $$
BEGIN
    EXECUTE (SELECT pg_catalog.format('CREATE OR REPLACE VIEW qlog_metrics %s AS %s',
                                      'WITH (' || pg_catalog.array_to_string(reloptions, ', ') || ')', $view$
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
FROM qlog_stat_consumer_groups() AS g CROSS JOIN LATERAL qlog_stat_consumer_groups(g.queue, g.consumer_group) AS s CROSS JOIN LATERAL (VALUES
     ('lag', g.lag::double precision), ('leased', g.leased), ('acked_total', g.acked), ('redelivered_total', g.redelivered),
     ('ready', g.ready), ('blocked', g.blocked),
     ('full_partitions', g.full_partitions), ('oldest_unacked_age_seconds', extract(epoch FROM g.oldest_unacked_age)),
     ('last_pop_timestamp_seconds', extract(epoch FROM g.last_pop)), ('paused', s.group_paused::int),
     -- An option that is not set has its default.
     ('retry_limit', coalesce((s.effective_options ->> 'retry_limit'::text)::int,
                              CASE WHEN (s.effective_options ->> 'numbered'::text)::boolean THEN 3 ELSE 12 END)),
     ('concurrency_limit', coalesce((s.effective_options ->> 'concurrency_limit'::text)::int, 0)),
     ('rate_limit', coalesce((s.effective_options ->> 'rate_limit'::text)::int, 0)),
     ('rate_period_seconds', extract(epoch FROM coalesce(s.effective_options ->> 'rate_period'::text, '1 s')::interval))) AS m (name, value)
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
WHERE l.queue IS NOT NULL AND m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
-- The findings of qlog_health about consumers, which are 0 for a group without them.
SELECT 'qlog_group_' || finding,
       pg_catalog.jsonb_build_object('database', current_database(), 'queue', queue, 'consumer_group', consumer_group),
       max(found)::double precision, 'group'
FROM (SELECT queue, consumer_group, finding, 0 AS found
      FROM qlog_stat_consumer_groups(), (VALUES ('no_consumer'), ('only_failures'), ('lease_held_long')) AS f (finding)
      UNION ALL
      SELECT queue, consumer_group, finding, 1 FROM qlog_health() WHERE finding IN ('no_consumer', 'only_failures', 'lease_held_long')) AS h
WHERE (SELECT state IN ('ready', 'standby') FROM server)
GROUP BY finding, queue, consumer_group
UNION ALL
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
     ('held', coalesce(h.held NOT IN ('its queue is paused', 'its consumer group is paused', 'this server is a standby'), false)::int),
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
WHERE (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
-- The findings of qlog_health about last ticks, which are 0 for other queues with schedules.
SELECT 'qlog_' || finding,
       pg_catalog.jsonb_build_object('database', current_database(), 'queue', queue), max(found)::double precision, 'schedule'
FROM (SELECT DISTINCT queue, finding, 0 AS found FROM qlog_schedules, (VALUES ('schedule_dead'), ('schedule_unconsumed')) AS f (finding)
      UNION ALL
      SELECT queue, finding, 1 FROM qlog_health() WHERE finding IN ('schedule_dead', 'schedule_unconsumed')) AS h
WHERE (SELECT state IN ('ready', 'standby') FROM server)
GROUP BY finding, queue
$view$::text) FROM pg_catalog.pg_class WHERE oid = 'qlog_metrics'::regclass::oid);
END $$;
