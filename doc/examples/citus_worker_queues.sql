-- A queue on each Citus worker: each push and each job is a transaction of one worker. See doc/operations/several-servers.md.
--
-- Start the nodes with citus_start_nodes.sh, and run this script on the coordinator:
-- psql -h 127.0.0.1 -p 9700 -U postgres -f citus_worker_queues.sql shop

-- ## Set up the cluster
--
-- Citus copies extensions, tables and functions to the workers, including workers that you add later.
SELECT citus_set_coordinator_host('127.0.0.1', 9700);
SELECT citus_add_node('127.0.0.1', 9701), citus_add_node('127.0.0.1', 9702);
CREATE EXTENSION IF NOT EXISTS qlog_own_schema CASCADE;  -- This also copies an existing one.

CREATE TABLE orders (tenant int, id int, total numeric, PRIMARY KEY (tenant, id));
CREATE TABLE invoices (tenant int, number int, order_id int, reminders int DEFAULT 0, PRIMARY KEY (tenant, number));
SELECT create_distributed_table('orders', 'tenant', shard_count => 6);
SELECT create_distributed_table('invoices', 'tenant', colocate_with => 'orders');

-- Whether the tenant's rows are on this node. After a write to them, the answer holds until COMMIT.
CREATE FUNCTION is_here(tenant int) RETURNS boolean LANGUAGE sql AS $$
  SELECT EXISTS (SELECT FROM pg_dist_placement JOIN pg_dist_local_group USING (groupid)
                 WHERE shardid = get_shard_id_for_distribution_column('orders', tenant)) $$;

