-- dedup_until = done keeps an id for as long as its message is unfinished, and on_duplicate => 'replace' debounces.
CREATE FUNCTION pg_temp.push(q text, n int, id text DEFAULT 'k', how text DEFAULT NULL, delay interval DEFAULT NULL, part text DEFAULT '')
RETURNS uuid LANGUAGE sql AS $$ SELECT queue_push(q, to_json(n), part, id, delay => delay, on_duplicate => how) $$;
CREATE FUNCTION pg_temp.rows(q text) RETURNS text LANGUAGE sql
	AS $$ SELECT string_agg(concat_ws(':', nullif(consumer_group, ''), payload, state), ' ' ORDER BY payload::text, consumer_group) FROM qlog_messages WHERE queue = q $$;
CREATE FUNCTION pg_temp.drain(q text, g text DEFAULT '') RETURNS text LANGUAGE sql
	AS $$ SELECT string_agg(payload::text, ' ') FROM queue_pop(q, 100, g, auto_ack => true) $$;
\pset tuples_only on
\pset format unaligned

-- The window does not matter. A message holds its id while it is ready, leased or retrying.
SELECT queue_create('u', '{"dedup_until": "never"}');
SELECT queue_create('u', '{"dedup_until": "Done", "dedup_window": "1 us", "retry_limit": 1}');
SELECT pg_temp.push('u', 1) AS id \gset
SELECT pg_temp.push('u', 2) = :'id', pg_temp.push('u', 3, part => 'other') = :'id';
SELECT lease_id FROM queue_pop('u', partition => '') \gset
SELECT pg_temp.push('u', 4) = :'id', queue_nack(:lease_id), pg_temp.push('u', 5) = :'id';
SELECT pg_temp.rows('u'), deduplicated FROM qlog_stat_queues WHERE queue = 'u';

-- It is free after an ack, a death, a purge, a delete, a cancel and the end of the time to live.
SELECT pg_temp.drain('u') IS NOT NULL;
SELECT pg_temp.push('u', 6) \gset
SELECT payload, queue_reject(lease_id) FROM queue_pop('u');
SELECT pg_temp.push('u', 7) \gset
SELECT pg_temp.rows('u'), queue_purge('u');
SELECT pg_temp.push('u', 8) AS id \gset
SELECT count(*) FROM queue_delete('u', ARRAY[:'id'::uuid]);
SELECT pg_temp.push('u', 9) AS id \gset
SELECT queue_cancel('u', :'id');
SELECT queue_push('u', '10', dedup_id => 'k', ttl => '1 us') \gset
SELECT pg_temp.push('u', 11) \gset
SELECT pg_temp.drain('u');

-- A redriven letter takes it again, and so does a message that is delayed, rescheduled, or has fallen due.
SELECT queue_redrive('u');
SELECT pg_temp.push('u', 12) \gset
SELECT pg_temp.drain('u');
SELECT pg_temp.push('u', 13, delay => '1 h') AS id \gset
SELECT pg_temp.push('u', 14) = :'id';
SELECT count(*) FROM queue_reschedule('u', ARRAY[:'id'::uuid], now() + '2 h');
SELECT pg_temp.push('u', 15) = :'id';
SELECT count(*) FROM queue_reschedule('u', ARRAY[:'id'::uuid], clock_timestamp() + '50 ms');
SELECT payload FROM queue_pop('u', wait => '1 min');
SELECT pg_temp.push('u', 16) = :'id';

-- A job may push itself again in the transaction of its ack, but not before that.
SELECT lease_id FROM qlog_leases WHERE queue = 'u' \gset
BEGIN;
SAVEPOINT s;
SELECT queue_ack(:lease_id), pg_temp.push('u', 17) = :'id';
ROLLBACK TO s;
SELECT pg_temp.push('u', 18) = :'id', queue_ack(:lease_id), pg_temp.push('u', 19) = pg_temp.push('u', 20);
COMMIT;
SELECT pg_temp.drain('u');

-- Every group must have finished it. Without any group, none has.
SELECT queue_subscribe('u', 'g');
SELECT pg_temp.push('u', 21) \gset
SELECT pg_temp.drain('u');
SELECT pg_temp.push('u', 22) \gset
SELECT pg_temp.drain('u', 'g');
SELECT pg_temp.push('u', 23) \gset
SELECT pg_temp.drain('u');

