-- Send messages from a transaction that takes part in a two-phase commit. The server needs max_prepared_transactions above 0.
--
-- A transaction that pushes cannot be prepared. So it inserts its messages into a table, the outbox. Once a second,
-- an SQL handler deletes the committed rows and pushes them, each exactly once. inbox.sql has the consumer's side.
--
-- THE OUTBOX DOES NOT KEEP THE ORDER OF COMMITS. A message arrives about a second late, so a direct push can overtake it,
-- and rows that are relayed together arrive in the order of their inserts. A partition keeps its order only if all its
-- messages go through the outbox, and each transaction begins after the previous one has committed.
-- A row that cannot be pushed holds up the whole outbox.

CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, payload json NOT NULL, partition text);
CREATE FUNCTION relay() RETURNS void LANGUAGE sql AS $$
  WITH taken AS (DELETE FROM outbox RETURNING *)
  SELECT queue_push('transfers', payload, partition => partition) FROM taken ORDER BY id $$;
SELECT queue_create('transfers'), handler_set('relays', 'relay'), schedule_set('relays', 'outbox', '1 second', skip_unfinished => true);

BEGIN;
INSERT INTO outbox (payload, partition) VALUES ('{"amount": 5}', 'ann');
PREPARE TRANSACTION 'send';
COMMIT PREPARED 'send';
