

---- What only old dumps and publishers name. install.sql ends with the tables of this kind.

-- These views are gone, but dumps of earlier versions can have grants on them.
CREATE VIEW _qlog_jobs.events_to_send AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.groups AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.live_queues AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.members_to_ack AS SELECT NULL AS state, NULL AS result WHERE false;
CREATE VIEW _qlog_jobs.queue_to_ack AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.slots AS SELECT WHERE false;
CREATE VIEW _qlog_jobs.stamps AS SELECT WHERE false;

-- Version 1.3 kept outcomes in twelve slots. This stores a row that is meant for one as an outcome.
CREATE FUNCTION _qlog_jobs.pass_outcome_on() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp AS $$
BEGIN
    -- On another role's table, the casts of its columns would run with this function's rights.
    IF TG_TABLE_SCHEMA <> '_qlog_jobs' OR TG_TABLE_NAME !~ '^outcomes_([1-9]|1[0-2])$' THEN
        RAISE trigger_protocol_violated
            USING MESSAGE = 'pass_outcome_on() must be a trigger on a slot of qlog_jobs',
                  HINT = format('Drop trigger "%s" on "%s".', TG_NAME, TG_TABLE_NAME);
    END IF;
    INSERT INTO outcomes
    VALUES (NEW.message_id, NEW.started_at, NEW.finished_at, NEW.expires_at, NEW.queue_id,
            NEW.attempt, NEW.consumer_group, NEW.partition, NEW.result)
    ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

DO $$ BEGIN
    FOR slot IN 1 .. 12 LOOP
        EXECUTE format('CREATE OR REPLACE TRIGGER pass_on
                            BEFORE INSERT ON _qlog_jobs.outcomes_%1$s
                            FOR EACH ROW EXECUTE FUNCTION _qlog_jobs.pass_outcome_on();
                        ALTER TABLE _qlog_jobs.outcomes_%1$s ENABLE ALWAYS TRIGGER pass_on', slot);
    END LOOP;
END $$;

-- Moves the outcomes out of the slots, which have rows after a restore with --disable-triggers.
CREATE FUNCTION _qlog_jobs.empty_slots() RETURNS void
LANGUAGE plpgsql SET search_path = _qlog_jobs, pg_temp AS $$
DECLARE
    slot pg_catalog.regclass;
BEGIN
    FOR slot IN SELECT 'outcomes_' || n FROM generate_series(1, 12) AS n LOOP
        CONTINUE WHEN pg_relation_size(slot) = 0;
        EXECUTE format('INSERT INTO outcomes
                        SELECT message_id, started_at, finished_at, expires_at, queue_id, attempt,
                            consumer_group, partition, result
                        FROM %s ON CONFLICT DO NOTHING', slot);
        EXECUTE format('TRUNCATE %s', slot);
    END LOOP;
END $$;
