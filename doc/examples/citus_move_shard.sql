-- Moves a shard in the cluster of citus_worker_queues.sql, and keeps its tenants' jobs in order. Run it on the coordinator.
--
-- Messages do not move with a shard. The old worker still runs the jobs that it has, but newer jobs on the new worker could
-- overtake them. So move_shard pauses the pops of the new worker, and finish_move resumes them when the older jobs are done.
-- Pushes continue during the pause. All jobs of the new worker wait, including while the shard is copied.
-- The older jobs write to two_phase, so they need all nodes. While any node is down, they fail and are retried.
--
-- The rest of a moving tenant's work stays on the old worker:
--
-- - Delayed messages run there when they are due, perhaps at the same time as a job of the tenant on the new worker.
-- - Dead letters must be redriven there, and then run out of order.
-- - Long jobs finish there, so send their events there. The move waits even for a sleeping job in a tenant's partition, so
--   push long jobs without a partition.
-- - The new worker does not know the dedup ids. Recognize a repetition by a key in the tenant's rows, as place_order does.
-- - If a job pushes further jobs with queue_push, they go to the worker on which that job runs.

-- ## Define the procedures
--
-- Each table that moves needs a primary key, and each partition of "billing" must be a tenant's number. If you have several
-- ordered queues, name each in both procedures.
CREATE TABLE moving (host text, port int);  -- The worker that a move has paused.

CREATE PROCEDURE finish_move() LANGUAGE plpgsql AS $$
DECLARE target record;
BEGIN
  DELETE FROM moving RETURNING * INTO target;
  IF NOT FOUND THEN RETURN; END IF;

  -- If a crash has interrupted the move's commit, let all workers learn where the shard is.
  PERFORM on_worker(nodename, nodeport, 'SELECT recover_prepared_transactions()') FROM pg_dist_node WHERE groupid = 0;

  -- Wait while another worker has a job in line for a tenant who has left it.
  WHILE EXISTS (
    SELECT FROM citus_get_active_worker_nodes()
    WHERE (node_name, node_port) <> (target.host, target.port) AND on_worker(node_name, node_port::int, $q$
      SELECT EXISTS (SELECT FROM qlog_messages
                     WHERE queue = 'billing' AND partition <> '' AND position IS NOT NULL AND state <> 'dead'
                       AND NOT is_here(partition::int)) $q$)::boolean)
  LOOP
    PERFORM pg_sleep(0.5);
  END LOOP;

  -- Wait until the rows of the last such job have committed.
  PERFORM on_worker(target.host, target.port, 'UPDATE two_phase SET id = 1');
  PERFORM on_worker(target.host, target.port, $q$ SELECT queue_resume('billing', 'pop') $q$);
END $$;

CREATE PROCEDURE move_shard(shard bigint, host text, port int) LANGUAGE plpgsql AS $$
BEGIN
  CALL finish_move();
  INSERT INTO moving SELECT * FROM citus_get_active_worker_nodes() WHERE (node_name, node_port) = (host, port);
  IF NOT FOUND THEN RAISE '%:% is not a worker', host, port; END IF;
  COMMIT;
  LOCK moving IN SHARE MODE;  -- No other session can end the pause during the copy.
  PERFORM on_worker(host, port, $q$ SELECT queue_pause('billing', 'pop') $q$);
  PERFORM citus_move_shard_placement(shard, nodename, nodeport, host, port)
  FROM pg_dist_shard_placement WHERE shardid = shard AND (nodename, nodeport) <> (host, port);
  COMMIT;
  CALL finish_move();
END $$;

-- ## Move a shard
--
-- This moves the shard of tenant 1 to the worker of citus_add_worker.sql. Run one move at a time, and not inside BEGIN.
-- If a move fails, the new worker may stay paused. Remove the cause and repeat the call, or end the pause with
-- "CALL finish_move()".
CALL move_shard(get_shard_id_for_distribution_column('orders', 1), '127.0.0.1', 9703);
