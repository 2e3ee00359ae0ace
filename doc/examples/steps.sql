-- Steps, sleeps and events in a worker of your own. See doc/reference/jobs.md#steps-in-a-worker-of-your-own.
-- Run it with psql in a database that has qlog_jobs. A comment with an arrow shows what a statement returns.

-- The whole life of a job with one step and one wait. It is delivered twice, and each delivery first reads what is done.
SELECT queue_push('reviews', '7') AS id \gset \\
SELECT lease_id FROM queue_pop('reviews') \gset \\
SELECT count(*) FROM job_records(:lease_id, :'id'); -- => 0
BEGIN;
-- Do the step's work here.
SELECT job_step(:lease_id, :'id', 'ask');
COMMIT;
SELECT state FROM job_wait_for(:lease_id, :'id', 'approved', '3 days'); -- => waiting
SELECT job_suspend(:lease_id, :'id', 'approved'); -- => 1
SELECT state, last_step, waits_for FROM job_status('reviews', :'id'); -- => delayed|ask|approved

SELECT job_send('reviews', :'id', 'approved'); -- => sent
SELECT lease_id FROM queue_pop('reviews') \gset \\
SELECT string_agg(name || ' is ' || state, ', ') FROM job_records(:lease_id, :'id'); -- => ask is done, approved is done
BEGIN;
SELECT queue_ack(:lease_id); -- => 1
SELECT job_forget_steps(:lease_id, :'id');
COMMIT;

-- The other functions are shown on this leased job.
SELECT queue_push('trips', '"Rome"');
CREATE TABLE trip AS SELECT lease_id, message_id FROM queue_pop('trips', lease => '1 h');

-- Store a step with its result, in the transaction that does its work.
SELECT job_step(lease_id, message_id, 'book', '{"seat": "7A"}') FROM trip;

-- Each later delivery gets the result back.
SELECT kind, name, state, result FROM trip, job_records(lease_id, message_id); -- => step|book|done|{"seat": "7A"}

-- This older function returns fewer kinds of record.
SELECT name FROM trip, job_resume(lease_id, message_id); -- => book

-- The sleep has not ended.
SELECT job_sleep(lease_id, message_id, 'until departure', delay => '3 days') FROM trip; -- => f

-- The event has not been sent.
SELECT state FROM trip, job_wait_for(lease_id, message_id, 'paid', timeout => '1 day'); -- => waiting

-- The application sends it.
SELECT job_send('trips', message_id, 'paid', '120') FROM trip; -- => sent

-- A wait does not consume its event, so this wait gets it too.
SELECT state, winner, result FROM trip, job_wait_for_any(lease_id, message_id, ARRAY['paid', 'refused']); -- => done|paid|120

-- A wait with a name of its own can be followed by another wait for the same event.
SELECT state FROM trip, job_named_wait(lease_id, message_id, 'first reminder', ARRAY['checked in'], '1 day'); -- => waiting

-- The job has committed a step since its last failure ...
SELECT job_has_progressed(lease_id, message_id) FROM trip; -- => t

-- ... so let it have all its attempts again.
SELECT job_reset_attempts(lease_id, message_id) FROM trip;

-- Give the job back until its sleep ends.
SELECT job_suspend(lease_id, message_id, 'until departure') FROM trip; -- => 1

-- A step of another job fails, and has no retries.
SELECT queue_push('trips', '"Oslo"');
CREATE TABLE bad_trip AS SELECT lease_id, message_id FROM queue_pop('trips', lease => '1 h');
SELECT state, tries FROM bad_trip, job_fail_step(lease_id, message_id, 'book', 'Timeout', 'no answer'); -- => failed|1

-- The worker cannot go on without that step, so the job becomes a dead letter.
SELECT job_give_up(lease_id, message_id, 'book') FROM bad_trip; -- => t
SELECT state, error FROM bad_trip, job_status('trips', message_id); -- => dead|step "book" has failed: Timeout: no answer

-- An operator starts it afresh.
SELECT job_restart('trips', message_id) FROM bad_trip; -- => t

-- When a job is done, delete its records together with the ack ...
SELECT lease_id, message_id FROM queue_pop('trips') \gset \\
BEGIN;
SELECT queue_ack(:lease_id); -- => 1
SELECT job_forget_steps(:lease_id, :'message_id');
COMMIT;

-- ... or keep them for as long as its outcome.
SELECT queue_push('trips', '"Bern"');
SELECT lease_id, message_id FROM queue_pop('trips') \gset \\
SELECT job_step(:lease_id, :'message_id', 'book');
BEGIN;
SELECT job_ack(:lease_id, :'message_id'); -- => 1
SELECT job_keep_steps(:lease_id, :'message_id');
COMMIT;

-- Look at the history of the sleeping job.
SELECT name, state FROM trip, job_history('trips', message_id) WHERE kind = 'sleep'; -- => until departure|waiting

-- List its finished steps.
SELECT name FROM trip, job_steps('trips', message_id) WHERE kind = 'step'; -- => book

-- Find the jobs whose last step has a certain name.
SELECT queue_name, steps, last_step_name FROM job_long_jobs('trips', last_step => 'book'); -- => trips|1|book
