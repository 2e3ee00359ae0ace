-- qlog_router 1.0 to 1.1. CREATE EXTENSION runs qlog_router--1.0.sql and then this script.
\echo Use "ALTER EXTENSION qlog_router UPDATE" to load this file. \quit

-- A longer form needs EXECUTE on the released one, since a REVOKE in an older dump or migration names only that.
CREATE FUNCTION qlog_router.check_execute(released regprocedure) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	IF NOT has_function_privilege(released, 'EXECUTE') THEN
		RAISE insufficient_privilege USING MESSAGE = (
			SELECT format('permission denied for %s %s', CASE prokind WHEN 'p' THEN 'procedure' ELSE 'function' END, proname)
			FROM pg_proc WHERE oid = released);
	END IF;
END $$;

CREATE FUNCTION qlog_router.queue_redrive_1_1(int[], text, text, int, uuid[], text, boolean) RETURNS SETOF bigint LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_redrive_1_1($2, $3, $4, $5, $6, $7); $$;

-- Nodes that are still at version 1.0 can serve a call without only_group.
CREATE FUNCTION queue_redrive_1_1(queue text, consumer_group text DEFAULT NULL, batch int DEFAULT NULL, message_ids uuid[] DEFAULT NULL,
                                  to_queue text DEFAULT NULL, only_group boolean DEFAULT false)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	node int;
	moved bigint := 0;
BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_redrive(text, text, int, uuid[], text)');
	FOREACH node IN ARRAY qlog_router.common_nodes(queue, to_queue) LOOP
		moved := moved + CASE WHEN only_group
			THEN (SELECT qlog_router.queue_redrive_1_1(ARRAY[node], queue, consumer_group, (batch - moved)::int, message_ids, to_queue, true))
			ELSE (SELECT qlog_router.queue_redrive(ARRAY[node], queue, consumer_group, (batch - moved)::int, message_ids, to_queue)) END;
		EXIT WHEN moved >= batch;
	END LOOP;
	RETURN moved;
END $$;
COMMENT ON FUNCTION queue_redrive_1_1(text, text, int, uuid[], text, boolean) IS
'Internal: queue_redrive with the argument only_group.
Call queue_redrive instead.';

CREATE FUNCTION qlog_router.queue_delete(int[], text, uuid[]) RETURNS SETOF uuid LANGUAGE plproxy ROWS 10
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_delete($2, $3); $$;
CREATE FUNCTION queue_delete(queue text, message_ids uuid[])
RETURNS SETOF uuid LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp ROWS 10 AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_delete(qlog_router.nodes_of(queue), queue, message_ids);
END $$;
COMMENT ON FUNCTION queue_delete(text, uuid[]) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

CREATE FUNCTION qlog_router.queue_reschedule(int[], text, uuid[], timestamptz) RETURNS SETOF uuid LANGUAGE plproxy ROWS 10 SET DateStyle = ISO
AS $$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_reschedule($2, $3, $4); $$;
CREATE FUNCTION queue_reschedule(queue text, message_ids uuid[], at timestamptz)
RETURNS SETOF uuid LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp ROWS 10 AS $$ BEGIN
	RETURN QUERY SELECT * FROM qlog_router.queue_reschedule(qlog_router.nodes_of(queue), queue, message_ids, at);
END $$;
COMMENT ON FUNCTION queue_reschedule(text, uuid[], timestamptz) IS
'Calls the function of qlog with this name on the right nodes.
It commits there at once.';

-- The longer forms of the pushes. Nodes that are still at version 1.0 can serve a call without on_duplicate.
DO $pushes$
DECLARE
	form record;
BEGIN
	FOR form IN
		SELECT p.oid, proname, pg_catalog.pg_get_function_arguments(p.oid) AS declared, pg_catalog.oidvectortypes(proargtypes) AS types,
			CASE WHEN proretset THEN 'SETOF uuid' ELSE 'uuid' END AS result,
			CASE WHEN proretset THEN 'RETURN QUERY' ELSE 'RETURN' END AS verb,
			CASE WHEN proretset THEN 'batch_node(queue, partitions)' ELSE 'nodes_of(queue, coalesce(partition, ''''))' END AS nodes
		FROM pg_catalog.pg_proc AS p
		JOIN pg_catalog.pg_depend AS d ON (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
		JOIN pg_catalog.pg_extension AS e ON (e.oid, e.extname, e.extnamespace) = (d.refobjid, 'qlog_router', p.pronamespace)
		WHERE proname IN ('queue_push', 'queue_push_batch', 'queue_push_batch_bytea') AND pronargs = 8
	LOOP
		EXECUTE pg_catalog.format($create$
			CREATE FUNCTION qlog_router.%1$s_1_1(int[], %2$s, text) RETURNS SETOF uuid LANGUAGE plproxy ROWS 10
			SET DateStyle = ISO SET IntervalStyle = postgres
			AS $body$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM %1$s_1_1($2, $3, $4, $5, $6, $7, $8, $9, $10); $body$;
			CREATE FUNCTION %1$s_1_1(%3$s, on_duplicate text DEFAULT NULL) RETURNS %4$s LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
			AS $body$ BEGIN
				PERFORM qlog_router.check_execute(%7$L);
				IF on_duplicate IS NULL THEN
					%5$s (SELECT * FROM qlog_router.%1$s(qlog_router.%6$s, $1, $2, $3, $4, $5, $6, $7, $8));
				ELSE
					%5$s (SELECT * FROM qlog_router.%1$s_1_1(qlog_router.%6$s, $1, $2, $3, $4, $5, $6, $7, $8, $9));
				END IF;
			END $body$;
			COMMENT ON FUNCTION %1$s_1_1(%2$s, text) IS %8$L
			$create$::text, form.proname, form.types, form.declared, form.result, form.verb, form.nodes,
			pg_catalog.format('%I.%s(%s)'::text, pg_catalog.current_schema(), form.proname, form.types),
			pg_catalog.format(E'Internal: %1$s with the argument on_duplicate.\nCall %1$s instead.'::text, form.proname));
	END LOOP;
END $pushes$;

@include overloads.inc

CREATE FUNCTION qlog_router.name_routines() RETURNS event_trigger AS '$libdir/qlog', 'qlog_router_name_routines' LANGUAGE C;
CREATE EVENT TRIGGER qlog_router_name_routines ON ddl_command_start
WHEN TAG IN ('GRANT', 'REVOKE', 'COMMENT', 'SECURITY LABEL', 'ALTER FUNCTION', 'ALTER PROCEDURE', 'ALTER ROUTINE', 'ALTER EXTENSION')
EXECUTE FUNCTION qlog_router.name_routines();
ALTER EVENT TRIGGER qlog_router_name_routines ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER qlog_router_name_routines IS
'Internal: fills in the argument types of a routine that is named without them.
Statements such as GRANT thus work on overloaded routines of the router.';

-- The overloads of the pops, which add per_partition. They work as the released forms do.

CREATE FUNCTION qlog_router.queue_pop(int[], text, bigint, text, text, interval, interval, boolean, bigint, bigint, bigint)
RETURNS SETOF qlog_router.delivery LANGUAGE plproxy ROWS 10 SET DateStyle = ISO SET IntervalStyle = postgres AS $$
	CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_pop($2, $3, $4, $5, $6, $7, $8, $9, $10, per_partition => $11);
$$;
CREATE FUNCTION qlog_router.queue_pop(int[], text[], bigint, text, text, interval, interval, boolean, bigint, bigint, boolean, bigint)
RETURNS SETOF qlog_router.queue_delivery LANGUAGE plproxy ROWS 10 SET DateStyle = ISO SET IntervalStyle = postgres AS $$
	CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM queue_pop($2, $3, $4, $5, $6, $7, $8, $9, $10, $11, per_partition => $12);
$$;

CREATE FUNCTION queue_pop(queue_name qlog_queue, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                          wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                          by_name anyenum DEFAULT NULL::qlog_by_name, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_router.delivery LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	queue text := queue_name::text;
	nodes int[];
	remaining interval := coalesce(wait, '0');
	turn interval;
	node int;
	delivery qlog_router.delivery;
BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_pop(text, int, text, text, interval, interval, boolean, int, bigint)');
	nodes := ARRAY(SELECT n FROM unnest(qlog_router.nodes_of(queue, partition::text)) AS n ORDER BY random());
	turn := CASE WHEN cardinality(nodes) = 1 THEN remaining ELSE least(remaining, '0') END;
	LOOP
		FOREACH node IN ARRAY nodes LOOP
			turn := least(turn, remaining);
			FOR delivery IN SELECT * FROM qlog_router.queue_pop(ARRAY[node],
				queue, batch, consumer_group, partition::text, turn, lease, auto_ack, max_partitions, max_bytes, per_partition)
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
COMMENT ON FUNCTION queue_pop(qlog_queue, bigint, text, qlog_key, interval, interval, boolean, bigint, bigint, anyenum, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE FUNCTION queue_pop(queue_names qlog_queue_list, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                          wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                          max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                          fair qlog_flag DEFAULT false, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_router.queue_delivery LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
	queues text[] := queue_names::text::text[];
	nodes int[];
	remaining interval := coalesce(wait, '0');
	queue text;
	delivery qlog_router.queue_delivery;
BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_pop(text[], int, text, text, interval, interval, boolean, int, bigint, boolean)');
	nodes := ARRAY(SELECT DISTINCT unnest(qlog_router.nodes_of(q, partition::text)) FROM unnest(queues) AS q);
	IF cardinality(nodes) <= 1 THEN
		FOR delivery IN SELECT * FROM qlog_router.queue_pop(qlog_router.sole_node(nodes),
			queues, batch, consumer_group, partition::text, wait, lease, auto_ack, max_partitions, max_bytes, fair, per_partition)
		LOOP
			delivery.lease_id := qlog_router.routed_lease(nodes[1], delivery.lease_id);
			RETURN NEXT delivery;
		END LOOP;
		RETURN;
	END IF;
	LOOP
		FOR queue IN SELECT q FROM unnest(queues) WITH ORDINALITY AS u (q, n) ORDER BY CASE WHEN fair THEN random() ELSE n END LOOP
			RETURN QUERY SELECT *, queue FROM @extschema@.queue_pop(queue,
				batch, consumer_group, partition, least(wait, '0'), lease, auto_ack, max_partitions, max_bytes, per_partition => per_partition);
			IF FOUND THEN
				RETURN;
			END IF;
		END LOOP;
		EXIT WHEN remaining <= '0';
		PERFORM pg_sleep_for(least(remaining, '50 ms'));
		remaining := remaining - '50 ms';
	END LOOP;
END $$;
COMMENT ON FUNCTION queue_pop(qlog_queue_list, bigint, text, qlog_key, interval, interval, boolean, bigint, bigint, qlog_flag, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE FUNCTION queue_pop_json(queue_name qlog_queue, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                               wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                               by_name anyenum DEFAULT NULL::qlog_by_name, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_router.batch LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_pop_json(text, int, text, text, interval, interval, boolean, int, bigint)');
	RETURN QUERY SELECT min(m.lease_id), min(m.leased_until), json_agg(qlog_router.element(m, NULL))
	FROM @extschema@.queue_pop(queue_name, batch, consumer_group, partition, wait, lease, auto_ack, max_partitions, max_bytes,
			per_partition => per_partition) AS m HAVING count(*) > 0;
END $$;
COMMENT ON FUNCTION queue_pop_json(qlog_queue, bigint, text, qlog_key, interval, interval, boolean, bigint, bigint, anyenum, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE FUNCTION queue_pop_json(queue_names qlog_queue_list, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL, partition qlog_key DEFAULT NULL,
                               wait interval DEFAULT NULL, lease interval DEFAULT NULL, auto_ack boolean DEFAULT false,
                               max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                               fair qlog_flag DEFAULT false, per_partition bigint DEFAULT NULL)
RETURNS SETOF qlog_router.batch LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_pop_json(text[], int, text, text, interval, interval, boolean, int, bigint, boolean)');
	RETURN QUERY SELECT min(m.lease_id), min(m.leased_until), json_agg(qlog_router.element(m, m.queue))
	FROM @extschema@.queue_pop(queue_names, batch, consumer_group, partition, wait, lease, auto_ack, max_partitions, max_bytes, fair,
			per_partition => per_partition) AS m HAVING count(*) > 0;
END $$;
COMMENT ON FUNCTION queue_pop_json(qlog_queue_list, bigint, text, qlog_key, interval, interval, boolean, bigint, bigint, qlog_flag, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE PROCEDURE queue_next(queue_name qlog_queue, INOUT lease_id bigint DEFAULT NULL, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition qlog_key DEFAULT NULL, wait interval DEFAULT '30 s', lease interval DEFAULT NULL,
                            max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL,
                            by_name anyenum DEFAULT NULL::qlog_by_name, per_partition bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
	remaining interval := coalesce(wait, '30 s');
BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_next(text, bigint, int, text, text, interval, interval, int, bigint, bigint, json)');
	COMMIT;
	acked := CASE WHEN lease_id IS NULL THEN 0 ELSE @extschema@.queue_ack(lease_id, NULL::uuid[], false) END;
	LOOP
		SELECT b.lease_id, b.messages INTO lease_id, messages FROM @extschema@.queue_pop_json(queue_name,
			batch, consumer_group, partition, least(remaining, '1 s'), lease, false, max_partitions, max_bytes,
			per_partition => per_partition) AS b;
		remaining := remaining - '1 s';
		EXIT WHEN FOUND OR remaining <= '0';
		COMMIT;
	END LOOP;
	messages := coalesce(messages, '[]');
END $$;
COMMENT ON PROCEDURE queue_next(qlog_queue, bigint, bigint, text, qlog_key, interval, interval, bigint, bigint, bigint, json, anyenum, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';

CREATE PROCEDURE queue_next(queue_names qlog_queue_list, INOUT lease_id bigint DEFAULT NULL, batch bigint DEFAULT 1, consumer_group text DEFAULT NULL,
                            partition qlog_key DEFAULT NULL, wait interval DEFAULT '30 s', lease interval DEFAULT NULL,
                            max_partitions bigint DEFAULT NULL, max_bytes bigint DEFAULT NULL, fair qlog_flag DEFAULT false,
                            INOUT acked bigint DEFAULT NULL, INOUT messages json DEFAULT NULL, per_partition bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
	remaining interval := coalesce(wait, '30 s');
BEGIN
	PERFORM qlog_router.check_execute('@extschema@.queue_next(text[], bigint, int, text, text, interval, interval, int, bigint, boolean, bigint, json)');
	COMMIT;
	acked := CASE WHEN lease_id IS NULL THEN 0 ELSE @extschema@.queue_ack(lease_id, NULL::uuid[], false) END;
	LOOP
		SELECT b.lease_id, b.messages INTO lease_id, messages FROM @extschema@.queue_pop_json(queue_names,
			batch, consumer_group, partition, least(remaining, '1 s'), lease, false, max_partitions, max_bytes, fair,
			per_partition => per_partition) AS b;
		remaining := remaining - '1 s';
		EXIT WHEN FOUND OR remaining <= '0';
		COMMIT;
	END LOOP;
	messages := coalesce(messages, '[]');
END $$;
COMMENT ON PROCEDURE queue_next(qlog_queue_list, bigint, bigint, text, qlog_key, interval, interval, bigint, bigint, qlog_flag, bigint, json, bigint) IS
'Overload: converts its arguments.
It takes per_partition by name.';
