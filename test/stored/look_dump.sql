-- Prints what a database holds that was restored from the dump of a stored fixture. Each line is KIND|QUEUE|...
\set ON_ERROR_STOP on
SET timezone = 'UTC'; SET datestyle = ISO; SET client_min_messages = error;

SELECT 'queue', queue, owner, acl, paused FROM qlog_queues ORDER BY queue;
SELECT 'option', queue, key, value FROM qlog_queues, jsonb_each_text(options)
WHERE queue IN ('options', 'limited', 'unique', 'three at once', 'no retention', 'no retention bytes')
  AND key = ANY ('{lease,retry_limit,retry_delay,retry_delay_max,dead_letters,dedup_window,ordered,retention,retention_bytes,consumed_retention,
                   max_bytes,delay,partition_idle,compression_level,dedup_until,partition_concurrency,rate_limit,rate_period,retry_jitter}')
  AND (key, value) <> ('retry_limit', CASE WHEN options @> '{"numbered": true}' THEN '3' ELSE '12' END) -- From 2.0 on, the view shows this default.
ORDER BY queue, key;
SELECT 'group', queue, consumer_group, lag FROM qlog_stat_consumer_groups ORDER BY queue, consumer_group;
SELECT 'message', queue, payload FROM qlog_messages WHERE queue = 'imported' ORDER BY payload::text;
SELECT 'pgmq', 'sent', msg_id, read_ct, enqueued_at, CASE WHEN vt > '2099-01-01' THEN vt END, message, headers FROM pgmq.q_sent ORDER BY msg_id;
SELECT 'pgmq archive', 'sent', msg_id, message FROM pgmq.a_sent;
SELECT 'table', 'joint', id, name FROM fixture.customer ORDER BY id;
\ir look_jobs.sql
SELECT to_regclass('fixture.long_job') IS NOT NULL AS with_steps \gset
\if :with_steps
SELECT 'record', replace(j.queue, 'year of ', ''), j.name, s.kind, s.name, s.state, md5(s.result::text), s.deadline, s.recorded_at
FROM fixture.long_job j, job_steps(j.queue, j.id, j.consumer_group) s ORDER BY j.name, s.recorded_at;
SELECT 'flow rules', queue, name, on_failure, deadline, stopped_by FROM job_flows JOIN fixture.ruled_flow ON id = flow_id ORDER BY name;
\endif
SELECT to_regclass('fixture.handled') IS NOT NULL AS with_handlers \gset
\if :with_handlers
SELECT 'tries', replace(queue, 'year of ', ''), job, kind, name, state, result, deadline, recorded_at, ended_at, tries, md5(error_class || error), events, winner
FROM fixture.tries ORDER BY job, recorded_at, kind, name;
SELECT 'handler', queue, consumer_group, function, owner, workers, batch, timeout, outcomes, state FROM qlog_handlers ORDER BY queue, consumer_group;
SELECT 'schedule', queue, name, schedule, time_zone, catch_up, partition, payload, payload_bytes, headers, skip_unfinished, paused, owner, state
FROM qlog_schedules ORDER BY queue, name;
\endif
SELECT to_regclass('fixture.reminded') IS NOT NULL AS with_named_waits \gset
\if :with_named_waits
SELECT 'named wait', replace(queue, 'year of ', ''), job, kind, name, state, result, deadline, recorded_at, ended_at,
       events, winner
FROM fixture.reminders ORDER BY job, recorded_at, kind, name;
\endif
\ir look_held_keys.sql
\ir look_groups.sql

-- From 2.0 on, a dump has the messages of every queue.
SELECT EXISTS (SELECT FROM qlog_queues WHERE queue = 'paused key') AS with_all_messages \gset
\if :with_all_messages
SELECT 'messages', queue, consumer_group, count(*), md5(string_agg(concat_ws('|', partition, message_id, payload, payload_bytes, headers, dedup_id), ' ' ORDER BY message_id))
FROM qlog_messages WHERE queue NOT LIKE 'last%' GROUP BY queue, consumer_group ORDER BY queue, consumer_group;
\endif

-- From 3.0 on, a dump has the dedup ids of finished messages.
SELECT EXISTS (SELECT FROM qlog_queues WHERE queue = 'year of finished ids') AS with_finished_ids \gset
\if :with_finished_ids
SELECT 'dedup', queue, queue_push(queue, '"repeated"', partition, dedup_id) = id FROM fixture.dedup WHERE queue = 'year of finished ids';
\endif
