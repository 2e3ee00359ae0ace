

---- From version 2.0

DROP FUNCTION IF EXISTS _qlog_jobs.default_group_has_rows(bigint);
