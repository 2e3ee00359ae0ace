-- Rebalances the cluster of citus_worker_queues.sql, with the procedures of citus_move_shard.sql. Run it on the coordinator.
--
-- citus_rebalance_start, rebalance_table_shards and citus_drain_node move shards without pausing the pops of the new worker.
-- They lose no job, but they can reorder jobs. So this script lets the rebalancer only plan the moves. If it fails, repeat it.

-- ## Rebalance
\set ON_ERROR_STOP on \\
CALL finish_move();
SELECT format('CALL move_shard(%s, %L, %s)', shardid, targetname, targetport)
FROM get_rebalance_table_shards_plan('orders') WHERE table_name = 'orders'::regclass \gexec
