-- An UPDATE of qlog_messages makes a dead letter of a message in any state, for one consumer group.
SET client_min_messages = warning;
CREATE TEMP VIEW m AS
SELECT consumer_group AS g, payload::text, state, attempt, last_error FROM qlog_messages WHERE queue = 'stuck' ORDER BY 1, 2;
CREATE TEMP VIEW letters AS
SELECT consumer_group AS g, partition, payload::text, headers::text, attempts, reason FROM qlog_dead_letters WHERE queue = 'stuck' ORDER BY 1, 3;
CREATE FUNCTION pg_temp.kill(payloads text[], of_group text DEFAULT '') RETURNS SETOF text LANGUAGE sql AS $$
	UPDATE qlog_messages SET state = 'dead' WHERE queue = 'stuck' AND consumer_group = of_group AND payload::text = ANY (payloads)
	RETURNING concat_ws(' ', payload, state, visible_at, last_error) $$;
SELECT queue_create('stuck', '{"retry_delay": "1 h", "lease": "1 h"}') \gset
SELECT count(queue_push('stuck', to_json(n), 'key ' || n, headers => '{"h": 1}', dedup_id => 'id ' || n)) FROM generate_series(1, 7) n;
SELECT queue_push('stuck', '8', 'key 1') \gset
SELECT queue_back_off(lease_id, retry_after => '1 h', reason => 'HTTP 503', only_partition => true) FROM queue_pop('stuck', partition => 'key 1');
SELECT queue_nack(lease_id) FROM queue_pop('stuck', partition => 'key 2');
SELECT lease_id AS running FROM queue_pop('stuck', partition => 'key 3') \gset
SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('stuck', partition => 'key 4');
SELECT queue_pause('stuck', partition => 'key 5');
TABLE m;

-- The transaction sees its change, and a rollback undoes it.
BEGIN;
SELECT pg_temp.kill('{1,2,3,4,5,6}') ORDER BY 1;
SELECT string_agg(payload::text, ' ' ORDER BY payload::text) FROM qlog_messages WHERE queue = 'stuck' AND state = 'dead';
SELECT string_agg(payload::text, ' ' ORDER BY payload::text) FROM qlog_messages WHERE queue = 'stuck' AND state IN ('ready', 'retrying');
ROLLBACK;
SELECT count(*) FROM letters;

-- The letter has the message and its last error. Its key goes on, and its worker can no longer acknowledge it.
SELECT count(*) FROM pg_temp.kill('{1,2,3,4,5,6}');
TABLE letters;
SELECT queue_ack(:running);
SELECT payload FROM queue_pop('stuck', 9, auto_ack => true, max_partitions => 9) ORDER BY payload::text;
SELECT depth, dead, pushed, acked FROM qlog_stat_queues WHERE queue = 'stuck';

-- A repeat changes nothing. The dedup id stays for its window, and a redrive brings each job back once.
SELECT count(*) FROM pg_temp.kill('{1}');
SELECT queue_push('stuck', '"twin"', 'key 1', dedup_id => 'id 1') = (SELECT message_id FROM qlog_messages WHERE queue = 'stuck' AND payload::text = '1');
SELECT queue_redrive('stuck');
SELECT string_agg(payload || '#' || attempt, ' ' ORDER BY payload::text) FROM queue_pop('stuck', 9, auto_ack => true, max_partitions => 9);

-- The last change of a transaction wins, and there is never a second letter.
SELECT count(queue_push('stuck', to_json(n))) FROM generate_series(1, 5) n;
SELECT lease_id AS running, message_id AS id FROM queue_pop('stuck') \gset
BEGIN;
SELECT count(*) FROM pg_temp.kill('{1,2,3,4}');
SELECT queue_reject(:running);
DELETE FROM qlog_messages WHERE queue = 'stuck' AND payload::text = '2';
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'stuck' AND payload::text IN ('3', '4');
SELECT count(*) FROM pg_temp.kill('{4}');
SAVEPOINT s;
SELECT count(*) FROM pg_temp.kill('{5}');
ROLLBACK TO s;
COMMIT;
TABLE m;
DELETE FROM qlog_messages WHERE queue = 'stuck';

-- A message is not both done and dead.
SELECT queue_push('stuck', '1') \gset
SELECT lease_id AS running FROM queue_pop('stuck') \gset
BEGIN;
SELECT count(*) FROM pg_temp.kill('{1}');
SELECT queue_ack(:running);
COMMIT;
TABLE m;
DELETE FROM qlog_messages WHERE queue = 'stuck';

