-- Fills one database of a stored fixture. It uses only calls that both 1.0-f6931f8 and 1.0-173db48 offer.
-- Queues whose names begin with "year" depend on times that cannot be longer than 365 days. Nothing else ever lapses.
SET client_min_messages = warning;
CREATE SCHEMA fixture;
CREATE TABLE fixture.lease (name text PRIMARY KEY, id bigint);
CREATE TABLE fixture.delayed (queue text, id uuid, deliver_at timestamptz);
CREATE TABLE fixture.dedup (queue text, partition text, dedup_id text, id uuid);
CREATE TABLE fixture.customer (id int PRIMARY KEY, name text);
CREATE FUNCTION pg_temp.make(queue text, options jsonb DEFAULT '{}') RETURNS boolean LANGUAGE sql
AS $$ SELECT queue_create(queue, '{"partition_idle": "36500 days"}' || options) $$;

-- Ready messages of every form.
SELECT pg_temp.make('plain');
SELECT queue_push('plain', '{"b": 1,   "a": [1.50, null], "a": "twice"}'::text);
SELECT queue_push('plain', '{"b": 1, "a": 2}'::jsonb, headers => '{"traceparent": "none",  "n": 1}'::json);
SELECT queue_push('plain', '"Grüße, 世界 🎉"'::json);
SELECT queue_push('plain', (SELECT string_agg(set_byte('\x00', 0, g), '') FROM generate_series(0, 255) g), headers => '{"binary": true}'::json);
SELECT queue_push('plain', ''::bytea);
SELECT queue_push('plain', to_json(repeat('compressed ', 20000)));
SELECT queue_push('plain', convert_to(repeat('compressed bytes ', 5000), 'UTF8'));
SELECT queue_push_batch('plain', array_agg(format('{"n": %s, "pad": "%s"}', g, repeat('x', 200)))) FROM generate_series(1, 5) g;
SELECT pg_temp.make('empty');

-- With table changes: committed, rolled back, too large to be carried in the WAL, and over two queues.
SELECT pg_temp.make('joint'), pg_temp.make('joint too');
CREATE TRIGGER changes AFTER INSERT OR UPDATE ON fixture.customer FOR EACH ROW EXECUTE FUNCTION queue_push_row('joint', 'id');
INSERT INTO fixture.customer VALUES (1, 'Ann');
BEGIN; INSERT INTO fixture.customer VALUES (2, 'never'); ROLLBACK;
BEGIN; UPDATE fixture.customer SET name = 'Anne'; SELECT queue_push('joint too', '"with an update"'); COMMIT;
BEGIN; SET LOCAL qlog.compression_level = 0;
INSERT INTO fixture.customer VALUES (3, 'Bob'); SELECT queue_push('joint too', to_json(repeat('referenced ', 3000))); COMMIT;

-- Ordered partitions: one untouched, one partly finished, one whose head has failed, one purged.
SELECT pg_temp.make('ordered', '{"ordered": true}');
SELECT queue_push('ordered', g::text, (ARRAY['ann', 'bob', 'çé 三', 'purged', NULL])[g % 5 + 1]) FROM generate_series(0, 9) g;
SELECT queue_push('ordered', g::text, (ARRAY['ann', 'bob', 'çé 三', 'purged', NULL])[g % 5 + 1]) FROM generate_series(10, 19) g;
SELECT FROM queue_pop('ordered', 2, partition => 'bob', auto_ack => true);
SELECT lease_id AS lease FROM queue_pop('ordered', 1, partition => 'çé 三') \gset
SELECT queue_nack(:lease, reason => 'once');
SELECT queue_purge('ordered', 'purged');
SELECT queue_push('ordered', '"after the purge"', 'purged');

-- Groups at different positions, and finished messages that are kept.
SELECT pg_temp.make('groups', '{"consumed_retention": "36500 days"}');
SELECT queue_subscribe('groups', g, 'oldest') FROM unnest(ARRAY['ahead', 'behind', 'sought', 'dropped', 'holes']) g;
SELECT queue_push_batch('groups', ARRAY['1', '2', '3', '4', '5', '6']);
SELECT queue_subscribe('groups', 'late', 'new');
SELECT queue_push_batch('groups', ARRAY['7', '8', '9'], ARRAY[NULL, 'p', 'p']);
SELECT FROM queue_pop('groups', 5, 'ahead', '', auto_ack => true);
SELECT FROM queue_pop('groups', 7, 'sought', '', auto_ack => true);
SELECT queue_seek('groups', 'sought', '', to_position => 2);
SELECT min(lease_id) AS lease, array_agg(message_id) FILTER (WHERE "position" IN (1, 3)) AS ids FROM queue_pop('groups', 4, 'holes', '') \gset
SELECT queue_ack(:lease, :'ids');
SELECT queue_nack(:lease);
SELECT CASE WHEN to_regprocedure('queue_unsubscribe(text, text, boolean)') IS NULL THEN '' ELSE ', force => true' END AS force \gset
SELECT queue_unsubscribe('groups', 'dropped' :force), queue_unsubscribe('groups', '' :force);

