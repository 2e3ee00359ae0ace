-- qlog_jobs: results, status and flows (doc/howto/results.md). Joined from the files of src/jobs.
\echo Use "CREATE EXTENSION qlog_jobs" to load this file. \quit

-- Other roles may have put objects into the schemas of the extensions, so the script does not
-- search those. src/jobs/README.md has the rules for names.
SET LOCAL search_path = pg_catalog, pg_temp;

-- In an older qlog, another role could own the names that this script takes for qlog's.
DO $$ BEGIN
    IF (SELECT extversion IN ('1.0', '1.1') FROM pg_extension WHERE extname = 'qlog') THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'qlog_jobs needs qlog 1.2 or later',
            HINT = 'Run ALTER EXTENSION qlog UPDATE first.';
    END IF;
END $$;

CREATE SCHEMA _qlog_jobs;
COMMENT ON SCHEMA _qlog_jobs IS 'Internal: the tables and helpers of the extension qlog_jobs.';


---- Tables. C relies on the order of their columns, so a new one goes last.

-- The other tables name a queue by an id from here. So their rows follow a renamed queue, and do
-- not pass to a new queue of the same name. A queue can have several ids: no first use waits for
-- another, and a copy of the database gives out its own.
CREATE TABLE _qlog_jobs.known_queues (
    queue_id int PRIMARY KEY,
    name text NOT NULL,
    home text,                  -- the database in which qlog_id and created_at are valid
    created_at timestamptz,     -- NULL if the queue was not committed yet
    log_id bigint,              -- unused; dumps of version 1.3 name it
    missing_since timestamptz,
    qlog_id bigint,             -- qlog's own id of the queue
    is_copy boolean NOT NULL DEFAULT false,     -- the id has come from another database
    has_permits boolean NOT NULL DEFAULT false, -- no job has left the queue without a permit
    last_access text,           -- what access_of() returned before the drop
    owner text,                 -- the name of the queue's last owner; NULL in rows of old dumps
    is_replicated boolean NOT NULL DEFAULT false);  -- by a subscription, and tied to no queue yet
CREATE INDEX ON _qlog_jobs.known_queues (name);

-- A flow belongs to the queue of its follow-up.
CREATE TABLE _qlog_jobs.flows (
    flow_id uuid PRIMARY KEY,
    queue_id int NOT NULL,
    payload json NOT NULL,
    partition text,
    on_failure text NOT NULL CHECK (on_failure IN ('hold', 'continue', 'stop')),
    keep interval NOT NULL CHECK (keep BETWEEN '1 s' AND '40000 days'),
    state text NOT NULL DEFAULT 'open' CHECK (state IN ('open', 'finished', 'cancelled')),
    opened_at timestamptz NOT NULL DEFAULT now(),
    ended_at timestamptz,
    expires_at timestamptz,
    follow_up_id uuid,
    error text,                 -- why the follow-up could not be pushed
    headers json,
    deadline timestamptz,
    alarm_at timestamptz,       -- the deadline, until upkeep has made a note of it
    stopped_by text CHECK (stopped_by IN ('failure', 'deadline')),
    failed_member uuid,         -- a member that holds the flow, and needs help
    held_since timestamptz,     -- set with error and with failed_member
    retried_at timestamptz NOT NULL DEFAULT '-infinity',    -- the last new try after an error
    stored_at timestamptz);     -- unlike opened_at, the time of the INSERT; NULL in old rows
CREATE INDEX ON _qlog_jobs.flows (opened_at);
CREATE INDEX ON _qlog_jobs.flows (expires_at);

-- A member has its own copy of the result, which lasts as long as the flow. It stays pending while
-- it is a dead letter of an open flow, because it may be redriven.
CREATE TABLE _qlog_jobs.members (
    flow_id uuid,
    message_id uuid,
    queue_id int,
    consumer_group text,
    dedup_key text,             -- the partition and the dedup id
    state text NOT NULL DEFAULT 'pending',
    result json,
    error text,
    PRIMARY KEY (message_id, flow_id, queue_id, consumer_group));
CREATE INDEX ON _qlog_jobs.members (flow_id, state);
CREATE INDEX ON _qlog_jobs.members (dedup_key, flow_id) WHERE dedup_key IS NOT NULL;

CREATE TABLE _qlog_jobs.reports (
    message_id uuid,
    queue_id int,
    consumer_group text,
    attempt int NOT NULL,
    reported_at timestamptz NOT NULL,
    progress json,
    lease_id bigint,                        -- This and the next are NULL in a report of 3.0.
    "position" bigint,
    look_at timestamptz,                    -- When upkeep looks again whether it still counts.
    PRIMARY KEY (message_id, queue_id, consumer_group));

