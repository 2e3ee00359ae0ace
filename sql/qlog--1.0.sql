-- qlog 1.0: queues in PostgreSQL at log speed.
--
-- C functions and plain views over them, in one schema. Nothing here runs SQL with more rights than the caller's.
\echo Use "CREATE EXTENSION qlog" to load this file. \quit

CREATE FUNCTION qlog_version() RETURNS text
AS 'MODULE_PATHNAME', 'qlog_version' LANGUAGE C STABLE PARALLEL SAFE;
COMMENT ON FUNCTION qlog_version() IS
'Returns the version of the loaded library.
Errors: 55000 (the library is not in shared_preload_libraries), 0A000 (the database is
  not UTF8).';

-- Fails here, before anything else is made, where no function would work.
SELECT qlog_version();

-- Types of arguments
--
-- Drivers send the same value with different types. Overloads cannot accept them all, because functions that differ only
-- in optional arguments are ambiguous. So these arguments have types of their own. All casts lead into these types, and
-- therefore they change the meaning of no other query.

CREATE TYPE qlog_json;
CREATE FUNCTION qlog_json_in(cstring) RETURNS qlog_json AS 'textin' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_json_out(qlog_json) RETURNS cstring AS 'textout' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_json_recv(internal) RETURNS qlog_json AS 'textrecv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_json_send(qlog_json) RETURNS bytea AS 'textsend' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE TYPE qlog_json (INPUT = qlog_json_in, OUTPUT = qlog_json_out, RECEIVE = qlog_json_recv, SEND = qlog_json_send,
                       LIKE = pg_catalog.text);
