-- Removes a worker from the cluster of citus_worker_queues.sql, with the procedures of citus_move_shard.sql.
-- Run it on the coordinator. If it fails, remove the cause and repeat it.

-- ## Move the shards of orders
--
-- This includes the tables that are colocated with it.
\set ON_ERROR_STOP on \\
CALL finish_move();
SELECT citus_set_node_property('127.0.0.1', 9701, 'shouldhaveshards', false);
SELECT format('CALL move_shard(%s, %L, %s)', shardid, targetname, targetport)
FROM get_rebalance_table_shards_plan('orders', drain_only => true) WHERE table_name = 'orders'::regclass \gexec

-- ## Move the other shards
--
-- This statement does nothing while a shard of orders is left.
SELECT citus_drain_node('127.0.0.1', 9701)
WHERE NOT EXISTS (SELECT FROM get_rebalance_table_shards_plan('orders', drain_only => true));

-- ## Remove the worker
--
-- citus_remove_node abandons a worker's messages silently, so this block removes the worker only if it has none left.
--
-- It may still have delayed messages, dead letters and long jobs. Let the long jobs finish, and redrive or purge the dead
-- letters. If you cannot wait for the delayed messages, export them, import them into the queue "billing" of any other
-- worker, and drop the old queue (doc/operations/backup.md). Connect directly to each of the two workers for that.
DO $$
BEGIN
  IF on_worker('127.0.0.1', 9701, 'SELECT EXISTS (SELECT FROM qlog_messages)')::boolean THEN
    RAISE 'the worker still has messages';
  END IF;
  PERFORM citus_remove_node('127.0.0.1', 9701);
END $$;
