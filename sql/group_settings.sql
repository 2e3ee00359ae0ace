-- A consumer group has its own pause, and a named one its own limits.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
SELECT queue_create('orders', '{"retry_limit": 3, "retry_delay": "0"}'), queue_subscribe('orders', 'billing'), queue_subscribe('orders', 'search');
CREATE TEMP VIEW settings AS SELECT consumer_group, group_paused, effective_options FROM qlog_stat_consumer_groups WHERE queue = 'orders' ORDER BY 1;
CREATE TEMP VIEW own AS SELECT group_options FROM qlog_queues WHERE queue = 'orders';
CREATE TEMP VIEW got AS
SELECT g, (SELECT count(*) FROM queue_pop('orders', 10, g, auto_ack => true)) FROM unnest('{"", billing, search}'::text[]) AS g;
CREATE PROCEDURE pg_temp.push(n int) LANGUAGE sql AS $$ SELECT queue_push('orders', to_json(i)) FROM generate_series(1, n) AS i $$;

-- A query that joins the two views needs no alias for their columns.
SELECT DISTINCT options, paused FROM qlog_stat_consumer_groups JOIN qlog_queues USING (queue) WHERE queue = 'orders';

-- A group pops only while neither it nor its queue is paused.
CALL pg_temp.push(2);
SELECT queue_pause('orders', 'pop', consumer_group => 'billing'), queue_pause('orders', side => 'POP', consumer_group => '');
TABLE settings;
SELECT consumer_group, reason, messages FROM qlog_blocked_partitions WHERE queue = 'orders' ORDER BY 1;
SELECT queue_pause('orders', 'pop');
SELECT queue_resume('orders', 'pop', consumer_group => '');
TABLE got;
SELECT queue_resume('orders');
TABLE got;
SELECT queue_resume('orders', 'pop', consumer_group => 'billing');
TABLE got;

-- Each group uses up its own retry_limit, whether that is lower or higher than the queue's.
SELECT queue_set('orders', 'retry_limit', '1', consumer_group => 'billing'), queue_set('orders', 'Retry_Limit', 5, consumer_group => 'search');
TABLE own;
CALL pg_temp.push(1);
DO $$ BEGIN FOR i IN 1..9 LOOP
	PERFORM queue_nack(lease_id) FROM unnest('{"", billing, search}'::text[]) AS g, queue_pop('orders', 1, g);
	COMMIT;
END LOOP; END $$;
SELECT consumer_group, attempts FROM qlog_dead_letters WHERE queue = 'orders' ORDER BY 1;

-- A group follows the queue in all options that it does not override, and again after a reset.
SELECT queue_set('orders', 'concurrency_limit', '4'), queue_set('orders', 'retry_limit', '7');
SELECT queue_reset('orders', 'retry_limit', consumer_group => 'search'), queue_set('orders', 'concurrency_limit', 'none', 'search');
TABLE settings;
CALL pg_temp.push(10);
TABLE got;
SELECT queue_reset('orders', 'concurrency_limit'), queue_reset('orders', 'concurrency_limit', 'search');
SELECT queue_set('orders', 'rate_limit', '1', 'billing'), queue_set('orders', 'rate_period', '1 h', 'billing');
TABLE got;
TABLE got;

-- A transaction sees its own changes, and a rollback undoes them.
BEGIN;
SELECT queue_set('orders', 'concurrency_limit', '2', 'search');
SAVEPOINT s;
SELECT queue_pause('orders', 'pop', 'search'), queue_reset('orders', 'rate_limit', 'billing');
TABLE own;
ROLLBACK TO s;
SELECT queue_seek('orders', 'search', to_end => true);
COMMIT;
TABLE settings;
SELECT statement FROM queue_definitions() AS statement WHERE statement ~ '''orders'', (key|''pop)';

-- A group that is dropped and subscribed again has no settings.
SELECT queue_pause('orders', 'pop', 'search'), queue_unsubscribe('orders', 'search', force => true), queue_subscribe('orders', 'search');
SELECT * FROM settings WHERE consumer_group = 'search';

-- Bad input changes nothing.
SELECT queue_create('numbers', '{"numbered": true}'), queue_subscribe('numbers', 'g');
SELECT outcome('SELECT ' || call) FROM unnest(ARRAY[
	$$queue_set('orders', 'retention', '1 h', 'billing')$$, $$queue_reset('orders', 'lease', 'billing')$$,
	$$queue_set('orders', 'retry_limit', 'many', 'billing')$$, $$queue_set('orders', 'retry_limit', '1', '')$$,
	$$queue_set('numbers', 'retry_limit', '1', 'g')$$, $$queue_set('orders', 'retry_limit', '1', 'Billing')$$,
	$$queue_pause('orders', 'push', 'billing')$$, $$queue_resume('orders', 'order 1', 'billing')$$]) AS call;
SELECT left(outcome('SELECT ' || call), 5) FROM unnest(ARRAY[
	$$queue_set('orders', 'retries', '1', 'billing')$$, $$queue_pause('nowhere', 'pop', 'billing')$$, $$queue_resume('orders', 'pop', 'Billing')$$,
	$$queue_set('orders', 'retry_limit', '1', NULL)$$, $$queue_set('orders', 'retry_limit', NULL, 'billing')$$,
	$$queue_reset('orders', NULL, 'billing')$$, $$queue_pause('orders', 'pop', NULL)$$, $$queue_resume('orders', NULL, 'billing')$$]) AS call;
TABLE own;

-- The changes need the privilege manage, and EXECUTE on the form without a group. A key's pause needs none on the form for a group.
CREATE ROLE regress_operator;
SELECT queue_grant('orders', 'regress_operator', 'pop');
SET ROLE regress_operator;
SELECT left(outcome($$SELECT queue_pause('orders', 'pop', 'billing')$$), 5), qlog_queues('numbers'::text) IS NULL;
RESET ROLE;
SELECT queue_grant('orders', 'regress_operator', 'manage');
BEGIN;
REVOKE EXECUTE ON FUNCTION queue_set(text, text, text), queue_resume(text, text, text) FROM PUBLIC;
SET LOCAL ROLE regress_operator;
SELECT outcome($$SELECT queue_set('orders', 'retry_limit', '1', 'billing')$$), outcome($$SELECT queue_resume('orders', partition => 'key')$$);
ROLLBACK;
SELECT queue_drop('orders'), queue_drop('numbers');
DROP ROLE regress_operator;
