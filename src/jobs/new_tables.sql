

---- Only in this version: new tables, columns and indexes

ALTER TABLE _qlog_jobs.known_queues
    ADD owner text,             -- the name of the queue's last owner; NULL in rows from before 1.8
    ADD is_replicated boolean NOT NULL DEFAULT false;   -- by a subscription, and tied to no queue yet

-- Some of the jobs that another queue's records hold (holds.sql). Upkeep finds them again.
CREATE UNLOGGED TABLE _qlog_jobs.held_jobs (
    qlog_id bigint NOT NULL,    -- of the queue that has the job
    message_id uuid NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    queue_id int NOT NULL)      -- of the records
WITH (vacuum_truncate = off, toast.vacuum_truncate = off);
CREATE INDEX ON _qlog_jobs.held_jobs (qlog_id);

CREATE UNLOGGED SEQUENCE _qlog_jobs.held_mark MINVALUE 0;           -- the start of a message_id
