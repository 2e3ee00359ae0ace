-- The part of look.sql and look_dump.sql that prints the settings of groups, and a dead letter that an UPDATE has made.
SELECT EXISTS (SELECT FROM qlog_queues WHERE queue = 'group settings') AS with_group_settings \gset
\if :with_group_settings
SELECT 'settings of a group', queue, key, value FROM qlog_queues, jsonb_each(group_options) WHERE queue = 'group settings' ORDER BY key;
SELECT 'made dead', queue, state, payload FROM qlog_messages WHERE queue = 'made dead' ORDER BY message_id;
\endif