-- All groups get a replacement, also those that have finished the twin.
SELECT pg_temp.push('u', 24, how => 'replace') \gset
SELECT pg_temp.rows('u');
SELECT queue_unsubscribe('u', 'g', force => true);

-- A replacement takes the place of a ready, delayed or retrying message, and follows a leased one.
SELECT pg_temp.push('u', 25, how => 'replace', delay => '1 h') AS id \gset
SELECT pg_temp.rows('u'), pg_temp.push('u', 26) = :'id';
SELECT pg_temp.push('u', 27, how => 'REPLACE') \gset
SELECT payload, queue_nack(lease_id) FROM queue_pop('u');
SELECT pg_temp.push('u', 28, how => 'replace') \gset
SELECT lease_id FROM queue_pop('u') \gset
SELECT pg_temp.push('u', 29, how => 'replace') \gset
SELECT pg_temp.push('u', 30, how => 'replace') \gset
SELECT pg_temp.rows('u');

-- A dump or an export has only the follower, with the id.
CREATE FOREIGN TABLE u_copy (payload json, dedup_id text) SERVER queue_copy OPTIONS (queue 'u');
SELECT * FROM u_copy;
DROP FOREIGN TABLE u_copy;
SELECT payload, dedup_id FROM queue_export('u');
SELECT queue_ack(:lease_id);

-- A rollback keeps the twin. Within a transaction or a batch, the last push stays.
BEGIN;
SELECT pg_temp.push('u', 31, how => 'replace') \gset
ROLLBACK;
BEGIN;
SAVEPOINT s;
SELECT pg_temp.push('u', 32, how => 'replace') \gset
ROLLBACK TO s;
COMMIT;
SELECT pg_temp.rows('u');
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT count(pg_temp.push('u', n, how => 'replace')) FROM generate_series(1001, 3000) n;
SAVEPOINT s;
SELECT pg_temp.push('u', 33, how => 'replace') \gset
ROLLBACK TO s;
SELECT pg_temp.push('u', 34) \gset
COMMIT;
SELECT pg_temp.rows('u');
SELECT count(*) FROM queue_push_batch('u', '{35,36,37,38,39}', dedup_ids => '{k,j,k,NULL,j}', on_duplicate => 'replace');
SELECT pg_temp.rows('u');
SELECT count(*) FROM queue_push_batch_bytea('u', ARRAY['a', 'b']::bytea[], dedup_ids => '{k,j}', on_duplicate => 'replace');
SELECT payload, payload_bytes FROM queue_pop('u', 9, auto_ack => true);

-- A twin that the transaction also reschedules is replaced all the same.
SELECT pg_temp.push('u', 40) AS id \gset
SELECT queue_reschedule('u', ARRAY[:'id'::uuid], now() + '1 h') IS NULL, pg_temp.push('u', 41, how => 'replace') IS NULL;
SELECT pg_temp.rows('u');

