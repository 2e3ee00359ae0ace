-- Imports the file of export_queue.sql in another database. It needs the privileges push and manage.
-- To give the new queue the options of the old one, create it with the statements that queue_definitions() returns there.
-- Dead letters are imported as ordinary messages, so they get a queue of their own.
--
-- A message keeps its id, partition, content, times, attempts and dedup id. Retention, ages and retry_limit count from
-- the import, and a message that was waiting for a retry is due at once. A message that was released with a delay keeps
-- its due time, and delays those behind it in an ordered partition. A sleeping long job does not delay them.
SELECT queue_create('new_orders'), queue_create('dead_orders');
CREATE TABLE incoming OF qlog_export_row;
CREATE TABLE imported (message_id uuid PRIMARY KEY);
\copy incoming FROM 'orders.csv' (FORMAT csv, HEADER MATCH)

-- queue_import records each message id in the table "imported", in the transaction of the push, and skips the ids that
-- are there. So you can repeat this statement after a failure. Use a new table for each move.
SELECT count(*) FILTER (WHERE added) FROM (
  SELECT queue_import(CASE state WHEN 'dead' THEN 'dead_orders' ELSE 'new_orders' END, m, ledger => 'imported') AS added
  FROM incoming AS m ORDER BY ordinal) AS i;
