-- The option numbered: every kind of push takes the next number.
CREATE FUNCTION pg_temp.n(id uuid) RETURNS bigint LANGUAGE sql AS $$ SELECT ('x' || right(id::text, 12))::bit(48)::bigint $$;
SELECT queue_create('num', '{"numbered": true}'), queue_create('num plain');
SELECT pg_temp.n(id), substr(id::text, 15, 1) AS version FROM queue_push('num', '1') id;
SELECT pg_temp.n(id) FROM queue_push_batch('num', ARRAY['2', '3']) id;
SELECT pg_temp.n(queue_push('num', '4', 'key', delay => '1 h')) AS delayed, pg_temp.n(queue_push('num', '5', dedup_id => 'x')) AS first;
SELECT pg_temp.n(queue_push('num', '6', dedup_id => 'x')) AS duplicate;

-- A rollback leaves a gap.
BEGIN;
SAVEPOINT s;
SELECT pg_temp.n(queue_push('num', '7'));
ROLLBACK TO s;
SELECT pg_temp.n(queue_push('num', '8'));
COMMIT;
SELECT pg_temp.n(message_id), payload FROM qlog_messages WHERE queue = 'num' ORDER BY 1;

-- The transaction that creates a queue counts for itself.
BEGIN;
SELECT queue_create('num new', '{"numbered": true}');
SELECT pg_temp.n(queue_push('num new', '1')), pg_temp.n(queue_push('num new', '2'));
COMMIT;
SELECT pg_temp.n(queue_push('num new', '3'));

-- Calls by id find such messages. A role that may only push could guess the ids of others.
SELECT message_id AS id FROM qlog_messages WHERE queue = 'num' AND payload::text = '2' \gset
CREATE ROLE regress_num_pusher;
SELECT queue_grant('num', 'regress_num_pusher', 'push');
SET ROLE regress_num_pusher;
SELECT outcome(format($$SELECT queue_delete('num', '{%s}')$$, :'id'));
SELECT outcome(format($$SELECT queue_cancel('num', %L::uuid)$$, :'id'));
RESET ROLE;
SELECT pg_temp.n(id) FROM queue_delete('num', ARRAY[:'id'::uuid]) id;

-- An import gets a new number, and an unnumbered queue keeps the id.
CREATE TEMP TABLE exported OF qlog_export_row;
INSERT INTO exported SELECT * FROM queue_export('num new');
SELECT count(queue_import('num', m, NULL)), count(queue_import('num plain', m, NULL)) FROM exported AS m;
SELECT queue, array_agg(pg_temp.n(message_id) ORDER BY pg_temp.n(message_id)) FROM qlog_messages WHERE queue IN ('num', 'num plain') GROUP BY 1 ORDER BY 1;

-- An existing queue may have messages without numbers.
SELECT outcome($$SELECT queue_set('num plain', 'numbered', 'true')$$);

-- A numbered queue stays one.
SELECT outcome($$SELECT queue_set('num', 'numbered', 'false')$$);
SELECT outcome($$SELECT queue_reset('num', 'numbered')$$);

SELECT queue_drop('num'), queue_drop('num new'), queue_drop('num plain');
DROP ROLE regress_num_pusher;
