

---- Only in this version: new tables, columns and indexes

ALTER TABLE _qlog_jobs.known_queues
    ADD has_permits boolean NOT NULL DEFAULT false, -- no job has left the queue without a permit
    ADD last_access text;                           -- what access_of() returned before the drop

-- Unlike opened_at, this is the time of the INSERT. It is NULL in the flows of earlier versions.
ALTER TABLE _qlog_jobs.flows ADD stored_at timestamptz;
