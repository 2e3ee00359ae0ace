-- qlog_router 1.2 to 1.3. NULL is no longer taken for all partitions or all dead letters.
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
