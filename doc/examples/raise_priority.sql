-- Gives a waiting job another priority and keeps its id, by reading, cancelling and importing it in one transaction.
-- It needs the privileges push, pop and manage.
--
-- The job goes to the end of those with its new priority. So this is only for a job without a partition, in a queue that is not
-- ordered. The import reaches every consumer group, so the queue must have only the default one.
-- A job that waits for a retry becomes ready, and loses its last error. Its history shows the cancel as `deleted`.
-- The result is false if the job is running, dead, finished or unknown, or has a partition.
CREATE FUNCTION raise_priority(queue_name text, job_id uuid, priority int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    job qlog_export_row;
BEGIN
    IF EXISTS (SELECT FROM qlog_queues WHERE queue = queue_name AND (options->>'ordered')::boolean)
        OR EXISTS (SELECT FROM qlog_stat_consumer_groups WHERE queue = queue_name AND consumer_group <> '') THEN
        RAISE 'queue "%" is ordered, or has a named consumer group', queue_name;
    END IF;
    SELECT 1, CASE state WHEN 'delayed' THEN state ELSE 'waiting' END, message_id, partition, attempt, pushed_at,
           CASE state WHEN 'delayed' THEN visible_at END, expires_at, dedup_id, headers, payload, payload_bytes, NULL INTO job
    FROM qlog_messages WHERE queue = queue_name AND message_id = job_id AND partition = '' AND state NOT IN ('leased', 'dead');
    IF NOT FOUND THEN
        RETURN false;
    ELSIF NOT queue_cancel(queue_name, job_id) THEN
        RETURN false;
    END IF;
    job.headers := coalesce(job.headers::jsonb, '{}') || jsonb_build_object('qlog_priority', priority);

    -- The error undoes the cancel, so the job is never lost.
    IF abs(priority) > 100 OR json_typeof(job.headers) <> 'object' OR NOT queue_import(queue_name, job, ledger => NULL) THEN
        RAISE 'job % cannot get the priority %', job_id, priority;
    END IF;
    RETURN true;
END $$;

SELECT queue_push('thumbnails', '"first"') AS first, queue_push('thumbnails', '"second"', dedup_id => 'b') AS second \gset
SELECT raise_priority('thumbnails', :'second', 10); -- => t
SELECT payload, message_id = :'second' FROM queue_pop('thumbnails', auto_ack => true); -- => "second"|t
