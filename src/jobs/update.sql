-- The update of qlog_jobs. It leaves the same objects as a new installation.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

-- Other roles may have put objects into the schemas of the extensions, so the script does not
-- search those. src/jobs/README.md has the rules for names.
SET LOCAL search_path = pg_catalog, pg_temp;

-- privileges.sql leaves these objects alone, so that an administrator's grants stay.
SELECT pg_catalog.set_config('qlog_jobs.kept_objects', ARRAY(
    SELECT objid FROM pg_catalog.pg_depend AS d JOIN pg_catalog.pg_extension AS e
        ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
    WHERE e.extname = 'qlog_jobs')::text, true);
