-- Writes the messages that a purge of the queue "orders" has removed to orders.csv. Run it on a temporary server whose
-- recovery has paused right before the purge, as "Restore a purged queue" in doc/operations/backup.md describes.
--
-- If the purge's line in the server log names a partition, add that partition to the inner condition.
-- If the queue has several consumer groups, export and restore once for each, beginning with the one that was furthest
-- behind. Name the group in both places: as consumer_group => 'slow' in queue_export, and in the condition.
-- Without a WAL archive, a base backup alone also gives you the messages that were finished between it and the purge.
\copy (SELECT * FROM queue_export('orders') WHERE message_id IN (SELECT message_id FROM qlog_messages WHERE queue = 'orders' AND consumer_group = '' AND state IN ('ready', 'retrying'))) TO 'orders.csv' (FORMAT csv, HEADER)
