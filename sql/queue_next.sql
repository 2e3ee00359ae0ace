-- CALL queue_next acknowledges a lease, commits, and takes the next batch.
CREATE FUNCTION pg_temp.payloads(messages json) RETURNS jsonb RETURN jsonb_path_query_array(messages::jsonb, '$[*].payload');
SELECT queue_create('next', '{"lease": "1 h", "retry_delay": "0"}');
CALL queue_next('next', wait => '0');
CALL queue_next('next', wait => '10 ms');

-- The ack frees an ordered partition for the pop of the same call.
SELECT count(queue_push('next', n::text, 'p')) FROM generate_series(1, 5) AS n;
CALL queue_next('next', NULL, 2) \gset a_
CALL queue_next('next', :a_lease_id, 2, wait => '0') \gset b_
SELECT :a_acked AS acked, pg_temp.payloads(:'a_messages'), :b_acked AS acked, pg_temp.payloads(:'b_messages');

-- A client that lost the reply repeats the call. The batch that it missed stays leased.
CALL queue_next('next', :a_lease_id, 2, wait => '0');

-- A refused call acknowledges nothing.
\set VERBOSITY sqlstate
CALL queue_next('next', :b_lease_id, 0);
CALL queue_next('next', :b_lease_id, wait => '-1 s');
CALL queue_next('missing', :b_lease_id);
BEGIN;
CALL queue_next('next', :b_lease_id);
ROLLBACK;
DO $$ DECLARE l bigint; n bigint; m json; BEGIN CREATE TABLE never_made(); CALL queue_next('next', l, acked => n, messages => m); END $$;
SET ROLE pg_monitor;
CALL queue_next('next', :b_lease_id);
RESET ROLE;
\set VERBOSITY default
SELECT outcome(format('CALL queue_next(''next'', %s)', :b_lease_id));
SELECT leased, acked FROM depth WHERE queue = 'next';

-- A lost lease counts 0, and the loop goes on.
SELECT queue_release(:b_lease_id);
CALL queue_next('next', :b_lease_id, 9) \gset
SELECT :acked AS acked, pg_temp.payloads(:'messages');

-- The ack covers only the messages that were not answered otherwise. The call waits for the retry, whatever qlog.max_pop_wait says.
SET qlog.max_pop_wait = 1;
SELECT queue_nack(:lease_id, ARRAY[(:'messages'::json -> 2 ->> 'message_id')::uuid], '100 ms');
CALL queue_next('next', :lease_id, NULL, NULL, NULL, NULL, NULL, NULL, NULL) \gset
SELECT :acked AS acked, pg_temp.payloads(:'messages');
CALL queue_next('next', :lease_id, wait => '0');

-- Each argument reaches the pop.
SELECT queue_create('next 2'), queue_subscribe('next 2', 'g'), queue_subscribe('next', 'g');
SELECT count(*) FROM queue_push_batch('next 2', '{1,2,3,4,5}', '{a,a,b,c,c}');
CALL queue_next(ARRAY['next', 'next 2'], NULL, 9, 'g', 'c', lease => '2 h', max_bytes => 1, fair => true) \gset
SELECT pg_temp.payloads(:'messages'), :'messages'::json -> 0 -> 'queue' AS queue, consumer_group, leased_until > now() + '90 min' AS long
FROM qlog_leases WHERE lease_id = :lease_id;

-- A loop in PL/pgSQL, with a name that is computed anew for each call.
SET default_transaction_isolation = serializable;
DO $$
DECLARE
	lease bigint;
	acked bigint;
	messages json;
	name text := 'next';
BEGIN
	LOOP
		CALL queue_next(name || ' 2', lease, 9, wait => '1 ms', max_partitions => 1, acked => acked, messages => messages);
		RAISE NOTICE 'acked %, got %', acked, pg_temp.payloads(messages);
		EXIT WHEN lease IS NULL;
		COMMIT;
	END LOOP;
END $$;
SELECT queue_drop('next'), queue_drop('next 2');
