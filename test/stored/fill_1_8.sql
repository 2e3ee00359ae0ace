-- What 1.8 can store beyond fill_1_7.sql, in the same session.
-- First the options for limits and fairness.
SELECT pg_temp.make('at once', '{"concurrency_limit": 500, "partition_concurrency": 20, "fair_partitions": true}');
SELECT count(queue_push('at once', to_json(n), 'tenant ' || n % 3)) FROM generate_series(1, 9) n;

-- This queue stays empty, because the clock would decide what its first pop after a start gets.
SELECT pg_temp.make('rate of keys', '{"partition_rate_limit": 1000, "partition_rate_period": "2 s"}');

-- A postponed job that a purge has kept, and messages from after the purge.
SELECT pg_temp.make('year of purges');
SELECT count(queue_push('year of purges', to_json(n), 'key ' || n % 4)) FROM generate_series(1, 12) n;
SELECT queue_release(lease_id, delay => '364 days') FROM queue_pop('year of purges', partition => 'key 1');
SELECT queue_purge('year of purges');
SELECT count(queue_push('year of purges', to_json(n), 'key ' || n % 4)) FROM generate_series(13, 16) n;
