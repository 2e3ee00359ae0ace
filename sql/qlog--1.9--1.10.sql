-- qlog 1.9 to 1.10. A new installation runs qlog--1.10.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.10 adds.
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
        'queue_message_leases(text, uuid)', 'qlog_disk_usage()', 'qlog_disk_usage']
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
            MESSAGE = 'qlog 1.10 needs names that other objects have: '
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
        RAISE WARNING 'qlog 1.10 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- Who holds a message

CREATE FUNCTION queue_message_leases(queue text, message_id uuid)
RETURNS TABLE (consumer_group text, lease_id bigint)
AS 'MODULE_PATHNAME', 'queue_message_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_message_leases(text, uuid) IS
'Returns the leases that hold a message now, with their consumer groups.
Returns no row if the message is not leased, or if message_id is NULL.
Errors: 42704, 42501 (no SELECT on qlog_messages), 22004, XX001.';


---- Who uses the disk

CREATE FUNCTION qlog_disk_usage(OUT kind text, OUT database text, OUT queue text, OUT log_id bigint, OUT files bigint, OUT bytes bigint)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_disk_usage_view' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_disk_usage() IS 'Rows of the view qlog_disk_usage.';
REVOKE ALL ON FUNCTION qlog_disk_usage() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_disk_usage() TO pg_monitor;
CREATE VIEW qlog_disk_usage AS SELECT * FROM qlog_disk_usage();
COMMENT ON VIEW qlog_disk_usage IS
'Shows the disk space of all files of qlog, by kind of file and by queue.
The sum of the column "bytes" is what the command du counts.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_disk_usage TO pg_monitor;


---- Reworded comments

COMMENT ON FUNCTION queue_push(text, qlog_json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message with a JSON payload, which can be popped once the transaction has
  committed.
A named partition is delivered in order; a NULL partition means the default partition,
  whose messages do not wait for each other.
Returns the id of the message, or that of an earlier message with the same dedup_id.
Errors: 22P02 (not JSON), 22023 (bad dedup_id, deliver_at, delay, ttl or on_duplicate),
  54000 (message or transaction too large), 55000 (the queue is paused), 53400
  (max_bytes reached), 23505 (a duplicate is refused), 42704, 42501, 22004, 53100,
  53200, 25006.';
COMMENT ON PROCEDURE queue_wait(text, qlog_interval, text) IS
'Sleeps until a pop would find a message or the wait times out, but does not pop the
  message.
It ends its transaction as COMMIT would, so it holds no snapshot, lock or transaction id
  meanwhile.
Errors: 25001 (in a transaction block, or after a change), 2D000 (in a function, or a
  block with an exception handler), 42704 (no such queue or group), 22023 (wait out of
  range), 53400 (qlog.max_waiters reached), 42501, 22004, 25006.';
COMMENT ON FUNCTION queue_ack(bigint, uuid[], boolean) IS
'Acknowledges the messages of a lease at COMMIT, together with the transaction''s table
  changes.
Returns the number of acknowledged messages, or 0 if the lease is gone.
Errors: QL001 (a strict ack missed a message), 55006, 22004, 25006, and at COMMIT 40001
  (the lease was lost), QL002 (an ack was repeated with work that is already committed).';
COMMENT ON FUNCTION queue_nack(bigint, uuid[], qlog_interval, text) IS
'Gives messages of a lease back as failed, at once and even if the transaction rolls
  back.
They are retried, or become dead letters once they have used up retry_limit.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message of an
  ordered partition is already answered), 22023 (negative retry_after), 22004, 25006.';
