-- The options concurrency_limit, partition_rate_limit, partition_rate_period and fair_partitions.
CREATE TEMP VIEW why AS
SELECT queue, partition, reason, blocked_until > now() AS has_end, messages FROM qlog_blocked_partitions WHERE queue LIKE 'flow%' AND consumer_group = '' ORDER BY 1, 2;
CREATE TEMP VIEW advice AS SELECT hint FROM qlog_health(behind => '1 us') WHERE queue LIKE 'flow%' AND consumer_group = '' AND finding = 'behind';

-- A pop takes one message of each ordered partition, until the places are taken.
SELECT queue_create('flow', '{"concurrency_limit": 3, "lease": "1 h"}'), queue_subscribe('flow', 'g');
SELECT count(queue_push('flow', to_json(i), 'k' || i / 10)) FROM generate_series(10, 59) i;
CREATE TEMP TABLE held AS SELECT * FROM queue_pop('flow', 100);
SELECT partition, payload FROM held;
TABLE why;
TABLE advice;
SELECT consumer_group, leased, ready, blocked FROM qlog_stat_consumer_groups WHERE queue = 'flow' ORDER BY 1;
SELECT count(*) FROM queue_pop('flow', wait => '10 ms');
SELECT count(*) FROM queue_pop('flow', partition => 'k5');
SELECT count(*) FROM queue_pop('flow', 5, max_bytes => 1000);
SELECT count(*) FROM queue_pop('flow', 100, 'g');

-- A sleeping job and a pop that was rolled back hold no place. A lower limit ends no lease.
SELECT queue_release(lease_id, ARRAY[message_id], '1 h') FROM held WHERE partition = 'k1';
BEGIN;
SELECT payload FROM queue_pop('flow', 100);
ROLLBACK;
SELECT payload FROM queue_pop('flow', 100);
SELECT queue_set('flow', 'concurrency_limit', '2');
SELECT queue_ack(lease_id, ARRAY[message_id]) FROM held WHERE partition = 'k2';
SELECT count(*) FROM queue_pop('flow', 100);
SELECT queue_set('flow', 'concurrency_limit', 'off');
SELECT count(*) FROM queue_pop('flow', 100, partition => 'k2');
SELECT queue_drop('flow');

-- The limit holds over the slices of a large pop.
SELECT queue_create('flow', '{"concurrency_limit": 1500}');
SELECT count(queue_push('flow', to_json(i))) FROM generate_series(1, 2000) i;
SELECT count(*) FROM queue_pop('flow', 2000);
SELECT queue_drop('flow');

-- Each named partition has its own rate, and the default partition has none.
SELECT queue_create('flow', '{"partition_rate_limit": 1, "partition_rate_period": "1 min"}');
SELECT count(queue_push('flow', to_json(i), nullif('k' || i / 3, 'k0'))) FROM generate_series(0, 8) i;
SELECT payload FROM queue_pop('flow', 100, auto_ack => true);
SELECT count(*) FROM queue_pop('flow', partition => 'k1', wait => '10 ms');
TABLE why;
TABLE advice;
SELECT behind > '0' AS is_behind FROM qlog_stat_backlog WHERE queue = 'flow';

-- Neither a purge nor a seek grants a token, but the end of the limit applies at once.
SELECT FROM queue_purge('flow');
SELECT count(queue_push('flow', to_json(i), 'k1')) FROM generate_series(1, 3) i;
SELECT count(*) FROM queue_pop('flow');
SELECT FROM queue_seek('flow', '', to_time => now() - interval '1 h');
SELECT count(*) FROM queue_pop('flow');
TABLE why;
SELECT queue_reset('flow', 'partition_rate_limit');
SELECT count(*) FROM queue_pop('flow', 100, auto_ack => true);

