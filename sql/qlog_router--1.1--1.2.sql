-- qlog_router 1.1 to 1.2. A router preloads qlog, whose hook lets GRANT name a routine without its types.
\echo Use "ALTER EXTENSION qlog_router UPDATE" to load this file. \quit

DROP EVENT TRIGGER qlog_router_name_routines;
DROP FUNCTION qlog_router.name_routines();

-- In message_ids, the one id of the default stands for all messages, so that NULL can be refused. A node is never sent
-- that id, because older versions do not know it. The twins without ids leave the argument out instead.

CREATE FUNCTION qlog_router.means_all(message_ids uuid[]) RETURNS boolean LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF message_ids IS NULL THEN
		RAISE null_value_not_allowed USING MESSAGE = 'argument "message_ids" must not be null',
			DETAIL = 'array_agg() of no rows gives NULL, which must not be taken for all messages.',
			HINT = 'Omit the argument to mean all messages. For a list that may be empty, pass coalesce(..., ''{}'').';
	END IF;
	RETURN message_ids = '{ffffffff-ffff-ffff-ffff-ffffffffffff}';
END $$;

CREATE FUNCTION qlog_router.ack_whole(int[], bigint, boolean) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_ack($2, strict => $3); $$;

CREATE FUNCTION qlog_router.reject_whole(int[], bigint, text) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_reject($2, reason => $3); $$;

CREATE FUNCTION qlog_router.purge_all_dead(int[], text, text) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_purge_dead($2, $3); $$;

