-- What 1.11 can store beyond fill_1_10.sql, in the same session: a job that a service has refused, beside a waiting one.
SELECT pg_temp.make('refused');
SELECT queue_push('refused', n::text, 'key ' || n) FROM generate_series(1, 2) n;
SELECT queue_back_off(lease_id, retry_after => '100 ms', reason => 'HTTP 429', only_partition => true) FROM queue_pop('refused', partition => 'key 1');
SELECT pg_sleep(0.3);
