-- Adds a worker to the cluster of citus_worker_queues.sql, and gives it the queue before it gets shards.
--
-- First start the node, with "sh citus_start_nodes.sh 9703". Then run this on the coordinator. If you use runners, start one
-- for the new worker. Do not use citus_promote_clone_and_rebalance: a clone has a copy of the queues and handlers, so each
-- pending job would run twice.

-- ## Add a worker
SELECT citus_add_node('127.0.0.1', 9703);
SELECT replicate_reference_tables();
SELECT on_worker('127.0.0.1', 9703, 'SELECT set_up_worker()');
