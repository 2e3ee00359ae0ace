

---- Privileges. Everything that is granted here checks the role's privileges on the queues.

DO $$
DECLARE
    -- The objects that an update has found. They have their grants, and perhaps further ones.
    kept oid[] := coalesce(nullif(pg_catalog.current_setting('qlog_jobs.kept_objects', true), ''),
                           '{}');
    -- These act with the rights of their owner, and check nobody's.
    closed name[] := '{finish_move, pass_outcome_on, commit_adding, store_event, note_restore,
                       note_kept_ids, jobs_with_steps, jobs_asleep, groups_with_records,
                       next_record, fingerprint_of, close_failure, register_acked, pass_records}';
    relation regclass;
    routine regprocedure;
    is_closed boolean;
    role text;
    privileges text;
BEGIN
    -- Default privileges have applied to the internal tables too, and would open them.
    FOR relation, role IN
        SELECT DISTINCT c.oid,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_catalog.pg_class AS c, pg_catalog.aclexplode(c.relacl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace::oid AND a.grantee <> c.relowner
            AND c.oid <> ALL (kept)
    LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', relation, role);
    END LOOP;

    FOR routine, is_closed IN
        SELECT oid, proname = ANY (closed) FROM pg_catalog.pg_proc
        WHERE pronamespace = '_qlog_jobs'::regnamespace::oid AND oid <> ALL (kept)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO PUBLIC', routine);
        CONTINUE WHEN NOT is_closed;
        FOR role IN
            SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
            FROM pg_catalog.pg_proc AS p, pg_catalog.aclexplode(p.proacl) AS a
            WHERE p.oid = routine::oid AND a.grantee <> p.proowner
        LOOP
            EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', routine, role);
        END LOOP;
    END LOOP;

    IF kept = '{}' THEN
        GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
        -- Version 1.3 granted this table. This gives a new one the same list as an updated one.
        REVOKE ALL ON _qlog_jobs.claims FROM PUBLIC;
    END IF;

    FOR relation, privileges IN VALUES
        -- qlog_dumped_queues shows every role the names of all queues too.
        ('_qlog_jobs.known_queues', 'SELECT'),
        ('_qlog_jobs.queues', 'SELECT'),
        ('_qlog_jobs.messages', 'SELECT'),
        ('_qlog_jobs.leases', 'SELECT'),
        ('_qlog_jobs.backlogs', 'SELECT'),
        ('_qlog_jobs.moving_queues', 'SELECT'),
        ('_qlog_jobs.outcomes_to_list', 'SELECT'),
        ('_qlog_jobs.outcomes_to_read', 'SELECT'),
        ('_qlog_jobs.results', 'SELECT'),
        ('_qlog_jobs.reports_to_write', 'SELECT, INSERT, UPDATE'),
        ('_qlog_jobs.flows_to_read', 'SELECT'),
        ('_qlog_jobs.flows_to_open', 'SELECT, INSERT, UPDATE (headers, deadline, alarm_at)'),
        ('_qlog_jobs.flows_to_change',
         'SELECT, UPDATE (state, on_failure, ended_at, expires_at, held_since)'),
        ('_qlog_jobs.members_to_read', 'SELECT'),
        ('_qlog_jobs.members_to_count', 'SELECT'),
        ('_qlog_jobs.members_to_add', 'INSERT'),
        ('_qlog_jobs.steps_to_read', 'SELECT'),
        ('_qlog_jobs.steps_to_delete', 'SELECT, DELETE'),
        ('_qlog_jobs.kept_steps', 'SELECT'),
        ('_qlog_jobs.summaries_to_read', 'SELECT'),
        ('@extschema@.job_held_flows', 'SELECT'),
        ('@extschema@.job_removals', 'SELECT')
    LOOP
        CONTINUE WHEN relation::oid = ANY (kept);
        EXECUTE format('GRANT %s ON %s TO PUBLIC', privileges, relation);
    END LOOP;
END $$;
