-- Removes all messages of the partition "customer-17" from every queue of this database. Other partitions keep their
-- messages, their order and their dead letters. "Erase one customer" in doc/operations/security.md has the whole procedure.
--
-- Each statement needs a transaction of its own, so run: psql -v ON_ERROR_STOP=1 -f erase_customer.sql
-- After an error or a crash, run the whole file again.
--
-- The DELETE at the end is not enough by itself, because qlog_messages has no rows for expired messages, or for finished
-- ones that the queue still keeps. A consumer that has already received a message is not stopped, but it cannot
-- acknowledge or reject that message any more.
--
-- The script removes the whole partition, because qlog frees the disk in whole records, and a record holds messages of one
-- partition that were written together. If you remove only some messages, a payload stays for as long as another message
-- of its record is needed. An expired message stays until each group's pops have reached it. A finished one stays for
-- consumed_retention, and, if the queue uses over half of its memory, until the earlier ones of its partition are finished.
--
-- With the default settings, the payloads then leave the log files within the sum of these times. On a standby, they
-- count from the replay of the removal.
--   1 h     the queue's dedup_window, if the messages have dedup ids and dedup_until is "window"
--   1 day   qlog.reclaim_timeout
--   6 min   70 times qlog.reclaim_naptime, until the active file is closed
--   10 min  twice the sum of qlog.snapshot_interval and qlog.checkpoint_timeout
--   5 s     qlog.reclaim_naptime and the time of a copy, for each file that is rewritten
-- There is no bound while qlog.seal_age is 0 or qlog.keep_old_files is above 0, during a base backup, or for a damaged file.
-- A shorter dedup_window makes the queue forget the older dedup ids of all customers' finished messages.
-- To erase the texts of errors, qlog copies its checkpoint, which needs free space of twice that size. Without the space,
-- the errors stay, and qlog_stat_workers shows the checkpointer's error.
--
-- Another role would miss the queues on which it has no privilege.
DO $$ BEGIN
    IF current_setting('is_superuser') = 'off' THEN RAISE 'only a superuser sees all queues'; END IF;
END $$;

-- Remove the delayed messages.
SELECT queue_cancel_delayed(queue, partition)
FROM qlog_stat_partitions WHERE partition = 'customer-17';

-- End the leases, retries and postponements in every consumer group.
SELECT queue_seek(queue, consumer_group, partition, to_end => true)
FROM qlog_stat_partitions JOIN qlog_stat_consumer_groups USING (queue) WHERE partition = 'customer-17';

-- Remove the ready, expired and finished messages.
SELECT queue_purge(queue, partition)
FROM qlog_stat_partitions WHERE partition = 'customer-17';

-- Remove the dead letters.
DELETE FROM qlog_messages WHERE partition = 'customer-17';
