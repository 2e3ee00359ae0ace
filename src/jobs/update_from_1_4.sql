-- qlog_jobs 1.4 to 1.5.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit
