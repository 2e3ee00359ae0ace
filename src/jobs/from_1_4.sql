-- qlog_jobs 1.4 to 1.5. The shared parts of src/jobs replace each function and view in place.
\echo Use "ALTER EXTENSION qlog_jobs UPDATE" to load this file. \quit

-- privileges.sql leaves these objects alone, so that an administrator's grants stay.
SELECT pg_catalog.set_config('qlog_jobs.kept_objects', ARRAY(
    SELECT objid FROM pg_catalog.pg_depend AS d JOIN pg_catalog.pg_extension AS e
        ON (e.tableoid, e.oid) = (d.refclassid, d.refobjid)
    WHERE e.extname = 'qlog_jobs')::text, true);

-- These have no OR REPLACE.
DROP POLICY reading ON _qlog_jobs.outcomes_to_list;
DROP TRIGGER commit_adding ON _qlog_jobs.notes;
DROP EVENT TRIGGER qlog_jobs_restored_grants;

-- Internal functions and views that are gone, or whose arguments or columns have changed:
DROP VIEW _qlog_jobs.events_to_send, _qlog_jobs.steps_to_read;
DROP FUNCTION _qlog_jobs.ack_each, _qlog_jobs.check_sender, _qlog_jobs.send_event,
    _qlog_jobs.checked_total, _qlog_jobs.bytes_of_events, _qlog_jobs.fingerprint_of,
    _qlog_jobs.load_records, _qlog_jobs.lock_wait, _qlog_jobs.refuse_outcomes,
    _qlog_jobs.refuse_unheld, _qlog_jobs.store_outcomes, _qlog_jobs.sum_up_steps,
    _qlog_jobs.relink_acked, _qlog_jobs.add_record, _qlog_jobs.groups_of,
    _qlog_jobs.read_letters, _qlog_jobs.next_long_jobs;
