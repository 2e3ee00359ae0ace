-- An update of qlog_jobs. Joined from the files of src/jobs.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit
