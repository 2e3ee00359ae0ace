-- qlog_router 1.3 to 1.4: the history of jobs and priorities, which need qlog 4.0 on the nodes. Each row of the history begins with
-- the number of its node. PL/Proxy passes a node's warning of a gap on.
\echo Use "ALTER EXTENSION qlog_router UPDATE" to load this file. \quit

-- Returns the nodes whose history may have rows of a queue and a partition. NULL stands for all.
CREATE FUNCTION qlog_router.history_nodes(queue text, partition text) RETURNS SETOF int ROWS 10
BEGIN ATOMIC
	SELECT pg_catalog.unnest(CASE WHEN queue IS NULL THEN ARRAY(SELECT qlog_router.nodes()) ELSE qlog_router.nodes_of(queue, partition) END);
END;

-- A role of a node need not exist on the router, so it comes as text.
CREATE FUNCTION qlog_router.history_rows(node int, text, uuid, text, text, timestamptz, timestamptz, text[], int)
RETURNS TABLE (queue text, message_id uuid, partition text, consumer_group text, attempt int, pushed_at timestamptz, popped_at timestamptz,
	ended_at timestamptz, worker text, role text, outcome text, detail text, erased boolean)
LANGUAGE plproxy ROWS 100 SET DateStyle = ISO AS $$
	CLUSTER 'qlog'; RUN ON node;
	SELECT queue, message_id, partition, consumer_group, attempt, pushed_at, popped_at, ended_at, worker, role::text, outcome, detail, erased
	FROM queue_history($2::text, $3::uuid, $4::text, $5::text, $6::timestamptz, $7::timestamptz, $8::text[], $9::int);
$$;

-- Each node gives its newest `batch` rows, among which are the newest of all.
CREATE FUNCTION queue_history(queue text DEFAULT NULL, message_id uuid DEFAULT NULL, dedup_id text DEFAULT NULL, partition text DEFAULT NULL,
                              since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL, outcomes text[] DEFAULT NULL,
                              batch int DEFAULT NULL)
RETURNS TABLE (node int, queue text, message_id uuid, partition text, consumer_group text, attempt int, pushed_at timestamptz,
               popped_at timestamptz, ended_at timestamptz, worker text, role text, outcome text, detail text, erased boolean) ROWS 100
BEGIN ATOMIC
	SELECT node, queue, message_id, partition, consumer_group, attempt, pushed_at, popped_at, ended_at, worker, role, outcome, detail, erased
	FROM (SELECT * FROM qlog_router.history_nodes($1, $4) AS node, qlog_router.history_rows(node, $1, $2, $3, $4, $5, $6, $7, $8) WITH ORDINALITY
		ORDER BY ended_at DESC, node DESC, ordinality DESC LIMIT CASE WHEN batch > 0 THEN batch END) AS newest
	ORDER BY ended_at, node, ordinality;
END;
COMMENT ON FUNCTION queue_history(text, uuid, text, text, timestamptz, timestamptz, text[], int) IS
'Calls the function of qlog with this name on the right nodes, and merges their rows.';

CREATE FUNCTION queue_history(queue_name qlog_queue, message_id qlog_key DEFAULT NULL::uuid, dedup_id qlog_key DEFAULT NULL::text,
                              partition qlog_key DEFAULT NULL::text, since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL,
                              outcomes text[] DEFAULT NULL, batch bigint DEFAULT NULL)
RETURNS TABLE (node int, queue text, message_id uuid, partition text, consumer_group text, attempt int, pushed_at timestamptz,
               popped_at timestamptz, ended_at timestamptz, worker text, role text, outcome text, detail text, erased boolean) ROWS 100
BEGIN ATOMIC
	SELECT * FROM queue_history(queue => queue_name::text, message_id => message_id::text::uuid, dedup_id => dedup_id::text,
	                            partition => partition::text, since => since, until => until, outcomes => outcomes, batch => batch::int);
END;
COMMENT ON FUNCTION queue_history(qlog_queue, qlog_key, qlog_key, qlog_key, timestamptz, timestamptz, text[], bigint) IS
'Overload: converts its arguments and calls queue_history, which needs the privilege EXECUTE too.';

CREATE FUNCTION qlog_router.history_totals(node int, text, timestamptz, timestamptz, interval)
RETURNS TABLE (queue text, consumer_group text, since timestamptz, until timestamptz, acked bigint, failed bigint, conflict bigint,
	unavailable bigint, postponed bigint, rolled_back bigint, lease_expired bigint, dead bigint, redriven bigint, expired bigint, deleted bigint,
	replaced bigint, note bigint, held_p50 interval, held_p95 interval, complete boolean)
LANGUAGE plproxy ROWS 100 SET DateStyle = ISO AS $$
	CLUSTER 'qlog'; RUN ON node;
	SELECT * FROM queue_history_totals($2::text, $3::timestamptz, $4::timestamptz, $5::interval);
$$;

-- The nodes' percentiles cannot be merged, so each node keeps its own rows.
CREATE FUNCTION queue_history_totals(queue text DEFAULT NULL, since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL,
                                     step interval DEFAULT NULL)
RETURNS TABLE (node int, queue text, consumer_group text, since timestamptz, until timestamptz, acked bigint, failed bigint, conflict bigint,
               unavailable bigint, postponed bigint, rolled_back bigint, lease_expired bigint, dead bigint, redriven bigint, expired bigint,
               deleted bigint, replaced bigint, note bigint, held_p50 interval, held_p95 interval, complete boolean) ROWS 100
