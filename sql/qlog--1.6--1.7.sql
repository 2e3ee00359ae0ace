-- qlog 1.6 to 1.7. A new installation runs qlog--1.7.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- The database may have objects of its own with the names that version 1.7 adds.
DO $$
DECLARE
    place text := pg_catalog.concat(pg_catalog.quote_ident(pg_catalog.current_schema()), '.');
    script_path text := pg_catalog.current_setting('search_path');
    added text;
    names text[];
    clashes text[];
    other text;
BEGIN
    FOREACH added IN ARRAY ARRAY[
        'queue_fail(bigint, uuid[], text, text)']
    LOOP
        IF added LIKE '%)' THEN
            names := pg_catalog.array_append(names, pg_catalog.split_part(added, '(', 1));
            CONTINUE WHEN pg_catalog.to_regprocedure(place || added) IS NULL;
        ELSE
            CONTINUE WHEN pg_catalog.to_regclass(place || added) IS NULL
                AND pg_catalog.to_regtype(place || added) IS NULL;
        END IF;
        clashes := pg_catalog.array_append(clashes, place || added);
    END LOOP;

    -- Other roles may have put functions and operators into the extension's schema.
    SET LOCAL search_path = pg_catalog, pg_temp;
    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog 1.7 needs names that other objects have: '
                || array_to_string(clashes, ', '),
            HINT = 'Rename these objects or move them to another schema, and run the update again.';
    END IF;
    FOR other IN
        SELECT p.oid::regprocedure FROM pg_proc AS p
        WHERE proname = ANY (names) AND NOT EXISTS (
            SELECT FROM pg_depend AS d
            JOIN pg_extension AS e ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
            WHERE (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
                AND e.extname IN ('qlog', 'qlog_jobs', 'qlog_router'))
        ORDER BY p.oid
    LOOP
        RAISE WARNING 'qlog 1.7 adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
    PERFORM set_config('search_path', script_path, true);
END $$;


---- One answer for each failure

CREATE FUNCTION queue_fail(lease_id bigint, message_ids uuid[] DEFAULT NULL, sqlstate text DEFAULT NULL, reason text DEFAULT NULL) RETURNS bigint
AS 'MODULE_PATHNAME', 'queue_fail' LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION queue_fail(bigint, uuid[], text, text) IS
'Answers a failed job as a handler would: the SQLSTATE of its error chooses between a
  retry, a free retry after a conflict, and a dead letter (QL005).
A full queue (53400), a lost lease (QL001) and a held job (QL004) never cost an attempt.
Returns the number of messages, or 0 if the lease is gone.
Errors: 22023 (not an SQLSTATE), and those of queue_nack and queue_reject.';


---- Cheaper pushes
--
-- The longer forms had bodies in SQL, which PostgreSQL read and planned anew for each statement. They keep their privileges, and
-- still need EXECUTE on the functions that those bodies called.

CREATE OR REPLACE FUNCTION queue_push(queue_name qlog_queue, payload qlog_json, partition qlog_key DEFAULT NULL,
                                      dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                      delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_push(queue_name qlog_queue, payload_text text, partition qlog_key DEFAULT NULL,
                                      dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                      delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_text' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_push(queue_name qlog_queue, payload_json json, partition qlog_key DEFAULT NULL,
                                      dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                      delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_json' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_push(queue_name qlog_queue, payload_jsonb jsonb, partition qlog_key DEFAULT NULL,
                                      dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                      delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_jsonb' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_push(queue_name qlog_queue, payload_bytes bytea, partition qlog_key DEFAULT NULL,
                                      dedup_id qlog_key DEFAULT NULL, headers qlog_json DEFAULT NULL, deliver_at timestamptz DEFAULT NULL,
                                      delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS uuid
AS 'MODULE_PATHNAME', 'queue_push_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE;

CREATE OR REPLACE FUNCTION queue_push_batch(queue_name qlog_queue, payloads qlog_json[], partitions qlog_key[] DEFAULT NULL,
                                            dedup_ids qlog_key[] DEFAULT NULL, headers qlog_json[] DEFAULT NULL,
                                            deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL, ttl qlog_interval DEFAULT NULL,
                                            on_duplicate text DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_text' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;

CREATE OR REPLACE FUNCTION queue_push_batch_bytea(queue_name qlog_queue, payloads bytea[], partitions qlog_key[] DEFAULT NULL,
                                                  dedup_ids qlog_key[] DEFAULT NULL, headers qlog_json[] DEFAULT NULL,
                                                  deliver_at timestamptz DEFAULT NULL, delay qlog_interval DEFAULT NULL,
                                                  ttl qlog_interval DEFAULT NULL, on_duplicate text DEFAULT NULL) RETURNS SETOF uuid
AS 'MODULE_PATHNAME', 'queue_push_batch_bytea' LANGUAGE C VOLATILE PARALLEL UNSAFE ROWS 100;
