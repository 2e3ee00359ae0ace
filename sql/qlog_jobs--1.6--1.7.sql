-- qlog_jobs 1.6 to 1.7. The shared parts of src/jobs replace each function and view in place.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

-- Other roles may have put objects into the schemas of the extensions, so the script does not
-- search those. src/jobs/README.md has the rules for names.
SET LOCAL search_path = pg_catalog, pg_temp;

-- privileges.sql leaves these objects alone, so that an administrator's grants stay.
SELECT pg_catalog.set_config('qlog_jobs.kept_objects', ARRAY(
    SELECT objid FROM pg_catalog.pg_depend AS d JOIN pg_catalog.pg_extension AS e
        ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
    WHERE e.extname = 'qlog_jobs')::text, true);

DROP FUNCTION _qlog_jobs.is_member(uuid, text);
DROP FUNCTION _qlog_jobs.pass_records(uuid, text[], text, bigint, text[]);

-- Whoever may insert into this view must not update it too (flows.sql).
DO $$ BEGIN
    EXECUTE (
        SELECT 'REVOKE SELECT, UPDATE ON _qlog_jobs.flows_to_open FROM '
            || concat_ws(', ', 'PUBLIC', string_agg(DISTINCT nullif(role, 'PUBLIC'), ', '))
            || ' CASCADE'
        FROM _qlog_jobs.privileges
        WHERE relation = '_qlog_jobs.flows_to_open'::regclass AND NOT is_initial);
END $$;

-- These have no OR REPLACE.
DROP POLICY reading ON _qlog_jobs.outcomes_to_list;
DROP TRIGGER commit_adding ON _qlog_jobs.notes;
DROP EVENT TRIGGER qlog_jobs_restored_grants;


---- The columns that are new in version 1.7

ALTER TABLE _qlog_jobs.known_queues
    ADD has_permits boolean NOT NULL DEFAULT false, -- no job has left the queue without a permit
    ADD last_access text;                           -- what access_of() returned before the drop

-- Unlike opened_at, this is the time of the INSERT. It is NULL in the flows of earlier versions.
ALTER TABLE _qlog_jobs.flows ADD stored_at timestamptz;


---- What is used of qlog. These bind by oid, so qlog may be in any schema, and may move.
--
-- The search path has qlog's schema here, so each call is qualified or has the declared types.

SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

CREATE OR REPLACE VIEW _qlog_jobs.messages WITH (security_invoker) AS
    SELECT queue, consumer_group, partition, message_id, place, state, attempt, visible_at,
        last_error, headers, dedup_id
    FROM qlog_messages;
CREATE OR REPLACE VIEW _qlog_jobs.leases WITH (security_invoker) AS
    SELECT lease_id, queue, consumer_group, leased_at FROM qlog_leases;
CREATE OR REPLACE VIEW _qlog_jobs.backlogs WITH (security_invoker) AS
    SELECT queue, depth + delayed + dead AS messages FROM qlog_stat_queues;
CREATE OR REPLACE VIEW _qlog_jobs.moving_queues WITH (security_invoker) AS
    SELECT queue FROM qlog_dumped_queues WHERE left_behind IS NOT NULL;

-- Has the current role this privilege on the queue?
CREATE OR REPLACE FUNCTION _qlog_jobs.may(queue text, privilege text) RETURNS boolean STABLE
RETURN has_queue_privilege(queue, privilege);

-- Has this role the privilege pop on the queue?
CREATE OR REPLACE FUNCTION _qlog_jobs.role_may_pop(role text, queue text) RETURNS boolean STABLE
RETURN has_queue_privilege(role, queue, 'pop'::text);

-- Acknowledges messages of a lease at COMMIT.
CREATE OR REPLACE FUNCTION _qlog_jobs.ack(lease bigint, ids uuid[], is_strict boolean) RETURNS bigint
RETURN queue_ack(lease, ids, is_strict);

-- Makes messages of a lease dead letters at COMMIT.
CREATE OR REPLACE FUNCTION _qlog_jobs.reject(lease bigint, ids uuid[], reason text) RETURNS bigint
RETURN queue_reject(lease, ids, reason);

-- Gives a message back at once, which costs no attempt.
CREATE OR REPLACE FUNCTION _qlog_jobs.release(lease bigint, id uuid, delay interval) RETURNS bigint
RETURN queue_release(lease, ARRAY[id], delay::qlog_interval);

-- Brings a dead letter back, for its own group alone.
CREATE OR REPLACE FUNCTION _qlog_jobs.redrive(queue text, group_name text, id uuid) RETURNS bigint
RETURN queue_redrive_1_1(queue, group_name, NULL::int, ARRAY[id], NULL::text, true);

-- Makes a waiting message due. One that no group has received yet can only be changed for all,
-- and to one time, so the subquery reads the clock once.
CREATE OR REPLACE FUNCTION _qlog_jobs.wake(queue_name text, group_name text, id uuid) RETURNS void
BEGIN ATOMIC
    UPDATE qlog_messages SET visible_at = (SELECT pg_catalog.clock_timestamp())
    WHERE queue = queue_name AND message_id = id AND state IN ('delayed', 'retrying')
        AND (consumer_group = group_name OR "position" IS NULL)
        AND visible_at > pg_catalog.clock_timestamp();
END;

-- Does the queue have this message for the group, in any state?
CREATE OR REPLACE FUNCTION _qlog_jobs.has_message(queue_name text, id uuid, group_name text) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN EXISTS (SELECT FROM messages WHERE queue = queue_name AND message_id = id
                       AND coalesce(consumer_group, group_name) = group_name);
END $$;

-- A digest of all that a dump keeps of a message, which is not its id.
CREATE OR REPLACE VIEW _qlog_jobs.fingerprints WITH (security_invoker) AS
    SELECT queue, consumer_group, message_id, visible_at,
        pg_catalog.sha256(pg_catalog.convert_to(
            row(payload, pg_catalog.encode(pg_catalog.sha256(payload_bytes), 'hex'), partition,
                headers, dedup_id)::text,
            pg_catalog.getdatabaseencoding())) AS fingerprint
    FROM qlog_messages;

-- Deletes messages at COMMIT.
CREATE OR REPLACE FUNCTION _qlog_jobs.remove(queue text, ids uuid[]) RETURNS bigint
RETURN (SELECT pg_catalog.count(*) FROM queue_delete(queue, ids));

-- Reads the whole queue, and leaves dead letters, whose rows would need the privilege manage.
-- IS TRUE makes the list a hash table, where a join would search for each id.
CREATE OR REPLACE FUNCTION _qlog_jobs.remove_by_scan(queue_name text, ids uuid[]) RETURNS void
BEGIN ATOMIC
    DELETE FROM qlog_messages
    WHERE queue = queue_name AND state <> 'dead'
        AND (message_id IN (SELECT pg_catalog.unnest(ids))) IS TRUE;
END;

-- Returns what ties a message to a flow.
CREATE OR REPLACE FUNCTION _qlog_jobs.peek(queue text, id uuid)
RETURNS TABLE (partition text, dedup_id text, headers json) ROWS 1
BEGIN ATOMIC
    SELECT m.partition, m.dedup_id, m.headers FROM queue_peek_message(queue, id) AS m;
END;

-- Pushes messages, and returns their ids.
CREATE OR REPLACE FUNCTION _qlog_jobs.push(
    queue text, payloads json[], partitions text[], headers json[], dedup_ids text[] DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL, ttl interval DEFAULT NULL,
    on_duplicate text DEFAULT NULL) RETURNS uuid[]
RETURN ARRAY(SELECT queue_push_batch_1_1(
    queue, payloads::text[]::qlog_json[], partitions, dedup_ids, headers::text[]::qlog_json[],
    deliver_at, delay::qlog_interval, ttl::qlog_interval, on_duplicate));

SET LOCAL search_path = pg_catalog, pg_temp;


---- Lookups in qlog's library (src/pg/jobs/jobs.c). None waits for a drop or a rename.

-- Returns qlog's id of the queue with this name, or 0.
CREATE OR REPLACE FUNCTION _qlog_jobs.qlog_id_of(queue text) RETURNS bigint
LANGUAGE c STABLE STRICT AS '$libdir/qlog', 'qlog_jobs_id_of';

-- Describes a queue and the current role's privileges on it. All is NULL if it is gone.
CREATE OR REPLACE FUNCTION _qlog_jobs.live_queue(
    INOUT qlog_id bigint, OUT queue text, OUT created_at timestamptz, OUT may_push boolean,
    OUT may_pop boolean, OUT may_manage boolean, OUT may_read boolean, OUT may_see boolean,
    OUT max_bytes bigint)
LANGUAGE c STABLE STRICT COST 50 AS '$libdir/qlog', 'qlog_jobs_queue';

-- Names the owner of a queue, and the roles with pop or manage on it. Returns NULL if it is gone.
CREATE OR REPLACE FUNCTION _qlog_jobs.access_of(qlog_id bigint) RETURNS text
LANGUAGE c STABLE STRICT AS '$libdir/qlog', 'qlog_jobs_access';

-- Lists the committed groups of one queue or, given NULL, of all queues that have dead letters.
-- A group's letters lie in a side queue, from first_place to below end_place in the view messages.
-- These columns are NULL if it has none.
CREATE OR REPLACE FUNCTION _qlog_jobs.groups_of(only_queue bigint)
RETURNS TABLE (qlog_id bigint, consumer_group text, side_queue bigint, end_position bigint,
               first_place bytea, end_place bytea)
LANGUAGE c ROWS 10 AS '$libdir/qlog', 'qlog_jobs_groups';

-- Lets the transaction commit only while the lease holds this message, and returns the lease.
CREATE OR REPLACE FUNCTION _qlog_jobs.hold(lease bigint, id uuid) RETURNS bigint
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_hold';

-- Returns true once after each hold.
CREATE OR REPLACE FUNCTION _qlog_jobs.use_hold() RETURNS boolean
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_use_hold';

-- All is NULL unless the transaction's last answer or hold was for this lease, and no repetition.
-- Only qlog_id is NULL if the lease has ended since. held_id is NULL after an answer.
CREATE OR REPLACE FUNCTION _qlog_jobs.answered_lease(
    lease bigint, OUT qlog_id bigint, OUT created_at timestamptz, OUT consumer_group text,
    OUT held_id uuid)
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_lease';

-- Names the cluster, qlog's directory and the database.
CREATE OR REPLACE FUNCTION _qlog_jobs.qlog_home() RETURNS text
LANGUAGE c STABLE AS '$libdir/qlog', 'qlog_jobs_home';


---- Which queue a row belongs to

-- The value changes with whatever may create the queues anew: a restore, a clone or pg_upgrade.
-- The oid of the table tells of a restore into the same database.
CREATE OR REPLACE FUNCTION _qlog_jobs.home() RETURNS text STABLE
RETURN _qlog_jobs.qlog_home() || '/' || '_qlog_jobs.flows'::regclass::oid::text;

-- Returns qlog's id of a queue that the stored id and time of creation have not found.
CREATE OR REPLACE FUNCTION _qlog_jobs.search_queue(known _qlog_jobs.known_queues) RETURNS bigint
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
CREATE OR REPLACE FUNCTION _qlog_jobs.is_subscriber() RETURNS boolean STABLE
RETURN EXISTS (SELECT FROM pg_catalog.pg_subscription_rel
               WHERE srrelid = '_qlog_jobs.flows'::regclass::oid);

