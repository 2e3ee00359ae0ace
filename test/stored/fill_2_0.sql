-- What 2.0 can store beyond fill_1_11.sql, in the same session: a paused key, a key that waits after a refusal, and a dedup id that has outlived its window.
SELECT pg_temp.make('paused key');
SELECT queue_push('paused key', n::text, 'key ' || n % 2) FROM generate_series(1, 4) n;
SELECT queue_pause('paused key', partition => 'key 1');
SELECT pg_temp.make('last refusal', '{"retry_delay_max": "1 day"}');
SELECT queue_push('last refusal', n::text, 'key ' || n % 2) FROM generate_series(1, 4) n;
SELECT queue_back_off(lease_id, retry_after => '1 day', reason => 'HTTP 429', only_partition => true)
FROM queue_pop('last refusal', partition => 'key 1');
SELECT pg_temp.make('outlived window', '{"dedup_window": "100 ms"}');
INSERT INTO fixture.dedup SELECT 'outlived window', '', 'unfinished', queue_push('outlived window', '1', dedup_id => 'unfinished');
SELECT pg_sleep(0.3);

-- 2.0 is the last release that accepts a retention of 0.
SELECT pg_temp.make('no retention', '{"retention": "0 s"}'), pg_temp.make('no retention bytes', '{"retention_bytes": 0}')
FROM pg_extension WHERE extname = 'qlog' AND extversion = '2.0';
