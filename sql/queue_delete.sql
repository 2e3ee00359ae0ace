-- queue_delete and queue_reschedule change messages in any state, at COMMIT.
CREATE TEMP TABLE ids (name text, id uuid);
CREATE FUNCTION pg_temp.ids(VARIADIC text[]) RETURNS uuid[] LANGUAGE sql AS $$ SELECT array_agg(id) FROM ids WHERE name = ANY ($1) $$;
CREATE FUNCTION pg_temp.push(q text, name text, part text DEFAULT '', delay interval DEFAULT NULL) RETURNS void LANGUAGE sql
	AS $$ INSERT INTO ids SELECT name, queue_push(q, to_json(name), part, delay => delay) $$;
CREATE FUNCTION pg_temp.del(q text, VARIADIC text[]) RETURNS text LANGUAGE sql
	AS $$ SELECT string_agg(name, ' ' ORDER BY name) FROM queue_delete(q, pg_temp.ids(VARIADIC $2)) d JOIN ids ON id = d $$;
CREATE FUNCTION pg_temp.move(q text, at timestamptz, VARIADIC text[]) RETURNS text LANGUAGE sql
	AS $$ SELECT string_agg(name, ' ' ORDER BY name) FROM queue_reschedule(q, pg_temp.ids(VARIADIC $3), at) d JOIN ids ON id = d $$;
