-- Results, status and progress in a worker of your own. See doc/reference/jobs.md#outcomes-and-status.
-- Run it with psql in a database that has qlog_jobs. A comment with an arrow shows what a statement returns.

-- Four jobs are pushed, and a table keeps their ids.
CREATE TABLE report_jobs AS SELECT week, queue_push('reports', to_json(week)) AS id FROM generate_series(1, 4) AS week;

-- A worker acknowledges one job with a result, which is kept for an hour.
SELECT job_ack(lease_id, message_id, '{"pages": 3}', keep => '1 h') FROM queue_pop('reports'); -- => 1

-- It acknowledges a batch by its message ids, with a result for each job.
SELECT job_ack_batch('reports', lease_id, array_agg(message_id), results => array_agg(payload::text))
FROM queue_pop('reports', 2) GROUP BY lease_id; -- => 2

-- The application asks for the status of the first job.
SELECT state, result FROM report_jobs, job_status('reports', id) WHERE week = 1; -- => done|{"pages": 3}

-- It can also wait for the end of a job, outside a transaction.
SELECT id FROM report_jobs WHERE week = 1 \gset \\
CALL job_wait('reports', :'id', wait => '5 s'); -- => done|{"pages": 3}|

-- A running job reports its progress. A real worker does so on a second connection.
SELECT message_id FROM queue_pop('reports', lease => '1 h') \gset \\
SELECT job_report('reports', :'message_id', '{"percent": 40}'); -- => t
