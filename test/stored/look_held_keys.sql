-- The part of look.sql and look_dump.sql that prints the messages of paused and refused keys.
SELECT EXISTS (SELECT FROM qlog_queues WHERE queue = 'paused key') AS with_held_keys \gset
\if :with_held_keys
SELECT 'held key', queue, partition, state, payload, attempt, last_error, CASE WHEN visible_at > now() THEN visible_at END FROM qlog_messages
WHERE queue IN ('paused key', 'year of refused keys') ORDER BY queue, message_id;
\endif
