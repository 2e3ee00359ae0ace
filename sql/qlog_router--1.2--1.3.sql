-- qlog_router 1.2 to 1.3. NULL is no longer taken for all partitions or all dead letters, and a consumer group has its own settings.
\echo Use "ALTER EXTENSION qlog_router UPDATE" to load this file. \quit

-- The mark of an omitted argument, as on a node (src/pg/base/omitted.h), but without the library. It is the microsecond of the
-- server's start in the form of a uuid, and is never sent to a node. The twins without the argument leave it out instead.
CREATE FUNCTION qlog_router.omitted() RETURNS text STABLE PARALLEL SAFE
RETURN pg_catalog.repeat(pg_catalog.encode(pg_catalog.timestamptz_send(pg_catalog.pg_postmaster_start_time()), 'hex'), 2);

-- Returns the partition of a call, or NULL if the caller has omitted it.
CREATE FUNCTION qlog_router.given_partition(partition text) RETURNS text LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF partition IS NULL THEN
		RAISE null_value_not_allowed USING MESSAGE = 'argument "partition" must not be null',
			DETAIL = 'A lookup that finds no row gives NULL, which must not be taken for all partitions.',
			HINT = 'Omit the argument to mean all partitions, or pass '''' for the default partition.';
	END IF;
	RETURN nullif(partition, qlog_router.omitted());
END $$;

CREATE FUNCTION qlog_router.purge_all(int[], text) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_purge($2); $$;

CREATE OR REPLACE FUNCTION queue_purge(queue text, partition text DEFAULT qlog_router.omitted())
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF qlog_router.given_partition(partition) IS NULL THEN
		RETURN (SELECT sum(r) FROM qlog_router.purge_all(qlog_router.nodes_of(queue), queue) AS r);
	END IF;
	RETURN (SELECT sum(r) FROM qlog_router.queue_purge(qlog_router.nodes_of(queue, partition), queue, partition) AS r);
END $$;

CREATE FUNCTION qlog_router.cancel_all_delayed(int[], text) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_cancel_delayed($2); $$;

CREATE OR REPLACE FUNCTION queue_cancel_delayed(queue text, partition text DEFAULT qlog_router.omitted())
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF qlog_router.given_partition(partition) IS NULL THEN
		RETURN (SELECT sum(r) FROM qlog_router.cancel_all_delayed(qlog_router.nodes_of(queue), queue) AS r);
	END IF;
	RETURN (SELECT sum(r) FROM qlog_router.queue_cancel_delayed(qlog_router.nodes_of(queue, partition), queue, partition) AS r);
END $$;

CREATE FUNCTION qlog_router.seek_all(int[], text, text, bigint, timestamptz, boolean) RETURNS SETOF void LANGUAGE plproxy ROWS 10
SET DateStyle = ISO
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_seek($2, $3, to_position => $4, to_time => $5, to_end => $6); $$;

CREATE OR REPLACE FUNCTION queue_seek(queue text, consumer_group text, partition text DEFAULT qlog_router.omitted(),
                                      to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF qlog_router.given_partition(partition) IS NULL THEN
		PERFORM qlog_router.seek_all(qlog_router.nodes_of(queue), queue, consumer_group, to_position, to_time, to_end);
	ELSE
		PERFORM qlog_router.queue_seek(qlog_router.nodes_of(queue, partition), queue, consumer_group, partition, to_position, to_time, to_end);
	END IF;
END $$;

-- A node decides what an omitted only_group means. Only a call with it needs EXECUTE on the longer form there.

CREATE FUNCTION qlog_router.redrive_all(int[], text, text, int, text) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_redrive($2, $3, $4, to_queue => $5); $$;

CREATE FUNCTION qlog_router.redrive_all(int[], text, text, int, text, boolean) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_redrive_1_1($2, $3, $4, to_queue => $5, only_group => $6); $$;

CREATE FUNCTION qlog_router.redrive(queue text, consumer_group text, batch int, message_ids uuid[], to_queue text, only_group boolean)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	is_for_all boolean := message_ids = ARRAY[qlog_router.omitted()::uuid];
	node int;
	room int := batch;
	moved bigint := 0;
BEGIN
	-- This refuses NULL.
	PERFORM qlog_router.means_all(message_ids);
	FOREACH node IN ARRAY qlog_router.common_nodes(queue, to_queue) LOOP
		moved := moved + CASE
			WHEN is_for_all AND only_group IS NULL THEN (SELECT qlog_router.redrive_all(ARRAY[node], queue, consumer_group, room, to_queue))
			WHEN is_for_all THEN (SELECT qlog_router.redrive_all(ARRAY[node], queue, consumer_group, room, to_queue, only_group))
			WHEN only_group IS NULL THEN (SELECT qlog_router.queue_redrive(ARRAY[node], queue, consumer_group, room, message_ids, to_queue))
			ELSE (SELECT qlog_router.queue_redrive_1_1(ARRAY[node], queue, consumer_group, room, message_ids, to_queue, only_group)) END;
		room := batch - moved;
		EXIT WHEN room <= 0;
	END LOOP;
	RETURN moved;
END $$;

CREATE OR REPLACE FUNCTION queue_redrive(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL,
                                         message_ids uuid[] DEFAULT ARRAY[qlog_router.omitted()::uuid], to_queue text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	RETURN qlog_router.redrive(queue, consumer_group, batch, message_ids, to_queue, NULL::boolean);
END $$;

CREATE OR REPLACE FUNCTION queue_redrive_1_1(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL,
                                             message_ids uuid[] DEFAULT ARRAY[qlog_router.omitted()::uuid],
                                             to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_redrive(text, text, int, uuid[], text)');
	RETURN qlog_router.redrive(queue, consumer_group, batch, message_ids, to_queue, only_group);
END $$;

-- The overloads have defaults of their own.

CREATE OR REPLACE FUNCTION queue_cancel_delayed(queue_name qlog_queue, partition qlog_key DEFAULT qlog_router.omitted()) RETURNS bigint
RETURN queue_cancel_delayed(queue => queue_name::text, partition => partition::text);

CREATE OR REPLACE FUNCTION queue_redrive(queue_name qlog_queue, consumer_group text DEFAULT NULL, batch bigint DEFAULT NULL::int,
                              message_ids qlog_key[] DEFAULT ARRAY[qlog_router.omitted()::uuid],
                              to_queue text DEFAULT NULL, only_group boolean DEFAULT NULL)
RETURNS bigint
RETURN queue_redrive_1_1(queue => queue_name::text, consumer_group => consumer_group, batch => batch::int,
                         message_ids => message_ids::text[]::uuid[], to_queue => to_queue, only_group => only_group);

CREATE OR REPLACE FUNCTION queue_seek(queue_name qlog_queue, consumer_group text, partition qlog_key DEFAULT qlog_router.omitted(),
                           to_position bigint DEFAULT NULL, to_time timestamptz DEFAULT NULL, to_end boolean DEFAULT false)
RETURNS void
RETURN queue_seek(queue => queue_name::text, consumer_group => consumer_group, partition => partition::text, to_position => to_position,
                  to_time => to_time, to_end => to_end);

CREATE OR REPLACE FUNCTION queue_purge(queue_name qlog_queue, partition qlog_key DEFAULT qlog_router.omitted()) RETURNS bigint
RETURN queue_purge(queue => queue_name::text, partition => partition::text);

-- Consumer groups. A router is updated before its nodes, so what 1.2 could do must not need the nodes' new functions or columns.

CREATE FUNCTION qlog_router.qlog_version(node int) RETURNS text LANGUAGE plproxy
AS $$ CLUSTER 'qlog'; RUN ON node; SELECT extversion FROM pg_catalog.pg_extension WHERE extname = 'qlog'; $$;

-- Returns the nodes of a queue for a call that qlog 2.0 lacks. All are asked first, so that none is changed if one is too old.
CREATE FUNCTION qlog_router.updated_nodes_of(queue text) RETURNS int[] LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	nodes int[] := qlog_router.nodes_of(queue);
	outdated int[] := ARRAY(SELECT n FROM unnest(nodes) AS n WHERE split_part(qlog_router.qlog_version(n), '.', 1)::int < 3);
BEGIN
	IF cardinality(outdated) > 0 THEN
		RAISE feature_not_supported USING MESSAGE = 'this call needs qlog 3.0 on the nodes of the queue',
			DETAIL = format('The nodes %s have an older extension. Nothing was done.', outdated),
			HINT = 'Run ALTER EXTENSION qlog UPDATE on these nodes.';
	END IF;
	RETURN nodes;
END $$;

-- Fails with the node's refusal, or else with 22P02. PL/Proxy has no ROLLBACK, so only an error keeps the node from committing.
CREATE FUNCTION qlog_router.try_unsubscribe(node int, text, text) RETURNS int LANGUAGE plproxy AS $$
	CLUSTER 'qlog'; RUN ON node;
	SELECT pg_catalog.format('qlog_router rolls back its trial of queue_unsubscribe, which has returned %s', queue_unsubscribe($2, $3))::int;
$$;

-- A group that one node drops and another keeps would miss a part of the later messages. So each node of a split queue
-- tries the drop before any commits it. A node still refuses if work has arrived since.
CREATE OR REPLACE FUNCTION queue_unsubscribe(queue text, consumer_group text)
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	nodes int[] := qlog_router.nodes_of(queue);
	node int;
	dropped_on int[] := '{}';
BEGIN
	IF cardinality(nodes) > 1 THEN
		FOREACH node IN ARRAY nodes LOOP
			BEGIN
				PERFORM qlog_router.try_unsubscribe(node, queue, consumer_group);
			EXCEPTION WHEN invalid_text_representation THEN
				NULL;
			END;
		END LOOP;
	END IF;
	FOREACH node IN ARRAY nodes LOOP
		IF (SELECT qlog_router.queue_unsubscribe(ARRAY[node], queue, consumer_group)) THEN
			dropped_on := dropped_on || ARRAY[node];
		END IF;
	END LOOP;
	RETURN cardinality(dropped_on) > 0;
EXCEPTION WHEN object_not_in_prerequisite_state THEN
	IF coalesce(cardinality(dropped_on), 0) = 0 THEN
		RAISE;
	END IF;
	RAISE object_not_in_prerequisite_state USING
		MESSAGE = format('consumer group "%s" of queue "%s" was dropped only on some nodes', consumer_group, queue),
		DETAIL = format('It had no work on the nodes %s, and gets no further messages there. Then node %s refused: %s', dropped_on, node, SQLERRM),
		HINT = format('To keep the group, call queue_subscribe(%L, %L), and set its limits and its pause again. Otherwise finish its work on node %s, and repeat this call.',
			queue, consumer_group, node);
END $$;

-- As on a node, each longer form needs EXECUTE on the released one.

CREATE FUNCTION qlog_router.unsubscribe_by_force(int[], text, text) RETURNS SETOF boolean LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_unsubscribe($2, $3, force => true); $$;
CREATE FUNCTION queue_unsubscribe(queue text, consumer_group text, force boolean)
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_unsubscribe(text, text)');
	IF force IS NOT TRUE THEN
		RETURN @extschema@.queue_unsubscribe(queue, consumer_group);
	END IF;
	RETURN (SELECT bool_or(r) FROM qlog_router.unsubscribe_by_force(qlog_router.updated_nodes_of(queue), queue, consumer_group) AS r);
END $$;
COMMENT ON FUNCTION queue_unsubscribe(text, text, boolean) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION qlog_router.set_for_group(int[], text, text, text, text) RETURNS SETOF void LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_set($2, $3, $4, consumer_group => $5); $$;
CREATE FUNCTION queue_set(queue text, option text, value text, consumer_group text)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_set(text, text, text)');
	PERFORM qlog_router.set_for_group(qlog_router.updated_nodes_of(queue), queue, option, value, consumer_group);
END $$;
COMMENT ON FUNCTION queue_set(text, text, text, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION queue_set(queue_name qlog_queue, option text, value qlog_value, consumer_group text) RETURNS void
RETURN queue_set(queue => queue_name::text, option => option, value => value::text, consumer_group => consumer_group);
COMMENT ON FUNCTION queue_set(qlog_queue, text, qlog_value, text) IS
'Overload: converts its arguments and calls queue_set, which needs the privilege EXECUTE too.';

CREATE FUNCTION qlog_router.reset_for_group(int[], text, text, text) RETURNS SETOF void LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_reset($2, $3, consumer_group => $4); $$;
CREATE FUNCTION queue_reset(queue text, option text, consumer_group text)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_reset(text, text)');
	PERFORM qlog_router.reset_for_group(qlog_router.updated_nodes_of(queue), queue, option, consumer_group);
END $$;
COMMENT ON FUNCTION queue_reset(text, text, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION qlog_router.pause_group(int[], text, text, text) RETURNS SETOF void LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_pause($2, side => $3, consumer_group => $4); $$;
CREATE FUNCTION queue_pause(queue text, side text, consumer_group text)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_pause(text, text)');
	PERFORM qlog_router.pause_group(qlog_router.updated_nodes_of(queue), queue, side, consumer_group);
END $$;
COMMENT ON FUNCTION queue_pause(text, text, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION qlog_router.resume_group(int[], text, text, text) RETURNS SETOF void LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_resume($2, side => $3, consumer_group => $4); $$;
CREATE FUNCTION queue_resume(queue text, side text, consumer_group text)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_resume(text, text)');
	PERFORM qlog_router.resume_group(qlog_router.updated_nodes_of(queue), queue, side, consumer_group);
END $$;
COMMENT ON FUNCTION queue_resume(text, text, text) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

-- The new columns of the views. Where a node's view lacks one, its name finds the column of "absent" instead.

CREATE FUNCTION qlog_router.queue_rows(node int)
RETURNS TABLE (queue text, options jsonb, created_at timestamptz, partitions bigint, damage text, paused text, group_options jsonb)
LANGUAGE plproxy ROWS 10 AS $$
	CLUSTER 'qlog'; RUN ON node;
	SELECT q.* FROM (VALUES ('{}'::jsonb)) AS absent (group_options),
		LATERAL (SELECT queue, options, created_at, partitions, damage, paused, group_options FROM qlog_queues) AS q;
$$;

CREATE FUNCTION qlog_router.group_rows(node int)
RETURNS TABLE (queue text, consumer_group text, lag bigint, ready bigint, leased bigint, oldest_unacked_age interval, group_paused boolean,
	effective_options jsonb)
LANGUAGE plproxy ROWS 10 AS $$
	CLUSTER 'qlog'; RUN ON node;
	SELECT g.* FROM (VALUES (false, NULL::jsonb)) AS absent (group_paused, effective_options),
		LATERAL (SELECT queue, consumer_group, lag, ready, leased, oldest_unacked_age, group_paused, effective_options FROM qlog_stat_consumer_groups) AS g;
$$;

-- A replaced view would lose the options that an administrator has given it, such as security_invoker.
DO $$
DECLARE
	v record;
BEGIN
	FOR v IN SELECT name, source, reloptions
		FROM (VALUES ('qlog_queues', 'queue_rows'), ('qlog_stat_consumer_groups', 'group_rows')) AS views (name, source)
		JOIN pg_catalog.pg_class ON oid = name::regclass::oid
	LOOP
		EXECUTE pg_catalog.format('CREATE OR REPLACE VIEW %I %s AS SELECT * FROM qlog_router.nodes() AS node, qlog_router.%I(node)',
			v.name, 'WITH (' || pg_catalog.array_to_string(v.reloptions, ', ') || ')', v.source);
	END LOOP;
END $$;
