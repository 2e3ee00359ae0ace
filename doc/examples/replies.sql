-- Send a request to another service, and wait for its reply.
--
-- All callers share one queue of replies. Each reply goes to a partition that is named after the id of its request, so a
-- caller receives only its own. But a role that may pop can read all replies. At high rates, use one partition for each
-- calling process.
--
-- If a caller gives up, retention removes its reply unread. qlog_health then has the critical finding unread_removed for a
-- day, which does no harm in this queue. Exempt the queue from the alerts QlogRetentionNear and QlogUnreadMessagesRemoved.

SELECT queue_create('requests'), queue_create('replies', '{"retention": "10 min", "partition_idle": "1 min"}');

-- The caller must commit its request before it waits.
SELECT queue_push('requests', '{"double": 21}', ttl => '5 min') AS mine \gset

-- The service replies and acknowledges in one transaction.
SELECT queue_push('replies', to_json(2 * (payload->>'double')::int), partition => message_id::text), queue_ack(lease_id, ARRAY[message_id])
FROM queue_pop('requests', 10);

-- The caller waits. Its partition need not exist yet.
SELECT payload FROM queue_pop('replies', partition => :'mine', wait => '5 s', auto_ack => true); -- => 42
