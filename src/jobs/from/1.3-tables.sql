

---- From version 1.3. First name the roles and objects that the update affects.

DO $$
DECLARE
    row_types oid[] := ARRAY['@extschema@.job_flows'::regtype, '@extschema@.job_flows[]'::regtype];
    item record;
BEGIN
    FOR item IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class AS c,
            LATERAL (SELECT c.relacl UNION ALL
                     SELECT attacl FROM pg_attribute WHERE attrelid = c.oid) AS l (acl),
            aclexplode(l.acl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace AND a.grantee <> c.relowner
            -- Version 1.3 has itself granted the other relations to PUBLIC.
            AND (a.grantee <> 0 OR c.relname IN ('flows', 'members', 'reports'))
        GROUP BY 1 ORDER BY 1
    LOOP
        RAISE WARNING 'role % loses its privileges on the tables in schema _qlog_jobs', item.role
        USING DETAIL = 'They would open the results of all queues. Without them, pg_dump fails.',
              HINT = 'If the role makes backups, grant it pg_read_all_data.';
    END LOOP;

    FOR item IN
        SELECT DISTINCT pg_describe_object(d.classid, d.objid, d.objsubid) AS object
        FROM pg_depend AS d
        WHERE d.refclassid = 'pg_type'::regclass AND d.refobjid = ANY (row_types)
            AND d.deptype = 'n'
        ORDER BY 1
    LOOP
        RAISE WARNING '% uses the type job_flows, which gains three columns', item.object
        USING DETAIL = 'A function that builds such rows may fail, and so does the restore of '
                       'such values from an earlier dump.',
              HINT = 'Add deadline, stopped_by and held_since where it lists the columns, or '
                     'create it again. Then take a new dump.';
    END LOOP;
END $$;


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


---- New tables and indexes

CREATE TABLE _qlog_jobs.outcomes_to_list (
    message_id uuid NOT NULL,
    started_at timestamptz,
    finished_at timestamptz NOT NULL,
    expires_at timestamptz NOT NULL,
    queue_id int NOT NULL,
    attempt int,
    consumer_group text NOT NULL,
    partition text);

CREATE TABLE _qlog_jobs.outcomes (
    result json,
    PRIMARY KEY (message_id, finished_at, queue_id, consumer_group))
INHERITS (_qlog_jobs.outcomes_to_list);
CREATE INDEX ON _qlog_jobs.outcomes (finished_at);
CREATE INDEX ON _qlog_jobs.outcomes (queue_id, finished_at);
CREATE INDEX ON _qlog_jobs.outcomes (expires_at);
SELECT pg_extension_config_dump('_qlog_jobs.outcomes', '');

CREATE TABLE _qlog_jobs.notes (
    xact xid8 DEFAULT pg_current_xact_id(),
    subject uuid,
    kind text,
    put_off_at timestamptz,
    PRIMARY KEY (xact, subject, kind));

CREATE TABLE _qlog_jobs.steps (
    message_id uuid,
    recorded_at timestamptz NOT NULL,
    deadline timestamptz,
    queue_id int NOT NULL,
    number int NOT NULL,
    total_bytes int NOT NULL,
    consumer_group text COLLATE "C",
    kind text COLLATE "C",
    name text COLLATE "C",
    state text NOT NULL,
    result json,
    fingerprint bytea,
    first_id uuid,
    PRIMARY KEY (message_id, consumer_group, kind, name));
SELECT pg_extension_config_dump('_qlog_jobs.steps', '');

CREATE TABLE _qlog_jobs.restored_queues (name text, home text, PRIMARY KEY (name, home));

CREATE INDEX ON _qlog_jobs.known_queues (qlog_id, is_copy);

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

ALTER TABLE _qlog_jobs.known_queues SET (vacuum_truncate = off);
ALTER TABLE _qlog_jobs.notes SET (vacuum_truncate = off);
ALTER TABLE _qlog_jobs.outcomes SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.flows SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.members SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.restored_queues SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.steps SET (vacuum_truncate = off, toast.vacuum_truncate = off);
ALTER TABLE _qlog_jobs.reports SET (vacuum_truncate = off, toast.vacuum_truncate = off);

CREATE UNLOGGED TABLE _qlog_jobs.letter_marks (
    side_queue bigint PRIMARY KEY,
    next_position bigint NOT NULL);

CREATE UNLOGGED SEQUENCE _qlog_jobs.notes_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.outcomes_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.flows_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.look_back_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.queues_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.sweep_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.steps_mark MINVALUE 0;
CREATE UNLOGGED SEQUENCE _qlog_jobs.subject_mark MINVALUE 0;

-- privileges.sql then treats the internal tables as new ones, and so revokes their grants.
SELECT set_config('qlog_jobs.kept_objects', ARRAY(
    SELECT unnest(current_setting('qlog_jobs.kept_objects')::oid[])
    EXCEPT SELECT oid FROM pg_class WHERE relnamespace = '_qlog_jobs'::regnamespace)::text, true);
