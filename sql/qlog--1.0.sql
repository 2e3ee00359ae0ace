-- qlog 1.0: queues in PostgreSQL at log speed.
--
-- C functions and plain views over them, in one schema. Nothing here runs SQL with more rights than the caller's.
\echo Use "CREATE EXTENSION qlog" to load this file. \quit

CREATE FUNCTION qlog_version() RETURNS text
AS 'MODULE_PATHNAME', 'qlog_version' LANGUAGE C STABLE PARALLEL SAFE;
COMMENT ON FUNCTION qlog_version() IS
'Version of the loaded library. 55000 when the library is not in shared_preload_libraries, 0A000 when the encoding of the database is not UTF8.';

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
COMMENT ON FUNCTION qlog_json_in IS 'I/O';
COMMENT ON FUNCTION qlog_json_out IS 'I/O';
COMMENT ON FUNCTION qlog_json_recv IS 'I/O';
COMMENT ON FUNCTION qlog_json_send IS 'I/O';
CREATE CAST (text AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (varchar AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (json AS qlog_json) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (jsonb AS qlog_json) WITH INOUT AS IMPLICIT;
COMMENT ON TYPE qlog_json IS
'An argument that holds JSON. It accepts json, jsonb, text and varchar without a cast, and qlog_json[] accepts arrays of them.
The function that receives it checks the JSON. It is not meant for columns.';

CREATE TYPE qlog_interval;
CREATE FUNCTION qlog_interval_in(cstring) RETURNS qlog_interval AS 'MODULE_PATHNAME', 'qlog_interval_in' LANGUAGE C STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_interval_out(qlog_interval) RETURNS cstring AS 'interval_out' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_interval_recv(internal, oid, int) RETURNS qlog_interval AS 'interval_recv' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE FUNCTION qlog_interval_send(qlog_interval) RETURNS bytea AS 'interval_send' LANGUAGE internal STABLE STRICT PARALLEL SAFE;
CREATE TYPE qlog_interval (INPUT = qlog_interval_in, OUTPUT = qlog_interval_out, RECEIVE = qlog_interval_recv, SEND = qlog_interval_send,
                       LIKE = pg_catalog.interval);
COMMENT ON FUNCTION qlog_interval_in IS 'I/O';
COMMENT ON FUNCTION qlog_interval_out IS 'I/O';
COMMENT ON FUNCTION qlog_interval_recv IS 'I/O';
COMMENT ON FUNCTION qlog_interval_send IS 'I/O';
CREATE CAST (interval AS qlog_interval) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (text AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (varchar AS qlog_interval) WITH INOUT AS IMPLICIT;
-- With these casts, "lease => 30" gets the hint to add a unit instead of "function does not exist".
CREATE CAST (smallint AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (int AS qlog_interval) WITH INOUT AS IMPLICIT;
CREATE CAST (bigint AS qlog_interval) WITH INOUT AS IMPLICIT;
COMMENT ON TYPE qlog_interval IS
'An argument that holds a duration. It accepts an interval, or a text or varchar such as "30 s", without a cast.
A number without a unit raises 22023, unless it is zero. It is not meant for columns.';

-- Queues

CREATE FUNCTION queue_create(queue text, options jsonb DEFAULT '{}', if_not_exists boolean DEFAULT false) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_create' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_create(text, jsonb, boolean) IS
'Creates a queue, at COMMIT. queue: 1 to 255 bytes, case kept; names that begin with "qlog." are reserved. options: {"lease": interval, "ordered": boolean, "compression_level": integer, ...}: intervals are strings, sizes numbers or strings with a unit; NULL and {} mean the defaults. Returns true, or false when it exists and if_not_exists is true. Errors: 42710 exists, 42602, 42622 or 42939 bad name, 22004 NULL name, 22023 unknown option (the HINT lists them) or bad value, 42501 no CREATE privilege on the database.';

CREATE FUNCTION queue_drop(queue text, if_exists boolean DEFAULT false) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_drop' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_drop(text, boolean) IS
'Drops a queue with all its messages, at COMMIT; its files go soon after. Other open transactions then fail at their COMMIT: with 40001 if they have answered a lease of it, otherwise with 42704 if they have pushed to it. Returns true, or false when it does not exist and if_exists is true. Errors: 42704 no such queue, 42501 not the owner, 22004 NULL name.';

CREATE FUNCTION queue_set(queue text, option text, value text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_set' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_set(text, text, text) IS
'Sets an option of a queue, at COMMIT; the transaction itself sees it at once. value: as text, with a unit where it has one: "90 s", "10 MB", "3", "on". If replication is changed from none, COMMIT waits for the leases of the queue to end (55P03) and copies it, while its other users wait; such a transaction must not work on messages (25001). Errors: 42704 no such queue, 42501 neither owner nor privilege manage, 22023 unknown option (the HINT lists them), wrong type or out of range, 22007 not an interval, 22004 NULL argument, 25006 read-only.';

CREATE FUNCTION queue_reset(queue text, option text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_reset' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reset(text, text) IS
'Gives an option of a queue its default back, at COMMIT. Errors as queue_set.';

CREATE FUNCTION queue_rename(queue text, new_name text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_rename' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_rename(text, text) IS
'Gives a queue another name, at COMMIT. Messages, leases, groups and privileges stay. What other transactions have pushed under the old name goes into the queue; who meets one of the two names for the first time waits for the COMMIT. Errors: 42704 no such queue, 42710 the new name exists, 42501 not the owner, 42602, 42622 or 42939 bad name, 22004 NULL argument, 25006.';

CREATE FUNCTION queue_pause(queue text, side text DEFAULT 'both') RETURNS void
AS 'MODULE_PATHNAME', 'queue_pause' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_pause(text, text) IS
'Pauses a queue, at COMMIT. side: push = pushes are refused with 55000, also those of a transaction that began before and commits after; pop = pops find nothing; both (NULL too). Leases go on, and can be answered. Errors: 42704, 42501 neither owner nor privilege manage, 22023 unknown side, 22004 NULL queue, 25006.';

CREATE FUNCTION queue_resume(queue text, side text DEFAULT 'both') RETURNS void
AS 'MODULE_PATHNAME', 'queue_resume' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_resume(text, text) IS
'Ends what queue_pause has begun, at COMMIT. Arguments and errors as there.';

CREATE FUNCTION queue_owner(queue text, new_owner regrole) RETURNS void
AS 'MODULE_PATHNAME', 'queue_owner' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_owner(text, regrole) IS
'Gives a queue to another role, at COMMIT. As with tables the caller owns the queue and may become the new owner, which has CREATE on the database; superusers may always. Errors: 42704 no such queue or role, 42501, 22023 PUBLIC, 22004 NULL argument, 25006.';

CREATE FUNCTION queue_grant(queue text, role text, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_grant' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_grant(text, text, text) IS
'Gives a role privileges on a queue, at COMMIT. role: a name, or ''public'' for all roles. privilege: push, pop (also answers and peeking), manage (options, pause, purge, groups, dead letters), all, or a list with commas. Members of the role have them when they inherit; they cannot be passed on. Errors: 42704 no such queue or role, 42501 not the owner, 22023 unknown privilege, 54000 more than 1000 roles, 22004 NULL argument, 25006.';

CREATE FUNCTION queue_revoke(queue text, role text, privilege text) RETURNS void
AS 'MODULE_PATHNAME', 'queue_revoke' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_revoke(text, text, text) IS
'Takes privileges on a queue from a role, at COMMIT; what it does not have is passed over. Arguments and errors as queue_grant.';

CREATE FUNCTION has_queue_privilege(role text, queue text, privilege text) RETURNS boolean
AS 'MODULE_PATHNAME', 'has_queue_privilege' LANGUAGE C STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION has_queue_privilege(text, text, text) IS
'Has the role any of these privileges on the queue: push, pop, manage, or a list with commas? role: a name, or ''public'' for all roles. NULL for a NULL argument, as has_table_privilege. Errors: 42704 no such queue or role, 22023 unknown privilege.';

CREATE FUNCTION has_queue_privilege(queue text, privilege text) RETURNS boolean
AS 'MODULE_PATHNAME', 'has_queue_privilege_current' LANGUAGE C STABLE PARALLEL RESTRICTED;
COMMENT ON FUNCTION has_queue_privilege(text, text) IS
'Has the current role any of these privileges on the queue? As has_queue_privilege(role, queue, privilege).';

CREATE FUNCTION queue_definitions() RETURNS SETOF text
AS 'MODULE_PATHNAME', 'queue_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_definitions() IS
'Statements that make the queues of this database again, with options, owner, privileges, consumer groups and pauses, without their messages; of groups what is committed: of the queues that the role has a privilege on (pg_monitor: all), oldest first. Run them as a superuser, or as their owner.';

-- Push

CREATE FUNCTION queue_push(queue text, payload qlog_json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, qlog_json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'Adds a message whose payload is JSON text, stored byte for byte; it can be popped from COMMIT on. The queue (with qlog.auto_create) and the partition are made when they are missing, at once. partition: NULL or '''' is the default partition, where consumers compete; a named one is delivered in order. headers: JSON shown with the message. dedup_id: up to 1024 bytes; when a message with the same one was pushed to the same partition within the dedup_window of the queue, nothing is stored, and the id of that message is returned; at COMMIT it waits for a transaction that is committing the same one. deliver_at: the message enters its partition at this time; NULL = at COMMIT, or after the "delay" of the queue. delay: the same as an interval from the call, 0 to 36,500 days, a day being 24 hours and a month 30 days; 0 overrides the option of the queue. Messages that wait enter in the order of their times, each as a new message of then. ttl: the time to live, above 0 and up to 36,500 days, counted from the call or, for a delayed message, from its due time; NULL = no limit. After it no pop returns the message, which is counted as dropped in qlog_stat_queues. Returns the message id. Errors: 22P02 not JSON, 54000 over qlog.max_message_size or qlog.max_transaction_bytes, 42704 no such queue, 42501, 22004 NULL queue or payload, 22023 empty or long dedup_id, infinite deliver_at, delay or ttl out of range, or both deliver_at and delay, 53400 qlog.dedup_memory full (at COMMIT), 53100 disk full, 53200 qlog.state_memory full, 25006 read-only.';

-- The forms for built-in types need no conversion. Their payloads have different names, because PostgREST tells
-- overloaded functions apart only by the names of their arguments.
CREATE FUNCTION queue_push(queue text, payload_text text, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, text, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'As queue_push(queue, payload): this form takes literals and parameters without a type.';

CREATE FUNCTION queue_push(queue text, payload_json json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_json' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'As queue_push(queue, payload): the json is stored byte for byte.';

CREATE FUNCTION queue_push(queue text, payload_jsonb jsonb, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_jsonb' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, jsonb, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'As queue_push(queue, payload): the jsonb is stored as it prints.';

CREATE FUNCTION queue_push(queue text, payload_bytes bytea, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push(text, bytea, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'As queue_push(queue, payload) for bytes: they come back in payload_bytes, with payload NULL.';

CREATE FUNCTION queue_push_batch(queue text, payloads qlog_json[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                 headers qlog_json[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                 delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_text' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch(text, qlog_json[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval) IS
'Adds many messages, in the order of the array, at COMMIT; all or none. Each payload is JSON text. partitions, dedup_ids, headers: NULL, or as many elements as payloads, a NULL element meaning the default partition, no dedup id, no headers. deliver_at, delay, ttl: as in queue_push, for all of the messages. Returns the message ids in input order. Errors as queue_push, and 22004 for a NULL payload, 22023 for arrays of other lengths or dimensions. The CONTEXT of an error names the element, counted from 1.';

CREATE FUNCTION queue_push_batch_bytea(queue text, payloads bytea[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                       headers qlog_json[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                       delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_bytea(text, bytea[], text[], text[], qlog_json[], timestamptz, qlog_interval, qlog_interval) IS
'As queue_push_batch, for payloads that are bytes.';

CREATE FUNCTION queue_push_batch_json(queue text, payloads qlog_json, partition text DEFAULT NULL, headers qlog_json DEFAULT NULL,
                                      deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                      ttl qlog_interval DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_json' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_push_batch_json(text, qlog_json, text, qlog_json, timestamptz, qlog_interval, qlog_interval) IS
'As queue_push_batch, for one JSON array: each element becomes a message, as its bytes stand in the array without the white space around them. partition, headers: for all of them; NULL = the default partition, no headers. A JSON null is a message; an empty array is none. Returns the message ids in input order. Errors: 22023 not an array, and those of queue_push.';

CREATE FUNCTION queue_push_row() RETURNS trigger
AS 'MODULE_PATHNAME', 'queue_push_row' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_push_row() IS
'Trigger function: pushes the row change as {"op": "INSERT" | "UPDATE" | "DELETE", "table": "schema.name", "new": row or null, "old": row or null}, with the transaction that made it. Of a partition "table" is the partitioned table, and "partition" follows it. Rows are as row_to_json() prints them, the same whatever the settings of the session: times in UTC, IntervalStyle postgres, bytes in hex, floats exactly, names of objects with their schema. CREATE TRIGGER ... AFTER INSERT OR UPDATE OR DELETE ON ... FOR EACH ROW EXECUTE FUNCTION queue_push_row(''queue'' [, ''column'']). column: its text names the partition, NULL meaning the default one. Runs with the rights of whoever changes the row. Errors: 39P01 not such a trigger, 42703 no such column, and those of queue_push.';

CREATE FUNCTION queue_cancel(queue text, message_id uuid) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_cancel' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_cancel(text, uuid) IS
'Takes back a message that no consumer holds: a delayed one, a ready one, or one that waits for a retry. It is gone for all consumer groups, at once and durably, whatever becomes of the transaction. Its dedup id can be pushed again. Returns true, or false if a consumer of any group holds the message, every group has finished it, it was cancelled before, or its push has not been committed. A delayed message is found in memory; any other id is searched for in the log, as by queue_peek_message(). Needs the privilege push. Errors: 42704, 42501, 22004 NULL argument, XX001 the search met damage, 53100, 53200, 25006.';

CREATE FUNCTION queue_cancel_delayed(queue text, partition text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_cancel_delayed' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_cancel_delayed(text, text) IS
'Purges the delayed messages of a queue, which qlog_delayed_messages lists. Like queue_cancel() it acts at once and durably, whatever becomes of the transaction, and frees their dedup ids. It works in slices, so a call that is interrupted may have cancelled some. Messages that are committed during the call, or enter their partition before it reaches them, stay. partition: NULL = all, '''' = the default one. Returns how many messages were cancelled. Needs the privilege manage. Errors: 42704 no such queue, 42501, 22004 NULL queue, 42602, 42622 name, 53100, 53200, 25006.';

-- Pop and its answers

-- With RETURNS TABLE, PostgreSQL would build the row type twice in every call.
CREATE TYPE qlog_message AS (
    message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
    dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz);
COMMENT ON TYPE qlog_message IS
'A leased message, as queue_pop() returns it from one queue.';

CREATE TYPE qlog_queue_message AS (
    message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
    dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz, queue text);
COMMENT ON TYPE qlog_queue_message IS
'A leased message and the name of its queue, as queue_pop() returns them from several queues.';

CREATE FUNCTION queue_pop(queue text, batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL)
RETURNS SETOF qlog_message
AS 'MODULE_PATHNAME', 'queue_pop' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(text, int, text, text, qlog_interval, qlog_interval, boolean, int, bigint) IS
'Takes a lease on up to batch messages (at most 10000) and returns them, partition by partition, in order within each: at once, whatever becomes of the transaction; a rollback gives them back, and is charged to them unless it was a conflict, a shortage, a cancel or the end of the session. A message that has failed together with others is returned alone, whatever the batch. The lease cannot expire while the transaction is open and runs for its time from COMMIT on; after a restart of the server it runs for its whole time again. partition: NULL = any, '''' = the default one. lease: NULL = the option of the queue. auto_ack: acknowledged at COMMIT. max_partitions: from at most so many partitions, under one lease id; NULL = as many as the batch needs. max_bytes: payloads and headers of at most so many bytes, but one message at least; NULL = no limit. wait: sleeps until there is something, at most so long and at most qlog.max_pop_wait, since the statement keeps its snapshot meanwhile (CALL queue_wait() does not); NULL or 0 = does not wait. consumer_group: reads the whole queue on its own; NULL or '''' = the default one; queue_subscribe() makes one; with the option auto_subscribe of the queue a pop makes it, from the oldest message kept on, which commits at once. No rows when there is nothing to deliver. Errors: 42704 no such queue, or dropped meanwhile, or no such group; 42602, 42622 name of the group, 54000 more than 64 groups, 42501, 22004, 22023 batch, wait, lease, max_partitions or max_bytes out of range, 53400 qlog.max_waiters reached, 53200, XX001 damaged file, 25006. Of messages some of which are damaged the others are returned, with a WARNING.';

CREATE FUNCTION queue_pop(queues text[], batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait qlog_interval DEFAULT NULL, lease qlog_interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false)
RETURNS SETOF qlog_queue_message
AS 'MODULE_PATHNAME', 'queue_pop_several' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_pop(text[], int, text, text, qlog_interval, qlog_interval, boolean, int, bigint, boolean) IS
'Pops from the first of up to 64 queues that has messages, so a batch has one queue and one lease.
fair: false or NULL tries the queues in the order given; true tries them in a random order, in which a repeated name has more weight.
The other arguments are those of queue_pop(queue), and apply to each queue.
Errors: 22023 empty array, 22004 NULL element, 54000 too many queues, and those of queue_pop(queue) for any of the queues.';

CREATE PROCEDURE queue_wait(queue text, wait qlog_interval DEFAULT '30 s', consumer_group text DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_wait' LANGUAGE C;
COMMENT ON PROCEDURE queue_wait(text, qlog_interval, text) IS
'Returns when a pop of the group would find something, or when the time is over: pop next. One caller is told of each message. It ends the transaction that it is called in, as COMMIT would, so that it holds no snapshot, no lock and no transaction id while it sleeps. wait: NULL = 30 s, 0 = look once, at most 365 days. consumer_group: NULL = the default one. Errors: 25001 in a transaction block, or in a transaction that has changed something; 2D000 called by a function or inside a block with an exception handler; 42704 no such queue or group, or dropped meanwhile; 42501, 22004 NULL queue, 22023 wait out of range, 53400 qlog.max_waiters reached, 25006. Cancel, statement_timeout and the loss of the client end the wait.';

CREATE PROCEDURE queue_wait(queues text[], wait qlog_interval DEFAULT '30 s', consumer_group text DEFAULT NULL)
AS 'MODULE_PATHNAME', 'queue_wait_several' LANGUAGE C;
COMMENT ON PROCEDURE queue_wait(text[], qlog_interval, text) IS
'Returns when a pop would find something in any of up to 64 queues, or when the time is over. Pop from the same queues next.
Errors: 22023 empty array, 22004 NULL element, 54000 too many queues, and those of queue_wait(queue) for any of the queues.';

CREATE FUNCTION queue_ack(lease_id bigint, message_ids uuid[] DEFAULT NULL, strict boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_ack' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_ack(bigint, uuid[], boolean) IS
'Acknowledges messages of a lease, at COMMIT, with the table changes of the transaction. message_ids: NULL = all of the lease; ids that it does not hold are ignored, repeats count once. Returns how many; 0 when the lease is gone. strict: true = QL001, and nothing is acknowledged, when it is gone or does not hold all that is named. Repeating an ack that has committed (with the same ids, or with any ids once the lease is acknowledged whole) returns its count again, but makes COMMIT fail with QL002 when the transaction does anything else: that work is done, do not repeat it. COMMIT fails with 40001 when the lease is lost before: what it held is delivered again. Errors: 55006 the lease belongs to a transaction of another session that is still open, 22004 NULL lease, 25006.';

CREATE FUNCTION queue_ack_all(lease_ids bigint[], strict boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_ack_all' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_ack_all(bigint[], boolean) IS
'Acknowledges all messages of many leases, as queue_ack() does of one, at COMMIT. Returns how many messages; leases that are gone add none. strict: true = QL001, and nothing is acknowledged, when one of the leases is gone. It has a name of its own so that a parameter without a type stays a lease id for queue_ack(). Errors as queue_ack, and 22004 a NULL lease.';

CREATE FUNCTION queue_nack(lease_id bigint, message_ids uuid[] DEFAULT NULL, retry_after qlog_interval DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_nack' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_nack(bigint, uuid[], qlog_interval, text) IS
'Gives messages of a lease back, at once and whatever becomes of the transaction; in an ordered partition the lowest one named and everything of the lease behind it. message_ids: NULL = all. retry_after: how long they wait; NULL = the option retry_delay of the queue, doubled with each time that the message has come back, up to retry_delay_max. A message that was delivered retry_limit times more than once goes to the dead letters instead; in an ordered partition only the lowest one is charged with the delivery. reason: its first 1,024 bytes are kept with the dead letter, and in the log of the queue, where qlog_dump shows it. If another transaction is committing an answer to the lease, the call waits for it. Returns how many; 0 when the lease is gone. Errors: 55006 the lease belongs to a transaction of another session that is still open, or the transaction has answered a message of the lease behind one that is given back, in an ordered partition, 22004 NULL lease, 22023 negative retry_after, 25006.';

CREATE FUNCTION queue_release(lease_id bigint, message_ids uuid[] DEFAULT NULL, delay qlog_interval DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_release' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_release(bigint, uuid[], qlog_interval) IS
'Hands messages of a lease back that nothing is wrong with, at once and whatever becomes of the transaction: the delivery does not count towards retry_limit, so that it may be repeated without end and no message becomes a dead letter by it. In an ordered partition the lowest one named and everything of the lease behind it. message_ids: NULL = all. delay: how long they wait; NULL = not at all (retry_delay does not apply). If another transaction is committing an answer to the lease, the call waits for it. Returns how many; 0 when the lease is gone. Errors: 55006 the lease belongs to a transaction of another session that is still open, or the transaction has answered a message of the lease behind one that is given back, in an ordered partition, 22004 NULL lease, 22023 negative delay, 25006.';

CREATE FUNCTION queue_reject(lease_id bigint, message_ids uuid[] DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_reject' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_reject(bigint, uuid[], text) IS
'Sends messages of a lease to the dead letters of its consumer group, with their payload, at COMMIT; with the option dead_letters off they are dropped. message_ids: NULL = all. reason: shown by qlog_dead_letters, its first 1,024 bytes; NULL = "rejected". A message that cannot be read any more becomes a letter without payload. Returns how many; 0 when the lease is gone. COMMIT fails with 40001 when the lease is lost before. Errors: 55006 the lease belongs to a transaction of another session that is still open, 22004 NULL lease, 53100, 53200, 25006.';

CREATE FUNCTION queue_redrive(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL, message_ids uuid[] DEFAULT NULL,
                              to_queue text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_redrive' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_redrive(text, text, int, uuid[], text) IS
'Moves dead letters of a consumer group, oldest first, back to the end of the partition that each comes from, at COMMIT. They keep id, headers and dedup id (which is not looked at again), their attempts begin anew, and every consumer group of the queue gets them. A partition that is gone meanwhile is made anew under its name. consumer_group: NULL or '''' = the default group. batch: at most so many messages, NULL = all; a transaction holds no more than qlog.max_transaction_bytes. message_ids: only the letters with these ids, NULL = all; unknown ids are ignored, and all letters of the group are read to find them. In their own queue neither queue_pause() nor max_bytes holds them up, and they do not count as pushed again. to_queue: an existing queue that gets them instead, in partitions of the same names, NULL = their own; it needs the privileges pop here and push there, they lose their dedup ids and count as pushed there, and a pause (55000) or max_bytes (53400) refuses them. Another call for the same group waits until the transaction ends, so none is moved twice. Letters whose payload could not be read stay, with a WARNING. Returns how many. Errors: 42704 no such queue or group, 42501 without the privilege manage, 22004 NULL queue or id, 22023 batch below 1, 54000, 53100, 53200, XX001 damaged file, 25006.';

CREATE FUNCTION queue_purge_dead(queue text, consumer_group text DEFAULT NULL, message_ids uuid[] DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge_dead' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_purge_dead(text, text, uuid[]) IS
'Removes the dead letters of a consumer group, at COMMIT; those that come meanwhile stay. consumer_group: NULL or '''' = the default group. message_ids: only the letters with these ids, NULL = all; unknown ids are ignored, and all letters of the group are read to find them. Another call of it or of queue_redrive() for the same group waits until the transaction ends. Returns how many. Errors: 42704 no such queue or group, 42501 without the privilege manage, 22004 NULL queue or id, 53200, 25006.';

CREATE FUNCTION queue_renew(lease_id bigint, lease qlog_interval DEFAULT NULL) RETURNS timestamptz
AS 'MODULE_PATHNAME', 'queue_renew' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_renew(bigint, qlog_interval) IS
'Lets a lease run for this time from now on, at once. lease: NULL = the option of the queue. Returns the new end; NULL when the lease is gone. If another transaction is committing an answer to the lease, the call waits for it. Errors: 55006 the lease belongs to a transaction of another session that is still open, 22004 NULL lease_id, 22023 lease out of range, 25006.';

CREATE FUNCTION queue_peek(queue text, partition text DEFAULT NULL, from_position bigint DEFAULT NULL, from_time timestamptz DEFAULT NULL, batch int DEFAULT 10)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz)
AS 'MODULE_PATHNAME', 'queue_peek' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION queue_peek(text, text, bigint, timestamptz, int) IS
'Shows messages and takes nothing. Without a position or a time: what is still to be done, leased messages included; with one: everything that is kept from there on. partition: NULL = all, '''' = the default one; a position needs one. batch: at most so many. Allowed in read-only transactions. Errors: 42704, 42501, 22004, 22023 batch or position out of range, XX001 damaged file.';

CREATE FUNCTION queue_peek_message(queue text, message_id uuid)
RETURNS TABLE (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea, headers json,
               dedup_id text, pushed_at timestamptz)
AS 'MODULE_PATHNAME', 'queue_peek_message' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION queue_peek_message(text, uuid) IS
'Shows one message of the queue by its id, done or not, as long as it is kept; no row when there is none. attempt: NULL when the default group is done with it. position: NULL while the message is delayed; partition is then the one that it will enter. Searches the log from the time on at which the id was made: quick for a young message, a walk over all younger ones for an id that is not there. Allowed in read-only transactions. Errors: 42704, 42501, 22004 NULL argument, XX001 damaged file.';

CREATE FUNCTION queue_transaction(operations qlog_json) RETURNS jsonb
AS 'MODULE_PATHNAME', 'queue_transaction' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_transaction(qlog_json) IS
'Pushes and acknowledgements over any queues in one call, all or nothing, at COMMIT. operations: an array of {"op": "push", "queue": ..., "payload": ..., "partition": ..., "headers": ..., "dedup_id": ..., "deliver_at": ..., "delay": ..., "ttl": ...} and {"op": "ack", "lease_id": "...", "message_ids": [...]}; a lease id may be a string, since JSON numbers lose digits in many clients. Returns an array with a result for each: {"op": "push", "message_id": ...} or {"op": "ack", "acked": n}. Errors: 22023 naming the operation, 23505 when a dedup id has been pushed before, QL001 when an ack names a lease that is gone, or a message that its lease does not hold: the DETAIL says which operation, and none of them is done; and those of queue_push and queue_ack.';

-- Consumer groups

CREATE FUNCTION queue_subscribe(queue text, consumer_group text, start_at text DEFAULT 'new') RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_subscribe' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_subscribe(text, text, text) IS
'Makes a consumer group, which reads the whole queue on its own, at COMMIT. start_at: new (NULL) = it gets what is pushed from then on, exactly: no message of a transaction that committed before it, or with it, and every one that takes its position after it; oldest = everything that is kept; a timestamp = what was pushed then or later. Costs the same whatever the number of partitions. Returns false when the group exists already, which stays as it is. Needs the privilege manage. Errors: 42704 no such queue, 42501, 22004 NULL queue or group, 42602, 42622 name, 22007 start_at is no timestamp, 54000 more than 64 groups, 53200, 25006.';

CREATE FUNCTION queue_unsubscribe(queue text, consumer_group text) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_unsubscribe' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_unsubscribe(text, text) IS
'Drops a consumer group at COMMIT: its leases end without an answer (later ones of them return 0, or fail with 40001 at COMMIT) and its dead letters go. The default group, named by the empty string, can be dropped too; pops without a group then find none, until queue_subscribe() makes it again. Returns false when there is no such group. Needs the privilege manage. Errors: 42704 no such queue, 42501, 22004 NULL queue or group, 42602, 42622 name, 25006.';

CREATE FUNCTION queue_seek(queue text, consumer_group text, partition text DEFAULT NULL, to_position bigint DEFAULT NULL,
                           to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false) RETURNS void
AS 'MODULE_PATHNAME', 'queue_seek' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_seek(text, text, text, bigint, timestamptz, boolean) IS
'Lets a consumer group go on from elsewhere, at COMMIT: from a position, from the first message pushed at a time or later, or from behind the last one. consumer_group: '''' = the default one. partition: NULL = all of them, '''' = the default one. A position or time before the first message kept means that one, one beyond the last means the end. Messages delivered before are delivered again, their attempts count anew. Leases of the group on what is sought end without an answer: later ones of them return 0, or fail with 40001 at COMMIT. Costs the same whatever the number of partitions; pops look for the place in each of them when they come to it. Needs the privilege manage. Errors: 22023 not exactly one of to_position, to_time and to_end, or a negative position; 42704 no such queue, group or partition; 42501, 22004 NULL queue or group, 42602, 42622 name, 53200, XX001 damaged file, 25006.';

CREATE FUNCTION queue_purge(queue text, partition text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_purge' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_purge(text, text) IS
'Takes the messages that wait in the queue, or in one of its partitions, out of it for all consumer groups, at COMMIT: they cannot be popped, peeked at or sought any more. Messages that a consumer holds stay leased, can be acknowledged, and come back when they are given back. What is pushed and not committed then stays, also what this transaction pushes; so do dead letters and delayed messages. partition: NULL = all, '''' = the default one. Returns how many messages waited when it was called, in the group with most of them. Costs the same whatever the number of partitions. Needs the privilege manage. Errors: 42704 no such queue, 42501, 22004 NULL queue, 42602, 42622 name, 25006.';

-- Views

CREATE FUNCTION qlog_queues(OUT queue text, OUT owner regrole, OUT options jsonb, OUT acl aclitem[], OUT created_at timestamptz,
                            OUT log_id bigint, OUT directory text, OUT partitions bigint, OUT damage text, OUT paused text,
                            OUT replicated boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_queues' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_queues() IS 'Rows of the view qlog_queues.';
CREATE VIEW qlog_queues AS SELECT * FROM qlog_queues();
COMMENT ON VIEW qlog_queues IS
'Queues of this database that the role has a privilege on (pg_monitor: all), with the uncommitted changes of the transaction: owner, options that were set, privileges (NULL = the owner''s alone; in the letters of PostgreSQL a is push, r is pop, w is manage), time of the creation (NULL = not committed yet), log id, directory below qlog.data_directory, number of partitions, where it is damaged (NULL = in service), and which side is paused: push, pop, both or NULL. replicated is true if its messages are written to the WAL now, and so reach standbys and archives; it follows the committed option replication.';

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
'Counters of the queues that the role may use. depth: unfinished messages of the consumer group that is furthest behind, so a message counts once however many groups read it; without dead letters and messages pushed for later. Messages now, summed over the consumer groups: ready (a pop finds them now), blocked (they are due, but their partition delivers nothing at the moment: qlog_blocked_partitions says why), leased, delayed (given back with a retry time that has not come; once each those pushed for later), dead. Since the queue was made: pushed (a redriven letter does not count again), popped (deliveries), acked, nacked, expired, deduplicated (pushes that a dedup id answered). oldest_ready_age: age of the message that the next pop takes first. bytes: size of its log, which it may share (qlog.shards). last_push: the last message written, also one that was due or became a dead letter. waiting: sessions that wait in queue_pop() or queue_wait() now; wakeups: how often one of them was woken since the server started. live_bytes: of messages that are not done, dead letters included, and of what is about to be committed: what the option max_bytes limits. Exact while messages come in and when none is left, an estimate in between. dropped: messages that retry_limit or queue_reject() took out of a queue with the option dead_letters off, and messages that a pop found past their ttl, once for each consumer group; removed_unread: those that the options retention and retention_bytes removed before every consumer group had finished them (as the group counts that is furthest behind), both since it was made. Cheap enough to be read every second.';

CREATE FUNCTION qlog_stat_partitions(OUT queue text, OUT partition text, OUT first_position bigint, OUT next_position bigint,
                                     OUT ready bigint, OUT bytes bigint, OUT last_push timestamptz, OUT blocked_by_pid int,
                                     OUT blocked_since timestamptz, OUT blocked bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_partitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_stat_partitions() IS 'Rows of the view qlog_stat_partitions.';
CREATE VIEW qlog_stat_partitions AS SELECT * FROM qlog_stat_partitions();
COMMENT ON VIEW qlog_stat_partitions IS
'Partitions of the queues that the role may use; the default one is named by the empty string. first_position: the lowest position that is kept, to which queue_seek() can go back; next_position: that of the next message. ready: messages that a pop finds now; blocked: messages that are due but held up (see qlog_blocked_partitions); both are summed over the consumer groups. bytes: of all its message records since it was made. blocked_by_pid, blocked_since: the process and time of a transaction that has logged messages, has not finished its commit and holds up the messages pushed to the partition after them; NULL = there is none, or it is from before a crash and about to be decided.';

CREATE FUNCTION qlog_stat_consumer_groups(OUT queue text, OUT consumer_group text, OUT lag bigint, OUT leased bigint,
                                          OUT oldest_unacked_age interval, OUT acked bigint, OUT redelivered bigint,
                                          OUT last_pop timestamptz, OUT full_partitions bigint, OUT ready bigint, OUT blocked bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_consumer_groups' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_stat_consumer_groups() IS 'Rows of the view qlog_stat_consumer_groups.';
CREATE VIEW qlog_stat_consumer_groups AS SELECT * FROM qlog_stat_consumer_groups();
COMMENT ON VIEW qlog_stat_consumer_groups IS
'Consumer groups of the queues that the role may use; the default one is named by the empty string. lag: messages that the group has not finished (dead letters are finished, delayed messages have not come): exact, but for the first moments of a group that begins at a time or was sought to one or to a position, when everything counts in partitions that have not been looked at yet. Of these, leased are held by consumers, ready are found by a pop now, blocked are due but held up (see qlog_blocked_partitions), and the rest wait for a retry. oldest_unacked_age: age of the oldest of them, exact for queues of up to 64 partitions, otherwise of what its next pop takes first or of its oldest lease. acked: messages acknowledged, redelivered: deliveries after the first one of a message, both since the group was made. last_pop: its last delivery. full_partitions: partitions of which it has qlog.max_leases_per_cursor messages leased: until some of these are finished, nothing new is delivered from them. Costs the same whatever the number of partitions.';

CREATE FUNCTION qlog_blocked_partitions(OUT queue text, OUT consumer_group text, OUT partition text, OUT reason text,
                                        OUT blocked_until timestamptz, OUT messages bigint, OUT lease_id bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_blocked_partitions' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_blocked_partitions() IS 'Rows of the view qlog_blocked_partitions.';
CREATE VIEW qlog_blocked_partitions AS SELECT * FROM qlog_blocked_partitions();
COMMENT ON VIEW qlog_blocked_partitions IS
'Why a pop finds nothing although messages wait: one row for each such partition and consumer group of the queues that the role may use. The default partition and group are named by the empty string. reason: pause (pops of the queue are paused), lease (the partition is ordered and a consumer holds an earlier message), retry (the next message waits for its retry time), order (an earlier message is still being committed, or is on its way to the dead letters), limit (qlog.max_leases_per_cursor messages are leased). blocked_until: when the lease expires or the retry is due; NULL if no time ends the wait, as with a lease whose transaction is open. Only the first 1,024 messages in work of a partition are looked at, so a retry may come earlier. messages: how many wait, without those behind an unfinished commit. lease_id: the lease that is in the way; NULL for other reasons, and for a role that may only push. Walks over all partitions.';

CREATE FUNCTION qlog_leases(OUT lease_id bigint, OUT queue text, OUT consumer_group text, OUT partition text, OUT messages bigint,
                            OUT pid int, OUT leased_at timestamptz, OUT leased_until timestamptz, OUT in_transaction boolean) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_leases' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_leases() IS 'Rows of the view qlog_leases.';
CREATE VIEW qlog_leases AS SELECT * FROM qlog_leases();
COMMENT ON VIEW qlog_leases IS
'Leases on messages of queues that the role may use; lease_id is NULL for a role that may only push. consumer_group and partition: the default ones are named by the empty string. pid: the backend whose transaction took it and is still open. in_transaction: it cannot expire now, and leased_until is NULL.';

CREATE FUNCTION qlog_dead_letters(OUT queue text, OUT consumer_group text, OUT partition text, OUT "position" bigint, OUT message_id uuid,
                                  OUT attempts int, OUT reason text, OUT died_at timestamptz, OUT payload json, OUT payload_bytes bytea,
                                  OUT headers json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_dead_letters' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_dead_letters() IS 'Rows of the view qlog_dead_letters.';
CREATE VIEW qlog_dead_letters AS SELECT * FROM qlog_dead_letters();
COMMENT ON VIEW qlog_dead_letters IS
'Dead letters of queues that the role may use, oldest first in each consumer group (the default one is named by the empty string). partition and position: where the message was. attempts: how often it was delivered. reason: what its consumer said in queue_reject() or queue_nack(), otherwise what happened to it. died_at: when it became a dead letter. payload, payload_bytes, headers: NULL for roles without the privilege pop. message_id: NULL for roles that may only push. A message whose record was damaged is here without id and payload, and reason tells the file and the place. Reads every letter of these queues.';

CREATE FUNCTION qlog_delayed_messages(OUT queue text, OUT partition text, OUT message_id uuid, OUT pushed_at timestamptz,
                                      OUT deliver_at timestamptz, OUT expires_at timestamptz, OUT dedup_id text, OUT payload json,
                                      OUT payload_bytes bytea, OUT headers json) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_delayed_messages' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1000;
COMMENT ON FUNCTION qlog_delayed_messages() IS 'Rows of the view qlog_delayed_messages.';
CREATE VIEW qlog_delayed_messages AS SELECT * FROM qlog_delayed_messages();
COMMENT ON VIEW qlog_delayed_messages IS
'Committed messages that were pushed for later and have not entered their partition yet, in the queues that the role may use, in the order of their commits. Messages that wait for a retry are not listed. deliver_at: when the message is due. expires_at: when its ttl is over, NULL = never. dedup_id, payload, payload_bytes, headers: NULL for roles without the privilege pop. message_id: NULL for roles that may only push. A message whose record is damaged has only queue, partition and deliver_at. Reads every delayed message of these queues, in slices, so it is no snapshot.';
GRANT SELECT ON qlog_delayed_messages TO PUBLIC;

CREATE FUNCTION qlog_stat_server(OUT state text, OUT stash_bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_server' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_server() IS 'The row of the view qlog_stat_server.';
CREATE VIEW qlog_stat_server AS SELECT * FROM qlog_stat_server();
COMMENT ON VIEW qlog_stat_server IS
'Whether qlog serves; the view answers at once in every state. state: ready, starting, standby, or out of service (qlog_stat_workers says why). stash_bytes: queue work from the WAL that is not in a checkpoint yet; NULL if its files cannot be examined. For members of pg_monitor.';

CREATE FUNCTION qlog_stat_follower(OUT state text, OUT received_seq bigint, OUT folded_seq bigint, OUT decided_seq bigint,
                                   OUT lag_entries bigint, OUT lag_bytes bigint, OUT lag interval, OUT stash_bytes bigint,
                                   OUT error text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_follower' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_follower() IS 'The row of the view qlog_stat_follower.';
CREATE VIEW qlog_stat_follower AS SELECT * FROM qlog_stat_follower();
COMMENT ON VIEW qlog_stat_follower IS
'How far a standby has turned the replayed WAL into its own queues; no row on a primary. For members of pg_monitor.
state is starting, following, paused (by a base backup or a full disk) or stopped, and error gives the reason.
The three seqs are the last entries that replay has delivered, that the queues hold, and whose transactions are all decided.
lag_entries, lag_bytes (of WAL) and lag measure the distance between the first two.';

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
'The standbys and physical slots that receive the queues of this server. For members of pg_monitor.
flush_lag_bytes is the WAL, of rows and messages alike, that a failover to the standby would lose now.
held_bytes is the WAL that its slot keeps on this server; state is away if no standby uses the slot.';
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
'The log of the server since its start, or since qlog_stat_reset(): entries, bytes, syncs and milliseconds spent in them, entries made durable by one flush, waits for the flush of another, newest durable and checkpointed entry; memory in use; bytes free on the file system of qlog.data_directory, qlog.journal_directory and qlog.checkpoint_directory that has the fewest, bytes of the reserve that are left there (qlog.disk_reserve), and whether pushes are refused for lack of room (qlog.disk_high_pct, or the reserve or the checkpoint store is short); stats_reset: when qlog_stat_reset() was called last (NULL = not since the start); unlogged_decisions: transactions with table changes whose outcome is not in the log yet and takes state memory of about 150 bytes each: some thousands at most.';

CREATE FUNCTION qlog_stat_memory(OUT kind text, OUT setting text, OUT objects bigint, OUT bytes bigint, OUT pages bigint,
                                 OUT limit_bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_memory' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_stat_memory() IS 'Rows of the view qlog_stat_memory.';
CREATE VIEW qlog_stat_memory AS SELECT * FROM qlog_stat_memory();
COMMENT ON VIEW qlog_stat_memory IS
'Shared memory by kind of object: the setting that bounds it, live objects and their bytes, pages of 64 KiB that the kind has now, and the bytes of the whole setting. Pages of qlog.state_memory without objects serve whatever kind needs one; those of the others stay with theirs. queue, group, partition; cursor: one of a group in a partition; lease; flight: a message that was delivered and is not done; timer: delayed messages and retries; pending: uncommitted pushes, and ranges of positions without messages; side_item: delayed messages and dead letters; unsettled, unsettled_item: transactions between their entry and their decision; log; alter, grant: options and privileges; name32 to name256: names and options of at most so many bytes; index: places of messages in the files; dedup: ids of pushes. For members of pg_monitor.';

CREATE FUNCTION qlog_stat_reset() RETURNS void
AS 'MODULE_PATHNAME', 'qlog_stat_reset' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_stat_reset() IS
'Begins the counters of the view qlog_stat_log anew, at once. Those of queues and consumer groups count from when these were made, and stay. For superusers. Errors: 57P03 still recovering, XX001 out of service, 25006 on a standby, 55000 library not preloaded.';

CREATE FUNCTION qlog_stat_workers(OUT role text, OUT pid int, OUT state text, OUT last_error text, OUT restarts bigint,
                                  OUT passes bigint, OUT last_pass_at timestamptz, OUT last_pass_time double precision) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_workers' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 7;
COMMENT ON FUNCTION qlog_stat_workers() IS 'Rows of the view qlog_stat_workers.';
CREATE VIEW qlog_stat_workers AS SELECT * FROM qlog_stat_workers();
COMMENT ON VIEW qlog_stat_workers IS
'Duties of qlog in the background, and the process that does each, which may be one for several (pid; NULL = nobody does it, and last_error says why if max_worker_processes is too low): what it does (idle: nothing; waiting: the checkpointer, until qlog.checkpoint_timeout is over; on guard: a guard, in a term of qlog.log_flush_interval), its last error (NULL = none since it last succeeded), restarts, passes and milliseconds of the last one. Works while qlog is recovering or out of service, and says why.';

CREATE FUNCTION qlog_files(OUT queue text, OUT file text, OUT bytes bigint, OUT live_bytes bigint, OUT records bigint,
                           OUT oldest timestamptz, OUT newest timestamptz, OUT state text, OUT held_by text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_files_view' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_files() IS 'Rows of the view qlog_files. Errors: 53200 out of memory.';
CREATE VIEW qlog_files AS SELECT * FROM qlog_files();
COMMENT ON VIEW qlog_files IS
'Log files of this database''s queues, and of the system log and shared logs (queue is NULL): path below qlog.data_directory, bytes on disk, message records, time of the first record and a time after which it holds none, and whether the file is active, closed, or made ahead. live_bytes: bytes of records that are still needed; NULL where they cannot be told, as the file is damaged or made ahead. held_by: why the file is there: active (also made ahead), messages, leases, dead letters, delayed messages, dedup ids (within dedup_window), damaged queue, damage (the file cannot be read through), unknown records, base backup (one runs), reclaim (nothing is needed, the next pass of the reclaim worker takes it unless qlog.keep_old_files keeps it). Reads the index of every file.';

CREATE FUNCTION qlog_stat_progress_reclaim(OUT pid int, OUT phase text, OUT done bigint, OUT total bigint, OUT started_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_progress_reclaim' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_progress_reclaim() IS 'The row of the view qlog_stat_progress_reclaim.';
CREATE VIEW qlog_stat_progress_reclaim AS SELECT * FROM qlog_stat_progress_reclaim();
COMMENT ON VIEW qlog_stat_progress_reclaim IS
'The pass of the reclaim worker that is running, no row when none is: looking (files looked at, and how many the pass looks at), copying, deleting (files done, and how many there are), since when. The last pass: qlog_stat_workers.';

-- Moving in and out

CREATE TYPE qlog_export_row AS (ordinal bigint, state text, message_id uuid, partition text, attempts int,
                                pushed_at timestamptz, deliver_at timestamptz, expires_at timestamptz, dedup_id text,
                                headers json, payload json, payload_bytes bytea, reason text);
COMMENT ON TYPE qlog_export_row IS
'A message outside a queue, as queue_export returns it and queue_import takes it.
ordinal counts the rows of an export from 1. state is waiting, delayed or dead, and reason says why a dead letter died.';

CREATE FUNCTION queue_export(queue text, partition text DEFAULT NULL, consumer_group text DEFAULT NULL,
                             dead_letters boolean DEFAULT false) RETURNS SETOF qlog_export_row
AS 'MODULE_PATHNAME', 'queue_export' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10000;
COMMENT ON FUNCTION queue_export(text, text, text, boolean) IS
'Returns the committed messages that a consumer group (NULL = the default one) has not finished, including delayed ones, and changes nothing.
A message that is leased or waits for a retry is exported as waiting. With dead_letters, the dead letters of the group are returned instead.
partition: NULL = all, '''' = the default one.
Errors: 42704 no such queue or group, 42501 no privilege pop, 22004 NULL queue, 40001 the queue was dropped meanwhile, XX001 a message is damaged.';

CREATE FUNCTION queue_import(queue text, message qlog_export_row, ledger regclass) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_import' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_import(text, qlog_export_row, regclass) IS
'Pushes a message at COMMIT with its id, partition, times, attempts, dedup id and headers; only the payload is required.
ledger is a table of yours with the primary key "message_id uuid", which records the id in the same transaction, so that an import can be repeated; NULL = none.
Returns false, and pushes nothing, if the ledger has the id or the queue knows the dedup id.
Errors: those of queue_push, 42704 no such queue, 42501 not both privileges push and manage, 22023 a bad field or an unsuitable ledger, XX000 a fault of qlog.';

-- pg_dump dumps no views, but it dumps a table of an extension through a filter. This table stays empty: its filter supplies
-- the rows, and its trigger turns restored rows into queues. The filter calls its function by a cast, which needs no schema.
CREATE TABLE qlog_dumped_queues (queue text, calls text[]);
COMMENT ON TABLE qlog_dumped_queues IS
'Carries the definitions of queues through pg_dump and pg_restore. The table is always empty; qlog_queues lists the queues.';
GRANT SELECT, INSERT ON qlog_dumped_queues TO PUBLIC;

CREATE FUNCTION qlog_dump_definitions(qlog_dumped_queues) RETURNS json
AS 'MODULE_PATHNAME', 'qlog_dump_definitions' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_dump_definitions(qlog_dumped_queues) IS
'Internal: supplies pg_dump with the definitions of this database''s queues; the argument is ignored.
It warns and returns none if qlog is not in service. Errors: 42501 the role may not see every queue.';
CREATE CAST (qlog_dumped_queues AS json) WITH FUNCTION qlog_dump_definitions(qlog_dumped_queues);
SELECT pg_catalog.pg_extension_config_dump('qlog_dumped_queues',
    'AS empty (q, c) RIGHT JOIN (SELECT) AS one ON false, '
    'pg_catalog.json_to_recordset(empty::pg_catalog.json) AS dumped (queue pg_catalog.text, calls pg_catalog.text[])');

CREATE FUNCTION qlog_restore_definition() RETURNS trigger
AS 'MODULE_PATHNAME', 'qlog_restore_definition' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_restore_definition() IS
'Internal: creates the queue that a row of a dump describes, with the rights of the restoring role. An existing queue is left alone.
Errors: those of queue_create, 22023 a malformed row, 39P01 not a suitable trigger, XX000 a fault of qlog.';
CREATE TRIGGER restore BEFORE INSERT ON qlog_dumped_queues FOR EACH ROW EXECUTE FUNCTION qlog_restore_definition();
ALTER TABLE qlog_dumped_queues ENABLE ALWAYS TRIGGER restore;

CREATE FUNCTION qlog_upgrade_check()
RETURNS TABLE (database text, queue text, owner text, unfinished bigint, delayed bigint, dead bigint, problem text)
AS 'MODULE_PATHNAME', 'qlog_upgrade_check' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_upgrade_check() IS
'Lists the queues of all databases with the messages that pg_upgrade alone would lose, and that qlog_adopt keeps.
unfinished counts for the consumer group that is furthest behind. problem is NULL unless something should be mended before the upgrade.
For superusers.';

CREATE FUNCTION qlog_adopt(dry_run boolean DEFAULT true, databases jsonb DEFAULT NULL, roles jsonb DEFAULT NULL)
RETURNS TABLE (database text, queue text, owner text, unfinished bigint, delayed bigint, dead bigint, problem text)
AS 'MODULE_PATHNAME', 'qlog_adopt' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION qlog_adopt(boolean, jsonb, jsonb) IS
'Takes over the files of another, cleanly stopped cluster in qlog.data_directory, and lists their queues as qlog_upgrade_check does.
With dry_run (also NULL) nothing is changed; otherwise it acts at once, whatever becomes of the transaction.
databases and roles map old OIDs to names here, as in {"16384": "shop"}; they are not needed after pg_upgrade. For superusers.
Errors: 55000 nothing to adopt, 42704 a database or role is missing, 22023 a bad map, 53200 qlog.state_memory is too small, XX001 damaged files.';

CREATE FUNCTION qlog_remove_files(dry_run boolean DEFAULT true, directory text DEFAULT NULL, force boolean DEFAULT false)
RETURNS TABLE (path text, bytes bigint, action text)
AS 'MODULE_PATHNAME', 'qlog_remove_files' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 20;
COMMENT ON FUNCTION qlog_remove_files(boolean, text, boolean) IS
'Lists the files of qlog. With dry_run => false it deletes them for good, which works only after qlog has left shared_preload_libraries.
directory is the former qlog.data_directory (NULL = the default). force also deletes queues that were not dropped. For superusers.
Errors: 55006 the files are in use, 2BP01 queues remain, 55000 the directory is not this cluster''s, 42501 not a superuser.';
REVOKE ALL ON FUNCTION qlog_upgrade_check(), qlog_adopt(boolean, jsonb, jsonb), qlog_remove_files(boolean, text, boolean) FROM PUBLIC;

-- Damage

CREATE FUNCTION qlog_verify(queue text DEFAULT NULL, deep boolean DEFAULT false, OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint,
                            OUT partition text, OUT first_position bigint, OUT messages bigint, OUT finding text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_verify' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_verify(text, boolean) IS
'Reads the log files of a queue, or (NULL) those of all queues of this database, the system log and the snapshots, and returns one row for each thing that is wrong; none = all is well. Every record is checked by its checksum; messages that a queue should have and no file has are found too: a file that is gone, empty or cut short. deep: true also unpacks and decodes every message. file, position, bytes: a damaged place; partition, first_position, messages: messages that cannot be read; finding: what is wrong. Changes nothing; qlog_stat_progress_verify shows how far it is. For members of pg_monitor. Errors: 42704 no such queue, 58030 a file cannot be read, 57P03 still recovering, XX001 out of service.';

CREATE FUNCTION qlog_repair(queue text, dry_run boolean DEFAULT true, OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint,
                            OUT partition text, OUT first_position bigint, OUT messages bigint, OUT action text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_repair' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10;
COMMENT ON FUNCTION qlog_repair(text, boolean) IS
'Gives up the messages of a queue that cannot be read, and brings it back into service: one row for each damaged place and each run of lost messages. queue NULL, while the start of qlog is refused for damage: says why, and what would have to be given up so that it starts: entries from one on, in all logs, as if the server had died before it, with the messages in them; logs whose files are gone. dry_run (the default, and NULL): only says what would be done; false with NULL: starts once more, giving up that and nothing else, and waits for it. Damaged bytes are kept beside the file as *.bad.POSITION, entries as *.cut.NUMBER. What is done stays done when the transaction is rolled back. Waits while a base backup runs. For superusers. Errors: 42704 no such queue, 22004 NULL queue while qlog serves, XX001 giving up does not help or the start is refused again, 53100 or 53200 no room for what is logged, 58030 a file cannot be read or written, 25006 read-only.';

CREATE FUNCTION qlog_stat_progress_verify(OUT pid int, OUT what text, OUT file text, OUT files_done bigint, OUT files_total bigint,
                                          OUT bytes_done bigint, OUT bytes_total bigint, OUT findings bigint, OUT started_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_progress_verify' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 2;
COMMENT ON FUNCTION qlog_stat_progress_verify() IS 'Rows of the view qlog_stat_progress_verify.';
CREATE VIEW qlog_stat_progress_verify AS SELECT * FROM qlog_stat_progress_verify();
COMMENT ON VIEW qlog_stat_progress_verify IS
'Each qlog_verify and qlog_repair that runs: process, verify or repair, the file it reads, files and bytes read and in all, findings so far, when it began.';

CREATE FUNCTION qlog_damage(OUT queue text, OUT file text, OUT "position" bigint, OUT bytes bigint, OUT finding text, OUT needed boolean,
                            OUT out_of_service boolean, OUT found_at timestamptz) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_damage' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 2;
COMMENT ON FUNCTION qlog_damage() IS 'Rows of the view qlog_damage.';
CREATE VIEW qlog_damage AS SELECT * FROM qlog_damage();
COMMENT ON VIEW qlog_damage IS
'Damaged places of log files, and messages that are in no file (file is NULL), that the scrub worker or a pop has found since the server started, and the first one of each queue that is out of service: queue (NULL when several share the log, or for the system log), file, byte, length (NULL = not known), what is wrong, whether something needed stood there, whether a queue of the log is out of service, when it was found (NULL = before this start).';

CREATE FUNCTION qlog_check_setup(OUT name text, OUT status text, OUT detail text, OUT hint text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_check_setup' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 12;
COMMENT ON FUNCTION qlog_check_setup() IS
'Checks the setup of this server and returns one row for each check: preloading, worker slots, memory, WAL level, replication slots, synchronous standbys, directories, file modes and disk marks. status: ok, warning (a risk that you may have chosen), error (something fails now, or will after a restart or a crash), or skipped (the check cannot be made here). detail: what was found. hint: what to do; NULL for ok and skipped. Changes nothing, and also works on a standby, after a refused start and without preloading. Examines the mode of every file of qlog. For members of pg_monitor.';
REVOKE ALL ON FUNCTION qlog_check_setup() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION qlog_check_setup() TO pg_monitor;

CREATE FUNCTION qlog_state_digest(queue text, OUT seq bigint, OUT digest text, OUT undecided bigint) RETURNS record
AS 'MODULE_PATHNAME', 'qlog_state_digest' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_state_digest(text) IS
'Returns a hash of the committed state of a queue, as 16 hex digits, for comparing a primary with its standbys. It covers the definition, grants, groups, positions of kept messages, progress of each group, attempts, leases, delayed messages and dead letters. It does not cover payloads, dedup ids, statistics, or the times at which leases end and retries are due. seq is the newest log entry of the server, and undecided is the number of entries, of any queue, whose outcome it does not know yet. Two servers have the same digest for a replicated queue if seq is equal and undecided is 0 on both. For superusers. Errors: 22004 queue is NULL, 42704 no such queue, 55006 a large queue kept changing while it was read.';
REVOKE ALL ON FUNCTION qlog_state_digest(text) FROM PUBLIC;

CREATE FUNCTION qlog_checkpoint(snapshot boolean DEFAULT false) RETURNS bigint
AS 'MODULE_PATHNAME', 'qlog_checkpoint' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION qlog_checkpoint(boolean) IS
'Stores the state of all queues now, which is done every qlog.checkpoint_timeout anyway. snapshot: true also copies what was stored into a file below snapshots/ of qlog.data_directory, which a start uses when the store is damaged, lost, or in a copy does not fit the logs; the two newest are kept; NULL means false. Returns the number of the newest log entry that the store covers. Waits while a base backup runs. For members of pg_checkpoint. Errors: 58030 it could not be written (the DETAIL says why), 57P03 still recovering, XX001 out of service, 25006 on a standby, 55000 library not preloaded.';

-- History, latency and traces

CREATE FUNCTION qlog_stat_history(OUT at timestamptz, OUT period interval, OUT queue text, OUT pushed bigint, OUT popped bigint,
                                  OUT acked bigint, OUT nacked bigint, OUT expired bigint, OUT depth bigint, OUT dead bigint,
                                  OUT live_bytes bigint, OUT oldest_age interval, OUT wait_p50 interval, OUT wait_p99 interval) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 10000;
COMMENT ON FUNCTION qlog_stat_history() IS 'Rows of the view qlog_stat_history.';
CREATE VIEW qlog_stat_history AS SELECT * FROM qlog_stat_history();
COMMENT ON VIEW qlog_stat_history IS
'The last 1440 periods of qlog.history_interval (a day of minutes) for the queues that the role may use; a restart empties it.
pushed, popped, acked, nacked and expired count the period that ends at "at"; depth, dead and live_bytes are those of qlog_stat_queues at its end.
oldest_age is the age of the oldest unfinished message of the group that is furthest behind, and wait_p50 and wait_p99 estimate the wait for a first delivery; they are NULL without such messages.
A queue has no row for a period in which it was idle and empty, or was not among the 100 busiest of the server.';

CREATE FUNCTION qlog_stat_log_history(OUT at timestamptz, OUT period interval, OUT entries bigint, OUT bytes bigint, OUT fsyncs bigint,
                                      OUT group_size_avg double precision, OUT sync_p50 interval, OUT sync_p99 interval,
                                      OUT state_memory_used bigint, OUT disk_free bigint, OUT active_queues bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_log_history' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1440;
COMMENT ON FUNCTION qlog_stat_log_history() IS 'Rows of the view qlog_stat_log_history.';
CREATE VIEW qlog_stat_log_history AS SELECT * FROM qlog_stat_log_history();
COMMENT ON VIEW qlog_stat_log_history IS
'The figures of qlog_stat_log for each period of qlog_stat_history.
sync_p50 and sync_p99 estimate the time that a group commit took to write and sync the log; they are NULL without one.
active_queues counts the queues of all databases that had traffic or a backlog.
For members of pg_monitor.';

CREATE FUNCTION qlog_stat_latency(OUT kind text, OUT queue text, OUT le_seconds double precision, OUT count bigint,
                                  OUT sum_seconds double precision) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_latency' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 220;
COMMENT ON FUNCTION qlog_stat_latency() IS 'Rows of the view qlog_stat_latency.';
CREATE VIEW qlog_stat_latency AS SELECT * FROM qlog_stat_latency();
COMMENT ON VIEW qlog_stat_latency IS
'Histograms since the start of the server: count is the number of durations up to le_seconds, and sum_seconds is their total in the last bucket (Infinity) and NULL in the others.
Kind wait is the time from pushed_at to the first attempt in each consumer group, for the queues that the role may use and that have delivered something; at most 4096 queues are measured.
Kind sync, whose queue is NULL, is the time that a group commit takes to write and sync the log; only members of pg_monitor see it.';

CREATE FUNCTION qlog_stat_traces(OUT events bigint, OUT dropped bigint, OUT buffered_bytes bigint, OUT files bigint,
                                 OUT bytes bigint) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'qlog_stat_traces' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 1;
COMMENT ON FUNCTION qlog_stat_traces() IS 'The row of the view qlog_stat_traces.';
CREATE VIEW qlog_stat_traces AS SELECT * FROM qlog_stat_traces();
COMMENT ON VIEW qlog_stat_traces IS
'The health of message traces: the events since the start of the server, and how many of them were dropped because the buffer or the disk was full or a write failed.
buffered_bytes are waiting to be written; files and bytes are on disk, and NULL if the directory cannot be read.
For members of pg_monitor.';

CREATE FUNCTION queue_traces(queue text DEFAULT NULL, message_id uuid DEFAULT NULL, trace_id text DEFAULT NULL,
                             since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL, batch int DEFAULT 1000,
                             OUT at timestamptz, OUT queue text, OUT message_id uuid, OUT event text, OUT consumer_group text,
                             OUT partition text, OUT "position" bigint, OUT attempt int, OUT lease_id bigint, OUT role regrole,
                             OUT application_name text, OUT client text, OUT pid int, OUT trace_id text, OUT span_id text,
                             OUT detail text) RETURNS SETOF record
AS 'MODULE_PATHNAME', 'queue_traces' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
COMMENT ON FUNCTION queue_traces(text, uuid, text, timestamptz, timestamptz, int) IS
'Tells who pushed, received and answered the messages of queues with the option trace_every, oldest event first.
Returns the newest batch (at most 100,000) events in [since, until) that match, and the answer to each delivery among them; NULL matches everything, and trace_id is that of the header traceparent.
Needs the privilege pop or manage, or pg_monitor; detail is NULL without pop, and client is NULL without pg_monitor.
Errors: 42704 no such queue, 42501, 22023 trace_id or batch, 58030 a file cannot be read.';

CREATE FUNCTION queue_trace(queue text, message_id uuid, note text) RETURNS boolean
AS 'MODULE_PATHNAME', 'queue_trace' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_trace(text, uuid, text) IS
'Adds a note, cut to 1,024 bytes, to the trace of a message at once; the note survives a rollback.
Returns false, and does nothing, if trace_every does not select this id or the queue is not committed yet.
Needs the privilege pop.
Errors: 42704 no such queue, 42501, 22004 NULL argument, 25006.';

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
SELECT 'qlog_queue_' || m.name AS metric, jsonb_build_object('database', current_database(), 'queue', q.queue) AS labels, m.value, 'queue'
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
       jsonb_build_object('database', current_database(), 'queue', g.queue, 'consumer_group', g.consumer_group), m.value, 'group'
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
     ('fsync_seconds_total', l.fsync_time / 1000), ('group_size_avg', l.group_size_avg), ('group_size_max', l.group_size_max),
     ('waits_total', l.waits), ('durable_seq', l.durable_seq), ('checkpoint_seq', l.checkpoint_seq),
     ('checkpoints_total', l.checkpoints), ('state_memory_used_bytes', l.state_memory_used),
     ('state_memory_limit_bytes', l.state_memory_limit), ('index_memory_used_bytes', l.index_memory_used),
     ('index_memory_limit_bytes', l.index_memory_limit), ('disk_free_bytes', l.disk_free),
     ('disk_reserve_bytes', l.disk_reserve), ('pushes_refused', l.pushes_refused::int),
     ('unlogged_decisions', l.unlogged_decisions), ('damaged_places', (SELECT count(*) FROM qlog_damage()))) AS m (name, value)
WHERE m.value IS NOT NULL AND (SELECT state IN ('ready', 'standby') FROM server)
UNION ALL
SELECT CASE h.kind WHEN 'sync' THEN 'qlog_log_sync_seconds_' ELSE 'qlog_queue_wait_seconds_' END || m.name,
       jsonb_strip_nulls(jsonb_build_object('database', CASE h.kind WHEN 'wait' THEN current_database() END,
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
SELECT 'qlog_replication_' || m.name, jsonb_build_object('standby', coalesce(r.slot_name::text, r.application_name)),
       max(m.value), 'replication'
FROM qlog_stat_replication AS r CROSS JOIN LATERAL (VALUES
     ('away', (r.state = 'away')::int::double precision), ('flush_lag_bytes', r.flush_lag_bytes),
     ('replay_lag_bytes', r.replay_lag_bytes), ('held_bytes', r.held_bytes),
     ('slot_lost', (r.wal_status = 'lost')::int)) AS m (name, value)
WHERE m.value IS NOT NULL AND r.application_name IS DISTINCT FROM 'pg_basebackup'
GROUP BY 1, 2
UNION ALL
SELECT 'qlog_worker_' || m.name, jsonb_build_object('role', w.role), m.value, 'worker'
FROM qlog_stat_workers() AS w CROSS JOIN LATERAL (VALUES
     ('up', (w.pid IS NOT NULL)::int::double precision), ('failing', (w.last_error IS NOT NULL)::int),
     ('restarts_total', w.restarts), ('passes_total', w.passes), ('last_pass_seconds', w.last_pass_time / 1000),
     ('last_pass_timestamp_seconds', extract(epoch FROM w.last_pass_at))) AS m (name, value)
WHERE m.value IS NOT NULL;
COMMENT ON VIEW qlog_metrics IS
'The statistics of the server and of this database''s queues, one figure a row, with names, labels and base units as Prometheus wants them.
Names that end in _total are counters, _bucket, _sum and _count form histograms, and the others are gauges; a condition on subsystem skips the work for all other rows.
The view answers in every state: while qlog does not serve, qlog_server_up is 0 and the figures that are unknown are left out.
For members of pg_monitor.';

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
