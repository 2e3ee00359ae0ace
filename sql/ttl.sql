-- A message whose time to live is over is never delivered. One microsecond is always over, one hour never.
CREATE VIEW ttl_counts AS SELECT ready, leased, delayed, dead, acked, dropped FROM qlog_stat_queues WHERE queue = 'ttl';
SELECT queue_create('ttl'), queue_subscribe('ttl', 'g');
SELECT count(queue_push('ttl', i::text, ttl => (ARRAY['1 us', '1 h', NULL, '1 us', '1 h']::interval[])[i])) FROM generate_series(1, 5) AS i;
SELECT payload FROM queue_peek('ttl', batch => 2);
SELECT string_agg(payload::text, ',') AS payloads, min(lease_id) AS lease FROM queue_pop('ttl', 10) \gset
SELECT :'payloads' AS payloads, queue_ack(:lease);
SELECT queue_ack(:lease) AS repeated;
TABLE ttl_counts;
-- Each group counts for itself, and a rollback brings no expired message back.
BEGIN;
SELECT payload FROM queue_pop('ttl', 10, 'g');
ROLLBACK;
TABLE ttl_counts;
SELECT queue_unsubscribe('ttl', 'g');

-- Every form of push. A pop of one message passes over all that have expired, without leasing each.
SELECT count(*) FROM queue_push_batch('ttl', array_fill('0'::text, ARRAY[3000]), ttl => '1 us');
SELECT count(*) FROM queue_push_batch_bytea('ttl', ARRAY['a'::bytea], ttl => '1 us');
SELECT count(*) FROM queue_push_batch_json('ttl', '[0]', ttl => '1 us');
SELECT num_nonnulls(queue_push('ttl', '0'::json, ttl => '1 us'), queue_push('ttl', '0'::jsonb, ttl => '1 us'), queue_push('ttl', '0'::bytea, ttl => '1 us'),
	queue_transaction('[{"op": "push", "queue": "ttl", "payload": 0, "ttl": "1 us"}]'), queue_push('ttl', '6'));
SELECT popped FROM qlog_stat_queues WHERE queue = 'ttl' \gset
SELECT payload, attempt FROM queue_pop('ttl', auto_ack => true, max_bytes => 10);
SELECT popped - :popped AS taken, dropped FROM qlog_stat_queues WHERE queue = 'ttl';
-- Ordered partitions; a pop that finds only expired messages returns nothing and holds nothing.
SELECT count(queue_push('ttl', i::text, 'p' || i % 10, ttl => CASE WHEN i < 100 THEN interval '1 us' END)) FROM generate_series(1, 100) AS i;
SELECT payload FROM queue_pop('ttl', partition => 'p0', auto_ack => true);
SELECT payload FROM queue_pop('ttl', wait => '10 ms');
TABLE ttl_counts;
-- A delayed message keeps its time to live. A waiting pop goes on waiting behind it.
SELECT num_nonnulls(queue_push('ttl', '0', delay => '20 ms', ttl => '1 us'), queue_push('ttl', '7', delay => '100 ms', ttl => '1 h'));
SELECT payload FROM queue_pop('ttl', wait => '1 min', auto_ack => true);

-- The wait for a retry ends with the time to live, and a dead letter loses it. A slow machine tries again with a longer one.
DO $$
DECLARE
	life interval := '200 ms';
	leases bigint[];
BEGIN
	LOOP
		PERFORM queue_push('ttl', '8', 'dead', ttl => life), queue_push('ttl', '0', 'retry', ttl => life);
		COMMIT;
		leases := ARRAY(SELECT lease_id FROM unnest(ARRAY['dead', 'retry']) AS p, queue_pop('ttl', partition => p));
		EXIT WHEN cardinality(leases) = 2;
		PERFORM queue_ack_all(leases);
		life := 2 * life;
	END LOOP;
	PERFORM queue_reject(leases[1]), queue_nack(leases[2], retry_after => '1 h'), queue_push('ttl', '9', 'retry');
END $$;
SELECT payload FROM queue_pop('ttl', wait => '1 min', auto_ack => true);
SELECT queue_redrive('ttl');
SELECT payload FROM queue_pop('ttl', auto_ack => true);

SELECT outcome(format('SELECT queue_push(''ttl'', ''1'', ttl => %L)', t)) FROM unnest(ARRAY['0', '-1 s', '1000 years']) AS t;
SELECT queue_drop('ttl');
DROP VIEW ttl_counts;
