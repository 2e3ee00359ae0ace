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
SELECT queue_unsubscribe('ttl', 'g', force => true);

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

-- A reschedule beyond the ttl is refused: of a ready, a delayed and an uncommitted message.
SELECT queue_push('ttl', '11', ttl => '1 h') AS ready, queue_push('ttl', '12', delay => '10 min', ttl => '1 h') AS delayed \gset
BEGIN;
SELECT queue_push('ttl', '13', ttl => '1 h') AS own \gset
CREATE TEMP VIEW ttl_ids AS SELECT * FROM unnest(ARRAY[:'ready', :'delayed', :'own']::uuid[]) AS id;
SELECT regexp_replace(outcome(format(statement, id)), 'at \d[^,]*,', 'at TIME,') AS outcome, count(*) FROM ttl_ids, unnest(ARRAY[
	$$SELECT queue_reschedule('ttl', ARRAY[%L::uuid], now() + '2 h')$$,
	$$UPDATE qlog_messages SET visible_at = now() + '2 h' WHERE queue = 'ttl' AND message_id = %L$$]) AS statement GROUP BY 1;
SELECT count(*) FROM queue_reschedule('ttl', ARRAY[:'ready', :'own']::uuid[], now() + '30 min');
UPDATE qlog_messages SET visible_at = now() + '30 min' WHERE queue = 'ttl' AND message_id = :'delayed';
DROP VIEW ttl_ids;
COMMIT;
SELECT payload::text, state FROM qlog_messages WHERE queue = 'ttl' AND payload::text::int BETWEEN 11 AND 13 ORDER BY 1;

-- A message that has expired already does not keep others from being made due.
SELECT queue_push('ttl', '14', ttl => '1 us') AS expired \gset
SELECT outcome(format($$SELECT queue_reschedule('ttl', ARRAY[%L::uuid, %L], now())$$, :'expired', :'ready'));

-- Months and years follow the calendar. The ttl counts from the due time.
SET timezone = 'UTC';
SELECT queue_push('ttl', '15', deliver_at => '2096-02-01', ttl => '1 mon 1 day') AS leap,
	queue_push('ttl', '16', deliver_at => '2097-02-01', ttl => '1 year') AS year \gset
SELECT to_char(expires_at, 'YYYY-MM-DD HH24:MI') FROM qlog_messages WHERE queue = 'ttl' AND message_id IN (:'leap', :'year') ORDER BY 1;
SELECT queue_push('ttl', '17', 'year') IS NOT NULL AS pushed;
SELECT queue_release(lease_id, delay => '1 year') FROM queue_pop('ttl', partition => 'year');
SELECT queue_push('ttl', '18', delay => '1 year') IS NOT NULL AS pushed, queue_push('ttl', '19', delay => '100 years') IS NOT NULL AS pushed;
SELECT payload::text, visible_at - (now() + CASE payload::text WHEN '19' THEN interval '100 years' ELSE '1 year' END) BETWEEN '-2 days' AND '2 days' AS by_calendar
FROM qlog_messages WHERE queue = 'ttl' AND payload::text::int >= 17 ORDER BY 1;
RESET timezone;
SELECT queue_drop('ttl');
DROP VIEW ttl_counts;
