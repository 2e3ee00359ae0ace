-- A rate for each tenant that is slower than one job a minute, or that differs between tenants.
--
-- Push each job with its tenant as the partition. A table keeps the time of each tenant's next turn, and a job that comes
-- too early is released until then. That costs no attempt, occupies no worker, and holds up only the jobs of that tenant,
-- which keep their order. Leave the queue's partition_concurrency unset, or every waiting job is popped and released in each turn.

-- A row whose next_at has passed may be deleted.
CREATE TABLE turn (tenant text PRIMARY KEY, next_at timestamptz NOT NULL);

-- Returns 0 if the job may start now, and otherwise the time that it must wait. The gap may depend on the tenant.
CREATE FUNCTION take_turn(who text, gap interval) RETURNS interval LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO turn VALUES (who, clock_timestamp() + gap)
  ON CONFLICT (tenant) DO UPDATE SET next_at = clock_timestamp() + gap WHERE turn.next_at <= clock_timestamp();
  IF FOUND THEN
    RETURN '0';
  END IF;
  RETURN (SELECT greatest(next_at - clock_timestamp(), '1 ms') FROM turn WHERE tenant = who);
END $$;

-- A worker of your own calls this in place of queue_pop, and then queue_wait if no row comes. For a runner, see slow_rate.py.
CREATE FUNCTION pop_in_turn(queue text, gap interval) RETURNS SETOF qlog_message LANGUAGE plpgsql AS $$
DECLARE
  job qlog_message;
  too_early interval;
BEGIN
  FOR job IN SELECT * FROM queue_pop(queue) LOOP
    too_early := take_turn(job.partition, gap);
    IF too_early = '0' THEN
      RETURN NEXT job;
    ELSE
      PERFORM queue_release(job.lease_id, delay => too_early);
    END IF;
  END LOOP;
END $$;

SELECT count(queue_push('calls', to_json(n), partition => tenant))
FROM unnest(ARRAY['ann', 'bob', 'cy']) AS tenant, generate_series(1, 3) AS n; -- => 9

-- Pop with autocommit on, so that the turn commits before the job starts. A job that fails, or whose worker dies, has then
-- used its turn, and its retry needs a new one. In the job's own transaction, a failure would roll the turn back.
SELECT lease_id, partition, payload FROM pop_in_turn('calls', '2 s');