CREATE FUNCTION pg_temp.drain(q text, g text DEFAULT '') RETURNS text LANGUAGE sql
	AS $$ SELECT string_agg(format('%s/%s', payload::json #>> '{}', attempt), ' ' ORDER BY payload::text) FROM queue_pop(q, 100, g, auto_ack => true) $$;
CREATE FUNCTION pg_temp.all_states(q text) RETURNS void LANGUAGE sql AS $$ DELETE FROM ids;
	SELECT pg_temp.push(q, n) FROM unnest('{done,dead,retrying,leased,ready,other}'::text[]) n; SELECT pg_temp.push(q, 'delayed', '', '1 h') $$;
CREATE TEMP VIEW counts AS SELECT queue, ready, leased, delayed, dead, pushed FROM qlog_stat_queues;
\set every '''done'', ''dead'', ''retrying'', ''leased'', ''ready'', ''delayed'''

-- Every state. A rollback, also to a savepoint, changes nothing.
SELECT queue_create('del', '{"consumed_retention": "1 h"}'), queue_create('del other'), pg_temp.all_states('del');
SELECT queue_ack(lease_id) FROM queue_pop('del');
SELECT queue_reject(lease_id) FROM queue_pop('del');
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('del');
SELECT lease_id FROM queue_pop('del') \gset
SELECT * FROM counts WHERE queue = 'del';
SELECT pg_temp.del('del other', :every) AS other_queue;
BEGIN;
SELECT pg_temp.del('del', :every), pg_temp.del('del', :every) AS again, pg_temp.move('del', now(), :every) AS moved;
ROLLBACK;
BEGIN;
SELECT pg_temp.move('del', now() + '2 h', :every);
ROLLBACK;
BEGIN;
SAVEPOINT s;
SELECT pg_temp.del('del', :every);
ROLLBACK TO s;
SELECT pg_temp.move('del', now() + '2 h', :every);
ROLLBACK TO s;
COMMIT;
SELECT * FROM counts WHERE queue = 'del';
SELECT pg_temp.del('del', :every);
SELECT * FROM counts WHERE queue = 'del';
SELECT pg_temp.del('del', :every) AS again, queue_ack(:lease_id) AS acked, pg_temp.drain('del');
SELECT queue_seek('del', '', to_position => 0);
SELECT pg_temp.drain('del') AS after_seek;

-- Rescheduled messages keep their ids and attempts, and are not counted again.
SELECT queue_create('resched'), pg_temp.all_states('resched');
SELECT queue_ack(lease_id) FROM queue_pop('resched');
SELECT queue_reject(lease_id) FROM queue_pop('resched');
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('resched');
SELECT lease_id FROM queue_pop('resched') \gset
SELECT pg_temp.move('resched', '2100-01-01 00:00 UTC', :every);
SELECT * FROM counts WHERE queue = 'resched';
SELECT name, deliver_at = '2100-01-01 00:00 UTC' AS on_time FROM qlog_delayed_messages JOIN ids ON id = message_id WHERE queue = 'resched' ORDER BY 1;
SELECT queue_ack(:lease_id) AS acked, pg_temp.drain('resched');
SELECT pg_temp.move('resched', '-infinity', :every);
SELECT pg_temp.drain('resched');
SELECT pg_temp.push('resched', 'soon');
SELECT pg_temp.move('resched', clock_timestamp() + '50 ms', 'soon') FROM queue_pop('resched');
SELECT payload, attempt FROM queue_pop('resched', wait => '1 min', auto_ack => true);
SELECT * FROM counts WHERE queue = 'resched';

-- The last request counts, and nothing revives a message that the transaction has answered. The rest of a lease stays.
SELECT pg_temp.push('del', n) FROM unnest('{a,b,c,d}'::text[]) n;
BEGIN;
SELECT min(lease_id) AS lease_id FROM queue_pop('del', 3) \gset
SELECT queue_ack(:lease_id, pg_temp.ids('a')), pg_temp.move('del', now() + '1 h', 'a', 'b', 'd'), pg_temp.del('del', 'a', 'b');
SELECT pg_temp.move('del', now(), 'd');
COMMIT;
SELECT queue_ack(:lease_id), pg_temp.drain('del');
SELECT queue_ack(:lease_id) AS repeated;

-- The transaction's own pushes, in memory and spilled, also in a queue of its own.
BEGIN;
SELECT queue_create('del own');
INSERT INTO ids SELECT 'own ' || n, id FROM queue_push_batch('del own', ARRAY['1', '2', '3', '4', '5']) WITH ORDINALITY p(id, n);
SELECT pg_temp.push('del own', 'own 6', 'p', '1 h');
SELECT pg_temp.del('del own', 'own 2'), pg_temp.move('del own', now() + '1 h', 'own 4'), pg_temp.move('del own', now(), 'own 1', 'own 6');
SAVEPOINT s;
SELECT pg_temp.del('del own', 'own 2', 'own 3');
ROLLBACK TO s;
COMMIT;
SELECT pg_temp.drain('del own'), (SELECT payload FROM qlog_delayed_messages WHERE queue = 'del own');
BEGIN;
SET LOCAL qlog.transaction_memory = '1MB';
CREATE TEMP TABLE big AS SELECT n, queue_push('del own', json_build_array(n, repeat('x', 500))) AS id FROM generate_series(1, 1500) n;
SELECT count(*) FROM queue_delete('del own', (SELECT array_agg(id) FROM big WHERE n % 3 = 0));
SELECT count(*) FROM queue_reschedule('del own', (SELECT array_agg(id) FROM big WHERE n % 3 = 1), now() + '1 h');
COMMIT;
SELECT count(*), bool_and((payload::json ->> 0)::int % 3 = 2), bool_and(message_id = id) FROM queue_pop('del own', 5000, auto_ack => true)
	JOIN big ON n = (payload::json ->> 0)::int;

-- Many messages take several entries.
SELECT count(*) FROM queue_reschedule('del own', (SELECT array_agg(id) FROM big), now());
SELECT count(*) FROM queue_pop('del own', 500);
SELECT count(*) FROM queue_delete('del own', (SELECT array_agg(id) FROM big WHERE n % 2 = 0));
SELECT count(*) FROM queue_reschedule('del own', (SELECT array_agg(id) FROM big), now() + '1 h');
SELECT count(*) FROM queue_delete('del own', (SELECT array_agg(id) FROM big));
SELECT * FROM counts WHERE queue = 'del own';

-- A group that has finished a message does not get it again. The others wait, however far behind they are.
SELECT queue_create('del groups'), queue_subscribe('del groups', 'slow');
SELECT pg_temp.push('del groups', 'g' || n) FROM generate_series(1, 5) n;
SELECT count(*) FROM queue_pop('del groups', 4, auto_ack => true);
SELECT pg_temp.move('del groups', now() + '1 h', 'g3', 'g5'), pg_temp.del('del groups', 'g2');
SELECT pg_temp.drain('del groups'), pg_temp.drain('del groups', 'slow');
SELECT pg_temp.move('del groups', now(), 'g3', 'g5');
SELECT pg_temp.drain('del groups'), pg_temp.drain('del groups', 'slow');

-- A rescheduled dead letter returns to its own group.
SELECT pg_temp.push('del groups', 'g6');
SELECT queue_reject(lease_id) FROM queue_pop('del groups', 1, 'slow');
SELECT pg_temp.move('del groups', now() + '1 h', 'g6');
SELECT pg_temp.move('del groups', now(), 'g6');
SELECT pg_temp.drain('del groups', 'slow'), pg_temp.drain('del groups');

-- No copy survives a delete: neither one that the transaction has moved, nor one beside another group's delayed copy.
SELECT pg_temp.push('del groups', 'g7');
SELECT queue_reject(lease_id) FROM queue_pop('del groups', 1, 'slow');
BEGIN;
SELECT queue_redrive('del groups', consumer_group => 'slow'), pg_temp.del('del groups', 'g7');
COMMIT;
SELECT count(*) AS copies FROM qlog_messages WHERE queue = 'del groups';
SELECT pg_temp.push('del groups', 'g8');
SELECT queue_reject(lease_id) FROM queue_pop('del groups', 1, 'slow');
SELECT queue_reject(lease_id) FROM queue_pop('del groups');
UPDATE qlog_messages SET visible_at = now() + '1 h' WHERE queue = 'del groups' AND consumer_group = 'slow';
SELECT queue_redrive('del groups');
SELECT pg_temp.del('del groups', 'g8');
SELECT count(*) AS copies FROM qlog_messages WHERE queue = 'del groups';

-- One group's delayed copy can be deleted through the table.
SELECT pg_temp.push('del groups', 'g9');
SELECT queue_reject(lease_id) FROM queue_pop('del groups', 1, 'slow');
UPDATE qlog_messages SET visible_at = now() + '1 h' WHERE queue = 'del groups' AND consumer_group = 'slow';
DELETE FROM qlog_messages WHERE queue = 'del groups' AND state = 'delayed' RETURNING consumer_group, payload;
SELECT consumer_group, state, payload FROM qlog_messages WHERE queue = 'del groups';

-- A letter that the transaction has rescheduled is a copy for one group, and can be changed again through the table.
SELECT queue_create('del copy'), queue_subscribe('del copy', 'slow');
SELECT pg_temp.push('del copy', 'c1');
SELECT queue_reject(lease_id) FROM queue_pop('del copy');
BEGIN;
UPDATE qlog_messages SET visible_at = now() + '1 h' WHERE queue = 'del copy' AND state = 'dead';
DELETE FROM qlog_messages WHERE queue = 'del copy' RETURNING consumer_group, state;
COMMIT;
SELECT pg_temp.push('del copy', 'c2');
SELECT g, queue_reject(lease_id) FROM unnest('{"",slow}'::text[]) g, queue_pop('del copy', 1, g);
BEGIN;
UPDATE qlog_messages SET visible_at = now() + '1 h' WHERE queue = 'del copy';
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'del copy' AND consumer_group = 'slow';
DELETE FROM qlog_messages WHERE queue = 'del copy' AND consumer_group = '';
COMMIT;
SELECT consumer_group, state, payload FROM qlog_messages WHERE queue = 'del copy';
SELECT queue_drop('del copy');

-- A pop skips what its transaction has deleted or set for later. That costs no attempt, even after a rollback.
SELECT queue_create('del pop', '{"retry_limit": 0}');
SELECT pg_temp.push('del pop', 'p' || n) FROM generate_series(1, 6) n;
BEGIN;
DELETE FROM qlog_messages WHERE queue = 'del pop';
SELECT count(*) FROM queue_pop('del pop', wait => '1 h', auto_ack => true);
ROLLBACK;
BEGIN;
SELECT pg_temp.del('del pop', 'p1', 'p5'), pg_temp.move('del pop', now() + '1 h', 'p2'), pg_temp.move('del pop', now(), 'p4');
SELECT payload, attempt, queue_ack(lease_id) FROM queue_pop('del pop');
SELECT pg_temp.drain('del pop');
COMMIT;
SELECT payload, attempt, visible_at > now() AS later FROM qlog_messages WHERE queue = 'del pop';
SELECT pg_temp.move('del pop', now(), 'p2');
SELECT pg_temp.drain('del pop');

-- The ack of a whole lease leaves out a skipped message. In an ordered partition, nothing overtakes it.
SELECT pg_temp.push('del pop', 'o' || n, 'o') FROM generate_series(1, 3) n;
BEGIN;
SELECT pg_temp.move('del pop', now() + '1 h', 'o2');
SELECT json_array_length(messages::json) AS messages, queue_ack(lease_id) FROM queue_pop_json('del pop', 3);
SELECT pg_temp.drain('del pop');
COMMIT;
SELECT payload, attempt, visible_at > now() AS later FROM qlog_messages WHERE queue = 'del pop' ORDER BY payload::text;
SELECT queue_drop('del pop');

-- A strict ack that names its messages notices a deleted one.
SELECT pg_temp.push('resched', n) FROM unnest('{s1,s2}'::text[]) n;
SELECT min(lease_id) AS lease_id FROM queue_pop('resched', 2) \gset
SELECT pg_temp.del('resched', 's1');
\set VERBOSITY sqlstate
SELECT queue_ack(:lease_id, pg_temp.ids('s1', 's2'), strict => true);
\set VERBOSITY default
SELECT queue_ack(:lease_id);

-- A lease that has ended does not vouch for a message that was taken from it. Its real ack can be repeated.
SELECT pg_temp.push('del other', n) FROM unnest('{v1,v2,v3,v4}'::text[]) n;
SELECT min(lease_id) AS first FROM queue_pop('del other', 2) \gset
SELECT min(lease_id) AS second FROM queue_pop('del other', 2) \gset
SELECT pg_temp.move('del other', now() + '1 h', 'v2'), queue_ack(:second, pg_temp.ids('v3'));
SELECT queue_ack(:first), pg_temp.del('del other', 'v4');
SELECT queue_ack(:first, pg_temp.ids('v2')) AS rescheduled, queue_ack(:second, pg_temp.ids('v4')) AS deleted;
SELECT queue_ack(:first) AS repeated, queue_ack(:second, pg_temp.ids('v3'), strict => true) AS repeated;
\set VERBOSITY sqlstate
SELECT queue_ack(:first, pg_temp.ids('v2'), strict => true);
SELECT queue_ack(:second, pg_temp.ids('v4'), strict => true);
\set VERBOSITY default
SELECT pg_temp.del('del other', 'v2');

-- An ack in the transaction of the delete still takes the whole lease.
SELECT pg_temp.push('del other', n) FROM unnest('{v5,v6}'::text[]) n;
SELECT min(lease_id) AS lease_id FROM queue_pop('del other', 2) \gset
SELECT pg_temp.del('del other', 'v6'), queue_ack(:lease_id);
SELECT queue_ack(:lease_id) AS repeated;

-- A reject skips what its transaction has deleted, and overrides a reschedule. A later delete or reschedule overrides it.
SELECT pg_temp.push('del other', n) FROM unnest('{deleted,row deleted,moved,undone,rejected,letter deleted,letter moved}'::text[]) n;
SELECT min(lease_id) AS lease_id FROM queue_pop('del other', 7) \gset
BEGIN;
SELECT pg_temp.del('del other', 'deleted'), pg_temp.move('del other', now() + '1 h', 'moved');
DELETE FROM qlog_messages WHERE queue = 'del other' AND payload::text = '"row deleted"';
SAVEPOINT s;
SELECT pg_temp.del('del other', 'undone');
ROLLBACK TO s;
SELECT queue_reject(:lease_id, pg_temp.ids('deleted')) AS named, queue_reject(:lease_id) AS rest;
SELECT pg_temp.del('del other', 'rejected'), pg_temp.move('del other', now() + '1 h', 'rejected', 'letter moved');
DELETE FROM qlog_messages WHERE queue = 'del other' AND state = 'dead' AND payload::text = '"letter deleted"' RETURNING payload;
SAVEPOINT s;
SELECT pg_temp.del('del other', 'undone');
ROLLBACK TO s;
SELECT payload, state FROM qlog_messages WHERE queue = 'del other' ORDER BY payload::text;
COMMIT;
DELETE FROM qlog_messages WHERE queue = 'del other' RETURNING payload, state;

-- Nor does the letter of a last failed attempt outlive a delete, whichever comes first.
SELECT queue_create('del last', '{"retry_limit": 0}');
SELECT pg_temp.push('del last', n) FROM unnest('{before,after,after a rollback}'::text[]) n;
BEGIN;
SELECT pg_temp.del('del last', 'before'), queue_nack(lease_id) FROM queue_pop('del last');
SELECT queue_nack(lease_id) FROM queue_pop('del last');
SELECT pg_temp.del('del last', 'after');
SAVEPOINT s;
SELECT payload FROM queue_pop('del last');
ROLLBACK TO s;
SELECT pg_temp.del('del last', 'after a rollback');
COMMIT;
SELECT * FROM counts WHERE queue = 'del last';
SELECT queue_drop('del last');

-- Deleting the row of one group's copy frees the dedup id, unless another group still has the message.
SELECT queue_push('del other', '1', dedup_id => 'o') AS k \gset
SELECT queue_reject(lease_id) FROM queue_pop('del other');
SELECT queue_redrive('del other', only_group => true);
DELETE FROM qlog_messages WHERE queue = 'del other' RETURNING payload;
SELECT queue_subscribe('del other', 'slow');
SELECT queue_push('del other', '2', dedup_id => 'o') AS k \gset
SELECT queue_reject(lease_id) FROM queue_pop('del other');
SELECT queue_redrive('del other', only_group => true);
CREATE FOREIGN TABLE del_copy (payload json) SERVER queue_copy OPTIONS (queue 'del other');
SELECT payload AS original_and_copy FROM del_copy;
DROP FOREIGN TABLE del_copy;
DELETE FROM qlog_messages WHERE queue = 'del other' AND consumer_group = '' RETURNING payload;
SELECT queue_push('del other', '3', dedup_id => 'o') = :'k' AS kept;
SELECT queue_reject(lease_id) FROM queue_pop('del other', 1, 'slow');
SELECT queue_redrive('del other', 'slow', only_group => true);
DELETE FROM qlog_messages WHERE queue = 'del other' RETURNING consumer_group, payload;
SELECT queue_push('del other', '4', dedup_id => 'o') AS k \gset
SELECT g, queue_reject(lease_id) FROM unnest('{"",slow}'::text[]) g, queue_pop('del other', 1, g);
SELECT g, queue_redrive('del other', g, only_group => true) FROM unnest('{"",slow}'::text[]) g;
DELETE FROM qlog_messages WHERE queue = 'del other' RETURNING payload;
SELECT queue_push('del other', '5', dedup_id => 'o') <> :'k' AS freed;

-- Deleting a redriven message frees its dedup id, but not that of a new push in the same transaction.
SELECT queue_push('resched', '1', dedup_id => 'r') AS k \gset
SELECT queue_reject(lease_id) FROM queue_pop('resched');
SELECT queue_redrive('resched');
SELECT count(*) FROM queue_delete('resched', ARRAY[:'k'::uuid]);
SELECT queue_push('resched', '2', dedup_id => 'r') <> :'k' AS freed;
SELECT queue_reject(lease_id) FROM queue_pop('resched');
SELECT queue_redrive('resched');
DELETE FROM qlog_messages WHERE queue = 'resched' RETURNING payload;
SELECT queue_push('resched', '3', dedup_id => 'r') AS k \gset
SELECT queue_reject(lease_id) FROM queue_pop('resched');
SELECT queue_redrive('resched');
BEGIN;
SELECT count(*) FROM queue_delete('resched', ARRAY[:'k'::uuid]);
SELECT queue_push('resched', '4', dedup_id => 'r') AS k \gset
COMMIT;
SELECT queue_push('resched', '5', dedup_id => 'r') = :'k' AS kept;
SELECT payload FROM qlog_messages WHERE queue = 'resched';

-- A delete frees the dedup id, also for its own transaction. A reschedule keeps it.
SELECT queue_push('del', '"k1"', dedup_id => 'k') AS k \gset
SELECT count(*) FROM queue_reschedule('del', ARRAY[:'k'::uuid], now() + '1 h');
SELECT queue_push('del', '"twin"', dedup_id => 'k') = :'k' AS kept;
SELECT count(*) FROM queue_delete('del', ARRAY[:'k'::uuid]);
SELECT queue_push('del', '"k2"', dedup_id => 'k') AS k \gset
BEGIN;
SELECT count(*) FROM queue_delete('del', ARRAY[:'k'::uuid]);
SELECT queue_push('del', '"k3"', dedup_id => 'k') AS k \gset
SELECT count(*) FROM queue_delete('del', ARRAY[:'k'::uuid]);
SELECT queue_push('del', '"k4"', dedup_id => 'k', delay => '1 h') AS k \gset
SELECT count(*) FROM queue_reschedule('del', ARRAY[:'k'::uuid], now());
COMMIT;
SELECT queue_push('del', '"twin"', dedup_id => 'k') = :'k' AS kept, pg_temp.drain('del');

-- A message that the transaction has deleted cannot be cancelled as well.
SELECT pg_temp.push('del', n) FROM unnest('{lost 1,lost 2}'::text[]) n;
BEGIN;
SELECT pg_temp.del('del', 'lost 1'), queue_cancel('del', (pg_temp.ids('lost 1'))[1]);
COMMIT;
BEGIN;
SELECT pg_temp.del('del', 'lost 2'), queue_cancel('del', (pg_temp.ids('lost 2'))[1]), queue_push('del', '"refund"') IS NOT NULL AS pushed;
COMMIT;
SELECT pg_temp.drain('del');

-- Bad input, privileges, and a queue that the transaction drops.
SELECT count(*) FROM queue_delete('del', '{}');
SELECT queue_delete('del', '{NULL}');
SELECT queue_delete('del none', '{}');
CREATE ROLE regress_deleter;
GRANT SELECT ON ids TO regress_deleter;
SELECT pg_temp.push('del', n) FROM unnest('{letter,plain}'::text[]) n;
SELECT queue_reject(lease_id) FROM queue_pop('del');
INSERT INTO ids SELECT 'foreign', queue_push('del', '"foreign"', dedup_id => 'f');
SET ROLE regress_deleter;
SELECT pg_temp.del('del', 'plain');
RESET ROLE;
SELECT queue_grant('del', 'regress_deleter', 'push');
SET ROLE regress_deleter;
SELECT pg_temp.del('del', 'plain');
SELECT pg_temp.del('del', 'foreign');
SELECT pg_temp.del('del', 'letter');
RESET ROLE;
BEGIN;
SELECT pg_temp.move('del', now() + '1 h', 'foreign'), queue_drop('del');
COMMIT;
SELECT queue_drop(q) FROM unnest('{del other,del own,del groups,resched}'::text[]) q;
DROP TABLE ids;
DROP ROLE regress_deleter;
