-- What releases after 1.0-f6931f8 can store beyond fill.sql, in the same session.
SELECT pg_temp.make('in the wal', '{"replication": "wal", "notify": true, "auto_subscribe": true}');
SELECT queue_push('in the wal', g::text, 'p') FROM generate_series(1, 3) g;
SELECT queue_push('in the wal', '4');
BEGIN; CREATE TABLE fixture.witness (); SELECT queue_push('in the wal', '5'); COMMIT;
SELECT FROM queue_pop('in the wal', partition => 'p', auto_ack => true);
SELECT pg_temp.make('local', '{"replication": "none"}'), queue_push('local', '"written once"');

-- A queue that was copied when its replication was switched on.
SELECT pg_temp.make('switched', '{"replication": "none"}');
SELECT queue_push_batch('switched', ARRAY['"finished"', '"dead"', '"nacked"', '"fresh"'], ARRAY['p', 'p', 'p', 'p']);
SELECT FROM queue_pop('switched', auto_ack => true);
SELECT queue_reject(lease_id, reason => 'before the switch') FROM queue_pop('switched');
SELECT lease_id AS lease FROM queue_pop('switched') \gset
SELECT queue_nack(:lease);
SELECT queue_set('switched', 'replication', 'wal');

-- A time to live, a message that was handed back, a ready one that was cancelled, and a batch that came back together.
SELECT pg_temp.make('newer');
SELECT queue_push('newer', '"lives long"', 'ttl', ttl => interval '36500 days');
INSERT INTO fixture.delayed SELECT 'newer', queue_push('newer', '"late, with a ttl"', deliver_at => t, ttl => interval '36500 days'), t
FROM (VALUES ('2100-01-01+00'::timestamptz)) v (t);
SELECT queue_push('newer', '"released"', 'released');
SELECT lease_id AS lease FROM queue_pop('newer', partition => 'released') \gset
SELECT queue_release(:lease);
SELECT queue_push('newer', '"cancelled"', 'cancelled') AS id, queue_push('newer', '"stays"', 'cancelled') \gset
SELECT queue_cancel('newer', :'id');
SELECT queue_push_batch('newer', ARRAY['1', '2', '3']);
BEGIN; SELECT FROM queue_pop('newer', 3, partition => ''); ROLLBACK;

-- Imported messages, and a foreign table.
SELECT pg_temp.make('imported');
CREATE TABLE fixture.ledger (message_id uuid PRIMARY KEY);
SELECT queue_import('imported', m, 'fixture.ledger') FROM queue_export('attempts') m;
CREATE FOREIGN TABLE fixture.loader (payload json) SERVER queue_copy OPTIONS (queue 'imported');
INSERT INTO fixture.loader VALUES ('"copied"');

-- A cursor whose row is cut into blocks: every second one of 700 messages is finished.
SELECT pg_temp.make('blocks');
SELECT queue_push_batch('blocks', array_agg(g::text)) FROM generate_series(1, 700) g;
SELECT min(lease_id) AS lease, array_agg(message_id) FILTER (WHERE "position" % 2 = 0) AS ids FROM queue_pop('blocks', 700) \gset
SELECT queue_ack(:lease, :'ids');
SELECT queue_release(:lease);

-- Partitions that go to sleep.
SELECT pg_temp.make('sleepers');
SELECT queue_push_batch('sleepers', array_agg(g::text), array_agg('key ' || g % 400)) FROM generate_series(1, 500) g;

SELECT pg_temp.make('year of traces', '{"trace_every": 1}');
SELECT queue_push('year of traces', '"traced"') AS id \gset
SELECT lease_id AS lease FROM queue_pop('year of traces') \gset
SELECT queue_trace('year of traces', :'id', 'a note'), queue_ack(:lease);
