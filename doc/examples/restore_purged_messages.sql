-- Pushes the messages that export_purged_messages.sql has written back into the queue "orders", on the original server.
-- It needs the privileges push and manage. Drop both tables afterwards, and also before the next consumer group.
--
-- The messages keep their order, but come behind those that were pushed since the purge. A retry is due at once.
-- A message whose dedup id a newer message has taken is left out.
CREATE TABLE purged OF qlog_export_row;
CREATE TABLE restored (message_id uuid PRIMARY KEY);
\copy purged FROM 'orders.csv' (FORMAT csv, HEADER MATCH)

-- The table "restored" records which messages are back, so you can repeat this statement after a failure.
SELECT count(*) FILTER (WHERE added) FROM (
  SELECT queue_restore('orders', m, ledger => 'restored') AS added
  FROM purged AS m ORDER BY ordinal) AS r;
