

---- From version 1.7

ALTER TABLE _qlog_jobs.known_queues
    ADD owner text,
    ADD is_replicated boolean NOT NULL DEFAULT false;

CREATE UNLOGGED TABLE _qlog_jobs.held_jobs (
    qlog_id bigint NOT NULL,
    message_id uuid NOT NULL,
    consumer_group text COLLATE "C" NOT NULL,
    queue_id int NOT NULL)
WITH (vacuum_truncate = off, toast.vacuum_truncate = off);
CREATE INDEX ON _qlog_jobs.held_jobs (qlog_id);

CREATE UNLOGGED SEQUENCE _qlog_jobs.held_mark MINVALUE 0;
