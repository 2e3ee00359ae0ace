-- Sets up a router in front of two qlog servers, its nodes. See doc/operations/several-servers.md#the-router.
--
-- The router needs qlog's files, PL/Proxy 2.10 and PostgreSQL 15.4 or newer. Add qlog to shared_preload_libraries on the
-- router and on its standbys, and restart them. Then run this there as a superuser, with your hosts and passwords.
--
-- The foreign server must be named qlog. p0 and p1 are the nodes 0 and 1; never renumber them. Keep the TCP options, because
-- PL/Proxy ignores connect_timeout. PgBouncer refuses "options", so if the nodes are behind it, set the roles' search_path
-- on the nodes instead. Each session of the router keeps its own connections to the nodes, so a pooler is advisable.

CREATE SCHEMA qlog;
GRANT USAGE ON SCHEMA qlog TO PUBLIC;
ALTER DATABASE shop SET search_path = public, qlog;
CREATE EXTENSION qlog_router SCHEMA qlog CASCADE;
CREATE SERVER qlog FOREIGN DATA WRAPPER plproxy OPTIONS (
    modular_mapping '1',
    p0 'host=a1,a2 dbname=shop options=-csearch_path=public,qlog target_session_attrs=read-write tcp_user_timeout=10000 keepalives_idle=5 keepalives_interval=1',
    p1 'host=b1,b2 dbname=shop options=-csearch_path=public,qlog target_session_attrs=read-write tcp_user_timeout=10000 keepalives_idle=5 keepalives_interval=1');
CREATE USER MAPPING FOR postgres SERVER qlog OPTIONS (password '...');
CREATE USER MAPPING FOR app SERVER qlog OPTIONS (password '...');
GRANT USAGE ON FOREIGN SERVER qlog TO app;
SELECT qlog_router.spread('{0,1}');

-- What differs from a single server:
--
-- Transactions
-- - After a ROLLBACK, a lease lasts until it expires. A lease id works on any router.
-- - A read-only transaction can change queues.
-- - A batch, a queue_transaction or a strict queue_ack_all that spans nodes fails with 0A000.
-- - If a node is down, calls that need it fail with XX000, and may have committed.
--
-- Runners
-- - The runner's retry_delay is not used, steps do not work, and deleting a message does not signal its handler.
-- - on_death misses a job that dies of a conflict, or whose last lease expires.
--
-- A queue on several nodes
-- - A pop returns the messages of one node. Options, a group's own limits and back-offs apply to each node separately.
-- - A push that creates the queue does so on one node only, and without the options of queue_declare.
-- - The nodes commit a change of the queue independently. If a call fails, repeat it. If a rename fails, finish it directly
--   on the nodes.
-- - To drop a group without "force", all nodes must agree first. Each logs its trial as an error.
-- - Messages never move between nodes, so a rename or a redrive to another queue needs both names on the same nodes.
-- - A pop that waits on several nodes polls every 50 ms, and ignores qlog.max_pop_wait. queue_wait polls every 200 ms.
--
-- Arguments and sessions
-- - A duration in a varchar needs a cast, and a role must be passed as text.
-- - Before PostgreSQL 17, write queue_release(lease_id, NULL, 'infinity') with all three arguments.
-- - queue_next acknowledges before it checks its arguments.
-- - Settings are not forwarded, so write a time zone in start_at. The nodes must keep the DateStyle ISO.
-- - The role in queue_owner must exist on the router too.
--
-- Views
-- - Only qlog_queues, qlog_stat_queues, qlog_stat_consumer_groups and qlog_dead_letters exist, with their main columns.
--   They need all nodes, so monitor the nodes directly.