-- Expired messages use up no token, in any slice of a pop: each key delivers its third message, and no other.
SELECT queue_set('flow', 'partition_rate_limit', '1'), queue_set('flow', 'concurrency_limit', '1000'), queue_set('flow', 'fair_partitions', 'on');
SELECT count(queue_push('flow', to_json(i / 300), 'e' || i % 300, ttl => CASE WHEN i < 600 THEN interval '1 ms' END)) FROM generate_series(0, 1199) i;
SELECT FROM pg_sleep(0.01);
SELECT payload::text, count(*) FROM generate_series(997, 1000) batch, queue_pop('flow', batch, auto_ack => true) GROUP BY 1;
SELECT d FROM queue_definitions() d WHERE d LIKE '%queue_create(''flow''%';
SELECT queue_drop('flow');

-- The partition with fewer leased messages goes first, until both have as many.
SELECT queue_create('flow', '{"fair_partitions": true, "partition_concurrency": 100}');
SELECT count(queue_push('flow', to_json(i), CASE WHEN i <= 10 THEN 'a' ELSE 'b' END)) FROM generate_series(1, 20) i;
SELECT count(*) FROM queue_pop('flow', 3, partition => 'a');
SELECT string_agg(partition, '') FROM generate_series(1, 7) i, queue_pop('flow', i / i);

SELECT queue_set('flow', 'concurrency_limit', '1000001');
SELECT queue_set('flow', 'partition_rate_limit', '0.5');
SELECT queue_set('flow', 'partition_rate_period', '1 h');
SELECT queue_drop('flow');
SELECT queue_create('flow', '{"numbered": true, "partition_rate_limit": 1}');
SELECT queue_create('flow', '{"numbered": true, "concurrency_limit": 1}');
SELECT queue_set('flow', 'partition_rate_limit', '1');
SELECT queue_drop('flow');

-- A conflict ends a handler's batch. The jobs that it has not started keep the tokens of their keys.
SELECT queue_create('flow', '{"partition_rate_limit": 1, "partition_rate_period": "1 min"}');
CREATE FUNCTION flow_job(payload jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN IF payload = '20' THEN RAISE lock_not_available; END IF; END $$;
SELECT handler_set('flow', 'flow_job', workers => 0);
SELECT count(queue_push('flow', to_json(i), 'k' || i)) FROM generate_series(1, 40) i;
SET client_min_messages = error;
CALL handler_run('flow');
CALL handler_run('flow');
RESET client_min_messages;
SELECT partition FROM qlog_messages WHERE queue = 'flow';
SELECT queue_drop('flow');
DROP FUNCTION flow_job;

-- A fair pop deals its batch out, also under max_bytes or a limit, and in several slices.
SELECT queue_create('flow', '{"fair_partitions": true, "partition_concurrency": 10000, "lease": "1 h"}');
SELECT count(queue_push('flow', '1', 'k' || i % 5)) FROM generate_series(1, 6000) i;
SELECT array_agg(count) FROM (SELECT count(*) FROM queue_pop('flow', 10) GROUP BY partition) shares;
SELECT array_agg(count) FROM (SELECT count(*) FROM queue_pop('flow', 3500) GROUP BY partition) shares;
SELECT queue_set('flow', 'concurrency_limit', '3515');
SELECT array_agg(count) FROM (SELECT count(*) FROM queue_pop('flow', 100) GROUP BY partition) shares;
SELECT queue_set('flow', 'concurrency_limit', '0');
SELECT count(*) FROM queue_pop('flow', 20, max_bytes => 11);

-- More consumers do not help partitions that are at their limit.
TABLE advice;
SELECT queue_set('flow', 'partition_concurrency', '2');
SELECT count(*) FROM queue_pop('flow');
TABLE advice;
SELECT queue_drop('flow');

-- A period with only the limit of the other rate is probably a mistake.
BEGIN;
SELECT queue_create('flow1', '{"partition_rate_limit": 10, "rate_period": "1 min"}');
SELECT queue_create('flow2', '{"rate_limit": 10, "partition_rate_period": "1 min"}');
SELECT queue_create('flow3', '{"rate_limit": 10, "rate_period": "1 min", "partition_rate_limit": 1}');
SELECT queue_create('flow4', '{"rate_period": "1 min"}');
ROLLBACK;