-- Attempts from nacks, a rollback and an expired lease.
SELECT pg_temp.make('attempts', '{"retry_limit": 10}');
SELECT queue_push_batch('attempts', ARRAY['"nacked twice"', '"rolled back"', '"expired"', '"fresh"'], ARRAY['n', 'r', 'e', 'f']);
SELECT lease_id AS lease FROM queue_pop('attempts', partition => 'n') \gset
SELECT queue_nack(:lease);
SELECT lease_id AS lease FROM queue_pop('attempts', partition => 'n') \gset
SELECT queue_nack(:lease, reason => 'again');
BEGIN; SELECT FROM queue_pop('attempts', partition => 'r'); ROLLBACK;
SELECT FROM queue_pop('attempts', partition => 'e', lease => interval '10 ms');
CALL queue_wait('empty', interval '500 ms');

-- Batches that came back together, in and out of order. The lengths of the reasons are those that look most like a flag.
SELECT pg_temp.make('batches', '{"retry_limit": 10}'), pg_temp.make('ordered batches', '{"retry_limit": 10, "ordered": true}');
SELECT queue_push_batch(q, ARRAY['1', '2', '3']), queue_push_batch(q, ARRAY['4', '5', '6'], ARRAY['p', 'p', 'p'])
FROM unnest(ARRAY['batches', 'ordered batches']) q;
BEGIN; SELECT FROM queue_pop('batches', 3, partition => ''); SELECT FROM queue_pop('ordered batches', 3, partition => ''); ROLLBACK;
SELECT FROM unnest(ARRAY['batches', 'ordered batches']) q, queue_pop(q, 3, partition => 'p', lease => interval '10 ms');
CALL queue_wait('empty', interval '500 ms');
SELECT queue_push('batches', n::text, 'reason ' || n) FROM unnest(ARRAY[1, 256, 257, 768, 1024]) n;
SELECT format($$SELECT lease_id AS lease FROM queue_pop('batches', partition => 'reason %1$s')$$, n) FROM unnest(ARRAY[1, 256, 257, 768, 1024]) n \gexec
SELECT queue_nack(lease_id, reason => repeat(E'\x04', substr(partition, 8)::int)) FROM qlog_leases WHERE queue = 'batches' AND partition LIKE 'reason%';

-- Dead letters: rejected, out of retries, binary, of a named group; one was moved back, and one purged.
SELECT pg_temp.make('dead', '{"retry_limit": 0}');
SELECT queue_subscribe('dead', 'audit', 'oldest');
SELECT queue_push('dead', '"purged"', 'a');
SELECT queue_reject(lease_id) FROM queue_pop('dead', partition => 'a');
SELECT queue_purge_dead('dead');
SELECT queue_push('dead', '"redriven"', 'a');
SELECT queue_reject(lease_id) FROM queue_pop('dead', partition => 'a');
SELECT queue_redrive('dead');
SELECT queue_push('dead', '{"bad": 1}', 'b', headers => '{"h": 1}'::json), queue_push('dead', '\xdead00beef'::bytea, 'c');
SELECT queue_reject(lease_id, reason => 'no such customer') FROM queue_pop('dead', partition => 'b');
SELECT lease_id AS lease FROM queue_pop('dead', partition => 'c') \gset
SELECT queue_nack(:lease, reason => 'zu groß');
SELECT queue_reject(lease_id, reason => 'not for us') FROM queue_pop('dead', 1, 'audit', 'b');

-- Delayed messages, one of them cancelled.
SELECT pg_temp.make('delayed');
INSERT INTO fixture.delayed SELECT 'delayed', queue_push('delayed', to_json(t), p, headers => '{"h": 2}'::json, deliver_at => t), t
FROM (VALUES ('2300-01-01 00:00:00.000001+00'::timestamptz, 'p'), ('2200-01-01+00', NULL), ('2250-06-01+00', 'p')) v (t, p);
INSERT INTO fixture.delayed SELECT 'delayed', queue_push('delayed', '\x00ff'::bytea, deliver_at => t), t FROM (VALUES ('2222-02-22+00'::timestamptz)) v (t);
SELECT queue_push('delayed', '"cancelled"', deliver_at => '2200-01-01+00') AS id \gset
SELECT queue_cancel('delayed', :'id');
SELECT queue_push('delayed', '"now"');

