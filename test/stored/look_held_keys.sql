-- The part of look.sql and look_dump.sql that prints the messages of paused and refused keys.
SELECT EXISTS (SELECT FROM qlog_queues WHERE queue = 'paused key') AS with_held_keys \gset
\if :with_held_keys
SELECT 'held key', queue, partition, state, payload, attempt FROM qlog_messages WHERE queue = 'paused key' ORDER BY message_id;

-- A refusal waits for a day at most, so its state is not printed.
SELECT 'held key', queue, partition, payload, attempt FROM qlog_messages WHERE queue = 'last refusal' ORDER BY message_id;
\endif
