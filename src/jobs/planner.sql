

---- The planner's settings, for the functions at which queries on the growing tables begin

DO $$
DECLARE
    routine text;
BEGIN
    FOREACH routine IN ARRAY ARRAY[
        '@extschema@.job_status(text, uuid, text)',
        '@extschema@.job_restart(text, uuid, text)',
        '@extschema@.job_forget_steps(bigint, uuid)',
        '@extschema@.job_keep_steps(bigint, uuid)',
        '@extschema@.job_long_jobs(text, text, text, uuid, text, int, text)',
        '@extschema@.flow_open(text, json, text, text, interval)',
        '@extschema@.flow_set(uuid, timestamptz, json)',
        '@extschema@.flow_members(uuid)',
        '@extschema@.flow_continue(uuid)',
        '@extschema@.flow_cancel(uuid)',
        '_qlog_jobs.history(text, uuid, text)',
        '_qlog_jobs.load_records(bigint)',
        '_qlog_jobs.renumber_attempt(bigint)',
        '_qlog_jobs.store_wait(bigint, text, text, timestamptz)',
        '_qlog_jobs.store_choice(bigint, text, text[], timestamptz)',
        '_qlog_jobs.time_away(bigint, text)',
        '_qlog_jobs.store_event(text, uuid, text, json, text)',
        '_qlog_jobs.store_failure(bigint, text, text, text, int, interval, interval)',
        '_qlog_jobs.close_failure(uuid, text, text)',
        '_qlog_jobs.renew_tries(bigint, text)',
        '_qlog_jobs.take_or_hold(bigint, uuid, text, int)',
        '_qlog_jobs.may_pass_on(text, uuid, text, int, bigint)',
        '_qlog_jobs.permit_import(uuid, text, int, bigint, text, boolean)',
        '_qlog_jobs.redrive_records(uuid, text[], bigint, text, int, bigint, text[])',
        '_qlog_jobs.register_acked(bigint, text, uuid[])',
        '_qlog_jobs.check_redriven_ids(bigint, bigint, uuid[])',
        '_qlog_jobs.push_members(uuid, text, text[], text[], text[], text[], '
            'timestamptz, interval, interval, text, text)',
        '_qlog_jobs.commit_adding()',
        '_qlog_jobs.count_members(uuid, text[], boolean)',
        '_qlog_jobs.holder(uuid, int, text)',
        '_qlog_jobs.upkeep_step(text, int)']
    LOOP
        -- Planning would cost more than the work, and a table that is empty now can be huge in a
        -- second. The guessed costs are high, but the queries are too brief to be compiled.
        EXECUTE format('ALTER FUNCTION %s SET plan_cache_mode = force_generic_plan
                        SET enable_seqscan = off SET jit = off', routine);
    END LOOP;
END $$;

-- Here the conditions that are not given must drop out.
ALTER FUNCTION @extschema@.job_long_jobs(text, text, text, uuid, text, int, text)
SET plan_cache_mode = force_custom_plan;
