

---- From version 1.9

CREATE UNLOGGED TABLE _qlog_jobs.gone_queues (
    queue_id int PRIMARY KEY,
    noticed_by xid8 NOT NULL)
WITH (vacuum_truncate = off);

CREATE UNLOGGED SEQUENCE _qlog_jobs.gone_mark MINVALUE 0;
