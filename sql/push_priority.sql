-- The argument writes the header, in each form of a push. Other headers keep their bytes.
SELECT count(queue_push('argument', '1')), count(queue_push('argument', '2', priority => NULL)),
       count(queue_push('argument', '3', priority => -100)), count(queue_push('argument', '4'::text, priority => 0)),
       count(queue_push('argument', '5'::json, headers => E' { }\n', priority => 1::smallint)),
       count(queue_push('argument', '6'::jsonb, headers => '{"a":  1.50, "b": {}}', priority => 2::bigint)),
       count(queue_push('argument', '\x07'::bytea, priority => '100')),
       count(queue_push('argument', '8', headers => '{"qlog_priority": 99}', priority => -1));
SELECT count(*) FROM queue_push_batch('argument', '{9,10}', headers => ARRAY['{"c": 1}', NULL], priority => 3);
SELECT count(*) FROM queue_push_batch_bytea('argument', ARRAY['\x11'::bytea], priority => 4);
SELECT count(*) FROM queue_push_batch_json('argument', '[12]', headers => '{"qlog_priority": 5}');
SELECT count(queue_transaction('[{"op": "push", "queue": "argument", "payload": 13, "priority": 6},
                                 {"op": "push", "queue": "argument", "payload": 14, "priority": -2, "headers": {"d": 1}}]'));
SELECT popped.* FROM generate_series(1, 15) AS n,
    LATERAL (SELECT payload, payload_bytes, headers FROM queue_pop('argument', least(n, 1), auto_ack => true)) AS popped;

-- A bad priority changes nothing. It does not even create the queue.
CREATE FUNCTION pg_temp.state_of(call text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE 'SELECT ' || call;
    RETURN 'done';
EXCEPTION WHEN OTHERS THEN
    RETURN SQLSTATE;
END $$;
SELECT call, pg_temp.state_of(call) FROM unnest(ARRAY[
    $$queue_push('refused', '1', priority => 101)$$,
    $$queue_push('refused', '1', priority => -101)$$,
    $$queue_push('refused', '1', priority => 4294967296)$$,
    $$queue_push('refused', '1', headers => '[{}]', priority => 1)$$,
    $$queue_push('refused', '1', headers => '"}"', priority => 1)$$,
    $$queue_push('refused', '1', headers => 'null', priority => 1)$$,
    $$queue_push_batch('refused', '{1}', priority => 101)$$,
    $$queue_push_batch('refused', '{}', priority => 101)$$,
    $$queue_push_batch_bytea('refused', '{a}', priority => -101)$$,
    $$queue_transaction('[{"op": "push", "queue": "refused", "payload": 1, "priority": 101}]')$$,
    $$queue_transaction('[{"op": "push", "queue": "refused", "payload": 1, "priority": 1.5}]')$$,
    $$queue_transaction('[{"op": "push", "queue": "refused", "payload": 1, "priority": "1"}]')$$,
    $$queue_transaction('[{"op": "push", "queue": "refused", "payload": 1, "priority": 99999999999999999999}]')$$,
    $$schedule_set('refused', 'daily', '0 0 * * *', headers => '{"qlog_priority": 101}')$$]) AS call;
SELECT count(*) FROM qlog_queues WHERE queue = 'refused';

-- A bad header fails like any other bad message.
SELECT call, pg_temp.state_of(call) FROM unnest(ARRAY[
    $$queue_push('argument', '1', headers => '{"qlog_priority": "high"}')$$,
    $$queue_push_batch('argument', '{1,2}', headers => '{NULL,7}', priority => 1)$$,
    $$queue_push_batch('argument', '{1,2}', headers => ARRAY[NULL, '{"qlog_priority": 1.5}'])$$,
    $$queue_push_batch_json('argument', '[1]', headers => '{"qlog_priority": 101}')$$,
    $$queue_transaction('[{"op": "push", "queue": "argument", "payload": 1, "headers": {"qlog_priority": true}}]')$$]) AS call;
SELECT count(*) FROM qlog_messages WHERE queue = 'argument';
SELECT queue_push('refused', '1', priority => 101);
SELECT queue_push('refused', '1', headers => '[]', priority => 1);

-- A tick has the priority in the headers of its schedule.
SELECT count(queue_push('argument', '"plain"'));
BEGIN;
SELECT schedule_set('argument', 'yearly', '0 0 1 1 *', '"tick"', headers => '{"qlog_priority": 7}', paused => true);
SELECT count(schedule_run('argument', 'yearly'));
SELECT schedule_drop('argument', 'yearly');
COMMIT;
SELECT payload FROM queue_pop('argument', auto_ack => true);
SELECT queue_drop('argument');
