-- A redrive with only_group reaches the consumer group that failed, and no other.
CREATE FUNCTION taken(g text) RETURNS text LANGUAGE sql AS
$$ SELECT string_agg(payload::text || '/' || attempt, ' ') FROM queue_pop('fan', 100, g, auto_ack => true) $$;
SELECT queue_create('fan'), queue_create('spare'), queue_subscribe('fan', 'mail'), queue_subscribe('fan', 'audit');
SELECT count(queue_push('fan', i::text, 'k')) FROM generate_series(1, 3) i;
SELECT taken(NULL), taken('audit');
SELECT queue_reject(min(lease_id)) FROM queue_pop('fan', 3, 'mail');
SELECT queue_redrive('fan', 'mail', 2, only_group => true);
SELECT queue_push('fan', '4', 'k') IS NOT NULL AS id;
SELECT g, (SELECT string_agg(payload::text, ' ') FROM queue_export('fan', consumer_group => g)) FROM unnest('{mail,audit}'::text[]) g;
SELECT taken(NULL), taken('audit');
-- It can die again, and then go to all.
SELECT payload, queue_reject(lease_id) FROM queue_pop('fan', 1, 'mail');
SELECT taken('mail');
SELECT payload, "position", attempts FROM qlog_dead_letters WHERE queue = 'fan';
SELECT queue_redrive('fan', consumer_group => 'mail', batch => 1::bigint, only_group => false);
SELECT taken(NULL), taken('mail'), taken('audit');
-- A seek gives the group another id, and the others still pass over its copies. So does a new group.
SELECT queue_redrive('fan', 'mail', NULL, NULL, NULL, true);
SELECT queue_seek('fan', 'mail', to_position => 0), queue_seek('fan', 'audit', to_position => 0), queue_subscribe('fan', 'late', 'oldest');
SELECT taken('mail'), taken('audit'), taken('late');
-- The default group, and a pop that finds nothing but the copies of others.
SELECT queue_push('fan', '5', 'k') IS NOT NULL AS id;
SELECT queue_reject(min(lease_id)) FROM queue_pop('fan', 10);
SELECT taken('mail'), taken('audit'), taken('late');
SELECT queue_redrive('fan', only_group => true);
SELECT taken(NULL), taken('mail'), taken('audit'), taken('late');
SELECT depth, dead, dropped, pushed FROM qlog_stat_queues WHERE queue = 'fan';
SELECT queue_redrive('fan', to_queue => 'spare', only_group => true);
-- The calls of version 1.0 still find one function.
PREPARE untyped AS SELECT queue_redrive($1, $2, $3, $4, $5);
EXECUTE untyped('fan', NULL, NULL, NULL, NULL);
SELECT queue_redrive('fan'), queue_redrive('fan', NULL, NULL), queue_redrive(queue => 'fan', batch => 1);
DEALLOCATE untyped;
SELECT queue_drop('fan'), queue_drop('spare');
DROP FUNCTION taken;
