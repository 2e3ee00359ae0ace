-- qlog_router 1.0: the queue functions of qlog, routed to several primaries by PL/Proxy (doc/operations/router.md).
--
-- The primaries, called nodes, are the partitions p0, p1, ... of the PL/Proxy server "qlog". Each public function chooses its
-- nodes and calls its twin in the schema qlog_router, which runs the real function there. The twins are generated at the end
-- of this file. Everything runs with the caller's rights and user mapping.
--
-- A remote call commits on its own. A call that promises "all or nothing" for messages is therefore refused if it spans nodes.
\echo Use "CREATE EXTENSION qlog_router" to load this file. \quit

CREATE SCHEMA qlog_router;
GRANT USAGE ON SCHEMA qlog_router TO PUBLIC;

-- Finding the node

CREATE TABLE qlog_router.placements (queue text COLLATE "C" PRIMARY KEY, nodes int[] NOT NULL);
COMMENT ON TABLE qlog_router.placements IS
'Lists the nodes of the queues that were placed explicitly.
The row with the empty name lists the nodes over which all other queues are spread.
Change the table only with spread() and place().';
GRANT SELECT ON qlog_router.placements TO PUBLIC;
SELECT pg_catalog.pg_extension_config_dump('qlog_router.placements', '');

-- hashtext() depends on the byte order of the machine, and a placement must outlive the router's machine.
CREATE FUNCTION qlog_router.choose(nodes int[], name text) RETURNS int LANGUAGE sql STABLE AS $$
	SELECT nodes[1 + ('x' || left(encode(sha256(convert_to(coalesce(name, ''), 'UTF8')), 'hex'), 7))::bit(28)::int % cardinality(nodes)]
$$;

-- This function is volatile so that a call that has waited for spread() or place() sees the new placement.
CREATE FUNCTION qlog_router.nodes_of(queue text, partition text DEFAULT NULL) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
	placement qlog_router.placements;
BEGIN
	SELECT * INTO placement FROM qlog_router.placements AS p WHERE p.queue IN (nodes_of.queue, '') ORDER BY p.queue DESC LIMIT 1;
	IF NOT FOUND THEN
		RAISE object_not_in_prerequisite_state USING MESSAGE = 'the router has no node for this queue',
			DETAIL = format('Queue "%s" is not placed, and queues are not spread by name.', queue),
			HINT = 'Call qlog_router.spread() with the numbers of the nodes.';
	END IF;
	RETURN CASE WHEN placement.queue = '' THEN ARRAY[qlog_router.choose(placement.nodes, queue)]
		WHEN partition IS NOT NULL THEN ARRAY[qlog_router.choose(placement.nodes, partition)]
		ELSE placement.nodes END;
END $$;
COMMENT ON FUNCTION qlog_router.nodes_of(text, text) IS
'Returns the nodes that hold a queue, whether or not it exists.
A partition has exactly one node; NULL means all partitions, and the empty string the
  default one.
Errors: 55000 (spread was never called).';

-- Returns the one node of an atomic call, as an array.
CREATE FUNCTION qlog_router.sole_node(nodes int[]) RETURNS int[] LANGUAGE plpgsql AS $$
BEGIN
	IF nodes[1] <> ANY (nodes) THEN
		RAISE feature_not_supported USING MESSAGE = 'an atomic call cannot span several nodes',
			DETAIL = format('It needs the nodes %s. Nothing was done.', ARRAY(SELECT DISTINCT unnest(nodes) ORDER BY 1)),
			HINT = 'Group the work by qlog_router.nodes_of(), or place the queues on one node.';
	END IF;

	-- An empty or malformed call names no node. Any node can answer it.
	RETURN ARRAY[coalesce(nodes[1], 0)];
END $$;

