-- What 1.2 can store beyond fill_1_1.sql, in the same session. First, the options for rates and jitter.
SELECT pg_temp.make('limited', '{"rate_limit": 1000000, "rate_period": "2 s", "retry_jitter": 20}');

-- The reasons of retries.
SELECT pg_temp.make('year of reasons', '{"retry_delay": "365 days"}');
SELECT queue_push_batch('year of reasons', ARRAY['1', '2'], ARRAY['', 'p']);
SELECT queue_nack(lease_id, reason => 'timeout in ' || partition) FROM queue_pop('year of reasons', partition => '');
SELECT queue_nack(lease_id, reason => 'timeout in ' || partition) FROM queue_pop('year of reasons', partition => 'p');

-- So many long keys that the snapshot is compressed.
SELECT pg_temp.make('long keys');
SELECT count(*) FROM (SELECT array_agg(g::text) AS payloads, array_agg(lpad(g::text, 200, 'k')) AS keys FROM generate_series(1, 4000) g) a,
  queue_push_batch('long keys', payloads, keys);