-- Other groups keep the message, or lose it by their own change.
SELECT queue_subscribe('stuck', 'audit');
SELECT count(queue_push('stuck', to_json(n))) FROM generate_series(1, 4) n;
BEGIN;
SELECT count(*) FROM pg_temp.kill('{1,2,3}');
SELECT count(*) FROM pg_temp.kill('{2}', 'audit');
DELETE FROM qlog_messages WHERE queue = 'stuck' AND consumer_group = 'audit' AND payload::text = '3';
COMMIT;
TABLE m;
SELECT queue_redrive('stuck', '');
SELECT count(*) FROM pg_temp.kill('{1}');
SELECT string_agg(payload::text, ' ' ORDER BY payload::text) FROM queue_pop('stuck', 9, auto_ack => true);
SELECT string_agg(payload::text, ' ' ORDER BY payload::text) FROM queue_pop('stuck', 9, 'audit', auto_ack => true);
TABLE letters;
SELECT queue_unsubscribe('stuck', 'audit', force => true);
DELETE FROM qlog_messages WHERE queue = 'stuck';

-- The letter outlives a rename before or after it, and a push that replaces its message. It keeps its group from being dropped.
SELECT count(queue_push('moved', to_json(n), dedup_id => n::text)) FROM generate_series(1, 4) n;
BEGIN;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'moved' AND payload::text = '1';
SELECT queue_subscribe('moved', 'heir'), queue_unsubscribe('moved', '');
COMMIT;
BEGIN;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'moved' AND payload::text = '1';
SELECT queue_rename('moved', 'renamed');
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'renamed' AND payload::text = '2';
COMMIT;
BEGIN;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'renamed' AND payload::text IN ('3', '4');
SELECT count(queue_push('renamed', to_json(10 * n), dedup_id => n::text, on_duplicate => 'replace')) FROM generate_series(3, 4) n;
DELETE FROM qlog_messages WHERE queue = 'renamed' AND payload::text = '40';
COMMIT;
SELECT payload::text::int, state FROM qlog_messages WHERE queue = 'renamed' ORDER BY 1;

-- A seek of the same transaction keeps it too, in either order.
SELECT count(queue_push('renamed', to_json(n))) FROM generate_series(5, 6) n;
BEGIN;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'renamed' AND payload::text = '5';
SELECT queue_seek('renamed', '', to_end => true);
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'renamed' AND payload::text = '6';
COMMIT;
SELECT payload::text::int, state FROM qlog_messages WHERE queue = 'renamed' ORDER BY 1;
SELECT queue_drop('renamed');

-- What cannot become a letter is refused.
SELECT outcome($$SELECT queue_push('stuck', '1'); SELECT pg_temp.kill('{1}')$$);
SELECT queue_push('stuck', '2', delay => '1 h') \gset
SELECT outcome($$SELECT pg_temp.kill('{2}')$$);
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'stuck';
SELECT queue_release(lease_id) FROM queue_pop('stuck', wait => '1 min');
SELECT queue_set('stuck', 'dead_letters', 'off');
SELECT outcome($$SELECT pg_temp.kill('{2}')$$);
SELECT queue_set('stuck', 'dead_letters', 'on');
SELECT outcome($$UPDATE qlog_messages SET state = 'leased' WHERE queue = 'stuck'$$);
SELECT outcome($$UPDATE qlog_messages SET state = NULL WHERE queue = 'stuck'$$);
SELECT outcome($$UPDATE qlog_messages SET state = 'dead', visible_at = '2100-01-01' WHERE queue = 'stuck'$$);

-- It needs the privilege pop or manage.
CREATE ROLE regress_stuck_push;
CREATE ROLE regress_stuck_pop;
SELECT queue_grant('stuck', 'regress_stuck_push', 'push'), queue_grant('stuck', 'regress_stuck_pop', 'pop');
SET ROLE regress_stuck_push;
SELECT left(outcome($$UPDATE qlog_messages SET state = 'dead' WHERE queue = 'stuck'$$), 50);
SET ROLE regress_stuck_pop;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'stuck' RETURNING payload, state;
RESET ROLE;
SELECT outcome($$UPDATE qlog_messages SET state = 'ready' WHERE queue = 'stuck'$$);

-- A whole backlog fits into one statement.
SELECT count(queue_push('stuck', to_json(n), 'key ' || n % 7)) FROM generate_series(1, 3000) n;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'stuck';
SELECT count(*), sum(payload::int), (SELECT depth FROM qlog_stat_queues WHERE queue = 'stuck') FROM letters;

-- A drop takes the letter along.
SELECT queue_push('stuck', '0') \gset
BEGIN;
SELECT count(*) FROM pg_temp.kill('{0}');
SELECT queue_drop('stuck');
COMMIT;
DROP ROLE regress_stuck_push, regress_stuck_pop;
