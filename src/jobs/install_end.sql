

---- An update leaves these alone, since an administrator may have revoked them.

GRANT SELECT ON job_outcomes, job_queues, job_progress, job_flows TO PUBLIC;
