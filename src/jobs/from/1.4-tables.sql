

---- From version 1.4

-- Internal functions and views whose arguments or columns have changed.
DROP VIEW IF EXISTS _qlog_jobs.events_to_send, _qlog_jobs.steps_to_read;
DROP FUNCTION IF EXISTS _qlog_jobs.ack_each, _qlog_jobs.check_sender, _qlog_jobs.send_event,
    _qlog_jobs.checked_total, _qlog_jobs.bytes_of_events, _qlog_jobs.fingerprint_of,
    _qlog_jobs.load_records, _qlog_jobs.lock_wait, _qlog_jobs.refuse_outcomes,
    _qlog_jobs.refuse_unheld, _qlog_jobs.store_outcomes, _qlog_jobs.sum_up_steps,
    _qlog_jobs.relink_acked, _qlog_jobs.add_record, _qlog_jobs.groups_of,
    _qlog_jobs.read_letters, _qlog_jobs.next_long_jobs;

ALTER TABLE _qlog_jobs.steps
    ADD attempt int,
    ADD steps_before int,
    ADD tries int,
    ADD first_failed_at timestamptz,
    ADD failed_at timestamptz,
    ADD error_class text,
    ADD error text,
    ADD ended_at timestamptz,
    ADD events text[],
    ADD winner text,
    ADD traceparent text;

ALTER TABLE _qlog_jobs.outcomes ADD kept_steps json;

ALTER TABLE _qlog_jobs.letter_marks DROP next_position, ADD next_place bytea;
