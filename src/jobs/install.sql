-- qlog_jobs: results, status and flows (doc/howto/outcomes.md). Joined from the files of src/jobs.
\echo Use "CREATE EXTENSION qlog_jobs" to load this file. \quit

CREATE SCHEMA _qlog_jobs;
COMMENT ON SCHEMA _qlog_jobs IS 'Internal: the tables and helpers of the extension qlog_jobs.';


---- The tables that version 1.3 had too. from_1_3.sql brings those into the same form.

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
    is_copy boolean NOT NULL DEFAULT false);    -- the id has come from another database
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
    retried_at timestamptz NOT NULL DEFAULT '-infinity');   -- the last new try after an error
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
    PRIMARY KEY (message_id, queue_id, consumer_group));

SELECT pg_extension_config_dump('_qlog_jobs.known_queues', '');
SELECT pg_extension_config_dump('_qlog_jobs.flows', '');
SELECT pg_extension_config_dump('_qlog_jobs.members', '');

-- Only dumps and publishers of version 1.3 write to these. copies.sql passes the outcomes on.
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