BEGIN ATOMIC
	SELECT * FROM qlog_router.history_nodes($1, NULL) AS node, qlog_router.history_totals(node, $1, $2, $3, $4);
END;
COMMENT ON FUNCTION queue_history_totals(text, timestamptz, timestamptz, interval) IS
'Calls the function of qlog with this name on the right nodes.
Each node has its own rows.';

CREATE FUNCTION qlog_router.history_gaps(node int, text, timestamptz, timestamptz, uuid, text, text)
RETURNS TABLE (queue text, since timestamptz, until timestamptz, cause text, consumer_group text, messages bigint)
LANGUAGE plproxy ROWS 10 SET DateStyle = ISO AS $$
	CLUSTER 'qlog'; RUN ON node;
	SELECT * FROM queue_history_gaps($2::text, $3::timestamptz, $4::timestamptz, $5::uuid, $6::text, $7::text);
$$;

CREATE FUNCTION queue_history_gaps(queue text DEFAULT NULL, since timestamptz DEFAULT NULL, until timestamptz DEFAULT NULL,
                                   message_id uuid DEFAULT NULL, dedup_id text DEFAULT NULL, partition text DEFAULT NULL)
RETURNS TABLE (node int, queue text, since timestamptz, until timestamptz, cause text, consumer_group text, messages bigint) ROWS 10
BEGIN ATOMIC
	SELECT * FROM qlog_router.history_nodes($1, NULL) AS node, qlog_router.history_gaps(node, $1, $2, $3, $4, $5, $6);
END;
COMMENT ON FUNCTION queue_history_gaps(text, timestamptz, timestamptz, uuid, text, text) IS
'Calls the function of qlog with this name on the right nodes.
Each node has its own rows.';

-- The pushes. A node's functions named *_1_1 serve only older routers.
--
-- A priority gets a further form that takes all ten arguments, as the packages give them. With defaults it would have to replace
-- the longer form, and a router without the library could no longer restore a dump that has a GRANT or a REVOKE on that one.
-- A node before version 4.0 lacks the argument, and so refuses the priority that it would ignore in a header.

-- Returns the nodes of a call, if the caller may execute all these forms.
CREATE FUNCTION qlog_router.permitted_nodes(nodes int[], released regprocedure[]) RETURNS SETOF int ROWS 1
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
	PERFORM qlog_router.check_execute(form) FROM unnest(released) AS form;
	RETURN QUERY SELECT unnest(nodes);
END $$;

DO $pushes$
DECLARE
	script_path text := pg_catalog.current_setting('search_path');
	schema text := pg_catalog.quote_ident(pg_catalog.current_schema());
	form record;
BEGIN
	-- Other roles may have put functions and operators into the extension's schema.
	SET LOCAL search_path = pg_catalog, pg_temp;
	FOR form IN
		WITH member AS (
			SELECT p.* FROM pg_proc AS p
			JOIN pg_depend AS d ON (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
			JOIN pg_extension AS e ON (e.oid, e.extname, e.extnamespace) = (d.refobjid, 'qlog_router', p.pronamespace))
		SELECT proname, oidvectortypes(proargtypes) AS types,
			regexp_replace(pg_get_function_identity_arguments(oid), '^queue', 'queue_name') AS declared,
			CASE WHEN proretset THEN 'SETOF uuid' ELSE 'uuid' END AS result,
			CASE WHEN proretset THEN 'batch_node($1, $3)' ELSE 'nodes_of($1, coalesce($3, ''''))' END AS nodes,
			ARRAY(SELECT other.oid::regprocedure FROM member AS other
			      WHERE other.proname IN (short.proname, (short.proname || '_1_1')::name) AND other.proargtypes[1] = short.proargtypes[1]
			      ORDER BY other.pronargs, other.proname) AS released
		FROM member AS short WHERE proname IN ('queue_push', 'queue_push_batch', 'queue_push_batch_bytea') AND pronargs = 8
	LOOP
		EXECUTE format($create$
			CREATE OR REPLACE FUNCTION qlog_router.%2$s_1_1(int[], %3$s, text) RETURNS SETOF uuid LANGUAGE plproxy ROWS 10
			SET DateStyle = ISO SET IntervalStyle = postgres
			AS $body$ CLUSTER 'qlog'; RUN ON pg_catalog.unnest($1); SELECT * FROM %2$s($2, $3, $4, $5, $6, $7, $8, $9, $10); $body$;
			CREATE FUNCTION %1$s.%2$s(%4$s, on_duplicate text, priority bigint) RETURNS %5$s LANGUAGE plproxy
			SET search_path = pg_catalog, pg_temp SET DateStyle = ISO SET IntervalStyle = postgres
			AS $body$ CLUSTER 'qlog'; RUN ON qlog_router.permitted_nodes(qlog_router.%6$s, %7$L);
				SELECT * FROM %2$s($1, $2, $3, $4, $5, $6, $7, $8, $9, $10); $body$;
			COMMENT ON FUNCTION %1$s.%2$s(%3$s, text, bigint) IS
			'This longer form adds priority, and needs the privilege EXECUTE on the other forms too.'
			$create$, schema, form.proname, form.types, form.declared, form.result, form.nodes, form.released);
	END LOOP;
	PERFORM set_config('search_path', script_path, true);
END $pushes$;
