-- queue_cancel takes back any message that nobody holds, for all groups.
SELECT queue_create('cancel'), queue_subscribe('cancel', 'g'), queue_create('cancel other');
SELECT queue_push('cancel', '1', 'p') AS a, queue_push('cancel', '2', 'p', 'x') AS b, queue_push('cancel', '3', 'p') AS c, queue_push('cancel', '4', 'p') AS d \gset
SELECT queue_cancel('cancel other', :'b') AS other_queue;
BEGIN;
SELECT queue_cancel('cancel', :'b') AS ready;
SELECT queue_cancel('cancel', :'b') AS twice, queue_push('cancel', '5', 'p', 'x') <> :'b' AS dedup_free;
ROLLBACK;
SELECT queue_cancel('cancel', :'b') AS rolled_back;
SELECT queue_cancel('cancel', :'b') AS again, (SELECT count(*) FROM queue_peek_message('cancel', :'b')) AS seen, queue_push('cancel', '5', 'p', 'x') <> :'b' AS dedup_free;
SELECT lease_id FROM queue_pop('cancel', 1, 'g') \gset
SELECT queue_cancel('cancel', :'a') AS held;
SELECT queue_nack(:lease_id, retry_after => '1 h');
SELECT queue_cancel('cancel', :'a') AS waits_for_retry;
SELECT payload FROM queue_pop('cancel', 10, 'g', auto_ack => true);
SELECT queue_cancel('cancel', :'c') AS finished_by_one;
SELECT payload FROM queue_pop('cancel', 10, auto_ack => true);
SELECT queue_cancel('cancel', :'d') AS finished_by_all;
SELECT queue_unsubscribe('cancel', 'g');
-- Purged under a lease and given back; a dead letter, and its copy after a redrive.
SELECT queue_push('cancel', '6') AS a, queue_push('cancel', '7') AS b \gset
SELECT min(lease_id) AS lease_id FROM queue_pop('cancel', 2) \gset
SELECT queue_purge('cancel'), queue_reject(:lease_id, ARRAY[:'b'::uuid]);
SELECT queue_nack(:lease_id), queue_cancel('cancel', :'a') AS came_back, queue_cancel('cancel', :'b') AS dead;
SELECT queue_redrive('cancel');
SELECT queue_cancel('cancel', :'b') AS redriven;
SELECT ready, leased, delayed, dead FROM depth WHERE queue = 'cancel';

-- A relative delay in every form of push, as the view shows it. A delay of 0 overrides the option.
SELECT queue_set('cancel', 'delay', '9 h');
SELECT queue_push('cancel', '1', 'p', 'y', '{"h": 1}', delay => '1 h', ttl => '5 min') AS a \gset
SELECT num_nonnulls(queue_push('cancel', '2'::json, delay => '2 h'), queue_push('cancel', '3'::jsonb, delay => '3 h'), queue_push('cancel', '4'::bytea, delay => '4 h'),
	queue_transaction('[{"op": "push", "queue": "cancel", "payload": 5, "delay": "5 h"}]'), queue_push('cancel', '0', delay => '0'));
SELECT count(*) FROM queue_push_batch('cancel', ARRAY['6'], delay => '6 h');
SELECT count(*) FROM queue_push_batch_bytea('cancel', ARRAY['7'::bytea], delay => '7 h');
SELECT count(*) FROM queue_push_batch_json('cancel', '[8]', delay => '8 h');
SELECT partition, message_id = :'a' AS a, round(extract(epoch FROM deliver_at - pushed_at) / 3600) AS hours, extract(epoch FROM expires_at - deliver_at)::int AS ttl,
	dedup_id, payload, payload_bytes, headers FROM qlog_delayed_messages WHERE queue = 'cancel';
SELECT outcome($$SELECT queue_push('cancel', '1', delay => '-1 s')$$);
SELECT outcome($$SELECT queue_push('cancel', '1', delay => '1 s', deliver_at => now())$$);
-- A role without privileges sees nothing, and only one that may pop sees the contents.
CREATE ROLE regress_qlog_cancel;
\set look 'SET ROLE regress_qlog_cancel; SELECT count(message_id) AS ids, sum(num_nonnulls(dedup_id, payload, payload_bytes, headers)) AS contents FROM qlog_delayed_messages; RESET ROLE;'
:look
SELECT queue_grant('cancel', 'regress_qlog_cancel', 'push');
:look
SELECT queue_grant('cancel', 'regress_qlog_cancel', 'pop');
:look
-- Purging them, over several slices.
SELECT count(queue_push('cancel', i::text, 'p' || i % 2)) FROM generate_series(1, 700) AS i;
SELECT queue_cancel_delayed('cancel', 'p1') AS p1, queue_cancel_delayed('cancel', '') AS unnamed, queue_cancel_delayed('cancel', 'none') AS none, queue_cancel_delayed('cancel other') AS other;
SELECT partition, count(DISTINCT message_id) FROM qlog_delayed_messages WHERE queue = 'cancel' GROUP BY 1 ORDER BY 1;
BEGIN;
SELECT queue_cancel_delayed('cancel');
ROLLBACK;
SELECT ready, delayed FROM depth WHERE queue = 'cancel';
-- It takes the transaction's earlier pushes too, but not its later ones, nor what it has made due.
BEGIN;
SELECT count(*) FROM queue_reschedule('cancel', ARRAY(SELECT message_id FROM qlog_messages WHERE queue = 'cancel' AND payload::text = '2'), now());
SELECT num_nonnulls(queue_push('cancel', '"earlier"'), queue_push('cancel', '"ready"', delay => '0'));
SELECT queue_cancel_delayed('cancel');
SELECT num_nonnulls(queue_push('cancel', '"later"'));
SELECT payload FROM qlog_messages WHERE queue = 'cancel' ORDER BY payload::text COLLATE "C";
ROLLBACK;
SELECT queue_cancel_delayed('cancel');
SELECT ready, delayed FROM depth WHERE queue = 'cancel';
SELECT queue_push('cancel', '1', 'p', 'y') <> :'a' AS dedup_free;
SELECT queue_drop('cancel'), queue_drop('cancel other');
DROP ROLE regress_qlog_cancel;