-- The other words, and queue_transaction, whose default is error.
SELECT pg_temp.push('u', 42, how => 'error');
SELECT pg_temp.push('u', 42, how => 'update');
SELECT queue_transaction('[{"op": "push", "queue": "u", "payload": 43, "dedup_id": "k"}]');
SELECT jsonb_array_length(queue_transaction('[{"op": "push", "queue": "u", "payload": 44, "dedup_id": "k", "on_duplicate": "replace"},
	{"op": "push", "queue": "u", "payload": 45, "dedup_id": "k", "on_duplicate": "ignore"}]'));
SELECT pg_temp.rows('u');

-- A role with only push replaces its own messages alone, and needs EXECUTE on the released function.
CREATE ROLE regress_qlog_unique;
SELECT queue_grant('u', 'regress_qlog_unique', 'push');
SET ROLE regress_qlog_unique;
SELECT queue_push('u', '46', dedup_id => 'k', on_duplicate => 'replace') \gset
SELECT queue_push('u', '47', dedup_id => 'own') \gset
SELECT queue_push('u', '48'::jsonb, dedup_id => 'own', on_duplicate => 'replace') \gset
RESET ROLE;

-- The hint's remedy lets it replace the message of another role.
BEGIN;
CREATE FUNCTION debounce(payload json) RETURNS boolean LANGUAGE sql SECURITY DEFINER
	RETURN queue_push('u', payload, dedup_id => 'k', on_duplicate => 'replace') IS NOT NULL;
SET LOCAL ROLE regress_qlog_unique;
SELECT debounce('50');
ROLLBACK;
BEGIN;
REVOKE ALL ON FUNCTION queue_push(text, json, text, text, qlog_json, timestamptz, qlog_interval, qlog_interval) FROM PUBLIC;
SET ROLE regress_qlog_unique;
SELECT queue_push('u', '49'::jsonb, on_duplicate => 'replace') IS NULL;
SELECT queue_push('u', '49'::json, on_duplicate => 'replace') IS NULL;
ROLLBACK;
SELECT pg_temp.drain('u');

-- Changing to window keeps the ids of the messages that wait. There, a replacement is stored even if its twin is finished, and renews the window.
SELECT pg_temp.push('u', 50) \gset
SELECT queue_set('u', 'dedup_until', 'window'), queue_set('u', 'dedup_window', '1 h');
SELECT pg_temp.push('u', 51) \gset
SELECT pg_temp.push('u', 52, how => 'replace') \gset
SELECT pg_temp.drain('u');
SELECT pg_temp.push('u', 53, how => 'replace') AS id \gset
SELECT pg_temp.drain('u');
SELECT pg_temp.push('u', 54) = :'id';

-- Changing to done keeps the ids of the messages that wait.
SELECT pg_temp.push('u', 55, 'waits') AS id \gset
SELECT queue_set('u', 'dedup_until', 'done');
SELECT pg_temp.push('u', 56, 'waits') = :'id', pg_temp.push('u', 57) IS NULL;
SELECT pg_temp.drain('u');

-- An own purge frees the ids of the messages that it takes, but not of delayed ones, nor after its rollback.
SELECT pg_temp.push('u', 58) AS id, pg_temp.push('u', 59, 'later', delay => '1 h') AS later, pg_temp.push('u', 60, part => 'other') AS other \gset
BEGIN;
SAVEPOINT s;
SELECT queue_purge('u');
ROLLBACK TO s;
SELECT queue_purge('u', 'other'), pg_temp.push('u', 61) = :'id', pg_temp.push('u', 62, part => 'other') = :'other';
SELECT queue_purge('u'), pg_temp.push('u', 63) = :'id', pg_temp.push('u', 64, 'later') = :'later';
COMMIT;
SELECT pg_temp.rows('u');

-- A change of the option counts at once for its transaction.
SELECT queue_create('u2');
SELECT pg_temp.push('u2', 1) \gset
SELECT pg_temp.drain('u2');
SELECT queue_set('u2', 'dedup_until', 'done'), pg_temp.push('u2', 2) IS NULL;
SELECT pg_temp.drain('u2');
SELECT queue_set('u2', 'dedup_until', 'window'), pg_temp.push('u2', 3) AS id \gset
SELECT pg_temp.push('u2', 4) = :'id', pg_temp.drain('u2');
SELECT queue_set('u2', 'dedup_until', 'done');

-- A letter that is redriven to one group holds its id until that group has finished it, however far others lag.
SELECT queue_subscribe('u2', 'g');
SELECT pg_temp.push('u2', 5) AS id \gset
SELECT pg_temp.drain('u2', 'g');
SELECT payload, queue_reject(lease_id) FROM queue_pop('u2');
SELECT queue_redrive('u2', only_group => true);
SELECT pg_temp.push('u2', 6) = :'id', pg_temp.drain('u2');
SELECT pg_temp.push('u2', 7) \gset
SELECT pg_temp.rows('u2'), queue_unsubscribe('u2', 'g', force => true);

-- Only the holder of an id takes it into an export, or an import would drop the others: a letter, a delayed message
-- beside a redriven one, and messages that a change of the option has forgotten.
SELECT payload, queue_reject(lease_id) FROM queue_pop('u2');
SELECT pg_temp.push('u2', 8, delay => '1 h') \gset
SELECT payload, state, dedup_id FROM queue_export('u2', dead_letters => true) WHERE state = 'dead';
SELECT queue_redrive('u2');
SELECT payload, state, dedup_id FROM queue_export('u2') ORDER BY payload::text;
SELECT queue_create('u3', '{"dedup_window": "off"}'), queue_create('u4', '{"dedup_until": "done"}');
SELECT count(pg_temp.push('u3', n)) FROM generate_series(1, 3) n;
SELECT queue_set('u3', 'dedup_until', 'done');
CREATE FOREIGN TABLE u_copy (payload json, dedup_id text) SERVER queue_copy OPTIONS (queue 'u3');
SELECT count(*), count(dedup_id) FROM u_copy;
DROP FOREIGN TABLE u_copy;
SELECT count(*) FILTER (WHERE queue_import('u4', m, NULL)) FROM queue_export('u3') m;
SELECT queue_drop('u2'), queue_drop('u3'), queue_drop('u4');

-- A copy that its group has finished or deleted does not free the id while another group waits for the original.
SELECT queue_create('u5', '{"dedup_until": "done"}'), queue_subscribe('u5', 'g');
SELECT pg_temp.push('u5', 1) AS id \gset
SELECT payload, queue_reject(lease_id) FROM queue_pop('u5');
SELECT queue_redrive('u5', only_group => true);
BEGIN;
DELETE FROM qlog_messages WHERE queue = 'u5' AND consumer_group = '';
SELECT pg_temp.push('u5', 2) = :'id';
DELETE FROM qlog_messages WHERE queue = 'u5';
SELECT pg_temp.push('u5', 3) = :'id';
ROLLBACK;
SELECT pg_temp.drain('u5');
SELECT pg_temp.push('u5', 4) = :'id';
SELECT pg_temp.rows('u5');
BEGIN;
DELETE FROM qlog_messages WHERE queue = 'u5';
SELECT pg_temp.push('u5', 5) = :'id';
COMMIT;
SELECT pg_temp.rows('u5'), queue_unsubscribe('u5', 'g', force => true);

-- Deleting a replacement does not bring its twin back, and a later push is stored. A leased twin stays.
BEGIN;
SELECT pg_temp.push('u5', 6, how => 'replace') AS id \gset
SELECT count(*) FROM queue_delete('u5', ARRAY[:'id'::uuid]);
COMMIT;
SELECT pg_temp.rows('u5') IS NULL;
SELECT pg_temp.push('u5', 7, delay => '1 h') \gset
BEGIN;
SELECT pg_temp.push('u5', 8, how => 'replace') \gset
DELETE FROM qlog_messages WHERE queue = 'u5' AND state = 'uncommitted';
SELECT pg_temp.push('u5', 9) = pg_temp.push('u5', 10);
COMMIT;
SELECT pg_temp.rows('u5');
SELECT payload FROM queue_pop('u5');
BEGIN;
SELECT pg_temp.push('u5', 11, how => 'replace') \gset
DELETE FROM qlog_messages WHERE queue = 'u5' AND state = 'uncommitted';
COMMIT;
SELECT pg_temp.rows('u5');

-- The same with a window and a delayed twin. A role with only push cannot remove the message of another in this way.
SELECT queue_set('u5', 'dedup_until', 'window'), queue_grant('u5', 'regress_qlog_unique', 'push');
SELECT pg_temp.push('u5', 12, 'j', delay => '1 h') \gset
BEGIN;
SET LOCAL ROLE regress_qlog_unique;
SELECT count(*) FROM queue_delete('u5', ARRAY[queue_push('u5', '13', dedup_id => 'j', on_duplicate => 'replace')]);
COMMIT;
SELECT count(*) FROM queue_delete('u5', ARRAY[pg_temp.push('u5', 14, 'j', 'replace')]);
SELECT pg_temp.push('u5', 15, 'j') \gset
SELECT pg_temp.rows('u5');
SELECT queue_drop('u5');

-- A letter that is redriven and finished does not hide a later message with its id: that one is kept, or replaced.
CREATE FUNCTION pg_temp.redriven(q text, until text, groups int, letters int) RETURNS SETOF text LANGUAGE sql AS $$
	SELECT format('SELECT FROM queue_create(%L, %L)', q, json_build_object('dedup_until', until))
	UNION ALL SELECT format('SELECT FROM queue_subscribe(%L, ''g'')', q) WHERE groups = 2
	UNION ALL SELECT s FROM generate_series(1, letters), unnest(ARRAY[
		format('SELECT FROM pg_temp.push(%L, 1, how => ''replace'')', q),
		CASE groups WHEN 2 THEN format('SELECT FROM pg_temp.drain(%L, ''g'')', q) ELSE 'SELECT' END,
		format('SELECT FROM queue_pop(%L), queue_reject(lease_id)', q)]) s
	UNION ALL VALUES (format('SELECT FROM pg_temp.push(%L, 2, how => ''replace'', delay => ''1 h'')', q)),
		(format('SELECT FROM queue_redrive(%L)', q)), (format('SELECT FROM pg_temp.drain(%L)', q)) $$;
\set ECHO none
SELECT pg_temp.redriven(concat_ws(' ', 'hid', until, groups, letters), until, groups, letters)
FROM unnest('{done,window}'::text[]) until, generate_series(1, 2) groups, unnest('{1,3,15}'::int[]) letters \gexec
\set ECHO all
CREATE TEMP TABLE hid AS SELECT queue FROM qlog_queues WHERE queue LIKE 'hid %' ORDER BY 1;
SELECT count(pg_temp.push(queue, 3)) FROM hid;
SELECT queue, pg_temp.rows(queue) FROM hid;
SELECT count(pg_temp.push(queue, 4, how => 'replace', delay => '1 h')) FROM hid;
SELECT queue, pg_temp.rows(queue) FROM hid;
SELECT count(queue_drop(queue)) FROM hid;

-- That holds also if the transaction has rescheduled the later message.
\set ECHO none
SELECT pg_temp.redriven('hid', 'done', 2, 1) \gexec
\set ECHO all
BEGIN;
UPDATE qlog_messages SET visible_at = now() + '2 h' WHERE queue = 'hid' AND state = 'delayed';
SELECT pg_temp.push('hid', 5, how => 'replace') \gset
COMMIT;
SELECT pg_temp.rows('hid'), queue_drop('hid');

-- A job pushes its next run, although a slower group has yet to finish the run before.
SELECT queue_create('runs', '{"dedup_window": "1 us"}');
SELECT queue_push('runs', '0') \gset
SELECT queue_reject(lease_id) FROM queue_pop('runs');
SELECT queue_subscribe('runs', 'slow');
SELECT pg_temp.push('runs', 1) \gset
SELECT payload, pg_temp.push('runs', 2) IS NOT NULL, queue_ack(lease_id) FROM queue_pop('runs');
SELECT payload, pg_temp.push('runs', 3) IS NOT NULL, queue_ack(lease_id) FROM queue_pop('runs');
SELECT pg_temp.drain('runs'), queue_drop('runs');

-- Of two redriven jobs that run at once and push their next run, one gets through.
SELECT queue_create('chain', '{"dedup_until": "done"}');
SELECT pg_temp.push('chain', 1) \gset
SELECT queue_reject(lease_id) FROM queue_pop('chain');
SELECT pg_temp.push('chain', 2) \gset
SELECT queue_reject(lease_id) FROM queue_pop('chain');
SELECT queue_redrive('chain');
SELECT lease_id AS older FROM queue_pop('chain') \gset
SELECT lease_id AS newer FROM queue_pop('chain') \gset
SELECT queue_ack(:newer), pg_temp.push('chain', 3) IS NOT NULL;
SELECT queue_ack(:older), pg_temp.push('chain', 4) IS NOT NULL;
SELECT pg_temp.rows('chain'), queue_drop('chain');

-- It all works in the transaction that creates the queue.
BEGIN;
SELECT queue_create('u new', '{"dedup_until": "done"}');
SELECT count(pg_temp.push('u new', n, how => 'replace', delay => '1 h', part => 'p')) FROM generate_series(1, 3) n;
COMMIT;
SELECT pg_temp.rows('u new');

SELECT queue_drop('u'), queue_drop('u new');
DROP ROLE regress_qlog_unique;
