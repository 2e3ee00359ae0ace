

---- From version 1.6

DROP FUNCTION IF EXISTS _qlog_jobs.is_member(uuid, text);
DROP FUNCTION IF EXISTS _qlog_jobs.pass_records(uuid, text[], text, bigint, text[]);

-- Whoever may insert into this view must not update it too (flows.sql).
DO $$ BEGIN
    -- The step from 1.3 has dropped all views.
    IF to_regclass('_qlog_jobs.privileges') IS NULL THEN
        RETURN;
    END IF;
    EXECUTE (
        SELECT 'REVOKE SELECT, UPDATE ON _qlog_jobs.flows_to_open FROM '
            || concat_ws(', ', 'PUBLIC', string_agg(DISTINCT nullif(role, 'PUBLIC'), ', '))
            || ' CASCADE'
        FROM _qlog_jobs.privileges
        WHERE relation = '_qlog_jobs.flows_to_open'::regclass AND NOT is_initial);
END $$;

ALTER TABLE _qlog_jobs.known_queues
    ADD has_permits boolean NOT NULL DEFAULT false,
    ADD last_access text;

ALTER TABLE _qlog_jobs.flows ADD stored_at timestamptz;
