

---- Only in this version: new tables, columns and indexes

-- The ids of dropped queues, which upkeep deletes from known_queues once no row has them (gone_queues.sql).
CREATE UNLOGGED TABLE _qlog_jobs.gone_queues (
    queue_id int PRIMARY KEY,
    noticed_by xid8 NOT NULL)   -- a transaction that got its id after the drop had committed
WITH (vacuum_truncate = off);

CREATE UNLOGGED SEQUENCE _qlog_jobs.gone_mark MINVALUE 0;           -- the time of the next search