COMMENT ON FUNCTION qlog_json_in(cstring) IS 'I/O';
COMMENT ON FUNCTION qlog_json_out(qlog_json) IS 'I/O';
COMMENT ON FUNCTION qlog_json_recv(internal) IS 'I/O';
COMMENT ON FUNCTION qlog_json_send(qlog_json) IS 'I/O';
CREATE CAST (text AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (varchar AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (json AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE FUNCTION qlog_json_from_jsonb(jsonb) RETURNS qlog_json
AS 'MODULE_PATHNAME', 'qlog_json_from_jsonb' LANGUAGE C STABLE STRICT PARALLEL SAFE;
COMMENT ON FUNCTION qlog_json_from_jsonb(jsonb) IS 'I/O';
CREATE CAST (jsonb AS qlog_json) WITH FUNCTION qlog_json_from_jsonb(jsonb) AS IMPLICIT;
COMMENT ON TYPE qlog_json IS
'An argument that holds JSON, which the receiving function checks.
It accepts json, jsonb, text and varchar without a cast, and qlog_json[] accepts arrays
  of them.
It is not meant for columns.';

CREATE TYPE qlog_interval;
CREATE FUNCTION qlog_interval_in(cstring) RETURNS qlog_interval AS 'MODULE_PATHNAME', 'qlog_interval_in' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_interval_out(qlog_interval) RETURNS cstring AS 'interval_out' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_interval_recv(internal, oid, int) RETURNS qlog_interval AS 'interval_recv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_interval_send(qlog_interval) RETURNS bytea AS 'interval_send' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE TYPE qlog_interval (INPUT = qlog_interval_in, OUTPUT = qlog_interval_out, RECEIVE = qlog_interval_recv, SEND = qlog_interval_send,
                       LIKE = pg_catalog.interval);
COMMENT ON FUNCTION qlog_interval_in(cstring) IS 'I/O';
COMMENT ON FUNCTION qlog_interval_out(qlog_interval) IS 'I/O';
COMMENT ON FUNCTION qlog_interval_recv(internal, oid, int) IS 'I/O';
COMMENT ON FUNCTION qlog_interval_send(qlog_interval) IS 'I/O';
CREATE CAST (interval AS qlog_interval) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (text AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS qlog_interval) WITH INOUT AS IMPLICIT;
-- With these casts, "lease => 30" gets the hint to add a unit instead of "function does not exist".
CREATE CAST (smallint AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (int AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (bigint AS qlog_interval) WITH INOUT AS IMPLICIT;
COMMENT ON TYPE qlog_interval IS
'An argument that holds a duration.
It accepts an interval, or a text or varchar such as "30 s", without a cast.
It is not meant for columns.
Errors: 22023 (a number other than zero has no unit).';

-- Queues

CREATE FUNCTION queue_create(queue text, options jsonb DEFAULT '{}', if_not_exists boolean DEFAULT false) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_create' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_create(text, jsonb, boolean) IS
'Creates a queue at COMMIT.
Returns true, or false if the queue exists and if_not_exists is true.
Errors: 42710 (the queue exists), 42501 (no CREATE privilege on the database),
  22023 (unknown option or bad value), 42602, 42622, 42939, 22004, 25006.';

CREATE FUNCTION queue_drop(queue text, if_exists boolean DEFAULT false) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_drop' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_drop(text, boolean) IS
'Drops a queue with all its messages at COMMIT, and deletes its files soon after.
Returns true, or false if the queue is missing and if_exists is true.
Errors: 42704, 42501 (not the owner), 22004, 25006.';

CREATE FUNCTION queue_set(queue text, option text, value text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_set' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_set(text, text, text) IS
'Sets one option of a queue at COMMIT.
If replication is changed from none, COMMIT waits for the leases to end and copies the
  queue.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown option or bad
  value), 22007 (not an interval), 22004, 25006, and from the copy 25001 (other queue
  work in the transaction), 55P03 (a lease did not end in time),
  53400 (qlog.dedup_memory is full), 53100, 53200, XX001.';

CREATE FUNCTION queue_reset(queue text, option text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_reset' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reset(text, text) IS
'Restores the default of one option of a queue at COMMIT.
Errors: those of queue_set.';

CREATE FUNCTION queue_rename(queue text, new_name text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_rename' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_rename(text, text) IS
'Renames a queue at COMMIT.
Its messages, leases, consumer groups and privileges stay.
Errors: 42704, 42710 (the new name exists), 42501 (not the owner), 42602, 42622, 42939,
  22004, 25006.';

CREATE FUNCTION queue_pause(queue text, side text DEFAULT 'both') RETURNS void
AS 'MODULE_PATHNAME', 'queue_pause' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_pause(text, text) IS
'Pauses the pushes of a queue, its pops or both, at COMMIT.
Leases keep running and can be answered.
Errors: 42704, 42501 (neither owner nor privilege manage), 22023 (unknown side), 22004,
  25006.';

CREATE FUNCTION queue_resume(queue text, side text DEFAULT 'both') RETURNS void
AS 'MODULE_PATHNAME', 'queue_resume' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_resume(text, text) IS
'Ends the pause of a queue''s pushes, its pops or both, at COMMIT.
Errors: those of queue_pause.';

CREATE FUNCTION queue_owner(queue text, new_owner regrole) RETURNS void
AS 'MODULE_PATHNAME', 'queue_owner' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_owner(text, regrole) IS
'Gives a queue to another role at COMMIT, under the same rules as a table.
Errors: 42704 (no such queue or role), 42501, 22023 (the role is PUBLIC), 22004, 25006.';

CREATE FUNCTION queue_grant(queue text, role text, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_grant' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_grant(text, text, text) IS
'Gives a role the privilege push, pop, manage or all on a queue, at COMMIT.
Errors: 42704 (no such queue or role), 42501 (not the owner), 22023 (unknown privilege),
  54000 (more than 1,000 roles), 22004, 25006.';

CREATE FUNCTION queue_revoke(queue text, role text, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_revoke' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_revoke(text, text, text) IS
'Takes privileges on a queue from a role at COMMIT.
Privileges that the role does not have are ignored.
Errors: those of queue_grant.';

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

CREATE FUNCTION queue_definitions() RETURNS SETOF text
AS 'MODULE_PATHNAME', 'queue_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_definitions() IS
'Returns the statements that create this database''s queues again, oldest first and
  without their messages.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

-- Push

CREATE FUNCTION queue_push(queue text, payload qlog_json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, qlog_json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message with a JSON payload, which can be popped from COMMIT on.
A named partition is delivered in order; NULL means the default partition, where
  consumers compete.
Returns the id of the message, or that of an earlier message with the same dedup_id.
Errors: 22P02 (not JSON), 22023 (bad dedup_id, deliver_at, delay or ttl), 54000 (message
  or transaction too large), 55000 (the queue is paused), 53400 (max_bytes or
  qlog.dedup_memory reached), 42704, 42501, 22004, 53100, 53200, 25006.';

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
'Adds an array of JSON messages at COMMIT, in order, and either all or none.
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
'Adds each element of one JSON array as a message at COMMIT, either all or none.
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

CREATE FUNCTION qlog_copy_handler() RETURNS fdw_handler
AS 'MODULE_PATHNAME', 'qlog_copy_handler' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_copy_handler() IS
'Internal: implements the foreign-data wrapper queue_copy.
Only PostgreSQL calls it.
Errors: 42P16 (unsuitable columns), 0A000 (a table is read), and those of queue_push.';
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
The columns are named like the arguments of queue_push, and the option queue may take
  the place of that column.
The current role needs the privilege push.';
GRANT USAGE ON FOREIGN SERVER queue_copy TO PUBLIC;

CREATE FUNCTION queue_cancel(queue text, message_id uuid) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_cancel' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_cancel(text, uuid) IS
'Removes a delayed, ready or retrying message for all consumer groups, and frees its
  dedup id.
It acts at once and durably, even if the transaction rolls back.
Returns false if a consumer holds the message, or if it is finished or unknown.
Errors: 42704, 42501 (no privilege push), 22004, XX001, 53100, 53200, 25006.';

CREATE FUNCTION queue_cancel_delayed(queue text, partition text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_cancel_delayed' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_cancel_delayed(text, text) IS
'Cancels the delayed messages of a partition, or with NULL of the whole queue, and
  returns their number.
It acts at once and durably, even if the transaction rolls back.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 53100, 53200, 25006.';

-- Pop and its answers

-- With RETURNS TABLE, PostgreSQL would build the row type twice in every call.
CREATE TYPE qlog_message AS (
    message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
    dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz);
COMMENT ON TYPE qlog_message IS
'A leased message, as queue_pop returns it from one queue.
Either payload or payload_bytes is NULL.';

CREATE TYPE qlog_queue_message AS (
    message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
    dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz, queue text);
COMMENT ON TYPE qlog_queue_message IS
'A leased message, as queue_pop returns it from several queues.
It has the columns of qlog_message and the name of the queue.';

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

CREATE FUNCTION queue_pop(queues text[], batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false)
RETURNS SETOF qlog_queue_message
AS 'MODULE_PATHNAME', 'queue_pop_several' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(text[], int, text, text, qlog_interval, qlog_interval, boolean, int, bigint, boolean) IS
'Pops from the first of up to 64 queues that has messages, so a batch has one queue and
  one lease.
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
'Pops from the first of up to 64 queues that has messages.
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
'Takes the next batch from the first of up to 64 queues that has messages.
Each message in the array also names its queue.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_next for each queue.';

CREATE PROCEDURE queue_wait(queue text, wait qlog_interval DEFAULT '30 s', consumer_group text DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_wait' LANGUAGE C;
COMMENT ON PROCEDURE queue_wait(text, qlog_interval, text) IS
'Sleeps until a pop would find a message or the time is over, and takes nothing.
It ends its transaction as COMMIT would, so it holds no snapshot, lock or transaction id
  meanwhile.
Errors: 25001 (in a transaction block, or after a change), 2D000 (in a function, or a
  block with an exception handler), 42704 (no such queue or group), 22023 (wait out of
  range), 53400 (qlog.max_waiters reached), 42501, 22004, 25006.';

CREATE PROCEDURE queue_wait(queues text[], wait qlog_interval DEFAULT '30 s', consumer_group text DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_wait_several' LANGUAGE C;
COMMENT ON PROCEDURE queue_wait(text[], qlog_interval, text) IS
'Sleeps until a pop would find a message in any of up to 64 queues, or the time is over.
Pop from the same queues next.
Errors: 22023 (empty array), 22004 (NULL element), 54000 (too many queues), and those of
  queue_wait for each queue.';

CREATE FUNCTION queue_ack(lease_id bigint, message_ids uuid[] DEFAULT NULL, strict boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_ack' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_ack(bigint, uuid[], boolean) IS
'Acknowledges the named messages of a lease, or with NULL all, at COMMIT and together
  with the transaction''s table changes.
Returns their number, or 0 if the lease is gone.
Errors: QL001 (a strict ack missed a message), 55006, 22004, 25006, and at COMMIT
  40001 (the lease was lost), QL002 (a repeated ack with other work).';

CREATE FUNCTION queue_ack_all(lease_ids bigint[], strict boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_ack_all' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_ack_all(bigint[], boolean) IS
'Acknowledges all messages of several leases at COMMIT.
Returns the number of messages, to which a lease that is gone adds nothing.
Errors: 22004 (a lease id is NULL), QL001 (a strict ack missed a lease), and those of
  queue_ack.';

CREATE FUNCTION queue_nack(lease_id bigint, message_ids uuid[] DEFAULT NULL, retry_after qlog_interval DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_nack' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_nack(bigint, uuid[], qlog_interval, text) IS
'Gives messages of a lease back as failed, at once and even if the transaction rolls
  back.
They are retried, or become dead letters once they have used up retry_limit.
Returns their number, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message is
  answered), 22023 (negative retry_after), 22004, 25006.';

CREATE FUNCTION queue_release(lease_id bigint, message_ids uuid[] DEFAULT NULL, delay qlog_interval DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_release' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_release(bigint, uuid[], qlog_interval) IS
'Gives messages of a lease back without counting a failure, at once and even if the
  transaction rolls back.
Returns their number, or 0 if the lease is gone.
Errors: 55006 (the pop is uncommitted in another session, or a later message is
  answered), 22023 (negative delay), 22004, 25006.';

CREATE FUNCTION queue_reject(lease_id bigint, message_ids uuid[] DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_reject' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reject(bigint, uuid[], text) IS
'Sends messages of a lease to the dead letters of its consumer group at COMMIT.
Returns their number, or 0 if the lease is gone.
Errors: 55006, 22004, 53100, 53200, 25006, and at COMMIT 40001 (the lease was lost).';

CREATE FUNCTION queue_redrive(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL, message_ids uuid[] DEFAULT NULL,
                              to_queue text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_redrive(text, text, int, uuid[], text) IS
'Moves dead letters, oldest first, back to the end of their partitions at COMMIT, and
  returns their number.
Every consumer group gets them, and their attempts begin anew.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22023 (batch below
  1), 54000 (transaction too large), 55000 (to_queue is paused), 53400 (to_queue is
  full), 22004, 53100, 53200, XX001, 25006.';

CREATE FUNCTION queue_purge_dead(queue text, consumer_group text DEFAULT NULL, message_ids uuid[] DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge_dead' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_purge_dead(text, text, uuid[]) IS
'Removes dead letters of a consumer group at COMMIT, and returns their number.
Letters that arrive after the call stay.
Errors: 42704 (no such queue or group), 42501 (no privilege manage), 22004, 53200,
  25006.';

CREATE FUNCTION queue_renew(lease_id bigint, lease qlog_interval DEFAULT NULL) RETURNS timestamptz
AS 'MODULE_PATHNAME', 'queue_renew' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_renew(bigint, qlog_interval) IS
'Makes a lease run for the given time from now, with immediate effect.
Returns its new end, or NULL if the lease is gone.
Errors: 55006, 22023 (lease out of range), 22004, 25006.';

CREATE FUNCTION queue_peek(queue text, partition text DEFAULT NULL, from_position bigint DEFAULT NULL, from_time timestamptz DEFAULT NULL, batch int DEFAULT 10)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz)
AS 'MODULE_PATHNAME', 'queue_peek' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_peek(text, text, bigint, timestamptz, int) IS
'Shows committed messages without taking them.
By default these are the unfinished ones, including leased ones; from a position or
  time, they are all that are kept.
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

CREATE FUNCTION queue_transaction(operations qlog_json) RETURNS jsonb
AS 'MODULE_PATHNAME', 'queue_transaction' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_transaction(qlog_json) IS
'Runs a JSON array of pushes and acks on any queues, which take effect together at
  COMMIT.
Returns an array with one result for each operation.
Errors: 22023 (malformed operation), 23505 (a dedup id was pushed before), QL001 (a
  lease is gone or lacks a named message), and those of queue_push and queue_ack.';

-- Consumer groups

CREATE FUNCTION queue_subscribe(queue text, consumer_group text, start_at text DEFAULT 'new') RETURNS boolean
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
'Drops a consumer group with its leases and dead letters at COMMIT.
Returns false if there is no such group.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 25006.';

CREATE FUNCTION queue_seek(queue text, consumer_group text, partition text DEFAULT NULL, to_position bigint DEFAULT NULL,
                           to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false) RETURNS void
AS 'MODULE_PATHNAME', 'queue_seek' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_seek(text, text, text, bigint, timestamptz, boolean) IS
'Moves a consumer group to a position, a time or the end, at COMMIT.
Its leases there end, and messages from that place on are delivered again with fresh
  attempts.
Errors: 22023 (not exactly one target, or a negative position), 42704 (no such queue,
  group or partition), 42501 (no privilege manage), 22004, 42602, 42622, 53200, XX001,
  25006.';

CREATE FUNCTION queue_purge(queue text, partition text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_purge(text, text) IS
'Removes the waiting messages of a partition, or with NULL of the whole queue, for all
  consumer groups at COMMIT.
Leased, delayed and uncommitted messages stay, and so do dead letters.
Returns the number that waited at the call, in the group that had the most.
Errors: 42704, 42501 (no privilege manage), 22004, 42602, 42622, 25006.';

-- Views

CREATE FUNCTION qlog_queues(OUT queue text, OUT owner regrole, OUT options jsonb, OUT acl aclitem[], OUT created_at timestamptz,
                            OUT log_id bigint, OUT directory text, OUT partitions bigint, OUT damage text, OUT paused text,
                            OUT replicated boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_queues' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_queues() IS 'Rows of the view qlog_queues.';
CREATE VIEW qlog_queues AS SELECT * FROM qlog_queues();
COMMENT ON VIEW qlog_queues IS
'Lists the queues of this database, including the transaction''s own uncommitted changes.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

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

CREATE FUNCTION qlog_stat_partitions(OUT queue text, OUT partition text, OUT first_position bigint, OUT next_position bigint,
                                     OUT ready bigint, OUT bytes bigint, OUT last_push timestamptz, OUT blocked_by_pid int,
                                     OUT blocked_since timestamptz, OUT blocked bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_partitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_stat_partitions() IS 'Rows of the view qlog_stat_partitions.';
CREATE VIEW qlog_stat_partitions AS SELECT * FROM qlog_stat_partitions();
COMMENT ON VIEW qlog_stat_partitions IS
'Shows the positions and the backlog of each partition.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

CREATE FUNCTION qlog_stat_consumer_groups(OUT queue text, OUT consumer_group text, OUT lag bigint, OUT leased bigint,
                                          OUT oldest_unacked_age interval, OUT acked bigint, OUT redelivered bigint,
                                          OUT last_pop timestamptz, OUT full_partitions bigint, OUT ready bigint, OUT blocked bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_consumer_groups' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_consumer_groups() IS 'Rows of the view qlog_stat_consumer_groups.';
CREATE VIEW qlog_stat_consumer_groups AS SELECT * FROM qlog_stat_consumer_groups();
COMMENT ON VIEW qlog_stat_consumer_groups IS
'Shows how many messages each consumer group has left, and its counters since it was
  created.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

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

CREATE FUNCTION qlog_leases(OUT lease_id bigint, OUT queue text, OUT consumer_group text, OUT partition text, OUT messages bigint,
                            OUT pid int, OUT leased_at timestamptz, OUT leased_until timestamptz, OUT in_transaction boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_leases() IS 'Rows of the view qlog_leases.';
CREATE VIEW qlog_leases AS SELECT * FROM qlog_leases();
COMMENT ON VIEW qlog_leases IS
'Lists the leases that consumers hold now.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

CREATE FUNCTION qlog_dead_letters(OUT queue text, OUT consumer_group text, OUT partition text, OUT "position" bigint, OUT message_id uuid,
                                  OUT attempts int, OUT reason text, OUT died_at timestamptz, OUT payload json, OUT payload_bytes bytea,
                                  OUT headers json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_dead_letters' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_dead_letters() IS 'Rows of the view qlog_dead_letters.';
CREATE VIEW qlog_dead_letters AS SELECT * FROM qlog_dead_letters();
COMMENT ON VIEW qlog_dead_letters IS
'Lists the dead letters, oldest first in each consumer group.
A role sees the queues on which it has a privilege, and pg_monitor sees all.
Payloads and headers are NULL without the privilege pop.';

CREATE FUNCTION qlog_delayed_messages(OUT queue text, OUT partition text, OUT message_id uuid, OUT pushed_at timestamptz,
                                      OUT deliver_at timestamptz, OUT expires_at timestamptz, OUT dedup_id text, OUT payload json,
                                      OUT payload_bytes bytea, OUT headers json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_delayed_messages' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_delayed_messages() IS 'Rows of the view qlog_delayed_messages.';
CREATE VIEW qlog_delayed_messages AS SELECT * FROM qlog_delayed_messages();
COMMENT ON VIEW qlog_delayed_messages IS
'Lists committed messages that were pushed for later and have not entered their
  partition, in commit order.
Messages that wait for a retry are not listed.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';
GRANT SELECT ON qlog_delayed_messages TO PUBLIC;

CREATE FUNCTION qlog_stat_server(OUT state text, OUT stash_bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_server' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_server() IS 'The row of the view qlog_stat_server.';
CREATE VIEW qlog_stat_server AS SELECT * FROM qlog_stat_server();
COMMENT ON VIEW qlog_stat_server IS
'Tells whether qlog is in service, and answers at once in every state.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_stat_follower(OUT state text, OUT received_seq bigint, OUT folded_seq bigint, OUT decided_seq bigint,
                                   OUT lag_entries bigint, OUT lag_bytes bigint, OUT lag interval, OUT stash_bytes bigint,
                                   OUT error text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_follower' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_follower() IS 'The row of the view qlog_stat_follower.';
CREATE VIEW qlog_stat_follower AS SELECT * FROM qlog_stat_follower();
COMMENT ON VIEW qlog_stat_follower IS
'Shows how far a standby has turned the replayed WAL into its own queues.
It has no row on a primary.
Only members of pg_monitor may read it.';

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
REVOKE ALL ON FUNCTION qlog_stat_follower() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_follower() TO pg_monitor;
GRANT SELECT ON qlog_stat_follower, qlog_stat_replication TO pg_monitor;

CREATE FUNCTION qlog_stat_log(OUT entries bigint, OUT bytes bigint, OUT fsyncs bigint, OUT fsync_time double precision,
                              OUT group_size_avg double precision, OUT group_size_max bigint, OUT waits bigint, OUT durable_seq bigint,
                              OUT checkpoint_seq bigint, OUT checkpoints bigint, OUT state_memory_used bigint, OUT state_memory_limit bigint,
                              OUT index_memory_used bigint, OUT index_memory_limit bigint, OUT disk_free bigint,
                              OUT disk_reserve bigint, OUT pushes_refused boolean, OUT stats_reset timestamptz,
                              OUT unlogged_decisions bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_log' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_log() IS 'The row of the view qlog_stat_log.';
CREATE VIEW qlog_stat_log AS SELECT * FROM qlog_stat_log();
COMMENT ON VIEW qlog_stat_log IS
'Shows the writes and syncs of the log since the server started or qlog_stat_reset was
  called, and the room left.
Sizes are in bytes, and fsync_time is in milliseconds.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_stat_memory(OUT kind text, OUT setting text, OUT objects bigint, OUT bytes bigint, OUT pages bigint,
                                 OUT limit_bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_memory' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_stat_memory() IS 'Rows of the view qlog_stat_memory.';
CREATE VIEW qlog_stat_memory AS SELECT * FROM qlog_stat_memory();
COMMENT ON VIEW qlog_stat_memory IS
'Shows the use of qlog''s shared memory by kind of object, in bytes and in pages of 64
  KiB.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_stat_reset() RETURNS void
AS 'MODULE_PATHNAME', 'qlog_stat_reset' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_reset() IS
'Resets the counters of qlog_stat_log on this server at once.
The counters of queues and consumer groups stay.
Errors: 42501 (not a superuser), 57P03, XX001 (out of service), 55000 (the library is
  not preloaded).';

CREATE FUNCTION qlog_stat_workers(OUT role text, OUT pid int, OUT state text, OUT last_error text, OUT restarts bigint,
                                  OUT passes bigint, OUT last_pass_at timestamptz, OUT last_pass_time double precision) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_workers' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 7;
COMMENT ON FUNCTION qlog_stat_workers() IS 'Rows of the view qlog_stat_workers.';
CREATE VIEW qlog_stat_workers AS SELECT * FROM qlog_stat_workers();
COMMENT ON VIEW qlog_stat_workers IS
'Shows each background duty of qlog, its process and its last error.
It also answers while qlog is recovering or out of service, and says why.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_files(OUT queue text, OUT file text, OUT bytes bigint, OUT live_bytes bigint, OUT records bigint,
                           OUT oldest timestamptz, OUT newest timestamptz, OUT state text, OUT held_by text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_files_view' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_files() IS
'Rows of the view qlog_files.
Errors: 53200 (out of memory).';
CREATE VIEW qlog_files AS SELECT * FROM qlog_files();
COMMENT ON VIEW qlog_files IS
'Lists the log files of this database''s queues, the system log and shared logs, and says
  why each file is kept.
It reads the index of every file.
Only members of pg_monitor may read it.
Errors: 53200 (out of memory).';

CREATE FUNCTION qlog_stat_progress_reclaim(OUT pid int, OUT phase text, OUT done bigint, OUT total bigint, OUT started_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_progress_reclaim' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_progress_reclaim() IS 'The row of the view qlog_stat_progress_reclaim.';
CREATE VIEW qlog_stat_progress_reclaim AS SELECT * FROM qlog_stat_progress_reclaim();
COMMENT ON VIEW qlog_stat_progress_reclaim IS
'Shows the running pass of the reclaim worker, and has no row between passes.
Only members of pg_monitor may read it.';

-- Moving in and out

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
Returns false, and pushes nothing, if the ledger has the id or the queue knows the dedup
  id.
Errors: 42704, 42501 (needs both push and manage), 22023 (bad field or unsuitable
  ledger), XX000, and those of queue_push.';

-- pg_dump dumps no views, but it dumps a table of an extension through a filter. This table stays empty: its filter supplies
-- the rows, and its trigger turns restored rows into queues. The filter calls its function by a cast, which needs no schema.
CREATE TABLE qlog_dumped_queues (queue text, calls text[]);
COMMENT ON TABLE qlog_dumped_queues IS
'Carries the definitions of queues through pg_dump and pg_restore.
The table is always empty; qlog_queues lists the queues.';
GRANT SELECT, INSERT ON qlog_dumped_queues TO PUBLIC;

CREATE FUNCTION qlog_dump_definitions(qlog_dumped_queues) RETURNS json
AS 'MODULE_PATHNAME', 'qlog_dump_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_dump_definitions(qlog_dumped_queues) IS
'Internal: supplies pg_dump with the definitions of this database''s queues, and ignores
  its argument.
It warns and returns none if qlog is not in service.
Errors: 42501 (the role may not see every queue).';
CREATE CAST (qlog_dumped_queues AS json) WITH FUNCTION qlog_dump_definitions(qlog_dumped_queues);
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_queues',
    'AS empty (q, c) RIGHT JOIN (SELECT) AS one ON false, '
    'pg_catalog.json_to_recordset(empty::pg_catalog.json) AS dumped (queue pg_catalog.text, calls pg_catalog.text[])');

CREATE FUNCTION qlog_restore_definition() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_definition' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_restore_definition() IS
'Internal: creates the queue that a row of a dump describes, with the rights of the
  restoring role.
An existing queue is left alone.
Errors: 22023 (malformed row), 39P01 (unsuitable trigger), XX000, and those of
  queue_create.';
CREATE TRIGGER restore BEFORE INSERT ON qlog_dumped_queues FOR EACH ROW EXECUTE FUNCTION qlog_restore_definition();
ALTER TABLE qlog_dumped_queues ENABLE ALWAYS TRIGGER restore;

CREATE FUNCTION qlog_upgrade_check()
RETURNS TABLE (database text, queue text, owner text, unfinished bigint, delayed bigint, dead bigint, problem text)
AS 'MODULE_PATHNAME', 'qlog_upgrade_check' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_upgrade_check() IS
'Lists the queues of all databases with the messages that pg_upgrade alone would lose,
  and that qlog_adopt keeps.
Errors: 42501 (not a superuser).';

CREATE FUNCTION qlog_adopt(dry_run boolean DEFAULT true, databases jsonb DEFAULT NULL, roles jsonb DEFAULT NULL)
RETURNS TABLE (database text, queue text, owner text, unfinished bigint, delayed bigint, dead bigint, problem text)
AS 'MODULE_PATHNAME', 'qlog_adopt' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_adopt(boolean, jsonb, jsonb) IS
'Takes over the files of another, cleanly stopped cluster in qlog.data_directory, and
  lists their queues.
It only reports unless dry_run is false, and then it acts at once, even if the
  transaction rolls back.
Errors: 55000 (nothing to adopt), 42704 (a database or role is missing), 22023 (bad
  map), 42501 (not a superuser), 53200, XX001.';

CREATE FUNCTION qlog_remove_files(dry_run boolean DEFAULT true, directory text DEFAULT NULL, force boolean DEFAULT false)
RETURNS TABLE (path text, bytes bigint, action text)
AS 'MODULE_PATHNAME', 'qlog_remove_files' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_remove_files(boolean, text, boolean) IS
'Lists the files of qlog, and deletes them for good if dry_run is false.
Deleting works only after qlog has left shared_preload_libraries.
Errors: 55006 (the files are in use), 2BP01 (queues remain), 55000 (not this cluster''s
  directory), 42501 (not a superuser).';
REVOKE ALL ON FUNCTION qlog_upgrade_check(), qlog_adopt(boolean, jsonb, jsonb), qlog_remove_files(boolean, text, boolean) FROM PUBLIC;

-- Damage

CREATE FUNCTION qlog_verify(queue text DEFAULT NULL, deep boolean DEFAULT false, OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint,
                            OUT partition text, OUT first_position bigint, OUT messages bigint, OUT finding text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_verify' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_verify(text, boolean) IS
'Checks the log files of a queue, or with NULL of the whole database, and changes
  nothing.
Returns one row for each fault, so no rows means that all is well.
Errors: 42704, 42501 (not a member of pg_monitor), 58030, 57P03, XX001 (out of service).';

CREATE FUNCTION qlog_repair(queue text, dry_run boolean DEFAULT true, OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint,
                            OUT partition text, OUT first_position bigint, OUT messages bigint, OUT action text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_repair' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_repair(text, boolean) IS
'Gives up the unreadable messages of a queue and returns it to service; a NULL queue
  repairs a refused start.
It only reports unless dry_run is false, and then it acts at once, even if the
  transaction rolls back.
Errors: 42704, 42501 (not a superuser), 22004 (NULL queue while qlog serves),
  XX001 (giving up does not help, or the start is refused again), 53100, 53200, 58030,
  25006.';

CREATE FUNCTION qlog_stat_progress_verify(OUT pid int, OUT what text, OUT file text, OUT files_done bigint, OUT files_total bigint,
                                          OUT bytes_done bigint, OUT bytes_total bigint, OUT findings bigint, OUT started_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_progress_verify' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 2;
COMMENT ON FUNCTION qlog_stat_progress_verify() IS 'Rows of the view qlog_stat_progress_verify.';
CREATE VIEW qlog_stat_progress_verify AS SELECT * FROM qlog_stat_progress_verify();
COMMENT ON VIEW qlog_stat_progress_verify IS
'Shows the progress of each running qlog_verify and qlog_repair.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_damage(OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint, OUT finding text, OUT needed boolean,
                            OUT out_of_service boolean, OUT found_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_damage' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 2;
COMMENT ON FUNCTION qlog_damage() IS 'Rows of the view qlog_damage.';
CREATE VIEW qlog_damage AS SELECT * FROM qlog_damage();
COMMENT ON VIEW qlog_damage IS
'Lists the damage that the scrub worker or a pop has found since the server started, and
  the first damage of each queue that is out of service.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_check_setup(OUT name text, OUT status text, OUT detail text, OUT hint text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_check_setup' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 12;
COMMENT ON FUNCTION qlog_check_setup() IS
'Checks the setup of this server, returns one row for each check, and changes nothing.
It also works on a standby, after a refused start and without preloading.
Errors: 42501 (not a member of pg_monitor).';
REVOKE ALL ON FUNCTION qlog_check_setup() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_check_setup() TO pg_monitor;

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

CREATE FUNCTION qlog_checkpoint(snapshot boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'qlog_checkpoint' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_checkpoint(boolean) IS
'Stores the state of all queues now, and returns the number of the newest log entry that
  is covered.
It waits while a base backup runs.
Errors: 42501 (not a member of pg_checkpoint), 58030, 57P03, XX001 (out of service),
  55000 (the library is not preloaded).';

-- History, latency and traces

CREATE FUNCTION qlog_stat_history(OUT at timestamptz, OUT period interval, OUT queue text, OUT pushed bigint, OUT popped bigint,
                                  OUT acked bigint, OUT nacked bigint, OUT expired bigint, OUT depth bigint, OUT dead bigint,
                                  OUT live_bytes bigint, OUT oldest_age interval, OUT wait_p50 interval, OUT wait_p99 interval) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10000;
COMMENT ON FUNCTION qlog_stat_history() IS 'Rows of the view qlog_stat_history.';
CREATE VIEW qlog_stat_history AS SELECT * FROM qlog_stat_history();
COMMENT ON VIEW qlog_stat_history IS
'Shows the traffic and backlog of queues in the last 1,440 periods of
  qlog.history_interval, by default a day of minutes.
A restart empties it.
A role sees the queues on which it has a privilege, and pg_monitor sees all.';

CREATE FUNCTION qlog_stat_log_history(OUT at timestamptz, OUT period interval, OUT entries bigint, OUT bytes bigint, OUT fsyncs bigint,
                                      OUT group_size_avg double precision, OUT sync_p50 interval, OUT sync_p99 interval,
                                      OUT state_memory_used bigint, OUT disk_free bigint, OUT active_queues bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_log_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1440;
COMMENT ON FUNCTION qlog_stat_log_history() IS 'Rows of the view qlog_stat_log_history.';
CREATE VIEW qlog_stat_log_history AS SELECT * FROM qlog_stat_log_history();
COMMENT ON VIEW qlog_stat_log_history IS
'Shows the figures of qlog_stat_log for each period of qlog_stat_history.
Only members of pg_monitor may read it.';

CREATE FUNCTION qlog_stat_latency(OUT kind text, OUT queue text, OUT le_seconds double precision, OUT count bigint,
                                  OUT sum_seconds double precision) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_latency' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 220;
COMMENT ON FUNCTION qlog_stat_latency() IS 'Rows of the view qlog_stat_latency.';
CREATE VIEW qlog_stat_latency AS SELECT * FROM qlog_stat_latency();
COMMENT ON VIEW qlog_stat_latency IS
'Shows histograms of waiting times and sync times since the server started, in seconds.
A role sees the waits of the queues on which it has a privilege, and pg_monitor sees all
  rows.';

CREATE FUNCTION qlog_stat_traces(OUT events bigint, OUT dropped bigint, OUT buffered_bytes bigint, OUT files bigint,
                                 OUT bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_traces' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_traces() IS 'The row of the view qlog_stat_traces.';
CREATE VIEW qlog_stat_traces AS SELECT * FROM qlog_stat_traces();
COMMENT ON VIEW qlog_stat_traces IS
'Shows how many trace events were recorded and lost since the server started, and the
  bytes that they take.
Only members of pg_monitor may read it.';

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
'Adds a note to the trace of a message at once, even if the transaction rolls back.
Returns false, and does nothing, if trace_every does not select this id or the queue is
  not committed yet.
Errors: 42704, 42501 (no privilege pop), 22004, 25006.';

GRANT SELECT ON qlog_stat_history, qlog_stat_latency TO PUBLIC;
REVOKE ALL ON FUNCTION qlog_stat_log_history(), qlog_stat_traces() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_log_history(), qlog_stat_traces() TO pg_monitor;
GRANT SELECT ON qlog_stat_log_history, qlog_stat_traces TO pg_monitor;

-- For exporters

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
WHERE m.value IS NOT NULL;
COMMENT ON VIEW qlog_metrics IS
'Shows the statistics of the server and of this database''s queues, one figure a row, in
  the names and base units of Prometheus.
While qlog does not serve, qlog_server_up is 0 and unknown figures are left out.
Only members of pg_monitor may read it.';

-- What concerns the whole server is for monitoring roles.
REVOKE ALL ON FUNCTION qlog_stat_server(), qlog_stat_log(), qlog_stat_memory(), qlog_stat_workers(), qlog_files(), qlog_stat_progress_reclaim() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_stat_server(), qlog_stat_log(), qlog_stat_memory(), qlog_stat_workers(), qlog_files(), qlog_stat_progress_reclaim() TO pg_monitor;
REVOKE ALL ON FUNCTION qlog_verify(text, boolean), qlog_repair(text, boolean), qlog_stat_progress_verify(), qlog_damage() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_verify(text, boolean), qlog_stat_progress_verify(), qlog_damage() TO pg_monitor;
GRANT SELECT ON qlog_stat_progress_verify, qlog_damage TO pg_monitor;
REVOKE ALL ON FUNCTION qlog_checkpoint(boolean), qlog_stat_reset() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_checkpoint(boolean) TO pg_checkpoint;
GRANT SELECT ON qlog_queues, qlog_stat_queues, qlog_stat_partitions, qlog_stat_consumer_groups, qlog_blocked_partitions, qlog_leases, qlog_dead_letters TO PUBLIC;
GRANT SELECT ON qlog_stat_server, qlog_stat_log, qlog_stat_memory, qlog_stat_workers, qlog_files, qlog_stat_progress_reclaim, qlog_metrics TO pg_monitor;
