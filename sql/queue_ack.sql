-- An ack takes effect at COMMIT. Whole lease, or some of its messages.
SELECT count(*) FROM queue_push_batch('ack', ARRAY['1', '2', '3', '4', '5', '6']);
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('ack', 4) GROUP BY lease_id \gset
BEGIN;
SELECT queue_ack(:lease_id);
SELECT leased, acked FROM depth WHERE queue = 'ack';
ROLLBACK;
SELECT leased, acked FROM depth WHERE queue = 'ack';
SELECT queue_ack(:lease_id, (:'ids'::uuid[])[1:2]);
SELECT ready, leased, acked FROM depth WHERE queue = 'ack';
-- Repeats count once, ids of nobody are ignored, what is done already is done.
SELECT queue_ack(:lease_id, ARRAY[(:'ids'::uuid[])[3], (:'ids'::uuid[])[3], (:'ids'::uuid[])[1], gen_random_uuid()]);
SELECT queue_ack(:lease_id, '{}');
SELECT queue_ack(:lease_id, ARRAY[gen_random_uuid()]);
SELECT outcome(format('SELECT queue_ack(%s, ARRAY[NULL]::uuid[])', :lease_id));
SELECT queue_ack(:lease_id);
SELECT queue_ack(:lease_id);
SELECT queue_ack(0), queue_ack(1), queue_ack(-1);
SELECT ready, leased, acked FROM depth WHERE queue = 'ack';
SELECT payload FROM queue_peek('ack');

-- Twice in one transaction counts once; a savepoint takes its part back.
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('ack', 2) GROUP BY lease_id \gset
BEGIN;
SELECT queue_ack(:lease_id, (:'ids'::uuid[])[1:1]);
SELECT queue_ack(:lease_id);
SELECT queue_ack(:lease_id);
ROLLBACK;
BEGIN;
SELECT queue_ack(:lease_id, (:'ids'::uuid[])[1:1]);
SAVEPOINT a;
SELECT queue_ack(:lease_id);
ROLLBACK TO a;
COMMIT;
SELECT leased, acked FROM depth WHERE queue = 'ack';

-- By ids when another session has popped: the ids are read from the log.
SELECT queue_ack(:lease_id, :'ids'::uuid[]);
SELECT count(*) FROM queue_push_batch('ack 2', ARRAY['1', '2', '3', '4']);
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('ack 2', 4) GROUP BY lease_id \gset
\c -
SELECT queue_ack(:lease_id, (:'ids'::uuid[])[2:3]);
SELECT leased, acked FROM depth WHERE queue = 'ack 2';
-- The others run out or are given back, and come again.
SELECT queue_nack(:lease_id);
SELECT "position", attempt, payload FROM queue_pop('ack 2', 4);

-- Pop and ack in one transaction, with a table.
CREATE TABLE done (i int);
SELECT count(*) FROM queue_push_batch('ack 3', ARRAY['1', '2', '3']);
BEGIN;
WITH taken AS MATERIALIZED (SELECT * FROM queue_pop('ack 3', 10)), work AS (INSERT INTO done SELECT payload::text::int FROM taken)
SELECT queue_ack(lease_id) FROM taken GROUP BY lease_id;
ROLLBACK;
SELECT count(*) FROM done;
SELECT ready, leased, acked FROM depth WHERE queue = 'ack 3';
BEGIN;
WITH taken AS MATERIALIZED (SELECT * FROM queue_pop('ack 3', 10)), work AS (INSERT INTO done SELECT payload::text::int FROM taken)
SELECT queue_ack(lease_id) FROM taken GROUP BY lease_id;
COMMIT;
SELECT count(*) FROM done;
SELECT ready, leased, acked FROM depth WHERE queue = 'ack 3';
DROP TABLE done;

