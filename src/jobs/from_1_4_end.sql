

---- What the update from version 1.4 does after the shared parts

SELECT pg_catalog.set_config('qlog_jobs.kept_objects', '', true);
