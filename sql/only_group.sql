-- A redrive reaches the consumer group that failed, and no other unless only_group is false.
CREATE FUNCTION taken(g text) RETURNS text LANGUAGE sql AS
$$ SELECT string_agg(payload::text || '/' || attempt, ' ') FROM queue_pop('one', 100, g, auto_ack => true) $$;
SELECT queue_create('one', '{"consumed_retention": "1 h"}'), queue_create('one b'), queue_subscribe('one', 'mail'), queue_subscribe('one', 'audit');
SELECT count(queue_push('one', i::text, 'k')) FROM generate_series(1, 3) i;
SELECT taken(NULL), taken('audit');
SELECT queue_reject(min(lease_id)) FROM queue_pop('one', 3, 'mail');
SELECT queue_redrive('one', 'mail', 2, only_group => true);
SELECT queue_push('one', '4', 'k') IS NOT NULL AS id;
SELECT g, (SELECT string_agg(payload::text, ' ') FROM queue_export('one', consumer_group => g)) FROM unnest('{mail,audit}'::text[]) g;
SELECT taken(NULL), taken('audit');
-- It can die again, and then go to all.
SELECT payload, queue_reject(lease_id) FROM queue_pop('one', 1, 'mail');
SELECT taken('mail');
SELECT payload, "position", attempts FROM qlog_dead_letters WHERE queue = 'one';
SELECT queue_redrive('one', consumer_group => 'mail', batch => 1::bigint, only_group => false);
SELECT taken(NULL), taken('mail'), taken('audit');
-- A seek gives the group another id, and the others still pass over its copies. So does a new group.
SELECT queue_redrive('one', 'mail', NULL, to_queue => NULL, only_group => true);
SELECT queue_seek('one', 'mail', to_position => 0), queue_seek('one', 'audit', to_position => 0), queue_subscribe('one', 'late', 'oldest');
SELECT taken('mail'), taken('audit'), taken('late');
-- The default group, and a pop that finds nothing but the copies of others.
SELECT queue_push('one', '5', 'k') IS NOT NULL AS id;
SELECT queue_reject(min(lease_id)) FROM queue_pop('one', 10);
SELECT taken('mail'), taken('audit'), taken('late');
SELECT queue_redrive('one', only_group => true);
SELECT taken(NULL), taken('mail'), taken('audit'), taken('late');
SELECT depth, dead, dropped, pushed FROM qlog_stat_queues WHERE queue = 'one';
SELECT queue_redrive('one', to_queue => 'one b', only_group => true);
-- Each form has that default. Another queue gives the message to all its groups.
SELECT queue_push('one', '6', 'k') IS NOT NULL AS id, queue_subscribe('one b', 'second');
SELECT taken(NULL), taken('audit'), queue_reject(lease_id) FROM queue_pop('one', 1, 'mail');
SELECT queue_redrive('one', 'mail');
SELECT taken(NULL), taken('audit'), queue_reject(lease_id) FROM queue_pop('one', 1, 'mail');
SELECT queue_redrive('one', 'mail', 1::bigint, to_queue => 'one');
SELECT taken(NULL), taken('audit'), queue_reject(lease_id) FROM queue_pop('one', 1, 'mail');
SELECT queue_redrive('one', 'mail', only_group => NULL);
SELECT taken(NULL), taken('audit'), queue_reject(lease_id) FROM queue_pop('one', 1, 'mail');
SELECT queue_redrive('one', 'mail', 1::bigint, to_queue => 'one b');
SELECT consumer_group, payload FROM qlog_messages WHERE queue = 'one b' ORDER BY 1;
-- The calls of version 1.0 still find one function.
PREPARE untyped AS SELECT queue_redrive($1, $2, $3, $4, $5);
EXECUTE untyped('one', NULL, NULL, '{}', NULL);
SELECT queue_redrive('one'), queue_redrive('one', NULL, NULL), queue_redrive(queue => 'one', batch => 1);
DEALLOCATE untyped;
SELECT queue_drop('one'), queue_drop('one b');
DROP FUNCTION taken;

-- A successor that starts at the oldest message gets the copy of a lone default group.
SELECT count(queue_push('succeeded', '1'));
SELECT queue_reject(lease_id) FROM queue_pop('succeeded');
SELECT queue_redrive('succeeded');
SELECT queue_subscribe('succeeded', 'successor', 'oldest'), queue_unsubscribe('succeeded', '', force => true);
SELECT count(*) FILTER (WHERE position = 1) AS copies FROM queue_pop('succeeded', 9, consumer_group => 'successor');
SELECT queue_drop('succeeded');
