-- qlog 3.0 to 4.0. A new installation runs qlog--4.0.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have functions of its own with the signatures that version 4.0 adds.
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
        'qlog_stat_runnable(text, text)',
        'queue_history(text, uuid, text, text, timestamptz, timestamptz, text[], int)',
        'queue_history(qlog_queue, qlog_key, qlog_key, qlog_key, timestamptz, timestamptz, text[], bigint)',
        'queue_history_gaps(text, timestamptz, timestamptz)',
        'queue_history_totals(text, timestamptz, timestamptz, interval)',
        'queue_seek(text, text, boolean, bigint, timestamptz, boolean, text)']
    LOOP
        names := pg_catalog.array_append(names, pg_catalog.split_part(added, '(', 1));
        CONTINUE WHEN pg_catalog.to_regprocedure(place || added) IS NULL;
        clashes := pg_catalog.array_append(clashes, place || added);
    END LOOP;

    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog 4.0 needs names that other objects have: '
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
        RAISE WARNING 'qlog 4.0 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- A worker can see how many leases of a job have expired in a row

ALTER FOREIGN TABLE qlog_messages ADD COLUMN expired_leases int;


---- A message shows its priority

ALTER FOREIGN TABLE qlog_messages ADD COLUMN priority int;


---- An autoscaler can see how many jobs could run now

CREATE FUNCTION qlog_stat_runnable(queue text, consumer_group text) RETURNS bigint
AS 'MODULE_PATHNAME', 'qlog_stat_runnable' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_runnable(text, text) IS 'Rows of the view qlog_stat_consumer_groups.';
GRANT EXECUTE ON FUNCTION qlog_stat_runnable(text, text) TO PUBLIC;

-- A replaced view would lose the options that an administrator has given it.
DO $$
DECLARE
    place text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.');
    script_path text := pg_catalog.current_setting('search_path');
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    EXECUTE (SELECT format('CREATE OR REPLACE VIEW %1$s %2$s AS SELECT g.*, (%1$s(g.queue, g.consumer_group)).*, '
                           '%3$s(g.queue, g.consumer_group) AS runnable FROM %1$s() AS g',
                           view, 'WITH (' || array_to_string(reloptions, ', ') || ')', place || 'qlog_stat_runnable')
             FROM concat(place, 'qlog_stat_consumer_groups') AS view JOIN pg_class ON oid = view::regclass);
    PERFORM set_config('search_path', script_path, true);
END $$;


---- A purge takes what was there at its call, and a seek back removes no job without force

COMMENT ON FUNCTION queue_purge(text, text) IS
'Removes at COMMIT the messages of a queue or of one partition that were ready or
  retrying at the call, for all consumer groups.
Leased, delayed and uncommitted messages stay, and so do dead letters.
Returns the number of messages to be removed, counted in the consumer group that has the
  most of them.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 53200, 25006.';

COMMENT ON FUNCTION queue_seek(text, text, text, bigint, timestamptz, boolean) IS
'Moves a consumer group to a position, a time or the end, at COMMIT.
The group''s leases in the affected partitions end, and the messages from the target
  onward are delivered again with their attempts reset.
Errors: 22023 (not exactly one target, or a negative position), 42704 (no such queue,
  group or partition), 42501 (no privilege manage), 55000 (a seek back would remove or
  repeat a job), 22004, 42602, 42622, 53200, XX001, 25006.';

-- An argument without a default cannot come last. With force in the place of the partition, the other arguments keep
-- their places and types, so a call whose arguments have no types still finds the form above.
CREATE FUNCTION queue_seek(queue text, consumer_group text, force boolean, to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL,
                           to_end boolean DEFAULT false, partition text DEFAULT pg_catalog.current_setting('qlog.omitted')) RETURNS void
AS 'MODULE_PATHNAME', 'queue_seek_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_seek(text, text, boolean, bigint, timestamptz, boolean, text) IS
'Overload: with force, seeks back even if that removes or repeats a job.
It needs the privilege EXECUTE on the form without force too.';


---- Every job has a history

