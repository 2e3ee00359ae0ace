

---- An update leaves these alone, since an administrator may have revoked them.

GRANT USAGE ON SCHEMA _qlog_jobs TO PUBLIC;
GRANT SELECT ON @extschema@.job_outcomes, @extschema@.job_queues, @extschema@.job_progress,
    @extschema@.job_flows, @extschema@.job_held_flows, @extschema@.job_removals TO PUBLIC;

-- Version 1.3 granted this table. This gives a new one the same list as an updated one.
REVOKE ALL ON _qlog_jobs.claims FROM PUBLIC;
