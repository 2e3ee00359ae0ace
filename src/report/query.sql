-- Prints one JSON object, or the reason why there is none.
SET search_path = pg_catalog;
SET jit = off;
\set oldest 3.0
SELECT count(*) = 0 AS missing, min(extnamespace::regnamespace::text) AS schema,
  bool_or(string_to_array(extversion, '.')::int[] < string_to_array(:'oldest', '.')::int[]) AS outdated
FROM pg_extension WHERE extname = 'qlog' \gset
\if :ERROR
  \echo error :SQLSTATE
  \quit
\elif :missing
  \echo no extension
  \quit
\elif :outdated
  \echo older than :oldest
  \quit
\endif

-- Intervals travel as text such as PT1M2.5S, which the page turns into seconds.
SET IntervalStyle = iso_8601;
SELECT now() - :'last'::interval AS since \gset
\if :ERROR
  \echo no interval
  \quit
\endif
SELECT state IN ('ready', 'standby') AS serves FROM :schema.qlog_stat_server \gset
\if :ERROR
  \echo error :SQLSTATE
  \quit
\endif

SELECT replace(json_build_object(
\if :serves
  'log', (SELECT to_json(l) FROM :schema.qlog_stat_log AS l),
  'traces', (SELECT to_json(t) FROM :schema.qlog_stat_traces AS t),
  'queues', ARRAY(SELECT to_json(q) FROM (
    SELECT queue, depth, leased, delayed, dead, live_bytes FROM :schema.qlog_stat_queues) AS q),
  'groups', ARRAY(SELECT to_json(g) FROM (
    SELECT queue, consumer_group, lag, oldest_unacked_age, redelivered, last_pop
    FROM :schema.qlog_stat_consumer_groups ORDER BY lag DESC, queue, consumer_group) AS g),
  'files', ARRAY(SELECT to_json(f) FROM (
    SELECT held_by, count(*) AS files, sum(bytes) AS bytes FROM :schema.qlog_files GROUP BY held_by ORDER BY 3 DESC) AS f),
  'samples', ARRAY(SELECT to_json(s) FROM :schema.qlog_stat_log_history AS s WHERE at BETWEEN :'since' AND now() ORDER BY at),
  'history', ARRAY(
    SELECT json_build_array(queue, at, pushed, acked, nacked + expired, depth, live_bytes, oldest_age, wait_p50, wait_p99)
    FROM :schema.qlog_stat_history WHERE at >= :'since'),
\endif
  'health', ARRAY(SELECT to_json(h) FROM :schema.qlog_health AS h),
  'state', (SELECT state FROM :schema.qlog_stat_server),
  'workers', ARRAY(SELECT to_json(w) FROM :schema.qlog_stat_workers AS w),
  'follower', (SELECT to_json(f) FROM :schema.qlog_stat_follower AS f),
  'standbys', ARRAY(SELECT to_json(r) FROM :schema.qlog_stat_replication AS r),
  'database', current_database(),
  'cluster', coalesce(nullif(current_setting('cluster_name'), ''), :'HOST'),
  'postgres', split_part(current_setting('server_version'), ' ', 1),
  'version', :schema.qlog_version(),
  'now', now())::text, '<', E'\\u003c');
\if :ERROR
  \echo error :SQLSTATE
\endif
