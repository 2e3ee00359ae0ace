-- Delivers events to many receivers, each in order. The worker is webhooks.py or webhooks.mjs.

CREATE TABLE receivers (id text PRIMARY KEY, url text NOT NULL, failing_since timestamptz, error text);
SELECT queue_create('webhooks', '{"retry_limit": -1}');

INSERT INTO receivers VALUES ('shop', 'https://shop.example/hook');
SELECT queue_push('webhooks', '{"type": "order.paid", "order": 7}', partition => 'shop');

-- The statements below are for later. This one lists the disabled receivers, which raise no alert.
SELECT id, failing_since, error, messages AS missed
FROM receivers JOIN qlog_blocked_partitions ON queue = 'webhooks' AND partition = id AND reason = 'pause';

-- Enable one again. It gets all that it has missed.
BEGIN;
UPDATE receivers SET failing_since = NULL, error = NULL WHERE id = 'shop';
SELECT queue_resume('webhooks', partition => 'shop');
COMMIT;

-- To give one up instead, stop pushing for it, and delete its events.
DELETE FROM qlog_messages WHERE queue = 'webhooks' AND partition = 'shop';