-- auto_ack: acknowledged with the transaction.
SELECT count(*) FROM queue_push_batch('ack 4', ARRAY['1', '2', '3']);
BEGIN;
SELECT payload FROM queue_pop('ack 4', 2, auto_ack => true);
ROLLBACK;
SELECT ready, leased, acked FROM depth WHERE queue = 'ack 4';
SELECT payload, attempt FROM queue_pop('ack 4', 2, auto_ack => true);
SELECT ready, leased, acked FROM depth WHERE queue = 'ack 4';
SELECT count(*) FROM qlog_leases WHERE queue = 'ack 4';

-- Strict: all that is named, or nothing and QL001.
SELECT count(*) FROM queue_push_batch('ack strict', ARRAY['1', '2', '3', '4']);
SELECT lease_id, array_agg(message_id ORDER BY "position") AS ids FROM queue_pop('ack strict', 3) GROUP BY lease_id \gset
SELECT replace(outcome(format('SELECT queue_ack(%s, %L::uuid[], strict => true)', :lease_id, (:'ids'::uuid[])[1:2] || '00000000-0000-0000-0000-000000000001'::uuid)), :'lease_id', 'LEASE');
SELECT replace(outcome(format('SELECT queue_ack(%s, %L::uuid[], true)', :lease_id, '{}')), :'lease_id', 'LEASE');
SELECT outcome($$SELECT queue_ack(42, strict => true)$$), queue_ack(42, strict => false), queue_ack(42, strict => NULL);
SELECT ready, leased, acked FROM depth WHERE queue = 'ack strict';
SELECT queue_ack(:lease_id, (:'ids'::uuid[])[1:1] || (:'ids'::uuid[])[1:2], strict => true);
BEGIN;
SELECT queue_ack(:lease_id, (:'ids'::uuid[])[3:3], true);
SELECT left(outcome(format('SELECT queue_ack(%s, %L::uuid[], true)', :lease_id, (:'ids'::uuid[])[3:3])), 5) AS twice;
COMMIT;
-- Acknowledged whole, it can be repeated, as without strict.
SELECT queue_ack(:lease_id, strict => true), queue_ack(:lease_id, (:'ids'::uuid[])[1:1], strict => true);
SELECT ready, leased, acked FROM depth WHERE queue = 'ack strict';

-- Many leases in one call.
SELECT count(*) FROM queue_push_batch('ack many', ARRAY['1', '2', '3', '4', '5', '6'], ARRAY['a', 'a', 'b', 'c', 'd', 'd']);
SELECT array_agg(DISTINCT lease_id) AS leases FROM generate_series(1, 4) AS i, LATERAL (SELECT * FROM queue_pop('ack many', 2 + 0 * i, max_partitions => 1)) AS p \gset
SELECT cardinality(:'leases'::bigint[]);
SELECT outcome(format('SELECT queue_ack_all(%L::bigint[] || 42::bigint, strict => true)', :'leases'));
SELECT outcome(statement) FROM unnest(ARRAY['SELECT queue_ack_all(NULL)', 'SELECT queue_ack_all(ARRAY[NULL]::bigint[])', 'SELECT queue_ack_all(ARRAY[NULL, 42]::bigint[])']) AS statement;
SELECT leased, acked FROM depth WHERE queue = 'ack many';
BEGIN;
SELECT queue_ack_all(:'leases'::bigint[]);
ROLLBACK;
SELECT queue_ack_all(:'leases'::bigint[] || 42::bigint || :'leases'::bigint[]), queue_ack_all('{}'), queue_ack_all('{}', strict => true);
SELECT ready, leased, acked FROM depth WHERE queue = 'ack many';
-- A parameter without a type is a lease id, and so is a literal.
PREPARE untyped AS SELECT queue_ack($1), queue_ack($1, $2), queue_ack($1, $2, $3);
SELECT parameter_types FROM pg_prepared_statements WHERE name = 'untyped';
DEALLOCATE untyped;
SELECT queue_ack('42'), queue_ack(lease_id => '42');