CREATE OR REPLACE FUNCTION queue_ack(lease_id bigint, message_ids uuid[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}', strict boolean DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	nodes int[] := ARRAY[qlog_router.lease_node(lease_id)];
BEGIN
	-- As on a node, an ack with strict => false takes NULL for all messages.
	IF (CASE WHEN message_ids IS NULL AND NOT "strict" THEN true ELSE qlog_router.means_all(message_ids) END) THEN
		RETURN (SELECT qlog_router.ack_whole(nodes, qlog_router.local_lease(lease_id), "strict"));
	END IF;
	RETURN (SELECT qlog_router.queue_ack(nodes, qlog_router.local_lease(lease_id), message_ids, "strict"));
END $$;

CREATE OR REPLACE FUNCTION queue_reject(lease_id bigint, message_ids uuid[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}', reason text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	nodes int[] := ARRAY[qlog_router.lease_node(lease_id)];
BEGIN
	IF qlog_router.means_all(message_ids) THEN
		RETURN (SELECT qlog_router.reject_whole(nodes, qlog_router.local_lease(lease_id), reason));
	END IF;
	RETURN (SELECT qlog_router.queue_reject(nodes, qlog_router.local_lease(lease_id), message_ids, reason));
END $$;

CREATE OR REPLACE FUNCTION queue_purge_dead(queue text, consumer_group text DEFAULT NULL, message_ids uuid[] DEFAULT '{ffffffff-ffff-ffff-ffff-ffffffffffff}')
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF qlog_router.means_all(message_ids) THEN
		RETURN (SELECT sum(r) FROM qlog_router.purge_all_dead(qlog_router.nodes_of(queue), queue, consumer_group) AS r);
	END IF;
	RETURN (SELECT sum(r) FROM qlog_router.queue_purge_dead(qlog_router.nodes_of(queue), queue, consumer_group, message_ids) AS r);
END $$;

CREATE OR REPLACE FUNCTION queue_ack_all(lease_ids bigint[], strict boolean DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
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

-- A node of an older version would take NULL for both sides.
CREATE OR REPLACE FUNCTION queue_pause(queue text, side text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF side IS NULL THEN
		RAISE null_value_not_allowed USING MESSAGE = 'queue_pause() needs the argument "side"',
			HINT = 'Pass ''pop'' to stop the consumers while pushes go on, ''push'' to make pushes fail, or ''both''.';
	END IF;
	PERFORM qlog_router.queue_pause(qlog_router.nodes_of(queue), queue, side);
END $$;

-- As on a node, these two answers need EXECUTE on the ones that they stand for.

CREATE FUNCTION qlog_router.queue_fail(int[], bigint, uuid[], text, text) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_fail($2, $3, $4, $5); $$;
CREATE FUNCTION queue_fail(lease_id bigint, message_ids uuid[] DEFAULT NULL, sqlstate text DEFAULT NULL, reason text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_nack(bigint, uuid[], interval, text)');
	IF sqlstate = 'QL005' THEN
		PERFORM qlog_router.check_execute('@extschema@.queue_reject(bigint, uuid[], text)');
	END IF;
	RETURN (SELECT qlog_router.queue_fail(ARRAY[qlog_router.lease_node(lease_id)], qlog_router.local_lease(lease_id), message_ids, sqlstate, reason));
END $$;
COMMENT ON FUNCTION queue_fail(bigint, uuid[], text, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION qlog_router.queue_back_off(int[], bigint, uuid[], interval, text, boolean) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
SET IntervalStyle = postgres
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_back_off($2, $3, $4, $5, $6); $$;
CREATE FUNCTION queue_back_off(lease_id bigint, message_ids uuid[] DEFAULT NULL, retry_after interval DEFAULT NULL,
                               reason text DEFAULT NULL, only_partition boolean DEFAULT false)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_nack(bigint, uuid[], interval, text)');
	RETURN (SELECT qlog_router.queue_back_off(ARRAY[qlog_router.lease_node(lease_id)],
		qlog_router.local_lease(lease_id), message_ids, retry_after, reason, only_partition));
END $$;
COMMENT ON FUNCTION queue_back_off(bigint, uuid[], interval, text, boolean) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

-- The pause of a partition. Its node checks the arguments, so a NULL may go to any.

CREATE FUNCTION qlog_router.pause_partition(int[], text, text, text) RETURNS SETOF void LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_pause($2, partition => $3, consumer_group => $4); $$;
CREATE FUNCTION queue_pause(queue text, partition qlog_key, consumer_group text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_pause(text, text)');
	PERFORM qlog_router.pause_partition(qlog_router.nodes_of(queue, coalesce(partition::text, '')), queue, partition::text, consumer_group);
END $$;
COMMENT ON FUNCTION queue_pause(text, qlog_key, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION qlog_router.resume_partition(int[], text, text, text) RETURNS SETOF void LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_resume($2, partition => $3, consumer_group => $4); $$;
CREATE FUNCTION queue_resume(queue text, partition qlog_key, consumer_group text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_resume(text, text)');
	PERFORM qlog_router.resume_partition(qlog_router.nodes_of(queue, coalesce(partition::text, '')), queue, partition::text, consumer_group);
END $$;
COMMENT ON FUNCTION queue_resume(text, qlog_key, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

-- Before PostgreSQL 17 an interval cannot be 'infinity', but a node takes the greatest number of months for that.
CREATE FUNCTION queue_release(lease_id bigint, message_ids uuid[], delay text) RETURNS bigint
RETURN queue_release(lease_id, message_ids, (CASE WHEN pg_catalog.lower(delay) OPERATOR(pg_catalog.=) 'infinity' THEN '2147483647 months' ELSE delay END)::interval);
COMMENT ON FUNCTION queue_release(bigint, uuid[], text) IS
'Overload: converts its arguments and calls queue_release, which needs the privilege EXECUTE too.';

-- A split queue comes from queue_create, and a push to it must not need all of its nodes.

CREATE FUNCTION qlog_router.queue_declare(int[], text, jsonb) RETURNS SETOF text LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_declare($2, $3); $$;
CREATE FUNCTION queue_declare(queue text, options jsonb) RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	nodes int[] := qlog_router.nodes_of(queue);
BEGIN
	IF options IS NOT NULL AND cardinality(nodes) = 1 THEN
		PERFORM qlog_router.queue_declare(nodes, queue, options);
	END IF;
	RETURN queue;
END $$;
COMMENT ON FUNCTION queue_declare(text, jsonb) IS
'Calls the function of qlog with this name on the node of the queue.
For a split queue it only returns the name.';

-- A node decides what an omitted only_group or start_at means.

CREATE OR REPLACE FUNCTION queue_redrive_1_1(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL, message_ids uuid[] DEFAULT NULL,
                                             to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	node int;
	moved bigint := 0;
BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_redrive(text, text, int, uuid[], text)');
	FOREACH node IN ARRAY qlog_router.common_nodes(queue, to_queue) LOOP
		moved := moved + CASE WHEN only_group IS NOT NULL
			THEN (SELECT qlog_router.queue_redrive_1_1(ARRAY[node], queue, consumer_group, (batch - moved)::int, message_ids, to_queue, only_group))
			ELSE (SELECT qlog_router.queue_redrive(ARRAY[node], queue, consumer_group, (batch - moved)::int, message_ids, to_queue)) END;
		EXIT WHEN moved >= batch;
	END LOOP;
	RETURN moved;
END $$;

CREATE OR REPLACE FUNCTION queue_redrive(queue_name qlog_queue, consumer_group text DEFAULT NULL, batch bigint DEFAULT NULL::int,
                              message_ids qlog_key[] DEFAULT NULL::uuid[], to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL)
RETURNS bigint
RETURN queue_redrive_1_1(queue => queue_name::text, consumer_group => consumer_group, batch => batch::int,
                         message_ids => message_ids::text[]::uuid[], to_queue => to_queue, only_group => only_group);

CREATE OR REPLACE FUNCTION queue_subscribe(queue text, consumer_group text, start_at text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	RETURN (SELECT bool_or(r) FROM qlog_router.queue_subscribe(qlog_router.nodes_of(queue), queue, consumer_group, start_at) AS r);
END $$;
