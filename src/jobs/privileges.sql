

---- Privileges. Everything that is granted here checks the role's privileges on the queues.

-- Default privileges have applied to the internal tables too, and would open them.
DO $$
DECLARE
    relation regclass;
    routine regprocedure;
    role text;
BEGIN
    FOR relation, role IN
        SELECT DISTINCT c.oid,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_catalog.pg_class AS c, pg_catalog.aclexplode(c.relacl) AS a
        WHERE c.relnamespace = '_qlog_jobs'::regnamespace::oid AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %s CASCADE', relation, role);
    END LOOP;

    -- These act with the rights of their owner, and check nobody's.
    FOR routine, role IN
        SELECT p.oid, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_catalog.pg_proc AS p, pg_catalog.aclexplode(p.proacl) AS a
        WHERE p.pronamespace = '_qlog_jobs'::regnamespace::oid AND a.grantee <> p.proowner
            AND p.proname IN ('finish_move', 'pass_outcome_on', 'commit_adding', 'send_event',
                              'note_restore')
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', routine, role);
    END LOOP;
END $$;

-- Version 1.3 granted this table. The REVOKE gives a new one the same list as an updated one.
REVOKE ALL ON _qlog_jobs.claims FROM PUBLIC;

GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA _qlog_jobs TO PUBLIC;
REVOKE ALL ON FUNCTION _qlog_jobs.finish_move, _qlog_jobs.pass_outcome_on, _qlog_jobs.commit_adding,
    _qlog_jobs.send_event, _qlog_jobs.note_restore FROM PUBLIC;

-- qlog_dumped_queues shows every role the names of all queues too.
GRANT SELECT ON _qlog_jobs.known_queues, _qlog_jobs.queues TO PUBLIC;
GRANT SELECT ON _qlog_jobs.messages, _qlog_jobs.leases, _qlog_jobs.backlogs,
    _qlog_jobs.moving_queues, _qlog_jobs.outcomes_to_list, _qlog_jobs.outcomes_to_read,
    _qlog_jobs.results, _qlog_jobs.flows_to_read, _qlog_jobs.members_to_read,
    _qlog_jobs.members_to_count, job_held_flows TO PUBLIC;
GRANT SELECT, INSERT, UPDATE ON _qlog_jobs.reports_to_write TO PUBLIC;
GRANT SELECT, INSERT, UPDATE (headers, deadline, alarm_at) ON _qlog_jobs.flows_to_open TO PUBLIC;
GRANT INSERT ON _qlog_jobs.members_to_add TO PUBLIC;
GRANT SELECT ON _qlog_jobs.steps_to_read TO PUBLIC;
GRANT SELECT, DELETE ON _qlog_jobs.steps_to_delete TO PUBLIC;
GRANT SELECT, INSERT ON _qlog_jobs.events_to_send TO PUBLIC;
GRANT SELECT, UPDATE (state, on_failure, ended_at, expires_at, held_since)
    ON _qlog_jobs.flows_to_change TO PUBLIC;