CREATE FUNCTION queue_history(queue text DEFAULT NULL, message_id uuid DEFAULT NULL, dedup_id text DEFAULT NULL, partition text DEFAULT NULL,
                              since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL, outcomes text[] DEFAULT NULL,
                              batch int DEFAULT NULL,
                              OUT queue text, OUT message_id uuid, OUT partition text, OUT consumer_group text, OUT attempt int,
                              OUT pushed_at timestamptz, OUT popped_at timestamptz, OUT ended_at timestamptz, OUT worker text,
                              OUT role regrole, OUT outcome text, OUT detail text, OUT erased boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'queue_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_history(text, uuid, text, text, timestamptz, timestamptz, text[], int) IS
'Tells how each attempt of a job ended and how the job did, oldest event first.
A NULL filter matches everything.
Errors: 42704, 42501 (none of pop, manage and pg_monitor, or a dedup id without pop),
  22023 (bad outcomes, batch or dedup id), 22004, 42602, 42622.';

CREATE FUNCTION queue_history_totals(queue text DEFAULT NULL, since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL,
                                     step interval DEFAULT NULL,
                                     OUT queue text, OUT consumer_group text, OUT since timestamptz, OUT until timestamptz,
                                     OUT acked bigint, OUT failed bigint, OUT conflict bigint, OUT unavailable bigint, OUT postponed bigint,
                                     OUT rolled_back bigint, OUT lease_expired bigint, OUT dead bigint, OUT redriven bigint,
                                     OUT expired bigint, OUT deleted bigint, OUT replaced bigint, OUT note bigint,
                                     OUT held_p50 interval, OUT held_p95 interval, OUT complete boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'queue_history_totals' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_history_totals(text, timestamptz, timestamptz, interval) IS
'Counts the outcomes in each queue and consumer group, in a period of whole hours or in
  each step of it.
Errors: 42704, 42501 (none of pop, manage and pg_monitor), 22023 (bad step), 42602,
  42622.';

CREATE FUNCTION queue_history_gaps(queue text DEFAULT NULL, since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL,
                                   OUT queue text, OUT since timestamptz, OUT until timestamptz, OUT cause text,
                                   OUT consumer_group text, OUT messages bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'queue_history_gaps' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_history_gaps(text, timestamptz, timestamptz) IS
'Lists the periods in which the history may lack events, and the removals of jobs that
  left no rows.
Errors: 42704, 42501 (none of pop, manage and pg_monitor), 42602, 42622.';

CREATE FUNCTION queue_history(queue_name qlog_queue, message_id qlog_key DEFAULT NULL::uuid, dedup_id qlog_key DEFAULT NULL::text,
                              partition qlog_key DEFAULT NULL::text, since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL,
                              outcomes text[] DEFAULT NULL, batch bigint DEFAULT NULL)
RETURNS TABLE (queue text, message_id uuid, partition text, consumer_group text, attempt int, pushed_at timestamptz, popped_at timestamptz,
               ended_at timestamptz, worker text, role regrole, outcome text, detail text, erased boolean) ROWS 100
BEGIN ATOMIC
    SELECT * FROM queue_history(queue => queue_name::text, message_id => message_id::text::uuid, dedup_id => dedup_id::text,
                                partition => partition::text, since => since, until => until, outcomes => outcomes, batch => batch::int);
END;
COMMENT ON FUNCTION queue_history(qlog_queue, qlog_key, qlog_key, qlog_key, timestamptz, timestamptz, text[], bigint) IS
'Overload: converts its arguments and calls queue_history, which needs the privilege EXECUTE too.';

COMMENT ON FUNCTION queue_trace(text, uuid, text) IS
'Adds a note to the history of a message at once, even if the transaction rolls back.
Returns false, and does nothing, if the message has neither a history nor a trace, or if
  the queue is not committed yet.
Errors: 42704, 42501 (no privilege pop), 22004, 25006, XX001.';

COMMENT ON VIEW qlog_stat_traces IS
'Shows how many events the history and the traces have recorded and lost since the server
  started, and the bytes that they take.
Only members of pg_monitor may read it.';
