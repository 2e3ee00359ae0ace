

---- An update leaves these alone, since an administrator may have revoked them.

GRANT SELECT ON @extschema@.job_outcomes, @extschema@.job_queues, @extschema@.job_progress,
    @extschema@.job_flows, @extschema@.job_held_flows, @extschema@.job_removals TO PUBLIC;