COMMENT ON FUNCTION queue_push_batch(text, qlog_json[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval) IS
'Adds an array of JSON messages at COMMIT, in order; either all are added or none.
Returns their ids in the same order.
Errors: 22004 (a payload is NULL), 22023 (arrays of other lengths or dimensions), and
  those of queue_push.';
COMMENT ON FUNCTION queue_push_batch_json(text, qlog_json, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds each element of one JSON array as a message at COMMIT; either all are added or
  none.
Returns their ids in order.
Errors: 22023 (not an array), and those of queue_push.';
COMMENT ON SERVER queue_copy IS
'Each row that COPY or INSERT adds to a table on this server is pushed at COMMIT.
The columns are named like the arguments of queue_push, and the table option "queue" may
  replace the column "queue".
Reading the table gives the unfinished messages, without dead letters.
The current role needs the privilege push to add rows, and pop to read them.';
COMMENT ON FUNCTION queue_ack_all(bigint[], boolean) IS
'Acknowledges all messages of several leases at COMMIT.
Returns the number of acknowledged messages; a lease that is gone counts as 0.
Errors: 22004 (a lease id is NULL), QL001 (a strict ack missed a lease), and those of
  queue_ack.';
COMMENT ON FUNCTION queue_release(bigint, uuid[], qlog_interval) IS
'Gives messages of a lease back without counting a failure, at once and even if the
  transaction rolls back.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message of an
  ordered partition is already answered), 22023 (negative delay), 22004, 25006.';
COMMENT ON FUNCTION queue_fail(bigint, uuid[], text, text) IS
'Answers a failed job as a handler would: the SQLSTATE of its error selects a retry, an
  uncounted retry after a conflict, or a dead letter (QL005).
A full queue (53400), a lost lease (QL001) and a held job (QL004) never cost an attempt.
Returns the number of messages, or 0 if the lease is gone.
Errors: 22023 (not an SQLSTATE), and those of queue_nack and queue_reject.';
COMMENT ON FUNCTION queue_reject(bigint, uuid[], text) IS
'Sends messages of a lease to the dead letters of its consumer group at COMMIT.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006, 22004, 53100, 53200, 25006, and at COMMIT 40001 (the lease was lost).';
COMMENT ON FUNCTION queue_renew(bigint, qlog_interval) IS
'Makes a lease run for the given time from now, with immediate effect.
Returns the time at which the lease now expires, or NULL if the lease is gone.
Errors: 55006, 22023 (lease out of range), 22004, 25006.';
COMMENT ON PROCEDURE queue_wait(text[], qlog_interval, text) IS
'Sleeps until a pop would find a message in any of up to 64 queues, or the wait times
  out.
Pop from the same queues next.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_wait for each queue.';
COMMENT ON FUNCTION queue_owner(text, regrole) IS
'Changes the owner of a queue at COMMIT, under the same rules as for a table.
Errors: 42704 (no such queue or role), 42501, 22023 (the role is PUBLIC), 22004, 25006.';
COMMENT ON FUNCTION queue_seek(text, text, text, bigint, timestamptz, boolean) IS
'Moves a consumer group to a position, a time or the end, at COMMIT.
The group''s leases in the affected partitions end, and the messages from the target
  onward are delivered again with their attempts reset.
Errors: 22023 (not exactly one target, or a negative position), 42704 (no such queue,
  group or partition), 42501 (no privilege manage), 22004, 42602, 42622, 53200, XX001,
  25006.';
COMMENT ON FUNCTION queue_peek(text, text, bigint, timestamptz, int) IS
'Shows committed messages without taking them.
By default it shows the unfinished messages, including leased ones.
Given a position or a time, it shows all messages that the queue still keeps from there
  on.
Errors: 42704, 42501 (no privilege pop), 22023 (batch or position out of range), 22004,
  XX001.';
COMMENT ON FUNCTION queue_reschedule(text, uuid[], timestamptz) IS
'Makes messages in any state wait until a time, and returns the ids of those that are
  unfinished.
A leased message is removed from its lease, and a dead letter is redriven.
It takes effect at COMMIT, like queue_delete.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 22023 (infinite
  time), 40001 (changed since the snapshot of the transaction), 40P01 (deadlock), 55P03
  (lock_timeout), 54000 (a group is too far behind the others), XX001, 53100, 53200,
  25006.';
COMMENT ON FUNCTION queue_purge(text, text) IS
'Removes the ready and retrying messages of a queue or of one partition at COMMIT, for
  all consumer groups.
Leased, delayed and uncommitted messages stay, and so do dead letters.
Returns the number of messages to be removed, counted in the consumer group that has the
  most of them.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 25006.';
COMMENT ON FUNCTION queue_redrive(text, text, int, uuid[], text) IS
'Moves dead letters, oldest first, back to the end of their partitions at COMMIT, and
  returns their number.
Their attempts are reset, and with only_group no other consumer group gets them.
The call stops with a warning when it has moved as many as fit in one transaction.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22023 (batch below
  1, or only_group with to_queue), 54000 (transaction too large), 55000 (to_queue is
  paused), 53400 (to_queue is full), 22004, 53100, 53200, XX001, 25006.';
COMMENT ON FUNCTION queue_purge_dead(text, text, uuid[]) IS
'Removes dead letters of a consumer group at COMMIT, and returns their number.
Dead letters that arrive after the call are kept.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22004, 53200,
  25006.';
COMMENT ON VIEW qlog_delayed_messages IS
'Lists the committed messages that are delayed.
Those that have not yet entered their partition come first, in commit order.
Messages that wait for a retry are not listed.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
COMMENT ON VIEW qlog_health IS
'Lists what needs attention now, the worst first, and can be read even while qlog is out
  of service.
A role sees the queues on which it has a privilege, and pg_monitor sees all rows.';
COMMENT ON VIEW qlog_limits IS
'Shows how close each resource is to the limit at which qlog slows or refuses calls, or
  removes unread messages.
A role sees the queues on which it has a privilege, and pg_monitor sees all rows.';
COMMENT ON VIEW qlog_stat_history IS
'Shows the traffic and backlog of queues in the last 1,440 periods of
  qlog.history_interval, by default one day in periods of a minute.
The history survives a restart.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
COMMENT ON VIEW qlog_stat_server IS
'Tells whether qlog is in service, and can be read without waiting, whatever state qlog
  is in.
Only members of pg_monitor may read it.';
COMMENT ON VIEW qlog_stat_log IS
'Shows the writes and syncs of the log since the server started or qlog_stat_reset was
  called, and the memory and disk space that are left.
Sizes are in bytes, and fsync_time is in milliseconds.
Only members of pg_monitor may read it.';
COMMENT ON VIEW qlog_stat_workers IS
'Shows each background duty of qlog, its process and its last error.
The view can also be read while qlog is recovering or out of service, and says why.
Only members of pg_monitor may read it.';
COMMENT ON VIEW qlog_stat_follower IS
'Shows how far a standby has applied the replayed WAL to its own queues.
It has no row on a primary.
Only members of pg_monitor may read it.';
COMMENT ON FUNCTION queue_import(text, qlog_export_row, regclass) IS
'Pushes an exported message at COMMIT with its id, partition, times, attempts, dedup id
  and headers.
Returns false, and pushes nothing, if the ledger (a table of imported ids) has the
  message''s id, or if the queue remembers its dedup id.
Errors: 42704, 42501 (needs both push and manage), 22023 (bad field or unsuitable
  ledger), XX000, and those of queue_push.';
COMMENT ON FUNCTION queue_restore(text, qlog_export_row, regclass) IS
'Pushes an exported message back to each consumer group that lacks it, like queue_import.
Returns false, and pushes nothing, if the ledger table has the message''s id, every group
  still has the message, or another message has its dedup id.
Errors: 23505 (another message has its number), and those of queue_import.';
COMMENT ON FUNCTION qlog_finish_move() IS
'Declares that this database needs none of the messages that a restore or an upgrade has
  left behind, and returns the number of their queues.
If qlog has refused to serve any of those queues, they start empty, even if the
  transaction rolls back.
The call also lets copied handlers and schedules run, if the caller may become the role
  that owns them.
Errors: 42501 (not the owner of the database).';
COMMENT ON FUNCTION qlog_adopt(boolean, jsonb, jsonb) IS
'Takes over the files of another, cleanly stopped cluster in qlog.data_directory, and
  lists their queues.
By default it only reports what it would do.
If dry_run is false, it acts at once, even if the transaction rolls back.
Errors: 55000 (nothing to adopt), 42704 (a database or role is missing), 22023 (bad
  map), 42501 (not a superuser), 53200, XX001.';
COMMENT ON FUNCTION schedule_set(text, text, text, qlog_json, text, qlog_interval, text, qlog_json, boolean, boolean) IS
'Creates or replaces a schedule at COMMIT; at each scheduled time (a tick), the server
  pushes a message with the privileges of the current role.
By default the payload is JSON''s null, time_zone is UTC and catch_up is 5 minutes.
A paused schedule stays paused unless you give the argument "paused", which you can also
  give without redefining the schedule.
Errors: 22023 (bad schedule, time_zone, catch_up or headers), 22007 (bad interval),
  22P02 (not JSON), 54000 (message too large), 42501 (no privilege push, or the schedule
  is another role''s), 42704, 42602, 42622, 22004, 25006.';
COMMENT ON FUNCTION schedule_run(text, text) IS
'Pushes an extra tick of a schedule as the current role, even if the schedule is paused.
Returns the id of the message, and leaves next_at as it is.
Errors: 42704 (no such queue or schedule), 42501 (neither the owner nor the privilege
  manage), and those of queue_push.';
COMMENT ON VIEW qlog_schedules IS
'Lists the schedules of this database, with their next and last ticks and the reason why
  a schedule is held (cannot push).
A role sees its own schedules and those of queues on which it has the privilege pop or
  manage, and pg_monitor sees all.
Only the owner and roles with the privilege pop see the payload and the headers.';
COMMENT ON FUNCTION qlog_check_setup() IS
'Checks the setup of this server, returns one row for each check, and changes nothing.
It also works on a standby, after qlog has refused to start, and when the library is not
  preloaded.
Errors: 42501 (not a member of pg_monitor).';
COMMENT ON FUNCTION qlog_citus_two_phase(boolean) IS
'Makes the pushes and acks of a Citus coordinator atomic with the row changes on a single
  worker, by using two-phase commit.
The setup applies to this database until you call the function with false; the call
  warns if workers have queues.
Returns whether the call has changed anything.
Errors: 42501 (not a superuser), 55000 (not a coordinator), 42P06 (an ordinary role has
  the schema _qlog_citus), 25006, 57P03.';
COMMENT ON FUNCTION qlog_repair(text, boolean) IS
'Gives up the unreadable messages of a queue and returns the queue to service.
If qlog has refused to start, a call with a NULL queue discards the data that must be
  given up for qlog to start.
By default it only reports what it would do; if dry_run is false, it acts at once, even
  if the transaction rolls back.
Errors: 42704, 42501 (not a superuser), 22004 (NULL queue while qlog is in service),
  XX001 (giving up does not help, or the start is refused again), 53100, 53200, 58030,
  25006.';
COMMENT ON FUNCTION qlog_checkpoint(boolean) IS
'Stores the state of all queues now, and returns the number of the newest log entry that
  the checkpoint covers.
With snapshot set to true, the call waits while a base backup runs.
Errors: 42501 (not a member of pg_checkpoint), 58030, 57P03, XX001 (out of service),
  55000 (the library is not preloaded).';
COMMENT ON FUNCTION qlog_remove_files(boolean, text, boolean) IS
'Lists the files of qlog, and deletes them for good if dry_run is false.
Deleting works only after qlog has been removed from shared_preload_libraries.
Errors: 55006 (the files are in use), 2BP01 (queues remain), 55000 (not this cluster''s
  directory), 42501 (not a superuser).';
COMMENT ON FUNCTION handler_set(text, text, text, bigint, bigint, qlog_value, qlog_value) IS
'Makes the server call a function for each message of a consumer group, as the current
  role.
A new handler has 1 worker, batches of 1, a timeout of 5 minutes and no outcomes.
When a handler is changed, an argument that is not given keeps its value.
Errors: 42883 (no such function), 42725 (several functions match), 42809 (unsuitable
  function), 55000 (qlog_jobs is missing), 22023 (option out of range), 42501, 42704,
  22004, 25006.';
COMMENT ON PROCEDURE handler_run(text, text) IS
'Runs a handler in this session until no message is due, and warns of each failure.
It commits before it begins and after each batch.
Only the owner of the handler may call it.
Errors: 2D000 (in a transaction block or a function), 42704 (no such queue or handler),
  42883 (its function is gone), 55000 (the handler is held), 42501, 22004, 25006.';
COMMENT ON VIEW qlog_handlers IS
'Shows each handler of this database, what it is doing, and the reason if it is held
  (cannot run).
The counts and the last error are reset when the server starts.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
COMMENT ON VIEW qlog_metrics IS
'Shows the statistics of the server and of this database''s queues, one value per row,
  with the names and base units of Prometheus.
While qlog is not in service, qlog_server_up is 0 and unknown values are left out.
Only members of pg_monitor may read it.';
