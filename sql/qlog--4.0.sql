-- qlog 4.0: all objects of a new installation. qlog--3.0--4.0.sql brings an existing one to the same state.
--
-- These are C functions and plain views over them, in one schema. Nothing here runs with more rights than the caller's.
-- The functions check the privileges on queues themselves, so most are open to PUBLIC. Where EXECUTE is granted to PUBLIC in so many
-- words, default privileges must not take the function from the readers of a view.
--
--   Types of arguments
--   The core: push, wait, pop, ack, nack, qlog_messages and qlog_stat_queues
--   More ways to push
--   More ways to consume
--   Queues and their privileges
--   Consumer groups
--   Reading, removing and rescheduling messages
--   Monitoring
--   Dumps, exports and upgrades
--   Administration
--   Overloads
--   Metrics
\echo Use "CREATE EXTENSION qlog" to load this file. \quit

CREATE FUNCTION qlog_version() RETURNS text
AS 'MODULE_PATHNAME', 'qlog_version' LANGUAGE C STABLE PARALLEL SAFE;
COMMENT ON FUNCTION qlog_version() IS
'Returns the version of the loaded library.
Errors: 55000 (the library is not in shared_preload_libraries), 0A000 (the database is
  not UTF8).';

-- Fails here, before anything else is made, where no function would work.
SELECT qlog_version();


---- Types of arguments
--
-- Drivers send the same value with different types. Overloads cannot accept them all, because functions that differ only
-- in optional arguments are ambiguous. So these arguments have types of their own. All casts lead into these types, and
-- therefore they change the meaning of no other query.

CREATE TYPE qlog_json;
CREATE FUNCTION qlog_json_in(cstring) RETURNS qlog_json AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_json_out(qlog_json) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_out(qlog_json) IS 'I/O';
CREATE FUNCTION qlog_json_recv(internal) RETURNS qlog_json AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_recv(internal) IS 'I/O';
CREATE FUNCTION qlog_json_send(qlog_json) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_send(qlog_json) IS 'I/O';
CREATE TYPE qlog_json (INPUT = qlog_json_in, OUTPUT = qlog_json_out, RECEIVE = qlog_json_recv, SEND = qlog_json_send,
                       LIKE = pg_catalog.text);
COMMENT ON TYPE qlog_json IS
'An argument that holds JSON, which the receiving function checks.
It accepts json, jsonb and the string types without a cast, and qlog_json[] accepts
  arrays of them.