-- Returns the one node of a batch, as an array.
CREATE FUNCTION qlog_router.batch_node(queue text, partitions text[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
	nodes int[] := qlog_router.nodes_of(queue);
BEGIN
	IF cardinality(nodes) = 1 OR coalesce(cardinality(partitions), 0) = 0 THEN
		RETURN ARRAY[qlog_router.choose(nodes, '')];
	END IF;
	RETURN qlog_router.sole_node(ARRAY(SELECT qlog_router.choose(nodes, p) FROM unnest(partitions) AS p));
END $$;

-- Returns the nodes of a queue whose messages are about to appear under another name. They must be found there too.
CREATE FUNCTION qlog_router.common_nodes(queue text, other text) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
	nodes int[] := qlog_router.nodes_of(queue);
BEGIN
	IF queue IS NOT NULL AND other IS NOT NULL AND qlog_router.nodes_of(other) <> nodes THEN
		RAISE feature_not_supported USING MESSAGE = 'messages cannot move between nodes',
			DETAIL = format('Queue "%s" is on %s, and queue "%s" is on %s.', queue, nodes, other, qlog_router.nodes_of(other)),
			HINT = format('Call qlog_router.place(%L, %L) first.', other, nodes);
	END IF;
	RETURN nodes;
END $$;

-- Lease ids. A node's own id has 57 bits (LEASE_ID_BITS in src/pg/message/pop_take.c). The six bits above them hold the node's number.

CREATE FUNCTION qlog_router.routed_lease(node int, lease_id bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
	SELECT (node::bigint << 57) | lease_id
$$;

CREATE FUNCTION qlog_router.lease_node(lease_id bigint) RETURNS int LANGUAGE sql IMMUTABLE AS $$
	SELECT ((coalesce(lease_id, 0) >> 57) & 63)::int
$$;
COMMENT ON FUNCTION qlog_router.lease_node(bigint) IS
'Returns the node of a lease that was taken through the router.
The result for NULL is 0.';

CREATE FUNCTION qlog_router.local_lease(lease_id bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
	SELECT lease_id & ~(63::bigint << 57)
$$;
COMMENT ON FUNCTION qlog_router.local_lease(bigint) IS
'Returns the id under which a lease is known on its node.
The result for NULL is NULL.';

-- Changing placements

CREATE FUNCTION qlog_router.nodes() RETURNS SETOF int LANGUAGE sql STABLE AS $$
	SELECT substring(o.option_name FROM '\d+$')::int
	FROM pg_catalog.pg_foreign_server AS s, pg_catalog.pg_options_to_table(s.srvoptions) AS o
	WHERE s.srvname = 'qlog' AND o.option_name ~ '^(p|partition_)\d+$' ORDER BY 1
$$;
COMMENT ON FUNCTION qlog_router.nodes() IS
'Returns the numbers of all nodes of the server "qlog".
Its option p0 is node 0, p1 is node 1, and so on.';

CREATE FUNCTION qlog_router.sees_all_queues() RETURNS SETOF boolean LANGUAGE plproxy AS $$
	CLUSTER 'qlog'; RUN ON ALL; SELECT pg_catalog.pg_has_role('pg_monitor', 'usage');
$$;

-- Checks a list of nodes and returns it sorted. Locks out all routed calls, so that no queue is created during the change.
CREATE FUNCTION qlog_router.begin_change(nodes int[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
	known int[] := ARRAY(SELECT n FROM qlog_router.nodes() AS n WHERE n < 64);
BEGIN
	IF (cardinality(nodes) > 0 AND nodes <@ known) IS NOT TRUE THEN
		RAISE invalid_parameter_value USING MESSAGE = 'invalid list of nodes',
			DETAIL = format('The server "qlog" has the usable nodes %s.', known),
			HINT = 'Name at least one of them. Nodes are the options p0 to p63 of the server.';
	END IF;
	IF false IN (SELECT * FROM qlog_router.sees_all_queues()) THEN
		RAISE insufficient_privilege USING MESSAGE = 'permission denied to change placements',
			DETAIL = 'The mapped role cannot see all queues, so some could become unreachable.',
			HINT = 'Grant pg_monitor to that role on every node.';
	END IF;
	LOCK TABLE qlog_router.placements;
	RETURN ARRAY(SELECT DISTINCT unnest(nodes) ORDER BY 1);
END $$;

CREATE FUNCTION qlog_router.spread(nodes int[]) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
	sorted int[] := qlog_router.begin_change(nodes);
	pinned bigint;
BEGIN
	INSERT INTO qlog_router.placements
	SELECT q.queue, array_agg(q.node ORDER BY q.node) FROM @extschema@.qlog_queues AS q GROUP BY q.queue
	HAVING array_agg(q.node) <> ARRAY[qlog_router.choose(sorted, q.queue)]
	ON CONFLICT DO NOTHING;
	GET DIAGNOSTICS pinned = ROW_COUNT;
	INSERT INTO qlog_router.placements VALUES ('', sorted) ON CONFLICT (queue) DO UPDATE SET nodes = sorted;
	RETURN pinned;
END $$;
COMMENT ON FUNCTION qlog_router.spread(int[]) IS
'Spreads new queues over these nodes by a hash of their names, from COMMIT on.
Existing queues stay where they are, and get a placement if the hash would miss them.
It waits for running calls, and returns the number of new placements.
Errors: 22023 (NULL, empty or unknown nodes), 42501.';

CREATE FUNCTION qlog_router.place(queue text, nodes int[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	sorted int[] := qlog_router.begin_change(nodes);
	present int[] := ARRAY(SELECT q.node FROM @extschema@.qlog_queues AS q WHERE q.queue = place.queue ORDER BY 1);
BEGIN
	IF coalesce(queue, '') = '' THEN
		RAISE invalid_name USING MESSAGE = 'invalid queue name', DETAIL = 'The name is NULL or empty.',
			HINT = 'Use qlog_router.spread() for the queues that are not placed.';
	END IF;
	IF present NOT IN ('{}', sorted) THEN
		RAISE object_in_use USING MESSAGE = format('queue "%s" cannot be placed on other nodes', queue),
			DETAIL = format('It exists on %s, and the router does not move messages.', present),
			HINT = 'Empty and drop the queue first, or use a new name.';
	END IF;
	INSERT INTO qlog_router.placements VALUES (queue, sorted) ON CONFLICT ON CONSTRAINT placements_pkey DO UPDATE SET nodes = sorted;
END $$;
COMMENT ON FUNCTION qlog_router.place(text, int[]) IS
'Places a queue on one node, or splits it by partition over several, from COMMIT on.
It waits for running calls.
Call queue_create afterwards.
Errors: 55006 (the queue exists on other nodes), 22023 (NULL, empty or unknown nodes),
  42602 (NULL or empty name), 42501.';

REVOKE ALL ON FUNCTION qlog_router.begin_change(int[]), qlog_router.spread(int[]), qlog_router.place(text, int[]) FROM PUBLIC;

-- Queues and consumer groups: these functions run on every node of the queue.

CREATE FUNCTION queue_create(queue text, options jsonb DEFAULT '{}', if_not_exists boolean DEFAULT false)
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_or(r) FROM qlog_router.queue_create(qlog_router.nodes_of(queue), queue, options, if_not_exists) AS r);
END $$;

CREATE FUNCTION queue_drop(queue text, if_exists boolean DEFAULT false)
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_or(r) FROM qlog_router.queue_drop(qlog_router.nodes_of(queue), queue, if_exists) AS r);
END $$;

CREATE FUNCTION queue_set(queue text, option text, value text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_set(qlog_router.nodes_of(queue), queue, option, value);
END $$;

CREATE FUNCTION queue_reset(queue text, option text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_reset(qlog_router.nodes_of(queue), queue, option);
END $$;

CREATE FUNCTION queue_pause(queue text, side text DEFAULT 'both')
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_pause(qlog_router.nodes_of(queue), queue, side);
END $$;

CREATE FUNCTION queue_resume(queue text, side text DEFAULT 'both')
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_resume(qlog_router.nodes_of(queue), queue, side);
END $$;

CREATE FUNCTION queue_owner(queue text, new_owner regrole)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_owner(qlog_router.nodes_of(queue), queue, new_owner);
END $$;

CREATE FUNCTION queue_grant(queue text, role text, privilege text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_grant(qlog_router.nodes_of(queue), queue, role, privilege);
END $$;

CREATE FUNCTION queue_revoke(queue text, role text, privilege text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_revoke(qlog_router.nodes_of(queue), queue, role, privilege);
END $$;

CREATE FUNCTION queue_subscribe(queue text, consumer_group text, start_at text DEFAULT 'new')
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_or(r) FROM qlog_router.queue_subscribe(qlog_router.nodes_of(queue), queue, consumer_group, start_at) AS r);
END $$;

CREATE FUNCTION queue_unsubscribe(queue text, consumer_group text)
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_or(r) FROM qlog_router.queue_unsubscribe(qlog_router.nodes_of(queue), queue, consumer_group) AS r);
END $$;

CREATE FUNCTION has_queue_privilege(role text, queue text, privilege text)
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_and(r) FROM qlog_router.has_queue_privilege(qlog_router.nodes_of(queue), role, queue, privilege) AS r);
END $$;

CREATE FUNCTION has_queue_privilege(queue text, privilege text)
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_and(r) FROM qlog_router.has_queue_privilege(qlog_router.nodes_of(queue), queue, privilege) AS r);
END $$;

CREATE FUNCTION queue_rename(queue text, new_name text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_rename(qlog_router.common_nodes(queue, new_name), queue, new_name);
END $$;

CREATE FUNCTION queue_seek(queue text, consumer_group text, partition text DEFAULT NULL, to_position bigint DEFAULT NULL,
                           to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM qlog_router.queue_seek(qlog_router.nodes_of(queue, partition),
		queue, consumer_group, partition, to_position, to_time, to_end);
END $$;

CREATE FUNCTION queue_purge(queue text, partition text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT sum(r) FROM qlog_router.queue_purge(qlog_router.nodes_of(queue, partition), queue, partition) AS r);
END $$;

CREATE FUNCTION queue_purge_dead(queue text, consumer_group text DEFAULT NULL, message_ids uuid[] DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT sum(r) FROM qlog_router.queue_purge_dead(qlog_router.nodes_of(queue), queue, consumer_group, message_ids) AS r);
END $$;

CREATE FUNCTION queue_cancel(queue text, message_id uuid)
RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT bool_or(r) FROM qlog_router.queue_cancel(qlog_router.nodes_of(queue), queue, message_id) AS r);
END $$;

CREATE FUNCTION queue_cancel_delayed(queue text, partition text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT sum(r) FROM qlog_router.queue_cancel_delayed(qlog_router.nodes_of(queue, partition), queue, partition) AS r);
END $$;

CREATE FUNCTION queue_redrive(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL, message_ids uuid[] DEFAULT NULL,
                              to_queue text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
	node int;
	moved bigint := 0;
BEGIN
	FOREACH node IN ARRAY qlog_router.common_nodes(queue, to_queue) LOOP
		moved := moved + (SELECT qlog_router.queue_redrive(ARRAY[node], queue, consumer_group, (batch - moved)::int, message_ids, to_queue));
		EXIT WHEN moved >= batch;
	END LOOP;
	RETURN moved;
END $$;

-- Pushes: these functions run on the node of the partition.

CREATE FUNCTION queue_push(queue text, payload text, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay interval DEFAULT NULL, ttl interval DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_push(qlog_router.nodes_of(queue, coalesce(partition, '')),
		queue, payload, partition, dedup_id, headers, deliver_at, delay, ttl));
END $$;

CREATE FUNCTION queue_push(queue text, payload json, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay interval DEFAULT NULL, ttl interval DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_push(qlog_router.nodes_of(queue, coalesce(partition, '')),
		queue, payload, partition, dedup_id, headers, deliver_at, delay, ttl));
END $$;

CREATE FUNCTION queue_push(queue text, payload jsonb, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay interval DEFAULT NULL, ttl interval DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_push(qlog_router.nodes_of(queue, coalesce(partition, '')),
		queue, payload, partition, dedup_id, headers, deliver_at, delay, ttl));
END $$;

CREATE FUNCTION queue_push(queue text, payload_bytes bytea, partition text DEFAULT NULL, dedup_id text DEFAULT NULL,
                           headers json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                           delay interval DEFAULT NULL, ttl interval DEFAULT NULL)
RETURNS uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_push(qlog_router.nodes_of(queue, coalesce(partition, '')),
		queue, payload_bytes, partition, dedup_id, headers, deliver_at, delay, ttl));
END $$;

CREATE FUNCTION queue_push_batch(queue text, payloads text[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                 headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                 delay interval DEFAULT NULL, ttl interval DEFAULT NULL)
RETURNS SETOF uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_push_batch(qlog_router.batch_node(queue, partitions),
		queue, payloads, partitions, dedup_ids, headers, deliver_at, delay, ttl);
END $$;

CREATE FUNCTION queue_push_batch_bytea(queue text, payloads bytea[], partitions text[] DEFAULT NULL, dedup_ids text[] DEFAULT NULL,
                                       headers text[] DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                       delay interval DEFAULT NULL, ttl interval DEFAULT NULL)
RETURNS SETOF uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_push_batch_bytea(qlog_router.batch_node(queue, partitions),
		queue, payloads, partitions, dedup_ids, headers, deliver_at, delay, ttl);
END $$;

CREATE FUNCTION queue_push_batch_json(queue text, payloads json, partition text DEFAULT NULL, headers json DEFAULT NULL,
                                      deliver_at timestamptz DEFAULT NULL, delay interval DEFAULT NULL,
                                      ttl interval DEFAULT NULL)
RETURNS SETOF uuid LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_push_batch_json(qlog_router.nodes_of(queue, coalesce(partition, '')),
		queue, payloads, partition, headers, deliver_at, delay, ttl);
END $$;

-- Reading

CREATE TYPE qlog_router.message AS (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea,
                                    headers json, dedup_id text, pushed_at timestamptz);
CREATE TYPE qlog_router.delivery AS (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea,
                                     headers json, dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz);
CREATE TYPE qlog_router.queue_delivery AS (message_id uuid, partition text, "position" bigint, attempt int, payload json, payload_bytes bytea,
                                           headers json, dedup_id text, pushed_at timestamptz, lease_id bigint, leased_until timestamptz, queue text);

CREATE FUNCTION queue_peek(queue text, partition text DEFAULT NULL, from_position bigint DEFAULT NULL, from_time timestamptz DEFAULT NULL, batch int DEFAULT 10)
RETURNS SETOF qlog_router.message LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_peek(qlog_router.nodes_of(queue, partition),
		queue, partition, from_position, from_time, batch) LIMIT coalesce(batch, 10);
END $$;

CREATE FUNCTION queue_peek_message(queue text, message_id uuid)
RETURNS SETOF qlog_router.message LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_peek_message(qlog_router.nodes_of(queue), queue, message_id);
END $$;

-- A pop returns the messages of one node, so that they have one lease. The nodes of a split queue are tried in random order:
-- first without waiting, and then in turns of 50 ms.
CREATE FUNCTION queue_pop(queue text, batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL)
RETURNS SETOF qlog_router.delivery LANGUAGE plpgsql AS $$
DECLARE
	nodes int[] := ARRAY(SELECT n FROM unnest(qlog_router.nodes_of(queue, partition)) AS n ORDER BY random());
	remaining interval := coalesce(wait, '0');
	turn interval := CASE WHEN cardinality(nodes) = 1 THEN remaining ELSE least(remaining, '0') END;
	node int;
	delivery qlog_router.delivery;
BEGIN
	LOOP
		FOREACH node IN ARRAY nodes LOOP
			turn := least(turn, remaining);
			FOR delivery IN SELECT * FROM qlog_router.queue_pop(ARRAY[node],
				queue, batch, consumer_group, partition, turn, lease, auto_ack, max_partitions, max_bytes)
			LOOP
				delivery.lease_id := qlog_router.routed_lease(node, delivery.lease_id);
				RETURN NEXT delivery;
			END LOOP;
			IF FOUND THEN
				RETURN;
			END IF;
			remaining := remaining - turn;
		END LOOP;
		EXIT WHEN remaining <= '0';
		turn := '50 ms';
	END LOOP;
END $$;

-- Queues on one node are left to that node. Queues on several nodes are polled every 50 ms.
CREATE FUNCTION queue_pop(queues text[], batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                          wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false)
RETURNS SETOF qlog_router.queue_delivery LANGUAGE plpgsql AS $$
DECLARE
	nodes int[] := ARRAY(SELECT DISTINCT unnest(qlog_router.nodes_of(q, partition)) FROM unnest(queues) AS q);
	remaining interval := coalesce(wait, '0');
	queue text;
	delivery qlog_router.queue_delivery;
BEGIN
	IF cardinality(nodes) <= 1 THEN
		FOR delivery IN SELECT * FROM qlog_router.queue_pop(qlog_router.sole_node(nodes),
			queues, batch, consumer_group, partition, wait, lease, auto_ack, max_partitions, max_bytes, fair)
		LOOP
			delivery.lease_id := qlog_router.routed_lease(nodes[1], delivery.lease_id);
			RETURN NEXT delivery;
		END LOOP;
		RETURN;
	END IF;
	LOOP
		FOR queue IN SELECT q FROM unnest(queues) WITH ORDINALITY AS u (q, n) ORDER BY CASE WHEN fair THEN random() ELSE n END LOOP
			RETURN QUERY SELECT *, queue FROM @extschema@.queue_pop(queue,
				batch, consumer_group, partition, least(wait, '0'), lease, auto_ack, max_partitions, max_bytes);
			IF FOUND THEN
				RETURN;
			END IF;
		END LOOP;
		EXIT WHEN remaining <= '0';
		PERFORM pg_sleep_for(least(remaining, '50 ms'));
		remaining := remaining - '50 ms';
	END LOOP;
END $$;

-- The arrays are made here from the rows of queue_pop. Their elements leave out NULL columns, but keep the nulls within a payload.
CREATE TYPE qlog_router.batch AS (lease_id bigint, leased_until timestamptz, messages json);
CREATE FUNCTION qlog_router.element(m anyelement, queue text) RETURNS json LANGUAGE sql STABLE SET TimeZone = UTC SET bytea_output = hex AS $$
	SELECT json_object_agg(key, value) FROM (VALUES ('message_id', to_json(m.message_id)), ('partition', to_json(m.partition)),
		('position', to_json(m.position)), ('attempt', to_json(m.attempt)), ('payload', m.payload), ('payload_bytes', to_json(m.payload_bytes)),
		('headers', m.headers), ('dedup_id', to_json(m.dedup_id)), ('queue', to_json(queue)), ('pushed_at', to_json(m.pushed_at))) AS c (key, value)
	WHERE value IS NOT NULL
$$;

CREATE FUNCTION queue_pop_json(queue text, batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                               wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL)
RETURNS SETOF qlog_router.batch LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT min(m.lease_id), min(m.leased_until), json_agg(qlog_router.element(m, NULL))
	FROM @extschema@.queue_pop(queue, batch, consumer_group, partition, wait, lease, auto_ack, max_partitions, max_bytes) AS m HAVING count(*) > 0;
END $$;

CREATE FUNCTION queue_pop_json(queues text[], batch int DEFAULT 1, consumer_group text DEFAULT NULL, partition text DEFAULT NULL,
                               wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false)
RETURNS SETOF qlog_router.batch LANGUAGE plpgsql AS $$ BEGIN
	RETURN QUERY SELECT min(m.lease_id), min(m.leased_until), json_agg(qlog_router.element(m, m.queue))
	FROM @extschema@.queue_pop(queues, batch, consumer_group, partition, wait, lease, auto_ack, max_partitions, max_bytes, fair) AS m HAVING count(*) > 0;
END $$;

-- The wait is cut into pops of a second, with a commit before each, so that no snapshot or lock grows old.
CREATE PROCEDURE queue_next(queue text, INOUT lease_id bigint DEFAULT NULL, batch int DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition text DEFAULT NULL, wait interval DEFAULT '30 s', lease interval DEFAULT NULL,
                            max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
	remaining interval := coalesce(wait, '30 s');
BEGIN
	COMMIT;
	acked := CASE WHEN lease_id IS NULL THEN 0 ELSE @extschema@.queue_ack(lease_id, NULL::uuid[], false) END;
	LOOP
		SELECT b.lease_id, b.messages INTO lease_id, messages FROM @extschema@.queue_pop_json(queue,
			batch, consumer_group, partition, least(remaining, '1 s'), lease, false, max_partitions, max_bytes) AS b;
		remaining := remaining - '1 s';
		EXIT WHEN FOUND OR remaining <= '0';
		COMMIT;
	END LOOP;
	messages := coalesce(messages, '[]');
END $$;
COMMENT ON PROCEDURE queue_next(text, bigint, int, text, text, interval, interval, int, bigint, bigint, json) IS
'Acknowledges a lease on its node, and then waits for the next batch on any node.
Errors: 2D000 (in a transaction block), and those of queue_ack and queue_pop.';

CREATE PROCEDURE queue_next(queues text[], INOUT lease_id bigint DEFAULT NULL, batch int DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition text DEFAULT NULL, wait interval DEFAULT '30 s', lease interval DEFAULT NULL,
                            max_partitions int DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair boolean DEFAULT false,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
	remaining interval := coalesce(wait, '30 s');
BEGIN
	COMMIT;
	acked := CASE WHEN lease_id IS NULL THEN 0 ELSE @extschema@.queue_ack(lease_id, NULL::uuid[], false) END;
	LOOP
		SELECT b.lease_id, b.messages INTO lease_id, messages FROM @extschema@.queue_pop_json(queues,
			batch, consumer_group, partition, least(remaining, '1 s'), lease, false, max_partitions, max_bytes, fair) AS b;
		remaining := remaining - '1 s';
		EXIT WHEN FOUND OR remaining <= '0';
		COMMIT;
	END LOOP;
	messages := coalesce(messages, '[]');
END $$;
COMMENT ON PROCEDURE queue_next(text[], bigint, int, text, text, interval, interval, int, bigint, boolean, bigint, json) IS
'Acknowledges a lease on its node, and then waits for the next batch on any node.
Errors: 2D000 (in a transaction block), and those of queue_ack and queue_pop.';

-- Returns the ready messages of a consumer group on each node.
CREATE FUNCTION qlog_router.ready(int[], text, text) RETURNS SETOF bigint LANGUAGE plproxy AS $$
	CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1);
	SELECT ready FROM qlog_stat_consumer_groups WHERE queue = $2 AND consumer_group = $3;
$$;

-- PL/Proxy cannot call a procedure, so this one polls. It commits in each round to give up its snapshot and its lock.
CREATE PROCEDURE queue_wait(queues text[], wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL) LANGUAGE plpgsql AS $$
DECLARE
	remaining interval := coalesce(wait, '30 s');
	ready bigint[];
BEGIN
	LOOP
		ready := ARRAY(SELECT (SELECT pg_catalog.sum(r) FROM qlog_router.ready(qlog_router.nodes_of(q), q, coalesce(consumer_group, '')) AS r)
			FROM pg_catalog.unnest(queues) AS q);
		IF pg_catalog.cardinality(ready) = 0 OR pg_catalog.array_position(ready, NULL) IS NOT NULL THEN
			RAISE undefined_object USING MESSAGE = pg_catalog.format('cannot wait for queue "%s"', queues[pg_catalog.array_position(ready, NULL)]),
				DETAIL = 'The queue or the consumer group does not exist, or the role may not use it.',
				HINT = 'The view qlog_stat_consumer_groups lists the groups.';
		END IF;
		COMMIT;
		EXIT WHEN 0 < ANY (ready) OR remaining <= '0';
		PERFORM pg_catalog.pg_sleep_for(least(remaining, '200 ms'));
		remaining := remaining - '200 ms';
	END LOOP;
END $$;
COMMENT ON PROCEDURE queue_wait(text[], interval, text) IS
'Sleeps until any of several queues has a ready message, or the time is over.
Errors: those of queue_wait for one queue.';

CREATE PROCEDURE queue_wait(queue text, wait interval DEFAULT '30 s', consumer_group text DEFAULT NULL) LANGUAGE plpgsql AS $$ BEGIN
	CALL @extschema@.queue_wait(ARRAY[queue], wait, consumer_group);
END $$;

-- Answers: these functions run on the node that the lease id names.

CREATE FUNCTION queue_ack(lease_id bigint, message_ids uuid[] DEFAULT NULL, strict boolean DEFAULT false)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_ack(ARRAY[qlog_router.lease_node(lease_id)],
		qlog_router.local_lease(lease_id), message_ids, "strict"));
END $$;

CREATE FUNCTION queue_nack(lease_id bigint, message_ids uuid[] DEFAULT NULL, retry_after interval DEFAULT NULL, reason text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_nack(ARRAY[qlog_router.lease_node(lease_id)],
		qlog_router.local_lease(lease_id), message_ids, retry_after, reason));
END $$;

CREATE FUNCTION queue_release(lease_id bigint, message_ids uuid[] DEFAULT NULL, delay interval DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_release(ARRAY[qlog_router.lease_node(lease_id)],
		qlog_router.local_lease(lease_id), message_ids, delay));
END $$;

CREATE FUNCTION queue_reject(lease_id bigint, message_ids uuid[] DEFAULT NULL, reason text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_reject(ARRAY[qlog_router.lease_node(lease_id)],
		qlog_router.local_lease(lease_id), message_ids, reason));
END $$;

CREATE FUNCTION queue_renew(lease_id bigint, lease interval DEFAULT NULL)
RETURNS timestamptz LANGUAGE plpgsql AS $$ BEGIN
	RETURN (SELECT qlog_router.queue_renew(ARRAY[qlog_router.lease_node(lease_id)], qlog_router.local_lease(lease_id), lease));
END $$;

CREATE FUNCTION queue_ack_all(lease_ids bigint[], strict boolean DEFAULT false)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	-- Let a node refuse a NULL before any other node has committed.
	IF lease_ids IS NULL OR EXISTS (SELECT FROM unnest(lease_ids) AS id WHERE id IS NULL) THEN
		PERFORM qlog_router.queue_ack_all('{0}', '{NULL}', "strict");
	END IF;
	IF "strict" THEN
		PERFORM qlog_router.sole_node(ARRAY(SELECT qlog_router.lease_node(id) FROM unnest(lease_ids) AS id));
	END IF;
	RETURN (SELECT coalesce(sum(r), 0)
		FROM (SELECT qlog_router.lease_node(id), array_agg(qlog_router.local_lease(id)) FROM unnest(lease_ids) AS id GROUP BY 1) AS l (node, ids),
			qlog_router.queue_ack_all(ARRAY[l.node], l.ids, "strict") AS r);
END $$;

-- Malformed operations are passed on unchanged, so that the node reports them.
CREATE FUNCTION queue_transaction(operations jsonb)
RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
	nodes int[] := '{}';
	rewritten jsonb[] := '{}';
	operation jsonb;
	lease_id bigint;
BEGIN
	IF jsonb_typeof(operations) = 'array' THEN
		FOR operation IN SELECT jsonb_array_elements(operations) LOOP
			IF jsonb_typeof(operation -> 'lease_id') IN ('number', 'string') THEN
				lease_id := operation ->> 'lease_id';
				nodes := nodes || qlog_router.lease_node(lease_id);
				operation := operation || jsonb_build_object('lease_id', qlog_router.local_lease(lease_id));
			ELSIF operation ? 'queue' THEN
				nodes := nodes || (qlog_router.nodes_of(operation ->> 'queue', coalesce(operation ->> 'partition', '')))[1];
			END IF;
			rewritten := rewritten || operation;
		END LOOP;
		operations := to_jsonb(rewritten);
	END IF;
	RETURN (SELECT qlog_router.queue_transaction(qlog_router.sole_node(nodes), operations));
END $$;

-- The twins. Each takes an array of nodes and then the arguments of its public function, and returns the rows of all these nodes.
-- PL/Proxy sends times as text, so the twins fix a format that the node cannot misread.
DO $$
DECLARE
	f record;
BEGIN
	FOR f IN SELECT p.oid::regprocedure AS signature, p.proname, oidvectortypes(p.proargtypes) AS types, p.prorettype::regtype AS result,
			(SELECT string_agg('$' || (n + 1)::text, ', ' ORDER BY n) FROM generate_series(1, p.pronargs::int) AS n) AS arguments
		FROM pg_proc AS p
		JOIN pg_depend AS d ON d.classid = 'pg_proc'::regclass::oid AND d.objid = p.oid AND d.deptype = 'e'
		JOIN pg_extension AS e ON e.oid = d.refobjid AND e.extname = 'qlog_router' AND e.extnamespace = p.pronamespace
		WHERE p.prokind = 'f'
	LOOP
		EXECUTE pg_catalog.format($twin$
			CREATE FUNCTION qlog_router.%1$I(int[], %2$s) RETURNS SETOF %3$s LANGUAGE plproxy ROWS 10
			SET DateStyle = ISO SET IntervalStyle = postgres
			AS $body$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM %1$I(%4$s); $body$;
			COMMENT ON FUNCTION %5$s IS 'Calls the function of qlog with this name on the right nodes, where it commits at once.'
			$twin$, f.proname, f.types, f.result, f.arguments, f.signature);
	END LOOP;
END $$;
COMMENT ON PROCEDURE queue_wait(text, interval, text) IS
'Sleeps until the consumer group has a ready message on any node, or the time is over.
It asks the nodes every 200 ms.
Errors: 42704 (no such queue or group), 2D000 (in a transaction block).';

-- Views: the main columns of the nodes' views, after the number of the node.
DO $$
DECLARE
	v record;
BEGIN
	FOR v IN SELECT * FROM (VALUES
		('qlog_queues', 'queue text, options jsonb, created_at timestamptz, partitions bigint, damage text, paused text'),
		('qlog_stat_queues', 'queue text, depth bigint, ready bigint, blocked bigint, leased bigint, delayed bigint, dead bigint, '
			'pushed bigint, popped bigint, acked bigint, oldest_ready_age interval, live_bytes bigint'),
		('qlog_stat_consumer_groups', 'queue text, consumer_group text, lag bigint, ready bigint, leased bigint, oldest_unacked_age interval'),
		('qlog_dead_letters', 'queue text, consumer_group text, partition text, message_id uuid, attempts int, reason text, '
			'died_at timestamptz, payload json, payload_bytes bytea, headers json')) AS views (name, columns)
	LOOP
		EXECUTE pg_catalog.format($view$
			CREATE FUNCTION qlog_router.%1$I(node int) RETURNS TABLE (%2$s) LANGUAGE plproxy ROWS 10
			AS $body$ CLUSTER 'qlog'; RUN ON node; SELECT %3$s FROM %1$I; $body$;
			CREATE VIEW %1$I AS SELECT * FROM qlog_router.nodes() AS node, qlog_router.%1$I(node);
			COMMENT ON VIEW %1$I IS 'The view of qlog with this name, from all nodes.';
			GRANT SELECT ON %1$I TO PUBLIC
			$view$, v.name, v.columns, regexp_replace(v.columns, '(\w+) \w+', '\1', 'g'));
	END LOOP;
END $$;

-- The bodies above must not find a closer match for a built-in function in the caller's search_path. A procedure that commits
-- cannot have a SET clause, so the procedures qualify their calls instead.
DO $$
DECLARE
	signature regprocedure;
BEGIN
	FOR signature IN SELECT p.oid
		FROM pg_proc AS p
		JOIN pg_language AS l ON l.oid = p.prolang AND l.lanname <> 'plproxy'
		JOIN pg_depend AS d ON d.classid = 'pg_proc'::regclass::oid AND d.objid = p.oid AND d.deptype = 'e'
		JOIN pg_extension AS e ON e.oid = d.refobjid AND e.extname = 'qlog_router'
		WHERE p.prokind = 'f'
	LOOP
		EXECUTE pg_catalog.format('ALTER FUNCTION %s SET search_path = pg_catalog, pg_temp', signature);
	END LOOP;
END $$;
