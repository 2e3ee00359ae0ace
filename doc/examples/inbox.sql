-- Do a job's work in a transaction that takes part in a two-phase commit. Run outbox.sql first, which sends the message.
--
-- A transaction that pops or acknowledges cannot be prepared. So the consumer commits its pop first, and acknowledges after
-- COMMIT PREPARED. If it fails in between, the job is delivered again, and a table of message ids, the inbox, tells whether
-- the work is done. While the transaction of an earlier delivery is still prepared, the INSERT waits for its end.
--
-- Delete a row of the inbox once its message can no longer be delivered again.

CREATE TABLE inbox (message_id uuid PRIMARY KEY, done_at timestamptz DEFAULT now());
SELECT lease_id, message_id FROM queue_pop('transfers', wait => '5 s') \gset \\

BEGIN;
INSERT INTO inbox VALUES (:'message_id') ON CONFLICT DO NOTHING RETURNING 'new'; -- => new
-- Do the work here, but only if the INSERT has returned a row.
PREPARE TRANSACTION 'receive';
COMMIT PREPARED 'receive';
SELECT queue_ack(:lease_id); -- => 1
