-- qlog_jobs 1.3 to 1.4. This part makes room for the files that a new installation runs too.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

-- Other roles may create objects in this extension's schema and in qlog's. So the path has neither,
-- except for the statements that name qlog's objects. Those qualify each built-in function, and give
-- each other routine and each operator exactly the declared types, so that nothing can fit better.
SET LOCAL search_path = pg_catalog, pg_temp;

-- Acks and upkeep wait from here on, so no row changes between the steps.
LOCK TABLE _qlog_jobs.known_queues, _qlog_jobs.claims, _qlog_jobs.outcomes, _qlog_jobs.flows,
    _qlog_jobs.members, _qlog_jobs.reports;


---- Queues. The rules of 1.3 tell for the last time which id belongs to which queue.

ALTER TABLE _qlog_jobs.known_queues
    ADD qlog_id bigint, ADD is_copy boolean NOT NULL DEFAULT false;
DROP INDEX _qlog_jobs.known_queues_log_id_idx;

-- An id is a copy if a subscription brings the flows, or if its queue was left in another database.
UPDATE _qlog_jobs.known_queues AS k SET is_copy = true
WHERE EXISTS (SELECT FROM pg_catalog.pg_subscription_rel
              WHERE srrelid = '_qlog_jobs.flows'::regclass::oid)
    OR (k.home <> _qlog_jobs.home() AND NOT EXISTS (
        SELECT FROM _qlog_jobs.live_queues AS q WHERE q.created_at = k.created_at));
ALTER FUNCTION _qlog_jobs.follow_queues() SET search_path = _qlog_jobs, pg_temp;
SELECT _qlog_jobs.follow_queues();
UPDATE _qlog_jobs.known_queues SET home = 'here' WHERE home = _qlog_jobs.home();


---- The internal views and functions go. The public ones stay, with their grants and dependents.

CREATE OR REPLACE VIEW @extschema@.job_outcomes AS
    SELECT NULL::text AS queue, NULL::text AS consumer_group, NULL::text AS partition,
        NULL::uuid AS message_id, NULL::int AS attempt, NULL::timestamptz AS started_at,
        NULL::timestamptz AS finished_at, NULL::timestamptz AS expires_at, NULL::json AS result,
        NULL::int AS queue_id;
CREATE OR REPLACE VIEW @extschema@.job_queues AS SELECT NULL::text AS queue, NULL::int AS queue_id;
CREATE OR REPLACE VIEW @extschema@.job_progress AS
    SELECT NULL::text AS queue, NULL::text AS consumer_group, NULL::uuid AS message_id,
        NULL::int AS attempt, NULL::timestamptz AS reported_at, NULL::json AS progress;
CREATE OR REPLACE VIEW @extschema@.job_flows AS
    SELECT NULL::uuid AS flow_id, NULL::text AS queue, NULL::text AS state,
        NULL::text AS on_failure, NULL::bigint AS members, NULL::bigint AS done,
        NULL::bigint AS failed, NULL::text AS held_by, NULL::timestamptz AS opened_at,
        NULL::timestamptz AS ended_at, NULL::uuid AS follow_up_id;

-- CREATE OR REPLACE refuses further OUT arguments, and a new function would lose the grants and
-- views of the old one. Those views go on reading the first columns, as when a table gains one.
UPDATE pg_catalog.pg_proc
SET proallargtypes = proallargtypes || '{int4, text, text, timestamptz, text}'::regtype[]::oid[],
    proargmodes = proargmodes || '{o, o, o, o, o}',
    proargnames = proargnames || '{steps, last_step, waits_for, waits_until, wait_kind}'
WHERE oid = '@extschema@.job_status(text, uuid, text)'::regprocedure::oid;

-- But a dump names the columns of WITH ORDINALITY and of ROWS FROM by position.
DO $$
DECLARE
    status oid := '@extschema@.job_status(text, uuid, text)'::regprocedure::oid;
    object text;
BEGIN
    FOR object IN
        SELECT DISTINCT pg_catalog.pg_describe_object(d.classid, d.objid, 0)
        FROM pg_catalog.pg_depend AS d
        LEFT JOIN pg_catalog.pg_rewrite AS r ON (r.tableoid, r.oid) = (d.classid, d.objid)
        LEFT JOIN pg_catalog.pg_proc AS p ON (p.tableoid, p.oid) = (d.classid, d.objid),
        -- Each piece begins with one function of a FROM item. After it comes another function, or
        -- whether the rows are numbered.
        string_to_table(coalesce(r.ev_action, p.prosqlbody)::text, '{RANGETBLFUNCTION ') AS piece
        WHERE d.refclassid = 'pg_catalog.pg_proc'::regclass::oid AND d.refobjid = status
            AND starts_with(piece, format(':funcexpr {FUNCEXPR :funcid %s ', status))
            AND piece ~ ':funccolcount 8 [^}]*\}( $|\) :funcordinality true)'
    LOOP
        RAISE WARNING '% would not be restored rightly from a dump or by pg_upgrade', object
        USING DETAIL = 'It reads job_status in ROWS FROM or WITH ORDINALITY.',
              HINT = 'Drop it and create it again.';
    END LOOP;
END $$;

DROP POLICY reading ON _qlog_jobs.outcomes;
DROP POLICY writing ON _qlog_jobs.outcomes;
DROP FUNCTION _qlog_jobs.count_members, _qlog_jobs.explain_absence, _qlog_jobs.flow_of,
    _qlog_jobs.name_of, _qlog_jobs.outcomes_of;
DO $$ BEGIN
    EXECUTE (SELECT 'DROP VIEW ' || string_agg(format('_qlog_jobs.%I', relname), ', ')
             FROM pg_catalog.pg_class
             WHERE relnamespace = '_qlog_jobs'::regnamespace::oid AND relkind = 'v');
    EXECUTE (SELECT 'DROP FUNCTION ' || string_agg(format('_qlog_jobs.%I', proname), ', ')
             FROM pg_catalog.pg_proc WHERE pronamespace = '_qlog_jobs'::regnamespace::oid);
END $$;


---- Tables. They are changed in place, so that they stay in publications and subscriptions.

ALTER TABLE _qlog_jobs.flows
    DROP CONSTRAINT flows_on_failure_check,
    ADD CHECK (on_failure IN ('hold', 'continue', 'stop')),
    ADD headers json,
    ADD deadline timestamptz,
    ADD alarm_at timestamptz,
    ADD stopped_by text CHECK (stopped_by IN ('failure', 'deadline')),
    ADD failed_member uuid,
    ADD held_since timestamptz,
    ADD retried_at timestamptz NOT NULL DEFAULT '-infinity';

-- Leaving the extension and joining it again is the only way to leave its dumps.
ALTER EXTENSION qlog_jobs DROP SEQUENCE _qlog_jobs.queue_id_seq;
ALTER EXTENSION qlog_jobs ADD SEQUENCE _qlog_jobs.queue_id_seq;
ALTER EXTENSION qlog_jobs DROP TABLE _qlog_jobs.claims;
ALTER EXTENSION qlog_jobs ADD TABLE _qlog_jobs.claims;
DO $$
DECLARE
    slot text;
