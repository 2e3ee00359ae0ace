-- The job of full/clients/same_failures.pl. Its payload lists one failure for each run. After the last, it succeeds.
CREATE TABLE done (id int);
CREATE TABLE twice (n int UNIQUE DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE locked ();
SELECT queue_create('full', '{"max_bytes": 0}'), queue_create('paused');
SELECT queue_pause('paused', 'push');

CREATE FUNCTION spill() RETURNS bigint LANGUAGE sql SET temp_file_limit = 0 SET work_mem = 64
    RETURN (SELECT count(*) FROM generate_series(1, 100000));

-- Logs the run, and fails as planned. Returns the name of a failure that the caller must give in its own language.
-- Each job has a sequence that counts its runs, since no rollback undoes that.
CREATE FUNCTION run(job json, attempt int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    id int := job->>'id';
    failure text := job->'failures'->>(nextval('runs_' || id)::int - 1);
BEGIN
    RAISE LOG 'job % has attempt %', id, attempt;
    IF failure IN ('snooze', 'refusal', 'outage') THEN
        RETURN failure;
    END IF;
    INSERT INTO done VALUES (id);
    CASE failure
        WHEN '22012' THEN PERFORM id / 0;
        WHEN '40001', '40P01' THEN RAISE 'planned %', failure USING ERRCODE = failure;
        WHEN '55P03' THEN LOCK locked NOWAIT;
        WHEN 'deferred' THEN INSERT INTO twice VALUES (id), (id);
        WHEN 'temp_file_limit' THEN PERFORM spill();
        WHEN 'full', 'paused' THEN PERFORM queue_push(failure, '1');
        ELSE RETURN failure;
    END CASE;
    RETURN NULL;
END $$;

-- A handler cannot answer with a refusal, so it sleeps instead.
CREATE FUNCTION handle(message qlog_message) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    failure text := run(message.payload::json, message.attempt);
    nap text := gen_random_uuid();
BEGIN
    IF failure = 'error' THEN
        RAISE 'planned error';
    ELSIF failure = 'reject' THEN
        RAISE 'planned reject' USING ERRCODE = 'QL005';
    ELSIF failure IS NOT NULL THEN
        PERFORM job_sleep(message.lease_id, message.message_id, nap, '1 h');
        PERFORM job_suspend(message.lease_id, message.message_id, nap);
    END IF;
END $$;