As the payload of queue_push it also accepts bytea, which makes a binary message.
It is not meant for columns.';
CREATE CAST (text AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (varchar AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (json AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (name AS qlog_json) WITH INOUT AS IMPLICIT;
CREATE FUNCTION qlog_json_from_jsonb(jsonb) RETURNS qlog_json
AS 'MODULE_PATHNAME', 'qlog_json_from_jsonb' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_from_jsonb(jsonb) IS 'I/O';
CREATE CAST (jsonb AS qlog_json) WITH FUNCTION qlog_json_from_jsonb(jsonb) AS IMPLICIT;
CREATE FUNCTION qlog_json_from_bytea(bytea) RETURNS qlog_json
AS 'MODULE_PATHNAME', 'qlog_json_from_bytea' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_from_bytea(bytea) IS 'I/O';
CREATE CAST (bytea AS qlog_json) WITH FUNCTION qlog_json_from_bytea(bytea) AS IMPLICIT;
CREATE FUNCTION qlog_json_from_char(bpchar) RETURNS qlog_json AS 'rtrim1' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_from_char(bpchar) IS 'I/O';
CREATE CAST (bpchar AS qlog_json) WITH FUNCTION qlog_json_from_char(bpchar) AS IMPLICIT;

CREATE TYPE qlog_interval;
CREATE FUNCTION qlog_interval_in(cstring) RETURNS qlog_interval AS 'MODULE_PATHNAME', 'qlog_interval_in' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_interval_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_interval_out(qlog_interval) RETURNS cstring AS 'interval_out' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_interval_out(qlog_interval) IS 'I/O';
CREATE FUNCTION qlog_interval_recv(internal, oid, int) RETURNS qlog_interval AS 'interval_recv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_interval_recv(internal, oid, int) IS 'I/O';
CREATE FUNCTION qlog_interval_send(qlog_interval) RETURNS bytea AS 'interval_send' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_interval_send(qlog_interval) IS 'I/O';
CREATE TYPE qlog_interval (INPUT = qlog_interval_in, OUTPUT = qlog_interval_out, RECEIVE = qlog_interval_recv, SEND = qlog_interval_send,
                       LIKE = pg_catalog.interval);
COMMENT ON TYPE qlog_interval IS
'An argument that holds a duration.
It accepts an interval, a time, or a text or varchar such as "30 s", without a cast.
A number without a unit means seconds, and causes a warning.
It is not meant for columns.';
CREATE CAST (interval AS qlog_interval) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (text AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (time AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (smallint AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (int AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (bigint AS qlog_interval) WITH INOUT AS IMPLICIT;


---- The core

CREATE FUNCTION queue_push(queue text, payload qlog_json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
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

CREATE PROCEDURE queue_wait(queue text, wait qlog_interval DEFAULT '30 s', consumer_group text DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_wait' LANGUAGE C;
COMMENT ON PROCEDURE queue_wait(text, qlog_interval, text) IS
'Sleeps until a pop would find a message or the wait times out, but does not pop the
  message.
It ends its transaction as COMMIT would, so it holds no snapshot, lock or transaction id
  meanwhile.
Errors: 25001 (in a transaction block, or after a change), 2D000 (in a function, or a
  block with an exception handler), 42704 (no such queue or group), 22023 (wait out of
  range), 53400 (qlog.max_waiters reached), 42501, 22004, 25006.';

-- With RETURNS TABLE, PostgreSQL would build the row type twice in every call.
CREATE TYPE qlog_message AS (
    message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
    dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz);
COMMENT ON TYPE qlog_message IS
'A leased message, as queue_pop returns it from one queue.
Either payload or payload_bytes is NULL.';

CREATE FUNCTION queue_pop(queue text, batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL)
RETURNS SETOF qlog_message
AS 'MODULE_PATHNAME', 'queue_pop' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(text, int, text, text, qlog_interval, qlog_interval, boolean, int, bigint) IS
'Leases up to batch messages at once and returns them, or no rows if none is ready.
The lease cannot expire while the transaction is open, and a rollback gives the messages
  back.
NULL arguments mean the default consumer group, any partition, no wait and the queue''s
  lease time.
Errors: 42704 (no such queue or group), 22023 (an argument is out of range), 54000 (more
  than 64 groups), 53400 (qlog.max_waiters reached), 42501, 42602, 42622, 22004, 53200
  (no memory to create the group), XX001, 25006.';

-- In message_ids, the one id of the default stands for all messages, so that NULL can be refused.
CREATE FUNCTION queue_ack(lease_id bigint, message_ids uuid[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}', strict boolean DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_ack_2_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_ack(bigint, uuid[], boolean) IS
'Acknowledges the messages of a lease at COMMIT, together with the transaction''s table
  changes.
Returns the number of acknowledged messages, or 0 if the ack comes too late.
After an ack that has missed a message, the transaction commits no rows and no pushes.
Errors: QL001 (the ack missed a message), 22004 (message_ids is NULL), 55006, 25006, and
  at COMMIT 40001 (the lease was lost), QL002 (an ack was repeated with work that is
  already committed).';

CREATE FUNCTION queue_nack(lease_id bigint, message_ids uuid[] DEFAULT NULL, retry_after qlog_interval DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_nack' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_nack(bigint, uuid[], qlog_interval, text) IS
'Gives messages of a lease back as failed, even if the transaction rolls back.
They are retried, or become dead letters once they have used up retry_limit.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message of an
  ordered partition is already answered), 22023 (negative retry_after), 22004, 25006.';

CREATE FUNCTION qlog_messages_handler() RETURNS fdw_handler
AS 'MODULE_PATHNAME', 'qlog_messages_handler' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_messages_handler() IS
'Internal: implements the foreign table qlog_messages.
Only PostgreSQL calls it.
Errors: 42501, 0A000 (FOR SHARE, a system column, or an update of another column),
  42P16, 42804, 22004, 27000, 40001, XX001, 25006.';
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
    pushed_at timestamptz, visible_at timestamptz, expires_at timestamptz, payload json, payload_bytes bytea, headers json, dedup_id text,
    last_error text, place bytea, expired_leases int, priority int)
SERVER qlog_messages;
COMMENT ON FOREIGN TABLE qlog_messages IS
'Has a row for each unfinished message and consumer group.
An UPDATE may change visible_at, or set state to ''dead''; it locks a message as it does
  a row, and so do DELETE and FOR UPDATE.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads, headers, dedup ids and errors are NULL without the privilege pop or
  pg_read_all_data.';
GRANT SELECT, UPDATE, DELETE ON qlog_messages TO PUBLIC;

CREATE FUNCTION qlog_stat_queues(OUT queue text, OUT ready bigint, OUT leased bigint, OUT delayed bigint, OUT dead bigint,
                                 OUT pushed bigint, OUT popped bigint, OUT acked bigint, OUT nacked bigint, OUT expired bigint,
                                 OUT deduplicated bigint, OUT oldest_ready_age interval, OUT bytes bigint,
                                 OUT last_push timestamptz, OUT last_pop timestamptz, OUT waiting bigint, OUT wakeups bigint,
                                 OUT live_bytes bigint, OUT dropped bigint, OUT removed_unread bigint,
                                 OUT blocked bigint, OUT depth bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_queues' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_queues() IS 'Rows of the view qlog_stat_queues.';
CREATE VIEW qlog_stat_queues AS SELECT * FROM qlog_stat_queues();
COMMENT ON VIEW qlog_stat_queues IS
'Shows the backlog of each queue now, and its counters since it was created.
It is cheap enough to be read every second.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_queues TO PUBLIC;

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


---- More ways to push

-- The forms for built-in types need no conversion. Their payloads have different names, because PostgREST tells
-- overloaded functions apart only by the names of their arguments.
CREATE FUNCTION queue_push(queue text, payload_text text, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, text, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message at COMMIT, like queue_push(queue, payload).
This form takes literals and parameters without a type.';

CREATE FUNCTION queue_push(queue text, payload_json json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_json' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message at COMMIT, like queue_push(queue, payload).
The json is stored byte for byte.';

CREATE FUNCTION queue_push(queue text, payload_jsonb jsonb, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_jsonb' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, jsonb, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message at COMMIT, like queue_push(queue, payload).
The jsonb is stored as it prints.';

CREATE FUNCTION queue_push(queue text, payload_bytes bytea, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, bytea, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a binary message at COMMIT, like queue_push(queue, payload).
A pop returns it in payload_bytes, and payload is NULL.';

CREATE FUNCTION queue_push_batch(queue text, payloads qlog_json[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                 headers qlog_json[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                 delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_text' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch(text, qlog_json[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval) IS
'Adds an array of JSON messages at COMMIT, in order; either all are added or none.
Returns their ids in the same order.
Errors: 22004 (a payload is NULL), 22023 (arrays of other lengths or dimensions), and
  those of queue_push.';

CREATE FUNCTION queue_push_batch_bytea(queue text, payloads bytea[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                       headers qlog_json[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                       delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_bytea(text, bytea[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval) IS
'Adds an array of binary messages at COMMIT, and returns their ids in order.
Errors: those of queue_push_batch.';

CREATE FUNCTION queue_push_batch_json(queue text, payloads qlog_json, partition text DEFAULT NULL, headers qlog_json DEFAULT NULL,
                                      deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                      ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_json' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_json(text, qlog_json, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds each element of one JSON array as a message at COMMIT; either all are added or
  none.
Returns their ids in order.
Errors: 22023 (not an array), and those of queue_push.';

CREATE FUNCTION queue_push_row() RETURNS trigger
AS 'MODULE_PATHNAME', 'queue_push_row' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_row() IS
'Pushes each changed row as JSON when used as an AFTER trigger FOR EACH ROW, and the
  message commits with the change.
The trigger''s arguments are the queue and, optionally, the column that names the
  partition.
Errors: 39P01 (not such a trigger), 42703 (no such column), and those of queue_push.';

CREATE FUNCTION queue_transaction(operations qlog_json) RETURNS jsonb
AS 'MODULE_PATHNAME', 'queue_transaction_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_transaction(qlog_json) IS
'Runs a JSON array of pushes and acks on any queues, which take effect together at
  COMMIT.
Returns an array with one result for each operation.
Errors: 22023 (malformed operation), 23505 (a dedup id was pushed before), QL001 (a
  lease is gone or lacks a named message), 22004, and those of queue_push and queue_ack.';

CREATE FUNCTION qlog_copy_handler() RETURNS fdw_handler
AS 'MODULE_PATHNAME', 'qlog_copy_handler' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_copy_handler() IS
'Internal: implements the foreign-data wrapper queue_copy.
Only PostgreSQL calls it.
Errors: 42P16 (unsuitable columns), 42804 (no column fits a payload), and those of
  queue_push.';
CREATE FUNCTION qlog_copy_validator(options text[], catalog oid) RETURNS void
AS 'MODULE_PATHNAME', 'qlog_copy_validator' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_copy_validator(text[], oid) IS
'Internal: checks the options of a foreign table on the server queue_copy.
Only PostgreSQL calls it.
Errors: 22023 (unknown option), 42602, 42622, 42939, 22004.';
CREATE FOREIGN DATA WRAPPER queue_copy HANDLER qlog_copy_handler VALIDATOR qlog_copy_validator;
COMMENT ON FOREIGN DATA WRAPPER queue_copy IS
'Implements the server queue_copy.
It has no options.';
CREATE SERVER queue_copy FOREIGN DATA WRAPPER queue_copy;
COMMENT ON SERVER queue_copy IS
'Each row that COPY or INSERT adds to a table on this server is pushed at COMMIT.
The columns are named like the arguments of queue_push, and the table option "queue" may
  replace the column "queue".
Reading the table gives the unfinished messages, without dead letters.
The current role needs the privilege push to add rows, and pop to read them.';
GRANT USAGE ON FOREIGN SERVER queue_copy TO PUBLIC;


---- More ways to consume

CREATE FUNCTION queue_ack_all(lease_ids bigint[], strict boolean DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_ack_all' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_ack_all(bigint[], boolean) IS
'Acknowledges all messages of several leases at COMMIT.
Returns the number of acknowledged messages; an ack that comes too late counts as 0.
Errors: 22004 (a lease id is NULL), and those of queue_ack.';

CREATE FUNCTION queue_release(lease_id bigint, message_ids uuid[] DEFAULT NULL, delay qlog_interval DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_release' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_release(bigint, uuid[], qlog_interval) IS
'Gives messages of a lease back without counting a failure, even if the transaction rolls
  back.
Returns the number of messages, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message of an
  ordered partition is already answered), 22023 (negative delay), 22004, 25006.';

CREATE FUNCTION queue_fail(lease_id bigint, message_ids uuid[] DEFAULT NULL, sqlstate text DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_fail' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_fail(bigint, uuid[], text, text) IS
'Answers a failed job as a handler would: the SQLSTATE of its error selects a retry, an
  uncounted retry after a conflict, or a dead letter (QL005).
Pass the error''s text as the reason, by which a push that qlog has refused is known.
Returns the number of messages, or 0 if the lease is gone.
Errors: 22023 (not an SQLSTATE), and those of queue_nack and queue_reject.';

CREATE FUNCTION queue_back_off(lease_id bigint, message_ids uuid[] DEFAULT NULL, retry_after qlog_interval DEFAULT NULL,
                               reason text DEFAULT NULL, only_partition boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_back_off' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_back_off(bigint, uuid[], qlog_interval, text, boolean) IS
'Gives messages back because another service is unavailable.
Their partitions wait with them, and in an outage so does their consumer group.
Returns the number of messages, or 0 if the lease is gone.
Errors: those of queue_nack.';

CREATE FUNCTION queue_reject(lease_id bigint, message_ids uuid[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}', reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_reject_2_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reject(bigint, uuid[], text) IS
'Sends messages of a lease to the dead letters of its consumer group at COMMIT.
Returns the number of messages, or 0 if the reject comes too late.
Errors: 22004 (message_ids is NULL), 55006, 53100, 53200, 25006, and at COMMIT 40001
  (the lease was lost), QL001 (the reject missed a message).';

CREATE FUNCTION queue_renew(lease_id bigint, lease qlog_interval DEFAULT NULL) RETURNS timestamptz
AS 'MODULE_PATHNAME', 'queue_renew' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_renew(bigint, qlog_interval) IS
'Makes a lease run for the given time from now, with immediate effect.
Returns the time at which the lease now expires, or NULL if the lease is gone.
Errors: 55006, 22023 (lease out of range), 22004, 25006.';

CREATE PROCEDURE queue_wait(queues text[], wait qlog_interval DEFAULT '30 s', consumer_group text DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_wait_several' LANGUAGE C;
COMMENT ON PROCEDURE queue_wait(text[], qlog_interval, text) IS
'Sleeps until a pop would find a message in any of up to 1,000 queues, or the wait
  times out.
Pop from the same queues next.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_wait for each queue.';

CREATE TYPE qlog_queue_message AS (
    message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
    dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz, queue text);
COMMENT ON TYPE qlog_queue_message IS
'A leased message, as queue_pop returns it from several queues.
It has the columns of qlog_message and the name of the queue.';

CREATE FUNCTION queue_pop(queues text[], batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false)
RETURNS SETOF qlog_queue_message
AS 'MODULE_PATHNAME', 'queue_pop_several' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(text[], int, text, text, qlog_interval, qlog_interval, boolean, int, bigint, boolean) IS
'Pops from the first of up to 1,000 queues that has messages, so a batch has one queue
  and one lease.
The queues are tried in the order given, or in a random order if fair is true.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_pop for each queue.';

CREATE TYPE qlog_batch AS (lease_id bigint, leased_until timestamptz, messages json);
COMMENT ON TYPE qlog_batch IS
'A lease and its messages, as queue_pop_json returns them.
The messages are one JSON array of objects.';

CREATE FUNCTION queue_pop_json(queue text, batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                               wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL)
RETURNS SETOF qlog_batch
AS 'MODULE_PATHNAME', 'queue_pop_json' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_pop_json(text, int, text, text, qlog_interval, qlog_interval, boolean, int, bigint) IS
'Pops as queue_pop does, but returns the whole batch as a JSON array in one row.
It returns no row if no message is ready.
Errors: 54000 (the array exceeds 1 GB), and those of queue_pop.';

CREATE FUNCTION queue_pop_json(queues text[], batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                               wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false)
RETURNS SETOF qlog_batch
AS 'MODULE_PATHNAME', 'queue_pop_json_several' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_pop_json(text[], int, text, text, qlog_interval, qlog_interval, boolean, int, bigint, boolean) IS
'Pops from the first of up to 1,000 queues that has messages.
Each message in the array also names its queue.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_pop_json for each queue.';

CREATE PROCEDURE queue_next(queue text, INOUT lease_id bigint DEFAULT NULL, batch int DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition text DEFAULT NULL, wait qlog_interval DEFAULT '30 s', lease qlog_interval DEFAULT NULL,
                            max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_next' LANGUAGE C;
COMMENT ON PROCEDURE queue_next(text, bigint, int, text, text, qlog_interval, qlog_interval, int, bigint, bigint, json) IS
'Acknowledges a lease unless it is NULL, commits, and then waits for the next batch
  without holding a snapshot.
Returns the new lease, the number of acknowledged messages, and the batch as a JSON
  array.
If the time runs out, the lease is NULL and the array is empty.
Errors: 25001 (in a transaction block, or after a change), 2D000 (in a function, or a
  block with an exception handler), 40001 (the lease was lost during the call), 55006,
  54000 (the array exceeds 1 GB), and those of queue_pop.';

CREATE PROCEDURE queue_next(queues text[], INOUT lease_id bigint DEFAULT NULL, batch int DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition text DEFAULT NULL, wait qlog_interval DEFAULT '30 s', lease qlog_interval DEFAULT NULL,
                            max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_next_several' LANGUAGE C;
COMMENT ON PROCEDURE queue_next(text[], bigint, int, text, text, qlog_interval, qlog_interval, int, bigint, boolean, bigint, json) IS
'Takes the next batch from the first of up to 1,000 queues that has messages.
Each message in the array also names its queue.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_next for each queue.';


---- Queues and their privileges

CREATE FUNCTION queue_create(queue text, options jsonb DEFAULT '{}', if_not_exists boolean DEFAULT false) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_create' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_create(text, jsonb, boolean) IS
'Creates a queue at COMMIT.
Returns true, or false if the queue exists and if_not_exists is true.
Errors: 42710 (the queue exists), 42501 (no CREATE privilege on the database),
  22023 (unknown option or bad value), 42602, 42622, 42939, 22004, 25006.';

CREATE FUNCTION queue_declare(queue text, options jsonb) RETURNS text
AS 'MODULE_PATHNAME', 'queue_declare' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_declare(text, jsonb) IS
'Returns the name of the queue, for a push.
If that push would create the queue, this creates it first, with the options.
Errors: 22023 (unknown option or bad value), 42602, 42622, 42939, 22004, 25006.';
GRANT EXECUTE ON FUNCTION queue_declare(text, jsonb) TO PUBLIC;

CREATE FUNCTION queue_drop(queue text, if_exists boolean DEFAULT false) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_drop' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_drop(text, boolean) IS
'Drops a queue with all its messages at COMMIT, and deletes its files soon after.
Returns true, or false if the queue is missing and if_exists is true.
Errors: 42704, 42501 (not the owner), 2BP01 (pgmq has a table for it), 22004, 25006.';

CREATE FUNCTION queue_set(queue text, option text, value text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_set' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_set(text, text, text) IS
'Sets one option of a queue or of a consumer group at COMMIT.
If replication is changed from none, COMMIT waits for the leases to end and copies the
  queue.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown option or bad
  value), 22007 (not an interval), 22004, 25006, and from the copy 25001 (other queue
  work in the transaction), 55P03 (a lease did not end in time),
  53100, 53200, XX001.';

CREATE FUNCTION queue_set(queue text, option text, value text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_set_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_set(text, text, text, text) IS
'Overload: sets the option for one consumer group.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION queue_reset(queue text, option text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_reset' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reset(text, text) IS
'Restores the default of one option of a queue at COMMIT.
Errors: those of queue_set.';

CREATE FUNCTION queue_reset(queue text, option text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_reset_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reset(text, text, text) IS
'Overload: lets one consumer group follow its queue again.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION queue_rename(queue text, new_name text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_rename' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_rename(text, text) IS
'Renames a queue at COMMIT.
Its messages, leases, consumer groups and privileges stay.
Errors: 42704, 42710 (the new name exists), 42501 (not the owner), 42602, 42622, 42939,
  2BP01 (pgmq has a table for it), 22004, 25006.';

CREATE FUNCTION queue_pause(queue text, side text DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'queue_pause' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_pause(text, text) IS
'Pauses the pushes or the pops of a queue, a consumer group or a partition, at COMMIT.
Either the side or the partition must be given.
Leases keep running and can be answered.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown side, or the
  partition is no key), 22004 (no side), 55000 (the partition has no message to hold the
  pause), 25006.';

CREATE FUNCTION queue_pause(queue text, side text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_pause_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_pause(text, text, text) IS
'Overload: pauses the pops of one consumer group.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION queue_resume(queue text, side text DEFAULT 'both') RETURNS void
AS 'MODULE_PATHNAME', 'queue_resume' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_resume(text, text) IS
'Ends the pause of a queue, a consumer group or a partition, at COMMIT.
Resuming pops also ends the pause of a consumer group that queue_back_off has begun.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown side), 22004,
  25006.';

CREATE FUNCTION queue_resume(queue text, side text, consumer_group text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_resume_group' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_resume(text, text, text) IS
'Overload: ends the pause of one consumer group.
It needs the privilege EXECUTE on the form without a group too.';

CREATE FUNCTION qlog_queues(OUT queue text, OUT owner regrole, OUT options jsonb, OUT acl aclitem[], OUT created_at timestamptz,
                            OUT log_id bigint, OUT directory text, OUT partitions bigint, OUT damage text, OUT paused text,
                            OUT replicated boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_queues' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_queues() IS 'Rows of the view qlog_queues.';

-- A released function cannot gain columns, so a second form supplies them. It is STABLE, so a query without them does not call it.
CREATE FUNCTION qlog_queues(queue text) RETURNS jsonb
AS 'MODULE_PATHNAME', 'qlog_options_of_groups' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_queues(text) IS 'Rows of the view qlog_queues.';
GRANT EXECUTE ON FUNCTION qlog_queues(text) TO PUBLIC;
CREATE VIEW qlog_queues AS SELECT q.*, qlog_queues(q.queue) AS group_options FROM qlog_queues() AS q;
COMMENT ON VIEW qlog_queues IS
'Lists the queues of this database, including the transaction''s own uncommitted changes.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_queues TO PUBLIC;

CREATE FUNCTION queue_owner(queue text, new_owner regrole) RETURNS void
AS 'MODULE_PATHNAME', 'queue_owner' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_owner(text, regrole) IS
'Changes the owner of a queue at COMMIT, under the same rules as for a table.
Errors: 42704 (no such queue or role), 42501, 22023 (the role is PUBLIC), 22004, 25006.';

CREATE FUNCTION queue_grant(queue text, role text, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_grant' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_grant(text, text, text) IS
'Gives a role the privilege push, pop, manage or all on a queue, at COMMIT.
Errors: 42704 (no such queue or role), 42501 (not the owner), 22023 (unknown privilege),
  54000 (more than 1,000 roles), 22004, 25006.';

CREATE FUNCTION queue_grant(queue text, role_id regrole, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_grant' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_grant(text, regrole, text) IS
'Gives a role a privilege, like queue_grant(queue, role, privilege).
This form takes a regrole or an oid.';

CREATE FUNCTION queue_revoke(queue text, role text, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_revoke' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_revoke(text, text, text) IS
'Takes privileges on a queue from a role at COMMIT.
Privileges that the role does not have are ignored.
Errors: those of queue_grant.';

CREATE FUNCTION queue_revoke(queue text, role_id regrole, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_revoke' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_revoke(text, regrole, text) IS
'Takes privileges from a role, like queue_revoke(queue, role, privilege).
This form takes a regrole or an oid.';

CREATE FUNCTION has_queue_privilege(role text, queue text, privilege text) RETURNS boolean
AS 'MODULE_PATHNAME', 'has_queue_privilege' LANGUAGE C STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION has_queue_privilege(text, text, text) IS
'Tells whether a role has any of the listed privileges on a queue.
Returns NULL if an argument is NULL, as has_table_privilege does.
Errors: 42704 (no such queue or role), 22023 (unknown privilege).';

CREATE FUNCTION has_queue_privilege(queue text, privilege text) RETURNS boolean
AS 'MODULE_PATHNAME', 'has_queue_privilege_current' LANGUAGE C STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION has_queue_privilege(text, text) IS
'Tells whether the current role has any of the listed privileges on a queue.
NULLs and errors are as in the form with a role.';

CREATE FUNCTION has_queue_privilege(role_id regrole, queue text, privilege text) RETURNS boolean
AS 'MODULE_PATHNAME', 'has_queue_privilege' LANGUAGE C STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION has_queue_privilege(regrole, text, text) IS
'Tells whether a role has any of the listed privileges on a queue.
This form takes a regrole or an oid, such as the owner in qlog_queues.';


---- Consumer groups

CREATE FUNCTION queue_subscribe(queue text, consumer_group text, start_at text DEFAULT NULL) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_subscribe' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_subscribe(text, text, text) IS
'Creates a consumer group at COMMIT, starting at new messages, the oldest message or a
  timestamp.
Returns false, and changes nothing, if the group exists.
Errors: 42704, 42501 (no privilege manage), 22007 (start_at is not a timestamp),
  54000 (more than 64 groups), 22004, 42602, 42622, 53200, 25006.';

CREATE FUNCTION queue_unsubscribe(queue text, consumer_group text) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_unsubscribe' LANGUAGE C VOLATILE PARALLEL UNSAFE;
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

-- The setting qlog.omitted tells an omitted partition or list of ids from a NULL (src/pg/base/omitted.h).
CREATE FUNCTION queue_seek(queue text, consumer_group text, partition text DEFAULT pg_catalog.current_setting('qlog.omitted'),
                           to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false) RETURNS void
AS 'MODULE_PATHNAME', 'queue_seek_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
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


---- Reading, removing and rescheduling messages

CREATE FUNCTION queue_peek(queue text, partition text DEFAULT NULL, from_position bigint DEFAULT NULL, from_time timestamptz DEFAULT NULL, batch int DEFAULT 10)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz)
AS 'MODULE_PATHNAME', 'queue_peek' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_peek(text, text, bigint, timestamptz, int) IS
'Shows committed messages without taking them.
By default it shows the unfinished messages, including leased ones.
Given a position or a time, it shows all messages that the queue still keeps from there
  on.
Errors: 42704, 42501 (no privilege pop), 22023 (batch or position out of range), 22004,
  XX001.';

CREATE FUNCTION queue_peek_message(queue text, message_id uuid)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz)
AS 'MODULE_PATHNAME', 'queue_peek_message' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_peek_message(text, uuid) IS
'Shows one message by its id, finished or not, as long as the queue keeps it.
Returns no row if there is none.
Errors: 42704, 42501 (no privilege pop), 22004, XX001.';

CREATE FUNCTION queue_message_leases(queue text, message_id uuid)
RETURNS TABLE (consumer_group text, lease_id bigint)
AS 'MODULE_PATHNAME', 'queue_message_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_message_leases(text, uuid) IS
'Returns the leases that hold a message now, with their consumer groups.
Returns no row if the message is not leased, or if message_id is NULL.
Errors: 42704, 42501 (no SELECT on qlog_messages), 22004, XX001.';

CREATE FUNCTION queue_delete(queue text, message_ids uuid[]) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_delete' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_delete(text, uuid[]) IS
'Removes messages in any state for all consumer groups, and returns the ids of those that
  are unfinished.
It locks them until the transaction ends, and takes effect at COMMIT.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 40001 (changed
  since the snapshot of the transaction), 40P01 (deadlock), 55P03 (lock_timeout), XX001,
  53200, 25006.';

CREATE FUNCTION queue_reschedule(queue text, message_ids uuid[], at timestamptz) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_reschedule' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_reschedule(text, uuid[], timestamptz) IS
'Makes messages in any state wait until a time, and returns the ids of those that are
  unfinished.
A leased message is removed from its lease, and a dead letter is redriven.
It takes effect at COMMIT, like queue_delete.
Errors: 42704, 42501 (no privilege; dead letters need manage), 22004, 22023 (the
  message would expire before that time), 40001 (changed since the snapshot of the
  transaction), 40P01 (deadlock), 55P03 (lock_timeout), 54000 (a group is too far behind
  the others), XX001, 53100, 53200, 25006.';

CREATE FUNCTION queue_cancel(queue text, message_id uuid) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_cancel' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_cancel(text, uuid) IS
'Removes a delayed, ready or retrying message for all consumer groups.
It takes effect at COMMIT, like queue_delete.
Returns false if a consumer holds the message, or if it is dead, finished or unknown.
Errors: 42704, 42501 (no privilege push, or only push and another role pushed the
  message with a dedup id), 22004, 40001 (changed since the snapshot of the
  transaction), 40P01 (deadlock), 55P03 (lock_timeout), XX001, 53100, 53200, 25006.';

CREATE FUNCTION queue_cancel_delayed(queue text, partition text DEFAULT pg_catalog.current_setting('qlog.omitted')) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_cancel_delayed_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_cancel_delayed(text, text) IS
'Cancels the delayed messages of a queue or of one partition, and returns their number.
It takes effect at COMMIT, like queue_delete.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 40001 (changed since
  the snapshot of the transaction), 40P01 (deadlock), 55P03 (lock_timeout), 53100,
  53200, 25006.';

CREATE FUNCTION queue_purge(queue text, partition text DEFAULT pg_catalog.current_setting('qlog.omitted')) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_purge(text, text) IS
'Removes at COMMIT the messages of a queue or of one partition that were ready or
  retrying at the call, for all consumer groups.
Leased, delayed and uncommitted messages stay, and so do dead letters.
Returns the number of messages to be removed, counted in the consumer group that has the
  most of them.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 53200, 25006.';

CREATE FUNCTION queue_redrive(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL,
                              message_ids uuid[] DEFAULT ARRAY[pg_catalog.current_setting('qlog.omitted')::uuid],
                              to_queue text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_redrive(text, text, int, uuid[], text) IS
'Moves dead letters, oldest first, back to the end of their partitions at COMMIT, and
  returns their number.
Their attempts are reset, and no other consumer group gets them unless only_group is
  false.
The call stops with a warning when it has moved as many as fit in one transaction.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22023 (batch below
  1, or only_group with to_queue), 54000 (transaction too large), 55000 (to_queue is
  paused), 53400 (to_queue is full), 22004, 53100, 53200, XX001, 25006.';

CREATE FUNCTION queue_purge_dead(queue text, consumer_group text DEFAULT NULL, message_ids uuid[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}') RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge_dead_2_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_purge_dead(text, text, uuid[]) IS
'Removes dead letters of a consumer group at COMMIT, and returns their number.
Dead letters that arrive after the call are kept.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22004 (message_ids
  is NULL), 53200, 25006.';

-- These two views read foreign tables, which can use a WHERE clause. A scan needs EXECUTE on the function with the view's name,
-- so the tables show nobody more than the functions do.
CREATE FUNCTION qlog_dead_letters(OUT queue text, OUT consumer_group text, OUT partition text, OUT "position" bigint, OUT message_id uuid,
                                  OUT attempts int, OUT reason text, OUT died_at timestamptz, OUT payload json, OUT payload_bytes bytea,
                                  OUT headers json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_dead_letters' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_dead_letters() IS 'Rows of the view qlog_dead_letters.';
CREATE FOREIGN TABLE qlog_dead_letter_rows (
    queue text, consumer_group text, partition text, "position" bigint, message_id uuid, attempts int, reason text, died_at timestamptz,
    payload json, payload_bytes bytea, headers json)
SERVER qlog_messages OPTIONS (view 'qlog_dead_letters');
COMMENT ON FOREIGN TABLE qlog_dead_letter_rows IS
'Internal: has the rows of the view qlog_dead_letters.
Only that view reads it.';
GRANT SELECT ON qlog_dead_letter_rows TO PUBLIC;
CREATE VIEW qlog_dead_letters AS SELECT * FROM qlog_dead_letter_rows;
COMMENT ON VIEW qlog_dead_letters IS
'Lists the dead letters, oldest first in each consumer group.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads, headers and reasons are NULL without the privilege pop or pg_read_all_data.';
GRANT SELECT ON qlog_dead_letters TO PUBLIC;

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

CREATE FUNCTION qlog_upkeep_is_stopped() RETURNS boolean
AS 'MODULE_PATHNAME', 'qlog_upkeep_is_stopped' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_upkeep_is_stopped() IS
'Internal: tells whether the server cannot do the upkeep of qlog_jobs.
A runner then calls job_upkeep itself.';
GRANT EXECUTE ON FUNCTION qlog_upkeep_is_stopped() TO PUBLIC;

CREATE FUNCTION qlog_delayed_messages(OUT queue text, OUT partition text, OUT message_id uuid, OUT pushed_at timestamptz,
                                      OUT deliver_at timestamptz, OUT expires_at timestamptz, OUT dedup_id text, OUT payload json,
                                      OUT payload_bytes bytea, OUT headers json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_delayed_messages' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_delayed_messages() IS 'Rows of the view qlog_delayed_messages.';
CREATE FOREIGN TABLE qlog_delayed_message_rows (
    queue text, partition text, message_id uuid, pushed_at timestamptz, deliver_at timestamptz, expires_at timestamptz, dedup_id text,
    payload json, payload_bytes bytea, headers json)
SERVER qlog_messages OPTIONS (view 'qlog_delayed_messages');
COMMENT ON FOREIGN TABLE qlog_delayed_message_rows IS
'Internal: has the rows of the view qlog_delayed_messages.
Only that view reads it.';
GRANT SELECT ON qlog_delayed_message_rows TO PUBLIC;
CREATE VIEW qlog_delayed_messages AS SELECT * FROM qlog_delayed_message_rows;
COMMENT ON VIEW qlog_delayed_messages IS
'Lists the committed messages that are delayed.
Those that have not yet entered their partition come first, in commit order.
Messages that wait for a retry are not listed.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_delayed_messages TO PUBLIC;


---- Monitoring: queues

CREATE FUNCTION qlog_health(idle interval DEFAULT NULL, behind interval DEFAULT NULL, OUT severity text, OUT finding text, OUT queue text,
                            OUT consumer_group text, OUT detail text, OUT hint text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_health' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_health(interval, interval) IS 'Rows of the view qlog_health.';
GRANT EXECUTE ON FUNCTION qlog_health(interval, interval) TO PUBLIC;
CREATE VIEW qlog_health AS SELECT * FROM qlog_health();
COMMENT ON VIEW qlog_health IS
'Lists what needs attention now, the worst first, and can be read even while qlog is out
  of service.
A role sees the queues on which it has a privilege, and pg_monitor sees all rows.';
GRANT SELECT ON qlog_health TO PUBLIC;

CREATE FUNCTION qlog_limits(OUT resource text, OUT queue text, OUT used bigint, OUT capacity bigint, OUT ratio double precision,
                            OUT last_removal timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_limits' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 400;
COMMENT ON FUNCTION qlog_limits() IS 'Rows of the view qlog_limits.';
GRANT EXECUTE ON FUNCTION qlog_limits() TO PUBLIC;
CREATE VIEW qlog_limits AS SELECT * FROM qlog_limits();
COMMENT ON VIEW qlog_limits IS
'Shows how close each resource is to the limit at which qlog slows or refuses calls, or
  removes unread messages.
A role sees the queues on which it has a privilege, and pg_monitor sees all rows.';
GRANT SELECT ON qlog_limits TO PUBLIC;

CREATE FUNCTION qlog_stat_consumer_groups(OUT queue text, OUT consumer_group text, OUT lag bigint, OUT leased bigint,
                                          OUT oldest_unacked_age interval, OUT acked bigint, OUT redelivered bigint,
                                          OUT last_pop timestamptz, OUT full_partitions bigint, OUT ready bigint, OUT blocked bigint,
                                          OUT last_poll timestamptz, OUT waiters bigint, OUT failures bigint,
                                          OUT watched_since timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_consumer_groups' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_consumer_groups() IS 'Rows of the view qlog_stat_consumer_groups.';
CREATE FUNCTION qlog_stat_consumer_groups(queue text, consumer_group text, OUT group_paused boolean, OUT effective_options jsonb)
AS 'MODULE_PATHNAME', 'qlog_settings_of_group' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_consumer_groups(text, text) IS 'Rows of the view qlog_stat_consumer_groups.';
GRANT EXECUTE ON FUNCTION qlog_stat_consumer_groups(text, text) TO PUBLIC;
CREATE FUNCTION qlog_stat_runnable(queue text, consumer_group text) RETURNS bigint
AS 'MODULE_PATHNAME', 'qlog_stat_runnable' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_runnable(text, text) IS 'Rows of the view qlog_stat_consumer_groups.';
GRANT EXECUTE ON FUNCTION qlog_stat_runnable(text, text) TO PUBLIC;
CREATE VIEW qlog_stat_consumer_groups AS
SELECT g.*, (qlog_stat_consumer_groups(g.queue, g.consumer_group)).*, qlog_stat_runnable(g.queue, g.consumer_group) AS runnable FROM qlog_stat_consumer_groups() AS g;
COMMENT ON VIEW qlog_stat_consumer_groups IS
'Shows how many messages each consumer group has left, and its counters since it was
  created.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_consumer_groups TO PUBLIC;

CREATE FUNCTION qlog_stat_backlog(OUT queue text, OUT consumer_group text, OUT behind interval) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_backlog' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_backlog() IS 'Rows of the view qlog_stat_backlog.';
GRANT EXECUTE ON FUNCTION qlog_stat_backlog() TO PUBLIC;
CREATE VIEW qlog_stat_backlog AS SELECT * FROM qlog_stat_backlog();
COMMENT ON VIEW qlog_stat_backlog IS
'Shows how long the messages of each consumer group have waited for a consumer.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_backlog TO PUBLIC;

CREATE FUNCTION qlog_leases(OUT lease_id bigint, OUT queue text, OUT consumer_group text, OUT partition text, OUT messages bigint,
                            OUT pid int, OUT leased_at timestamptz, OUT leased_until timestamptz, OUT in_transaction boolean,
                            OUT role regrole, OUT holder_application text, OUT holder_addr inet, OUT holder_pid int,
                            OUT renewals int) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_leases() IS 'Rows of the view qlog_leases.';
CREATE VIEW qlog_leases AS SELECT * FROM qlog_leases();
COMMENT ON VIEW qlog_leases IS
'Lists the leases that consumers hold now.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_leases TO PUBLIC;

CREATE FUNCTION qlog_stat_partitions(OUT queue text, OUT partition text, OUT first_position bigint, OUT next_position bigint,
                                     OUT ready bigint, OUT bytes bigint, OUT last_push timestamptz, OUT blocked_by_pid int,
                                     OUT blocked_since timestamptz, OUT blocked bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_partitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_stat_partitions() IS 'Rows of the view qlog_stat_partitions.';
CREATE VIEW qlog_stat_partitions AS SELECT * FROM qlog_stat_partitions();
COMMENT ON VIEW qlog_stat_partitions IS
'Shows the positions and the backlog of each partition.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_partitions TO PUBLIC;

CREATE FUNCTION qlog_blocked_partitions(OUT queue text, OUT consumer_group text, OUT partition text, OUT reason text,
                                        OUT blocked_until timestamptz, OUT messages bigint, OUT lease_id bigint,
                                        OUT memory_needed bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_blocked_partitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_blocked_partitions() IS 'Rows of the view qlog_blocked_partitions.';
CREATE VIEW qlog_blocked_partitions AS SELECT * FROM qlog_blocked_partitions();
COMMENT ON VIEW qlog_blocked_partitions IS
'Explains why a pop finds nothing although messages wait, with one row for each such
  partition and consumer group.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_blocked_partitions TO PUBLIC;

CREATE FUNCTION qlog_stat_history(OUT at timestamptz, OUT period interval, OUT queue text, OUT pushed bigint, OUT popped bigint,
                                  OUT acked bigint, OUT nacked bigint, OUT expired bigint, OUT depth bigint, OUT dead bigint,
                                  OUT live_bytes bigint, OUT oldest_age interval, OUT wait_p50 interval, OUT wait_p99 interval) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10000;
COMMENT ON FUNCTION qlog_stat_history() IS 'Rows of the view qlog_stat_history.';
CREATE VIEW qlog_stat_history AS SELECT * FROM qlog_stat_history();
COMMENT ON VIEW qlog_stat_history IS
'Shows the traffic and backlog of queues in the last 1,440 periods of
  qlog.history_interval, by default one day in periods of a minute.
The history survives a restart.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_stat_history TO PUBLIC;

CREATE FUNCTION qlog_stat_latency(OUT kind text, OUT queue text, OUT le_seconds double precision, OUT count bigint,
                                  OUT sum_seconds double precision) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_latency' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 220;
COMMENT ON FUNCTION qlog_stat_latency() IS 'Rows of the view qlog_stat_latency.';
CREATE VIEW qlog_stat_latency AS SELECT * FROM qlog_stat_latency();
COMMENT ON VIEW qlog_stat_latency IS
'Shows histograms of waiting times and sync times since the server started, in seconds.
A role sees the waits of the queues on which it has a privilege, and pg_monitor sees all
  rows.';
GRANT SELECT ON qlog_stat_latency TO PUBLIC;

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

CREATE FUNCTION queue_traces(queue text DEFAULT NULL, message_id uuid DEFAULT NULL, trace_id text DEFAULT NULL,
                             since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL, batch int DEFAULT 1000,
                             OUT at timestamptz, OUT queue text, OUT message_id uuid, OUT event text, OUT consumer_group text,
                             OUT partition text, OUT "position" bigint, OUT attempt int, OUT lease_id bigint, OUT role regrole,
                             OUT application_name text, OUT client text, OUT pid int, OUT trace_id text, OUT span_id text,
                             OUT detail text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'queue_traces' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_traces(text, uuid, text, timestamptz, timestamptz, int) IS
'Tells who pushed, received and answered the messages of queues with the option
  trace_every, oldest event first.
A NULL filter matches everything.
Errors: 42704, 42501 (none of pop, manage and pg_monitor), 22023 (bad trace_id or
  batch), 58030.';

CREATE FUNCTION queue_trace(queue text, message_id uuid, note text) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_trace' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_trace(text, uuid, text) IS
'Adds a note to the history of a message at once, even if the transaction rolls back.
Returns false, and does nothing, if the message has neither a history nor a trace, or if
  the queue is not committed yet.
Errors: 42704, 42501 (no privilege pop), 22004, 25006, XX001.';


---- Monitoring: the whole server

CREATE FUNCTION qlog_stat_server(OUT state text, OUT stash_bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_server' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_server() IS 'The row of the view qlog_stat_server.';
REVOKE ALL ON FUNCTION qlog_stat_server() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_server() TO pg_monitor;
CREATE VIEW qlog_stat_server AS SELECT * FROM qlog_stat_server();
COMMENT ON VIEW qlog_stat_server IS
'Tells whether qlog is in service, and can be read without waiting, whatever state qlog
  is in.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_server TO pg_monitor;

CREATE FUNCTION qlog_stat_log(OUT entries bigint, OUT bytes bigint, OUT fsyncs bigint, OUT fsync_time double precision,
                              OUT group_size_avg double precision, OUT group_size_max bigint, OUT waits bigint, OUT durable_seq bigint,
                              OUT checkpoint_seq bigint, OUT checkpoints bigint, OUT state_memory_used bigint, OUT state_memory_limit bigint,
                              OUT index_memory_used bigint, OUT index_memory_limit bigint, OUT disk_free bigint,
                              OUT disk_reserve bigint, OUT pushes_refused boolean, OUT stats_reset timestamptz,
                              OUT unlogged_decisions bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_log' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_log() IS 'The row of the view qlog_stat_log.';
REVOKE ALL ON FUNCTION qlog_stat_log() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_log() TO pg_monitor;
CREATE VIEW qlog_stat_log AS SELECT * FROM qlog_stat_log();
COMMENT ON VIEW qlog_stat_log IS
'Shows the writes and syncs of the log since the server started or qlog_stat_reset was
  called, and the memory and disk space that are left.
Sizes are in bytes, and fsync_time is in milliseconds.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_log TO pg_monitor;

CREATE FUNCTION qlog_stat_log_history(OUT at timestamptz, OUT period interval, OUT entries bigint, OUT bytes bigint, OUT fsyncs bigint,
                                      OUT group_size_avg double precision, OUT sync_p50 interval, OUT sync_p99 interval,
                                      OUT state_memory_used bigint, OUT disk_free bigint, OUT active_queues bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_log_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1440;
COMMENT ON FUNCTION qlog_stat_log_history() IS 'Rows of the view qlog_stat_log_history.';
REVOKE ALL ON FUNCTION qlog_stat_log_history() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_log_history() TO pg_monitor;
CREATE VIEW qlog_stat_log_history AS SELECT * FROM qlog_stat_log_history();
COMMENT ON VIEW qlog_stat_log_history IS
'Shows the figures of qlog_stat_log for each period of qlog_stat_history.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_log_history TO pg_monitor;

CREATE FUNCTION qlog_stat_memory(OUT kind text, OUT setting text, OUT objects bigint, OUT bytes bigint, OUT pages bigint,
                                 OUT limit_bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_memory' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_stat_memory() IS 'Rows of the view qlog_stat_memory.';
REVOKE ALL ON FUNCTION qlog_stat_memory() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_memory() TO pg_monitor;
CREATE VIEW qlog_stat_memory AS SELECT * FROM qlog_stat_memory();
COMMENT ON VIEW qlog_stat_memory IS
'Shows the use of qlog''s shared memory by kind of object, in bytes and in pages of 64
  KiB.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_memory TO pg_monitor;

CREATE FUNCTION qlog_stat_workers(OUT role text, OUT pid int, OUT state text, OUT last_error text, OUT restarts bigint,
                                  OUT passes bigint, OUT last_pass_at timestamptz, OUT last_pass_time double precision) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_workers' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 7;
COMMENT ON FUNCTION qlog_stat_workers() IS 'Rows of the view qlog_stat_workers.';
REVOKE ALL ON FUNCTION qlog_stat_workers() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_workers() TO pg_monitor;
CREATE VIEW qlog_stat_workers AS SELECT * FROM qlog_stat_workers();
COMMENT ON VIEW qlog_stat_workers IS
'Shows each background duty of qlog, its process and its last error.
The view can also be read while qlog is recovering or out of service, and says why.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_workers TO pg_monitor;

CREATE FUNCTION qlog_stat_traces(OUT events bigint, OUT dropped bigint, OUT buffered_bytes bigint, OUT files bigint,
                                 OUT bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_traces' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_traces() IS 'The row of the view qlog_stat_traces.';
REVOKE ALL ON FUNCTION qlog_stat_traces() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_traces() TO pg_monitor;
CREATE VIEW qlog_stat_traces AS SELECT * FROM qlog_stat_traces();
COMMENT ON VIEW qlog_stat_traces IS
'Shows how many events the history and the traces have recorded and lost since the server
  started, and the bytes that they take.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_traces TO pg_monitor;

CREATE FUNCTION qlog_stat_follower(OUT state text, OUT received_seq bigint, OUT folded_seq bigint, OUT decided_seq bigint,
                                   OUT lag_entries bigint, OUT lag_bytes bigint, OUT lag interval, OUT stash_bytes bigint,
                                   OUT error text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_follower' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_follower() IS 'The row of the view qlog_stat_follower.';
REVOKE ALL ON FUNCTION qlog_stat_follower() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_follower() TO pg_monitor;
CREATE VIEW qlog_stat_follower AS SELECT * FROM qlog_stat_follower();
COMMENT ON VIEW qlog_stat_follower IS
'Shows how far a standby has applied the replayed WAL to its own queues.
It has no row on a primary.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_follower TO pg_monitor;

CREATE VIEW qlog_stat_replication AS
SELECT r.application_name, r.client_addr, coalesce(r.state, 'away') AS state, r.sync_state,
       (here.lsn - r.flush_lsn)::bigint AS flush_lag_bytes, (here.lsn - r.replay_lsn)::bigint AS replay_lag_bytes,
       r.flush_lag, r.replay_lag, s.slot_name, (here.lsn - s.restart_lsn)::bigint AS held_bytes, s.wal_status, s.safe_wal_size
FROM pg_catalog.pg_stat_replication r
FULL JOIN pg_catalog.pg_replication_slots s ON s.active_pid = r.pid,
     (SELECT CASE WHEN pg_catalog.pg_is_in_recovery()
                  THEN greatest(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())
                  ELSE pg_catalog.pg_current_wal_lsn() END) AS here(lsn)
WHERE s.slot_type IS DISTINCT FROM 'logical';
COMMENT ON VIEW qlog_stat_replication IS
'Lists the standbys and physical slots that receive the queues of this server, with their
  lag.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_replication TO pg_monitor;

CREATE FUNCTION qlog_files(OUT queue text, OUT file text, OUT bytes bigint, OUT live_bytes bigint, OUT records bigint,
                           OUT oldest timestamptz, OUT newest timestamptz, OUT state text, OUT held_by text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_files_view' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_files() IS
'Rows of the view qlog_files.
Errors: 53200 (out of memory).';
REVOKE ALL ON FUNCTION qlog_files() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_files() TO pg_monitor;
CREATE VIEW qlog_files AS SELECT * FROM qlog_files();
COMMENT ON VIEW qlog_files IS
'Lists the log files of this database''s queues, the system log and shared logs, and says
  why each file is kept.
It reads the index of every file.
Only members of pg_monitor may read it.
Errors: 53200 (out of memory).';
GRANT SELECT ON qlog_files TO pg_monitor;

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

CREATE FUNCTION qlog_damage(OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint, OUT finding text, OUT needed boolean,
                            OUT out_of_service boolean, OUT found_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_damage' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 2;
COMMENT ON FUNCTION qlog_damage() IS 'Rows of the view qlog_damage.';
REVOKE ALL ON FUNCTION qlog_damage() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_damage() TO pg_monitor;
CREATE VIEW qlog_damage AS SELECT * FROM qlog_damage();
COMMENT ON VIEW qlog_damage IS
'Lists the damage that the scrub worker or a pop has found since the server started, and
  the first damage of each queue that is out of service.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_damage TO pg_monitor;

CREATE FUNCTION qlog_stat_progress_reclaim(OUT pid int, OUT phase text, OUT done bigint, OUT total bigint, OUT started_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_progress_reclaim' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_progress_reclaim() IS 'The row of the view qlog_stat_progress_reclaim.';
REVOKE ALL ON FUNCTION qlog_stat_progress_reclaim() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_progress_reclaim() TO pg_monitor;
CREATE VIEW qlog_stat_progress_reclaim AS SELECT * FROM qlog_stat_progress_reclaim();
COMMENT ON VIEW qlog_stat_progress_reclaim IS
'Shows the running pass of the reclaim worker, and has no row between passes.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_progress_reclaim TO pg_monitor;

CREATE FUNCTION qlog_stat_progress_verify(OUT pid int, OUT what text, OUT file text, OUT files_done bigint, OUT files_total bigint,
                                          OUT bytes_done bigint, OUT bytes_total bigint, OUT findings bigint, OUT started_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_progress_verify' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 2;
COMMENT ON FUNCTION qlog_stat_progress_verify() IS 'Rows of the view qlog_stat_progress_verify.';
REVOKE ALL ON FUNCTION qlog_stat_progress_verify() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_progress_verify() TO pg_monitor;
CREATE VIEW qlog_stat_progress_verify AS SELECT * FROM qlog_stat_progress_verify();
COMMENT ON VIEW qlog_stat_progress_verify IS
'Shows the progress of each running qlog_verify and qlog_repair.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_stat_progress_verify TO pg_monitor;


---- Dumps, exports and upgrades

CREATE TYPE qlog_export_row AS (ordinal bigint, state text, message_id uuid, partition text, attempts int,
                                pushed_at timestamptz, deliver_at timestamptz, expires_at timestamptz, dedup_id text,
                                headers json, payload json, payload_bytes bytea, reason text);
COMMENT ON TYPE qlog_export_row IS
'A message outside a queue, as queue_export returns it and queue_import takes it.
Its state is waiting, delayed or dead.';

CREATE FUNCTION queue_export(queue text, partition text DEFAULT NULL, consumer_group text DEFAULT NULL,
                             dead_letters boolean DEFAULT false) RETURNS SETOF qlog_export_row
AS 'MODULE_PATHNAME', 'queue_export' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10000;
COMMENT ON FUNCTION queue_export(text, text, text, boolean) IS
'Returns the committed messages that a consumer group has not finished, including delayed
  ones, and changes nothing.
NULL arguments mean all partitions and the default group.
Errors: 42704 (no such queue or group), 42501 (no privilege pop), 40001 (the queue was
  dropped meanwhile), 22004, XX001.';

CREATE FUNCTION queue_import(queue text, message qlog_export_row, ledger regclass) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_import' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_import(text, qlog_export_row, regclass) IS
'Pushes an exported message at COMMIT with its id, partition, times, attempts, dedup id
  and headers.
Returns false, and pushes nothing, if the ledger (a table of imported ids) has the
  message''s id, or if the queue remembers its dedup id.
Errors: 42704, 42501 (needs both push and manage), 22023 (bad field or unsuitable
  ledger), XX000, and those of queue_push.';

CREATE FUNCTION queue_restore(queue text, message qlog_export_row, ledger regclass) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_restore' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_restore(text, qlog_export_row, regclass) IS
'Pushes an exported message back to each consumer group that lacks it, like queue_import.
Returns false, and pushes nothing, if the ledger table has the message''s id, every group
  still has the message, or another message has its dedup id.
Errors: 23505 (another message has its number), and those of queue_import.';

CREATE FUNCTION queue_definitions() RETURNS SETOF text
AS 'MODULE_PATHNAME', 'queue_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_definitions() IS
'Returns the statements that create this database''s queues again, oldest first and
  without their messages.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

CREATE TYPE qlog_role;
CREATE FUNCTION qlog_role_in(cstring) RETURNS qlog_role AS 'MODULE_PATHNAME', 'qlog_role_in' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_role_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_role_out(qlog_role) RETURNS cstring AS 'MODULE_PATHNAME', 'qlog_role_out' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_role_out(qlog_role) IS 'I/O';
CREATE FUNCTION qlog_role_recv(internal) RETURNS qlog_role AS 'MODULE_PATHNAME', 'qlog_role_recv' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_role_recv(internal) IS 'I/O';
CREATE FUNCTION qlog_role_send(qlog_role) RETURNS bytea AS 'MODULE_PATHNAME', 'qlog_role_send' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_role_send(qlog_role) IS 'I/O';
CREATE TYPE qlog_role (INPUT = qlog_role_in, OUTPUT = qlog_role_out, RECEIVE = qlog_role_recv, SEND = qlog_role_send, LIKE = pg_catalog.oid);
COMMENT ON TYPE qlog_role IS
'Internal: an owner or grantee in qlog_dumped_queues.
It is like regrole, but a missing role gives a warning instead of an error.';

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

-- The definitions of queues are rows of this table, and so go wherever tables go. Its triggers turn restored rows into queues.
CREATE TABLE qlog_dumped_queues (
    queue text COLLATE pg_catalog."C" PRIMARY KEY, calls text[], options jsonb, owner qlog_role, grantees qlog_role[], privileges text[],
    consumer_groups text[], paused text, system_id bigint, directory_id bigint, database oid, home text, left_behind text, warned boolean);
COMMENT ON TABLE qlog_dumped_queues IS
'Holds the definitions of this database''s queues for dumps, subscribers, clones and
  pg_upgrade.
qlog keeps the rows; qlog_queues lists the queues.';
GRANT SELECT, INSERT ON qlog_dumped_queues TO PUBLIC;
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_queues', '');

CREATE FUNCTION qlog_restore_definition() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_definition' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_restore_definition() IS
'Internal: creates the queue that a row of a dump describes, with the rights of the
  restoring role.
An existing queue is left alone.
Errors: 22023 (malformed row), 39P01 (unsuitable trigger), XX000, and those of
  queue_create.';

CREATE FUNCTION qlog_keep_definitions() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_keep_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_keep_definitions() IS
'Internal: keeps the rows of qlog_dumped_queues through UPDATE and DELETE, and writes
  them anew after TRUNCATE.
Errors: 39P01 (unsuitable trigger), 55000 (the queues were left behind).';

CREATE TRIGGER restore BEFORE INSERT ON qlog_dumped_queues FOR EACH ROW EXECUTE FUNCTION qlog_restore_definition();
CREATE TRIGGER keep BEFORE UPDATE OR DELETE ON qlog_dumped_queues FOR EACH ROW EXECUTE FUNCTION qlog_keep_definitions();
CREATE TRIGGER keep_before BEFORE TRUNCATE ON qlog_dumped_queues EXECUTE FUNCTION qlog_keep_definitions();
CREATE TRIGGER keep_after AFTER TRUNCATE ON qlog_dumped_queues EXECUTE FUNCTION qlog_keep_definitions();
ALTER TABLE qlog_dumped_queues
    ENABLE ALWAYS TRIGGER restore, ENABLE ALWAYS TRIGGER keep, ENABLE ALWAYS TRIGGER keep_before, ENABLE ALWAYS TRIGGER keep_after;

-- Queues outlive DROP EXTENSION, so some may exist already. This stores their definitions.
TRUNCATE qlog_dumped_queues;

CREATE FUNCTION qlog_dump_definitions(qlog_dumped_queues) RETURNS json
AS 'MODULE_PATHNAME', 'qlog_dump_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_dump_definitions(qlog_dumped_queues) IS
'Internal: returns the definitions of this database''s queues in the form of version 1.0,
  whose dumps may name this function.
It warns and returns none if qlog is not in service.
Errors: 42501 (the role may not see every queue).';

CREATE FUNCTION qlog_finish_move() RETURNS int
AS 'MODULE_PATHNAME', 'qlog_finish_move' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_finish_move() IS
'Declares that this database needs none of the messages that a restore or an upgrade has
  left behind, and returns the number of their queues.
If qlog has refused to serve any of those queues, they start empty, even if the
  transaction rolls back.
The call also lets copied handlers and schedules run, if the caller may become the role
  that owns them.
Errors: 42501 (not the owner of the database).';

CREATE FUNCTION qlog_upgrade_check()
RETURNS TABLE (database text, queue text, owner text, unfinished bigint, delayed bigint, dead bigint, problem text)
AS 'MODULE_PATHNAME', 'qlog_upgrade_check' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_upgrade_check() IS
'Lists the queues of all databases with the messages that pg_upgrade will take along.
Errors: 42501 (not a superuser).';
REVOKE ALL ON FUNCTION qlog_upgrade_check() FROM PUBLIC;

CREATE FUNCTION qlog_adopt(dry_run boolean DEFAULT true, databases jsonb DEFAULT NULL, roles jsonb DEFAULT NULL)
RETURNS TABLE (database text, queue text, owner text, unfinished bigint, delayed bigint, dead bigint, problem text)
AS 'MODULE_PATHNAME', 'qlog_adopt' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_adopt(boolean, jsonb, jsonb) IS
'Takes over the files of another, cleanly stopped cluster in qlog.data_directory, and
  lists their queues.
By default it only reports what it would do.
If dry_run is false, it acts at once, even if the transaction rolls back.
Errors: 55000 (nothing to adopt), 42704 (a database or role is missing), 22023 (bad
  map), 42501 (not a superuser), 53200, XX001.';
REVOKE ALL ON FUNCTION qlog_adopt(boolean, jsonb, jsonb) FROM PUBLIC;

-- This table stands for the messages in dumps, and src/pg/dump/filter.h explains its filter. It must be logged, or the dump
-- of a standby would skip it. The library checks the privileges on each queue. Reading '{}' as an array of qlog_role loads the library
-- where it is not preloaded.
CREATE TABLE qlog_dumped_messages (
    kind text, queue text, ordinal text, message_id text, partition text, state text, groups text, pushed_at text,
    deliver_at text, expires_at text, dedup_id text, headers text, payload text, payload_bytes text, details text,
    CONSTRAINT restore_without_disable_triggers CHECK (false));
COMMENT ON TABLE qlog_dumped_messages IS
'Stands for the unfinished messages in a dump, and stores no row itself.
Inserting the rows of a dump restores their queues, and TRUNCATE empties the queues.';
GRANT SELECT, INSERT, DELETE ON qlog_dumped_messages TO PUBLIC;

-- Column 11 comes in hexadecimal, and each message has the columns 1, 3, 4, 6 and 8 (src/pg/dump/batch.h).
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_messages', pg_catalog.format(
    'UNION ALL SELECT %s FROM (SELECT pg_catalog.string_to_array(pg_catalog.set_config(''qlog.dumped_messages'', ''rows'', true), pg_catalog.chr(2)) AS c '
    'FROM (SELECT pg_catalog.generate_series(1, pg_catalog.set_config(''qlog.dumped_messages'', pg_catalog.concat(''qlog '', round, '
    'pg_catalog.array_in(''{}'', (SELECT pg_catalog.min(oid) FROM pg_catalog.pg_type WHERE typname = ''qlog_role'' AND typtype = ''b''), -1)), '
    'true)::pg_catalog.int8) FROM pg_catalog.generate_series(0, 31) AS round) AS numbers OFFSET 0) AS batches',
    pg_catalog.string_agg(pg_catalog.format(
        CASE WHEN n OPERATOR(pg_catalog.<>) 11 THEN 'pg_catalog.unnest(%s)'
             ELSE 'pg_catalog.unnest(ARRAY(SELECT pg_catalog.convert_from(pg_catalog.decode(id, ''hex''), pg_catalog.getdatabaseencoding()) '
                  'FROM pg_catalog.unnest(%s) AS id))' END,
        pg_catalog.format('pg_catalog.string_to_array(c[%s] COLLATE pg_catalog."C", pg_catalog.chr(1), %L)', n,
                          CASE WHEN n OPERATOR(pg_catalog.<>) ALL ('{1, 3, 4, 6, 8}') THEN '' END)), ', ' ORDER BY n)))
FROM pg_catalog.generate_series(1, 15) AS n;

CREATE FUNCTION qlog_restore_messages() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_backlog' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_restore_messages() IS
'Internal: collects the rows of a dump, and restores their queues at the last row.
Errors: 22023 (malformed or missing rows), 39P01 (unsuitable trigger), 55000 (a queue
  cannot take its messages), and those of queue_create.';

CREATE FUNCTION qlog_truncate_messages() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_truncate_messages' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_truncate_messages() IS
'Internal: removes the unfinished messages and dead letters of the table''s queues.
Errors: 42501 (no privilege manage on one of them), 39P01 (unsuitable trigger).';

CREATE TRIGGER restore BEFORE INSERT ON qlog_dumped_messages FOR EACH ROW EXECUTE FUNCTION qlog_restore_messages();
CREATE TRIGGER empty AFTER TRUNCATE ON qlog_dumped_messages EXECUTE FUNCTION qlog_truncate_messages();
ALTER TABLE qlog_dumped_messages ENABLE ALWAYS TRIGGER restore, ENABLE ALWAYS TRIGGER empty, REPLICA IDENTITY FULL;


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

-- This table stands for the two in dumps (src/pg/dump/tasks_dump.h). The hidden setting answers '{}' with the places of the rows, and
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
ALTER TABLE qlog_dumped_work ENABLE ALWAYS TRIGGER restore, REPLICA IDENTITY FULL;


---- Schedules

CREATE FUNCTION schedule_set(queue text, name text, schedule text DEFAULT NULL, payload qlog_json DEFAULT NULL,
                             time_zone text DEFAULT NULL, catch_up qlog_interval DEFAULT NULL, partition text DEFAULT NULL,
                             headers qlog_json DEFAULT NULL, paused boolean DEFAULT NULL, skip_unfinished boolean DEFAULT NULL)
RETURNS void
AS 'MODULE_PATHNAME', 'schedule_set' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION schedule_set(text, text, text, qlog_json, text, qlog_interval, text, qlog_json, boolean, boolean) IS
'Creates or replaces a schedule at COMMIT; at each scheduled time (a tick), the server
  pushes a message with the privileges of the current role.
By default the payload is JSON''s null, time_zone is UTC and catch_up is 5 minutes.
A paused schedule stays paused unless you give the argument "paused", which you can also
  give without redefining the schedule.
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
'Pushes an extra tick of a schedule as the current role, even if the schedule is paused.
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
'Lists the schedules of this database, with their next and last ticks and the reason why
  a schedule is held (cannot push).
A role sees its own schedules and those of queues on which it has the privilege pop or
  manage, and pg_monitor sees all.
Only the owner and roles with the privilege pop see the payload and the headers.';
GRANT SELECT ON qlog_schedules TO PUBLIC;

CREATE FUNCTION qlog_tick_state(queue text, message_id uuid, OUT state text, OUT consumer_group text, OUT attempt int, OUT error text)
RETURNS record
AS 'MODULE_PATHNAME', 'qlog_tick_state' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_tick_state(text, uuid) IS
'Internal: says what has become of the message of a tick.
The view qlog_last_ticks calls it.';
GRANT EXECUTE ON FUNCTION qlog_tick_state(text, uuid) TO PUBLIC;

CREATE FUNCTION qlog_tick_was_missed(schedule text, time_zone text, last_at timestamptz, next_at timestamptz) RETURNS boolean
AS 'MODULE_PATHNAME', 'qlog_tick_was_missed' LANGUAGE C STABLE STRICT PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_tick_was_missed(text, text, timestamptz, timestamptz) IS
'Internal: says whether a schedule had a time between its last tick and its next.
The console calls it.';
GRANT EXECUTE ON FUNCTION qlog_tick_was_missed(text, text, timestamptz, timestamptz) TO PUBLIC;

-- A role that is kept from qlog_schedules is kept from this view too.
CREATE VIEW qlog_last_ticks WITH (security_invoker) AS
    SELECT s.queue, s.name, s.last_at AS tick, s.last_message_id AS message_id, t.state, t.consumer_group, t.attempt, t.error
    FROM qlog_schedules AS s CROSS JOIN LATERAL qlog_tick_state(s.queue, s.last_message_id) AS t;
COMMENT ON VIEW qlog_last_ticks IS
'Says what has become of the last tick of each schedule in qlog_schedules.
The error is NULL for a role that may not read the queue''s dead letters.';
GRANT SELECT ON qlog_last_ticks TO PUBLIC;

CREATE FUNCTION qlog_runner_ticks(OUT queue text, OUT name text, OUT role regrole, OUT tick timestamptz, OUT message_id uuid, OUT state text,
                                  OUT consumer_group text, OUT attempt int, OUT error text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_runner_ticks' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_runner_ticks() IS 'Rows of the view qlog_runner_ticks.';
GRANT EXECUTE ON FUNCTION qlog_runner_ticks() TO PUBLIC;
CREATE VIEW qlog_runner_ticks AS SELECT * FROM qlog_runner_ticks();
COMMENT ON VIEW qlog_runner_ticks IS
'Says what has become of the last tick of each schedule that a runner keeps.
A role sees the queues on which it has the privilege pop or manage, and pg_monitor sees
  all.';
GRANT SELECT ON qlog_runner_ticks TO PUBLIC;


---- Administration

CREATE FUNCTION qlog_check_setup(OUT name text, OUT status text, OUT detail text, OUT hint text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_check_setup' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 12;
COMMENT ON FUNCTION qlog_check_setup() IS
'Checks the setup of this server, returns one row for each check, and changes nothing.
It also works on a standby, after qlog has refused to start, and when the library is not
  preloaded.
Errors: 42501 (not a member of pg_monitor).';
REVOKE ALL ON FUNCTION qlog_check_setup() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_check_setup() TO pg_monitor;

CREATE FUNCTION qlog_citus_two_phase(enable boolean DEFAULT true) RETURNS boolean
AS 'MODULE_PATHNAME', 'qlog_citus_two_phase' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_citus_two_phase(boolean) IS
'Makes the pushes and acks of a Citus coordinator atomic with the row changes on a single
  worker, by using two-phase commit.
The setup applies to this database until you call the function with false; the call
  warns if workers have queues.
Returns whether the call has changed anything.
Errors: 42501 (not a superuser), 55000 (not a coordinator), 42P06 (an ordinary role has
  the schema _qlog_citus), 25006, 57P03.';
REVOKE ALL ON FUNCTION qlog_citus_two_phase(boolean) FROM PUBLIC;

CREATE FUNCTION qlog_verify(queue text DEFAULT NULL, deep boolean DEFAULT false, OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint,
                            OUT partition text, OUT first_position bigint, OUT messages bigint, OUT finding text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_verify' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_verify(text, boolean) IS
'Checks the log files of one queue or of the whole database, and changes nothing.
Returns one row for each fault, so no rows means that all is well.
Errors: 42704, 42501 (not a member of pg_monitor), 58030, 57P03, XX001 (out of service).';
REVOKE ALL ON FUNCTION qlog_verify(text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_verify(text, boolean) TO pg_monitor;

CREATE FUNCTION qlog_repair(queue text, dry_run boolean DEFAULT true, OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint,
                            OUT partition text, OUT first_position bigint, OUT messages bigint, OUT action text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_repair' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_repair(text, boolean) IS
'Restores the unreadable messages of a queue from the WAL, gives up those that the WAL
  lacks, and returns the queue to service.
If qlog has refused to start, a call with a NULL queue discards the data that must be
  given up for qlog to start.
By default it only reports what it would do; if dry_run is false, it acts at once, even
  if the transaction rolls back.
Errors: 42704, 42501 (not a superuser), 22004 (NULL queue while qlog is in service),
  XX001 (giving up does not help, or the start is refused again), 53100, 53200, 58030,
  25006.';
REVOKE ALL ON FUNCTION qlog_repair(text, boolean) FROM PUBLIC;

CREATE FUNCTION qlog_checkpoint(snapshot boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'qlog_checkpoint' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_checkpoint(boolean) IS
'Stores the state of all queues now, and returns the number of the newest log entry that
  the checkpoint covers.
With snapshot set to true, the call waits while a base backup runs.
Errors: 42501 (not a member of pg_checkpoint), 58030, 57P03, XX001 (out of service),
  55000 (the library is not preloaded).';
REVOKE ALL ON FUNCTION qlog_checkpoint(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_checkpoint(boolean) TO pg_checkpoint;

CREATE FUNCTION qlog_stat_reset() RETURNS void
AS 'MODULE_PATHNAME', 'qlog_stat_reset' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_reset() IS
'Resets the counters of qlog_stat_log on this server at once.
The counters of queues and consumer groups stay.
Errors: 42501 (not a superuser), 57P03, XX001 (out of service), 55000 (the library is
  not preloaded).';
REVOKE ALL ON FUNCTION qlog_stat_reset() FROM PUBLIC;

CREATE FUNCTION qlog_state_digest(queue text, OUT seq bigint, OUT digest text, OUT undecided bigint) RETURNS record
AS 'MODULE_PATHNAME', 'qlog_state_digest' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_state_digest(text) IS
'Returns a hash of the committed state of a queue, for comparing a primary with its
  standbys.
Two servers have the same digest for a replicated queue if seq is equal and undecided is
  0 on both.
Errors: 42704, 42501 (not a superuser), 55006 (a large queue kept changing while it was
  read), 22004.';
REVOKE ALL ON FUNCTION qlog_state_digest(text) FROM PUBLIC;

CREATE FUNCTION qlog_remove_files(dry_run boolean DEFAULT true, directory text DEFAULT NULL, force boolean DEFAULT false)
RETURNS TABLE (path text, bytes bigint, action text)
AS 'MODULE_PATHNAME', 'qlog_remove_files' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_remove_files(boolean, text, boolean) IS
'Lists the files of qlog, and deletes them for good if dry_run is false.
Deleting works only after qlog has been removed from shared_preload_libraries.
Errors: 55006 (the files are in use), 2BP01 (queues remain), 55000 (not this cluster''s
  directory), 42501 (not a superuser).';
REVOKE ALL ON FUNCTION qlog_remove_files(boolean, text, boolean) FROM PUBLIC;


---- Overloads
--
-- Drivers send an integer as a partition, a bigint as a batch, and an id as varchar. The declarations above cannot change for that,
-- because drivers also ask them for the types of untyped parameters. So a routine has an overload, which converts its arguments.
-- The overload takes the queue as a qlog_queue. PostgreSQL prefers text to that, and so picks the overload only if nothing else fits.
-- The argument is called queue_name, because PostgREST tells overloads apart only by names.
--
-- The functions that begin with a lease id can have none. Any second form fits queue_ack($1, $2) with untyped parameters, and PostgreSQL
-- then chooses only by a string type or a preferred type, which neither bigint nor uuid[] is.

CREATE TYPE qlog_queue;
CREATE FUNCTION qlog_name_in(cstring) RETURNS qlog_queue AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_name_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_name_out(qlog_queue) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_name_out(qlog_queue) IS 'I/O';
CREATE FUNCTION qlog_name_recv(internal) RETURNS qlog_queue AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_name_recv(internal) IS 'I/O';
CREATE FUNCTION qlog_name_send(qlog_queue) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_name_send(qlog_queue) IS 'I/O';
CREATE TYPE qlog_queue (INPUT = qlog_name_in, OUTPUT = qlog_name_out, RECEIVE = qlog_name_recv, SEND = qlog_name_send,
                        LIKE = pg_catalog.text, CATEGORY = 'S');
COMMENT ON TYPE qlog_queue IS 'Internal: an argument that holds the name of a queue.';
CREATE CAST (text AS qlog_queue) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS qlog_queue) WITH INOUT AS IMPLICIT;
CREATE CAST (name AS qlog_queue) WITH INOUT AS IMPLICIT;
-- A char(n) loses its padding, as it does in a cast to text.
CREATE FUNCTION qlog_name_from_char(bpchar) RETURNS qlog_queue AS 'rtrim1' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_name_from_char(bpchar) IS 'I/O';
CREATE CAST (bpchar AS qlog_queue) WITH FUNCTION qlog_name_from_char(bpchar) AS IMPLICIT;

CREATE TYPE qlog_queue_list;
CREATE FUNCTION qlog_names_in(cstring) RETURNS qlog_queue_list AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_names_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_names_out(qlog_queue_list) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_names_out(qlog_queue_list) IS 'I/O';
CREATE FUNCTION qlog_names_recv(internal) RETURNS qlog_queue_list AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_names_recv(internal) IS 'I/O';
CREATE FUNCTION qlog_names_send(qlog_queue_list) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_names_send(qlog_queue_list) IS 'I/O';
CREATE TYPE qlog_queue_list (INPUT = qlog_names_in, OUTPUT = qlog_names_out, RECEIVE = qlog_names_recv, SEND = qlog_names_send,
                             LIKE = pg_catalog.text, CATEGORY = 'A');
COMMENT ON TYPE qlog_queue_list IS 'Internal: an argument that holds the names of several queues.';
CREATE CAST (text[] AS qlog_queue_list) WITH INOUT AS IMPLICIT;

CREATE TYPE qlog_value;
CREATE FUNCTION qlog_value_in(cstring) RETURNS qlog_value AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_value_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_value_out(qlog_value) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_value_out(qlog_value) IS 'I/O';
CREATE FUNCTION qlog_value_recv(internal) RETURNS qlog_value AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_value_recv(internal) IS 'I/O';
CREATE FUNCTION qlog_value_send(qlog_value) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_value_send(qlog_value) IS 'I/O';
CREATE TYPE qlog_value (INPUT = qlog_value_in, OUTPUT = qlog_value_out, RECEIVE = qlog_value_recv, SEND = qlog_value_send,
                        LIKE = pg_catalog.text, CATEGORY = 'U');
COMMENT ON TYPE qlog_value IS 'Internal: an argument that holds options or their values.';
CREATE CAST (text AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (json AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (jsonb AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (int2 AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (int4 AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (int8 AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (numeric AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (float4 AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (float8 AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (bool AS qlog_value) WITH INOUT AS IMPLICIT;
CREATE CAST (interval AS qlog_value) WITH INOUT AS IMPLICIT;

CREATE TYPE qlog_key;
CREATE FUNCTION qlog_key_in(cstring) RETURNS qlog_key AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_key_in(cstring) IS 'I/O';
CREATE FUNCTION qlog_key_out(qlog_key) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_key_out(qlog_key) IS 'I/O';
CREATE FUNCTION qlog_key_recv(internal) RETURNS qlog_key AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_key_recv(internal) IS 'I/O';
CREATE FUNCTION qlog_key_send(qlog_key) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_key_send(qlog_key) IS 'I/O';
CREATE TYPE qlog_key (INPUT = qlog_key_in, OUTPUT = qlog_key_out, RECEIVE = qlog_key_recv, SEND = qlog_key_send,
                      LIKE = pg_catalog.text, CATEGORY = 'U');
COMMENT ON TYPE qlog_key IS 'Internal: an argument that holds a partition, a dedup id or a message id.';
CREATE CAST (text AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (name AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (int2 AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (int4 AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (int8 AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (numeric AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE CAST (uuid AS qlog_key) WITH INOUT AS IMPLICIT;
CREATE FUNCTION qlog_key_from_char(bpchar) RETURNS qlog_key AS 'rtrim1' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_key_from_char(bpchar) IS 'I/O';
CREATE CAST (bpchar AS qlog_key) WITH FUNCTION qlog_key_from_char(bpchar) AS IMPLICIT;

-- A key may be a JSON string or number, and a list of keys an array of them. The functions name no schema, so they can be moved.
CREATE FUNCTION qlog_key_from_json(value pg_catalog.json) RETURNS qlog_key
LANGUAGE plpgsql STABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $body$ BEGIN
                IF json_typeof(value) NOT IN ('string', 'number', 'null') THEN
                    RAISE invalid_parameter_value USING MESSAGE = 'a JSON ' || json_typeof(value) || ' cannot be a partition or an id',
                        HINT = 'Pass a string or a number. Pass headers by name.';
                END IF;

                -- PostgreSQL's own error for these escapes would put the value into the server log.
                IF regexp_replace(value::text, $fine$\\\\|\\ud[89ab]..\\ud[c-f]..$fine$, '', 'gi') ~* $bad$\\u(0000|d[89a-f])$bad$ THEN
                    RAISE invalid_parameter_value USING MESSAGE = 'a partition or an id has an escape that is no character',
                        HINT = 'Leave out the character 0, and write surrogates in pairs.';
                END IF;
                RETURN value #>> '{}';
            END $body$;
CREATE FUNCTION qlog_keys_from_json(value pg_catalog.json) RETURNS qlog_key[] STABLE STRICT PARALLEL SAFE
RETURN ARRAY(SELECT qlog_key_from_json(element) FROM pg_catalog.json_array_elements($1) AS element);
COMMENT ON FUNCTION qlog_key_from_json(pg_catalog.json) IS 'I/O';
COMMENT ON FUNCTION qlog_keys_from_json(pg_catalog.json) IS 'I/O';
CREATE CAST (pg_catalog.json AS qlog_key) WITH FUNCTION qlog_key_from_json(pg_catalog.json) AS IMPLICIT;
CREATE CAST (pg_catalog.json AS qlog_key[]) WITH FUNCTION qlog_keys_from_json(pg_catalog.json) AS IMPLICIT;

CREATE FUNCTION qlog_key_from_jsonb(value pg_catalog.jsonb) RETURNS qlog_key
LANGUAGE plpgsql STABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $body$ BEGIN
                IF jsonb_typeof(value) NOT IN ('string', 'number', 'null') THEN
                    RAISE invalid_parameter_value USING MESSAGE = 'a JSON ' || jsonb_typeof(value) || ' cannot be a partition or an id',
                        HINT = 'Pass a string or a number. Pass headers by name.';
                END IF;

                -- PostgreSQL's own error for these escapes would put the value into the server log.
                IF regexp_replace(value::text, $fine$\\\\|\\ud[89ab]..\\ud[c-f]..$fine$, '', 'gi') ~* $bad$\\u(0000|d[89a-f])$bad$ THEN
                    RAISE invalid_parameter_value USING MESSAGE = 'a partition or an id has an escape that is no character',
                        HINT = 'Leave out the character 0, and write surrogates in pairs.';
                END IF;
                RETURN value #>> '{}';
            END $body$;
CREATE FUNCTION qlog_keys_from_jsonb(value pg_catalog.jsonb) RETURNS qlog_key[] STABLE STRICT PARALLEL SAFE
RETURN ARRAY(SELECT qlog_key_from_jsonb(element) FROM pg_catalog.jsonb_array_elements($1) AS element);
COMMENT ON FUNCTION qlog_key_from_jsonb(pg_catalog.jsonb) IS 'I/O';
COMMENT ON FUNCTION qlog_keys_from_jsonb(pg_catalog.jsonb) IS 'I/O';
CREATE CAST (pg_catalog.jsonb AS qlog_key) WITH FUNCTION qlog_key_from_jsonb(pg_catalog.jsonb) AS IMPLICIT;
CREATE CAST (pg_catalog.jsonb AS qlog_key[]) WITH FUNCTION qlog_keys_from_jsonb(pg_catalog.jsonb) AS IMPLICIT;

-- Only the overloads take on_duplicate and only_group, and pass them on to these longer forms. A longer form checks EXECUTE on the
-- routine without the suffix, or it would be a way around a REVOKE.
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

CREATE FUNCTION queue_redrive_1_1(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL,
                                  message_ids uuid[] DEFAULT ARRAY[pg_catalog.current_setting('qlog.omitted')::uuid],
                                  to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive_3_0' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_redrive_1_1(text, text, int, uuid[], text, boolean) IS
'Internal: queue_redrive with the argument only_group.
Call queue_redrive instead.';

-- The pushes are C functions, because PostgreSQL would read and plan a body in SQL anew for each statement. qlog_queue and qlog_key
-- are stored as text is, so nothing needs converting. These forms are open to PUBLIC, because they check EXECUTE on the others.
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

CREATE FUNCTION queue_push_batch_json(queue_name qlog_queue, payloads qlog_json, partition qlog_key DEFAULT NULL::text,
                                      headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                      ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid ROWS 100
BEGIN ATOMIC
    SELECT * FROM queue_push_batch_json(queue => queue_name::text, payloads => payloads, partition => partition::text, headers => headers,
                                        deliver_at => deliver_at, delay => delay, ttl => ttl);
END;
COMMENT ON FUNCTION queue_push_batch_json(qlog_queue, qlog_json, qlog_key, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Overload: converts its arguments and calls queue_push_batch_json, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_create(queue_name qlog_queue, options qlog_value DEFAULT '{}'::jsonb, if_not_exists boolean DEFAULT false)
RETURNS boolean
RETURN queue_create(queue => queue_name::text, options => options::text::jsonb, if_not_exists => if_not_exists);
COMMENT ON FUNCTION queue_create(qlog_queue, qlog_value, boolean) IS
'Overload: converts its arguments and calls queue_create, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_set(queue_name qlog_queue, option text, value qlog_value) RETURNS void
RETURN queue_set(queue => queue_name::text, option => option, value => value::text);
COMMENT ON FUNCTION queue_set(qlog_queue, text, qlog_value) IS
'Overload: converts its arguments and calls queue_set, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_set(queue_name qlog_queue, option text, value qlog_value, consumer_group text) RETURNS void
RETURN queue_set(queue => queue_name::text, option => option, value => value::text, consumer_group => consumer_group);
COMMENT ON FUNCTION queue_set(qlog_queue, text, qlog_value, text) IS
'Overload: converts its arguments and calls queue_set, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_cancel(queue_name qlog_queue, message_id qlog_key) RETURNS boolean
RETURN queue_cancel(queue => queue_name::text, message_id => message_id::text::uuid);
COMMENT ON FUNCTION queue_cancel(qlog_queue, qlog_key) IS
'Overload: converts its arguments and calls queue_cancel, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_cancel_delayed(queue_name qlog_queue, partition qlog_key DEFAULT pg_catalog.current_setting('qlog.omitted'))
RETURNS bigint
RETURN queue_cancel_delayed(queue => queue_name::text, partition => partition::text);
COMMENT ON FUNCTION queue_cancel_delayed(qlog_queue, qlog_key) IS
'Overload: converts its arguments and calls queue_cancel_delayed, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_redrive(queue_name qlog_queue, consumer_group text DEFAULT NULL, batch bigint DEFAULT NULL::int,
                              message_ids qlog_key[] DEFAULT ARRAY[pg_catalog.current_setting('qlog.omitted')::uuid],
                              to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL)
RETURNS bigint
RETURN queue_redrive_1_1(queue => queue_name::text, consumer_group => consumer_group, batch => batch::int,
                         message_ids => message_ids::text[]::uuid[], to_queue => to_queue, only_group => only_group);
COMMENT ON FUNCTION queue_redrive(qlog_queue, text, bigint, qlog_key[], text, boolean) IS
'This longer form converts its arguments and calls queue_redrive_1_1, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_purge_dead(queue_name qlog_queue, consumer_group text DEFAULT NULL, message_ids qlog_key[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}'::uuid[])
RETURNS bigint
RETURN queue_purge_dead(queue => queue_name::text, consumer_group => consumer_group, message_ids => message_ids::text[]::uuid[]);
COMMENT ON FUNCTION queue_purge_dead(qlog_queue, text, qlog_key[]) IS
'Overload: converts its arguments and calls queue_purge_dead, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_peek(queue_name qlog_queue, partition qlog_key DEFAULT NULL::text, from_position bigint DEFAULT NULL,
                           from_time timestamptz DEFAULT NULL, batch bigint DEFAULT 10)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz) ROWS 10
BEGIN ATOMIC
    SELECT * FROM queue_peek(queue => queue_name::text, partition => partition::text, from_position => from_position,
                             from_time => from_time, batch => batch::int);
END;
COMMENT ON FUNCTION queue_peek(qlog_queue, qlog_key, bigint, timestamptz, bigint) IS
'Overload: converts its arguments and calls queue_peek, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_peek_message(queue_name qlog_queue, message_id qlog_key)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz) ROWS 1
BEGIN ATOMIC
    SELECT * FROM queue_peek_message(queue => queue_name::text, message_id => message_id::text::uuid);
END;
COMMENT ON FUNCTION queue_peek_message(qlog_queue, qlog_key) IS
'Overload: converts its arguments and calls queue_peek_message, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_seek(queue_name qlog_queue, consumer_group text, partition qlog_key DEFAULT pg_catalog.current_setting('qlog.omitted'),
                           to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false)
RETURNS void
RETURN queue_seek(queue => queue_name::text, consumer_group => consumer_group, partition => partition::text, to_position => to_position,
                  to_time => to_time, to_end => to_end);
COMMENT ON FUNCTION queue_seek(qlog_queue, text, qlog_key, bigint, timestamptz, boolean) IS
'Overload: converts its arguments and calls queue_seek, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_pause(queue text, partition qlog_key, consumer_group text DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'queue_pause_partition' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_pause(text, qlog_key, text) IS
'Pauses one partition at COMMIT, for one consumer group or for all.
Its running jobs go on, and no other starts until the partition is resumed.
Errors: 55000 (no message can hold the pause), 42704, 42501 (neither owner nor privilege
  manage), 22023 (the partition is no key), 22004, 25006.';

CREATE FUNCTION queue_resume(queue text, partition qlog_key, consumer_group text DEFAULT NULL) RETURNS void
AS 'MODULE_PATHNAME', 'queue_resume_partition' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_resume(text, qlog_key, text) IS
'Ends the pause of one partition and the waits of its retries at COMMIT, for one consumer
  group or for all.
Errors: 42704, 42501 (neither owner nor privilege manage), 22004, 25006.';

CREATE FUNCTION queue_end_back_off(queue text) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_end_back_off' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_end_back_off(text) IS
'Ends the pauses that queue_back_off has begun and the waits of the refused messages, at
  COMMIT.
Returns the number of these messages.
Other retries keep their waits, and a pause of queue_pause stays.
Errors: 42704, 42501 (neither owner nor privilege manage), 22004, 25006.';

CREATE FUNCTION queue_purge(queue_name qlog_queue, partition qlog_key DEFAULT pg_catalog.current_setting('qlog.omitted'))
RETURNS bigint
RETURN queue_purge(queue => queue_name::text, partition => partition::text);
COMMENT ON FUNCTION queue_purge(qlog_queue, qlog_key) IS
'Overload: converts its arguments and calls queue_purge, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_export(queue_name qlog_queue, partition qlog_key DEFAULT NULL::text, consumer_group text DEFAULT NULL,
                             dead_letters boolean DEFAULT false) RETURNS SETOF qlog_export_row ROWS 10000
BEGIN ATOMIC
    SELECT * FROM queue_export(queue => queue_name::text, partition => partition::text, consumer_group => consumer_group,
                               dead_letters => dead_letters);
END;
COMMENT ON FUNCTION queue_export(qlog_queue, qlog_key, text, boolean) IS
'Overload: converts its arguments and calls queue_export, which needs the privilege EXECUTE too.';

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

CREATE FUNCTION queue_traces(queue_name qlog_queue, message_id qlog_key DEFAULT NULL::uuid, trace_id text DEFAULT NULL,
                             since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL, batch bigint DEFAULT 1000)
RETURNS TABLE (at timestamptz, queue text, message_id uuid, event text, consumer_group text, partition text, "position" bigint, attempt int,
               lease_id bigint, role regrole, application_name text, client text, pid int, trace_id text, span_id text, detail text) ROWS 100
BEGIN ATOMIC
    SELECT * FROM queue_traces(queue => queue_name::text, message_id => message_id::text::uuid, trace_id => trace_id, since => since,
                               until => until, batch => batch::int);
END;
COMMENT ON FUNCTION queue_traces(qlog_queue, qlog_key, text, timestamptz, timestamptz, bigint) IS
'Overload: converts its arguments and calls queue_traces, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_trace(queue_name qlog_queue, message_id qlog_key, note text) RETURNS boolean
RETURN queue_trace(queue => queue_name::text, message_id => message_id::text::uuid, note => note);
COMMENT ON FUNCTION queue_trace(qlog_queue, qlog_key, text) IS
'Overload: converts its arguments and calls queue_trace, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_delete(queue_name qlog_queue, message_ids qlog_key[]) RETURNS SETOF uuid ROWS 10
BEGIN ATOMIC
    SELECT * FROM queue_delete(queue => queue_name::text, message_ids => message_ids::text[]::uuid[]);
END;
COMMENT ON FUNCTION queue_delete(qlog_queue, qlog_key[]) IS
'Overload: converts its arguments and calls queue_delete, which needs the privilege EXECUTE too.';

CREATE FUNCTION queue_reschedule(queue_name qlog_queue, message_ids qlog_key[], at timestamptz) RETURNS SETOF uuid ROWS 10
BEGIN ATOMIC
    SELECT * FROM queue_reschedule(queue => queue_name::text, message_ids => message_ids::text[]::uuid[], at => at);
END;
COMMENT ON FUNCTION queue_reschedule(qlog_queue, qlog_key[], timestamptz) IS
'Overload: converts its arguments and calls queue_reschedule, which needs the privilege EXECUTE too.';

-- The overloads of the pops add per_partition, and check EXECUTE on the forms for text when they are called.
-- A call with an untyped list of queues must keep to the form for text[]. Where it gives "fair", boolean is preferred to qlog_flag, which
-- counts because both lists are of the same category. Where it gives so many arguments by position that only the form for a list
-- should fit, by_name keeps the form for one queue out: no untyped value fits anyenum.
CREATE DOMAIN qlog_flag AS pg_catalog.bool;
COMMENT ON DOMAIN qlog_flag IS 'Internal: an argument that holds a boolean.';
CREATE TYPE qlog_by_name AS ENUM ();
COMMENT ON TYPE qlog_by_name IS 'Internal: marks the place from which arguments must be given by name.';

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

-- These forms take a regrole under the name "role". Their result is declared first, because PostgREST then finds other names, and
-- does not confuse them with the forms for text.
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


---- Handlers

CREATE FUNCTION handler_set(
    queue text, function text DEFAULT NULL, consumer_group text DEFAULT NULL, workers bigint DEFAULT NULL,
    batch bigint DEFAULT NULL, timeout qlog_value DEFAULT NULL, outcomes qlog_value DEFAULT NULL)
RETURNS void AS 'MODULE_PATHNAME' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION handler_set(text, text, text, bigint, bigint, qlog_value, qlog_value) IS
'Makes the server call a function for each message of a consumer group, as the current
  role.
A new handler has 1 worker, batches of 1, a timeout of 5 minutes and no outcomes.
When a handler is changed, an argument that is not given keeps its value.
Errors: 42883 (no such function), 42725 (several functions match), 42809 (unsuitable
  function), 55000 (qlog_jobs is missing), 22023 (option out of range), 42501, 42704,
  22004, 25006.';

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
  42883 (its function is gone), 55000 (the handler is held), 42501, 22004, 25006.';

CREATE FUNCTION qlog_handlers(OUT queue text, OUT consumer_group text, OUT function text, OUT owner regrole, OUT workers int,
                              OUT batch int, OUT timeout interval, OUT outcomes interval, OUT state text, OUT running int,
                              OUT done bigint, OUT failed bigint, OUT last_error text, OUT held text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_handlers' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_handlers() IS 'Rows of the view qlog_handlers.';
GRANT EXECUTE ON FUNCTION qlog_handlers() TO PUBLIC;
CREATE VIEW qlog_handlers AS SELECT * FROM qlog_handlers();
COMMENT ON VIEW qlog_handlers IS
'Shows each handler of this database, what it is doing, and the reason if it is held
  (cannot run).
The counts and the last error are reset when the server starts.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_handlers TO PUBLIC;


---- Metrics

-- The subquery on "server" is evaluated before its branch, so the functions that would raise are not called.
CREATE VIEW qlog_metrics AS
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
GROUP BY finding, queue;
COMMENT ON VIEW qlog_metrics IS
'Shows the statistics of the server and of this database''s queues, one value per row,
  with the names and base units of Prometheus.
While qlog is not in service, qlog_server_up is 0 and unknown values are left out.
Only members of pg_monitor may read it.';
GRANT SELECT ON qlog_metrics TO pg_monitor;
