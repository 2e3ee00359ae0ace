

---- The tables, columns and indexes that are new in version 1.5

-- The table steps has two more kinds of records:
--
--   kind      is                                states
--   failure   a step that is not done, by name  waiting for its next try; failed for good; or dead,
--                                               with new tries once the job is redriven
--   any       a wait for the first of events    waiting, done or timed out
--
-- An event for which only such a wait is waiting has the state `expected`.
ALTER TABLE _qlog_jobs.steps
    ADD attempt int,            -- of the job, in which a step has committed
    ADD steps_before int,       -- that the job had done at the last try of a failure
    ADD tries int,              -- of a step that has failed at least once
    ADD first_failed_at timestamptz,
    ADD failed_at timestamptz,
    ADD error_class text,
    ADD error text,
    ADD ended_at timestamptz,   -- of a wait
    ADD events text[],
    ADD winner text,
    ADD traceparent text;       -- of the sender of an event

ALTER TABLE _qlog_jobs.outcomes ADD kept_steps json;    -- the job's rows of the view `records`

-- A mark is now a value of the column `place` of the messages.
ALTER TABLE _qlog_jobs.letter_marks DROP next_position, ADD next_place bytea;
