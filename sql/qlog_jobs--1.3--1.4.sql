-- qlog_jobs 1.3 to 1.4. A new installation runs the script joined from src/jobs instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit
