-- Prints what qlog_jobs holds, for look.sql and look_dump.sql. It uses only public names, so an update may change the tables.
SELECT 'outcome', queue, consumer_group, partition, message_id, attempt, started_at, finished_at, expires_at,
       length(result::text), left(result::text, 40), md5(result::text), (queue, queue_id) IN (SELECT queue, queue_id FROM job_queues)
FROM job_outcomes ORDER BY queue, consumer_group, message_id;
SELECT 'status', j.queue, j.consumer_group, j.name, s.state, left(s.result::text, 40), s.error, s.progress, s.attempt, s.started_at, s.finished_at
FROM fixture.job j, job_status(j.queue, j.id, j.consumer_group) s ORDER BY j.queue, j.consumer_group, j.name;
SELECT 'progress', queue, consumer_group, message_id, attempt, reported_at, progress FROM job_progress ORDER BY queue, message_id;
SELECT 'flow', f.queue, n.name, f.flow_id, f.state, f.on_failure, f.members, f.done, f.failed, f.opened_at, f.ended_at, f.follow_up_id
FROM job_flows f LEFT JOIN fixture.flow n ON n.id = f.flow_id ORDER BY f.opened_at;
SELECT 'member', m.queue, f.name, m.consumer_group, m.message_id, m.state, m.result, CASE m.state WHEN 'dead' THEN m.error END
FROM fixture.flow f, flow_members(f.id) m ORDER BY f.name, m.message_id;
SELECT 'own objects', 'results', (SELECT count(*) FROM fixture.results), (SELECT count(*) FROM fixture.open_flows), fixture.state_of(id)
FROM fixture.job WHERE name = 'large';
SELECT extnamespace::regnamespace AS jobs_schema FROM pg_extension WHERE extname = 'qlog_jobs' \gset
SET ROLE reader;
SELECT 'outcomes for the reader', queue, count(*) FROM :jobs_schema.job_outcomes GROUP BY queue ORDER BY queue;
SET ROLE writer;
SELECT 'outcomes for the writer', 'results', count(*) FROM :jobs_schema.job_outcomes;
RESET ROLE;
