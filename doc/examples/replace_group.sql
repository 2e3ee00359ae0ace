-- Move a service from the consumer group "billing" of the queue "orders" to the new group "invoicing", without losing or
-- repeating a message. To replace the default group, write '' for the old name. Run the steps one by one.
--
-- If nobody has ever read the default group, and it has no jobs of flows, you need no pause. In one transaction,
-- subscribe the new group at 'oldest', and drop the default group with force => true.

-- 1. Pause the pushes. They fail during the pause, so the producers must be able to try again.
SELECT queue_pause('orders', 'push');

-- 2. Let the old workers finish all messages, including delayed ones and dead letters, until this count is 0. Then stop them.
SELECT count(*) FROM qlog_messages WHERE queue = 'orders' AND consumer_group = 'billing'; -- => 0

-- 3. Swap the groups in one transaction. If it fails, the old group still has work, and nothing has changed.
--    The new group does not inherit the limits of the old one.
SELECT queue_subscribe('orders', 'invoicing', 'new'), queue_unsubscribe('orders', 'billing'), queue_resume('orders', 'push');
