-- The update of qlog_jobs. It leaves the same objects as a new installation (src/jobs/join.sh).
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

-- Other roles may have put objects into the schemas of the extensions, so the script does not
-- search those. src/jobs/README.md has the rules for names.
SET LOCAL search_path = pg_catalog, pg_temp;

-- The routines contain the name of their schema, which another role could take after a rename.
DO $$
BEGIN
    PERFORM FROM pg_catalog.pg_extension AS e
    JOIN pg_catalog.pg_namespace AS n ON n.oid = e.extnamespace
    JOIN pg_catalog.pg_depend AS d ON (d.refclassid, d.refobjid) = (e.tableoid, e.oid)
    JOIN pg_catalog.pg_proc AS p ON (p.tableoid, p.oid) = (d.classid, d.objid)
    WHERE e.extname = 'qlog_jobs' AND d.deptype = 'e' AND p.proname = 'job_wait'
        AND pg_catalog.strpos(pg_catalog.replace(p.prosrc, '"', ''),
                              pg_catalog.concat('FROM ', n.nspname, '.job_status(')) > 0;
    IF NOT FOUND THEN
        RAISE object_not_in_prerequisite_state
            USING MESSAGE = 'cannot update qlog_jobs, because its schema has been renamed',
                  HINT = 'Rename the schema back. qlog_check_setup() shows its old name.';
    END IF;
END $$;

-- privileges.sql leaves these objects alone, so that an administrator's grants stay.
SELECT pg_catalog.set_config('qlog_jobs.kept_objects', ARRAY(
    SELECT objid FROM pg_catalog.pg_depend AS d JOIN pg_catalog.pg_extension AS e
        ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
    WHERE e.extname = 'qlog_jobs')::text, true);

-- These have no OR REPLACE, so the parts create them anew. Version 1.3 lacks them.
DROP POLICY IF EXISTS reading ON _qlog_jobs.outcomes_to_list;
DROP TRIGGER IF EXISTS commit_adding ON _qlog_jobs.notes;
DROP EVENT TRIGGER IF EXISTS qlog_jobs_restored_grants;