-- Leases: whole, partly acknowledged and renewed, and finished, whose ack can be repeated.
SELECT pg_temp.make('year of leases', '{"lease": "365 days"}');
SELECT queue_push_batch('year of leases', ARRAY['1', '2', '3', '4', '5', '6', '7', '8'], ARRAY['p', 'p', 'p', NULL, NULL, NULL, NULL, NULL]);
SELECT min(lease_id) AS lease FROM queue_pop('year of leases', 2, partition => 'p') \gset
INSERT INTO fixture.lease VALUES ('whole', :lease);
SELECT min(lease_id) AS lease, array_agg(message_id) FILTER (WHERE "position" = 1) AS ids
FROM queue_pop('year of leases', 3, partition => '', lease => interval '1 h') \gset
SELECT queue_ack(:lease, :'ids'), queue_renew(:lease, interval '365 days');
INSERT INTO fixture.lease VALUES ('partly', :lease);
SELECT lease_id AS lease FROM queue_pop('year of leases', 1, partition => '') \gset
SELECT queue_ack(:lease);
INSERT INTO fixture.lease VALUES ('finished', :lease);

-- Messages that wait for a retry.
SELECT pg_temp.make('year of retries', '{"retry_delay": "365 days", "retry_delay_max": "365 days"}');
SELECT queue_push_batch('year of retries', ARRAY['"waits"', '"free"', '"head waits"', '"behind it"'], ARRAY[NULL, NULL, 'p', 'p']);
SELECT lease_id AS lease FROM queue_pop('year of retries', partition => '') \gset
SELECT queue_nack(:lease);
SELECT lease_id AS lease FROM queue_pop('year of retries', partition => 'p') \gset
SELECT queue_nack(:lease, retry_after => interval '365 days');

-- Dedup ids of a waiting, a finished and a delayed message, and one id in two partitions.
SELECT pg_temp.make('year of dedup', '{"dedup_window": "365 days"}');
INSERT INTO fixture.dedup SELECT 'year of dedup', p, d, queue_push('year of dedup', to_json(d), p, d, deliver_at => t)
FROM (VALUES ('done', 'finished', NULL), ('', 'same', NULL), ('p', 'same', NULL), ('p', 'später', '2200-01-01+00'::timestamptz)) v (p, d, t);
SELECT FROM queue_pop('year of dedup', partition => 'done', auto_ack => true);

-- Every option, privileges, another owner, pauses, a new name, and a name that was used before.
SELECT queue_create('options', '{"lease": "90 s", "retry_limit": 7, "retry_delay": "1500 ms", "retry_delay_max": "2 h", "dead_letters": false,
  "dedup_window": "10 min", "ordered": true, "retention": "36500 days", "retention_bytes": "10 GB", "consumed_retention": "3 days",
  "max_bytes": 123456789, "delay": "5 min", "partition_idle": "36500 days", "compression_level": 9}');
SELECT queue_set('options', 'retry_limit', '-1'), queue_set('options', 'dedup_window', '2 h');
SELECT pg_temp.make('granted'), queue_push('granted', '"for the reader"');
SELECT queue_owner('granted', 'keeper'), queue_grant('granted', 'writer', 'push, manage'), queue_grant('granted', 'reader', 'pop');
SELECT queue_revoke('granted', 'writer', 'manage'), queue_grant('plain', '-', 'push');
SELECT pg_temp.make('paused'), queue_push('paused', '"held"');
SELECT queue_pause('paused', 'both');
SELECT pg_temp.make('old name'), queue_push('old name', '"renamed"');
SELECT queue_rename('old name', 'Neuer "Näme"');
SELECT pg_temp.make('again'), queue_push('again', '"of the dropped queue"');
SELECT queue_drop('again');
SELECT pg_temp.make('again'), queue_push('again', '"of the second queue"');

-- The users' own objects that depend on those of the extension.
CREATE VIEW fixture.backlog AS SELECT queue, ready FROM qlog_stat_queues;
CREATE VIEW fixture.waiting AS SELECT payload FROM queue_peek('again');
CREATE FUNCTION fixture.send(body jsonb) RETURNS uuid LANGUAGE sql RETURN queue_push('empty', body);
CREATE VIEW fixture.next AS SELECT payload FROM queue_pop('empty', lease => interval '1 min', auto_ack => true);

-- Several files of 1 MB in each queue. In "rewritten" a few messages keep files that are otherwise finished.
SELECT pg_temp.make('rolled', '{"compression_level": 0}'), pg_temp.make('rewritten', '{"compression_level": 0}');
SELECT pg_temp.make('year of closed files', '{"compression_level": 0, "dedup_window": "365 days"}');
SELECT format($$SELECT queue_push('rolled', to_json(%1$s || repeat(' rolled', 15000)), 'p' || %1$s %% 3)$$, g) FROM generate_series(1, 55) g \gexec
SELECT format($$SELECT queue_push('rewritten', to_json(%1$s || repeat(' gone', 20000)), 'bulk'), queue_push('rewritten', '%1$s', 'kept')$$, g)
FROM generate_series(1, 35) g \gexec
SELECT format($$INSERT INTO fixture.dedup VALUES (%2$L, '', 'id %1$s', queue_push(%2$L, to_json(repeat(' dedup', 40000)), NULL, 'id %1$s'))$$,
              g, 'year of closed files') FROM generate_series(1, 6) g \gexec
SELECT FROM queue_pop('rewritten', 35, partition => 'bulk', auto_ack => true);
