

---- From version 3.0

ALTER TABLE _qlog_jobs.reports ADD COLUMN lease_id bigint, ADD COLUMN "position" bigint,
    ADD COLUMN look_at timestamptz;
