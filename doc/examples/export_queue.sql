-- Writes the unfinished messages and the dead letters of the queue "orders" to orders.csv, for import_queue.sql.
-- Do not save that file from a spreadsheet, which may change its numbers, times and empty strings.

-- Wait after this until the queue's leases have ended. Otherwise the export may miss a job that a push replaces meanwhile.
SELECT queue_pause('orders', 'both');

-- An export has the messages of one consumer group, so let all groups catch up first.
SET client_min_messages = warning;
\copy (SELECT * FROM queue_export('orders') UNION ALL SELECT * FROM queue_export('orders', dead_letters => true)) TO 'orders.csv' (FORMAT csv, HEADER)
