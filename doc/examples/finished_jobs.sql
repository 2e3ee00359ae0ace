-- Search the messages that a queue keeps by consumed_retention, and run a finished job again.
-- This uses the queue "receipts" and the table "receipt" of doc/howto/inspect.md, and needs the privilege pop.

-- The search reads each partition in slices of 500, because one large result would go to a temporary file. Use smaller
-- slices for payloads above 8 kB. Its time grows with the number of kept messages, so add a condition on p.partition if you can.
-- To search for any text, test strpos(m.payload::text, 'ann@example.org') > 0. The text must be as it was pushed, with its spaces.
-- Jobs with a priority and no partition have no common positions. Read those with queue_peek(queue, '', 0, NULL, 2147483647).
SET statement_timeout = '10 s';
SELECT m.payload,
  coalesce((SELECT min(state) FROM qlog_messages AS u WHERE u.queue = p.queue AND u.message_id = m.message_id), 'ended')
FROM qlog_stat_partitions AS p,
  generate_series(p.next_position, p.first_position + 1, -500) AS upto,
  queue_peek(p.queue, p.partition, greatest(upto - 500, p.first_position),
             NULL, least(500, upto - p.first_position)::int) AS m
WHERE p.queue = 'receipts' AND m.position < upto AND m.payload->>'order' = '17'
LIMIT 50;
-- => {"order": 17}|ended

-- To run a finished job again, push its payload as a new message. EVERY CONSUMER GROUP GETS IT.
-- Leave out the dedup id, or the push may be ignored as a duplicate. If the job was a member of a flow, remove its header qlog_flow.
UPDATE receipt SET job = (
  SELECT queue_push('receipts', payload, partition => partition, headers => headers)
  FROM queue_peek_message('receipts', job))
WHERE order_id = 17;
SELECT payload FROM qlog_messages WHERE queue = 'receipts'; -- => {"order": 17}
