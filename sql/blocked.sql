-- ready counts the messages that a pop finds now, depth counts a message once, and qlog_blocked_partitions explains the rest.
SELECT queue_create('blocked', '{"lease": "1 h"}');
SELECT queue_subscribe('blocked', 'g');
CREATE TEMP VIEW counts AS
SELECT depth, ready, blocked, leased, delayed,
       (SELECT string_agg(format('%L %s+%s', consumer_group, ready, blocked), ', ' ORDER BY consumer_group) FROM qlog_stat_consumer_groups WHERE queue = q.queue) AS groups,
       (SELECT string_agg(format('%L %s+%s', partition, ready, blocked), ', ' ORDER BY partition) FROM qlog_stat_partitions WHERE queue = q.queue) AS partitions
FROM qlog_stat_queues q WHERE queue = 'blocked';
CREATE TEMP VIEW why AS
SELECT consumer_group, partition, reason, round(extract(epoch FROM blocked_until - now()) / 3600) AS hours, messages,
       lease_id IN (SELECT lease_id FROM qlog_leases WHERE queue = 'blocked' UNION SELECT 0) AS lease
FROM qlog_blocked_partitions WHERE queue = 'blocked' ORDER BY 1, 2;
SELECT count(*) FROM queue_push_batch('blocked', ARRAY['1', '2', '3', '4', '5'], ARRAY[NULL, NULL, 'p', 'p', 'p']);
TABLE counts;
TABLE why;

-- A lease holds up an ordered partition, new messages included. It has no end while its transaction is open.
BEGIN;
SELECT lease_id AS lease FROM queue_pop('blocked', partition => 'p') \gset
TABLE why;
COMMIT;
SELECT count(queue_push('blocked', '6', 'p'));
TABLE counts;
TABLE why;

-- A stranger sees no row, and a role that may only push sees no lease id.
CREATE ROLE regress_qlog_pusher;
SET ROLE regress_qlog_pusher;
SELECT reason, lease_id FROM qlog_blocked_partitions WHERE queue = 'blocked';
RESET ROLE;
SELECT queue_grant('blocked', 'regress_qlog_pusher', 'push');
SET ROLE regress_qlog_pusher;
SELECT reason, lease_id FROM qlog_blocked_partitions WHERE queue = 'blocked';
RESET ROLE;

-- An ordered partition waits for the retry of its first message, the default partition for its earliest retry.
SELECT queue_nack(:lease, retry_after => '2 h');
SELECT queue_nack(lease_id, retry_after => '5 h') FROM queue_pop('blocked');
TABLE why;
SELECT queue_nack(lease_id, retry_after => '3 h') FROM queue_pop('blocked');
TABLE counts;
TABLE why;
SELECT count(*) FROM queue_pop('blocked', 100);

-- A pause blocks every group, even a group that has not looked at its partitions yet.
SELECT queue_subscribe('blocked', 'late', 'oldest');
SELECT queue_pause('blocked', 'pop');
TABLE counts;
TABLE why;
SELECT queue_resume('blocked');
TABLE counts;
SELECT count(*) FROM queue_pop('blocked', 100, 'late', auto_ack => true);

-- A purge leaves nothing to wait for.
SELECT queue_purge('blocked');
TABLE counts;
TABLE why;

-- Without groups, the depth is the number of messages kept.
SELECT count(queue_push('blocked', '7', 'p'));
TABLE counts;
SELECT count(queue_unsubscribe('blocked', name, force => true)) FROM unnest(ARRAY['', 'g', 'late']) name;
TABLE counts;
SELECT queue_drop('blocked');
DROP ROLE regress_qlog_pusher;