BEGIN
    FOR slot IN SELECT '_qlog_jobs.outcomes_' || n FROM generate_series(1, 12) AS n LOOP
        EXECUTE format('ALTER TABLE _qlog_jobs.outcomes DETACH PARTITION %1$s;
                        ALTER TABLE %1$s RESET (autovacuum_vacuum_insert_threshold);
                        ALTER EXTENSION qlog_jobs DROP TABLE %1$s;
                        ALTER EXTENSION qlog_jobs ADD TABLE %1$s', slot);
        EXECUTE (SELECT 'DROP INDEX ' || string_agg(indexrelid::regclass::text, ', ')
                 FROM pg_catalog.pg_index WHERE indrelid = slot::regclass::oid);
    END LOOP;
END $$;
DROP TABLE _qlog_jobs.outcomes;


---- The tables and indexes that are new in version 1.4

-- Roles read outcomes through this empty parent. Unlike a view with a security barrier, its policy
-- lets joins and ORDER BY use the indexes. It has no result, because some roles bypass policies.
-- A policy on the table itself would make pg_dump fail for pg_read_all_data.
CREATE TABLE _qlog_jobs.outcomes_to_list (
    message_id uuid NOT NULL,
    started_at timestamptz,
    finished_at timestamptz NOT NULL,
    expires_at timestamptz NOT NULL,
    queue_id int NOT NULL,
    attempt int,
    consumer_group text NOT NULL,
    partition text);

-- Rows are never changed. A job that a seek brings back can have several.
CREATE TABLE _qlog_jobs.outcomes (
    result json,
    PRIMARY KEY (message_id, finished_at, queue_id, consumer_group))
INHERITS (_qlog_jobs.outcomes_to_list);
CREATE INDEX ON _qlog_jobs.outcomes (finished_at);
CREATE INDEX ON _qlog_jobs.outcomes (queue_id, finished_at);
CREATE INDEX ON _qlog_jobs.outcomes (expires_at);
SELECT pg_extension_config_dump('_qlog_jobs.outcomes', '');

-- A note asks upkeep to look at a flow. Each transaction writes its own, so none waits for another.
--
--   kind     subject     written when
--   flow     a flow      it is opened, a member is done, or anything else may have made it due
--   adding   a flow      a later transaction adds members
--   ack      a message   an ack had a snapshot that may have lacked the row of the member
--   letter   a message   a member has become a dead letter
CREATE TABLE _qlog_jobs.notes (
    xact xid8 DEFAULT pg_current_xact_id(),
    subject uuid,
    kind text,
    put_off_at timestamptz,     -- set if upkeep has left the note to its next call
    PRIMARY KEY (xact, subject, kind));

-- The records of a long job. They are found by the job's id, so they follow it to another queue.
CREATE TABLE _qlog_jobs.steps (
    message_id uuid,
    recorded_at timestamptz NOT NULL,
    deadline timestamptz,       -- of a sleep or a wait; NULL means for ever
    queue_id int NOT NULL,
    number int NOT NULL,        -- counts the job's records of this kind
    total_bytes int NOT NULL,   -- of this result and the earlier ones of its kind
    consumer_group text COLLATE "C",
    kind text COLLATE "C",      -- step, sleep or event
    name text COLLATE "C",
    state text NOT NULL,        -- done, waiting or timed out; a sleep stays `waiting`
    result json,
    fingerprint bytea,          -- of the message, in the first record of each kind
    first_id uuid,              -- in those records, the id that the job had before a restore
    PRIMARY KEY (message_id, consumer_group, kind, name));
SELECT pg_extension_config_dump('_qlog_jobs.steps', '');

-- The queues that have got messages from a dump since the last qlog_finish_move(). A subscriber
-- also has the rows of its publisher, which it knows by their home.
CREATE TABLE _qlog_jobs.restored_queues (name text, home text, PRIMARY KEY (name, home));

CREATE INDEX ON _qlog_jobs.known_queues (qlog_id, is_copy);

-- The planner reads any partial index that a query allows, if it takes it for empty. So each has a
-- condition that only its own query states.
CREATE INDEX flows_open ON _qlog_jobs.flows (flow_id) WHERE state = 'open';
CREATE INDEX flows_open_since ON _qlog_jobs.flows (opened_at) WHERE ended_at IS NULL;
CREATE INDEX flows_alarms ON _qlog_jobs.flows (alarm_at) WHERE alarm_at IS NOT NULL;
CREATE INDEX flows_held ON _qlog_jobs.flows (held_since) WHERE held_since IS NOT NULL;
CREATE INDEX flows_refused ON _qlog_jobs.flows (queue_id, retried_at)
    WHERE error IS NOT NULL AND state <> 'cancelled';
CREATE INDEX steps_in_order ON _qlog_jobs.steps (message_id, consumer_group, kind, number)
    WHERE number > 0;
CREATE INDEX steps_by_fingerprint ON _qlog_jobs.steps (fingerprint) WHERE fingerprint IS NOT NULL;
CREATE INDEX steps_by_first_id ON _qlog_jobs.steps (first_id) WHERE first_id IS NOT NULL;

-- To shorten a file, vacuum takes an exclusive lock, which cancels the queries of a standby.
ALTER TABLE _qlog_jobs.known_queues SET (vacuum_truncate = off);
ALTER TABLE _qlog_jobs.notes SET (vacuum_truncate = off);
ALTER TABLE _qlog_jobs.outcomes SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.flows SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.members SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.restored_queues SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.steps SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.reports SET (vacuum_truncate = off, toast.vacuum_truncate = off);


---- Marks say how far upkeep has come. Losing them only makes it start from the beginning.

-- The position up to which the dead letters of a group have been read.
CREATE UNLOGGED TABLE _qlog_jobs.letter_marks (
    side_queue bigint PRIMARY KEY,
    next_position bigint NOT NULL);

-- Setting an unlogged sequence writes no WAL, leaves no dead row, and outlasts a rollback.
-- The first three spare upkeep the rows that it has deleted, but that an old snapshot keeps.
CREATE UNLOGGED SEQUENCE _qlog_jobs.notes_mark MINVALUE 0;          -- a transaction id
CREATE UNLOGGED SEQUENCE _qlog_jobs.outcomes_mark MINVALUE 0;       -- a time of expiry
CREATE UNLOGGED SEQUENCE _qlog_jobs.flows_mark MINVALUE 0;          -- a time of expiry
CREATE UNLOGGED SEQUENCE _qlog_jobs.look_back_mark MINVALUE 0;      -- the time of the last one
CREATE UNLOGGED SEQUENCE _qlog_jobs.queues_mark MINVALUE 0;         -- a queue_id
CREATE UNLOGGED SEQUENCE _qlog_jobs.sweep_mark MINVALUE 0;          -- the start of a flow_id
CREATE UNLOGGED SEQUENCE _qlog_jobs.steps_mark MINVALUE 0;          -- the start of a message_id
CREATE UNLOGGED SEQUENCE _qlog_jobs.subject_mark MINVALUE 0;        -- that of the note in work


---- What is used of qlog. These bind by oid, so qlog may be in any schema, and may move.

SELECT set_config('search_path', format('%s, pg_temp', extnamespace::regnamespace), true)
FROM pg_extension WHERE extname = 'qlog';

CREATE VIEW _qlog_jobs.messages WITH (security_invoker) AS
    SELECT queue, consumer_group, partition, message_id, place, state, attempt, visible_at,
        last_error, headers, dedup_id
    FROM qlog_messages;
CREATE VIEW _qlog_jobs.leases WITH (security_invoker) AS
    SELECT lease_id, queue, consumer_group, leased_at FROM qlog_leases;
CREATE VIEW _qlog_jobs.backlogs WITH (security_invoker) AS
    SELECT queue, depth + delayed + dead AS messages FROM qlog_stat_queues;
CREATE VIEW _qlog_jobs.moving_queues WITH (security_invoker) AS
    SELECT queue FROM qlog_dumped_queues WHERE left_behind IS NOT NULL;

CREATE FUNCTION _qlog_jobs.may(queue text, privilege text) RETURNS boolean STABLE
RETURN has_queue_privilege(queue, privilege);

CREATE FUNCTION _qlog_jobs.ack(lease bigint, ids uuid[], is_strict boolean) RETURNS bigint
RETURN queue_ack(lease, ids, is_strict);

CREATE FUNCTION _qlog_jobs.reject(lease bigint, ids uuid[], reason text) RETURNS bigint
RETURN queue_reject(lease, ids, reason);

CREATE FUNCTION _qlog_jobs.release(lease bigint, id uuid, delay interval) RETURNS bigint
RETURN queue_release(lease, ARRAY[id], delay::qlog_interval);

CREATE FUNCTION _qlog_jobs.redrive(queue text, group_name text, id uuid) RETURNS bigint
RETURN queue_redrive_1_1(queue, group_name, NULL::int, ARRAY[id], NULL::text, true);

-- Makes a waiting message due. One that no group has received yet can only be changed for all.
CREATE FUNCTION _qlog_jobs.wake(queue_name text, group_name text, id uuid) RETURNS void
BEGIN ATOMIC
    UPDATE qlog_messages SET visible_at = pg_catalog.clock_timestamp()
    WHERE queue = queue_name AND message_id = id AND state IN ('delayed', 'retrying')
        AND (consumer_group = group_name OR "position" IS NULL) AND visible_at > pg_catalog.clock_timestamp();
END;

-- A digest of all that a dump keeps of a message, which is not its id.
CREATE VIEW _qlog_jobs.fingerprints WITH (security_invoker) AS
    SELECT queue, consumer_group, message_id, visible_at,
        pg_catalog.sha256(pg_catalog.convert_to(
            row(payload, pg_catalog.encode(pg_catalog.sha256(payload_bytes), 'hex'), partition,
                headers, dedup_id)::text,
            pg_catalog.getdatabaseencoding())) AS fingerprint
    FROM qlog_messages;

CREATE FUNCTION _qlog_jobs.remove(queue text, ids uuid[]) RETURNS bigint
RETURN (SELECT pg_catalog.count(*) FROM queue_delete(queue, ids));

-- Reads the whole queue, and leaves dead letters, whose rows would need the privilege manage.
-- IS TRUE makes the list a hash table, where a join would search for each id.
CREATE FUNCTION _qlog_jobs.remove_by_scan(queue_name text, ids uuid[]) RETURNS void
BEGIN ATOMIC
    DELETE FROM qlog_messages
    WHERE queue = queue_name AND state <> 'dead' AND (message_id IN (SELECT pg_catalog.unnest(ids))) IS TRUE;
END;

CREATE FUNCTION _qlog_jobs.peek(queue text, id uuid)
RETURNS TABLE (partition text, dedup_id text, headers json) ROWS 1
BEGIN ATOMIC
    SELECT m.partition, m.dedup_id, m.headers FROM queue_peek_message(queue, id) AS m;
END;

CREATE FUNCTION _qlog_jobs.push(
    queue text, payloads json[], partitions text[], headers json[], dedup_ids text[] DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL, ttl interval DEFAULT NULL,
    on_duplicate text DEFAULT NULL) RETURNS uuid[]
RETURN ARRAY(SELECT queue_push_batch_1_1(
    queue, payloads::text[]::qlog_json[], partitions, dedup_ids, headers::text[]::qlog_json[],
    deliver_at, delay::qlog_interval, ttl::qlog_interval, on_duplicate));

SET LOCAL search_path = pg_catalog, pg_temp;


---- Lookups in qlog's library (src/pg/sql/jobs.c). None waits for a drop or a rename.

-- Returns qlog's id of the queue with this name, or 0.
CREATE FUNCTION _qlog_jobs.qlog_id_of(queue text) RETURNS bigint
LANGUAGE c STABLE STRICT AS '$libdir/qlog', 'qlog_jobs_id_of';

-- Describes a queue and the current role's privileges on it. All is NULL if it is gone.
CREATE FUNCTION _qlog_jobs.live_queue(
    INOUT qlog_id bigint, OUT queue text, OUT created_at timestamptz, OUT may_push boolean,
    OUT may_pop boolean, OUT may_manage boolean, OUT may_read boolean, OUT may_see boolean,
    OUT max_bytes bigint)
LANGUAGE c STABLE STRICT COST 50 AS '$libdir/qlog', 'qlog_jobs_queue';

-- Lists the committed groups of one queue or, given NULL, of all queues that have dead letters.
-- A group's letters lie in a side queue, below end_position. Both are NULL if it has none.
CREATE FUNCTION _qlog_jobs.groups_of(only_queue bigint)
RETURNS TABLE (qlog_id bigint, consumer_group text, side_queue bigint, end_position bigint)
LANGUAGE c ROWS 10 AS '$libdir/qlog', 'qlog_jobs_groups';

-- Lets the transaction commit only while the lease holds this message, and returns the lease.
CREATE FUNCTION _qlog_jobs.hold(lease bigint, id uuid) RETURNS bigint
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_hold';

-- All is NULL unless the transaction's last answer or hold was for this lease, and no repetition.
-- Only qlog_id is NULL if the lease has ended since. held_id is NULL after an answer.
CREATE FUNCTION _qlog_jobs.answered_lease(
    lease bigint, OUT qlog_id bigint, OUT created_at timestamptz, OUT consumer_group text,
    OUT held_id uuid)
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_lease';

-- Names the cluster, qlog's directory and the database.
CREATE FUNCTION _qlog_jobs.qlog_home() RETURNS text
LANGUAGE c STABLE AS '$libdir/qlog', 'qlog_jobs_home';


---- Which queue a row belongs to

-- The value changes with whatever may create the queues anew: a restore, a clone or pg_upgrade.
-- The oid of the table tells of a restore into the same database.
CREATE FUNCTION _qlog_jobs.home() RETURNS text STABLE
RETURN _qlog_jobs.qlog_home() || '/' || '_qlog_jobs.flows'::regclass::oid::text;

-- Returns qlog's id of a queue that the stored id and time of creation have not found.
CREATE FUNCTION _qlog_jobs.search_queue(known _qlog_jobs.known_queues) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    namesake bigint;
BEGIN
    -- A queue that was not committed when it got its id has no time yet.
    IF known.home = home() AND known.created_at IS NULL THEN
        RETURN (live_queue(known.qlog_id)).qlog_id;
    ELSIF known.missing_since IS NOT NULL THEN
        RETURN NULL;
    END IF;
    namesake := nullif(qlog_id_of(known.name), 0);

    -- In a copy only the name is left. At home, a queue that is replicated from now on gets a new
    -- id and keeps its time; a queue with another time is the successor of a dropped one.
    IF known.home IS DISTINCT FROM home()
        OR (live_queue(namesake)).created_at = known.created_at THEN
        RETURN namesake;
    END IF;
    RETURN NULL;
END $$;

-- Is this database a logical subscriber that gets the flows of another?
CREATE FUNCTION _qlog_jobs.is_subscriber() RETURNS boolean STABLE
RETURN EXISTS (SELECT FROM pg_catalog.pg_subscription_rel
               WHERE srrelid = '_qlog_jobs.flows'::regclass::oid);

-- Has a row for each id. The columns from qlog_id on are NULL if the queue is gone. A flow lives
-- only where its id is native, and only there is a member without a message lost.
CREATE VIEW _qlog_jobs.queues AS
    SELECT queue_id, name AS last_name, missing_since,
        CASE WHEN is_copy THEN false
             WHEN home = _qlog_jobs.home() THEN true
             -- The very queue has come along, as with qlog_adopt(). That is a move, unless the
             -- original goes on and publishes its flows.
             WHEN (_qlog_jobs.live_queue(present_id)).created_at = created_at
                 THEN NOT _qlog_jobs.is_subscriber()
             ELSE false END AS is_native,
        (_qlog_jobs.live_queue(present_id)).*
    FROM (SELECT k.*, CASE WHEN (_qlog_jobs.live_queue(k.qlog_id)).created_at = k.created_at
                           THEN k.qlog_id ELSE _qlog_jobs.search_queue(k) END AS present_id
          FROM _qlog_jobs.known_queues AS k) AS k;

CREATE OR REPLACE VIEW @extschema@.job_queues WITH (security_invoker) AS
    SELECT queue, queue_id FROM _qlog_jobs.queues WHERE may_see;
COMMENT ON VIEW @extschema@.job_queues IS
'Lists the ids under which job_outcomes indexes each queue. A queue can have several.';

-- Returns all ids of the queue with this id of qlog's.
CREATE FUNCTION _qlog_jobs.ids_of(of_queue bigint) RETURNS int[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    candidates int[] := ARRAY(
        SELECT queue_id FROM known_queues WHERE qlog_id = of_queue UNION ALL
        SELECT queue_id FROM known_queues WHERE name = (live_queue(of_queue)).queue);
BEGIN
    RETURN ARRAY(SELECT queue_id FROM queues
                 WHERE queue_id = ANY (candidates) AND qlog_id = of_queue);
END $$;

-- Brings the rows of these ids up to date, because a dump can rely on nothing but the names.
-- Returns whether any has changed.
CREATE FUNCTION _qlog_jobs.follow_queues(ids int[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    here text := home();
    known known_queues;
    live record;
    has_changed boolean := false;
BEGIN
    FOR known IN
        SELECT * FROM known_queues AS k WHERE queue_id = ANY (ids) AND NOT coalesce(
            k.home = here AND k.missing_since IS NULL
            AND (live_queue(k.qlog_id)).created_at = k.created_at
            AND (live_queue(k.qlog_id)).queue = k.name, false)
    LOOP
        SELECT qlog_id, queue, created_at, is_native INTO live
        FROM queues WHERE queue_id = known.queue_id;

        -- A drop is noted once. Away from home, a missing queue may yet be restored.
        CONTINUE WHEN live.qlog_id IS NULL
            AND (known.missing_since IS NOT NULL OR known.home IS DISTINCT FROM here);
        PERFORM FROM known_queues WHERE queue_id = known.queue_id FOR UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        has_changed := true;
        IF live.qlog_id IS NULL THEN
            UPDATE known_queues SET missing_since = now() WHERE queue_id = known.queue_id;
            CONTINUE;
        END IF;

        UPDATE known_queues
        SET name = live.queue, qlog_id = live.qlog_id, created_at = live.created_at, home = here,
            missing_since = NULL, is_copy = NOT live.is_native
        WHERE queue_id = known.queue_id;
    END LOOP;
    RETURN has_changed;
END $$;

-- Returns a native id of a queue, which is made if there is none.
CREATE FUNCTION _qlog_jobs.register(of_queue bigint) RETURNS int
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    live record := live_queue(of_queue);
    id int;
BEGIN
    SELECT queue_id INTO id FROM known_queues
    WHERE qlog_id = of_queue AND home = home() AND NOT is_copy
        AND created_at IS NOT DISTINCT FROM live.created_at;
    IF FOUND THEN
        RETURN id;
    ELSIF live.queue IS NULL THEN
        RAISE undefined_object USING MESSAGE = 'the queue has been dropped';
    END IF;
    PERFORM follow_queues(ids_of(of_queue));
    SELECT min(queue_id) INTO id FROM queues WHERE queue_id = ANY (ids_of(of_queue)) AND is_native;

    -- Ids are random, so that those of a publisher or a dump do not meet ours. Version 1.3 has
    -- counted up from 1.
    WHILE id IS NULL LOOP
        INSERT INTO known_queues (queue_id, name, home, created_at, qlog_id)
        VALUES (1000000 + abs(uuid_hash(gen_random_uuid())::bigint) % 2000000000,
                live.queue, home(), live.created_at, of_queue)
        ON CONFLICT DO NOTHING RETURNING queue_id INTO id;
    END LOOP;
    RETURN id;
END $$;

-- Checks the privilege push, pop, manage or read, and returns qlog's id of the queue.
CREATE FUNCTION _qlog_jobs.use_queue(queue text, privilege text) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    needed text := replace(privilege, 'read', 'pop');
BEGIN
    IF queue IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "queue" must not be null';
    ELSIF may(queue, needed) OR (privilege = 'read' AND pg_has_role('pg_read_all_data', 'USAGE'))
    THEN
        RETURN qlog_id_of(queue);
    END IF;
    RAISE insufficient_privilege USING MESSAGE = format('permission denied for queue "%s"', queue),
        HINT = format('The call needs the privilege %s, which queue_grant() gives.', needed);
END $$;


---- Reading outcomes

ALTER TABLE _qlog_jobs.outcomes_to_list ENABLE ROW LEVEL SECURITY;
CREATE POLICY reading ON _qlog_jobs.outcomes_to_list FOR SELECT
    USING (queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE may_read));

-- Shows nothing of a row but its address, and its result if the role may read that.
CREATE VIEW _qlog_jobs.results AS
    SELECT ctid AS address,
        CASE WHEN queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE may_read)
             THEN result END AS result
    FROM _qlog_jobs.outcomes;

CREATE OR REPLACE VIEW @extschema@.job_outcomes WITH (security_invoker) AS
    SELECT q.queue, o.consumer_group, o.partition, o.message_id, o.attempt, o.started_at,
        o.finished_at, o.expires_at,
        (SELECT r.result FROM _qlog_jobs.results AS r WHERE r.address = o.ctid) AS result,
        o.queue_id
    FROM _qlog_jobs.outcomes_to_list AS o JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE q.may_read AND o.expires_at > statement_timestamp();
COMMENT ON VIEW @extschema@.job_outcomes IS
'Has a row for each job that a consumer group has finished with an outcome, until it expires.
A role sees the queues on which it has the privilege pop.';

-- For a lookup by id. OFFSET 0 makes it check only the queues of the rows that it finds.
CREATE VIEW _qlog_jobs.outcomes_to_read WITH (security_barrier) AS
    SELECT o.*, q.qlog_id
    FROM _qlog_jobs.outcomes AS o,
        LATERAL (SELECT qlog_id FROM _qlog_jobs.queues
                 WHERE queue_id = o.queue_id AND may_read OFFSET 0) AS q;

-- Returns the newest outcome of each id, even if it has expired.
CREATE FUNCTION _qlog_jobs.outcomes_of(of_queue bigint, group_name text, ids uuid[])
RETURNS _qlog_jobs.outcomes_to_read[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT ON (message_id) o FROM outcomes_to_read AS o
                 WHERE message_id = ANY (ids) AND qlog_id = of_queue AND consumer_group = group_name
                 ORDER BY message_id, finished_at DESC);
END $$;

-- The same with a new snapshot, at any isolation level. Messages have no old versions, so an older
-- snapshot would find a job that has just finished in neither place.
CREATE FUNCTION _qlog_jobs.latest_outcomes_of(of_queue bigint, group_name text, ids uuid[])
RETURNS _qlog_jobs.outcomes_to_read[]
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_latest_outcomes';


---- Acks

CREATE FUNCTION _qlog_jobs.refuse_keep(keep interval) RETURNS interval LANGUAGE plpgsql AS $$
BEGIN
    RAISE invalid_parameter_value USING MESSAGE = format('cannot keep outcomes for %s', keep),
        HINT = 'Give 1 second to 36,500 days.';
END $$;

-- Returns the time in seconds, so that a day has 24 hours in every time zone.
CREATE FUNCTION _qlog_jobs.checked_keep(keep interval) RETURNS interval
RETURN CASE WHEN keep < '1 s' OR keep > '36500 days' THEN _qlog_jobs.refuse_keep(keep)
            ELSE make_interval(secs => date_part('epoch', coalesce(keep, '1 day'))) END;

-- Returns why a text cannot be stored, or NULL.
CREATE FUNCTION _qlog_jobs.fault_of(value text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    parsed json;
    detail text;
BEGIN
    IF octet_length(value) > 1048576 THEN
        RETURN format('has %s bytes, and the limit is 1048576', octet_length(value));
    END IF;
    parsed := value::json;
    RETURN NULL;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
    GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
    RETURN 'is not JSON: ' || coalesce(nullif(detail, ''), SQLERRM);
END $$;

-- Stores the outcomes of jobs that the transaction has just acknowledged, or raises an error.
-- That ack has proved the privilege pop, and its lease gives the queue and the group.
CREATE FUNCTION _qlog_jobs.store_outcomes(
    lease_id bigint, acked bigint, ids uuid[], results json[], attempts int[], partitions text[],
    elapsed float8[], keep interval) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_bitmapscan = off                 -- A plain index scan starts faster, and needs no sort.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    finished timestamptz := clock_timestamp();
    own_id int;
    has_members boolean;
BEGIN
    -- The ack may count more messages than ids: a redrive can put a job into a lease twice.
    IF lease.qlog_id IS NULL OR acked < cardinality(ids) THEN
        IF ids = '{}' THEN
            RETURN 0;
        END IF;
        PERFORM refuse_outcomes(lease.consumer_group IS NULL, lease.qlog_id IS NULL);
    END IF;

    -- One query serves the usual job. A queue without an id, or with a copied one, needs more.
    SELECT CASE WHEN NOT k.is_copy THEN k.queue_id END,
        EXISTS (SELECT FROM members WHERE message_id = ANY (ids))
    INTO own_id, has_members
    FROM known_queues AS k WHERE k.qlog_id = lease.qlog_id AND k.created_at = lease.created_at
    ORDER BY k.is_copy DESC;
    IF own_id IS NULL THEN
        own_id := register(lease.qlog_id);
        has_members := true;
        PERFORM relink_acked(lease.qlog_id, lease.consumer_group, ids);
    END IF;

    -- Both copies of such a job may be named, and get one outcome.
    INSERT INTO outcomes (message_id, started_at, finished_at, expires_at, queue_id, attempt,
                          consumer_group, partition, result)
    SELECT DISTINCT ON (1)
        unnest(ids), finished - make_interval(secs => unnest(elapsed)), finished,
        finished + keep, own_id, unnest(attempts), lease.consumer_group, unnest(partitions),
        unnest(results);

    -- Each member has a row of its own, so the commits of a flow do not take turns.
    IF has_members THEN
        WITH done AS (
            UPDATE members
            SET state = 'done', result = results[array_position(ids, message_id)]
            WHERE message_id = ANY (ids) AND consumer_group = lease.consumer_group
                AND (state = 'pending') IS TRUE     -- IS TRUE rules out the index by state.
                AND (queue_id = own_id OR queue_id = ANY (ids_of(lease.qlog_id)))
            RETURNING flow_id)
        INSERT INTO notes (kind, subject) SELECT 'flow', flow_id FROM done ON CONFLICT DO NOTHING;
    END IF;

    -- A pop can return a message that is newer than the snapshot of its transaction.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        INSERT INTO notes (kind, subject) SELECT 'ack', unnest(ids) ON CONFLICT DO NOTHING;
    END IF;
    RETURN acked;
END $$;

CREATE FUNCTION _qlog_jobs.refuse_outcomes(is_repeated boolean, is_lease_gone boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF is_repeated THEN
        RAISE SQLSTATE 'QL002' USING MESSAGE = 'these jobs were acknowledged before',
            HINT = 'Roll back. Their outcomes have committed with the first ack.';
    ELSIF is_lease_gone THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'the lease has ended during the ack';
    END IF;
    RAISE SQLSTATE 'QL001' USING MESSAGE = 'a job is acknowledged twice',
        HINT = 'Name each message once.';
END $$;

-- Acknowledges jobs one by one. It rejects those with a bad result, and skips those that are gone.
CREATE FUNCTION _qlog_jobs.ack_each(
    queue text, lease bigint, ids uuid[], results text[], attempts int[], partitions text[],
    elapsed float8[], keep interval) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    acked bigint := 0;
    fault text;
BEGIN
    FOR i IN 1 .. cardinality(ids) LOOP
        BEGIN
            fault := fault_of(results[i]);
            IF fault IS NULL THEN
                acked := acked + store_outcomes(lease, ack(lease, ids[i:i], true), ids[i:i],
                    results[i:i]::json[], attempts[i:i], partitions[i:i], elapsed[i:i], keep);
            ELSIF reject(lease, ids[i:i], 'the result ' || fault) > 0 THEN
                RAISE WARNING 'a job of queue "%" is rejected, because its result cannot be stored',
                    queue;
            END IF;
        EXCEPTION WHEN SQLSTATE 'QL001' THEN
            NULL; -- As in queue_ack, a message that has left the lease is not counted.
        END;
    END LOOP;
    RETURN acked;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_ack_batch(
    queue text, lease_id bigint, message_ids uuid[], results text[] DEFAULT NULL,
    attempts int[] DEFAULT NULL, partitions text[] DEFAULT NULL, elapsed float8[] DEFAULT NULL,
    consumer_group text DEFAULT NULL, keep interval DEFAULT NULL, strict boolean DEFAULT false)
RETURNS bigint LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    jobs int := cardinality(message_ids);
    fault text;
BEGIN
    IF queue IS NULL OR lease_id IS NULL OR message_ids IS NULL THEN
        RAISE null_value_not_allowed
            USING MESSAGE = 'arguments "queue", "lease_id" and "message_ids" must not be null';
    -- The first two arrays are read by subscript, so they must be flat and begin at 1.
    ELSIF format('[1:%s]', jobs) <> ANY (ARRAY[array_dims(message_ids), array_dims(results)])
        OR jobs <> ANY (ARRAY[cardinality(results), cardinality(attempts), cardinality(partitions),
                              cardinality(elapsed)]) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the arrays must have one element for each message';
    END IF;
    keep := checked_keep(keep);

    -- Small results need no look at each of them, and a strict call needs no savepoint.
    IF octet_length(array_to_string(results, '')) > 1048576 THEN
        fault := (SELECT min(fault_of(r)) FROM unnest(results) AS r);
    END IF;
    IF "strict" AND fault IS NULL THEN
        RETURN store_outcomes(lease_id, ack(lease_id, message_ids, true), message_ids,
                              results::json[], attempts, partitions, elapsed, keep);
    ELSIF "strict" THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the result ' || fault,
            HINT = 'Roll back, and call queue_reject().';
    ELSIF fault IS NULL THEN
        BEGIN
            RETURN store_outcomes(lease_id, ack(lease_id, message_ids, true), message_ids,
                                  results::json[], attempts, partitions, elapsed, keep);
        EXCEPTION WHEN SQLSTATE 'QL001' OR invalid_text_representation OR statement_too_complex THEN
            NULL; -- ack_each finds out which jobs are concerned.
        END;
    END IF;
    RETURN ack_each(queue, lease_id, message_ids, results, attempts, partitions, elapsed, keep);
END $$;
COMMENT ON FUNCTION @extschema@.job_ack_batch(
    text, bigint, uuid[], text[], int[], text[], float8[], text, interval, boolean) IS
'Acknowledges jobs of one lease and stores their outcomes at COMMIT, and returns their number.
They count for the queue and the group of the lease.
The caller supplies what job_ack looks up, which makes it much faster.';

CREATE OR REPLACE FUNCTION @extschema@.job_ack(
    lease_id bigint, message_id uuid, result text DEFAULT NULL, keep interval DEFAULT NULL,
    strict boolean DEFAULT false) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    lease leases;
    message record;
BEGIN
    SELECT * INTO lease FROM leases AS l WHERE l.lease_id = job_ack.lease_id;
    IF NOT FOUND THEN
        -- The ack is late, repeated or not allowed.
        RETURN ack(lease_id, ARRAY[message_id], "strict");
    END IF;
    SELECT m.attempt, m.partition INTO message FROM messages AS m
    WHERE m.queue = lease.queue AND m.consumer_group = lease.consumer_group
        AND m.message_id = job_ack.message_id;
    RETURN @extschema@.job_ack_batch(
        lease.queue, lease_id, ARRAY[message_id], ARRAY[result], ARRAY[message.attempt],
        ARRAY[message.partition], ARRAY[date_part('epoch', clock_timestamp() - lease.leased_at)],
        lease.consumer_group, keep, "strict");
END $$;
COMMENT ON FUNCTION @extschema@.job_ack(bigint, uuid, text, interval, boolean) IS
'Acknowledges a job and stores its outcome at COMMIT.
Returns 1, or 0 if the lease is gone or the result cannot be stored, which rejects the job.
With strict, both cases raise an error instead.';


---- Reading the records of a long job

-- Whoever may read a job's queue may read its records.
CREATE VIEW _qlog_jobs.steps_to_read WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.steps AS s
    WHERE (SELECT q.may_read FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

-- Nothing is written when a sleep ends.
CREATE FUNCTION _qlog_jobs.state_now(kind text, state text, deadline timestamptz) RETURNS text
RETURN CASE WHEN kind = 'sleep' AND deadline <= clock_timestamp() THEN 'done' ELSE state END;

CREATE FUNCTION @extschema@.job_steps(queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    PERFORM use_queue(queue, 'read');
    RETURN QUERY
    SELECT s.kind, s.name, state_now(s.kind, s.state, s.deadline), s.result, s.deadline,
        s.recorded_at
    FROM steps_to_read AS s
    WHERE s.message_id = (SELECT present_id(job_steps.message_id))
        AND s.consumer_group = coalesce(job_steps.consumer_group, '')
    ORDER BY s.recorded_at, s.number;
END $$;
COMMENT ON FUNCTION @extschema@.job_steps(text, uuid, text) IS
'Lists the steps, sleeps and events of an unfinished job, oldest first.
It needs the privilege pop.';


---- Writing them. These functions act as their owner, for the job that hold() has just named.

CREATE FUNCTION _qlog_jobs.refuse_unheld() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'QL001' USING MESSAGE = 'the lease does not hold the job any more';
END $$;

CREATE FUNCTION _qlog_jobs.checked_name(name text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF name IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "name" must not be null';
    ELSIF name = '' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the name of a step, sleep or event must not be empty';
    ELSIF octet_length(name) > 200 THEN
        RAISE program_limit_exceeded USING MESSAGE = format(
            'the name "%s..." has %s bytes, and the limit is 200', left(name, 40),
            octet_length(name));
    END IF;
    RETURN name;
END $$;

-- Returns total_bytes, or raises an error if a job may not get this record.
CREATE FUNCTION _qlog_jobs.checked_total(
    kind text, name text, bytes int, number int, total_bytes bigint) RETURNS int
LANGUAGE plpgsql AS $$
DECLARE
    most int := CASE kind WHEN 'event' THEN 1000 ELSE 100000 END;
BEGIN
    name := checked_name(name);
    IF bytes > 1048576 THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('the value of %s "%s" has %s bytes, and the limit is 1048576',
                             kind, name, bytes),
            HINT = 'Store the data in a table, and pass its key.';
    ELSIF number > most THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('%s "%s" is one too many: the limit is %s %ss in a job',
                             kind, name, most, kind),
            HINT = 'Let the job push a successor that goes on with the work.';
    ELSIF total_bytes > 67108864 THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('with "%s", the %ss of the job have %s bytes, and the limit is %s',
                             name, kind, total_bytes, 67108864),
            HINT = 'Store the data in a table, and pass its key.';
    END IF;
    RETURN total_bytes;
END $$;

CREATE FUNCTION _qlog_jobs.fingerprint_of(of_queue bigint, id uuid) RETURNS bytea
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
BEGIN
    RETURN (SELECT fingerprint FROM fingerprints
            WHERE queue = queue_name AND message_id = id LIMIT 1);
END $$;

-- Adds a record within the limits. Returns false if the job has one of this kind and name.
CREATE FUNCTION _qlog_jobs.add_record(
    of_queue bigint, id uuid, group_name text, of_kind text, new_name text, new_state text,
    value text, ends_at timestamptz) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    bytes int := coalesce(octet_length(value), 0);
    counted int;
    total int;
    own_id int;
    digest bytea;
BEGIN
    SELECT number, total_bytes, queue_id INTO counted, total, own_id FROM steps
    WHERE message_id = id AND consumer_group = group_name AND kind = of_kind AND number > 0
    ORDER BY number DESC LIMIT 1;
    IF NOT FOUND THEN
        counted := 0;
        total := 0;
        own_id := register(of_queue);
        digest := fingerprint_of(of_queue, id);
    ELSIF of_kind = 'event' THEN
        -- An event may fill an earlier wait, so the last one need not have the total.
        total := bytes_of_events(id, group_name);
    END IF;
    total := checked_total(of_kind, new_name, bytes, counted + 1, total::bigint + bytes);
    INSERT INTO steps (message_id, recorded_at, deadline, queue_id, number, total_bytes,
                       consumer_group, kind, name, state, result, fingerprint)
    VALUES (id, clock_timestamp(), ends_at, own_id, counted + 1, total, group_name, of_kind,
            new_name, new_state, value::json, digest)
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

CREATE FUNCTION _qlog_jobs.store_step(lease_id bigint, name text, result text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_sort = off                       -- The last step must come from the index.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
BEGIN
    IF lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        PERFORM refuse_unheld();
    ELSIF NOT add_record(lease.qlog_id, lease.held_id, lease.consumer_group, 'step', name, 'done',
                         result, NULL) THEN
        RAISE unique_violation USING MESSAGE = format('step "%s" is done already', name),
            HINT = 'Roll back, and skip the steps that job_resume() returns.';
    END IF;
END $$;

CREATE FUNCTION @extschema@.job_step(lease_id bigint, message_id uuid, name text, result text DEFAULT NULL)
RETURNS void
RETURN _qlog_jobs.store_step(_qlog_jobs.hold(lease_id, message_id), name, result);
COMMENT ON FUNCTION @extschema@.job_step(bigint, uuid, text, text) IS
'Stores a step of a job with its result, which is JSON as text.
The transaction then commits only while the lease holds the job.';


---- Resuming a job

-- A dump gives each message a new id, under which it would repeat its steps. Until
-- qlog_finish_move() has linked the two, this holds a job that may have come with records.
CREATE FUNCTION _qlog_jobs.hold_back_copy(of_queue bigint, id uuid) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
    copied_ids int[];
    is_held boolean;
BEGIN
    -- A restore may load the messages before the records.
    SELECT EXISTS (SELECT FROM restored_queues WHERE name = queue_name AND home = home()),
        ARRAY(SELECT queue_id FROM known_queues
              WHERE name = queue_name AND (is_copy OR home IS DISTINCT FROM home()))
    INTO is_held, copied_ids;

    -- A subscriber has the records of its publisher, but never the messages.
    IF NOT is_held AND copied_ids <> '{}' AND NOT is_subscriber() THEN
        is_held := EXISTS (
            SELECT FROM steps JOIN queues AS q USING (queue_id)
            WHERE fingerprint = (SELECT fingerprint_of(of_queue, id))
                AND queue_id = ANY (copied_ids) AND NOT q.is_native);
    END IF;
    IF is_held THEN
        PERFORM refuse_copy(queue_name);
    END IF;
END $$;

CREATE FUNCTION _qlog_jobs.refuse_copy(queue_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'QL004' USING
        MESSAGE = format('a job of queue "%s" is held, because it may have come from another '
                         'database, where it has done some steps', queue_name),
        HINT = 'Once the restore has ended, let the owner of the database call qlog_finish_move().';
END $$;

CREATE FUNCTION _qlog_jobs.load_records(lease_id bigint)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
BEGIN
    IF lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        PERFORM refuse_unheld();
    END IF;
    RETURN QUERY
    SELECT s.kind, s.name, state_now(s.kind, s.state, s.deadline), s.result, s.deadline,
        s.recorded_at
    FROM steps AS s WHERE s.message_id = lease.held_id AND s.consumer_group = lease.consumer_group
    ORDER BY s.recorded_at, s.number;
    IF NOT FOUND THEN
        PERFORM hold_back_copy(lease.qlog_id, lease.held_id);
    END IF;
END $$;

CREATE FUNCTION @extschema@.job_resume(lease_id bigint, message_id uuid)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz) LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT * FROM _qlog_jobs.load_records(_qlog_jobs.hold(lease_id, message_id));
END $$;
COMMENT ON FUNCTION @extschema@.job_resume(bigint, uuid) IS
'Returns the steps, sleeps and events of a leased job, so that its worker can skip what is done.
It raises QL004 if the job is held after a restore.';


---- Removing the records

CREATE FUNCTION @extschema@.job_forget_steps(lease_id bigint, message_id uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
BEGIN
    -- The ack proves the privilege pop. Without it, the job would repeat its steps.
    IF lease.qlog_id IS NULL OR lease.held_id IS NOT NULL THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'this transaction has not acknowledged the job',
            HINT = 'Call job_forget_steps() right after the ack, in its transaction.';
    END IF;
    DELETE FROM steps AS s
    WHERE s.message_id = job_forget_steps.message_id AND s.consumer_group = lease.consumer_group
        AND s.queue_id = ANY (ARRAY(SELECT queue_id FROM known_queues
                                    WHERE qlog_id = lease.qlog_id));
END $$;
COMMENT ON FUNCTION @extschema@.job_forget_steps(bigint, uuid) IS
'Deletes the records of a job that this transaction has just acknowledged.
Without this call, job_upkeep deletes them later.';

CREATE VIEW _qlog_jobs.steps_to_delete WITH (security_barrier) AS
    SELECT message_id, consumer_group FROM _qlog_jobs.steps AS s
    WHERE (SELECT q.may_manage FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

CREATE FUNCTION @extschema@.job_restart(queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF current_setting('transaction_isolation') <> 'read committed' THEN
        -- An older snapshot would miss the job's last steps.
        RAISE invalid_transaction_state USING MESSAGE = 'job_restart() needs READ COMMITTED',
            HINT = 'Call it in a transaction of its own.';
    END IF;
    PERFORM use_queue(queue, 'manage');
    message_id := present_id(message_id);
    IF redrive(queue, consumer_group, message_id) = 0 THEN
        RETURN false;
    END IF;
    DELETE FROM steps_to_delete AS s
    WHERE s.message_id = job_restart.message_id
        AND s.consumer_group = coalesce(job_restart.consumer_group, '');
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.job_restart(text, uuid, text) IS
'Starts a dead job afresh: deletes its steps, sleeps and events, and redrives it.
Returns false if the job is no dead letter. It needs the privilege manage.';


---- Sleeps and waits
--
-- A wait and the event of its name are one record, whose row lock orders the worker and the sender.
-- If the sender comes second, it finds the job asleep and wakes it. If it comes first, job_suspend
-- sees the event, or the lock.

CREATE FUNCTION _qlog_jobs.bytes_of_events(id uuid, group_name text) RETURNS int
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT coalesce(max(total_bytes), 0) FROM steps
            WHERE message_id = id AND consumer_group = group_name AND kind = 'event');
END $$;

-- Makes the record of a sleep or a wait if there is none, and says how it stands.
CREATE FUNCTION _qlog_jobs.store_wait(
    lease_id bigint, of_kind text, of_name text, ends_at timestamptz, OUT state text,
    OUT result json)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_sort = off                       -- The last record must come from the index.
SET lock_timeout = '100 ms'                 -- A sender's long transaction must hold no worker.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    wait steps;
BEGIN
    IF lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        PERFORM refuse_unheld();
    END IF;
    LOOP
        wait := find_record(lease.held_id, lease.consumer_group, of_kind, of_name);
        IF wait.state IS NULL THEN
            PERFORM add_record(lease.qlog_id, lease.held_id, lease.consumer_group, of_kind, of_name,
                               'waiting', NULL, nullif(ends_at, 'infinity'));
        ELSIF of_kind = 'event' AND wait.state = 'waiting' AND wait.deadline <= clock_timestamp()
        THEN
            PERFORM end_wait(wait, 'timed out', NULL);
        ELSE
            EXIT;
        END IF;
    END LOOP;
    state := state_now(wait.kind, wait.state, wait.deadline);
    result := wait.result;
EXCEPTION WHEN lock_not_available THEN
    state := 'waiting'; -- job_suspend lets the job look again soon.
END $$;

CREATE FUNCTION _qlog_jobs.find_record(id uuid, group_name text, of_kind text, of_name text)
RETURNS _qlog_jobs.steps LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT s FROM steps AS s
            WHERE message_id = id AND consumer_group = group_name AND kind = of_kind
                AND name = of_name);
END $$;

-- Gives a wait its event or its timeout. Returns false if another transaction was faster.
CREATE FUNCTION _qlog_jobs.end_wait(wait _qlog_jobs.steps, new_state text, payload json)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    bytes int := coalesce(octet_length(payload::text), 0);
    total bigint := bytes_of_events(wait.message_id, wait.consumer_group)::bigint + bytes;
BEGIN
    total := checked_total('event', wait.name, bytes, 1, total);
    UPDATE steps SET state = new_state, result = payload, total_bytes = total
    WHERE message_id = wait.message_id AND consumer_group = wait.consumer_group AND kind = 'event'
        AND name = wait.name AND state = 'waiting';
    RETURN FOUND;
END $$;

CREATE FUNCTION @extschema@.job_sleep(
    lease_id bigint, message_id uuid, name text, delay interval DEFAULT NULL,
    until timestamptz DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF (delay IS NULL) = (until IS NULL) OR NOT isfinite(coalesce(until, now() + delay)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a sleep needs one finite end',
            HINT = 'Give either "delay" or "until".';
    END IF;
    RETURN (store_wait(hold(lease_id, message_id), 'sleep', name,
                       coalesce(until, clock_timestamp() + delay))).state = 'done';
END $$;
COMMENT ON FUNCTION @extschema@.job_sleep(bigint, uuid, text, interval, timestamptz) IS
'Stores the end of a job''s sleep at the first call, and returns whether that time has come.
If not, commit and call job_suspend.';

CREATE FUNCTION @extschema@.job_wait_for(
    lease_id bigint, message_id uuid, name text, timeout interval DEFAULT NULL, OUT state text,
    OUT result json) LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    SELECT w.state, w.result INTO state, result
    FROM store_wait(hold(lease_id, message_id), 'event', name, clock_timestamp() + timeout) AS w;
END $$;
COMMENT ON FUNCTION @extschema@.job_wait_for(bigint, uuid, text, interval) IS
'Returns the state of a job''s wait for an event: done with its payload, timed out, or waiting.
If it is waiting, commit and call job_suspend. Without a timeout, the job waits for ever.';

-- Returns for how long the held job can be away. The caller releases it while the lock lasts.
CREATE FUNCTION _qlog_jobs.lock_wait(lease_id bigint, of_name text) RETURNS interval
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
DECLARE
    lease record := answered_lease(lease_id);
    wait steps := find_record(lease.held_id, lease.consumer_group, 'sleep', of_name);
    has_slept boolean := wait.state IS NOT NULL;
BEGIN
    IF state_now('sleep', wait.state, wait.deadline) IS DISTINCT FROM 'waiting' THEN
        SELECT * INTO wait FROM steps
        WHERE message_id = lease.held_id AND consumer_group = lease.consumer_group
            AND kind = 'event' AND name = of_name
        FOR SHARE NOWAIT;
        IF NOT FOUND AND NOT has_slept THEN
            RAISE lock_not_available; -- A sender has kept the wait from being stored.
        ELSIF wait.state IS DISTINCT FROM 'waiting' THEN
            RETURN '0';
        END IF;
    END IF;

    -- A release takes at most a year. A job that wakes early goes to sleep again.
    RETURN greatest(least(wait.deadline - clock_timestamp(), '364 days'), '0');
END $$;

CREATE FUNCTION @extschema@.job_suspend(lease_id bigint, message_id uuid, name text) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    released bigint;
BEGIN
    name := checked_name(name);

    -- The release would fail this transaction's COMMIT, and leave the job asleep without its wait.
    IF (answered_lease(lease_id)).held_id = message_id THEN
        RAISE active_sql_transaction
            USING MESSAGE = 'job_suspend() needs a transaction of its own',
                  HINT = 'Commit the call of job_sleep() or job_wait_for() first.';
    END IF;
    released := release(lease_id, message_id, lock_wait(hold(lease_id, message_id), name));

    -- This undoes the hold, which would fail the COMMIT. A release is never undone.
    RAISE no_data_found;
EXCEPTION
    WHEN no_data_found THEN
        RETURN released;
    WHEN SQLSTATE 'QL001' THEN
        RETURN 0;
    WHEN lock_not_available OR serialization_failure THEN
        -- A sender is at work. It has found the job awake, so the job must look again by itself.
        RETURN release(lease_id, message_id, '250 ms');
END $$;
COMMENT ON FUNCTION @extschema@.job_suspend(bigint, uuid, text) IS
'Releases a job until its sleep or wait of this name ends, which costs no attempt.
Returns 1, or 0 if the lease is gone.';


---- Sending an event

-- An insert here sends an event. The first trigger checks the caller's privileges, and the second
-- does the work with those of its owner.
CREATE VIEW _qlog_jobs.events_to_send AS
    SELECT NULL::text AS queue, NULL::uuid AS message_id, NULL::text AS consumer_group,
        NULL::text AS name, NULL::json AS payload, NULL::text AS answer;

CREATE FUNCTION _qlog_jobs.check_sender() RETURNS trigger
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NEW.queue IS NULL OR NOT (may(NEW.queue, 'pop') OR may(NEW.queue, 'manage')) THEN
        PERFORM use_queue(NEW.queue, 'push');
    END IF;
    IF NEW.message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF json_typeof(NEW.payload) = 'null' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the payload of an event must not be null',
            HINT = 'The job would take it for a timeout. Leave the payload out to send true.';
    END IF;
    NEW.name := checked_name(NEW.name);
    RETURN NEW;
END $$;

-- Stores an event, wakes the job if it waits for it, and returns sent, duplicate or late.
CREATE FUNCTION _qlog_jobs.deliver_event(
    of_queue bigint, id uuid, group_name text, of_name text, payload json) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    wait steps;
BEGIN
    -- A second round follows if the worker or another sender has written the record meanwhile.
    LOOP
        wait := find_record(id, group_name, 'event', of_name);
        IF wait.state IS NULL THEN
            EXIT WHEN add_record(of_queue, id, group_name, 'event', of_name, 'done', payload::text,
                                 NULL);
        ELSIF wait.state = 'done' THEN
            RETURN 'duplicate';
        ELSIF wait.state = 'timed out' OR wait.deadline <= clock_timestamp() THEN
            RETURN 'late';
        ELSIF end_wait(wait, 'done', payload) THEN
            PERFORM wake((live_queue(of_queue)).queue, group_name, id);
            EXIT;
        END IF;
    END LOOP;
    RETURN 'sent';
END $$;

CREATE FUNCTION _qlog_jobs.send_event() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    of_queue bigint := qlog_id_of(NEW.queue);
    group_name text := coalesce(NEW.consumer_group, '');
    id uuid := present_id(NEW.message_id);
    job_state text := (SELECT state FROM find_jobs(of_queue, NEW.queue, group_name, ARRAY[id]));
    own_id int := (SELECT queue_id FROM steps
                   WHERE message_id = id AND consumer_group = group_name LIMIT 1);
BEGIN
    IF job_state IN ('done', 'unknown') THEN
        -- In a copy, the job may be there under a new id.
        IF EXISTS (SELECT FROM queues WHERE queue_id = own_id AND NOT is_native) THEN
            PERFORM refuse_copy(NEW.queue);
        END IF;
        NEW.answer := replace(job_state, 'done', 'over');
        RETURN NEW;
    ELSIF own_id IS NULL THEN
        PERFORM hold_back_copy(of_queue, id);
    END IF;
    NEW.answer := deliver_event(of_queue, id, group_name, NEW.name, coalesce(NEW.payload, 'true'));
    IF NEW.answer = 'sent' AND job_state = 'dead' THEN
        NEW.answer := 'dead';
    END IF;
    RETURN NEW;
END $$;

-- Triggers fire in the order of their names.
CREATE TRIGGER check_sender INSTEAD OF INSERT ON _qlog_jobs.events_to_send
    FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.check_sender();
CREATE TRIGGER send_event INSTEAD OF INSERT ON _qlog_jobs.events_to_send
    FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.send_event();

CREATE FUNCTION @extschema@.job_send(
    queue text, message_id uuid, name text, payload json DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    said text;
BEGIN
    INSERT INTO events_to_send VALUES (queue, message_id, consumer_group, name, payload)
    RETURNING answer INTO said;
    IF said IS NULL THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = 'job_send() does not work while "session_replication_role" is replica',
                  HINT = 'Give the calling function SET session_replication_role = origin.';
    END IF;
    RETURN said;
END $$;
COMMENT ON FUNCTION @extschema@.job_send(text, uuid, text, json, text) IS
'Sends an event to a job at COMMIT, and wakes the job if it waits for that name.
Returns sent, duplicate, late, dead, over or unknown. It needs push, pop or manage.';


---- Progress

CREATE VIEW _qlog_jobs.reports_to_write WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.reports AS r
    WHERE (SELECT q.may_pop FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id)
    WITH CHECK OPTION;

-- A report counts while its job runs the attempt that made it.
CREATE OR REPLACE VIEW @extschema@.job_progress WITH (security_barrier) AS
    SELECT queue, consumer_group, message_id, attempt, reported_at, progress
    FROM (SELECT r.*, (SELECT q.queue FROM _qlog_jobs.queues AS q
                       WHERE q.queue_id = r.queue_id AND q.may_read) AS queue
          FROM _qlog_jobs.reports AS r) AS r
    WHERE r.attempt = (SELECT max(m.attempt) FROM _qlog_jobs.messages AS m
                       WHERE m.queue = r.queue AND m.consumer_group = r.consumer_group
                           AND m.message_id = r.message_id AND m.state = 'leased');
COMMENT ON VIEW @extschema@.job_progress IS
'Shows the last report of each running job that has called job_report in this attempt.';

CREATE OR REPLACE FUNCTION @extschema@.job_report(
    queue text, message_id uuid, progress json, consumer_group text DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
#variable_conflict use_column
DECLARE
    own_id int := register(use_queue(queue, 'pop'));
    fault text := fault_of(progress::text);
BEGIN
    IF fault IS NOT NULL THEN
        RAISE program_limit_exceeded USING MESSAGE = 'the progress ' || fault;
    END IF;
    INSERT INTO reports_to_write
    SELECT message_id, own_id, consumer_group, attempt, clock_timestamp(), job_report.progress
    FROM messages
    WHERE queue = job_report.queue AND consumer_group = coalesce(job_report.consumer_group, '')
        AND message_id = job_report.message_id AND state = 'leased'
    LIMIT 1
    ON CONFLICT (message_id, queue_id, consumer_group) DO UPDATE
    SET attempt = excluded.attempt, reported_at = excluded.reported_at,
        progress = excluded.progress;
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION @extschema@.job_report(text, uuid, json, text) IS
'Stores the progress of a running job, or returns false if it is not running.
Call it outside the job''s transaction, so that others see it at once.';


---- Status

-- Is reading a whole queue faster than searching it for these ids? A search costs as much as
-- reading some hundred messages. For a few ids, it is not worth listing the backlogs.
CREATE FUNCTION _qlog_jobs.is_scan_faster(queue_name text, ids uuid[]) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF coalesce(cardinality(ids), 0) <= 50 THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM backlogs
                   WHERE queue = queue_name AND messages / 200 < cardinality(ids));
END $$;

CREATE FUNCTION _qlog_jobs.messages_of(queue_name text, ids uuid[])
RETURNS SETOF _qlog_jobs.messages LANGUAGE plpgsql ROWS 10 AS $$
BEGIN
    IF is_scan_faster(queue_name, ids) THEN
        -- IS TRUE makes the list a hash table, where a join would search for each id.
        RETURN QUERY SELECT * FROM messages
        WHERE queue = queue_name AND (message_id IN (SELECT unnest(ids))) IS TRUE;
    ELSE
        RETURN QUERY SELECT * FROM messages WHERE queue = queue_name AND message_id = ANY (ids);
    END IF;
END $$;

-- Returns a row for each id. An ack's outcome shows before its message goes, so the outcomes are
-- read second.
CREATE FUNCTION _qlog_jobs.find_jobs(of_queue bigint, queue_name text, group_name text, ids uuid[])
RETURNS TABLE (message_id uuid, state text, attempt int, error text, visible_at timestamptz,
               result json)
LANGUAGE plpgsql ROWS 10 AS $$
DECLARE
    seen uuid[] := '{}';
BEGIN
    FOR message_id, state, attempt, error, visible_at, result IN
        SELECT DISTINCT ON (m.message_id) m.message_id,
            CASE WHEN m.state = 'leased' THEN 'running'
                 WHEN m.state <> 'uncommitted' THEN m.state
                 WHEN m.visible_at > clock_timestamp() THEN 'delayed'
                 ELSE 'ready' END,
            m.attempt, m.last_error, m.visible_at, NULL
        FROM messages_of(queue_name, ids) AS m
        WHERE coalesce(m.consumer_group, group_name) = group_name
        -- A job that was brought back counts more than its earlier dead letter.
        ORDER BY m.message_id, m.state = 'dead'
    LOOP
        seen := seen || message_id;
        RETURN NEXT;
    END LOOP;
    IF cardinality(seen) = cardinality(ids) THEN
        RETURN;
    END IF;

    ids := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(seen));
    seen := '{}';
    FOR message_id, state, attempt, error, visible_at, result IN
        SELECT o.message_id, 'done', o.attempt, NULL, NULL, o.result
        FROM unnest(latest_outcomes_of(of_queue, group_name, ids)) AS o
    LOOP
        seen := seen || message_id;
        RETURN NEXT;
    END LOOP;
    RETURN QUERY SELECT id, 'unknown', NULL::int, NULL, NULL::timestamptz, NULL::json
    FROM (SELECT unnest(ids) EXCEPT SELECT unnest(seen)) AS missing (id);
END $$;

-- Returns how far a long job has come, and what it has last begun to wait for.
CREATE FUNCTION _qlog_jobs.sum_up_steps(
    id uuid, group_name text, is_away boolean, OUT steps int, OUT last_step text,
    OUT waits_for text, OUT waits_until timestamptz, OUT wait_kind text)
LANGUAGE plpgsql SET enable_sort = off      -- The last step must come from the index.
AS $$
BEGIN
    SELECT number, name INTO steps, last_step FROM steps_to_read
    WHERE message_id = id AND consumer_group = group_name AND kind = 'step' AND number > 0
    ORDER BY number DESC LIMIT 1;
    steps := coalesce(steps, 0);
    SELECT name, deadline, kind INTO waits_for, waits_until, wait_kind FROM steps_to_read
    WHERE message_id = id AND consumer_group = group_name AND kind IN ('sleep', 'event') AND is_away
        AND state = 'waiting' AND (deadline IS NULL OR deadline > (SELECT clock_timestamp()))
    ORDER BY recorded_at DESC LIMIT 1;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_status(
    queue text, message_id uuid, consumer_group text DEFAULT NULL, OUT state text, OUT result json,
    OUT error text, OUT progress json, OUT attempt int, OUT visible_at timestamptz,
    OUT started_at timestamptz, OUT finished_at timestamptz, OUT steps int, OUT last_step text,
    OUT waits_for text, OUT waits_until timestamptz, OUT wait_kind text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    group_name text := coalesce(consumer_group, '');
    ids uuid[] := ARRAY[message_id];
    of_queue bigint;
    outcome outcomes_to_read;
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    of_queue := use_queue(queue, 'read');
    steps := 0;

    -- An outcome is the cheaper of the two to find.
    outcome := (outcomes_of(of_queue, group_name, ids))[1];
    IF (outcome.expires_at > clock_timestamp()) IS NOT TRUE THEN
        SELECT f.state, f.attempt, f.error, f.visible_at INTO state, attempt, error, visible_at
        FROM find_jobs(of_queue, queue, group_name, ids) AS f;
        IF state = 'running' THEN
            SELECT p.progress INTO progress FROM @extschema@.job_progress AS p
            WHERE p.queue = job_status.queue AND p.consumer_group = group_name
                AND p.message_id = job_status.message_id
            ORDER BY p.reported_at DESC;
        END IF;
        IF state = 'unknown' THEN
            -- A restore may have given a long job a new id.
            IF present_id(message_id) <> message_id THEN
                SELECT * INTO state, result, error, progress, attempt, visible_at, started_at,
                    finished_at, steps, last_step, waits_for, waits_until, wait_kind
                FROM @extschema@.job_status(queue, present_id(message_id), consumer_group);
            END IF;
            RETURN;
        ELSIF state <> 'done' THEN
            SELECT * INTO steps, last_step, waits_for, waits_until, wait_kind
            FROM sum_up_steps(message_id, group_name, state IN ('delayed', 'retrying'));

            -- A message that has failed once counts as retrying whenever it waits.
            IF waits_for IS NOT NULL THEN
                state := 'delayed';
            END IF;
            RETURN;
        END IF;

        -- The job has finished since the first look, or its outcome has expired.
        outcome := (latest_outcomes_of(of_queue, group_name, ids))[1];
        IF (outcome.expires_at > clock_timestamp()) IS NOT TRUE THEN
            state := 'unknown';
            attempt := NULL;
            RETURN;
        END IF;
    END IF;
    state := 'done';
    result := outcome.result;
    attempt := outcome.attempt;
    started_at := outcome.started_at;
    finished_at := outcome.finished_at;
END $$;
COMMENT ON FUNCTION @extschema@.job_status(text, uuid, text) IS
'Tells whether a job is delayed, ready, running, retrying, dead, done or unknown,
and of a long job its steps and what it waits for. It needs the privilege pop.';

-- A procedure that commits can have no SET clause. It runs with the caller's rights, and names the
-- schema of what it calls.
CREATE OR REPLACE PROCEDURE @extschema@.job_wait(
    queue text, message_id uuid, wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL,
    INOUT state text DEFAULT NULL, INOUT result json DEFAULT NULL, INOUT error text DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline timestamptz := pg_catalog.clock_timestamp() + coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT s.state, s.result, s.error INTO state, result, error
        FROM @extschema@.job_status(queue, message_id, consumer_group) AS s;
        EXIT WHEN state IN ('done', 'dead', 'unknown') OR pg_catalog.clock_timestamp() >= deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(least(pause, deadline - pg_catalog.clock_timestamp()));
        pause := least(pause * 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE @extschema@.job_wait(text, uuid, interval, text, text, json, text) IS
'Waits until a job is done, dead or unknown, or the time is over, and returns its state.
It commits between its looks, so it does not work in a transaction block.';


---- Opening a flow

-- Raises an error if the open flows of a queue take more than so many bytes.
CREATE FUNCTION _qlog_jobs.check_room(of_queue bigint, most bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    ids int[] := ids_of(of_queue);
BEGIN
    -- Adding up is needless while the whole table is smaller.
    IF pg_table_size('flows') <= most THEN
        RETURN true;
    ELSIF most < (SELECT sum(200 + pg_column_size(payload) + coalesce(pg_column_size(headers), 0)
                             + coalesce(pg_column_size(partition), 0))
                  FROM flows WHERE state = 'open' AND queue_id = ANY (ids)) THEN
        RAISE configuration_limit_exceeded USING
            MESSAGE = format('the open flows of queue "%s" take more than %s',
                             (live_queue(of_queue)).queue, pg_size_pretty(most)),
            HINT = 'Let some of them end, or raise the option max_bytes of the queue.';
    END IF;
    RETURN true;
END $$;

-- Has the flows that this transaction has opened. max_bytes bounds the messages of a role that may
-- only push, and so it bounds its follow-ups too, though never below 64 MB.
CREATE VIEW _qlog_jobs.flows_to_open WITH (security_barrier) AS
    SELECT flow_id, queue_id, payload, partition, on_failure, keep, headers, deadline, alarm_at
    FROM _qlog_jobs.flows AS f
    WHERE opened_at = now() AND (
        SELECT q.max_bytes IS NULL OR q.may_pop OR q.may_manage
            OR _qlog_jobs.check_room(q.qlog_id, greatest(q.max_bytes, 64 * 1024 * 1024))
        FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_push)
    WITH CHECK OPTION;

-- Asks upkeep to look at a flow. Whoever does so without cause does no harm.
CREATE FUNCTION _qlog_jobs.note_flow(flow uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO notes (kind, subject) SELECT 'flow', flow_id FROM flows WHERE flow_id = flow
    ON CONFLICT DO NOTHING;
END $$;

-- The header is added to the text, because jsonb would change numbers and refuse some strings.
-- Of equal keys, the last counts.
CREATE FUNCTION _qlog_jobs.with_header(headers json, key text, value text) RETURNS json STABLE
RETURN format('%s"%s": "%s"}',
              CASE WHEN strpos(headers::text, '"') > 0     -- Only an empty object has no quote.
                   THEN left(rtrim(headers::text, E' \t\r\n'), -1) || ', ' ELSE '{' END,
              key, value)::json;

-- Raises the error that a push of this follow-up would raise now, and pushes nothing.
CREATE FUNCTION _qlog_jobs.try_push(queue text, payload json, partition text, headers json)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM push(queue, ARRAY[payload], ARRAY[partition], ARRAY[headers]);
    RAISE no_data_found;
EXCEPTION WHEN no_data_found THEN
    NULL;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.flow_open(
    queue text, payload json DEFAULT '{}', on_failure text DEFAULT NULL,
    partition text DEFAULT NULL, keep interval DEFAULT NULL) RETURNS uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    id uuid := gen_random_uuid();
    own_id int;
BEGIN
    IF on_failure NOT IN ('hold', 'continue', 'stop') THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('invalid value for "on_failure": "%s"', on_failure),
                  HINT = 'Give "hold", "continue" or "stop".';
    END IF;

    -- This refuses now what would be refused at the end, and creates the queue as any push does.
    PERFORM try_push(queue, payload, partition, json_build_object('qlog_after_flow', id));
    own_id := register(use_queue(queue, 'push'));
    INSERT INTO flows_to_open
    VALUES (id, own_id, payload, partition, coalesce(on_failure, 'hold'), checked_keep(keep));
    PERFORM note_flow(id);
    RETURN id;
END $$;
COMMENT ON FUNCTION @extschema@.flow_open(text, json, text, text, interval) IS
'Opens a flow and returns its id. Push its members in the same transaction.
The queue, payload and partition are those of the follow-up.';

CREATE FUNCTION @extschema@.flow_set(flow_id uuid, deadline timestamptz DEFAULT NULL, headers json DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    flow flows_to_open;
BEGIN
    IF json_typeof(headers) <> 'object' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the headers of a follow-up must be a JSON object';
    END IF;
    UPDATE flows_to_open AS f
    SET headers = coalesce(flow_set.headers, f.headers),
        deadline = coalesce(flow_set.deadline, f.deadline),
        alarm_at = coalesce(flow_set.deadline, f.deadline)
    WHERE f.flow_id = flow_set.flow_id RETURNING * INTO flow;
    IF NOT FOUND THEN
        PERFORM flow_of(flow_id);
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = format('flow %s was opened by another transaction', flow_id),
                  HINT = 'Call flow_set() in the transaction that opens the flow.';
    ELSIF headers IS NOT NULL THEN
        PERFORM try_push(name_of(flow.queue_id), flow.payload, flow.partition,
                         follow_up_headers(headers, flow_id, 'deadline'));
    END IF;
    RETURN flow_id;
END $$;
COMMENT ON FUNCTION @extschema@.flow_set(uuid, timestamptz, json) IS
'Gives a flow a deadline, or its follow-up headers, and returns its id. NULL changes nothing.
Call it in the transaction that opens the flow.';

CREATE FUNCTION _qlog_jobs.follow_up_headers(headers json, flow uuid, stopped_by text) RETURNS json
STABLE RETURN _qlog_jobs.with_header(
    CASE WHEN stopped_by IS NULL THEN headers
         ELSE _qlog_jobs.with_header(headers, 'qlog_stopped_by', stopped_by) END,
    'qlog_after_flow', flow::text);


---- Finding a flow

-- In these views, an EXISTS below OR lets the planner check each row's queue if the rows are few,
-- and all queues at once if they are many.
CREATE VIEW _qlog_jobs.flows_to_read WITH (security_barrier) AS
    SELECT flow_id, queue_id, state, on_failure, opened_at, ended_at, follow_up_id, error,
        deadline, stopped_by, held_since
    FROM _qlog_jobs.flows AS f
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_see)
    ORDER BY opened_at DESC;

CREATE FUNCTION _qlog_jobs.flow_of(flow uuid) RETURNS _qlog_jobs.flows_to_read
LANGUAGE plpgsql AS $$
DECLARE
    visible flows_to_read;
BEGIN
    SELECT * INTO visible FROM flows_to_read WHERE flow_id = flow;
    IF NOT FOUND THEN
        RAISE undefined_object USING
            MESSAGE = format('flow %s does not exist', coalesce(flow::text, 'NULL')),
            HINT = 'It may have expired, or you have no privilege on the queue of its follow-up.';
    END IF;
    RETURN visible;
END $$;

CREATE FUNCTION _qlog_jobs.name_of(id int) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT queue FROM queues WHERE queue_id = id);
END $$;


---- Adding members
--
-- Three locks on the row of a flow keep its end apart from the transactions that add members:
--
--   FOR KEY SHARE       from the first new member on; it keeps the flow from finishing
--   FOR SHARE           only during their COMMIT, which fails if the flow has ended
--   FOR NO KEY UPDATE   for a cancel or a stop, which therefore waits only for COMMITs

CREATE VIEW _qlog_jobs.members_to_add AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key FROM _qlog_jobs.members AS m
    WHERE (SELECT q.may_push FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id)
        AND (SELECT (SELECT q.may_push OR q.may_pop OR q.may_manage FROM _qlog_jobs.queues AS q
                     WHERE q.queue_id = f.queue_id)
             FROM _qlog_jobs.flows AS f WHERE f.flow_id = m.flow_id)
    WITH CHECK OPTION;

CREATE FUNCTION _qlog_jobs.refuse_member(flow uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('flow %s has ended', flow),
        HINT = 'Push members in the transaction that opens the flow, or in that of another member.';
END $$;

CREATE FUNCTION _qlog_jobs.begin_adding(flow uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    is_own boolean;
BEGIN
    SELECT opened_at = now() INTO is_own FROM flows
    WHERE flow_id = flow AND state = 'open' AND stopped_by IS NULL FOR KEY SHARE;
    IF is_own THEN
        RETURN;
    -- A flow that was committed without members is over, even if upkeep has not seen it yet.
    ELSIF NOT FOUND OR NOT EXISTS (SELECT FROM members WHERE flow_id = flow) THEN
        PERFORM refuse_member(flow);
    END IF;
    INSERT INTO notes (kind, subject) VALUES ('adding', flow) ON CONFLICT DO NOTHING;
END $$;

-- Shared locks on a row overtake a waiting exclusive one. So whoever has to wait for a flow closes
-- this gate, an advisory lock that is granted in turn, and no further COMMIT gets ahead of it.
CREATE FUNCTION _qlog_jobs.close_gate(flow uuid) RETURNS void
RETURN pg_advisory_xact_lock('_qlog_jobs.members'::regclass::oid::int, uuid_hash(flow));

CREATE FUNCTION _qlog_jobs.commit_adding() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
AS $$
BEGIN
    -- The rollback frees the lock at once, so that a transaction can pass any number of gates.
    BEGIN
        PERFORM pg_advisory_xact_lock_shared('members'::regclass::oid::int, uuid_hash(NEW.subject));
        RAISE no_data_found;
    EXCEPTION WHEN no_data_found THEN
        NULL;
    END;

    -- A transaction that has cancelled the flow itself has deleted its new members too.
    PERFORM FROM flows
    WHERE flow_id = NEW.subject AND ((state = 'open' AND stopped_by IS NULL) OR ended_at = now())
    FOR SHARE;
    IF NOT FOUND THEN
        PERFORM refuse_member(NEW.subject);
    END IF;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER commit_adding AFTER INSERT ON _qlog_jobs.notes INITIALLY DEFERRED
FOR EACH ROW WHEN (NEW.kind = 'adding') EXECUTE FUNCTION _qlog_jobs.commit_adding();

CREATE FUNCTION _qlog_jobs.dedup_key(partition text, dedup_id text) RETURNS text IMMUTABLE
RETURN coalesce(partition, '') || E'\n' || dedup_id;

CREATE OR REPLACE FUNCTION @extschema@.flow_push_batch(
    flow_id uuid, queue text, payloads text[], partitions text[] DEFAULT NULL,
    dedup_ids text[] DEFAULT NULL, headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
    delay interval DEFAULT NULL, ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS SETOF uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    marked json[] := array_fill(with_header(NULL, 'qlog_flow', flow_id::text),
                                ARRAY[coalesce(cardinality(payloads), 0)]);
    of_queue bigint;
    own_id int;
    group_names text[];
    ids uuid[];
BEGIN
    PERFORM flow_of(flow_id), begin_adding(flow_id);
    IF EXISTS (SELECT FROM unnest(headers) AS h WHERE json_typeof(h::json) <> 'object') THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the headers of a member must be a JSON object';
    ELSIF headers IS NOT NULL THEN
        marked := ARRAY(SELECT with_header(h::json, 'qlog_flow', flow_id::text)
                        FROM unnest(headers) AS h);
    END IF;

    -- A job from elsewhere does not know this flow, and cannot add members to it. So it stands in
    -- for a member only on request.
    ids := push(queue, payloads::json[], partitions, marked, dedup_ids, deliver_at, delay, ttl,
                coalesce(on_duplicate, 'error'));
    of_queue := use_queue(queue, 'push');
    own_id := register(of_queue);

    -- A queue that is not committed lists no group yet.
    SELECT coalesce(array_agg(g.consumer_group), '{""}') INTO group_names
    FROM groups_of(of_queue) AS g;
    IF consumer_group <> ALL (group_names) THEN
        RAISE undefined_object USING
            MESSAGE = format('consumer group "%s" of queue "%s" does not exist',
                             consumer_group, queue),
            HINT = 'Commit queue_subscribe() first.';
    END IF;

    -- A duplicate has the id of the earlier job, which may be a member already.
    INSERT INTO members_to_add
    SELECT flow_id, j.id, own_id, g, dedup_key(j.partition, j.dedup_id)
    FROM unnest(ids, partitions, dedup_ids) AS j (id, partition, dedup_id), unnest(group_names) AS g
    WHERE g = coalesce(consumer_group, g)
    ON CONFLICT DO NOTHING;
    RETURN QUERY SELECT unnest(ids);
END $$;
COMMENT ON FUNCTION @extschema@.flow_push_batch(
    uuid, text, text[], text[], text[], text[], timestamptz, interval, interval, text, text) IS
'Pushes messages as queue_push_batch does, and makes them members of a flow.
The flow waits for the given consumer group, or for all that the queue has now.';

CREATE OR REPLACE FUNCTION @extschema@.flow_push(
    flow_id uuid, queue text, payload json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
    headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
    ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL, consumer_group text DEFAULT NULL)
RETURNS uuid
RETURN (SELECT @extschema@.flow_push_batch(
    flow_id, queue, ARRAY[payload::text], ARRAY[partition], ARRAY[dedup_id], ARRAY[headers::text],
    deliver_at, delay, ttl, on_duplicate, consumer_group));
COMMENT ON FUNCTION @extschema@.flow_push(
    uuid, text, json, text, text, json, timestamptz, interval, interval, text, text) IS
'Pushes one member of a flow, as flow_push_batch does, and returns its id.';


---- Continuing and cancelling

CREATE VIEW _qlog_jobs.flows_to_change WITH (security_barrier) AS
    SELECT flow_id, state, on_failure, keep, ended_at, expires_at, stopped_by, held_since
    FROM _qlog_jobs.flows AS f
    WHERE state = 'open' AND (SELECT q.may_pop OR q.may_manage FROM _qlog_jobs.queues AS q
                              WHERE q.queue_id = f.queue_id);

-- Locks a flow for a change. Returns false if it has ended.
CREATE FUNCTION _qlog_jobs.lock_flow(flow uuid) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- The lock table has no room for the gates of all flows, so only a busy one's is closed.
    PERFORM FROM flows_to_change WHERE flow_id = flow FOR NO KEY UPDATE SKIP LOCKED;
    IF FOUND THEN
        RETURN true;
    ELSIF EXISTS (SELECT FROM flows_to_change WHERE flow_id = flow) THEN
        PERFORM close_gate(flow);
        PERFORM FROM flows_to_change WHERE flow_id = flow FOR NO KEY UPDATE;
        RETURN FOUND;
    ELSIF (flow_of(flow)).state = 'open' THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'The call needs the privilege pop or manage on the queue of the follow-up.';
    END IF;
    RETURN false;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.flow_continue(flow_id uuid) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    PERFORM lock_flow(flow_id);
    UPDATE flows_to_change AS f SET on_failure = 'continue'
    WHERE f.flow_id = flow_continue.flow_id AND f.stopped_by IS NULL;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    PERFORM note_flow(flow_id);
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.flow_continue(uuid) IS
'Lets a flow finish although members have failed. Returns false if it has ended.';

-- Deletes the messages of pending members: of all, or of those with these ids. A running job whose
-- message is deleted cannot commit.
CREATE FUNCTION _qlog_jobs.remove_members(flow uuid, only_ids uuid[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text;
    ids uuid[];
    keyed_ids uuid[];
BEGIN
    FOR queue_name, ids, keyed_ids IN
        SELECT name_of(queue_id), array_agg(message_id) FILTER (WHERE dedup_key IS NULL),
            array_agg(message_id) FILTER (WHERE dedup_key IS NOT NULL)
        FROM pending_rows(flow, NULL, only_ids) GROUP BY queue_id ORDER BY queue_id
    LOOP
        CONTINUE WHEN queue_name IS NULL;

        -- A job that only stands in for a duplicate belongs to whoever pushed it.
        IF keyed_ids IS NOT NULL THEN
            ids := ids || ARRAY(SELECT message_id FROM messages_of(queue_name, keyed_ids)
                                WHERE strpos(headers::text, flow::text) > 0);
        END IF;
        IF is_scan_faster(queue_name, ids) THEN
            PERFORM remove_by_scan(queue_name, ids);
            ids := ARRAY(SELECT message_id FROM messages_of(queue_name, ids));
        END IF;
        PERFORM remove(queue_name, ids);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.flow_cancel(flow_id uuid) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    used record;
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE feature_not_supported USING MESSAGE = 'cannot cancel a flow at this isolation level',
            DETAIL = 'The snapshot may lack some members.', HINT = 'Use READ COMMITTED.';
    ELSIF NOT lock_flow(flow_id) THEN
        RETURN false;
    END IF;

    -- No member can be added any more, so the next snapshots have them all.
    FOR used IN
        SELECT * FROM queues WHERE queue_id = ANY (queues_of_pending(flow_id)) AND queue IS NOT NULL
    LOOP
        IF NOT used.may_read THEN
            RAISE insufficient_privilege
                USING MESSAGE = format('permission denied for members of flow %s', flow_id),
                HINT = 'The call needs the privilege pop on the queues of all unfinished members.';
        ELSIF NOT used.is_native
            AND EXISTS (SELECT FROM pending_members(flow_id) AS p WHERE p.state = 'stranded') THEN
            PERFORM relink_queue(used.qlog_id);
        END IF;
    END LOOP;
    PERFORM remove_members(flow_id, NULL);
    UPDATE flows_to_change AS f
    SET state = 'cancelled', ended_at = now(), expires_at = now() + keep, held_since = NULL
    WHERE f.flow_id = flow_cancel.flow_id;
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.flow_cancel(uuid) IS
'Ends a flow without its follow-up, and deletes its unfinished members, at COMMIT.
Returns false if it has ended.';


---- What has become of the members of a flow

CREATE VIEW _qlog_jobs.members_to_read WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.members AS m
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id AND q.may_read);

-- Whoever sees a flow may count its members, in any queue.
CREATE VIEW _qlog_jobs.members_to_count WITH (security_barrier) AS
    SELECT flow_id, m.state, m.queue_id
    FROM _qlog_jobs.flows_to_read JOIN _qlog_jobs.members AS m USING (flow_id);

CREATE FUNCTION _qlog_jobs.queues_of_pending(flow uuid) RETURNS int[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT queue_id FROM members_to_count
                 WHERE flow_id = flow AND state = 'pending');
END $$;

-- Does another member stand in for this one? A later one has replaced it, or an earlier one has won
-- a race for the dedup id, and is not lost itself. Being volatile, this sees a twin that is newer
-- than the caller's snapshot.
CREATE FUNCTION _qlog_jobs.has_twin(flow uuid, id uuid, key text, of_id int, group_name text)
RETURNS boolean LANGUAGE plpgsql STRICT AS $$
DECLARE
    of_queue bigint := (SELECT qlog_id FROM queues WHERE queue_id = of_id);
    same_queue int[] := ids_of(of_queue);
    earlier uuid[];
BEGIN
    IF EXISTS (SELECT FROM members_to_read
               WHERE dedup_key = key AND flow_id = flow AND consumer_group = group_name
                   AND queue_id = ANY (same_queue) AND (message_id > id OR state = 'done')) THEN
        RETURN true;
    END IF;
    earlier := ARRAY(SELECT DISTINCT message_id FROM members_to_read
                     WHERE dedup_key = key AND flow_id = flow AND consumer_group = group_name
                         AND queue_id = ANY (same_queue) AND message_id <> id);
    RETURN earlier <> '{}' AND EXISTS (
        SELECT FROM find_jobs(of_queue, name_of(of_id), group_name, earlier)
        WHERE state <> 'unknown');
END $$;

-- Says why a member has neither a message nor an outcome. That it is lost needs proof: its queue
-- must be the one that got the message, and still have the name and the id that were searched.
CREATE FUNCTION _qlog_jobs.explain_absence(flow uuid, id int, of_queue bigint, queue_name text)
RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM flows_to_read WHERE flow_id = flow AND state <> 'open') THEN
        RETURN 'cancelled';
    ELSIF EXISTS (SELECT FROM queues WHERE queue_id = id AND is_native
                      AND qlog_id = of_queue AND queue = queue_name)
        AND NOT EXISTS (SELECT FROM moving_queues WHERE queue = queue_name) THEN
        RETURN 'lost';
    END IF;
    RETURN 'stranded';
END $$;

-- Returns the members that are stored as pending: up to `most` of them, or those with these ids.
CREATE FUNCTION _qlog_jobs.pending_rows(flow uuid, most int, only_ids uuid[])
RETURNS SETOF _qlog_jobs.members_to_read LANGUAGE plpgsql STABLE ROWS 10 AS $$
BEGIN
    IF only_ids IS NULL THEN
        RETURN QUERY SELECT * FROM members_to_read
        WHERE flow_id = flow AND state = 'pending' LIMIT most;
    ELSE
        RETURN QUERY SELECT * FROM members_to_read
        WHERE message_id = ANY (only_ids)
            AND (flow_id = flow AND state = 'pending') IS TRUE;    -- rules out the index by state
    END IF;
END $$;

-- Looks up what has become of these. Being STABLE, it chooses them in the caller's snapshot.
CREATE FUNCTION _qlog_jobs.pending_members(
    flow uuid, most int DEFAULT NULL, only_ids uuid[] DEFAULT NULL)
RETURNS TABLE (queue_id int, queue text, consumer_group text, message_id uuid, state text,
               result json, error text)
LANGUAGE plpgsql STABLE ROWS 10 AS $$
DECLARE
    ids uuid[];
    of_queue bigint;
    absence text;
    key text;
BEGIN
    FOR queue_id, consumer_group, ids IN
        SELECT m.queue_id, m.consumer_group, array_agg(m.message_id)
        FROM pending_rows(flow, most, only_ids) AS m GROUP BY 1, 2
    LOOP
        SELECT q.qlog_id, q.queue INTO of_queue, queue FROM queues AS q
        WHERE q.queue_id = pending_members.queue_id;
        absence := NULL;
        FOR message_id, state, result, error IN
            SELECT f.message_id, f.state, f.result, f.error
            FROM find_jobs(of_queue, queue, consumer_group, ids) AS f
        LOOP
            IF state = 'unknown' THEN
                absence := coalesce(absence, explain_absence(flow, queue_id, of_queue, queue));
                state := absence;
                IF state = 'stranded' THEN
                    error := 'its queue was dropped, or was copied and awaits qlog_finish_move()';
                ELSIF state = 'lost' THEN
                    SELECT max(m.dedup_key) INTO key FROM members_to_read AS m
                    WHERE m.message_id = pending_members.message_id;
                    IF has_twin(flow, message_id, key, queue_id, consumer_group) THEN
                        state := 'duplicate';
                    ELSE
                        error := 'it was deleted, has expired, or was acknowledged without an '
                                 'outcome';
                    END IF;
                END IF;
            END IF;
            RETURN NEXT;
        END LOOP;
    END LOOP;
END $$;

-- Does a member in this state keep its flow from finishing?
CREATE FUNCTION _qlog_jobs.holds(state text, on_failure text) RETURNS boolean IMMUTABLE
RETURN state NOT IN ('done', 'duplicate')
    AND (on_failure <> 'continue' OR state NOT IN ('dead', 'lost'));

-- A member that needs help comes before one that only needs time.
CREATE FUNCTION _qlog_jobs.urgency(state text) RETURNS int IMMUTABLE
RETURN array_position('{lost, dead, stranded, retrying, running}'::text[], state);

CREATE OR REPLACE FUNCTION @extschema@.flow_members(flow_id uuid)
RETURNS TABLE (queue text, consumer_group text, message_id uuid, state text, result json,
               error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    PERFORM flow_of(flow_id);
    RETURN QUERY
    SELECT (SELECT q.queue FROM queues AS q WHERE q.queue_id = m.queue_id), m.consumer_group,
        m.message_id, m.state, m.result, m.error
    FROM members_to_read AS m WHERE m.flow_id = flow_members.flow_id AND m.state <> 'pending'
    UNION ALL
    SELECT p.queue, p.consumer_group, p.message_id, p.state, p.result, p.error
    FROM pending_members(flow_id) AS p
    ORDER BY 3, 2;
END $$;
COMMENT ON FUNCTION @extschema@.flow_members(uuid) IS
'Lists the members of a flow with their states and results, in the order of their ids.
A role sees those in queues on which it has the privilege pop.';


---- The state of a flow

-- Counts the members in these states. With `looks_up`, pending ones count by what became of them.
CREATE FUNCTION _qlog_jobs.count_members(flow uuid, states text[], looks_up boolean) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- Beside one large flow, each small one would read all.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    RETURN (SELECT count(*) FROM members_to_count WHERE flow_id = flow AND state = ANY (states))
        + (SELECT count(*) FROM pending_members(flow) WHERE looks_up AND state = ANY (states));
END $$;

-- Says in words what an open flow waits for.
CREATE FUNCTION _qlog_jobs.holder(flow uuid, own_id int, on_failure text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- Beside one large flow, each small one would read all.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    RETURN coalesce(
        (SELECT 'it was copied from another database; qlog_finish_move() releases it'
         WHERE NOT EXISTS (SELECT FROM queues WHERE queue_id = own_id AND is_native)),
        (SELECT concat('member ', message_id, ' of queue "' || queue || '"',
                       ', group "' || nullif(consumer_group, '') || '",', ' is ', state,
                       ': ' || error)
         FROM pending_members(flow) WHERE holds(state, on_failure)
         ORDER BY urgency(state), message_id LIMIT 1),
        (SELECT format('a member of queue "%s", which %s', last_name,
                       CASE WHEN queue IS NULL THEN 'was dropped' ELSE 'you may not read' END)
         FROM queues WHERE queue_id = ANY (queues_of_pending(flow)) AND may_read IS NOT TRUE
         LIMIT 1),
        'the next call of job_upkeep()');
END $$;

-- The costly columns are computed only if they are selected.
CREATE OR REPLACE VIEW @extschema@.job_flows WITH (security_invoker) AS
    SELECT f.flow_id,
        (SELECT q.queue FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id) AS queue,
        f.state, f.on_failure,
        _qlog_jobs.count_members(f.flow_id, '{pending, done, dead, lost, cancelled}', false)
            AS members,
        _qlog_jobs.count_members(f.flow_id, '{done}', false) AS done,
        _qlog_jobs.count_members(f.flow_id, '{dead, lost}', f.state = 'open') AS failed,
        CASE f.state WHEN 'open' THEN
            coalesce(f.error, _qlog_jobs.holder(f.flow_id, f.queue_id, f.on_failure)) END
            AS held_by,
        f.opened_at, f.ended_at, f.follow_up_id, f.deadline, f.stopped_by, f.held_since
    FROM _qlog_jobs.flows_to_read AS f;
COMMENT ON VIEW @extschema@.job_flows IS
'Shows the counts of each flow, and what holds it.
A role sees a flow if it has a privilege on the queue of the follow-up, and pg_monitor sees all.';

-- A subscriber is meant to leave the flows of its publisher alone, so those do not count.
CREATE VIEW @extschema@.job_held_flows WITH (security_barrier) AS
    SELECT q.queue, h.cause, sum(h.flows)::bigint AS flows, min(h.since) AS since
    FROM (SELECT queue_id, CASE WHEN error IS NULL THEN 'member' ELSE 'follow-up' END AS cause,
              count(*) AS flows, min(held_since) AS since
          FROM _qlog_jobs.flows WHERE held_since IS NOT NULL GROUP BY 1, 2
          UNION ALL
          SELECT queue_id, 'copy', count(*), min(opened_at) FROM _qlog_jobs.flows
          WHERE state = 'open' AND NOT _qlog_jobs.is_subscriber()
              AND EXISTS (SELECT FROM _qlog_jobs.queues WHERE NOT is_native)
          GROUP BY 1) AS h
    JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE q.may_see AND q.is_native = (h.cause <> 'copy')
    GROUP BY 1, 2;
COMMENT ON VIEW @extschema@.job_held_flows IS
'Counts the flows that cannot end without help, by the queue of the follow-up and the cause.
It is cheap enough for monitoring. A role sees the queues that it sees in qlog_queues.';

-- Like job_wait, this can have no SET clause.
CREATE PROCEDURE @extschema@.flow_wait(
    flow_id uuid, wait interval DEFAULT '30 s', INOUT state text DEFAULT NULL,
    INOUT stopped_by text DEFAULT NULL, INOUT follow_up_id uuid DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline timestamptz := pg_catalog.clock_timestamp() + coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT f.state, f.stopped_by, f.follow_up_id INTO state, stopped_by, follow_up_id
        FROM @extschema@.job_flows AS f WHERE f.flow_id = flow_wait.flow_id;
        state := coalesce(state, 'unknown');
        EXIT WHEN state <> 'open' OR pg_catalog.clock_timestamp() >= deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(least(pause, deadline - pg_catalog.clock_timestamp()));
        pause := least(pause * 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE @extschema@.flow_wait(uuid, interval, text, text, uuid) IS
'Waits until a flow is finished, cancelled or unknown, or the time is over, and returns its state.
It commits between its looks, so it does not work in a transaction block.';


---- Ending a flow. Only upkeep runs these functions.

-- Stores what holds a flow: a failed member, an error of its push, or neither.
CREATE FUNCTION _qlog_jobs.set_hold(flow _qlog_jobs.flows, member uuid, new_error text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    is_held boolean := member IS NOT NULL OR new_error IS NOT NULL;
BEGIN
    IF (flow.failed_member, flow.error, flow.held_since IS NOT NULL)
        IS DISTINCT FROM (member, new_error, is_held) THEN
        UPDATE flows SET failed_member = member, error = new_error,
            held_since = CASE WHEN is_held THEN coalesce(held_since, now()) END
        WHERE flow_id = flow.flow_id AND state = 'open';
    END IF;
END $$;

-- Stores the end of a pending member.
CREATE FUNCTION _qlog_jobs.end_member(flow uuid, member record, new_state text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    -- A locked row belongs to an ack. That makes it done, or fails since the message is deleted.
    UPDATE members SET state = new_state, result = member.result,
        error = CASE WHEN new_state <> 'cancelled' THEN member.error END
    WHERE ctid = (
        SELECT ctid FROM members
        WHERE message_id = member.message_id AND queue_id = member.queue_id
            AND consumer_group = member.consumer_group
            AND (flow_id = flow AND state = 'pending') IS TRUE     -- rules out the index by state
        FOR UPDATE SKIP LOCKED);
END $$;

-- Returns the most urgent member that holds the flow among the first `most`, or else among ever
-- more. Its state is NULL if there is none, and "unsure" if the search has to go on later.
CREATE FUNCTION _qlog_jobs.find_holder(
    flow _qlog_jobs.flows, most int, slice int, OUT id uuid, OUT state text)
LANGUAGE plpgsql AS $$
DECLARE
    member record;
    seen int;
    dead int;
BEGIN
    LOOP
        seen := 0;
        dead := 0;
        FOR member IN
            SELECT * FROM pending_members(flow.flow_id, most) AS p
            ORDER BY NOT holds(p.state, flow.on_failure), urgency(p.state)
        LOOP
            IF holds(member.state, flow.on_failure) THEN
                id := member.message_id;
                state := member.state;
                RETURN;
            END IF;
            seen := seen + 1;
            dead := dead + (member.state = 'dead')::int;

            -- In a long search, each transaction stores the ends that are final, and commits.
            IF most >= slice AND member.state <> 'dead' THEN
                PERFORM end_member(flow.flow_id, member, member.state);
            END IF;
        END LOOP;
        IF seen < coalesce(most, seen + 1) THEN
            RETURN;
        ELSIF most >= slice AND dead < seen THEN
            state := 'unsure';
            RETURN;
        END IF;
        most := most * 4;
    END LOOP;
END $$;

-- Pushes the follow-up of a locked flow. Returns false if its queue refuses.
CREATE FUNCTION _qlog_jobs.push_follow_up(flow _qlog_jobs.flows) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := name_of(flow.queue_id);
    pushed uuid[];
BEGIN
    BEGIN
        IF queue_name IS NULL THEN
            RAISE undefined_object USING MESSAGE = 'the queue of the follow-up was dropped';
        END IF;
        pushed := push(queue_name, ARRAY[flow.payload], ARRAY[flow.partition],
                       ARRAY[follow_up_headers(flow.headers, flow.flow_id, flow.stopped_by)]);

        -- The name may have passed to another queue while the push waited for it.
        IF name_of(flow.queue_id) IS DISTINCT FROM queue_name THEN
            RAISE object_in_use USING MESSAGE = 'the queue of the follow-up is being changed';
        END IF;
    EXCEPTION WHEN OTHERS THEN
        PERFORM set_hold(flow, NULL, SQLERRM);
        RETURN false;
    END;
    UPDATE flows
    SET state = 'finished', follow_up_id = pushed[1], ended_at = clock_timestamp(),
        expires_at = clock_timestamp() + keep, payload = 'null', headers = NULL, alarm_at = NULL,
        error = NULL, failed_member = NULL, held_since = NULL
    WHERE flow_id = flow.flow_id;
    RETURN true;
END $$;

-- Finishes a flow that no member has seemed to hold.
CREATE FUNCTION _qlog_jobs.finish_flow(id uuid) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    flow flows;
    member record;
BEGIN
    SELECT * INTO flow FROM flows WHERE flow_id = id AND state = 'open' FOR UPDATE NOWAIT;

    -- Only this look counts, because now nobody can add a member. Whoever has done so has left a
    -- note. The ends are stored last, since a dead letter may be redriven while a push is refused.
    IF FOUND AND NOT EXISTS (SELECT FROM members WHERE flow_id = id AND state = 'pending') THEN
        PERFORM push_follow_up(flow);
    ELSIF FOUND THEN
        BEGIN
            FOR member IN SELECT * FROM pending_members(id) LOOP
                IF holds(member.state, flow.on_failure) THEN
                    RAISE no_data_found USING MESSAGE = '';
                END IF;
                PERFORM end_member(id, member, member.state);
            END LOOP;
            IF NOT push_follow_up(flow) THEN
                RAISE no_data_found USING MESSAGE = (SELECT error FROM flows WHERE flow_id = id);
            END IF;
        EXCEPTION WHEN no_data_found THEN
            PERFORM set_hold(flow, NULL, nullif(SQLERRM, ''));
        END;
    END IF;
END $$;

-- Deletes a slice of the members of a flow that is stopped and locked. After the last, it pushes
-- the follow-up. Returns whether members are left.
CREATE FUNCTION _qlog_jobs.wind_down(flow _qlog_jobs.flows, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    member record;
    seen int := 0;
    unfinished uuid[] := '{}';
BEGIN
    -- A dead letter stays, to show what has failed.
    FOR member IN SELECT * FROM pending_members(flow.flow_id, slice) LOOP
        seen := seen + 1;
        IF holds(member.state, 'continue') THEN
            unfinished := unfinished || member.message_id;
        ELSE
            PERFORM end_member(flow.flow_id, member, member.state);
        END IF;
    END LOOP;
    PERFORM remove_members(flow.flow_id, unfinished);

    -- A member may have finished just before its message was locked.
    FOR member IN SELECT * FROM pending_members(flow.flow_id, only_ids => unfinished) LOOP
        PERFORM end_member(flow.flow_id, member,
                           CASE member.state WHEN 'done' THEN 'done' ELSE 'cancelled' END);
    END LOOP;
    IF seen < slice THEN
        PERFORM push_follow_up(flow);
    END IF;
    RETURN seen >= slice;
END $$;

-- Stops a flow, unless it has ended or may continue by now. Returns whether members are left.
CREATE FUNCTION _qlog_jobs.stop_flow(id uuid, cause text, slice int) RETURNS boolean
LANGUAGE plpgsql
SET lock_timeout = '250 ms'                 -- It waits for the COMMITs that add members.
AS $$
DECLARE
    flow flows;
BEGIN
    PERFORM FROM flows WHERE flow_id = id FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        PERFORM close_gate(id);
    END IF;
    UPDATE flows SET stopped_by = cause
    WHERE flow_id = id AND state = 'open' AND (cause = 'deadline' OR on_failure = 'stop')
    RETURNING * INTO flow;
    RETURN FOUND AND wind_down(flow, slice);
END $$;

-- Does whatever is due for a flow. `suspect` is a member that may have failed, and `most` says at
-- how many others to look first. After changing about `slice` members it returns true, and needs
-- another transaction.
CREATE FUNCTION _qlog_jobs.advance_flow(id uuid, suspect uuid, most int, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    flow flows;
    holder record;
    needs_help boolean;
BEGIN
    SELECT * INTO flow FROM flows WHERE flow_id = id AND state = 'open';
    IF NOT FOUND OR NOT lives_here(flow.queue_id) THEN
        RETURN false;
    ELSIF flow.stopped_by IS NOT NULL THEN
        RETURN stop_flow(id, flow.stopped_by, slice);
    END IF;

    -- A known failure spares the search. If it has been mended, any other member may have failed.
    suspect := coalesce(flow.failed_member, suspect);
    IF suspect IS NOT NULL AND flow.on_failure <> 'continue' THEN
        SELECT p.message_id AS id, p.state INTO holder
        FROM pending_members(id, only_ids => ARRAY[suspect]) AS p
        WHERE p.state IN ('dead', 'lost', 'stranded');
        IF NOT FOUND THEN
            holder := find_holder(flow, NULL, slice);
        END IF;
    ELSE
        holder := find_holder(flow, most, slice);
    END IF;

    IF holder.state = 'unsure' THEN
        RETURN true;
    ELSIF holder.state IS NULL THEN
        PERFORM finish_flow(id);
    ELSIF holder.state IN ('dead', 'lost') AND flow.on_failure = 'stop' THEN
        RETURN stop_flow(id, 'failure', slice);
    ELSIF flow.deadline <= clock_timestamp() THEN
        RETURN stop_flow(id, 'deadline', slice);
    ELSE
        needs_help := holder.state IN ('dead', 'lost', 'stranded');
        PERFORM set_hold(flow, CASE WHEN needs_help THEN holder.id END, NULL);
    END IF;
    RETURN false;
END $$;

-- May this database push the follow-ups of flows with this id of a queue?
CREATE FUNCTION _qlog_jobs.lives_here(id int) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queues WHERE queue_id = id AND is_native);
END $$;

-- Like advance_flow, but no flow can hold up the others.
CREATE FUNCTION _qlog_jobs.try_flow(id uuid, suspect uuid, most int, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT advance_flow(id, suspect, most, slice) THEN
        RETURN false;
    END IF;
    INSERT INTO notes (kind, subject) VALUES ('flow', id) ON CONFLICT DO NOTHING;
    RETURN true;
EXCEPTION
    WHEN lock_not_available OR deadlock_detected OR serialization_failure THEN
        -- Somebody is at work on the flow or on one of its queues.
        INSERT INTO notes (kind, subject, put_off_at)
        VALUES (CASE WHEN suspect IS NULL THEN 'flow' ELSE 'letter' END, coalesce(suspect, id),
                clock_timestamp())
        ON CONFLICT DO NOTHING;
        RETURN false;
    WHEN data_corrupted THEN
        PERFORM set_hold(f, NULL, SQLERRM) FROM flows AS f WHERE flow_id = id;
        RETURN false;
END $$;


---- The records of long jobs that have ended or moved

-- Returns the next `most` jobs that have records, and all whose ids begin as the last one does.
CREATE FUNCTION _qlog_jobs.next_long_jobs(mark bigint, most int) RETURNS SETOF _qlog_jobs.steps
LANGUAGE plpgsql ROWS 20 AS $$
DECLARE
    job steps;
    taken int := 0;
BEGIN
    SELECT * INTO job FROM steps WHERE message_id >= mark_to_id(mark)
    ORDER BY message_id, consumer_group LIMIT 1;
    WHILE FOUND AND (taken < most OR id_to_mark(job.message_id) = mark) LOOP
        RETURN NEXT job;
        taken := taken + 1;
        mark := id_to_mark(job.message_id);
        SELECT * INTO job FROM steps
        WHERE (message_id, consumer_group) > (job.message_id, job.consumer_group)
        ORDER BY message_id, consumer_group LIMIT 1;
    END LOOP;
END $$;

-- Goes round these jobs, because a delete, a purge, a time to live or a plain ack leaves no note.
CREATE FUNCTION _qlog_jobs.sweep_steps(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    most int := greatest(20, 4 * size);
    job record;
    seen int := 0;
    gone int := 0;
BEGIN
    FOR job IN SELECT message_id, consumer_group, queue_id
               FROM next_long_jobs(mark_of('steps_mark'), most) LOOP
        PERFORM setval('steps_mark', least(id_to_mark(job.message_id) + 1, (1::bigint << 60) - 1));
        seen := seen + 1;
        gone := gone + follow_job(job.message_id, job.consumer_group, job.queue_id)::int;
    END LOOP;
    IF seen < most THEN
        PERFORM setval('steps_mark', 0);
    END IF;

    -- Jobs tend to be removed together.
    RETURN seen >= most AND gone > 0;
END $$;

-- Lets a job's records follow it to another queue, or deletes them. Returns whether it has left.
CREATE FUNCTION _qlog_jobs.follow_job(id uuid, group_name text, own_id int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name text := name_of(own_id);
BEGIN
    -- In a copy, the message may yet come.
    IF EXISTS (SELECT FROM messages WHERE queue = queue_name AND message_id = id
                   AND coalesce(consumer_group, group_name) = group_name)
        OR NOT EXISTS (SELECT FROM queues WHERE queue_id = own_id AND is_native)
        OR EXISTS (SELECT FROM moving_queues WHERE queue = queue_name) THEN
        RETURN false;
    END IF;

    -- A redrive or a rename may have put the job elsewhere. A search of all queues that meets a
    -- rename can miss it, so it takes two.
    FOR search IN 1 .. 2 LOOP
        SELECT queue INTO queue_name FROM messages
        WHERE message_id = id AND consumer_group = group_name LIMIT 1;
        IF FOUND THEN
            own_id := register(qlog_id_of(queue_name));
            UPDATE steps SET queue_id = own_id
            WHERE message_id = id AND consumer_group = group_name;
            RETURN true;
        END IF;
    END LOOP;
    DELETE FROM steps WHERE message_id = id AND consumer_group = group_name;
    RETURN true;
EXCEPTION WHEN serialization_failure OR data_corrupted OR undefined_object THEN
    RETURN false; -- The next round looks again.
END $$;


---- After a restore

-- qlog calls this in each transaction that loads messages from a dump.
CREATE FUNCTION _qlog_jobs.note_restore(queue text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO restored_queues VALUES (queue, home()) ON CONFLICT DO NOTHING;
END $$;

-- Applications still know a restored job by its old id.
CREATE FUNCTION _qlog_jobs.present_id(id uuid) RETURNS uuid
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce((SELECT message_id FROM steps WHERE first_id = id LIMIT 1), id);
END $$;

-- Gives the copied records of a queue to the messages that have the same content. Such messages
-- are interchangeable, but the one that is due last gets the job that waits longest.
CREATE FUNCTION _qlog_jobs.relink_steps(of_queue bigint, copied_ids int[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on    -- The table is read whole.
AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
    unlinked bigint;
BEGIN
    WITH present AS MATERIALIZED (
        SELECT message_id, consumer_group, fingerprint, visible_at FROM fingerprints
        WHERE queue = queue_name),
    old_jobs AS (
        SELECT *, row_number() OVER (PARTITION BY consumer_group, fingerprint
                                     ORDER BY wakes_at DESC NULLS LAST, message_id) AS turn
        FROM (SELECT message_id, consumer_group,
                  (array_agg(fingerprint) FILTER (WHERE fingerprint IS NOT NULL))[1] AS fingerprint,
                  max(coalesce(deadline, 'infinity'))
                      FILTER (WHERE state_now(kind, state, deadline) = 'waiting') AS wakes_at
              FROM steps AS s
              WHERE queue_id = ANY (copied_ids)
                  AND NOT EXISTS (SELECT FROM present WHERE message_id = s.message_id)
              GROUP BY 1, 2) AS j),
    new_jobs AS (
        SELECT *, row_number() OVER (PARTITION BY consumer_group, fingerprint
                                     ORDER BY greatest(visible_at, now()) DESC, message_id) AS turn
        FROM present AS p
        WHERE NOT EXISTS (SELECT FROM steps WHERE message_id = p.message_id)),
    pairs AS (
        SELECT o.message_id AS old_id, consumer_group, n.message_id AS new_id
        FROM old_jobs AS o LEFT JOIN new_jobs AS n USING (consumer_group, fingerprint, turn)),
    linked AS (
        UPDATE steps AS s
        SET message_id = new_id,
            first_id = CASE WHEN fingerprint IS NOT NULL THEN coalesce(first_id, old_id) END
        FROM pairs AS p
        WHERE s.message_id = old_id AND s.consumer_group = p.consumer_group AND new_id IS NOT NULL)
    SELECT count(*) INTO unlinked FROM pairs WHERE new_id IS NULL;
    IF unlinked > 0 THEN
        RAISE WARNING 'the steps of % jobs of queue "%" have found no message, and will be deleted',
            unlinked, queue_name
        USING DETAIL = 'Those jobs were over or dead, or their messages were not restored whole.',
              HINT = 'If they are pushed again, they start from their first step.';
    END IF;
END $$;


---- Upkeep: what cannot be done in the transaction of a job
--
-- Each step is a transaction. It does an amount of work that grows with `size`, and returns whether
-- it has more to do.

CREATE FUNCTION _qlog_jobs.mark_of(mark regclass) RETURNS bigint
RETURN coalesce(pg_sequence_last_value(mark), 0);

-- A mark holds a time as milliseconds, and an id as its first 60 bits. Both round down.
CREATE FUNCTION _qlog_jobs.time_to_mark(at timestamptz) RETURNS bigint STABLE
RETURN greatest(floor(date_part('epoch', at) * 1000) - 1, 0);

CREATE FUNCTION _qlog_jobs.mark_to_time(mark bigint) RETURNS timestamptz STABLE
RETURN to_timestamp(mark / 1000::float8);

CREATE FUNCTION _qlog_jobs.id_to_mark(id uuid) RETURNS bigint STABLE
RETURN ('x' || left(replace(id::text, '-', ''), 15))::bit(60)::bigint;

CREATE FUNCTION _qlog_jobs.mark_to_id(mark bigint) RETURNS uuid STABLE
RETURN rpad(lpad(to_hex(mark), 15, '0'), 32, '0')::uuid;


---- Steps that find out which flows have changed

-- Goes round the queues, to notice renames, drops and copies. Changes tend to come together.
CREATE FUNCTION _qlog_jobs.visit_queues() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark bigint := mark_of('queues_mark');
    ids int[] := ARRAY(SELECT queue_id FROM known_queues WHERE queue_id > mark
                       ORDER BY queue_id LIMIT 100);
BEGIN
    -- After the last queue, the next round begins at 0.
    PERFORM setval('queues_mark', coalesce(ids[100], 0));
    RETURN follow_queues(ids) AND ids[100] IS NOT NULL;
END $$;

-- Reads the next dead letters of a group, notes one for each flow, and returns where to go on.
CREATE FUNCTION _qlog_jobs.read_letters(
    of_queue bigint, side bigint, first bigint, end_position bigint, most int) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    -- The column place begins with the side queue and the position, and ends with the group.
    low bytea := int8send(side) || int8send(first) || int4send(0);
    high bytea := int8send(side) || int8send(end_position) || int4send(0);
    queue_name text := (live_queue(of_queue)).queue;
    ids uuid[];
    places bytea[];
BEGIN
    SELECT array_agg(message_id), array_agg(place) INTO ids, places
    FROM (SELECT message_id, place FROM messages
          WHERE queue = queue_name AND state = 'dead' AND place >= low AND place < high
          ORDER BY place LIMIT most) AS page;
    INSERT INTO notes (kind, subject)
    SELECT DISTINCT ON (flow_id) 'letter', message_id
    FROM (SELECT flow_id, message_id, state FROM members WHERE message_id = ANY (ids)
          OFFSET 0) AS m                    -- rules out the index by flow and state
    WHERE state = 'pending'
    ON CONFLICT DO NOTHING;
    IF (live_queue(of_queue)).queue IS DISTINCT FROM queue_name THEN
        RETURN first; -- The queue was renamed, so the scan may have missed it.
    ELSIF places[most] IS NULL THEN
        RETURN end_position;
    END IF;
    RETURN ('x' || encode(substr(places[most], 9, 8), 'hex'))::bit(64)::bigint + 1;
EXCEPTION
    WHEN lock_not_available OR serialization_failure THEN
        RETURN first;
    WHEN data_corrupted THEN
        RETURN end_position; -- The sweep finds the members among the other letters.
END $$;

CREATE FUNCTION _qlog_jobs.notice_letters(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    side record;
    reached bigint;
    has_more boolean := false;
    visited int := 0;
BEGIN
    FOR side IN
        SELECT * FROM (
            SELECT g.*, coalesce((SELECT next_position FROM letter_marks AS m
                                  WHERE m.side_queue = g.side_queue), 0) AS first
            FROM groups_of(NULL) AS g) AS g
        WHERE first <> end_position
    LOOP
        -- A flow is older than the deaths of its members, so without an open one no letter counts.
        reached := side.end_position;
        IF EXISTS (SELECT FROM flows WHERE state = 'open') THEN
            -- A mark beyond the end is left from another directory of qlog.
            reached := read_letters(side.qlog_id, side.side_queue,
                                    CASE WHEN side.first < reached THEN side.first ELSE 0 END,
                                    reached, 64 * size);
        END IF;
        CONTINUE WHEN reached = side.first;
        INSERT INTO letter_marks VALUES (side.side_queue, reached)
        ON CONFLICT (side_queue) DO UPDATE SET next_position = reached;
        visited := visited + 1;
        has_more := has_more OR reached < side.end_position OR visited = size;
        EXIT WHEN visited = size;
    END LOOP;
    RETURN has_more;
END $$;

CREATE FUNCTION _qlog_jobs.notice_deadlines(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    ids uuid[] := ARRAY(SELECT flow_id FROM flows WHERE alarm_at <= now()
                        ORDER BY alarm_at LIMIT size FOR NO KEY UPDATE SKIP LOCKED);
BEGIN
    IF ids <> '{}' THEN
        UPDATE flows SET alarm_at = NULL WHERE flow_id = ANY (ids);
        INSERT INTO notes (kind, subject) SELECT 'flow', unnest(ids);
    END IF;
    RETURN cardinality(ids) = size;
END $$;

-- Tries one push into each queue that has refused follow-ups. Only if that works are they noted.
CREATE FUNCTION _qlog_jobs.notice_resumed_queues(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    id int := 0;
    ids uuid[];
    has_more boolean := false;
BEGIN
    LOOP
        SELECT queue_id INTO id FROM flows
        WHERE error IS NOT NULL AND state <> 'cancelled' AND queue_id > id
        ORDER BY queue_id LIMIT 1;
        EXIT WHEN NOT FOUND;
        CONTINUE WHEN NOT lives_here(id);
        BEGIN
            PERFORM try_push(name_of(id), '0', NULL, NULL);
        EXCEPTION WHEN OTHERS THEN
            CONTINUE; -- Each of the flows has the error already.
        END;

        -- A flow gets one new try in each call of job_upkeep.
        ids := ARRAY(SELECT flow_id FROM flows
                     WHERE error IS NOT NULL AND state <> 'cancelled' AND queue_id = id
                         AND retried_at < statement_timestamp()
                     ORDER BY retried_at LIMIT size FOR NO KEY UPDATE SKIP LOCKED);
        UPDATE flows SET retried_at = statement_timestamp() WHERE flow_id = ANY (ids);
        INSERT INTO notes (kind, subject) SELECT 'flow', unnest(ids);
        has_more := has_more OR cardinality(ids) = size;
    END LOOP;
    RETURN has_more;
END $$;


---- Steps that end flows

-- If a timeout has cut the last call short, the note that was in work goes to the back. Otherwise
-- one flow that takes too long would stop all that follow it.
CREATE FUNCTION _qlog_jobs.put_off_slow_note(first xid8) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    slow bigint := mark_of('subject_mark');
BEGIN
    IF slow = 0 THEN
        RETURN;
    END IF;
    WITH taken AS (
        DELETE FROM notes
        WHERE xact >= first AND subject >= mark_to_id(slow) AND subject < mark_to_id(slow + 1)
        RETURNING kind, subject)
    INSERT INTO notes (kind, subject, put_off_at)
    SELECT replace(kind, 'adding', 'flow'), subject, clock_timestamp() FROM taken
    ON CONFLICT DO NOTHING;
    PERFORM setval('subject_mark', 0);
END $$;

CREATE FUNCTION _qlog_jobs.work_off_notes(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark xid8 := mark_of('notes_mark')::text::xid8;
    first xid8;
    oldest_running xid8;
    note record;
    flow uuid;
    taken int := 0;
    subjects int := 0;
    has_more boolean := false;
BEGIN
    -- No note can appear below the oldest transaction that is still running.
    SELECT (SELECT xact FROM notes WHERE xact >= mark ORDER BY xact LIMIT 1),
        pg_snapshot_xmin(pg_current_snapshot())
    INTO first, oldest_running;
    PERFORM setval('notes_mark', least(first, oldest_running)::text::bigint);
    IF first IS NULL THEN
        RETURN false;
    END IF;
    PERFORM put_off_slow_note(first);

    -- The notes are chosen before the flows are looked at, so that a later change leaves a new one.
    FOR note IN
        SELECT subject, kind IN ('ack', 'letter') AS is_message,
            bool_or(kind = 'letter') AS is_dead, array_agg(ctid) AS addresses
        FROM (SELECT ctid, * FROM notes
              WHERE xact >= first AND (put_off_at IS NULL OR put_off_at < statement_timestamp())
              ORDER BY xact LIMIT 16 * size) AS n
        GROUP BY 1, 2 ORDER BY min(xact) LIMIT size
    LOOP
        PERFORM setval('subject_mark', id_to_mark(note.subject));
        DELETE FROM notes WHERE ctid = ANY (note.addresses);
        IF NOT note.is_message THEN
            has_more := try_flow(note.subject, NULL, 1, 64 * size) OR has_more;
        ELSE
            FOR flow IN SELECT DISTINCT flow_id FROM members
                        WHERE message_id = note.subject AND (state = 'pending') IS TRUE LOOP
                has_more := try_flow(flow, CASE WHEN note.is_dead THEN note.subject END, 1,
                                     64 * size) OR has_more;
            END LOOP;
        END IF;
        subjects := subjects + 1;
        taken := taken + cardinality(note.addresses);

        -- A flow that has used up a whole transaction is not joined by others.
        EXIT WHEN has_more;
    END LOOP;
    PERFORM setval('subject_mark', 0);
    RETURN has_more OR subjects = size OR taken = 16 * size;
END $$;

-- Goes round the open flows, because a member that is deleted or expires leaves no note.
CREATE FUNCTION _qlog_jobs.sweep_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    first uuid := mark_to_id(mark_of('sweep_mark'));
    flow record;
BEGIN
    FOR flow IN
        SELECT flow_id, on_failure,
            (SELECT k.missing_since < now() - f.keep FROM known_queues AS k
             WHERE k.queue_id = f.queue_id AND NOT k.is_copy AND k.home = home()) AS is_orphan
        FROM ((SELECT flow_id, queue_id, on_failure, keep FROM flows
               WHERE state = 'open' AND flow_id >= first ORDER BY flow_id LIMIT 10)
              UNION ALL
              (SELECT flow_id, queue_id, on_failure, keep FROM flows
               WHERE state = 'open' AND flow_id < first ORDER BY flow_id LIMIT 10)) AS f
        LIMIT 10
    LOOP
        PERFORM setval('sweep_mark', least(id_to_mark(flow.flow_id) + 1, (1::bigint << 60) - 1));
        IF flow.is_orphan THEN
            -- A flow goes with the queue of its follow-up.
            UPDATE flows SET state = 'cancelled', ended_at = now(), expires_at = now(),
                held_since = NULL
            WHERE flow_id = flow.flow_id AND state = 'open';
        ELSIF EXISTS (SELECT FROM members WHERE flow_id = flow.flow_id) THEN
            -- Without members it takes a note to finish, since a restore may not have loaded them.
            -- A flow that stops at a failure should not wait until its lost member is the oldest.
            PERFORM try_flow(flow.flow_id, NULL,
                             CASE flow.on_failure WHEN 'stop' THEN 16 ELSE 1 END, 64);
        END IF;
    END LOOP;
    RETURN false;
END $$;


---- Steps that free space. They go up to the start of the call, so that this comes to an end.

CREATE FUNCTION _qlog_jobs.expire_outcomes(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark timestamptz := mark_to_time(mark_of('outcomes_mark'));
    addresses tid[];
    ids uuid[];
    first timestamptz;
    member record;
BEGIN
    SELECT array_agg(ctid), array_agg(message_id), min(expires_at) INTO addresses, ids, first
    FROM (SELECT ctid, message_id, expires_at FROM outcomes
          WHERE expires_at BETWEEN mark AND statement_timestamp()
          ORDER BY expires_at LIMIT 64 * size) AS expired;

    -- The mark passes only what is known to be gone, since this transaction may yet fail.
    PERFORM setval('outcomes_mark', time_to_mark(coalesce(first, statement_timestamp())));
    IF first IS NULL THEN
        RETURN false;
    END IF;

    -- An ack misses a member that its snapshot does not see. Then the outcome is the only proof
    -- that the member is done.
    FOR member IN
        SELECT m.flow_id, p.*
        FROM members AS m, pending_members(m.flow_id, only_ids => ARRAY[m.message_id]) AS p
        WHERE m.message_id = ANY (ids) AND (m.state = 'pending') IS TRUE AND p.state = 'done'
    LOOP
        PERFORM end_member(member.flow_id, member, 'done'), note_flow(member.flow_id);
    END LOOP;
    DELETE FROM outcomes WHERE ctid = ANY (addresses);
    RETURN cardinality(ids) = 64 * size;
END $$;

CREATE FUNCTION _qlog_jobs.expire_flows(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark timestamptz := mark_to_time(mark_of('flows_mark'));
    flow record;
    seen int := 0;
    budget int := 64 * size;
    deleted int;
BEGIN
    FOR flow IN
        SELECT flow_id, queue_id, follow_up_id, expires_at, name_of(queue_id) AS queue FROM flows
        WHERE expires_at BETWEEN mark AND statement_timestamp() ORDER BY expires_at LIMIT size
    LOOP
        IF seen = 0 THEN
            PERFORM setval('flows_mark', time_to_mark(flow.expires_at));
        END IF;
        seen := seen + 1;

        -- The follow-up must find the results however late it runs. A copy may still get it.
        IF NOT lives_here(flow.queue_id)
            OR EXISTS (SELECT FROM moving_queues WHERE queue = flow.queue)
            OR EXISTS (SELECT FROM messages
                       WHERE queue = flow.queue AND message_id = flow.follow_up_id) THEN
            UPDATE flows SET expires_at = now() + keep WHERE flow_id = flow.flow_id;
            CONTINUE;
        END IF;
        DELETE FROM members WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM members WHERE flow_id = flow.flow_id LIMIT budget));
        GET DIAGNOSTICS deleted = ROW_COUNT;
        budget := budget - deleted;
        IF budget = 0 THEN
            RETURN true;
        END IF;
        DELETE FROM flows WHERE flow_id = flow.flow_id;
    END LOOP;
    IF seen = 0 THEN
        PERFORM setval('flows_mark', time_to_mark(statement_timestamp()));
    END IF;
    RETURN seen = size;
END $$;

CREATE FUNCTION _qlog_jobs.expire_reports() RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = on                     -- The table is small, and is read whole.
AS $$
DECLARE
    queue_names text[] := ARRAY(SELECT name_of(queue_id) FROM reports GROUP BY queue_id);
BEGIN
    IF queue_names <> '{}' THEN
        DELETE FROM reports WHERE reported_at < now() - interval '10 s' AND message_id NOT IN (
            SELECT message_id FROM messages WHERE state = 'leased' AND queue = ANY (queue_names));
    END IF;
    RETURN false;
END $$;

-- A restore, a subscription or a very late COMMIT can put rows behind the marks. So every ten
-- minutes, each mark goes back to the first row that is there.
CREATE FUNCTION _qlog_jobs.look_back() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF mark_to_time(mark_of('look_back_mark')) BETWEEN now() - interval '10 min' AND now() THEN
        RETURN false;
    END IF;
    PERFORM setval('look_back_mark', time_to_mark(now()));
    PERFORM setval('outcomes_mark', time_to_mark(least(min(expires_at), now()))) FROM outcomes;
    PERFORM setval('flows_mark', time_to_mark(least(min(expires_at), now()))) FROM flows;
    PERFORM setval('notes_mark', least(xact::text::bigint, mark_of('notes_mark')))
    FROM (SELECT xact FROM notes ORDER BY xact LIMIT 1) AS first;
    DELETE FROM letter_marks WHERE side_queue NOT IN (
        SELECT side_queue FROM groups_of(NULL) WHERE side_queue IS NOT NULL);
    RETURN false;
END $$;


---- The call

CREATE FUNCTION _qlog_jobs.upkeep_step(step text, size int) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '20 ms'                  -- What meets a lock is left to a later call.
SET qlog.auto_create = off                  -- A follow-up must not bring a dropped queue back.
SET plan_cache_mode = force_generic_plan    -- Planning would cost more than the work.
SET enable_seqscan = off                    -- A table that is empty now can be huge in a second.
SET enable_bitmapscan = off                 -- Only index scans stop early, and skip dead rows.
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
BEGIN
    -- Each step runs in one session at a time.
    IF current_setting('transaction_isolation') <> 'read committed' OR size NOT BETWEEN 1 AND 64
        OR NOT pg_try_advisory_xact_lock('flows'::regclass::oid::int, hashtext(step)) THEN
        RETURN false;
    END IF;
    CASE step
        WHEN 'queues' THEN RETURN visit_queues();
        WHEN 'letters' THEN RETURN notice_letters(size);
        WHEN 'deadlines' THEN RETURN notice_deadlines(size);
        WHEN 'resumed' THEN RETURN notice_resumed_queues(size);
        WHEN 'notes' THEN RETURN work_off_notes(size);
        WHEN 'outcomes' THEN RETURN expire_outcomes(size);
        WHEN 'flows' THEN RETURN expire_flows(size);
        WHEN 'steps' THEN RETURN sweep_steps(size);
        WHEN 'sweep' THEN RETURN sweep_flows();
        WHEN 'reports' THEN RETURN expire_reports();
        WHEN 'look back' THEN RETURN look_back();
    END CASE;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;

-- The steps take turns, and begin small. So each of them makes progress under a statement_timeout,
-- and follow-ups do not wait for a long expiry.
CREATE OR REPLACE PROCEDURE @extschema@.job_upkeep() LANGUAGE plpgsql AS $$
DECLARE
    steps text[] := '{queues, letters, deadlines, resumed, notes, outcomes, flows, steps}';
    last_steps text[] := '{sweep, reports, look back}';
    step text;
    size int := 1;
    has_more boolean;
BEGIN
    LOOP
        has_more := false;
        FOREACH step IN ARRAY steps LOOP
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
            SET LOCAL qlog.require_ack = off;
            has_more := _qlog_jobs.upkeep_step(step, size) OR has_more;
        END LOOP;
        EXIT WHEN steps = last_steps;
        IF has_more THEN
            size := least(size * 4, 64);
        ELSE
            steps := last_steps;
        END IF;
    END LOOP;
    COMMIT;
END $$;
COMMENT ON PROCEDURE @extschema@.job_upkeep() IS
'Pushes the follow-ups that are due, and deletes what has expired.
The runners call it. Other workers call it about once a second, outside a transaction block.';


---- Copies: a restore, a clone or a subscriber holds its flows until qlog_finish_move()

-- Returns the flow that a header names. The operator ->> would refuse some strings of the headers.
CREATE FUNCTION _qlog_jobs.flow_in(headers json, key text) RETURNS uuid STABLE
RETURN substring(headers::text,
                 '.*"' || key || '": ?"([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})"')::uuid;

-- A dump gives its messages new ids, so only their headers still name the flow. This lets such
-- messages take the places of as many members that were copied. None counts twice.
CREATE FUNCTION _qlog_jobs.relink(flow uuid, of_queue bigint, group_name text, ids uuid[],
                                  keys text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    copied_ids int[] := ARRAY(SELECT queue_id FROM queues
                              WHERE queue_id = ANY (ids_of(of_queue)) AND NOT is_native);
    copied_id int;
BEGIN
    -- A member that was replaced had no message to dump.
    WITH superseded AS (
        DELETE FROM members WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM members
            WHERE flow_id = flow AND state = 'pending' AND consumer_group = group_name
                AND queue_id = ANY (copied_ids)
                AND has_twin(flow, message_id, dedup_key, queue_id, group_name) IS NOT TRUE
            LIMIT cardinality(ids) FOR UPDATE SKIP LOCKED))
        RETURNING queue_id)
    SELECT min(queue_id) INTO copied_id FROM superseded;
    IF copied_id IS NOT NULL THEN
        INSERT INTO members (flow_id, message_id, queue_id, consumer_group, dedup_key)
        SELECT flow, unnest(ids), copied_id, group_name, unnest(keys) ON CONFLICT DO NOTHING;
    END IF;
END $$;

CREATE FUNCTION _qlog_jobs.is_member(id uuid, group_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM members WHERE message_id = id AND consumer_group = group_name);
END $$;

-- Relinks all members and follow-ups among the messages of a queue.
CREATE FUNCTION _qlog_jobs.relink_queue(of_queue bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    queue_name text := (live_queue(of_queue)).queue;
    copied_ids int[] := ARRAY(SELECT queue_id FROM queues
                              WHERE queue_id = ANY (ids_of(of_queue)) AND NOT is_native);
    follow_up record;
BEGIN
    PERFORM relink(flow, of_queue, consumer_group, array_agg(message_id), array_agg(key))
    FROM (SELECT flow_in(headers, 'qlog_flow') AS flow, consumer_group, message_id,
              dedup_key(partition, dedup_id) AS key
          FROM messages WHERE queue = queue_name AND headers IS NOT NULL) AS m
    WHERE flow IS NOT NULL AND NOT is_member(message_id, consumer_group)
    GROUP BY flow, consumer_group;

    FOR follow_up IN
        SELECT flow_in(headers, 'qlog_after_flow') AS flow, message_id FROM messages
        WHERE queue = queue_name AND strpos(headers::text, '"qlog_after_flow"') > 0
    LOOP
        -- A flow that is still open has finished between the dump's snapshot and its messages.
        UPDATE flows
        SET follow_up_id = follow_up.message_id, state = 'finished', held_since = NULL,
            ended_at = coalesce(ended_at, now()), expires_at = coalesce(expires_at, now() + keep)
        WHERE flow_id = follow_up.flow AND queue_id = ANY (copied_ids) AND state <> 'cancelled';
    END LOOP;
END $$;

-- Relinks jobs that a worker finishes before the flows are released.
CREATE FUNCTION _qlog_jobs.relink_acked(of_queue bigint, group_name text, ids uuid[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    live record := live_queue(of_queue);
BEGIN
    -- A flow that came with a dump is older than the queues that the restore has made.
    IF EXISTS (SELECT FROM flows WHERE ended_at IS NULL AND opened_at < live.created_at) THEN
        PERFORM relink(flow, of_queue, group_name, array_agg(id), array_agg(key))
        FROM (SELECT flow_in(m.headers, 'qlog_flow') AS flow, id,
                  dedup_key(m.partition, m.dedup_id) AS key
              FROM unnest(ids) AS id, peek(live.queue, id) AS m
              WHERE NOT is_member(id, group_name)) AS m
        WHERE flow IS NOT NULL GROUP BY flow;
    END IF;
END $$;

-- qlog_finish_move() calls this for the owner of the database. From then on the flows live here.
CREATE FUNCTION _qlog_jobs.finish_move() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET jit = off                               -- Guessed costs are high, but the queries are brief.
AS $$
DECLARE
    copied_ids int[];
BEGIN
    PERFORM empty_slots();
    PERFORM follow_queues(ARRAY(SELECT queue_id FROM known_queues));
    copied_ids := ARRAY(SELECT queue_id FROM queues WHERE NOT is_native);
    IF copied_ids <> '{}' AND is_subscriber() THEN
        RAISE WARNING 'the flows of the publisher stay held, because a subscription brings them'
            USING HINT = 'To take them over, drop the subscription and repeat the call.';
        RETURN;
    END IF;
    IF EXISTS (SELECT FROM flows) THEN
        PERFORM relink_queue(qlog_id)
        FROM (SELECT DISTINCT qlog_id FROM queues
              WHERE queue_id = ANY (copied_ids) AND qlog_id IS NOT NULL) AS copied;
    END IF;
    PERFORM relink_steps(qlog_id, array_agg(queue_id)) FROM queues
    WHERE queue_id = ANY (ARRAY(SELECT DISTINCT queue_id FROM steps))
        AND queue_id = ANY (copied_ids) AND qlog_id IS NOT NULL
    GROUP BY qlog_id;
    DELETE FROM restored_queues;

    -- A queue that has not come by now counts as dropped.
    UPDATE known_queues
    SET home = home(), is_copy = false, qlog_id = q.qlog_id,
        missing_since = CASE WHEN q.qlog_id IS NULL THEN coalesce(q.missing_since, now()) END
    FROM queues AS q WHERE q.queue_id = known_queues.queue_id AND q.queue_id = ANY (copied_ids);
    INSERT INTO notes (kind, subject) SELECT 'flow', flow_id FROM flows WHERE state = 'open'
    ON CONFLICT DO NOTHING;
END $$;


---- Version 1.3 kept outcomes in twelve slots, which its dumps and publishers still name

CREATE FUNCTION _qlog_jobs.pass_outcome_on() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO outcomes
    VALUES (NEW.message_id, NEW.started_at, NEW.finished_at, NEW.expires_at, NEW.queue_id,
            NEW.attempt, NEW.consumer_group, NEW.partition, NEW.result)
    ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

DO $$ BEGIN
    FOR slot IN 1 .. 12 LOOP
        EXECUTE format('CREATE TRIGGER pass_on BEFORE INSERT ON _qlog_jobs.outcomes_%1$s
                            FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.pass_outcome_on();
                        ALTER TABLE _qlog_jobs.outcomes_%1$s ENABLE ALWAYS TRIGGER pass_on', slot);
    END LOOP;
END $$;

-- The slots have rows only in an update, and after a restore with --disable-triggers.
CREATE FUNCTION _qlog_jobs.empty_slots() RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    slot regclass;
BEGIN
    FOR slot IN SELECT 'outcomes_' || n FROM generate_series(1, 12) AS n LOOP
        CONTINUE WHEN pg_relation_size(slot) = 0;
        EXECUTE format('INSERT INTO outcomes
                        SELECT message_id, started_at, finished_at, expires_at, queue_id, attempt,
                            consumer_group, partition, result
                        FROM %s ON CONFLICT DO NOTHING', slot);
        EXECUTE format('TRUNCATE %s', slot);
    END LOOP;
END $$;


---- A restore drops the grants on the internal tables, as the update does

-- In version 1.3, default privileges have applied to these views too, so its dumps can name them.
CREATE VIEW _qlog_jobs.groups AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.live_queues AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.members_to_ack AS SELECT NULL AS state, NULL AS result WHERE false;
CREATE VIEW _qlog_jobs.queue_to_ack AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.slots AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.stamps AS SELECT WHERE false;

-- Lists the privileges on the internal tables and views: those of now, and those of installation.
CREATE VIEW _qlog_jobs.privileges AS
    SELECT c.oid::regclass AS relation, l.is_initial,
        p.privilege_type || coalesce(' (' || quote_ident(l.attname) || ')', '') AS privilege,
        CASE p.grantee WHEN 0 THEN 'PUBLIC' ELSE p.grantee::regrole::text END AS role
    FROM pg_catalog.pg_class AS c,
        LATERAL (SELECT false, NULL, c.relacl
                 UNION ALL
                 SELECT false, attname, attacl FROM pg_catalog.pg_attribute WHERE attrelid = c.oid
                 UNION ALL
                 SELECT true, attname, initprivs FROM pg_catalog.pg_init_privs
                 LEFT JOIN pg_catalog.pg_attribute ON attrelid = objoid AND attnum = objsubid
                 WHERE objoid = c.oid AND classoid = c.tableoid) AS l (is_initial, attname, acl),
        pg_catalog.aclexplode(l.acl) AS p
    WHERE c.relnamespace = '_qlog_jobs'::regnamespace::oid AND p.grantee <> c.relowner;

-- Grants come after all rows of a dump, so only an event trigger can see them. It has no SET
-- clause, because it knows a restore by the empty search_path that every dump sets.
CREATE FUNCTION _qlog_jobs.drop_restored_grants() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
    extra record;
    regrants text;
BEGIN
    IF pg_catalog.current_setting('search_path') OPERATOR(pg_catalog.<>) '' THEN
        RETURN;
    -- Any role's GRANT comes here, but a restore of this extension takes a superuser.
    ELSIF strpos(current_query(), '_qlog_jobs.') = 0
        OR NOT has_table_privilege('_qlog_jobs.privileges', 'SELECT') THEN
        RETURN;
    END IF;
    FOR extra IN
        SELECT relation, role FROM (
            SELECT relation, role, privilege FROM _qlog_jobs.privileges WHERE NOT is_initial
            EXCEPT
            SELECT relation, role, privilege FROM _qlog_jobs.privileges WHERE is_initial) AS e
        GROUP BY 1, 2
    LOOP
        RAISE WARNING 'the grant on the internal relation % to % is not restored',
            extra.relation, extra.role;
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', extra.relation, extra.role);
        SELECT concat(regrants, string_agg(format('GRANT %s ON %s TO %s;', privilege, relation,
                                                  role), ''))
        INTO regrants FROM _qlog_jobs.privileges
        WHERE is_initial AND relation = extra.relation AND role = extra.role;
    END LOOP;

    -- These come last, because they fire this trigger again.
    EXECUTE coalesce(regrants, '');
END $$;

CREATE EVENT TRIGGER qlog_jobs_restored_grants ON ddl_command_end WHEN TAG IN ('GRANT')
EXECUTE FUNCTION _qlog_jobs.drop_restored_grants();


---- Privileges. Everything that is granted here checks the role's privileges on the queues.

-- Default privileges have applied to the internal tables too, and would open them.
DO $$
DECLARE
    relation regclass;
    routine regprocedure;
    role text;
BEGIN
    FOR relation, role IN
        SELECT DISTINCT c.oid,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_catalog.pg_class AS c, pg_catalog.aclexplode(c.relacl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace::oid AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', relation, role);
    END LOOP;

    -- These act with the rights of their owner, and check nobody's.
    FOR routine, role IN
        SELECT p.oid, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_catalog.pg_proc AS p, pg_catalog.aclexplode(p.proacl) AS a
        WHERE p.pronamespace = '_qlog_jobs'::regnamespace::oid AND a.grantee <> p.proowner
            AND p.proname IN ('finish_move', 'pass_outcome_on', 'commit_adding', 'send_event',
                              'note_restore')
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', routine, role);
    END LOOP;
END $$;

-- Version 1.3 granted this table. The REVOKE gives a new one the same list as an updated one.
REVOKE ALL ON _qlog_jobs.claims FROM PUBLIC;

GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA _qlog_jobs TO PUBLIC;
REVOKE ALL ON FUNCTION _qlog_jobs.finish_move, _qlog_jobs.pass_outcome_on, _qlog_jobs.commit_adding,
    _qlog_jobs.send_event, _qlog_jobs.note_restore FROM PUBLIC;

-- qlog_dumped_queues shows every role the names of all queues too.
GRANT SELECT ON _qlog_jobs.known_queues, _qlog_jobs.queues TO PUBLIC;
GRANT SELECT ON _qlog_jobs.messages, _qlog_jobs.leases, _qlog_jobs.backlogs,
    _qlog_jobs.moving_queues, _qlog_jobs.outcomes_to_list, _qlog_jobs.outcomes_to_read,
    _qlog_jobs.results, _qlog_jobs.flows_to_read, _qlog_jobs.members_to_read,
    _qlog_jobs.members_to_count, @extschema@.job_held_flows TO PUBLIC;
GRANT SELECT, INSERT, UPDATE ON _qlog_jobs.reports_to_write TO PUBLIC;
GRANT SELECT, INSERT, UPDATE (headers, deadline, alarm_at) ON _qlog_jobs.flows_to_open TO PUBLIC;
GRANT INSERT ON _qlog_jobs.members_to_add TO PUBLIC;
GRANT SELECT ON _qlog_jobs.steps_to_read TO PUBLIC;
GRANT SELECT, DELETE ON _qlog_jobs.steps_to_delete TO PUBLIC;
GRANT SELECT, INSERT ON _qlog_jobs.events_to_send TO PUBLIC;
GRANT SELECT, UPDATE (state, on_failure, ended_at, expires_at, held_since)
    ON _qlog_jobs.flows_to_change TO PUBLIC;


---- The rows of version 1.3

UPDATE _qlog_jobs.known_queues
SET home = _qlog_jobs.home(),
    qlog_id = CASE WHEN missing_since IS NULL THEN _qlog_jobs.qlog_id_of(name) END
WHERE home = 'here';
SELECT _qlog_jobs.empty_slots();

-- Version 1.3 left no notes, so any open flow may be due.
INSERT INTO _qlog_jobs.notes (kind, subject)
SELECT 'flow', flow_id FROM _qlog_jobs.flows WHERE state = 'open';
