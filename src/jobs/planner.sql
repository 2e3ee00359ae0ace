

---- The planner's settings, for the functions at which queries on the growing tables begin

DO $$
DECLARE
    routine text;
BEGIN
    FOREACH routine IN ARRAY '{
        job_status, job_restart, job_forget_steps, job_keep_steps, job_long_jobs, flow_open,
        flow_set, flow_push_batch, flow_members, flow_continue, flow_cancel, _qlog_jobs.history,
        _qlog_jobs.load_records, _qlog_jobs.store_wait, _qlog_jobs.store_choice,
        _qlog_jobs.time_away, _qlog_jobs.store_event, _qlog_jobs.store_failure,
        _qlog_jobs.close_failure, _qlog_jobs.renew_tries, _qlog_jobs.register_acked,
        _qlog_jobs.commit_adding, _qlog_jobs.count_members, _qlog_jobs.holder,
        _qlog_jobs.upkeep_step}'::text[]
    LOOP
        -- Planning would cost more than the work, and a table that is empty now can be huge in a
        -- second. The guessed costs are high, but the queries are too brief to be compiled.
        EXECUTE pg_catalog.format('ALTER FUNCTION %s SET plan_cache_mode = force_generic_plan
                                   SET enable_seqscan = off SET jit = off', routine);
    END LOOP;
END $$;

-- Here the conditions that are not given must drop out.
ALTER FUNCTION job_long_jobs SET plan_cache_mode = force_custom_plan;