SELECT pg_extension_config_dump('_qlog_jobs.known_queues', '');
SELECT pg_extension_config_dump('_qlog_jobs.flows', '');
SELECT pg_extension_config_dump('_qlog_jobs.members', '');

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

-- Rows never change after their commit. A job that a seek brings back can have several.
CREATE TABLE _qlog_jobs.outcomes (
    result json,
    kept_steps json,            -- the job's rows of the view `records`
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
--   ack      a message   only in old rows: an ack had a snapshot that may have lacked the member
--   letter   a message   a member has become a dead letter
CREATE TABLE _qlog_jobs.notes (
    xact xid8 DEFAULT pg_current_xact_id(),
    subject uuid,
    kind text,
    put_off_at timestamptz,     -- set if upkeep has left the note to its next call
    PRIMARY KEY (xact, subject, kind));

-- The records of a long job. They are found by the job's id, so they follow it to another queue.
--
--   kind      is                                states
--   step      a step                            done
--   sleep     a sleep                           waiting, also after its end
--   event     an event, or the wait for one     waiting, done or timed out
--   failure   a step that is not done, by name  waiting for its next try; failed for good; or dead,
--                                               with new tries once the job is redriven
--   any       a wait for the first of events    waiting, done or timed out
--
-- An event for which only a wait of the kind `any` is waiting has the state `expected`.
-- step_upkeep.sql describes the kind `removal`, and permits.sql the kind `permit`.
CREATE TABLE _qlog_jobs.steps (
    message_id uuid,
    recorded_at timestamptz NOT NULL,
    deadline timestamptz,       -- of a sleep or a wait; NULL means for ever
    queue_id int NOT NULL,
    number int NOT NULL,        -- counts the job's records of this kind
    total_bytes int NOT NULL,   -- of this result and the earlier ones of its kind
    consumer_group text COLLATE "C",
    kind text COLLATE "C",
    name text COLLATE "C",
    state text NOT NULL,
    result json,
    fingerprint bytea,          -- of the message, in the first record of each kind
    first_id uuid,              -- in those records, the id that the job had before a restore
    attempt int,                -- of the job, in which a step has committed
    steps_before int,           -- that the job had done at the last try of a failure
    tries int,                  -- of a step that has failed at least once
    first_failed_at timestamptz,
    failed_at timestamptz,
    error_class text,
    error text,
    ended_at timestamptz,       -- of a wait
    events text[],
    winner text,
    traceparent text,           -- of the sender of an event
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

-- The value of the column `place` up to which the dead letters of a group have been read.
CREATE UNLOGGED TABLE _qlog_jobs.letter_marks (
    side_queue bigint PRIMARY KEY,
    next_place bytea);

-- Some of the jobs that another queue's records hold (holds.sql). Upkeep finds them again.
CREATE UNLOGGED TABLE _qlog_jobs.held_jobs (
    qlog_id bigint NOT NULL,    -- of the queue that has the job
    message_id uuid NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    queue_id int NOT NULL)      -- of the records
WITH (vacuum_truncate = off, toast.vacuum_truncate = off);
CREATE INDEX ON _qlog_jobs.held_jobs (qlog_id);

-- The ids of dropped queues, which upkeep deletes from known_queues once no row has them (gone_queues.sql).
CREATE UNLOGGED TABLE _qlog_jobs.gone_queues (
    queue_id int PRIMARY KEY,
    noticed_by xid8 NOT NULL)   -- a transaction that got its id after the drop had committed
WITH (vacuum_truncate = off);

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
CREATE UNLOGGED SEQUENCE _qlog_jobs.held_mark MINVALUE 0;           -- the start of a message_id
CREATE UNLOGGED SEQUENCE _qlog_jobs.gone_mark MINVALUE 0;           -- the time of the next search


---- Only dumps and publishers of version 1.3 write to these. old_dumps.sql passes the outcomes on.

CREATE SEQUENCE _qlog_jobs.queue_id_seq AS int;
CREATE TABLE _qlog_jobs.claims (slot smallint NOT NULL, until timestamptz NOT NULL);
ALTER TABLE _qlog_jobs.claims REPLICA IDENTITY FULL;
DO $$ BEGIN
    FOR slot IN 1 .. 12 LOOP
        EXECUTE format('CREATE TABLE _qlog_jobs.outcomes_%s (
            message_id uuid NOT NULL, started_at timestamptz, finished_at timestamptz NOT NULL,
            expires_at timestamptz NOT NULL, queue_id int NOT NULL, attempt int,
            slot smallint NOT NULL, consumer_group text NOT NULL, partition text, result json)',
            slot);
    END LOOP;
END $$;
