

---- The database may have objects of its own with the names that the update adds

DO $$
DECLARE
    kept oid[] := current_setting('qlog_jobs.kept_objects');
    place text := '@extschema@.';
    added text;
    taken oid;
    names text[];
    clashes text[];
    other text;
BEGIN
    PERFORM set_config('search_path', format('%s, pg_temp', extnamespace::regnamespace), true)
    FROM pg_extension WHERE extname = 'qlog';

    -- The public routines and views that the oldest version lacks.
    FOREACH added IN ARRAY ARRAY[
        'flow_set(uuid, timestamptz, json)',
        'flow_wait(uuid, interval, text, text, uuid)',
        'job_forget_steps(bigint, uuid)',
        'job_held_flows',
        'job_restart(text, uuid, text)',
        'job_resume(bigint, uuid)',
        'job_send(text, uuid, text, json, text)',
        'job_sleep(bigint, uuid, text, interval, timestamptz)',
        'job_step(bigint, uuid, text, text)',
        'job_steps(text, uuid, text)',
        'job_suspend(bigint, uuid, text)',
        'job_wait_for(bigint, uuid, text, interval)',
        'flow_open(qlog_queue, qlog_json, text, qlog_key, qlog_interval)',
        'flow_push(uuid, qlog_queue, qlog_json, qlog_key, qlog_key, qlog_json, timestamptz, '
            'qlog_interval, qlog_interval, text, text)',
        'flow_push_batch(uuid, qlog_queue, qlog_json[], qlog_key[], qlog_key[], qlog_json[], '
            'timestamptz, qlog_interval, qlog_interval, text, text)',
        'flow_set_headers(uuid, qlog_json)',
        'flow_wait_up_to(uuid, qlog_interval, text, text, uuid)',
        'job_ack(bigint, uuid, qlog_json, qlog_interval, boolean)',
        'job_ack_batch(qlog_queue, bigint, uuid[], qlog_json[], int[], text[], float8[], '
            'text, qlog_interval, boolean)',
        'job_fail_step(bigint, uuid, text, text, text, int, qlog_interval, qlog_interval)',
        'job_give_up(bigint, uuid, text, text)',
        'job_has_progressed(bigint, uuid)',
        'job_history(text, uuid, text)',
        'job_keep_steps(bigint, uuid)',
        'job_long_jobs(text, text, text, uuid, text, int, text)',
        'job_records(bigint, uuid)',
        'job_removals',
        'job_report(qlog_queue, uuid, qlog_json, text)',
        'job_send(qlog_queue, uuid, text, qlog_json, text)',
        'job_sleep(bigint, uuid, qlog_key, qlog_interval, timestamptz)',
        'job_step(bigint, uuid, text, qlog_json)',
        'job_wait(qlog_queue, uuid, qlog_interval, text, text, json, text)',
        'job_wait_for(bigint, uuid, qlog_key, qlog_interval)',
        'job_wait_for_any(bigint, uuid, text[], qlog_interval)',
        'job_named_wait(bigint, uuid, text, text[], qlog_interval)',
        'job_reset_attempts(bigint, uuid)']
    LOOP
        IF added LIKE '%)' THEN
            taken := pg_catalog.to_regprocedure(place || added);
        ELSE
            taken := coalesce(pg_catalog.to_regclass(place || added)::oid,
                              pg_catalog.to_regtype(place || added)::oid);
        END IF;
        IF taken IS NULL AND added LIKE '%)' THEN
            names := pg_catalog.array_append(names, pg_catalog.split_part(added, '(', 1));
        ELSIF taken <> ALL (kept) THEN
            clashes := pg_catalog.array_append(clashes, place || added);
        END IF;
    END LOOP;
    SET LOCAL search_path = pg_catalog, pg_temp;

    IF clashes IS NOT NULL THEN
        RAISE duplicate_object USING
            MESSAGE = 'qlog_jobs needs names that other objects have: '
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
        RAISE WARNING 'qlog_jobs adds a routine with the same name as %', other
        USING DETAIL = 'A call whose arguments have no types may now find the routine of qlog_jobs.',
              HINT = 'Cast the arguments of such calls, or rename your routine.';
    END LOOP;
END $$;
