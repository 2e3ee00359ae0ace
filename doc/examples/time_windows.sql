-- Two uses for fixed windows of time: batches that fill for some minutes, and a debounce with a longest wait.

CREATE FUNCTION window_end(width interval) RETURNS timestamptz RETURN date_bin(width, now(), 'epoch') + width;

-- To collect messages for five minutes, make each one due at the end of the current window. The messages of a window
-- become ready together, so a handler that takes batches gets them in few calls. A lone message waits too.
SELECT count(queue_push('clicks', to_json(n), deliver_at => window_end('5 min'))) FROM generate_series(1, 3) AS n; -- => 3

-- A debounced job never runs while pushes keep coming. To limit its wait, put the end of the window into the dedup id,
-- and do not delay the job beyond that time. This job runs after a minute without a push, and at least once in five minutes.
SELECT queue_push('previews', '"draft"', dedup_id => 'page 7 ' || extract(epoch FROM window_end('5 min')), on_duplicate => 'replace',
                  deliver_at => least(now() + '1 min', window_end('5 min')));
