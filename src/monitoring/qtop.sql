-- qtop: the busiest queues of a database, refreshed until Ctrl-C.
--
--   psql -Xq -f qtop.sql DBNAME [-v every=SECONDS] [-v top=ROWS]
--
-- Each round leaves its counters in a setting of the session, and the next round computes the rates from them.
-- Nothing is written, so a read-only role will do. Connect directly, not through a transaction pooler.

\if :{?every} \else \set every 2 \endif
\if :{?top} \else \set top 20 \endif
\pset title qtop
\pset footer off
SELECT extnamespace::regnamespace AS qtop_schema, set_config('qtop.counters', '{}', false) AS qtop_counters
FROM pg_extension WHERE extname = 'qlog' \gset

WITH queues AS MATERIALIZED (
  SELECT *, nacked + expired AS failed, extract(epoch FROM statement_timestamp()) AS at FROM :qtop_schema.qlog_stat_queues
), previous AS MATERIALIZED (
  SELECT current_setting('qtop.counters')::jsonb AS counters
), saved AS MATERIALIZED (
  SELECT counters, set_config('qtop.counters', (SELECT jsonb_object_agg(queue, ARRAY[at, pushed, acked, failed])::text FROM queues), false) <> ''
  FROM previous
), rates AS (
  SELECT q.*, (pushed - (c->>1)::numeric) / seconds AS push_rate, (acked - (c->>2)::numeric) / seconds AS ack_rate,
         (failed - (c->>3)::numeric) / seconds AS fail_rate
  FROM saved, queues AS q, LATERAL (SELECT counters->queue, nullif(at - (counters->queue->>0)::numeric, 0)) AS p (c, seconds)
)
SELECT queue, round(push_rate) AS "push/s", round(ack_rate) AS "ack/s", round(fail_rate) AS "fail/s",
       depth, blocked, leased, delayed, dead, date_trunc('second', oldest) AS oldest, waiting, pg_size_pretty(live_bytes) AS size
FROM rates
LEFT JOIN (SELECT queue, max(oldest_unacked_age) AS oldest FROM :qtop_schema.qlog_stat_consumer_groups GROUP BY queue) AS g USING (queue)
ORDER BY depth + coalesce(push_rate + ack_rate, 0) DESC, queue
LIMIT :top
\watch :every
