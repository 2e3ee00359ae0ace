-- Lists the past runs of the schedule "purge" of the queue "nightly".
-- The queue's handler must keep outcomes, and the schedule must have a partition of its own, here 'purge'.

SELECT finished_at, 'done' AS state, result::text FROM job_outcomes WHERE queue = 'nightly' AND partition = 'purge'
UNION ALL
SELECT died_at, 'dead', reason FROM qlog_dead_letters WHERE queue = 'nightly' AND partition = 'purge'
ORDER BY 1;