-- Runs a statement on one worker, where it commits at once, and raises its error.
CREATE FUNCTION on_worker(host text, port int, command text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE answer record;
BEGIN
  SELECT * INTO answer FROM master_run_on_worker(ARRAY[host], ARRAY[port], ARRAY[command], false);
  IF NOT answer.success THEN RAISE 'worker %:%: %', host, port, answer.result; END IF;
  RETURN answer.result;
END $$;

-- ## Consume on each worker
--
-- This handler numbers each tenant's invoices. Its two calls of is_here matter only for a job whose tenant has moved away.
-- Citus would commit that job's rows before its ack, so a crash could repeat the job. A write to a reference table makes
-- Citus commit both together, in two phases. That write also waits until the previous transaction that wrote to the
-- reference table has committed on all nodes. Each job therefore sees the rows of the job before it.
--
-- For work outside the database, start a runner for each worker in place of the handler, and connect it directly to that
-- worker. Begin and end each job's transaction with the same check of is_here.
CREATE TABLE two_phase (id int PRIMARY KEY);
SELECT create_reference_table('two_phase');
INSERT INTO two_phase VALUES (1);
GRANT UPDATE ON two_phase TO PUBLIC;  -- Or to each role that runs jobs.

CREATE FUNCTION bill(job jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  customer int := job->>'tenant';
  latest int;
BEGIN
  IF NOT is_here(customer) THEN UPDATE two_phase SET id = 1; END IF;
  SELECT coalesce(max(number), 0) INTO latest FROM invoices WHERE tenant = customer;
  INSERT INTO invoices VALUES (customer, latest + 1, (job->>'order')::int);
  IF NOT is_here(customer) THEN UPDATE two_phase SET id = 1; END IF;  -- The tenant may have just left.
END $$;

-- Citus does not copy queues, their grants or their handlers, so create them on each worker. Add queue_grant here for the
-- application's role. These options retry a job for about a day, so that it outlasts the outage of a node.
CREATE FUNCTION set_up_worker() RETURNS void LANGUAGE sql AS $$
  SELECT queue_create('billing', '{"retry_delay": "1 s", "retry_delay_max": "1 min", "retry_limit": 1500}', if_not_exists => true);
  SELECT handler_set('billing', 'bill') $$;
SELECT on_worker(node_name, node_port::int, 'SELECT set_up_worker()') FROM citus_get_active_worker_nodes();

-- ## Push with a tenant's rows
--
-- Citus delegates a call of this function to the tenant's worker, where the row and the message commit together. The push()
-- of the packages would run on the coordinator instead. The tenant is the partition, so its jobs run in order.
--
-- Citus delegates only a call that is a statement of its own, with constants or parameters as arguments. Inside BEGIN, the
-- function also needs force_delegation. Any other call, such as "SELECT place_order(...) FROM carts", runs on the
-- coordinator, and fails there with 42704. Do not create the queue there, although the error's hint suggests it.
--
-- Repeat a call if its connection is lost, or if a worker fails or a shard moves during the call. It then fails with 08006,
-- with 40001, or with XX000 and a message from Citus, such as "could not commit transaction for shard" or "cannot execute a
-- distributed query".
CREATE FUNCTION place_order(tenant int, id int, total numeric) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO orders VALUES (tenant, id, total) ON CONFLICT DO NOTHING;
  IF NOT FOUND THEN RETURN; END IF;  -- The call is a repetition.
  PERFORM queue_push('billing', jsonb_build_object('tenant', tenant, 'order', id), partition => tenant::text);
  IF NOT is_here(tenant) THEN RAISE serialization_failure USING MESSAGE = 'the tenant is on another worker'; END IF;
END $$;
SELECT create_distributed_function('place_order(int, int, numeric)', 'tenant', colocate_with => 'orders', force_delegation => true);

SELECT place_order(1, 1, 20);
BEGIN;
SELECT place_order(2, 1, 30);
COMMIT;

-- ## Tick once for the cluster
--
-- A schedule on each worker would fire once for each worker. To fire only once, put the schedule on the coordinator, with a
-- queue and a handler of its own. The handler's changes on all workers commit with its ack.
CREATE FUNCTION remind() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  UPDATE invoices SET reminders = reminders + 1;
END $$;
SELECT queue_create('reminders');
SELECT handler_set('reminders', 'remind'), schedule_set('reminders', 'weekly', '0 6 * * MON');

-- ## Watch all nodes
--
-- This query returns a row for each node, with the depth of its queues and the findings of qlog_health. If a node is down,
-- "success" is false and "result" has the error. Run it as a member of pg_monitor, because other roles may get nulls.
SELECT nodename, nodeport, success, result
FROM run_command_on_all_nodes($$ SELECT jsonb_build_object(
       'depth', (SELECT jsonb_object_agg(queue, depth) FROM qlog_stat_queues),
       'health', (SELECT jsonb_agg(concat_ws(' ', severity, finding, queue)) FROM qlog_health)) $$)
JOIN pg_dist_node USING (nodeid) ORDER BY nodeid;

-- ## What fails
--
-- Citus prepares a worker's transaction when the distributed transaction writes to more than one node, and qlog refuses
-- PREPARE TRANSACTION. So these fail with 0A000, and change nothing:
--
-- - A transaction with a delegated push that also writes to another worker or to a reference table. Use a transaction for
--   each tenant, or a queue on the coordinator.
-- - A transaction that uses queues both on a worker and on the coordinator. Use the queues of one node.
-- - COPY, or a change on several workers, if a trigger of the table pushes. Insert the rows of one tenant in each
--   transaction, or load without the trigger. Citus allows such a trigger only with citus.enable_unsafe_triggers.
-- - DROP EXTENSION qlog or DROP OWNED, if that would drop queues on workers. First call queue_drop on each worker.
--
-- Citus treats "SELECT queue_push(...) FROM orders" as a read, and so any function that pushes in such a SELECT.
-- Inside BEGIN or a handler it fails with 0A000, unless the transaction has already written on the same connection, because
-- the COMMIT would succeed even if a worker had lost the messages. Elsewhere each shard commits its pushes at once, with a
-- warning. That is safe for a single statement about one tenant. With several shards, or in a function, the messages stay
-- even if the rest fails.