-- Has a row for each id. The columns from qlog_id on are NULL if the queue is gone. A flow lives
-- only where its id is native, and only there is a member without a message lost.
CREATE OR REPLACE VIEW _qlog_jobs.queues AS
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
CREATE OR REPLACE FUNCTION _qlog_jobs.ids_of(of_queue bigint) RETURNS int[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    candidates int[] := ARRAY(
        SELECT queue_id FROM known_queues WHERE qlog_id = of_queue UNION ALL
        SELECT queue_id FROM known_queues WHERE name = (live_queue(of_queue)).queue);
BEGIN
    RETURN ARRAY(SELECT queue_id FROM queues
                 WHERE queue_id = ANY (candidates) AND qlog_id = of_queue);
END $$;

-- Is this one of them? C asks if it does not know an id.
CREATE OR REPLACE FUNCTION _qlog_jobs.is_id_of(id int, of_queue bigint) RETURNS boolean
SET search_path = _qlog_jobs, pg_temp
RETURN id = ANY (_qlog_jobs.ids_of(of_queue));

-- Brings the rows of these ids up to date, because a dump can rely on nothing but the names.
-- Returns whether any has changed.
CREATE OR REPLACE FUNCTION _qlog_jobs.follow_queues(ids int[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    here pg_catalog.text := home();
    known _qlog_jobs.known_queues;
    live pg_catalog.record;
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

-- qlog calls this before and after it renames or drops a queue. If that were left to upkeep, another
-- role's queue could take the name, and in a dump the rows.
CREATE OR REPLACE FUNCTION _qlog_jobs.follow_queue(of_queue bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    ids int[] := ids_of(of_queue)
        || ARRAY(SELECT queue_id FROM known_queues WHERE qlog_id = of_queue AND home = home());
    access pg_catalog.text := access_of(of_queue);
BEGIN
    PERFORM follow_queues(ids);
    UPDATE known_queues SET last_access = access WHERE queue_id IN (
        SELECT queue_id FROM known_queues
        WHERE queue_id = ANY (ids) AND access IS NOT NULL AND last_access IS DISTINCT FROM access
        FOR UPDATE SKIP LOCKED);
END $$;

-- Returns the id that new rows of a queue get. The queue's first use in this database makes it.
CREATE OR REPLACE FUNCTION _qlog_jobs.find_or_add_id(of_queue bigint) RETURNS int
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    live pg_catalog.record := live_queue(of_queue);
    id int := (SELECT queue_id FROM known_queues
               WHERE qlog_id = of_queue AND home = home() AND NOT is_copy
                   AND created_at IS NOT DISTINCT FROM live.created_at LIMIT 1);
BEGIN
    IF id IS NOT NULL THEN
        RETURN id;
    ELSIF live.queue IS NULL THEN
        RAISE undefined_object USING MESSAGE = 'the queue has been dropped';
    END IF;

    -- The queue may have an id whose row is out of date, as after an upgrade.
    PERFORM follow_queues(ids_of(of_queue));
    SELECT min(queue_id) INTO id FROM queues WHERE queue_id = ANY (ids_of(of_queue)) AND is_native;

    -- A new id is random, so that it meets none of a publisher or a dump. Version 1.3 has counted
    -- up from 1, so it is at least a million. If it is taken, the loop draws another.
    WHILE id IS NULL LOOP
        INSERT INTO known_queues (queue_id, name, home, created_at, qlog_id, has_permits)
        VALUES (1000000 + abs(uuid_hash(gen_random_uuid())::bigint) % 2000000000,
                live.queue, home(), live.created_at, of_queue, true)
        ON CONFLICT DO NOTHING RETURNING queue_id INTO id;
    END LOOP;
    RETURN id;
END $$;

-- Checks that the current role has some privilege on the queue, and calls find_or_add_id.
CREATE OR REPLACE FUNCTION _qlog_jobs.register(of_queue bigint) RETURNS int
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_register';

-- Checks the privilege push, pop, manage or read, and returns qlog's id of the queue.
CREATE OR REPLACE FUNCTION _qlog_jobs.use_queue(queue text, privilege text) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    needed pg_catalog.text := replace(privilege, 'read', 'pop');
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


---- Which queue's job may use a record
--
-- An import can give any message any id, so an id alone opens nothing. A record belongs to the queue
-- in its queue_id, and only that queue's job reads or changes it. A redrive or an import into
-- another queue leaves a record of the kind `permit`, whose name is an id of that queue. The job
-- takes the records when it first needs them there. It needs no permit where that gives no role
-- anything new. src/pg/jobs/permits.c has the parts in C.

-- Is this an id of the queue? Unlike is_id_of, it usually needs no query.
CREATE OR REPLACE FUNCTION _qlog_jobs.belongs_to(id int, of_queue bigint) RETURNS boolean
LANGUAGE c STABLE STRICT AS '$libdir/qlog', 'qlog_jobs_belongs_to';

-- Returns all ids of the same queue as this one, even if that queue has been dropped.
CREATE OR REPLACE FUNCTION _qlog_jobs.ids_like(id int) RETURNS int[]
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN id || ids_of((SELECT qlog_id FROM queues WHERE queue_id = id))
        || ARRAY(SELECT k.queue_id FROM known_queues AS k JOIN known_queues AS given
                     USING (qlog_id, home) WHERE given.queue_id = id);
END $$;

-- Lets another queue take the records that a job has under own_id. `importer` is the role on whose
-- privilege that rests, or NULL.
CREATE OR REPLACE FUNCTION _qlog_jobs.permit(
    id uuid, group_name text, own_id int, to_queue bigint, importer text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO steps (message_id, recorded_at, queue_id, number, total_bytes, consumer_group, kind,
                       name, state, result)
    VALUES (id, clock_timestamp(), own_id, 0, 0, group_name, 'permit', find_or_add_id(to_queue),
            'done', to_json(importer))
    ON CONFLICT (message_id, consumer_group, kind, name) DO UPDATE
    SET recorded_at = excluded.recorded_at, queue_id = excluded.queue_id, result = excluded.result;
END $$;

-- Has the queue a valid permit for the records that a job has under these ids?
CREATE OR REPLACE FUNCTION _qlog_jobs.has_permit(of_queue bigint, id uuid, group_name text, own_ids int[])
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    permit _qlog_jobs.steps;
    source pg_catalog.text;
BEGIN
    SELECT * INTO permit FROM steps
    WHERE message_id = id AND consumer_group = group_name AND kind = 'permit'
        AND queue_id = ANY (own_ids) AND name = ANY (ids_of(of_queue)::text[])
    ORDER BY recorded_at DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    source := name_of(permit.queue_id);

    -- An importer that may still pop the old queue could import the job again now.
    IF (SELECT role_may_pop(rolname, source) FROM pg_catalog.pg_roles
        WHERE rolname = permit.result #>> '{}' AND source IS NOT NULL) THEN
        RETURN true;
    END IF;

    -- Otherwise the permit covers only a job that has left, and nothing that it has done since.
    RETURN NOT has_message(source, id, group_name) AND NOT EXISTS (
        SELECT FROM steps
        WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids)
            AND kind NOT IN ('permit', 'removal')
            AND greatest(recorded_at, ended_at) > permit.recorded_at);
END $$;

-- Returns the ids of the queues that have been given a permit for the records under these ids.
CREATE OR REPLACE FUNCTION _qlog_jobs.permitted_ids(id uuid, group_name text, own_ids int[]) RETURNS int[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(SELECT name::int FROM steps
                 WHERE message_id = id AND consumer_group = group_name AND kind = 'permit'
                     AND queue_id = ANY (own_ids));
END $$;

-- May a queue take the records that a job has under these ids? Without a permit, it must have the
-- same message, and the same owner and the same roles with pop and manage as their queue.
CREATE OR REPLACE FUNCTION _qlog_jobs.may_take(of_queue bigint, id uuid, group_name text, own_ids int[])
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF has_permit(of_queue, id, group_name, own_ids) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (SELECT FROM known_queues JOIN queues AS q USING (queue_id)
                   WHERE queue_id = ANY (own_ids)
                       AND coalesce(access_of(q.qlog_id), last_access) = access_of(of_queue))
        AND EXISTS (SELECT FROM steps WHERE message_id = id AND consumer_group = group_name
                        AND queue_id = ANY (own_ids)
                        AND (fingerprint = (SELECT fingerprint_of(of_queue, id))) IS TRUE);
END $$;

-- Gives a queue the records that a job has under own_id, and returns the id that they have then.
-- Returns NULL if they are another queue's, and this one may not take them.
CREATE OR REPLACE FUNCTION _qlog_jobs.take_records(of_queue bigint, id uuid, group_name text, own_id int)
RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    own_ids int[];
BEGIN
    IF belongs_to(own_id, of_queue) THEN
        RETURN own_id;
    END IF;
    own_ids := ids_like(own_id);
    IF may_take(of_queue, id, group_name, own_ids) THEN
        own_id := find_or_add_id(of_queue);
        DELETE FROM steps WHERE message_id = id AND consumer_group = group_name
            AND kind IN ('permit', 'removal') AND queue_id = ANY (own_ids);
        UPDATE steps SET queue_id = own_id
        WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids);
    END IF;

    -- Without a permit, another transaction may have just taken them for this queue.
    RETURN (SELECT queue_id FROM steps WHERE message_id = id AND consumer_group = group_name
                AND belongs_to(queue_id, of_queue) AND NOT EXISTS (
                    SELECT FROM steps WHERE message_id = id AND consumer_group = group_name
                        AND queue_id = ANY (own_ids))
            LIMIT 1);
END $$;

-- Like take_records, but holds the job if that fails. Its own records would need the same keys.
CREATE OR REPLACE FUNCTION _qlog_jobs.take_or_hold(of_queue bigint, id uuid, group_name text, own_id int)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF take_records(of_queue, id, group_name, own_id) IS NULL THEN
        RAISE SQLSTATE 'QL004' USING
            MESSAGE = format('job %s of queue "%s" is held, because a job of queue "%s" has steps '
                             'under the same id', id, (live_queue(of_queue)).queue,
                             (SELECT coalesce(queue, last_name) FROM queues
                              WHERE queue_id = own_id)),
            HINT = 'It begins when those steps are gone. If it has come from that queue, give both '
                   'queues the same owner and the same roles with pop and manage.';
    END IF;
END $$;

-- Calls take_or_hold if one of the job's records, found without a query, is another queue's.
CREATE OR REPLACE FUNCTION _qlog_jobs.claim_records(of_queue bigint, id uuid, group_name text) RETURNS void
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_claim';

-- Two jobs that begin at once do not see each other's records. So claim_records is not enough, and
-- each query reads only the records of its own queue, or checks them as this one does.
CREATE OR REPLACE FUNCTION _qlog_jobs.own_record(
    of_queue bigint, id uuid, group_name text, of_kind text, of_name text) RETURNS _qlog_jobs.steps
LANGUAGE plpgsql AS $$
DECLARE
    stored _qlog_jobs.steps := find_record(id, group_name, of_kind, of_name);
BEGIN
    IF NOT belongs_to(stored.queue_id, of_queue) THEN
        PERFORM take_or_hold(of_queue, id, group_name, stored.queue_id);
        RETURN own_record(of_queue, id, group_name, of_kind, of_name);
    END IF;
    RETURN stored;
END $$;

-- For readers: returns the ids under which a queue's job has its records, or may take them.
CREATE OR REPLACE FUNCTION _qlog_jobs.ids_of_job(of_queue bigint, id uuid, group_name text) RETURNS int[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    ids int[] := ids_of(of_queue);
BEGIN
    RETURN ids || ARRAY(
        SELECT unnest(ids_like(queue_id)) FROM summaries_to_read
        WHERE message_id = id AND consumer_group = group_name AND kind = 'permit'
            AND name = ANY (ids::text[]));
END $$;


---- Imports

-- Returns qlog's id of the queue with this id, or 0 if it is gone.
CREATE OR REPLACE FUNCTION _qlog_jobs.qlog_id_for(id int) RETURNS bigint
RETURN coalesce((SELECT qlog_id FROM _qlog_jobs.queues WHERE queue_id = id), 0);

-- qlog calls this for an imported message that has records under own_id, in another queue. It has
-- checked the privileges, and gives the importing role if that is entitled to them. The restore of
-- a dump has no such role, and brings its own permits.
CREATE OR REPLACE FUNCTION _qlog_jobs.permit_import(
    id uuid, group_name text, own_id int, to_queue bigint, importer text, is_dump boolean)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    -- This is NULL if a restore has not loaded the ids yet.
    source pg_catalog.text :=
        (SELECT coalesce(queue, last_name) FROM queues WHERE queue_id = own_id);
BEGIN
    IF source IS NULL THEN
        RETURN;
    ELSIF importer IS NOT NULL THEN
        PERFORM permit(id, group_name, own_id, to_queue, importer);
    ELSIF NOT is_dump AND NOT may_take(to_queue, id, group_name, ids_like(own_id)) THEN
        RAISE WARNING 'long job % is imported into queue "%" without its steps',
            id, (live_queue(to_queue)).queue
        USING DETAIL = format('The steps belong to queue "%s". The job is held until they are '
                              'gone, and then starts from its first step again.', source),
              HINT = 'Give the new queue the owner of the old one, and the same roles with pop and '
                     'manage. Or import the job while you and its owner may pop the old queue.';
    END IF;
END $$;

-- Before version 1.7, redrives and imports left no permit, and upkeep searched all queues. This
-- makes that search once more, for the jobs under these ids that have left their queues.
CREATE OR REPLACE FUNCTION _qlog_jobs.permit_earlier_moves(own_ids int[]) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    own_id int;
    ids pg_catalog.uuid[];
    group_name pg_catalog.text;
BEGIN
    FOR own_id, group_name, ids IN
        SELECT queue_id, consumer_group, array_agg(DISTINCT message_id)
        FROM steps JOIN known_queues USING (queue_id)
        WHERE queue_id = ANY (own_ids) AND NOT has_permits GROUP BY 1, 2
    LOOP
        ids := ARRAY(SELECT unnest(ids) EXCEPT
                     SELECT message_id FROM messages_of(name_of(own_id), ids)
                     WHERE coalesce(consumer_group, group_name) = group_name);
        PERFORM permit(message_id, group_name, own_id, qlog_id_of(queue)) FROM messages
        WHERE message_id = ANY (ids) AND consumer_group = group_name AND ids <> '{}';
    END LOOP;
    UPDATE known_queues SET has_permits = true WHERE queue_id = ANY (own_ids);
END $$;


---- Redrives

-- Waits for the redrives from this queue to others, and keeps new ones out until COMMIT.
CREATE OR REPLACE FUNCTION _qlog_jobs.await_redrives(of_queue bigint) RETURNS void
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_await_redrives';

-- Records, members and outcomes are found by id. So a role that may only push to a queue must not
-- redrive a message there under the id of another job, even if that job's message is gone. The
-- content does not count, because the answer would confirm a guess of the other job's payload.
CREATE OR REPLACE FUNCTION _qlog_jobs.check_redriven_ids(of_queue bigint, to_queue bigint, ids uuid[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    to_name pg_catalog.text := (live_queue(to_queue)).queue;
    from_ids int[] := ids_of(of_queue);
    to_ids int[] := ids_of(to_queue);
    taken pg_catalog.uuid;
BEGIN
    -- The copies that the redrive has just made are uncommitted.
    SELECT message_id INTO taken FROM messages_of(to_name, ids) WHERE state <> 'uncommitted';

    -- A permit for the source shows that the job has come from the target, and now goes back.
    IF taken IS NULL THEN
        SELECT id INTO taken FROM unnest(ids) AS a (id)
        WHERE (EXISTS (SELECT FROM outcomes WHERE message_id = id AND queue_id = ANY (to_ids))
               OR EXISTS (SELECT FROM members WHERE message_id = id AND queue_id = ANY (to_ids))
               OR EXISTS (SELECT FROM steps WHERE message_id = id AND (queue_id = ANY (to_ids)
                              OR (kind = 'permit' AND name = ANY (to_ids::text[])))))
            AND NOT EXISTS (SELECT FROM steps WHERE message_id = id AND queue_id = ANY (to_ids)
                                AND kind = 'permit' AND name = ANY (from_ids::text[]))
        LIMIT 1;
    END IF;
    IF taken IS NOT NULL THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('queue "%s" has another job with the id %s', to_name, taken),
            DETAIL = 'That job is unfinished, or its steps, its outcome or its flow are still stored.',
            HINT = 'Redrive the message as a role with the privilege pop or manage on that queue.';
    END IF;
END $$;

-- queue_redrive calls this for a message that it moves to another queue, and for which the groups
-- in `owners` have records. Those of its own group, which are under own_id, go to the group of the
-- same name, or else to the only group. Other groups begin jobs of their own.
CREATE OR REPLACE FUNCTION _qlog_jobs.redrive_records(
    id uuid, owners text[], of_queue bigint, group_name text, own_id int, to_queue bigint,
    to_groups text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    to_name pg_catalog.text := (live_queue(to_queue)).queue;
    heir pg_catalog.text := CASE WHEN group_name = ANY (to_groups) THEN group_name
                                 WHEN cardinality(to_groups) = 1 THEN to_groups[1] END;
    changes_group boolean;
    rival pg_catalog.text;
BEGIN
    -- Records that are another queue's stay where they are.
    IF own_id IS NOT NULL THEN
        own_id := take_records(of_queue, id, group_name, own_id);
    END IF;
    changes_group := own_id IS NOT NULL AND heir IS DISTINCT FROM group_name;
    IF changes_group AND current_setting('transaction_isolation') <> 'read committed' THEN
        -- An older snapshot would miss the job's last steps.
        RAISE invalid_transaction_state USING
            MESSAGE = 'a redrive of a long job to another consumer group needs READ COMMITTED',
            HINT = 'Call queue_redrive() in a transaction of its own.';
    ELSIF changes_group AND heir IS NULL THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('cannot tell which consumer group of queue "%s" resumes long job %s',
                             to_name, id),
            HINT = format('Redrive it to a queue that has the group "%s", or only one group.',
                          group_name);
    END IF;

    -- Records are found by id and group, so no other job of this message may end up with the same.
    SELECT g INTO rival FROM unnest(to_groups) AS g
    WHERE CASE WHEN g = group_name OR NOT (changes_group OR g = ANY (owners)) THEN false
               WHEN changes_group AND g = ANY (owners) THEN true
               ELSE EXISTS (SELECT FROM messages
                            WHERE message_id = id AND consumer_group = g AND queue <> to_name) END;
    IF FOUND THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('long job %s would share its steps with the job that consumer group '
                             '"%s" has for the same message', id, rival),
            HINT = format('Redrive it with only_group in its own queue, or to a queue without the '
                          'group "%s".', rival);
    END IF;

    IF changes_group THEN
        UPDATE steps SET consumer_group = heir, queue_id = (SELECT find_or_add_id(to_queue))
        WHERE message_id = id AND consumer_group = group_name AND belongs_to(queue_id, of_queue);
    ELSIF own_id IS NOT NULL THEN
        PERFORM permit(id, group_name, own_id, to_queue);
    END IF;
END $$;


---- Reading outcomes

ALTER TABLE _qlog_jobs.outcomes_to_list ENABLE ROW LEVEL SECURITY;
CREATE POLICY reading ON _qlog_jobs.outcomes_to_list FOR SELECT
    USING (queue_id IN (SELECT queue_id FROM _qlog_jobs.queues WHERE may_read));

-- Shows nothing of a row but its address, and its result if the role may read that.
CREATE OR REPLACE VIEW _qlog_jobs.results AS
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
CREATE OR REPLACE VIEW _qlog_jobs.outcomes_to_read WITH (security_barrier) AS
    SELECT message_id, started_at, finished_at, expires_at, queue_id, attempt, consumer_group,
        partition, result, q.qlog_id
    FROM _qlog_jobs.outcomes AS o,
        LATERAL (SELECT qlog_id FROM _qlog_jobs.queues
                 WHERE queue_id = o.queue_id AND may_read OFFSET 0) AS q;

-- Returns the newest outcome of each id, even if it has expired.
CREATE OR REPLACE FUNCTION _qlog_jobs.outcomes_of(of_queue bigint, group_name text, ids uuid[])
RETURNS _qlog_jobs.outcomes_to_read[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT ON (message_id) o FROM outcomes_to_read AS o
                 WHERE message_id = ANY (ids) AND qlog_id = of_queue AND consumer_group = group_name
                 ORDER BY message_id, finished_at DESC);
END $$;

-- The same with a new snapshot, at any isolation level. Messages have no old versions, so an older
-- snapshot would find a job that has just finished in neither place.
CREATE OR REPLACE FUNCTION _qlog_jobs.latest_outcomes_of(of_queue bigint, group_name text, ids uuid[])
RETURNS _qlog_jobs.outcomes_to_read[]
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_latest_outcomes';


---- Acks

-- Returns the time in seconds, so that a day has 24 hours in every time zone.
CREATE OR REPLACE FUNCTION _qlog_jobs.checked_keep(keep interval) RETURNS interval
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_checked_keep';

-- Returns why a text cannot be stored, or NULL.
CREATE OR REPLACE FUNCTION _qlog_jobs.fault_of(value text) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    parsed pg_catalog.json;
    detail pg_catalog.text;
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

-- job_ack_batch without `strict`. It rejects jobs with a bad result, and skips those that are gone.
CREATE OR REPLACE FUNCTION _qlog_jobs.ack_leniently(
    queue text, lease bigint, ids uuid[], results text[], attempts int[], partitions text[],
    elapsed float8[], group_name text, keep interval) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    acked bigint := 0;
    fault pg_catalog.text;
BEGIN
    BEGIN
        RETURN @extschema@.job_ack_batch(queue, lease, ids, results, attempts, partitions, elapsed,
                                         group_name, keep, true);
    EXCEPTION WHEN SQLSTATE 'QL001' OR invalid_text_representation OR program_limit_exceeded THEN
        NULL; -- The loop finds out which jobs are concerned.
    END;
    FOR i IN 1 .. cardinality(ids) LOOP
        BEGIN
            fault := fault_of(results[i]);
            IF fault IS NULL THEN
                acked := acked + @extschema@.job_ack_batch(queue, lease, ids[i:i], results[i:i],
                    attempts[i:i], partitions[i:i], elapsed[i:i], group_name, keep, true);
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
RETURNS bigint LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_ack';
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
    lease _qlog_jobs.leases;
    message pg_catalog.record;
BEGIN
    SELECT * INTO lease FROM leases AS l WHERE l.lease_id = job_ack.lease_id;
    IF NOT FOUND AND current_setting('qlog.job_transaction') <> 'off' THEN
        -- The job may have taken a role that does not see its lease, and can still acknowledge.
        RETURN @extschema@.job_ack_batch(''::text, lease_id, ARRAY[message_id], ARRAY[result],
                                         NULL::int[], NULL::text[], NULL::float8[], NULL::text,
                                         keep, "strict");
    ELSIF NOT FOUND THEN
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


---- Reading the records of long jobs

-- Nothing is written when a sleep ends, or when a step's next try falls due.
CREATE OR REPLACE FUNCTION _qlog_jobs.state_now(kind text, state text, deadline timestamptz) RETURNS text
RETURN CASE WHEN kind IN ('sleep', 'failure') AND deadline <= clock_timestamp() THEN 'done'
            ELSE state END;

-- The name that job_wait_for_any gives its wait is an array, which job_named_wait refuses.
CREATE OR REPLACE FUNCTION _qlog_jobs.is_named_wait(kind text, name text) RETURNS boolean
RETURN kind = 'any' AND name NOT LIKE '{%';

-- The records as workers and readers see them. The result is text, so that it is kept unchanged.
CREATE OR REPLACE VIEW _qlog_jobs.records AS
    SELECT message_id, consumer_group, queue_id, number,
        replace(kind, 'failure', 'step') COLLATE "default" AS kind, name COLLATE "default",
        CASE kind WHEN 'failure' THEN replace(state, 'waiting', 'retrying')
                  ELSE _qlog_jobs.state_now(kind, state, deadline) END AS state,
        CASE WHEN winner IS NULL THEN result
             ELSE (SELECT e.result FROM _qlog_jobs.steps AS e
                   WHERE (e.message_id, e.consumer_group, e.name, e.state)
                       = (s.message_id, s.consumer_group, s.winner, 'done')
                       AND e.kind IN ('event', 'late event')
                   ORDER BY e.kind LIMIT 1) END::text AS result,
        deadline, coalesce(first_failed_at, recorded_at) AS recorded_at,
        CASE WHEN state <> 'waiting' THEN coalesce(ended_at, recorded_at)
             WHEN kind = 'sleep' AND deadline <= clock_timestamp() THEN deadline END AS ended_at,
        CASE WHEN kind IN ('step', 'failure') THEN coalesce(tries, 1) END AS tries,
        error_class, error, failed_at, events, winner, traceparent
    FROM _qlog_jobs.steps AS s WHERE kind NOT IN ('removal', 'permit') AND state <> 'expected';

-- Whoever may read a job's queue may read its records, and those that its outcome has kept.
--
-- A comparison of texts passes a security barrier, and EXPLAIN ANALYZE tells how many hidden rows it
-- has matched. So the texts come from a subquery that has checked the privilege.
CREATE OR REPLACE VIEW _qlog_jobs.steps_to_read WITH (security_barrier) AS
    SELECT s.message_id, s.consumer_group, s.queue_id, s.number, s.kind, t.name, s.state, t.result,
        s.deadline, s.recorded_at, s.ended_at, s.tries, t.error_class, t.error, s.failed_at,
        t.events, t.winner, t.traceparent
    FROM _qlog_jobs.records AS s, LATERAL (
        SELECT s.name, s.result, s.error_class, s.error, s.events, s.winner, s.traceparent
        FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id AND q.may_read OFFSET 0) AS t;
CREATE OR REPLACE VIEW _qlog_jobs.kept_steps WITH (security_barrier) AS
    SELECT message_id, consumer_group, finished_at, expires_at, kept_steps, queue_id
    FROM _qlog_jobs.outcomes AS o
    WHERE (SELECT q.may_read FROM _qlog_jobs.queues AS q WHERE q.queue_id = o.queue_id);

-- Has each row of steps with the last step of its job, and with what that job has last begun to
-- wait for. In the row of a removal, this is what it waited for then. The joins leave out what
-- belongs to another queue's job of the same id.
CREATE OR REPLACE VIEW _qlog_jobs.summaries_to_read WITH (security_barrier) AS
    SELECT r.message_id, r.consumer_group, r.queue_id, r.kind,
        -- As in steps_to_read, no comparison may see a hidden text.
        CASE WHEN (SELECT pg_has_role('pg_read_all_data', 'USAGE')) OR EXISTS (
            SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id AND q.may_read)
        THEN r.name END AS name,
        r.number, r.state, r.recorded_at,
        coalesce(step.number, 0) AS steps, step.name COLLATE "default" AS last_step,
        step.recorded_at AS last_step_at, wait.name COLLATE "default" AS waits_for, wait.events,
        replace(wait.kind, 'failure', 'retry') COLLATE "default" AS wait_kind,
        wait.deadline AS waits_until, wait.tries, wait.error_class, wait.error,
        EXISTS (SELECT FROM _qlog_jobs.steps WHERE message_id = r.message_id
                    AND consumer_group = r.consumer_group AND kind = 'removal') AS is_removed
    FROM _qlog_jobs.steps AS r
    LEFT JOIN LATERAL (
        SELECT * FROM (
            SELECT * FROM _qlog_jobs.steps
            WHERE message_id = r.message_id AND consumer_group = r.consumer_group AND kind = 'step'
                AND number > 0
            ORDER BY number DESC LIMIT 1) AS last
        WHERE queue_id = r.queue_id OR queue_id = ANY (_qlog_jobs.ids_like(r.queue_id))
        OFFSET 0) AS step ON true
    LEFT JOIN LATERAL (
        SELECT * FROM (
            SELECT * FROM _qlog_jobs.steps
            WHERE message_id = r.message_id AND consumer_group = r.consumer_group
                AND kind < 'step' AND state = 'waiting' -- The other kinds are one range of the index.
                AND (kind IN ('event', 'any') OR deadline > CASE r.kind
                     WHEN 'removal' THEN r.recorded_at ELSE (SELECT clock_timestamp()) END)
            ORDER BY recorded_at DESC LIMIT 1) AS last
        WHERE queue_id = r.queue_id OR queue_id = ANY (_qlog_jobs.ids_like(r.queue_id))
        OFFSET 0) AS wait ON true
    -- An EXISTS below OR lets the planner check each row's queue if the rows are few, and all
    -- queues at once if they are many.
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id AND q.may_read)
    ORDER BY r.message_id, r.consumer_group;

-- Returns the records of a job in their order: those of now, or else those of its last outcome.
CREATE OR REPLACE FUNCTION _qlog_jobs.history(queue text, id uuid, group_name text)
RETURNS SETOF _qlog_jobs.steps_to_read LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    of_queue bigint;
    ids int[];
    has_leftovers boolean;
BEGIN
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    END IF;
    of_queue := use_queue(queue, 'read');
    id := present_id(id);
    ids := ids_of_job(of_queue, id, group_name);
    IF EXISTS (SELECT FROM summaries_to_read WHERE message_id = id AND consumer_group = group_name
                   AND kind = 'removal' AND queue_id = ANY (ids))
        AND NOT has_message(queue, id, group_name) THEN
        RETURN;
    END IF;

    -- An event that was sent while its job ended stays until upkeep deletes it. It must not hide
    -- the kept records. The search for the message comes last, because it costs most.
    has_leftovers := EXISTS (SELECT FROM kept_steps WHERE message_id = id
                                 AND consumer_group = group_name AND kept_steps IS NOT NULL)
        AND EXISTS (SELECT FROM steps_to_read WHERE message_id = id AND consumer_group = group_name)
        AND NOT has_message(queue, id, group_name);
    RETURN QUERY SELECT * FROM steps_to_read
    WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (ids)
        AND NOT has_leftovers
    ORDER BY recorded_at, number;
    IF NOT FOUND THEN
        RETURN QUERY SELECT * FROM json_populate_recordset(NULL::steps_to_read, (
            SELECT kept_steps FROM kept_steps
            WHERE message_id = id AND consumer_group = group_name AND expires_at > clock_timestamp()
                AND (queue_id = ANY (ids)) IS TRUE         -- rules out the index by queue
            ORDER BY finished_at DESC LIMIT 1));
    END IF;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_history(
    queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz, ended_at timestamptz, tries int, error_class text,
               error text, failed_at timestamptz, events text[], winner text)
BEGIN ATOMIC
    SELECT r.kind, r.name, r.state, r.result::json, r.deadline, r.recorded_at, r.ended_at, r.tries,
        r.error_class, r.error, r.failed_at, r.events, r.winner
    FROM _qlog_jobs.history(queue, message_id, coalesce(consumer_group, '')) AS r
    WHERE r.kind <> 'late event'; -- Its wait shows it.
END;
COMMENT ON FUNCTION @extschema@.job_history(text, uuid, text) IS
'Lists the steps, sleeps and waits of a job, oldest first, with their times, tries and last errors.
A finished job has them if its worker has called job_keep_steps. It needs the privilege pop.';

CREATE OR REPLACE FUNCTION @extschema@.job_steps(queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz)
BEGIN ATOMIC
    SELECT r.kind, r.name, r.state, r.result::json, r.deadline,
        CASE r.kind WHEN 'step' THEN r.ended_at ELSE r.recorded_at END
    FROM _qlog_jobs.history(queue, message_id, coalesce(consumer_group, '')) AS r
    WHERE r.kind IN ('sleep', 'event') OR (r.kind = 'step' AND r.state = 'done');
END;
COMMENT ON FUNCTION @extschema@.job_steps(text, uuid, text) IS
'Lists the sleeps and events of a job, and its steps that are done, oldest first.
job_history shows more. It needs the privilege pop.';

CREATE OR REPLACE FUNCTION @extschema@.job_long_jobs(
    queue text DEFAULT NULL, last_step text DEFAULT NULL, waits_for text DEFAULT NULL,
    after_id uuid DEFAULT NULL, after_group text DEFAULT NULL, max_rows int DEFAULT 100,
    kind text DEFAULT NULL)
RETURNS TABLE (queue_name text, consumer_group text, message_id uuid, steps int,
               last_step_name text, last_step_at timestamptz, wait_kind text, wait_names text[],
               waits_until timestamptz, tries int, error_class text, error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_sort = off                       -- A page must come from the index.
AS $$
#variable_conflict use_variable
DECLARE
    wanted pg_catalog.text := coalesce(waits_for, nullif(last_step, ''));
    ids int[];
    names pg_catalog.text[];
BEGIN
    IF kind NOT IN ('event', 'any', 'sleep', 'retry', 'none') THEN
        RAISE invalid_parameter_value USING MESSAGE = format('invalid value for "kind": "%s"', kind),
            HINT = 'Give "event", "any", "sleep", "retry" or "none".';
    END IF;
    PERFORM use_queue(queue, 'read') WHERE queue IS NOT NULL;
    SELECT array_agg(q.queue_id), array_agg(q.queue) INTO ids, names FROM queues AS q
    WHERE q.may_read AND q.queue = coalesce(queue, q.queue);
    RETURN QUERY
    SELECT DISTINCT ON (s.message_id, s.consumer_group) names[array_position(ids, s.queue_id)],
        s.consumer_group, s.message_id, s.steps, s.last_step, s.last_step_at, s.wait_kind,
        coalesce(s.events, nullif(ARRAY[s.waits_for], '{NULL}')), s.waits_until, s.tries,
        s.error_class, s.error
    FROM summaries_to_read AS s
    -- Each row costs two searches, so as few records as possible stand for a job: those of the name
    -- or of the kind, or else its first step. A sleep stays `waiting`, so only the first is taken.
    WHERE CASE WHEN wanted IS NOT NULL THEN s.name = wanted
               WHEN kind = 'sleep' THEN s.kind = 'sleep' AND s.number = 1
               WHEN kind <> 'none' THEN s.kind = replace(kind, 'retry', 'failure')
                   AND s.state = 'waiting'
               ELSE s.number = 1 AND (s.kind = 'step' OR s.steps = 0) END
        AND s.queue_id = ANY (ids) AND NOT s.is_removed
        AND (after_id IS NULL OR (s.message_id, s.consumer_group) > (after_id, after_group))
        AND (last_step IS NULL OR s.last_step = last_step OR (last_step = '' AND s.steps = 0))
        AND (kind IS NULL OR coalesce(s.wait_kind, 'none') = kind)
        AND (waits_for IS NULL OR waits_for = ANY (coalesce(s.events, ARRAY[s.waits_for])))
    ORDER BY s.message_id, s.consumer_group LIMIT max_rows;
END $$;
COMMENT ON FUNCTION @extschema@.job_long_jobs(text, text, text, uuid, text, int, text) IS
'Lists a page of the jobs that have records, with the last step of each and what it waits for.
A role sees the queues on which it has the privilege pop.';

CREATE OR REPLACE VIEW @extschema@.job_removals WITH (security_barrier) AS
    SELECT coalesce(q.queue, q.last_name) AS queue, r.consumer_group::text COLLATE "default",
        r.message_id, r.recorded_at AS noticed_at, r.steps, r.last_step, r.last_step_at,
        r.waits_for AS waited_for
    FROM _qlog_jobs.summaries_to_read AS r JOIN _qlog_jobs.queues AS q USING (queue_id)
    WHERE r.kind = 'removal' AND r.recorded_at > now() - interval '24 hours'
        -- A restored job is not listed, even before upkeep has come by.
        AND NOT _qlog_jobs.has_message(q.queue, r.message_id, r.consumer_group);
COMMENT ON VIEW @extschema@.job_removals IS
'Lists for a day each long job that was removed halfway, with its last step.
A job appears once job_upkeep has noticed. A role sees the queues on which it has the privilege pop.';


---- Writing the records of a long job
--
-- A public function holds the job with the caller's rights, and then calls one that acts as its
-- owner for that job. src/pg/jobs/records.c has the parts in C.

-- Describes the job that hold() has just named, or raises QL001. It also claims the job's records.
CREATE OR REPLACE FUNCTION _qlog_jobs.held_job(
    lease_id bigint, OUT qlog_id bigint, OUT id uuid, OUT group_name text) LANGUAGE plpgsql AS $$
DECLARE
    lease pg_catalog.record := answered_lease(lease_id);
BEGIN
    IF NOT use_hold() OR lease.held_id IS NULL OR lease.qlog_id IS NULL THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'the lease does not hold the job any more';
    END IF;
    SELECT lease.qlog_id, lease.held_id, lease.consumer_group INTO qlog_id, id, group_name;
    PERFORM claim_records(qlog_id, id, group_name);
END $$;

-- Returns the name of a step, sleep or event, or raises an error.
CREATE OR REPLACE FUNCTION _qlog_jobs.checked_name(name text) RETURNS text
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_checked_name';

-- Returns what a job's next record would be, without storing it. It raises an error past a limit,
-- and for the failure of a step that is done. It sees the newest rows at any isolation level.
CREATE OR REPLACE FUNCTION _qlog_jobs.next_record(
    of_queue bigint, id uuid, group_name text, kind text, name text, state text,
    value text DEFAULT NULL, deadline timestamptz DEFAULT NULL) RETURNS _qlog_jobs.steps
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_next_record';

-- Returns the digest by which a job's records find its message after a restore.
CREATE OR REPLACE FUNCTION _qlog_jobs.fingerprint_of(of_queue bigint, id uuid) RETURNS bytea
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
BEGIN
    RETURN (SELECT fingerprint FROM fingerprints
            WHERE queue = queue_name AND message_id = id LIMIT 1);
END $$;

-- Returns one record of a job. All of it is NULL if there is none.
CREATE OR REPLACE FUNCTION _qlog_jobs.find_record(id uuid, group_name text, of_kind text, of_name text)
RETURNS _qlog_jobs.steps LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT s FROM steps AS s
            WHERE (message_id, consumer_group, kind, name) = (id, group_name, of_kind, of_name));
END $$;

-- Stores a record. Returns false if the job has one of this kind and name.
CREATE OR REPLACE FUNCTION _qlog_jobs.store_record(new _qlog_jobs.steps) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO steps VALUES (new.*) ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_step(
    lease_id bigint, message_id uuid, name text, result text DEFAULT NULL)
RETURNS void LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_step';
COMMENT ON FUNCTION @extschema@.job_step(bigint, uuid, text, text) IS
'Stores a step of a job with its result, which is JSON as text.
The transaction then commits only while the lease holds the job.';


---- Resuming a job

-- A dump gives each message a new id, under which it would repeat its steps. Until
-- qlog_finish_move() has linked the two, this holds a job that may have come with records.
CREATE OR REPLACE FUNCTION _qlog_jobs.hold_back_copy(of_queue bigint, id uuid) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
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

-- Raises the error for a job that is held after a restore.
CREATE OR REPLACE FUNCTION _qlog_jobs.refuse_copy(queue_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE SQLSTATE 'QL004' USING
        MESSAGE = format('a job of queue "%s" is held, because it may have come from another '
                         'database, where it has done some steps', queue_name),
        HINT = 'Once the restore has ended, let the owner of the database call qlog_finish_move().';
END $$;

-- Holds a job. Returns false if it is plainly a new one, which spares it the queries below.
CREATE OR REPLACE FUNCTION _qlog_jobs.may_have_records(lease_id bigint, id uuid) RETURNS boolean
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_may_have_records';

-- Returns the records of the held job in their order.
CREATE OR REPLACE FUNCTION _qlog_jobs.load_records(lease_id bigint) RETURNS SETOF _qlog_jobs.records
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    own_ids int[] := ARRAY(SELECT DISTINCT queue_id FROM steps
                           WHERE message_id = job.id AND consumer_group = job.group_name);
BEGIN
    IF own_ids = '{}' THEN
        PERFORM hold_back_copy(job.qlog_id, job.id);
    END IF;

    -- The job must learn of another queue's records now, and not after the work of a step.
    PERFORM take_or_hold(job.qlog_id, job.id, job.group_name, own_id)
    FROM unnest(own_ids) AS own_id WHERE NOT belongs_to(own_id, job.qlog_id);
    RETURN QUERY SELECT * FROM records WHERE message_id = job.id AND consumer_group = job.group_name
        AND belongs_to(queue_id, job.qlog_id)
    ORDER BY recorded_at, number;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_records(lease_id bigint, message_id uuid)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz, ended_at timestamptz, tries int, error_class text,
               error text, failed_at timestamptz, events text[], winner text, traceparent text)
LANGUAGE plpgsql AS $$
BEGIN
    IF _qlog_jobs.may_have_records(lease_id, message_id) THEN
        RETURN QUERY
        -- A worker of version 1.5 would take a named wait for another with the same events.
        SELECT CASE WHEN _qlog_jobs.is_named_wait(r.kind, r.name) THEN 'wait' ELSE r.kind END,
            r.name, r.state, r.result::pg_catalog.json, r.deadline, r.recorded_at,
            r.ended_at, r.tries, r.error_class, r.error, r.failed_at, r.events, r.winner,
            -- Only the newest record can be the event that has woken the job.
            CASE WHEN r.ended_at OPERATOR(pg_catalog.=) pg_catalog.max(r.ended_at) OVER ()
                 THEN r.traceparent END
        FROM _qlog_jobs.load_records(lease_id) AS r;
    END IF;
END $$;
COMMENT ON FUNCTION @extschema@.job_records(bigint, uuid) IS
'Returns the steps, failures, sleeps and waits of a leased job, so that its worker can replay them.
It raises QL004 if the job is held after a restore.';

CREATE OR REPLACE FUNCTION @extschema@.job_resume(lease_id bigint, message_id uuid)
RETURNS TABLE (kind text, name text, state text, result json, deadline timestamptz,
               recorded_at timestamptz) LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NOT may_have_records(lease_id, message_id) THEN
        RETURN;
    END IF;
    FOR kind, name, state, result, deadline, recorded_at IN
        SELECT r.kind, r.name, r.state, r.result, r.deadline,
            CASE r.kind WHEN 'step' THEN r.ended_at ELSE r.recorded_at END
        FROM load_records(lease_id) AS r
    LOOP
        IF kind = 'any' OR (kind = 'step' AND state <> 'done') THEN
            -- No error undoes a release, so it is not charged even if the worker sends a nack.
            PERFORM release(lease_id, message_id, '5 s');
            RAISE SQLSTATE 'QL004' USING
                MESSAGE = format('a job is left to a newer worker, because of its %s "%s"',
                                 CASE kind WHEN 'any' THEN 'wait' ELSE 'failed step' END, name),
                HINT = 'Update the package of this worker, or let it call job_records().';
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
COMMENT ON FUNCTION @extschema@.job_resume(bigint, uuid) IS
'Like job_records, for a worker that knows neither job_fail_step nor job_wait_for_any.
If the job has used those, it releases the job for 5 seconds and raises QL004.';

CREATE OR REPLACE FUNCTION @extschema@.job_has_progressed(lease_id bigint, message_id uuid) RETURNS boolean
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_has_progressed';
COMMENT ON FUNCTION @extschema@.job_has_progressed(bigint, uuid) IS
'Tells whether a leased job has committed a step since its last failed attempt.';

-- Like hold(), and lets the job's next delivery be attempt 1, unless this one fails.
CREATE OR REPLACE FUNCTION _qlog_jobs.start_afresh(lease bigint, id uuid) RETURNS bigint
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_start_afresh';

-- The attempt of the held job's last step will come again, and must not look like progress then.
CREATE OR REPLACE FUNCTION _qlog_jobs.renumber_attempt(lease_id bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
BEGIN
    UPDATE steps SET attempt = 1
    WHERE attempt > 1 AND belongs_to(queue_id, job.qlog_id) AND ctid = (
        SELECT ctid FROM steps
        WHERE message_id = job.id AND consumer_group = job.group_name AND kind = 'step'
            AND number > 0
        ORDER BY number DESC LIMIT 1);
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_reset_attempts(lease_id bigint, message_id uuid) RETURNS void
BEGIN ATOMIC
    SELECT _qlog_jobs.renumber_attempt(_qlog_jobs.start_afresh(lease_id, message_id));
END;
COMMENT ON FUNCTION @extschema@.job_reset_attempts(bigint, uuid) IS
'Makes the next delivery of a job attempt 1, if this one ends with job_suspend or queue_release.
Call it after a step, so that only failures without progress add up.';


---- Removing the records

-- Does the lease hold this message? An ack takes it away only at COMMIT.
CREATE OR REPLACE FUNCTION _qlog_jobs.lease_holds(lease_id bigint, id uuid) RETURNS boolean
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_lease_holds';

CREATE OR REPLACE FUNCTION @extschema@.job_forget_steps(lease_id bigint, message_id uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    lease pg_catalog.record := answered_lease(lease_id);
BEGIN
    PERFORM ask_handler(lease_id, message_id, 'forget', ''); -- A handler's function gets an error.

    -- The ack proves the privilege pop. Without it, the job would repeat its steps.
    IF lease.qlog_id IS NULL OR lease.held_id IS NOT NULL THEN
        RAISE SQLSTATE 'QL001' USING MESSAGE = 'this transaction has not acknowledged the job',
            HINT = 'Call job_forget_steps() right after the ack, in its transaction.';
    ELSIF lease_holds(lease_id, message_id) IS NOT TRUE THEN
        RETURN; -- The ack was for other jobs. This one may be dead, or run again.
    END IF;
    DELETE FROM steps AS s
    WHERE s.message_id = job_forget_steps.message_id AND s.consumer_group = lease.consumer_group
        AND belongs_to(s.queue_id, lease.qlog_id);
END $$;
COMMENT ON FUNCTION @extschema@.job_forget_steps(bigint, uuid) IS
'Deletes the records of a job that this transaction has just acknowledged.
Without this call or an outcome, job_removals lists the job for a day.';

CREATE OR REPLACE FUNCTION @extschema@.job_keep_steps(lease_id bigint, message_id uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    lease pg_catalog.record := answered_lease(lease_id);
BEGIN
    IF ask_handler(lease_id, message_id, 'keep', '') THEN
        RETURN;
    END IF;

    -- to_jsonb(r) reads its keys from freed memory if the catalog caches are reset during the call.
    UPDATE outcomes AS o SET kept_steps = (
        SELECT json_agg(jsonb_strip_nulls(to_json(r)::jsonb) - '{message_id, queue_id}'::text[]
                        ORDER BY r.recorded_at, r.number)
        FROM records AS r WHERE r.message_id = message_id AND r.consumer_group = o.consumer_group
            AND belongs_to(r.queue_id, lease.qlog_id))
    WHERE o.message_id = message_id AND o.consumer_group = lease.consumer_group
        AND belongs_to(o.queue_id, lease.qlog_id)
        AND (o.finished_at >= now()) IS TRUE;              -- rules out the index by time
    IF NOT FOUND AND lease.qlog_id IS NOT NULL THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = 'this transaction has stored no outcome of the job',
                  HINT = 'Call job_keep_steps() right after job_ack(), in its transaction.';
    END IF;
    PERFORM @extschema@.job_forget_steps(lease_id, message_id);
END $$;
COMMENT ON FUNCTION @extschema@.job_keep_steps(bigint, uuid) IS
'Like job_forget_steps, but job_history shows the records for as long as the outcome lasts.';

CREATE OR REPLACE VIEW _qlog_jobs.steps_to_delete WITH (security_barrier) AS
    SELECT message_id, consumer_group, queue_id FROM _qlog_jobs.steps AS s
    WHERE (SELECT q.may_manage FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

CREATE OR REPLACE FUNCTION @extschema@.job_restart(
    queue text, message_id uuid, consumer_group text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    group_name pg_catalog.text := coalesce(consumer_group, '');
    of_queue bigint;
    ids int[];
BEGIN
    IF message_id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF current_setting('transaction_isolation') <> 'read committed' THEN
        -- An older snapshot would miss the job's last steps.
        RAISE invalid_transaction_state USING MESSAGE = 'job_restart() needs READ COMMITTED',
            HINT = 'Call it in a transaction of its own.';
    END IF;
    of_queue := use_queue(queue, 'manage');
    message_id := present_id(message_id);
    IF redrive(queue, consumer_group, message_id) = 0 THEN
        RETURN false;
    END IF;
    ids := ids_of_job(of_queue, message_id, group_name);
    DELETE FROM steps_to_delete AS s
    WHERE s.message_id = job_restart.message_id AND s.consumer_group = group_name
        AND s.queue_id = ANY (ids);
    RETURN true;
END $$;
COMMENT ON FUNCTION @extschema@.job_restart(text, uuid, text) IS
'Starts a dead job afresh: deletes its steps, sleeps and events, and redrives it.
Returns false if the job is no dead letter. It needs the privilege manage.';


---- Long jobs in a handler, whose function cannot answer its lease

-- Returns false unless a handler is running this job. Then that does what is asked, afterwards.
CREATE OR REPLACE FUNCTION _qlog_jobs.ask_handler(lease_id bigint, id uuid, ending text, detail text)
RETURNS boolean LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_ask_handler';

-- The handler calls this after a function that has held its job (src/pg/handler/call.c).
CREATE OR REPLACE FUNCTION _qlog_jobs.end_run(lease bigint, id uuid, ending text, detail text) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    CASE ending
        WHEN 'reject' THEN PERFORM reject(lease, ARRAY[id], detail);
        WHEN 'suspend' THEN PERFORM @extschema@.job_suspend(lease, id, detail);
        WHEN 'keep' THEN PERFORM @extschema@.job_keep_steps(lease, id);
        WHEN 'forget' THEN PERFORM @extschema@.job_forget_steps(lease, id);
        WHEN 'ack' THEN PERFORM ack(lease, ARRAY[id], true);
    END CASE;
END $$;


---- Steps that fail
--
-- A step that has failed has a record of the kind `failure`, until it is done. Once that record is
-- `failed`, the job may have compensated for it. So only job_give_up takes it back, and only if the
-- job has neither done nor tried a step since.

-- Counts a failed try of the held job, and returns the record. A stored failure stays as it is.
CREATE OR REPLACE FUNCTION _qlog_jobs.store_failure(
    lease_id bigint, of_name text, class text, message text, retries int, backoff interval,
    backoff_max interval) RETURNS _qlog_jobs.steps
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    earlier _qlog_jobs.steps;
    failure _qlog_jobs.steps;
BEGIN
    IF (retries >= -1) IS NOT TRUE OR backoff NOT BETWEEN '0' AND '365 days'
        OR backoff_max NOT BETWEEN '0' AND '365 days' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'invalid retries or backoff of a step',
            HINT = 'Give 0 or more retries, or -1 for no limit, and a backoff of 0 to 365 days.';
    END IF;

    -- The record is made anew, so that it is the job's last failure.
    DELETE FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
        AND kind = 'failure' AND name = of_name AND state <> 'failed'
        AND belongs_to(queue_id, job.qlog_id)
    RETURNING * INTO earlier;
    failure := next_record(job.qlog_id, job.id, job.group_name, 'failure', of_name, 'failed');
    failure.first_id := earlier.first_id;
    failure.tries := CASE earlier.state WHEN 'waiting' THEN earlier.tries + 1 ELSE 1 END;
    failure.first_failed_at := coalesce(earlier.first_failed_at, failure.recorded_at);
    failure.failed_at := failure.recorded_at;
    failure.error_class := left(coalesce(class, ''), 200);
    failure.error := left(coalesce(message, ''), 1000);
    IF retries = -1 OR failure.tries <= retries THEN
        failure.state := 'waiting';
        failure.deadline := failure.failed_at + make_interval(secs => least(
            date_part('epoch', backoff) * 2 ^ least(failure.tries - 1, 60),
            date_part('epoch', coalesce(backoff_max, greatest(backoff, '1 h')))));
    END IF;
    PERFORM store_record(failure);
    RETURN own_record(job.qlog_id, job.id, job.group_name, 'failure', of_name);
END $$;

-- The type qlog_interval is in qlog's schema.
SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

CREATE OR REPLACE FUNCTION @extschema@.job_fail_step(
    lease_id bigint, message_id uuid, name text, error_class text, error text,
    retries int DEFAULT 0, backoff qlog_interval DEFAULT NULL,
    backoff_max qlog_interval DEFAULT NULL)
RETURNS TABLE (state text, tries int, deadline timestamptz, error_class text, error text)
BEGIN ATOMIC
    SELECT pg_catalog.replace(r.state, 'waiting', 'retrying'), r.tries, r.deadline, r.error_class,
        r.error
    FROM _qlog_jobs.store_failure(_qlog_jobs.hold(lease_id, message_id), name, error_class, error,
        retries, coalesce(backoff::text::interval, '1 s'), backoff_max::text::interval) AS r;
END;
COMMENT ON FUNCTION @extschema@.job_fail_step(
    bigint, uuid, text, text, text, int, qlog_interval, qlog_interval) IS
'Counts a failed try of a step. If the state is retrying, commit and call job_suspend.
If it is failed, the failure is stored, and each replay of the job gets it.';

SET LOCAL search_path = pg_catalog, pg_temp;

-- job_step calls this for a step that has failed before. The step's record takes over its tries.
CREATE OR REPLACE FUNCTION _qlog_jobs.close_failure(id uuid, group_name text, of_name text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    WITH failure AS (
        DELETE FROM steps
        WHERE (message_id, consumer_group, kind, name) = (id, group_name, 'failure', of_name)
        RETURNING *)
    UPDATE steps AS s
    SET tries = CASE f.state WHEN 'waiting' THEN f.tries + 1 END, first_id = f.first_id,
        first_failed_at = f.first_failed_at, failed_at = f.failed_at, error_class = f.error_class,
        error = f.error
    FROM failure AS f
    WHERE (s.message_id, s.consumer_group, s.kind, s.name) = (id, group_name, 'step', of_name);
END $$;

-- Gives a failed step of the held job new tries, if that is safe. Also describes the failure.
CREATE OR REPLACE FUNCTION _qlog_jobs.renew_tries(
    lease_id bigint, of_name text, OUT is_renewed boolean, OUT description text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    failure _qlog_jobs.steps :=
        own_record(job.qlog_id, job.id, job.group_name, 'failure', checked_name(of_name));
    present _qlog_jobs.steps;
BEGIN
    description := concat_ws(': ', format('step "%s" has failed', of_name),
                             nullif(failure.error_class, ''), nullif(failure.error, ''));
    IF failure.state = 'failed' THEN
        present := next_record(job.qlog_id, job.id, job.group_name, 'failure', of_name, 'failed');
    END IF;
    UPDATE steps SET state = 'dead'
    WHERE (message_id, consumer_group, kind, name) = (job.id, job.group_name, 'failure', of_name)
        AND steps_before = present.steps_before     -- No step was done since,
        AND number = present.number - 1;            -- and no other has failed.
    is_renewed := FOUND;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_give_up(
    lease_id bigint, message_id uuid, name text, reason text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    step pg_catalog.record := renew_tries(hold(lease_id, message_id), name);
BEGIN
    -- Both take effect at COMMIT, so only a redrive lets the job use the new tries.
    reason := coalesce(reason, step.description);
    IF NOT ask_handler(lease_id, message_id, 'reject', reason) THEN
        PERFORM reject(lease_id, ARRAY[message_id], reason);
    END IF;
    RETURN step.is_renewed;
END $$;
COMMENT ON FUNCTION @extschema@.job_give_up(bigint, uuid, text, text) IS
'Rejects a job that has not caught the stored failure of this step. Returns true if a redrive gives
the step new tries, which it does unless the job has done or tried another step since.';


---- Sleeps and waits
--
-- A wait and the event of its name are one record, whose row lock orders the worker and the sender.
-- If the sender comes second, it finds the job asleep and wakes it. If it comes first, job_suspend
-- sees the event, or the lock.
--
-- A wait that has timed out keeps that record, because each replay must get the timeout. If a named
-- wait awaits the event again, a record of the kind `late event` takes its place.

-- Makes the record of a sleep or a wait if there is none, and says how it stands. A sleep that this
-- call has made is `new`.
CREATE OR REPLACE FUNCTION _qlog_jobs.store_wait(
    lease_id bigint, of_kind text, of_name text, ends_at timestamptz, OUT state text,
    OUT result json)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '100 ms'                 -- A sender's long transaction must hold no worker.
AS $$
DECLARE
    job pg_catalog.record;
    wait _qlog_jobs.steps;
BEGIN
    job := held_job(lease_id); -- This may wait too, and the handler below does not cover DECLARE.
    ends_at := nullif(ends_at, 'infinity');
    LOOP
        wait := own_record(job.qlog_id, job.id, job.group_name, of_kind, of_name);
        IF wait.state IS NULL THEN
            IF store_record(next_record(job.qlog_id, job.id, job.group_name, of_kind, of_name,
                                        'waiting', NULL, ends_at)) AND of_kind = 'sleep' THEN
                state := 'new';
                RETURN;
            END IF;
        ELSIF wait.state = 'expected' THEN
            UPDATE steps AS s SET state = 'waiting', deadline = ends_at
            WHERE (message_id, consumer_group, kind, name, s.state)
                = (job.id, job.group_name, 'event', of_name, 'expected');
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

-- Gives a wait its event or its timeout. Returns false if another transaction was faster.
CREATE OR REPLACE FUNCTION _qlog_jobs.end_wait(wait _qlog_jobs.steps, new_state text, payload json)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    ended _qlog_jobs.steps := next_record(
        (SELECT qlog_id FROM queues WHERE queue_id = wait.queue_id), wait.message_id,
        wait.consumer_group, wait.kind, wait.name, new_state, payload::text);
BEGIN
    UPDATE steps SET state = new_state, result = payload, total_bytes = ended.total_bytes,
        ended_at = greatest(least(ended.recorded_at, deadline), recorded_at)
    WHERE (message_id, consumer_group, kind, name, state)
        = (wait.message_id, wait.consumer_group, wait.kind, wait.name, wait.state);
    RETURN FOUND;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_sleep(
    lease_id bigint, message_id uuid, name text, delay interval DEFAULT NULL,
    until timestamptz DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    called_at pg_catalog.timestamptz := clock_timestamp();
    state pg_catalog.text;
BEGIN
    IF (delay IS NULL) = (until IS NULL) OR NOT isfinite(coalesce(until, now() + delay)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a sleep needs one finite end',
            HINT = 'Give either "delay" or "until".';
    END IF;
    until := coalesce(until, called_at + delay);
    state := (store_wait(hold(lease_id, message_id), 'sleep', name, until)).state;

    -- Whether a new sleep suspends its job must not depend on how long it takes to store it.
    RETURN state = 'done' OR (state = 'new' AND until <= called_at);
END $$;
COMMENT ON FUNCTION @extschema@.job_sleep(bigint, uuid, text, interval, timestamptz) IS
'Stores the end of a job''s sleep at the first call, and returns whether that time has come.
If not, commit and call job_suspend.';

CREATE OR REPLACE FUNCTION @extschema@.job_wait_for(
    lease_id bigint, message_id uuid, name text, timeout interval DEFAULT NULL, OUT state text,
    OUT result json) LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    SELECT w.state, w.result INTO state, result
    FROM store_wait(hold(lease_id, message_id), 'event', name, clock_timestamp() + timeout) AS w;
END $$;
COMMENT ON FUNCTION @extschema@.job_wait_for(bigint, uuid, text, interval) IS
'Returns the state of a job''s wait for an event: done with its payload, timed out, or waiting.
If it is waiting, commit and call job_suspend. Without a timeout, the job waits for ever.';

-- Like store_wait, for the first of several events. While it waits, each event has a record that is
-- `expected`, whose lock orders the worker and the sender.
CREATE OR REPLACE FUNCTION _qlog_jobs.store_choice(
    lease_id bigint, of_name text, names text[], ends_at timestamptz, OUT state text,
    OUT winner text, OUT result json)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '100 ms'                 -- A sender's long transaction must hold no worker.
AS $$
#variable_conflict use_column
DECLARE
    job pg_catalog.record;
    wait _qlog_jobs.steps;
    is_named boolean := is_named_wait('any', of_name);
    kinds pg_catalog.text[] := CASE WHEN is_named THEN '{event, late event}' ELSE '{event}' END;
    is_over boolean;
    first pg_catalog.record;
BEGIN
    job := held_job(lease_id);
    wait := own_record(job.qlog_id, job.id, job.group_name, 'any', of_name);
    IF wait.state IS NULL THEN
        wait := next_record(job.qlog_id, job.id, job.group_name, 'any', of_name, 'waiting', NULL,
                            nullif(ends_at, 'infinity'));
        wait.events := names;
        PERFORM store_record(wait);
    END IF;
    IF wait.state = 'waiting' THEN
        names := wait.events; -- Like the deadline, these are those of the first call.

        -- This waits for senders, because one that has begun in time still wins.
        is_over := wait.deadline <= clock_timestamp();
        DELETE FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
            AND kind = ANY (kinds) AND state = 'expected' AND is_over
            AND belongs_to(queue_id, job.qlog_id);
        SELECT name, coalesce(ended_at, recorded_at) AS sent_at INTO first FROM steps
        WHERE message_id = job.id AND consumer_group = job.group_name AND kind = ANY (kinds)
            AND name = ANY (names) AND state = 'done' AND belongs_to(queue_id, job.qlog_id)
            AND (coalesce(ended_at, recorded_at) > wait.deadline
                 AND coalesce(ended_at, recorded_at) > wait.recorded_at) IS NOT TRUE
        ORDER BY sent_at, name LIMIT 1;
        IF FOUND OR is_over THEN
            UPDATE steps SET winner = first.name,
                state = CASE WHEN first.name IS NULL THEN 'timed out' ELSE 'done' END,
                ended_at = greatest(coalesce(first.sent_at, deadline), recorded_at)
            WHERE message_id = job.id AND consumer_group = job.group_name AND kind = 'any'
                AND name = of_name AND belongs_to(queue_id, job.qlog_id)
            RETURNING * INTO wait;

            -- No record tells whether job_wait_for has returned an event, so only the other waits
            -- count here.
            IF is_named AND EXISTS (
                SELECT FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
                    AND kind = 'any' AND name <> of_name AND winner = wait.winner
                    AND belongs_to(queue_id, job.qlog_id))
            THEN
                RAISE WARNING 'the wait "%" of job % has returned the event "%" a second time',
                    of_name, job.id, wait.winner
                    USING HINT = 'A job gets only one event of each name. '
                                 'In a loop, put a number into the name of the event.';
            END IF;
            DELETE FROM steps WHERE ctid = ANY (ARRAY(
                SELECT ctid FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
                    AND kind = ANY (kinds) AND state = 'expected'
                    AND belongs_to(queue_id, job.qlog_id)
                FOR UPDATE SKIP LOCKED));
        ELSE
            PERFORM store_record(next_record(job.qlog_id, job.id, job.group_name, 'event', event,
                                             'expected')) FROM unnest(names) AS event;

            -- A wait that the handler has left behind may still time out.
            PERFORM store_record(next_record(job.qlog_id, job.id, job.group_name, 'late event',
                                             name, 'expected'))
            FROM steps WHERE is_named AND message_id = job.id AND consumer_group = job.group_name
                AND kind = 'event' AND name = ANY (names) AND state IN ('timed out', 'waiting')
                AND belongs_to(queue_id, job.qlog_id);
        END IF;
    END IF;
    state := wait.state;
    winner := wait.winner;
    result := coalesce(
        (own_record(job.qlog_id, job.id, job.group_name, 'event', wait.winner)).result,
        (own_record(job.qlog_id, job.id, job.group_name, 'late event', wait.winner)).result);
EXCEPTION WHEN lock_not_available THEN
    state := 'waiting'; -- job_suspend lets the job look again soon.
END $$;

-- Returns the distinct names of a wait's events in order, or raises an error.
CREATE OR REPLACE FUNCTION _qlog_jobs.checked_events(events text[]) RETURNS text[] LANGUAGE plpgsql AS $$
BEGIN
    IF events IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "events" must not be null';
    ELSIF cardinality(events) NOT BETWEEN 1 AND 100 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a wait needs 1 to 100 events';
    END IF;
    RETURN ARRAY(SELECT DISTINCT checked_name(e) COLLATE "C" FROM unnest(events) e ORDER BY 1);
END $$;

-- The type qlog_interval is in qlog's schema.
SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

CREATE OR REPLACE FUNCTION @extschema@.job_wait_for_any(
    lease_id bigint, message_id uuid, events text[], timeout qlog_interval DEFAULT NULL,
    OUT state text, OUT winner text, OUT result json, OUT name text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    events := checked_events(events);
    name := events::text;
    IF octet_length(name) > 200 THEN
        name := left(name, 32) || '... ' || encode(sha256(convert_to(name, 'UTF8')), 'hex');
    END IF;
    SELECT c.state, c.winner, c.result INTO state, winner, result FROM store_choice(
        hold(lease_id, message_id), name, events, clock_timestamp() + timeout::text::interval) AS c;
END $$;
COMMENT ON FUNCTION @extschema@.job_wait_for_any(bigint, uuid, text[], qlog_interval) IS
'Like job_wait_for, for the first of several events. Each replay gets the same winner.
If the state is waiting, commit and call job_suspend with the returned name.';

CREATE OR REPLACE FUNCTION @extschema@.job_named_wait(
    lease_id bigint, message_id uuid, name text, events text[], timeout qlog_interval DEFAULT NULL,
    OUT state text, OUT winner text, OUT result json)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NOT is_named_wait('any', checked_name(name)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the name of a wait must not begin with "{"',
            HINT = 'Choose another name. Such names belong to job_wait_for_any().';
    END IF;
    SELECT c.state, c.winner, c.result INTO state, winner, result
    FROM store_choice(hold(lease_id, message_id), name, checked_events(events),
                      clock_timestamp() + timeout::text::interval) AS c;
END $$;
COMMENT ON FUNCTION @extschema@.job_named_wait(bigint, uuid, text, text[], qlog_interval) IS
'Like job_wait_for_any, but the wait is known by its own name and not by its events.
So a job can wait for the same event again after a timeout.
It warns if it returns an event that has already won another wait.';

SET LOCAL search_path = pg_catalog, pg_temp;

-- Returns for how long the held job can be away, because of its sleep, wait or retry of this name.
-- It locks the awaited events, so that none comes between this look and the caller's release.
CREATE OR REPLACE FUNCTION _qlog_jobs.time_away(lease_id bigint, of_name text) RETURNS interval
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    job pg_catalog.record := held_job(lease_id);
    wait _qlog_jobs.steps;
    has_event boolean := false;
BEGIN
    -- Records of several kinds may share the name. An event ends no sleep, so a sleep comes first.
    SELECT * INTO wait FROM steps
    WHERE message_id = job.id AND consumer_group = job.group_name AND name = of_name
        AND kind IN ('sleep', 'failure', 'event', 'any') AND belongs_to(queue_id, job.qlog_id)
    ORDER BY state_now(kind, state, deadline) <> 'waiting', kind IN ('event', 'any') LIMIT 1;
    IF NOT FOUND THEN
        RAISE lock_not_available; -- A sender has kept the wait from being stored.
    ELSIF wait.kind IN ('event', 'any') THEN
        SELECT bool_or(state = 'done') INTO has_event FROM (
            SELECT state FROM steps WHERE message_id = job.id AND consumer_group = job.group_name
                AND kind IN ('event', 'late event') AND belongs_to(queue_id, job.qlog_id)
                AND (kind = 'event' OR is_named_wait(wait.kind, of_name))
                AND name = ANY (coalesce(wait.events, ARRAY[of_name]))
            FOR SHARE NOWAIT) AS awaited;
    END IF;
    IF has_event OR wait.state <> 'waiting' THEN
        RETURN '0';
    END IF;

    -- A release takes at most a year. A job that wakes early goes to sleep again.
    RETURN greatest(least(wait.deadline - clock_timestamp(), '364 days'), '0');
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_suspend(lease_id bigint, message_id uuid, name text) RETURNS bigint
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    released bigint;
BEGIN
    IF ask_handler(lease_id, message_id, 'suspend', checked_name(name)) THEN
        RETURN 1;
    -- The release would fail this transaction's COMMIT, and leave the job asleep without its wait.
    ELSIF (answered_lease(lease_id)).held_id = message_id THEN
        RAISE active_sql_transaction
            USING MESSAGE = 'job_suspend() needs a transaction of its own',
                  HINT = 'Commit the call of job_sleep() or job_wait_for() first.';
    END IF;
    released := release(lease_id, message_id, time_away(hold(lease_id, message_id), name));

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
'Releases a job until its sleep, wait or step''s backoff of this name ends, which costs no attempt.
Returns 1, or 0 if the lease is gone.';


---- Sending an event

-- Raises an error unless the caller may send this event.
CREATE OR REPLACE FUNCTION _qlog_jobs.check_event(queue text, id uuid, name text, payload json) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF queue IS NULL OR NOT (may(queue, 'pop') OR may(queue, 'manage')) THEN
        PERFORM use_queue(queue, 'push');
    END IF;
    IF id IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'argument "message_id" must not be null';
    ELSIF json_typeof(payload) = 'null' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the payload of an event must not be null',
            HINT = 'The job would take it for a timeout. Leave the payload out to send true.';
    END IF;
    PERFORM checked_name(name);
END $$;

-- Stores an event, wakes the job if it waits for it, and returns sent, duplicate or late.
CREATE OR REPLACE FUNCTION _qlog_jobs.deliver_event(
    of_queue bigint, id uuid, group_name text, of_name text, payload json) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    wait _qlog_jobs.steps;
    trace pg_catalog.text := left(current_setting('qlog_jobs.traceparent', true), 55);
BEGIN
    -- A second round follows if the worker or another sender has written the record meanwhile.
    LOOP
        wait := own_record(of_queue, id, group_name, 'event', of_name);
        IF wait.state = 'timed out'
            OR (wait.state = 'waiting' AND wait.deadline <= clock_timestamp()) THEN
            wait := own_record(of_queue, id, group_name, 'late event', of_name);
            IF wait.state IS NULL THEN
                RETURN 'late';
            END IF;
        END IF;
        IF wait.state IS NULL THEN
            EXIT WHEN store_record(next_record(of_queue, id, group_name, 'event', of_name, 'done',
                                               payload::text));
        ELSIF wait.state = 'done' THEN
            RETURN 'duplicate';
        ELSIF end_wait(wait, 'done', payload) THEN
            PERFORM wake((live_queue(of_queue)).queue, group_name, id);
            EXIT;
        END IF;
    END LOOP;
    UPDATE steps SET traceparent = trace
    WHERE (message_id, consumer_group, name) = (id, group_name, of_name)
        AND kind = coalesce(wait.kind, 'event') AND trace <> '';
    RETURN 'sent';
END $$;

-- Does the work of job_send, whose C function calls it after check_event.
CREATE OR REPLACE FUNCTION _qlog_jobs.store_event(
    queue text, sent_to uuid, name text, payload json, of_group text) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    of_queue bigint := qlog_id_of(queue);
    group_name pg_catalog.text := coalesce(of_group, '');
    id pg_catalog.uuid := present_id(sent_to);
    job_state pg_catalog.text := (
        SELECT state FROM find_jobs(of_queue, queue, group_name, ARRAY[id]));
    own_id int := (SELECT queue_id FROM steps
                   WHERE message_id = id AND consumer_group = group_name LIMIT 1);
    answer pg_catalog.text;
BEGIN
    -- A redrive may be taking the job to another queue. It must see this event, or end first.
    IF job_state = 'dead' THEN
        PERFORM await_redrives(of_queue);
        job_state := (SELECT state FROM find_jobs(of_queue, queue, group_name, ARRAY[id]));
    END IF;
    IF job_state IN ('done', 'unknown') THEN
        -- In a copy, the job may be there under a new id.
        IF EXISTS (SELECT FROM queues WHERE queue_id = own_id AND NOT is_native) THEN
            PERFORM refuse_copy(queue);
        END IF;
        RETURN replace(job_state, 'done', 'over');
    ELSIF own_id IS NULL THEN
        PERFORM hold_back_copy(of_queue, id);
    END IF;
    PERFORM claim_records(of_queue, id, group_name);
    answer := deliver_event(of_queue, id, group_name, name, coalesce(payload, 'true'));
    RETURN CASE WHEN answer = 'sent' AND job_state = 'dead' THEN 'dead' ELSE answer END;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_send(
    queue text, message_id uuid, name text, payload json DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS text LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_send';
COMMENT ON FUNCTION @extschema@.job_send(text, uuid, text, json, text) IS
'Sends an event to a job at COMMIT, and wakes the job if it waits for that name.
Returns sent, duplicate, late, dead, over or unknown. It needs push, pop or manage.';


---- Progress

CREATE OR REPLACE VIEW _qlog_jobs.reports_to_write WITH (security_barrier) AS
    SELECT * FROM _qlog_jobs.reports AS r
    WHERE (SELECT q.may_pop FROM _qlog_jobs.queues AS q WHERE q.queue_id = r.queue_id)
    WITH CHECK OPTION;

-- ON CONFLICT DO UPDATE reaches an existing row before the view checks anything. That row has the
-- queue of the new one, so this checks the new one first.
CREATE OR REPLACE FUNCTION _qlog_jobs.check_report() RETURNS trigger
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM queues WHERE queue_id = NEW.queue_id AND may_pop) THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied for the progress of a job',
            HINT = 'The call needs the privilege pop, which queue_grant() gives.';
    END IF;
    RETURN NEW;
END $$;

CREATE OR REPLACE TRIGGER check_report BEFORE INSERT ON _qlog_jobs.reports
FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.check_report();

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
    fault pg_catalog.text := fault_of(progress::text);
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
CREATE OR REPLACE FUNCTION _qlog_jobs.is_scan_faster(queue_name text, ids uuid[]) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF coalesce(cardinality(ids), 0) <= 50 THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM backlogs
                   WHERE queue = queue_name AND messages / 200 < cardinality(ids));
END $$;

-- Returns the messages with these ids, in the faster way.
CREATE OR REPLACE FUNCTION _qlog_jobs.messages_of(queue_name text, ids uuid[])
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
CREATE OR REPLACE FUNCTION _qlog_jobs.find_jobs(of_queue bigint, queue_name text, group_name text, ids uuid[])
RETURNS TABLE (message_id uuid, state text, attempt int, error text, visible_at timestamptz,
               result json)
LANGUAGE plpgsql ROWS 10 AS $$
DECLARE
    seen pg_catalog.uuid[] := '{}';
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

CREATE OR REPLACE FUNCTION @extschema@.job_status(
    queue text, message_id uuid, consumer_group text DEFAULT NULL, OUT state text, OUT result json,
    OUT error text, OUT progress json, OUT attempt int, OUT visible_at timestamptz,
    OUT started_at timestamptz, OUT finished_at timestamptz, OUT steps int, OUT last_step text,
    OUT waits_for text, OUT waits_until timestamptz, OUT wait_kind text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp
SET enable_sort = off                       -- The last step must come from the index.
AS $$
DECLARE
    group_name pg_catalog.text := coalesce(consumer_group, '');
    ids pg_catalog.uuid[] := ARRAY[message_id];
    of_queue bigint;
    outcome _qlog_jobs.outcomes_to_read;
    summary _qlog_jobs.summaries_to_read;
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
            SELECT * INTO summary FROM summaries_to_read AS s
            WHERE s.message_id = job_status.message_id AND s.consumer_group = group_name
                AND s.queue_id = ANY ((SELECT ids_of_job(of_queue, ids[1], group_name))::int[])
            LIMIT 1;
            steps := coalesce(summary.steps, 0);
            last_step := summary.last_step;

            -- A message that has failed once counts as retrying whenever it waits.
            IF state IN ('delayed', 'retrying') AND summary.waits_for IS NOT NULL
                AND coalesce(summary.waits_until, 'infinity') > clock_timestamp() THEN
                SELECT 'delayed', summary.waits_for, summary.waits_until, summary.wait_kind
                INTO state, waits_for, waits_until, wait_kind;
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

-- A procedure that commits can have no SET clause. It runs with the caller's rights and search path,
-- so it names the schema of each type, function and operator.
CREATE OR REPLACE PROCEDURE @extschema@.job_wait(
    queue text, message_id uuid, wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL,
    INOUT state text DEFAULT NULL, INOUT result json DEFAULT NULL, INOUT error text DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline pg_catalog.timestamptz :=
        pg_catalog.clock_timestamp() OPERATOR(pg_catalog.+) coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT s.state, s.result, s.error INTO state, result, error
        FROM @extschema@.job_status(queue, message_id, consumer_group) AS s;
        EXIT WHEN state OPERATOR(pg_catalog.=) ANY ('{done, dead, unknown}')
            OR pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>=) deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(
            least(pause, deadline OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()));
        pause := least(pause OPERATOR(pg_catalog.*) 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE @extschema@.job_wait(text, uuid, interval, text, text, json, text) IS
'Waits until a job is done, dead or unknown, or the time is over, and returns its state.
It commits between its looks, so it does not work in a transaction block.';


---- Opening a flow

-- Shows a role that may push to a queue how much its open flows take.
CREATE OR REPLACE VIEW _qlog_jobs.flow_sizes WITH (security_barrier) AS
    SELECT * FROM (
        SELECT queue_id, sum(200 + pg_column_size(payload) + coalesce(pg_column_size(headers), 0)
                             + coalesce(pg_column_size(partition), 0)) AS bytes
        FROM _qlog_jobs.flows WHERE state = 'open' GROUP BY queue_id) AS f
    WHERE EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_push);

-- Raises an error if the open flows of a queue take more than so many bytes.
CREATE OR REPLACE FUNCTION _qlog_jobs.check_room(of_queue bigint, most bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    ids int[] := ids_of(of_queue);
BEGIN
    -- Adding up is needless while the whole table is smaller.
    IF pg_table_size('flows') <= most THEN
        RETURN true;
    ELSIF most < (SELECT sum(bytes) FROM flow_sizes WHERE queue_id = ANY (ids)) THEN
        RAISE configuration_limit_exceeded USING
            MESSAGE = format('the open flows of queue "%s" take more than %s',
                             (live_queue(of_queue)).queue, pg_size_pretty(most)),
            HINT = 'Let some of them end, or raise the option max_bytes of the queue.';
    END IF;
    RETURN true;
END $$;

-- Sets stored_at in a new flow. As a default of the table, that would apply to a restore too.
CREATE OR REPLACE VIEW _qlog_jobs.new_flows AS SELECT * FROM _qlog_jobs.flows;
ALTER VIEW _qlog_jobs.new_flows ALTER stored_at SET DEFAULT clock_timestamp();

-- Has the flows that this transaction has opened. max_bytes bounds the messages of a role that may
-- only push, and so it bounds its follow-ups too, though never below 64 MB.
CREATE OR REPLACE VIEW _qlog_jobs.flows_to_open WITH (security_barrier) AS
    SELECT flow_id, queue_id, payload, partition, on_failure, keep, headers, deadline, alarm_at
    FROM _qlog_jobs.new_flows AS f
    -- The parts of `keep` must not cancel out, or upkeep would overflow or renew a flow for ever.
    WHERE opened_at = now() AND date_trunc('month', keep) = '0' AND date_part('day', keep) >= 0
        AND keep >= date_trunc('day', keep) AND (
        SELECT q.max_bytes IS NULL OR q.may_pop OR q.may_manage
            OR _qlog_jobs.check_room(q.qlog_id, greatest(q.max_bytes, 64 * 1024 * 1024))
        FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_push)
    WITH CHECK OPTION;

-- ON CONFLICT DO UPDATE reaches a row that its view hides. So roles may only insert into the view
-- above, and only update this one.
CREATE OR REPLACE VIEW _qlog_jobs.flows_to_set AS SELECT * FROM _qlog_jobs.flows_to_open;

-- The header is added to the text, because jsonb would change numbers and refuse some strings.
-- Of equal keys, the last counts.
CREATE OR REPLACE FUNCTION _qlog_jobs.with_header(headers json, key text, value text) RETURNS json STABLE
RETURN format('%s"%s": "%s"}',
              CASE WHEN strpos(headers::text, '"') > 0     -- Only an empty object has no quote.
                   THEN left(rtrim(headers::text, E' \t\r\n'), -1) || ', ' ELSE '{' END,
              key, value)::json;

-- Raises the error that a push of this follow-up would raise now, and pushes nothing.
CREATE OR REPLACE FUNCTION _qlog_jobs.try_push(queue text, payload json, partition text, headers json)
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
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    id pg_catalog.uuid := gen_random_uuid();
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

CREATE OR REPLACE FUNCTION @extschema@.flow_set(
    flow_id uuid, deadline timestamptz DEFAULT NULL, headers json DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    flow _qlog_jobs.flows_to_set;
BEGIN
    IF json_typeof(headers) <> 'object' THEN
        RAISE invalid_parameter_value
            USING MESSAGE = 'the headers of a follow-up must be a JSON object';
    END IF;
    UPDATE flows_to_set AS f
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

-- Adds the headers that tell a follow-up of its flow.
CREATE OR REPLACE FUNCTION _qlog_jobs.follow_up_headers(headers json, flow uuid, stopped_by text) RETURNS json
STABLE RETURN _qlog_jobs.with_header(
    CASE WHEN stopped_by IS NULL THEN headers
         ELSE _qlog_jobs.with_header(headers, 'qlog_stopped_by', stopped_by) END,
    'qlog_after_flow', flow::text);


---- Finding a flow

-- In these views, an EXISTS below OR lets the planner check each row's queue if the rows are few,
-- and all queues at once if they are many.
CREATE OR REPLACE VIEW _qlog_jobs.flows_to_read WITH (security_barrier) AS
    SELECT flow_id, queue_id, state, on_failure, opened_at, ended_at, follow_up_id,
        -- As in steps_to_read, no comparison may see a hidden error.
        CASE WHEN error IS NOT NULL AND (pg_has_role('pg_read_all_data', 'USAGE') OR (
            SELECT q.may_see FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id))
        THEN error END AS error,
        deadline, stopped_by, held_since, stored_at
    FROM _qlog_jobs.flows AS f
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = f.queue_id AND q.may_see)
    ORDER BY opened_at DESC;

-- Returns a flow that the current role may see, or raises an error.
CREATE OR REPLACE FUNCTION _qlog_jobs.flow_of(flow uuid) RETURNS _qlog_jobs.flows_to_read
LANGUAGE plpgsql AS $$
DECLARE
    visible _qlog_jobs.flows_to_read;
BEGIN
    SELECT * INTO visible FROM flows_to_read WHERE flow_id = flow;
    IF NOT FOUND THEN
        RAISE undefined_object USING
            MESSAGE = format('flow %s does not exist', coalesce(flow::text, 'NULL')),
            HINT = 'It may have expired, or you have no privilege on the queue of its follow-up.';
    END IF;
    RETURN visible;
END $$;

-- Whoever sees a flow may ask upkeep to look at it. Doing so without cause does no harm.
CREATE OR REPLACE VIEW _qlog_jobs.notes_to_add AS
    SELECT kind, subject FROM _qlog_jobs.notes AS n
    WHERE kind = 'flow' AND (SELECT true FROM _qlog_jobs.flows_to_read WHERE flow_id = n.subject)
    WITH CHECK OPTION;

CREATE OR REPLACE FUNCTION _qlog_jobs.note_flow(flow uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO _qlog_jobs.notes_to_add VALUES ('flow', flow) ON CONFLICT DO NOTHING;
END $$;

-- Returns the present name of the queue with this id, or NULL if it is gone.
CREATE OR REPLACE FUNCTION _qlog_jobs.name_of(id int) RETURNS text LANGUAGE plpgsql STABLE AS $$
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

-- For a flow of an earlier transaction, the note shows that begin_adding has checked the role.
CREATE OR REPLACE VIEW _qlog_jobs.members_to_add AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key FROM _qlog_jobs.members AS m
    WHERE (SELECT q.may_push FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id)
        AND (SELECT (SELECT q.may_push OR q.may_pop OR q.may_manage FROM _qlog_jobs.queues AS q
                     WHERE q.queue_id = f.queue_id)
                AND (f.opened_at = now() OR EXISTS (
                    SELECT FROM _qlog_jobs.notes
                    WHERE (xact, subject, kind) = (pg_current_xact_id(), f.flow_id, 'adding')))
             FROM _qlog_jobs.flows AS f WHERE f.flow_id = m.flow_id)
    WITH CHECK OPTION;

-- Raises the error for a member that comes too late.
CREATE OR REPLACE FUNCTION _qlog_jobs.refuse_member(flow uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state USING MESSAGE = format('flow %s has ended', flow),
        HINT = 'Push members in the transaction that opens the flow, or in that of another member.';
END $$;

-- Has the current role any privilege on the queue with this id?
CREATE OR REPLACE FUNCTION _qlog_jobs.may_use(id int) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queues WHERE queue_id = id AND (may_push OR may_pop OR may_manage));
END $$;

-- Raises an error unless the current role may add members to a flow.
CREATE OR REPLACE FUNCTION _qlog_jobs.check_adding(flow uuid) RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    visible _qlog_jobs.flows_to_read := flow_of(flow);
    own_id int;
    refused int[] := '{}';
BEGIN
    IF NOT may_use(visible.queue_id) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'The call needs a privilege on the queue of the follow-up.';
    ELSIF visible.on_failure <> 'stop' OR visible.opened_at = now() THEN
        RETURN;
    END IF;

    -- A member that fails makes this flow delete the others. So the role must have a part in the
    -- flow already. The first member usually shows that.
    FOR own_id IN SELECT queue_id FROM members_to_count WHERE flow_id = flow LOOP
        CONTINUE WHEN own_id = ANY (refused);
        IF may_use(own_id) THEN
            RETURN;
        END IF;
        refused := refused || own_id;
    END LOOP;

    -- A dropped queue has no members left to delete.
    IF EXISTS (SELECT FROM queues WHERE queue_id = ANY (refused) AND queue IS NOT NULL) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for flow %s', flow),
            HINT = 'A flow that stops at a failure also needs a privilege on the queue of a member.';
    END IF;
END $$;

-- Calls check_adding, and then keep_flow_open.
CREATE OR REPLACE FUNCTION _qlog_jobs.begin_adding(flow uuid) RETURNS void
LANGUAGE c AS '$libdir/qlog', 'qlog_jobs_begin_adding';

-- Keeps a flow from finishing until this transaction ends, or raises an error if it has ended.
CREATE OR REPLACE FUNCTION _qlog_jobs.keep_flow_open(flow uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    was_opened_earlier boolean;
BEGIN
    SELECT opened_at <> now() INTO was_opened_earlier FROM flows
    WHERE flow_id = flow AND state = 'open' AND stopped_by IS NULL FOR KEY SHARE;

    -- A flow that was committed without members is over, even if upkeep has not seen it yet.
    IF NOT FOUND OR (was_opened_earlier AND NOT EXISTS (SELECT FROM members WHERE flow_id = flow))
    THEN
        PERFORM refuse_member(flow);
    ELSIF was_opened_earlier THEN
        -- Others can still cancel or stop the flow. This note fires commit_adding at COMMIT.
        INSERT INTO notes (kind, subject) VALUES ('adding', flow) ON CONFLICT DO NOTHING;
    END IF;
END $$;

-- Shared locks on a row overtake a waiting exclusive one. So whoever has to wait for a flow closes
-- this gate, an advisory lock that is granted in turn, and no further COMMIT gets ahead of it.
CREATE OR REPLACE FUNCTION _qlog_jobs.close_gate(flow uuid) RETURNS void
RETURN pg_advisory_xact_lock('_qlog_jobs.members'::regclass::oid::int, uuid_hash(flow));

-- Fails the COMMIT of a transaction that has added members, if their flow has ended meanwhile.
CREATE OR REPLACE FUNCTION _qlog_jobs.commit_adding() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- On another role's table, the casts of its columns would run with this function's rights.
    IF TG_RELID <> 'notes'::regclass::oid THEN
        RAISE trigger_protocol_violated
            USING MESSAGE = 'commit_adding() must be a trigger on _qlog_jobs.notes',
                  HINT = format('Drop trigger "%s" on "%s".', TG_NAME, TG_TABLE_NAME);
    END IF;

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

-- Returns what two duplicates have in common, or NULL without a dedup id.
CREATE OR REPLACE FUNCTION _qlog_jobs.dedup_key(partition text, dedup_id text) RETURNS text IMMUTABLE
RETURN coalesce(partition, '') || E'\n' || dedup_id;

CREATE OR REPLACE FUNCTION @extschema@.flow_push_batch(
    flow_id uuid, queue text, payloads text[], partitions text[] DEFAULT NULL,
    dedup_ids text[] DEFAULT NULL, headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
    delay interval DEFAULT NULL, ttl interval DEFAULT NULL, on_duplicate text DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS SETOF uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    marked pg_catalog.json[] := array_fill(with_header(NULL, 'qlog_flow', flow_id::text),
                                ARRAY[coalesce(cardinality(payloads), 0)]);
    of_queue bigint;
    own_id int;
    group_names pg_catalog.text[];
    ids pg_catalog.uuid[];
BEGIN
    PERFORM begin_adding(flow_id);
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

-- Lets a row change only as flow_continue and flow_cancel change it.
CREATE OR REPLACE VIEW _qlog_jobs.checked_flows AS
    SELECT flow_id, queue_id, state, on_failure, keep, ended_at, expires_at, stopped_by, held_since
    FROM _qlog_jobs.flows AS f
    -- A flow that stops deletes its members in all queues, so no role may make it one. In the check
    -- of a changed row, the subquery still sees its old version.
    WHERE (on_failure = 'continue'
           OR on_failure = (SELECT on_failure FROM _qlog_jobs.flows WHERE flow_id = f.flow_id))
        AND CASE state
            WHEN 'open' THEN ended_at IS NULL AND expires_at IS NULL
                AND isfinite(held_since) IS NOT FALSE
            WHEN 'cancelled' THEN ended_at = now() AND expires_at = now() + keep AND NOT EXISTS (
                SELECT FROM _qlog_jobs.queues WHERE NOT may_read AND queue_id = ANY (ARRAY(
                    SELECT DISTINCT queue_id FROM _qlog_jobs.members
                    WHERE flow_id = f.flow_id AND state = 'pending')))
            END
    WITH CHECK OPTION;

CREATE OR REPLACE VIEW _qlog_jobs.flows_to_change WITH (security_barrier) AS
    SELECT flow_id, state, on_failure, keep, ended_at, expires_at, stopped_by, held_since
    FROM _qlog_jobs.checked_flows AS f
    WHERE state = 'open' AND (SELECT q.may_pop OR q.may_manage FROM _qlog_jobs.queues AS q
                              WHERE q.queue_id = f.queue_id);

-- Locks a flow for a change. Returns false if it has ended.
CREATE OR REPLACE FUNCTION _qlog_jobs.lock_flow(flow uuid) RETURNS boolean LANGUAGE plpgsql AS $$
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
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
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
CREATE OR REPLACE FUNCTION _qlog_jobs.remove_members(flow uuid, only_ids uuid[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text;
    ids pg_catalog.uuid[];

    -- A member's headers end so, unless a move has reordered them. Comparing that spares the parser.
    usual_end pg_catalog.text := ltrim(with_header(NULL, 'qlog_flow', flow::text)::text, '{');

    -- A role can open a flow under the id of an expired one. A flow is kept for at least a second,
    -- so the members of that one have ids below this. An id begins with its time in milliseconds.
    earliest pg_catalog.uuid := (
        SELECT lpad(to_hex(floor(date_part('epoch', stored_at) * 1000)::bigint - 999), 12, '0')
            || repeat('0', 20)
        FROM flows_to_read WHERE flow_id = flow);
BEGIN
    FOR queue_name, ids IN
        SELECT name_of(queue_id), array_agg(message_id)
        FROM pending_rows(flow, NULL, only_ids) GROUP BY queue_id ORDER BY queue_id
    LOOP
        CONTINUE WHEN queue_name IS NULL;

        -- Any job can be listed as a member, if only to stand in for a duplicate. It belongs to the
        -- flow only if its header says so.
        ids := ARRAY(SELECT message_id FROM messages_of(queue_name, ids)
                     WHERE earliest IS NULL OR message_id >= earliest
                     GROUP BY message_id
                     HAVING every((right(headers::text, length(usual_end)) = usual_end
                                   OR flow_in(headers, 'qlog_flow') = flow) IS TRUE));
        IF is_scan_faster(queue_name, ids) THEN
            PERFORM remove_by_scan(queue_name, ids);
            ids := ARRAY(SELECT message_id FROM messages_of(queue_name, ids));
        END IF;
        PERFORM remove(queue_name, ids);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION @extschema@.flow_cancel(flow_id uuid) RETURNS boolean
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    used pg_catalog.record;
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
        ELSIF NOT used.is_native AND used.may_pop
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

-- As in steps_to_read, no comparison may see a hidden error. Most rows have none to check.
CREATE OR REPLACE VIEW _qlog_jobs.members_to_read WITH (security_barrier) AS
    SELECT flow_id, message_id, queue_id, consumer_group, dedup_key, state, result,
        CASE WHEN error IS NOT NULL AND (pg_has_role('pg_read_all_data', 'USAGE') OR (
            SELECT q.may_read FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id))
        THEN error END AS error
    FROM _qlog_jobs.members AS m
    WHERE (SELECT pg_has_role('pg_read_all_data', 'USAGE'))
        OR EXISTS (SELECT FROM _qlog_jobs.queues AS q WHERE q.queue_id = m.queue_id AND q.may_read);

-- Whoever sees a flow may count its members, in any queue.
CREATE OR REPLACE VIEW _qlog_jobs.members_to_count WITH (security_barrier) AS
    SELECT flow_id, m.state, m.queue_id
    FROM _qlog_jobs.flows_to_read JOIN _qlog_jobs.members AS m USING (flow_id);

-- Returns the ids of the queues in which a flow has pending members.
CREATE OR REPLACE FUNCTION _qlog_jobs.queues_of_pending(flow uuid) RETURNS int[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT queue_id FROM members_to_count
                 WHERE flow_id = flow AND state = 'pending');
END $$;

-- Does another member stand in for this one? A later one has replaced it, or an earlier one has won
-- a race for the dedup id, and is not lost itself. Being volatile, this sees a twin that is newer
-- than the caller's snapshot.
CREATE OR REPLACE FUNCTION _qlog_jobs.has_twin(flow uuid, id uuid, key text, of_id int, group_name text)
RETURNS boolean LANGUAGE plpgsql STRICT AS $$
DECLARE
    of_queue bigint := (SELECT qlog_id FROM queues WHERE queue_id = of_id);
    same_queue int[] := ids_of(of_queue);
    earlier pg_catalog.uuid[];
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
CREATE OR REPLACE FUNCTION _qlog_jobs.explain_absence(flow uuid, id int, of_queue bigint, queue_name text)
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
CREATE OR REPLACE FUNCTION _qlog_jobs.pending_rows(flow uuid, most int, only_ids uuid[])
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
CREATE OR REPLACE FUNCTION _qlog_jobs.pending_members(
    flow uuid, most int DEFAULT NULL, only_ids uuid[] DEFAULT NULL)
RETURNS TABLE (queue_id int, queue text, consumer_group text, message_id uuid, state text,
               result json, error text)
LANGUAGE plpgsql STABLE ROWS 10 AS $$
DECLARE
    ids pg_catalog.uuid[];
    of_queue bigint;
    absence pg_catalog.text;
    key pg_catalog.text;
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
                    WHERE m.message_id = pending_members.message_id
                        AND (m.flow_id = flow AND m.queue_id = pending_members.queue_id) IS TRUE;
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
CREATE OR REPLACE FUNCTION _qlog_jobs.holds(state text, on_failure text) RETURNS boolean IMMUTABLE
RETURN state NOT IN ('done', 'duplicate')
    AND (on_failure <> 'continue' OR state NOT IN ('dead', 'lost'));

-- A member that needs help comes before one that only needs time.
CREATE OR REPLACE FUNCTION _qlog_jobs.urgency(state text) RETURNS int IMMUTABLE
RETURN array_position('{lost, dead, stranded, retrying, running}'::text[], state);

CREATE OR REPLACE FUNCTION @extschema@.flow_members(flow_id uuid)
RETURNS TABLE (queue text, consumer_group text, message_id uuid, state text, result json,
               error text)
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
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
CREATE OR REPLACE FUNCTION _qlog_jobs.count_members(flow uuid, states text[], looks_up boolean) RETURNS bigint
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN (SELECT count(*) FROM members_to_count WHERE flow_id = flow AND state = ANY (states))
        + (SELECT count(*) FROM pending_members(flow) WHERE looks_up AND state = ANY (states));
END $$;

-- Says in words what an open flow waits for.
CREATE OR REPLACE FUNCTION _qlog_jobs.holder(flow uuid, own_id int, on_failure text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = _qlog_jobs, pg_temp AS $$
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
CREATE OR REPLACE VIEW @extschema@.job_held_flows WITH (security_barrier) AS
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
CREATE OR REPLACE PROCEDURE @extschema@.flow_wait(
    flow_id uuid, wait interval DEFAULT '30 s', INOUT state text DEFAULT NULL,
    INOUT stopped_by text DEFAULT NULL, INOUT follow_up_id uuid DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    deadline pg_catalog.timestamptz :=
        pg_catalog.clock_timestamp() OPERATOR(pg_catalog.+) coalesce(wait, '30 s');
    pause interval := '5 ms';
BEGIN
    LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        SELECT f.state, f.stopped_by, f.follow_up_id INTO state, stopped_by, follow_up_id
        FROM @extschema@.job_flows AS f WHERE f.flow_id OPERATOR(pg_catalog.=) flow_wait.flow_id;
        state := coalesce(state, 'unknown');
        EXIT WHEN state OPERATOR(pg_catalog.<>) 'open'
            OR pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>=) deadline;
        COMMIT;
        PERFORM pg_catalog.pg_sleep_for(
            least(pause, deadline OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()));
        pause := least(pause OPERATOR(pg_catalog.*) 1.5, '250 ms');
    END LOOP;
END $$;
COMMENT ON PROCEDURE @extschema@.flow_wait(uuid, interval, text, text, uuid) IS
'Waits until a flow is finished, cancelled or unknown, or the time is over, and returns its state.
It commits between its looks, so it does not work in a transaction block.';


---- Ending a flow. Only upkeep runs these functions.

-- Stores what holds a flow: a failed member, an error of its push, or neither.
CREATE OR REPLACE FUNCTION _qlog_jobs.set_hold(flow _qlog_jobs.flows, member uuid, new_error text) RETURNS void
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
CREATE OR REPLACE FUNCTION _qlog_jobs.end_member(flow uuid, member record, new_state text) RETURNS void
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
CREATE OR REPLACE FUNCTION _qlog_jobs.find_holder(
    flow _qlog_jobs.flows, most int, slice int, OUT id uuid, OUT state text)
LANGUAGE plpgsql AS $$
DECLARE
    member pg_catalog.record;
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
CREATE OR REPLACE FUNCTION _qlog_jobs.push_follow_up(flow _qlog_jobs.flows) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := name_of(flow.queue_id);
    pushed pg_catalog.uuid[];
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
CREATE OR REPLACE FUNCTION _qlog_jobs.finish_flow(id uuid) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    flow _qlog_jobs.flows;
    member pg_catalog.record;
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
CREATE OR REPLACE FUNCTION _qlog_jobs.wind_down(flow _qlog_jobs.flows, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    member pg_catalog.record;
    seen int := 0;
    unfinished pg_catalog.uuid[] := '{}';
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
CREATE OR REPLACE FUNCTION _qlog_jobs.stop_flow(id uuid, cause text, slice int) RETURNS boolean
LANGUAGE plpgsql
SET lock_timeout = '250 ms'                 -- It waits for the COMMITs that add members.
AS $$
DECLARE
    flow _qlog_jobs.flows;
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
CREATE OR REPLACE FUNCTION _qlog_jobs.advance_flow(id uuid, suspect uuid, most int, slice int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    flow _qlog_jobs.flows;
    holder pg_catalog.record;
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
CREATE OR REPLACE FUNCTION _qlog_jobs.lives_here(id int) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queues WHERE queue_id = id AND is_native);
END $$;

-- Like advance_flow, but no flow can hold up the others.
CREATE OR REPLACE FUNCTION _qlog_jobs.try_flow(id uuid, suspect uuid, most int, slice int) RETURNS boolean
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
    WHEN OTHERS THEN
        -- The flow's owner chooses its members and their headers, and so can cause many an error.
        PERFORM set_hold(f, NULL, SQLERRM) FROM flows AS f WHERE flow_id = id;
        RETURN false;
END $$;


---- The records of long jobs that have ended or moved
--
-- A job that has vanished halfway gets one more record, of the kind `removal`. Its records then stay
-- for a day, so that job_removals can show it, and it resumes if its message is restored.

-- Goes round the jobs that have records, because a delete, a purge, a time to live or a plain ack
-- leaves no note.
CREATE OR REPLACE FUNCTION _qlog_jobs.sweep_steps(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    most int := greatest(20, 4 * size);
    mark bigint := mark_of('steps_mark');
    job _qlog_jobs.steps;
    seen int := 0;
    gone int := 0;
BEGIN
    SELECT * INTO job FROM steps WHERE message_id >= mark_to_id(mark)
    ORDER BY message_id, consumer_group LIMIT 1;

    -- A mark cannot lie between two ids that begin alike, so those jobs go together.
    WHILE FOUND AND (seen < most OR id_to_mark(job.message_id) = mark) LOOP
        mark := id_to_mark(job.message_id);
        PERFORM setval('steps_mark', least(mark + 1, (1::bigint << 60) - 1));
        seen := seen + 1;
        gone := gone + follow_job(job.message_id, job.consumer_group, job.queue_id)::int;
        SELECT * INTO job FROM steps
        WHERE (message_id, consumer_group) > (job.message_id, job.consumer_group)
        ORDER BY message_id, consumer_group LIMIT 1;
    END LOOP;
    IF seen < most THEN
        PERFORM setval('steps_mark', 0);
    END IF;

    -- Jobs tend to be removed together.
    RETURN seen >= most AND gone > 0;
END $$;

-- Notes the removal of a job that no queue has, or deletes its records. Returns false if the note
-- is there already, and must stay.
CREATE OR REPLACE FUNCTION _qlog_jobs.end_job(id uuid, group_name text, own_id int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    own_ids int[] := ids_like(own_id);
    noticed_at pg_catalog.timestamptz := (find_record(id, group_name, 'removal', '')).recorded_at;

    -- A job that needs none of its records in another queue ends there without taking them.
    has_outcome boolean := EXISTS (
        SELECT FROM outcomes WHERE message_id = id AND consumer_group = group_name
            AND ids_like(queue_id) && (own_ids || permitted_ids(id, group_name, own_ids)));
BEGIN
    IF NOT has_outcome AND noticed_at > now() - interval '24 hours' THEN
        RETURN false;
    ELSIF NOT has_outcome AND noticed_at IS NULL THEN
        -- A job that has only been sent events has not begun.
        INSERT INTO steps (message_id, recorded_at, queue_id, number, total_bytes, consumer_group,
                           kind, name, state)
        SELECT id, clock_timestamp(), own_id, 0, 0, group_name, 'removal', '', 'done' FROM steps
        WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids)
            AND (kind NOT IN ('event', 'permit') OR state <> 'done')
        LIMIT 1 ON CONFLICT DO NOTHING;
        IF FOUND THEN
            RETURN true;
        END IF;
    END IF;
    DELETE FROM steps
    WHERE message_id = id AND consumer_group = group_name AND queue_id = ANY (own_ids);
    RETURN true;
END $$;

-- Lets a job's records follow it to another queue, or ends them. Returns whether it has just left.
CREATE OR REPLACE FUNCTION _qlog_jobs.follow_job(id uuid, group_name text, own_id int) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := name_of(own_id);
    other_queue pg_catalog.text;
    new_id int;
BEGIN
    IF NOT has_message(queue_name, id, group_name) THEN
        -- In a copy, the message may yet come.
        IF NOT lives_here(own_id) OR EXISTS (SELECT FROM moving_queues WHERE queue = queue_name)
        THEN
            RETURN false;
        END IF;

        -- A redrive, an import or a rename may have put the job elsewhere. A search of all queues
        -- that meets a rename can miss it, so it takes two.
        FOR search IN 1 .. 2 LOOP
            FOR other_queue IN
                SELECT DISTINCT queue FROM messages
                WHERE message_id = id AND consumer_group = group_name
            LOOP
                new_id := take_records(qlog_id_of(other_queue), id, group_name, own_id);
                IF new_id IS NOT NULL THEN
                    RETURN new_id <> own_id;
                END IF;
            END LOOP;
        END LOOP;
        RETURN end_job(id, group_name, own_id);
    END IF;
    DELETE FROM steps WHERE message_id = id AND consumer_group = group_name AND kind = 'removal';
    RETURN false;
EXCEPTION WHEN serialization_failure OR data_corrupted OR undefined_object THEN
    RETURN false; -- The next round looks again.
END $$;


---- What an export or a dump asks (src/pg/jobs/jobs.c)

-- Returns the sorted ids of the jobs that have begun, and not only been sent events.
CREATE OR REPLACE FUNCTION _qlog_jobs.jobs_with_steps() RETURNS uuid[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT message_id FROM steps
                 WHERE kind NOT IN ('event', 'permit') OR state <> 'done' ORDER BY 1);
END $$;

-- Returns the sorted ids of the jobs that sleep, wait, or are between two tries of a step.
CREATE OR REPLACE FUNCTION _qlog_jobs.jobs_asleep() RETURNS uuid[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT message_id FROM steps
                 WHERE state_now(kind, state, deadline) = 'waiting' ORDER BY 1);
END $$;

-- Returns the consumer groups that have any record for a message.
CREATE OR REPLACE FUNCTION _qlog_jobs.groups_with_records(id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT consumer_group FROM steps WHERE message_id = id);
END $$;


---- After a restore

-- qlog calls this in each transaction that loads messages from a dump.
CREATE OR REPLACE FUNCTION _qlog_jobs.note_restore(queue text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO restored_queues VALUES (queue, home()) ON CONFLICT DO NOTHING;
END $$;

-- qlog calls this too if the messages keep their ids. Then none may get the records of another.
CREATE OR REPLACE FUNCTION _qlog_jobs.note_kept_ids(queue text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    INSERT INTO restored_queues VALUES (queue, home() || ' with ids') ON CONFLICT DO NOTHING;
END $$;

-- Applications still know a restored job by its old id.
CREATE OR REPLACE VIEW _qlog_jobs.former_ids WITH (security_barrier) AS
    SELECT first_id, message_id FROM _qlog_jobs.steps AS s
    WHERE first_id IS NOT NULL
        AND (SELECT q.may_see FROM _qlog_jobs.queues AS q WHERE q.queue_id = s.queue_id);

CREATE OR REPLACE FUNCTION _qlog_jobs.present_id(id uuid) RETURNS uuid
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    RETURN coalesce((SELECT message_id FROM former_ids WHERE first_id = id LIMIT 1), id);
END $$;

-- Gives the copied records of a queue to the messages that have the same content. Such messages
-- are interchangeable, but the one that is due last gets the job that waits longest. A message that
-- is delayed to a time at which none of the jobs wakes comes last, since a dump may wake a job.
CREATE OR REPLACE FUNCTION _qlog_jobs.relink_steps(of_queue bigint, copied_ids int[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on    -- The table is read whole.
AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
    has_kept_ids boolean := EXISTS (SELECT FROM restored_queues
                                    WHERE name = queue_name AND home = home() || ' with ids');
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
                      FILTER (WHERE state_now(kind, state, deadline) = 'waiting') AS wakes_at,
                  min(least(deadline, recorded_at + interval '363 days'))
                      FILTER (WHERE state_now(kind, state, deadline) = 'waiting') AS first_due
              FROM steps AS s
              WHERE queue_id = ANY (copied_ids)
                  AND NOT EXISTS (SELECT FROM present WHERE message_id = s.message_id)
              GROUP BY 1, 2 HAVING bool_and(kind <> 'removal')) AS j),
    sleeps AS (
        SELECT consumer_group, fingerprint, min(first_due) - interval '1 min' AS earliest,
            max(wakes_at) + interval '1 min' AS latest
        FROM old_jobs GROUP BY 1, 2),
    new_jobs AS (
        SELECT *, row_number() OVER (
            PARTITION BY consumer_group, fingerprint
            ORDER BY (visible_at > now() AND visible_at NOT BETWEEN earliest AND latest) IS TRUE,
                greatest(visible_at, now()) DESC, message_id) AS turn
        FROM present AS p LEFT JOIN sleeps USING (consumer_group, fingerprint)
        WHERE NOT has_kept_ids AND NOT EXISTS (SELECT FROM steps WHERE message_id = p.message_id)),
    pairs AS (
        SELECT o.message_id AS old_id, consumer_group, n.message_id AS new_id
        FROM old_jobs AS o LEFT JOIN new_jobs AS n USING (consumer_group, fingerprint, turn)),
    linked AS (
        UPDATE steps AS s
        SET message_id = new_id,
            first_id = CASE WHEN fingerprint IS NOT NULL THEN coalesce(first_id, old_id) END
        FROM pairs AS p
        WHERE s.message_id = old_id AND s.consumer_group = p.consumer_group AND new_id IS NOT NULL
            AND s.queue_id = ANY (copied_ids))
    SELECT count(*) INTO unlinked FROM pairs WHERE new_id IS NULL;
    IF unlinked > 0 THEN
        RAISE WARNING 'the steps of % job% of queue "%" have found no message',
            unlinked, CASE WHEN unlinked > 1 THEN 's' ELSE '' END, queue_name
        USING DETAIL = 'Those jobs were over or dead, or their messages were not restored whole.',
              HINT = 'Unless they are imported with their ids within a day, they start afresh.';
    END IF;
END $$;


---- Upkeep: what cannot be done in the transaction of a job
--
-- Each step is a transaction. It does an amount of work that grows with `size`, and returns whether
-- it has more to do.

-- Returns the value of a mark, which is 0 after a crash.
CREATE OR REPLACE FUNCTION _qlog_jobs.mark_of(mark regclass) RETURNS bigint
RETURN coalesce(pg_sequence_last_value(mark), 0);

-- These two convert between a time and a mark, which holds milliseconds and rounds down.
CREATE OR REPLACE FUNCTION _qlog_jobs.time_to_mark(at timestamptz) RETURNS bigint STABLE
RETURN greatest(floor(date_part('epoch', at) * 1000) - 1, 0);
CREATE OR REPLACE FUNCTION _qlog_jobs.mark_to_time(mark bigint) RETURNS timestamptz STABLE
RETURN to_timestamp(mark / 1000::float8);

-- These two convert between an id and a mark, which holds its first 60 bits.
CREATE OR REPLACE FUNCTION _qlog_jobs.id_to_mark(id uuid) RETURNS bigint STABLE
RETURN ('x' || left(replace(id::text, '-', ''), 15))::bit(60)::bigint;
CREATE OR REPLACE FUNCTION _qlog_jobs.mark_to_id(mark bigint) RETURNS uuid STABLE
RETURN rpad(lpad(to_hex(mark), 15, '0'), 32, '0')::uuid;


---- Steps that find out which flows have changed

-- Goes round the queues, to notice renames, drops and copies. Changes tend to come together.
CREATE OR REPLACE FUNCTION _qlog_jobs.visit_queues() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark bigint := mark_of('queues_mark');
    ids int[] := ARRAY(SELECT queue_id FROM known_queues WHERE queue_id > mark
                       ORDER BY queue_id LIMIT 100);
BEGIN
    -- After the last queue, the next round begins at 0.
    PERFORM setval('queues_mark', coalesce(ids[100], 0));
    RETURN follow_queues(ids) AND ids[100] IS NOT NULL;
END $$;

-- Reads a page of the dead letters between two places, and notes a member of each flow among them.
-- Returns the place from which to go on.
CREATE OR REPLACE FUNCTION _qlog_jobs.read_letters(of_queue bigint, first bytea, end_place bytea, most int)
RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
    ids pg_catalog.uuid[];
    places pg_catalog.bytea[];
BEGIN
    SELECT array_agg(message_id), array_agg(place) INTO ids, places
    FROM (SELECT message_id, place FROM messages
          WHERE queue = queue_name AND state = 'dead' AND place >= first AND place < end_place
          ORDER BY place LIMIT most) AS page;
    INSERT INTO notes (kind, subject)
    SELECT DISTINCT ON (flow_id) 'letter', message_id
    FROM (SELECT flow_id, message_id, state FROM members WHERE message_id = ANY (ids)
          OFFSET 0) AS m                    -- rules out the index by flow and state
    WHERE state = 'pending'
    ON CONFLICT DO NOTHING;
    IF (live_queue(of_queue)).queue IS DISTINCT FROM queue_name THEN
        RETURN first; -- The queue was renamed, so the scan may have missed it.
    END IF;

    -- After a full page, the next one begins with its last letter again.
    RETURN coalesce(places[most], end_place);
EXCEPTION
    WHEN lock_not_available OR serialization_failure THEN
        RETURN first;
    WHEN data_corrupted THEN
        RETURN end_place; -- The sweep finds the members among the other letters.
END $$;

-- Reads the new dead letters of up to `size` groups.
CREATE OR REPLACE FUNCTION _qlog_jobs.notice_letters(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    side pg_catalog.record;
    reached pg_catalog.bytea;
    has_more boolean := false;
    visited int := 0;
BEGIN
    -- A mark beyond the end is left from another directory of qlog.
    FOR side IN
        SELECT * FROM groups_of(NULL) AS g, coalesce((
            SELECT next_place FROM letter_marks AS m
            WHERE m.side_queue = g.side_queue AND next_place <= end_place), first_place) AS mark
        WHERE mark < end_place
    LOOP
        -- A flow is older than the deaths of its members, so without an open one no letter counts.
        reached := side.end_place;
        IF EXISTS (SELECT FROM flows WHERE state = 'open') THEN
            reached := read_letters(side.qlog_id, side.mark, side.end_place, 64 * size);
        END IF;
        CONTINUE WHEN reached = side.mark;
        INSERT INTO letter_marks VALUES (side.side_queue, reached)
        ON CONFLICT (side_queue) DO UPDATE SET next_place = reached;
        visited := visited + 1;
        has_more := has_more OR reached < side.end_place OR visited = size;
        EXIT WHEN visited = size;
    END LOOP;
    RETURN has_more;
END $$;

-- Notes the flows whose deadline has passed.
CREATE OR REPLACE FUNCTION _qlog_jobs.notice_deadlines(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    ids pg_catalog.uuid[] := ARRAY(SELECT flow_id FROM flows WHERE alarm_at <= now()
                        ORDER BY alarm_at LIMIT size FOR NO KEY UPDATE SKIP LOCKED);
BEGIN
    IF ids <> '{}' THEN
        UPDATE flows SET alarm_at = NULL WHERE flow_id = ANY (ids);
        INSERT INTO notes (kind, subject) SELECT 'flow', unnest(ids);
    END IF;
    RETURN cardinality(ids) = size;
END $$;

-- Tries one push into each queue that has refused follow-ups. Only if that works are they noted.
CREATE OR REPLACE FUNCTION _qlog_jobs.notice_resumed_queues(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    id int := 0;
    ids pg_catalog.uuid[];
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
CREATE OR REPLACE FUNCTION _qlog_jobs.put_off_slow_note(first xid8) RETURNS void LANGUAGE plpgsql AS $$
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

-- Takes the oldest notes, and does what is due for their flows.
CREATE OR REPLACE FUNCTION _qlog_jobs.work_off_notes(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark pg_catalog.xid8 := mark_of('notes_mark')::text::xid8;
    first pg_catalog.xid8;
    oldest_running pg_catalog.xid8;
    note pg_catalog.record;
    flow pg_catalog.uuid;
    taken int := 0;
    subjects int := 0;
    has_more boolean := false;
BEGIN
    -- No note can appear below the oldest transaction that is still running.
    SELECT (SELECT xact FROM notes WHERE xact >= mark ORDER BY xact LIMIT 1),
        pg_snapshot_xmin(pg_current_snapshot())
    INTO first, oldest_running;

    -- A transaction that has deleted notes before this call may yet roll back.
    IF pg_current_xact_id_if_assigned() IS NULL THEN
        PERFORM setval('notes_mark', least(first, oldest_running)::text::bigint);
    END IF;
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
CREATE OR REPLACE FUNCTION _qlog_jobs.sweep_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    first pg_catalog.uuid := mark_to_id(mark_of('sweep_mark'));
    flow pg_catalog.record;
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

-- Deletes expired outcomes, with the steps that they have kept.
CREATE OR REPLACE FUNCTION _qlog_jobs.expire_outcomes(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark pg_catalog.timestamptz := mark_to_time(mark_of('outcomes_mark'));
    addresses pg_catalog.tid[];
    ids pg_catalog.uuid[];
    first pg_catalog.timestamptz;
    member pg_catalog.record;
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
        PERFORM end_member(member.flow_id, member, 'done');
        INSERT INTO notes (kind, subject) VALUES ('flow', member.flow_id) ON CONFLICT DO NOTHING;
    END LOOP;
    DELETE FROM outcomes WHERE ctid = ANY (addresses);
    RETURN cardinality(ids) = 64 * size;
END $$;

-- Deletes expired flows with their members.
CREATE OR REPLACE FUNCTION _qlog_jobs.expire_flows(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark pg_catalog.timestamptz := mark_to_time(mark_of('flows_mark'));
    flow pg_catalog.record;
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

-- Deletes the progress of jobs that are not running any more.
CREATE OR REPLACE FUNCTION _qlog_jobs.expire_reports() RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = on                     -- The table is small, and is read whole.
AS $$
DECLARE
    queue_names pg_catalog.text[] := ARRAY(SELECT name_of(queue_id) FROM reports GROUP BY queue_id);
BEGIN
    IF queue_names <> '{}' THEN
        DELETE FROM reports WHERE reported_at < now() - interval '10 s' AND message_id NOT IN (
            SELECT message_id FROM messages WHERE state = 'leased' AND queue = ANY (queue_names));
    END IF;
    RETURN false;
END $$;

-- A restore, a subscription or a very late COMMIT can put rows behind the marks. So every ten
-- minutes, each mark goes back to the first row that is there.
CREATE OR REPLACE FUNCTION _qlog_jobs.look_back() RETURNS boolean LANGUAGE plpgsql AS $$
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

-- The owner of the extension may have ceased to be a superuser. Upkeep would then take the jobs of
-- a queue that it cannot read for lost, and delete their steps.
CREATE OR REPLACE FUNCTION _qlog_jobs.check_owner() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    hidden pg_catalog.text := (SELECT min(queue) FROM queues WHERE NOT may_read);
BEGIN
    IF hidden IS NOT NULL THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('permission denied for queue "%s"', hidden),
            DETAIL = format('job_upkeep acts as the role %I, which owns qlog_jobs and is no '
                            'longer a superuser.', current_user),
            HINT = format('Run queue_grant(%L, %L, ''all'').', hidden, current_user);
    END IF;
END $$;

-- Runs one step of upkeep as the owner of the extension, unless another session is running it.
CREATE OR REPLACE FUNCTION _qlog_jobs.upkeep_step(step text, size int) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '20 ms'                  -- What meets a lock is left to a later call.
SET enable_bitmapscan = off                 -- Only index scans stop early, and skip dead rows.
AS $$
BEGIN
    -- Each step runs in one session at a time.
    IF current_setting('transaction_isolation') <> 'read committed' OR size NOT BETWEEN 1 AND 64
        OR NOT pg_try_advisory_xact_lock('flows'::regclass::oid::int, hashtext(step)) THEN
        RETURN false;
    END IF;

    -- A follow-up must not bring a dropped queue back. Only a superuser may change this setting.
    IF (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user) THEN
        SET LOCAL qlog.auto_create = off;
    ELSE
        PERFORM check_owner();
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
-- and follow-ups do not wait for a long expiry. src/pg/schedule/jobs_upkeep.c has the same steps.
CREATE OR REPLACE PROCEDURE @extschema@.job_upkeep() LANGUAGE plpgsql AS $$
DECLARE
    steps pg_catalog.text[] :=
        '{queues, letters, deadlines, resumed, notes, outcomes, flows, steps}';
    last_steps pg_catalog.text[] := '{sweep, reports, look back}';
    step pg_catalog.text;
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
        EXIT WHEN steps OPERATOR(pg_catalog.=) last_steps;
        IF has_more THEN
            size := least(size OPERATOR(pg_catalog.*) 4, 64);
        ELSE
            steps := last_steps;
        END IF;
    END LOOP;
    COMMIT;
END $$;
COMMENT ON PROCEDURE @extschema@.job_upkeep() IS
'Pushes the follow-ups that are due, and deletes what has expired.
The runners call it, and the server does its work in a database with a handler or a schedule.
Elsewhere, call it about once a second, outside a transaction block.';


---- Copies: a restore, a clone or a subscriber holds its flows until qlog_finish_move()

-- Returns the flow that a header names. The operator ->> refuses some \u escapes in any string of
-- the headers, so these become harmless ones first.
CREATE OR REPLACE FUNCTION _qlog_jobs.flow_in(headers json, key text) RETURNS uuid LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN substring(replace(headers::text, E'\\u', E'\\/')::json ->> key,
                     '^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid;
EXCEPTION WHEN statement_too_complex THEN
    RETURN NULL; -- The push had more of the stack left for these nested headers.
END $$;

-- A dump gives its messages new ids, so only their headers still name the flow. This lets such
-- messages take the places of as many members that were copied. None counts twice.
CREATE OR REPLACE FUNCTION _qlog_jobs.relink(flow uuid, of_queue bigint, group_name text, ids uuid[],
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

-- Is this job a member of the flow?
CREATE OR REPLACE FUNCTION _qlog_jobs.is_member(flow uuid, id uuid, group_name text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM members
                   WHERE message_id = id AND flow_id = flow AND consumer_group = group_name);
END $$;

-- Relinks all members and follow-ups among the messages of a queue.
CREATE OR REPLACE FUNCTION _qlog_jobs.relink_messages(of_queue bigint) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
    copied_ids int[] := ARRAY(SELECT queue_id FROM queues
                              WHERE queue_id = ANY (ids_of(of_queue)) AND NOT is_native);
    follow_up pg_catalog.record;
BEGIN
    PERFORM relink(flow, of_queue, consumer_group, array_agg(message_id), array_agg(key))
    FROM (SELECT flow_in(headers, 'qlog_flow') AS flow, consumer_group, message_id,
              dedup_key(partition, dedup_id) AS key
          FROM messages WHERE queue = queue_name AND headers IS NOT NULL) AS m
    WHERE flow IS NOT NULL AND NOT is_member(flow, message_id, consumer_group)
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

-- Checks the privilege pop, and calls relink_messages.
CREATE OR REPLACE FUNCTION _qlog_jobs.relink_queue(of_queue bigint) RETURNS void
LANGUAGE c STRICT AS '$libdir/qlog', 'qlog_jobs_relink_queue';

-- Returns the id for the outcomes of a queue that has none yet, or a copied one. It relinks these
-- jobs, which a worker finishes before the flows are released.
CREATE OR REPLACE FUNCTION _qlog_jobs.register_acked(of_queue bigint, group_name text, ids uuid[]) RETURNS int
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    own_id int := find_or_add_id(of_queue);
    live pg_catalog.record := live_queue(of_queue);
BEGIN
    -- A flow that came with a dump is older than the queues that the restore has made.
    IF EXISTS (SELECT FROM flows WHERE ended_at IS NULL AND opened_at < live.created_at) THEN
        PERFORM relink(flow, of_queue, group_name, array_agg(id), array_agg(key))
        FROM (SELECT flow_in(m.headers, 'qlog_flow') AS flow, id,
                  dedup_key(m.partition, m.dedup_id) AS key
              FROM unnest(ids) AS id, peek(live.queue, id) AS m) AS m
        WHERE flow IS NOT NULL AND NOT is_member(flow, id, group_name) GROUP BY flow;
    END IF;
    RETURN own_id;
END $$;

-- qlog_finish_move() calls this for the owner of the database. From then on the flows live here.
CREATE OR REPLACE FUNCTION _qlog_jobs.finish_move() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp SET jit = off AS $$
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
        PERFORM relink_messages(qlog_id)
        FROM (SELECT DISTINCT qlog_id FROM queues
              WHERE queue_id = ANY (copied_ids) AND qlog_id IS NOT NULL) AS copied;
    END IF;
    PERFORM relink_steps(qlog_id, array_agg(queue_id)) FROM queues
    WHERE queue_id = ANY (ARRAY(SELECT DISTINCT queue_id FROM steps))
        AND queue_id = ANY (copied_ids) AND qlog_id IS NOT NULL
    GROUP BY qlog_id;
    PERFORM permit_earlier_moves(copied_ids);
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

-- Stores a row that is meant for a slot as an outcome instead.
CREATE OR REPLACE FUNCTION _qlog_jobs.pass_outcome_on() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- On another role's table, the casts of its columns would run with this function's rights.
    IF TG_TABLE_SCHEMA <> '_qlog_jobs' OR TG_TABLE_NAME !~ '^outcomes_([1-9]|1[0-2])$' THEN
        RAISE trigger_protocol_violated
            USING MESSAGE = 'pass_outcome_on() must be a trigger on a slot of qlog_jobs',
                  HINT = format('Drop trigger "%s" on "%s".', TG_NAME, TG_TABLE_NAME);
    END IF;
    INSERT INTO outcomes
    VALUES (NEW.message_id, NEW.started_at, NEW.finished_at, NEW.expires_at, NEW.queue_id,
            NEW.attempt, NEW.consumer_group, NEW.partition, NEW.result)
    ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

DO $$ BEGIN
    FOR slot IN 1 .. 12 LOOP
        EXECUTE format('CREATE OR REPLACE TRIGGER pass_on
                            BEFORE INSERT ON _qlog_jobs.outcomes_%1$s
                            FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.pass_outcome_on();
                        ALTER TABLE _qlog_jobs.outcomes_%1$s ENABLE ALWAYS TRIGGER pass_on', slot);
    END LOOP;
END $$;

-- Moves the outcomes out of the slots, which have rows after a restore with --disable-triggers.
CREATE OR REPLACE FUNCTION _qlog_jobs.empty_slots() RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    slot pg_catalog.regclass;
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


---- The planner's settings, for the functions at which queries on the growing tables begin

DO $$
DECLARE
    routine text;
BEGIN
    FOREACH routine IN ARRAY ARRAY[
        '@extschema@.job_status(text, uuid, text)',
        '@extschema@.job_restart(text, uuid, text)',
        '@extschema@.job_forget_steps(bigint, uuid)',
        '@extschema@.job_keep_steps(bigint, uuid)',
        '@extschema@.job_long_jobs(text, text, text, uuid, text, int, text)',
        '@extschema@.flow_open(text, json, text, text, interval)',
        '@extschema@.flow_set(uuid, timestamptz, json)',
        '@extschema@.flow_push_batch(uuid, text, text[], text[], text[], text[], '
            'timestamptz, interval, interval, text, text)',
        '@extschema@.flow_members(uuid)',
        '@extschema@.flow_continue(uuid)',
        '@extschema@.flow_cancel(uuid)',
        '_qlog_jobs.history(text, uuid, text)',
        '_qlog_jobs.load_records(bigint)',
        '_qlog_jobs.renumber_attempt(bigint)',
        '_qlog_jobs.store_wait(bigint, text, text, timestamptz)',
        '_qlog_jobs.store_choice(bigint, text, text[], timestamptz)',
        '_qlog_jobs.time_away(bigint, text)',
        '_qlog_jobs.store_event(text, uuid, text, json, text)',
        '_qlog_jobs.store_failure(bigint, text, text, text, int, interval, interval)',
        '_qlog_jobs.close_failure(uuid, text, text)',
        '_qlog_jobs.renew_tries(bigint, text)',
        '_qlog_jobs.take_or_hold(bigint, uuid, text, int)',
        '_qlog_jobs.permit_import(uuid, text, int, bigint, text, boolean)',
        '_qlog_jobs.redrive_records(uuid, text[], bigint, text, int, bigint, text[])',
        '_qlog_jobs.register_acked(bigint, text, uuid[])',
        '_qlog_jobs.check_redriven_ids(bigint, bigint, uuid[])',
        '_qlog_jobs.commit_adding()',
        '_qlog_jobs.count_members(uuid, text[], boolean)',
        '_qlog_jobs.holder(uuid, int, text)',
        '_qlog_jobs.upkeep_step(text, int)']
    LOOP
        -- Planning would cost more than the work, and a table that is empty now can be huge in a
        -- second. The guessed costs are high, but the queries are too brief to be compiled.
        EXECUTE format('ALTER FUNCTION %s SET plan_cache_mode = force_generic_plan
                        SET enable_seqscan = off SET jit = off', routine);
    END LOOP;
END $$;

-- Here the conditions that are not given must drop out.
ALTER FUNCTION @extschema@.job_long_jobs(text, text, text, uuid, text, int, text)
SET plan_cache_mode = force_custom_plan;


---- Overloads, which take JSON and durations in the types that qlog's own functions take
--
-- Each converts its arguments and calls the first form, which needs the privilege EXECUTE too.
-- A call that fits the first form must go on finding it, and drivers ask it for the types of their
-- untyped parameters. So each overload has a type of qlog's in the place of a required text, to
-- which PostgreSQL prefers text. One required argument has another name, because PostgREST tells
-- overloads apart only by names.
--
-- The search path has qlog's schema here, so each call has the declared types.

SELECT set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
FROM pg_extension WHERE extname = 'qlog';

-- PostgreSQL chooses for an untyped value only among types of one category. In that of interval,
-- it prefers interval. ALTER TYPE cannot set a category.
UPDATE pg_catalog.pg_type SET typcategory = 'T'
WHERE oid OPERATOR(pg_catalog.=) 'qlog_interval'::regtype::oid;

-- The result has no default, because a call without one would fit both forms equally well.
CREATE OR REPLACE FUNCTION @extschema@.job_ack(
    lease bigint, message_id uuid, result qlog_json, keep qlog_interval DEFAULT NULL,
    strict boolean DEFAULT false) RETURNS bigint
RETURN @extschema@.job_ack(lease, message_id, result::text, keep::text::interval, "strict");

CREATE OR REPLACE FUNCTION @extschema@.job_ack_batch(
    queue_name qlog_queue, lease_id bigint, message_ids uuid[], results qlog_json[] DEFAULT NULL,
    attempts int[] DEFAULT NULL, partitions text[] DEFAULT NULL, elapsed float8[] DEFAULT NULL,
    consumer_group text DEFAULT NULL, keep qlog_interval DEFAULT NULL, strict boolean DEFAULT false)
RETURNS bigint
RETURN @extschema@.job_ack_batch(
    queue_name::text, lease_id, message_ids, results::text[], attempts, partitions, elapsed,
    consumer_group, keep::text::interval, "strict");

CREATE OR REPLACE FUNCTION @extschema@.job_report(
    queue_name qlog_queue, message_id uuid, progress qlog_json, consumer_group text DEFAULT NULL)
RETURNS boolean
RETURN @extschema@.job_report(queue_name::text, message_id, progress::text::json, consumer_group);

CREATE OR REPLACE PROCEDURE @extschema@.job_wait(
    queue_name qlog_queue, message_id uuid, wait qlog_interval DEFAULT '30 s',
    consumer_group text DEFAULT NULL, INOUT state text DEFAULT NULL, INOUT result json DEFAULT NULL,
    INOUT error text DEFAULT NULL) LANGUAGE plpgsql AS $$
BEGIN
    CALL @extschema@.job_wait(queue_name::pg_catalog.text, message_id,
        wait::pg_catalog.text::interval, consumer_group, state, result, error);
END $$;

CREATE OR REPLACE FUNCTION @extschema@.job_step(lease bigint, message_id uuid, name text, result qlog_json)
RETURNS void
RETURN @extschema@.job_step(lease, message_id, name, result::text);

CREATE OR REPLACE FUNCTION @extschema@.job_sleep(
    lease bigint, message_id uuid, name qlog_key, delay qlog_interval,
    until timestamptz DEFAULT NULL) RETURNS boolean
RETURN @extschema@.job_sleep(lease, message_id, name::text, delay::text::interval, until);

CREATE OR REPLACE FUNCTION @extschema@.job_wait_for(
    lease bigint, message_id uuid, name qlog_key, timeout qlog_interval, OUT state text,
    OUT result json)
BEGIN ATOMIC
    SELECT * FROM @extschema@.job_wait_for(lease, message_id, name::text, timeout::text::interval);
END;

CREATE OR REPLACE FUNCTION @extschema@.job_send(
    queue_name qlog_queue, message_id uuid, name text, payload qlog_json,
    consumer_group text DEFAULT NULL) RETURNS text
RETURN @extschema@.job_send(
    queue_name::text, message_id, name, payload::text::json, consumer_group);

CREATE OR REPLACE FUNCTION @extschema@.flow_open(
    queue_name qlog_queue, payload qlog_json DEFAULT '{}', on_failure text DEFAULT NULL,
    partition qlog_key DEFAULT NULL, keep qlog_interval DEFAULT NULL) RETURNS uuid
RETURN @extschema@.flow_open(
    queue_name::text, payload::text::json, on_failure, partition::text, keep::text::interval);

CREATE OR REPLACE FUNCTION @extschema@.flow_push(
    flow_id uuid, queue_name qlog_queue, payload qlog_json, partition qlog_key DEFAULT NULL,
    dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
    ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS uuid
RETURN @extschema@.flow_push(
    flow_id, queue_name::text, payload::text::json, partition::text, dedup_id::text,
    headers::text::json, deliver_at, delay::text::interval, ttl::text::interval, on_duplicate,
    consumer_group);

CREATE OR REPLACE FUNCTION @extschema@.flow_push_batch(
    flow_id uuid, queue_name qlog_queue, payloads qlog_json[], partitions qlog_key[] DEFAULT NULL,
    dedup_ids qlog_key[] DEFAULT NULL, headers qlog_json[] DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
    ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL,
    consumer_group text DEFAULT NULL) RETURNS SETOF uuid
BEGIN ATOMIC
    SELECT @extschema@.flow_push_batch(
        flow_id, queue_name::text, payloads::text[], partitions::text[], dedup_ids::text[],
        headers::text[], deliver_at, delay::text::interval, ttl::text::interval, on_duplicate,
        consumer_group);
END;

-- flow_set and flow_wait take no text, so any overload would make some of their calls ambiguous.
CREATE OR REPLACE FUNCTION @extschema@.flow_set_headers(flow_id uuid, headers qlog_json) RETURNS uuid
RETURN @extschema@.flow_set(flow_id, NULL::timestamptz, headers::text::json);

CREATE OR REPLACE PROCEDURE @extschema@.flow_wait_up_to(
    flow_id uuid, wait qlog_interval, INOUT state text DEFAULT NULL,
    INOUT stopped_by text DEFAULT NULL, INOUT follow_up_id uuid DEFAULT NULL)
LANGUAGE plpgsql AS $$
BEGIN
    CALL @extschema@.flow_wait(flow_id, wait::pg_catalog.text::interval, state, stopped_by,
                               follow_up_id);
END $$;

COMMENT ON FUNCTION @extschema@.flow_set_headers(uuid, qlog_json) IS
'Calls flow_set with headers that are json, jsonb or text.';
COMMENT ON PROCEDURE @extschema@.flow_wait_up_to(uuid, qlog_interval, text, text, uuid) IS
'Calls flow_wait with a duration that is an interval or text.';

SET LOCAL search_path = pg_catalog, pg_temp;

DO $$
DECLARE
    form record;
BEGIN
    FOR form IN
        SELECT p.oid::regprocedure AS routine, proname
        FROM pg_extension AS e
        JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e')
        JOIN pg_proc AS p ON (p.tableoid, p.oid) = (d.classid, d.objid)
        WHERE extname = 'qlog_jobs' AND pronamespace = extnamespace
            AND proargnames[:pronargs] && '{lease, queue_name}'
    LOOP
        EXECUTE format('COMMENT ON ROUTINE %s IS %L', form.routine,
                       format('Overload: converts its arguments and calls %s.', form.proname));
    END LOOP;
END $$;


---- A restore drops the grants on the internal tables and the closed functions, as the updates do

-- These views are gone, but dumps of earlier versions can have grants on them.
CREATE OR REPLACE VIEW _qlog_jobs.events_to_send AS SELECT WHERE false;
CREATE OR REPLACE VIEW _qlog_jobs.groups AS SELECT WHERE false;
CREATE OR REPLACE VIEW _qlog_jobs.live_queues AS SELECT WHERE false;
CREATE OR REPLACE VIEW _qlog_jobs.members_to_ack AS SELECT NULL AS state, NULL AS result WHERE false;
CREATE OR REPLACE VIEW _qlog_jobs.queue_to_ack AS SELECT WHERE false;
CREATE OR REPLACE VIEW _qlog_jobs.slots AS SELECT WHERE false;
CREATE OR REPLACE VIEW _qlog_jobs.stamps AS SELECT WHERE false;

-- Lists the privileges on the internal tables and views: those of now, and those of installation.
CREATE OR REPLACE VIEW _qlog_jobs.privileges AS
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
CREATE OR REPLACE FUNCTION _qlog_jobs.drop_restored_grants() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
    extra pg_catalog.record;
    regrants pg_catalog.text;
BEGIN
    IF pg_catalog.current_setting('search_path') OPERATOR(pg_catalog.<>) '' THEN
        RETURN;
    -- Any role's GRANT comes here, but a restore of this extension takes a superuser.
    ELSIF strpos(current_query(), '_qlog_jobs.') = 0
        OR NOT has_table_privilege('_qlog_jobs.privileges', 'SELECT') THEN
        RETURN;
    END IF;
    -- A role may keep what it has been given in the place of PUBLIC.
    FOR extra IN
        WITH present AS (
            SELECT relation, role, privilege FROM _qlog_jobs.privileges WHERE NOT is_initial),
        initial AS (SELECT relation, role, privilege FROM _qlog_jobs.privileges WHERE is_initial),
        withdrawn AS (TABLE initial EXCEPT TABLE present),
        allowed AS (
            TABLE initial UNION
            SELECT p.* FROM present AS p JOIN withdrawn AS w USING (relation, privilege)
            WHERE w.role = 'PUBLIC')
        SELECT relation, role, (
            SELECT string_agg(format('GRANT %s ON %s TO %s;', privilege, relation, role), '')
            FROM allowed AS a WHERE (a.relation, a.role) = (e.relation, e.role)) AS grants
        FROM (TABLE present EXCEPT TABLE allowed) AS e GROUP BY 1, 2
    LOOP
        RAISE WARNING 'the grant on the internal relation % to % is not restored',
            extra.relation, extra.role;
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', extra.relation, extra.role);
        regrants := concat(regrants, extra.grants);
    END LOOP;

    -- A function is closed unless the installation has given it to PUBLIC.
    FOR extra IN
        SELECT DISTINCT p.oid::pg_catalog.regprocedure AS routine,
            CASE a.grantee WHEN 0 THEN 'PUBLIC'
                           ELSE a.grantee::pg_catalog.regrole::pg_catalog.text END AS role
        FROM pg_catalog.pg_proc AS p
        JOIN pg_catalog.pg_init_privs AS i ON (i.classoid, i.objoid) = (p.tableoid, p.oid),
            aclexplode(p.proacl) AS a
        WHERE p.pronamespace = '_qlog_jobs'::pg_catalog.regnamespace AND a.grantee <> p.proowner
            AND NOT EXISTS (SELECT FROM aclexplode(i.initprivs) WHERE grantee = 0)
    LOOP
        RAISE WARNING 'the grant on the internal function % to % is not restored',
            extra.routine, extra.role;
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', extra.routine, extra.role);
    END LOOP;

    -- These come last, because they fire this trigger again.
    EXECUTE coalesce(regrants, '');
END $$;

CREATE EVENT TRIGGER qlog_jobs_restored_grants ON ddl_command_end WHEN TAG IN ('GRANT')
EXECUTE FUNCTION _qlog_jobs.drop_restored_grants();


---- Privileges. The schema _qlog_jobs is closed, except for what the list below opens to all roles.

DO $$
DECLARE
    -- The objects that an update has found. They have their grants, and perhaps further ones.
    kept oid[] := coalesce(nullif(current_setting('qlog_jobs.kept_objects', true), ''), '{}');
    members oid[] := ARRAY(
        SELECT objid FROM pg_depend AS d
        JOIN pg_extension AS e ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
        WHERE e.extname = 'qlog_jobs');
    opened oid[] := '{}';
    entry record;
    object record;
    relation regclass;
BEGIN
    -- Default privileges have applied to the new tables too, and would open them.
    FOR object IN
        SELECT DISTINCT c.oid::regclass AS name,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class AS c, aclexplode(c.relacl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace::oid AND a.grantee <> c.relowner
            AND c.oid <> ALL (kept)
    LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', object.name, object.role);
    END LOOP;

    -- They may also have let a role create objects in the schema.
    FOR object IN
        SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_namespace AS n, aclexplode(n.nspacl) AS a
        WHERE n.nspname = '_qlog_jobs' AND a.grantee <> n.nspowner AND a.privilege_type = 'CREATE'
    LOOP
        EXECUTE format('REVOKE CREATE ON SCHEMA _qlog_jobs FROM %s CASCADE', object.role);
    END LOOP;

    -- An entry has a name, the privileges of PUBLIC, and the check that the object makes. List an
    -- object only if a public routine, a view or a package uses it with the caller's rights.
    FOR entry IN SELECT * FROM (VALUES
        -- These act as their owner.
        ('load_records', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('renew_tries', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('renumber_attempt', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('store_choice', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('store_failure', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('store_wait', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('time_away', 'EXECUTE', 'the caller has just held the job, which takes pop'),
        ('upkeep_step', 'EXECUTE', 'none; it does only what is due, and returns no data'),

        -- These check the caller, and then call a closed function that acts as its owner.
        ('begin_adding', 'EXECUTE', 'that of check_adding'),
        ('register', 'EXECUTE', 'push, pop or manage on the queue'),
        ('relink_queue', 'EXECUTE', 'pop on the queue'),

        -- All other functions have only the caller's rights. These are in C.
        ('answered_lease', 'EXECUTE', 'the transaction has just held or answered that lease'),
        ('ask_handler', 'EXECUTE', 'a handler is running that job in this process'),
        ('groups_of', 'EXECUTE', 'the role sees the queue in qlog_queues'),
        ('hold', 'EXECUTE', 'pop on the queue of the lease'),
        ('may_have_records', 'EXECUTE', 'pop on the queue of the lease'),
        ('start_afresh', 'EXECUTE', 'pop on the queue of the lease'),
        ('live_queue', 'EXECUTE', 'none; the names and options of queues are not secret'),
        ('qlog_id_of', 'EXECUTE', 'none; the names and options of queues are not secret'),

        -- These call qlog.
        ('ack', 'EXECUTE', 'that of qlog''s function or view'),
        ('has_message', 'EXECUTE', 'that of qlog''s function or view'),
        ('is_scan_faster', 'EXECUTE', 'that of qlog''s function or view'),
        ('may', 'EXECUTE', 'that of qlog''s function or view'),
        ('messages_of', 'EXECUTE', 'that of qlog''s function or view'),
        ('push', 'EXECUTE', 'that of qlog''s function or view'),
        ('redrive', 'EXECUTE', 'that of qlog''s function or view'),
        ('reject', 'EXECUTE', 'that of qlog''s function or view'),
        ('release', 'EXECUTE', 'that of qlog''s function or view'),
        ('remove', 'EXECUTE', 'that of qlog''s function or view'),
        ('remove_by_scan', 'EXECUTE', 'that of qlog''s function or view'),
        ('try_push', 'EXECUTE', 'that of qlog''s function or view'),
        ('use_queue', 'EXECUTE', 'that of qlog''s function or view'),

        -- These use the tables and views below, and qlog.
        ('check_room', 'EXECUTE', 'those of the views that it uses'),
        ('count_members', 'EXECUTE', 'those of the views that it uses'),
        ('explain_absence', 'EXECUTE', 'those of the views that it uses'),
        ('find_jobs', 'EXECUTE', 'those of the views that it uses'),
        ('flow_of', 'EXECUTE', 'those of the views that it uses'),
        ('has_twin', 'EXECUTE', 'those of the views that it uses'),
        ('history', 'EXECUTE', 'those of the views that it uses'),
        ('holder', 'EXECUTE', 'those of the views that it uses'),
        ('ids_like', 'EXECUTE', 'those of the views that it uses'),
        ('ids_of', 'EXECUTE', 'those of the views that it uses'),
        ('ids_of_job', 'EXECUTE', 'those of the views that it uses'),
        ('latest_outcomes_of', 'EXECUTE', 'those of the views that it uses'),
        ('lock_flow', 'EXECUTE', 'those of the views that it uses'),
        ('may_use', 'EXECUTE', 'those of the views that it uses'),
        ('name_of', 'EXECUTE', 'those of the views that it uses'),
        ('note_flow', 'EXECUTE', 'those of the views that it uses'),
        ('outcomes_of', 'EXECUTE', 'those of the views that it uses'),
        ('pending_members', 'EXECUTE', 'those of the views that it uses'),
        ('pending_rows', 'EXECUTE', 'those of the views that it uses'),
        ('present_id', 'EXECUTE', 'those of the views that it uses'),
        ('queues_of_pending', 'EXECUTE', 'those of the views that it uses'),
        ('remove_members', 'EXECUTE', 'those of the views that it uses'),
        ('search_queue', 'EXECUTE', 'those of the views that it uses'),

        -- These use no data of any queue.
        ('checked_events', 'EXECUTE', 'none is needed'),
        ('checked_keep', 'EXECUTE', 'none is needed'),
        ('checked_name', 'EXECUTE', 'none is needed'),
        ('close_gate', 'EXECUTE', 'none is needed'),
        ('dedup_key', 'EXECUTE', 'none is needed'),
        ('fault_of', 'EXECUTE', 'none is needed'),
        ('flow_in', 'EXECUTE', 'none is needed'),
        ('follow_up_headers', 'EXECUTE', 'none is needed'),
        ('holds', 'EXECUTE', 'none is needed'),
        ('home', 'EXECUTE', 'none is needed'),
        ('is_named_wait', 'EXECUTE', 'none is needed'),
        ('is_subscriber', 'EXECUTE', 'none is needed'),
        ('qlog_home', 'EXECUTE', 'none is needed'),
        ('state_now', 'EXECUTE', 'none is needed'),
        ('urgency', 'EXECUTE', 'none is needed'),
        ('with_header', 'EXECUTE', 'none is needed'),

        -- These show no more than qlog does.
        ('known_queues', 'SELECT', 'none; the names of queues are not secret'),
        ('queues', 'SELECT', 'none; the names of queues are not secret'),
        ('backlogs', 'SELECT', 'that of qlog''s view'),
        ('leases', 'SELECT', 'that of qlog''s view'),
        ('messages', 'SELECT', 'that of qlog''s view'),
        ('moving_queues', 'SELECT', 'that of qlog''s view'),

        -- These reach the tables as their owner, and check the queue of each row.
        ('flow_sizes', 'SELECT', 'push'),
        ('flows_to_read', 'SELECT', 'any privilege, or pg_monitor'),
        ('former_ids', 'SELECT', 'any privilege, or pg_monitor'),
        ('members_to_count', 'SELECT', 'the same as flows_to_read, for the flow'),
        ('kept_steps', 'SELECT', 'pop, or pg_read_all_data'),
        ('members_to_read', 'SELECT', 'pop, or pg_read_all_data'),
        ('outcomes_to_list', 'SELECT', 'pop, or pg_read_all_data'),
        ('outcomes_to_read', 'SELECT', 'pop, or pg_read_all_data'),
        ('results', 'SELECT', 'pop, or pg_read_all_data'),
        ('steps_to_read', 'SELECT', 'pop, or pg_read_all_data'),
        ('summaries_to_read', 'SELECT', 'pop, or pg_read_all_data'),
        ('flows_to_open', 'INSERT', 'push'),
        ('flows_to_set', 'SELECT, UPDATE (headers, deadline, alarm_at)',
         'push, in the transaction that has opened the flow'),
        ('flows_to_change', 'SELECT, UPDATE (state, on_failure, ended_at, expires_at, held_since)',
         'pop or manage, and that of checked_flows'),
        ('members_to_add', 'INSERT', 'push, and that of begin_adding for the flow'),
        ('notes_to_add', 'INSERT', 'the same as flows_to_read'),
        ('reports_to_write', 'SELECT, INSERT, UPDATE', 'pop, also in the trigger check_report'),
        ('steps_to_delete', 'SELECT, DELETE', 'manage')) AS list (name, privileges, checks)
    LOOP
        SELECT * INTO STRICT object FROM (
            SELECT oid, 'FUNCTION' AS kind, oid::regprocedure::text AS name FROM pg_proc
            WHERE pronamespace = '_qlog_jobs'::regnamespace::oid AND proname = entry.name
            UNION ALL
            SELECT oid, CASE relkind WHEN 'v' THEN 'VIEW' ELSE 'TABLE' END, oid::regclass::text
            FROM pg_class
            WHERE relnamespace = '_qlog_jobs'::regnamespace::oid AND relname = entry.name) AS found
        WHERE oid = ANY (members);
        opened := opened || object.oid;
        EXECUTE format('COMMENT ON %s %s IS %L', object.kind, object.name,
                       format('Internal, and open to all roles. Its check: %s.', entry.checks));
        CONTINUE WHEN object.oid = ANY (kept);
        EXECUTE format('GRANT %s ON %s %s TO PUBLIC', entry.privileges,
                       replace(object.kind, 'VIEW', 'TABLE'), object.name);
    END LOOP;

    -- An update closes the other functions too, whoever has been given them.
    FOR object IN
        SELECT p.oid::regprocedure AS name, concat_ws(', ', 'PUBLIC', (
            SELECT string_agg(DISTINCT a.grantee::regrole::text, ', ') FROM aclexplode(p.proacl) AS a
            WHERE a.grantee NOT IN (0, p.proowner))) AS roles
        FROM pg_proc AS p
        WHERE p.pronamespace = '_qlog_jobs'::regnamespace::oid AND p.oid = ANY (members)
            AND p.oid <> ALL (opened)
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', object.name, object.roles);
    END LOOP;

    IF kept = '{}' THEN
        GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
        -- Version 1.3 granted this table. This gives a new one the same list as an updated one.
        REVOKE ALL ON _qlog_jobs.claims FROM PUBLIC;
    END IF;
END $$;


---- What the update from version 1.6 does after the shared parts

DO $$
DECLARE
    kept oid[] := current_setting('qlog_jobs.kept_objects');
    owner regrole;
    item record;
BEGIN
    SELECT relowner INTO owner FROM pg_class WHERE oid = '_qlog_jobs.flows'::regclass;

    -- The older functions act as their owner, who may no longer be a superuser.
    FOR item IN
        SELECT o.type, o.identity
        FROM pg_extension AS e
        JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e'),
            pg_identify_object(d.classid, d.objid, 0) AS o
        WHERE e.extname = 'qlog_jobs' AND d.objid <> ALL (kept)
            AND o.type IN ('table', 'view', 'sequence', 'function', 'procedure')
    LOOP
        EXECUTE format('ALTER %s %s OWNER TO %s', item.type, item.identity, owner);
    END LOOP;
    PERFORM set_config('qlog_jobs.kept_objects', '', true);
END $$;

-- In a copy, qlog_finish_move() does the same.
SELECT _qlog_jobs.permit_earlier_moves(ARRAY(
    SELECT queue_id FROM _qlog_jobs.queues WHERE is_native));

-- Before version 1.7, a role could store a time whose parts cancel out, on which all upkeep fails.
UPDATE _qlog_jobs.flows SET keep = justify_interval(keep)
WHERE date_trunc('month', keep) < '0' OR date_part('day', keep) < 0
    OR keep < date_trunc('day', keep);
