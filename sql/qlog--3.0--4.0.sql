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
        'queue_history_gaps(text, timestamptz, timestamptz, uuid, text, text)',
        'queue_history_totals(text, timestamptz, timestamptz, interval)',
        'queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint)',
        'queue_push(qlog_queue, text, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint)',
        'queue_push(qlog_queue, json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint)',
        'queue_push(qlog_queue, jsonb, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint)',
        'queue_push(qlog_queue, bytea, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint)',
        'queue_push_batch(qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text, bigint)',
        'queue_push_batch_bytea(qlog_queue, bytea[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text, bigint)',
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


---- A resume of the pushes ends no back-off

COMMENT ON FUNCTION queue_resume(text, text) IS
'Ends the pause of a queue, a consumer group or a partition, at COMMIT.
Resuming pops also ends the pause of a consumer group that queue_back_off has begun.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown side), 22004,
  25006.';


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


---- A push takes a priority

-- A function cannot gain an argument, so the longer forms are replaced. Their privileges cannot be copied, because pg_dump would
-- take them for the extension's own. The new forms check EXECUTE on the short form and on the one named *_1_1 instead. That keeps
-- each REVOKE, unless it names only a longer form.
DO $$
DECLARE
    script_path text := pg_catalog.current_setting('search_path');
    going oid[] := ARRAY[
        'queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text)',
        'queue_push(qlog_queue, text, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text)',
        'queue_push(qlog_queue, json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text)',
        'queue_push(qlog_queue, jsonb, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text)',
        'queue_push(qlog_queue, bytea, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text)',
        'queue_push_batch(qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text)',
        'queue_push_batch_bytea(qlog_queue, bytea[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text)'
    ]::regprocedure[];
    obstacles text;
BEGIN
    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    SELECT string_agg(DISTINCT pg_describe_object(classid, objid, objsubid), ', ') INTO obstacles
    FROM pg_depend WHERE refclassid = 'pg_proc'::regclass AND refobjid = ANY (going);
    IF obstacles IS NOT NULL THEN
        RAISE dependent_objects_still_exist USING
            MESSAGE = 'qlog 4.0 replaces the longer forms of the pushes, on which other objects depend: ' || obstacles,
            HINT = 'In one transaction, drop these objects, run the update, and create them again as they were.';
    END IF;

    -- The forms of a push for one type of payload have the same second argument.
    SELECT string_agg(DISTINCT longer.oid::regprocedure::text, ', ') INTO obstacles
    FROM pg_proc AS longer, (SELECT rolname FROM pg_roles UNION ALL SELECT 'public') AS r
    WHERE longer.oid = ANY (going) AND NOT has_function_privilege(r.rolname, longer.oid, 'EXECUTE') AND NOT EXISTS (
        SELECT FROM pg_proc AS other
        WHERE other.proname IN (longer.proname, (longer.proname || '_1_1')::name) AND other.pronamespace = longer.pronamespace
            AND other.probin = longer.probin AND other.proargtypes[1] = longer.proargtypes[1] AND other.oid <> longer.oid
            AND NOT has_function_privilege(r.rolname, other.oid, 'EXECUTE'));
    IF obstacles IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = 'qlog 4.0 replaces functions that are closed to a role which could call their successors: ' || obstacles,
            HINT = 'In one transaction, grant EXECUTE on these functions to PUBLIC, run the update, and repeat your REVOKE and GRANT '
                || 'for the new forms, which have a further argument of the type bigint.';
    END IF;
    PERFORM set_config('search_path', script_path, true);
END $$;

DROP FUNCTION queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text);
DROP FUNCTION queue_push(qlog_queue, text, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text);
DROP FUNCTION queue_push(qlog_queue, json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text);
DROP FUNCTION queue_push(qlog_queue, jsonb, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text);
DROP FUNCTION queue_push(qlog_queue, bytea, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text);
DROP FUNCTION queue_push_batch(qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text);
DROP FUNCTION queue_push_batch_bytea(qlog_queue, bytea[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text);

CREATE FUNCTION queue_push(queue_name qlog_queue, payload qlog_json, partition qlog_key DEFAULT NULL,
                           dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                           on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push(qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

CREATE FUNCTION queue_push(queue_name qlog_queue, payload_text text, partition qlog_key DEFAULT NULL,
                           dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                           on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(qlog_queue, text, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push(qlog_queue, text, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

CREATE FUNCTION queue_push(queue_name qlog_queue, payload_json json, partition qlog_key DEFAULT NULL,
                           dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                           on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_json' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(qlog_queue, json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push(qlog_queue, json, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

CREATE FUNCTION queue_push(queue_name qlog_queue, payload_jsonb jsonb, partition qlog_key DEFAULT NULL,
                           dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                           on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_jsonb' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(qlog_queue, jsonb, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push(qlog_queue, jsonb, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

CREATE FUNCTION queue_push(queue_name qlog_queue, payload_bytes bytea, partition qlog_key DEFAULT NULL,
                           dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                           on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(qlog_queue, bytea, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push(qlog_queue, bytea, qlog_key, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

CREATE FUNCTION queue_push_batch(queue_name qlog_queue, payloads qlog_json[], partitions qlog_key[] DEFAULT NULL,
                                 dedup_ids qlog_key[] DEFAULT NULL, headers qlog_json[] DEFAULT NULL,
                                 deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                                 on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_text' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch(qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_batch_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push_batch(qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

CREATE FUNCTION queue_push_batch_bytea(queue_name qlog_queue, payloads bytea[], partitions qlog_key[] DEFAULT NULL,
                                       dedup_ids qlog_key[] DEFAULT NULL, headers qlog_json[] DEFAULT NULL,
                                       deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                       ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL, priority bigint DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_bytea(qlog_queue, bytea[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text, bigint) IS
'This longer form adds on_duplicate and priority, and needs the privilege EXECUTE on
  queue_push_batch_bytea_1_1 too.';
GRANT EXECUTE ON FUNCTION queue_push_batch_bytea(qlog_queue, bytea[], qlog_key[], qlog_key[], qlog_json[], timestamptz, qlog_interval, qlog_interval, text, bigint) TO PUBLIC;

COMMENT ON FUNCTION queue_push(text, qlog_json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message with a JSON payload, which can be popped once the transaction has
  committed.
A named partition is delivered in order; a NULL partition means the default partition,
  whose messages do not wait for each other.
Returns the id of the message, or that of an earlier message with the same dedup_id.
Errors: 22P02 (not JSON), 22023 (bad dedup_id, deliver_at, delay, ttl, on_duplicate or
  priority), 54000 (message or transaction too large), 55000 (the queue is paused),
  53400 (max_bytes reached), 23505 (a duplicate is refused), 0A000 (a priority in a
  numbered queue), 42704, 42501, 22004, 53100, 53200, 25006.';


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
                                   message_id uuid DEFAULT NULL, dedup_id text DEFAULT NULL, partition text DEFAULT NULL,
                                   OUT queue text, OUT since timestamptz, OUT until timestamptz, OUT cause text,
                                   OUT consumer_group text, OUT messages bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'queue_history_gaps' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_history_gaps(text, timestamptz, timestamptz, uuid, text, text) IS
'Lists the periods in which the history may lack events, and the removals of jobs that
  left no rows.
Errors: 42704, 42501 (none of pop, manage and pg_monitor, or a dedup id without pop),
  22023 (bad dedup id), 42602, 42622.';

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
