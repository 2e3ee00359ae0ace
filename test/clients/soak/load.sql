-- The queues, the twin tables and the load of the soak test. Each change of a queue commits together with its row in a twin table.

CREATE EXTENSION qlog_jobs;

-- Leases are long, so that none ends on a busy machine. All else is short, so that it ends many times.
SELECT queue_create(queue, '{"lease": "5 min", "retry_delay": "100 ms", "partition_idle": "2 s", "dedup_window": "4 s", "compression_level": 0}'::jsonb || options::jsonb)
FROM (VALUES ('node', '{"consumed_retention": "2 s"}'), ('python', '{"dedup_until": "done"}'), ('shared', '{"trace_every": 5, "notify": true}'),
             ('batch', '{"partition_concurrency": 2, "rate_limit": 1000, "compression_level": 1}'), ('after', '{}'), ('ticks', '{"dedup_window": "10 s"}'),
             ('server', '{}'), ('server_batch', '{}'), ('seldom', '{}'), ('unread', '{"retention": "3 s"}')) AS queues (queue, options);

CREATE TABLE job (id serial PRIMARY KEY, queue text, key text, kind text, due timestamptz, flow uuid, message_id uuid UNIQUE);
CREATE TABLE done (id int, runner text, turn serial, at timestamptz DEFAULT clock_timestamp());
CREATE TABLE removed (message_id uuid);
CREATE TABLE stepped (id int, name text);
CREATE TABLE expired (result json, age interval);
CREATE TABLE flow (flow uuid, cancelled boolean);
CREATE TABLE followed (flow uuid, results int[]);
CREATE TABLE ticked (schedule text, tick timestamptz);
CREATE TABLE first_tick (tick timestamptz);
CREATE SEQUENCE duplicates;     -- qlog counts a duplicate even if its transaction rolls back, as a sequence does.

CREATE FUNCTION work(id int, runner text) RETURNS void LANGUAGE sql AS $$ INSERT INTO done VALUES (id, runner) $$;

CREATE FUNCTION step(id int, name text) RETURNS int LANGUAGE sql AS $$ INSERT INTO stepped VALUES (id, name) RETURNING id $$;

CREATE FUNCTION note_expiry() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO public.expired VALUES (OLD.result, clock_timestamp() - OLD.finished_at);
    RETURN NULL;
END $$;
CREATE TRIGGER note_expiry AFTER DELETE ON _qlog_jobs.outcomes FOR EACH ROW EXECUTE FUNCTION note_expiry();

-- The records of a job that was removed halfway stay for a day. Here the day is over after five seconds.
CREATE FUNCTION backdate() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.recorded_at := NEW.recorded_at - interval '23:59:55';
    RETURN NEW;
END $$;
CREATE TRIGGER backdate BEFORE INSERT ON _qlog_jobs.steps FOR EACH ROW WHEN (NEW.kind = 'removal') EXECUTE FUNCTION backdate();

CREATE FUNCTION follow(flow uuid) RETURNS void LANGUAGE sql AS $$
    INSERT INTO followed SELECT flow, ARRAY(SELECT result::text::int FROM flow_members(flow) WHERE state = 'done' ORDER BY 1) $$;

-- The handler in the server does for each kind of job what the runners do.
CREATE FUNCTION handle(job qlog_message) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    id int := job.payload->>'id';
    kind text := job.payload->>'kind';
BEGIN
    IF kind IN ('steps', 'waits') THEN
        IF NOT EXISTS (SELECT FROM job_records(job.lease_id, job.message_id) WHERE name = 'first') THEN
            PERFORM job_step(job.lease_id, job.message_id, 'first', to_json(step(id, 'first')));
        END IF;
        IF (job_wait_for(job.lease_id, job.message_id, 'go', CASE kind WHEN 'steps' THEN interval '200 ms' END)).state = 'waiting' THEN
            RETURN job_suspend(job.lease_id, job.message_id, 'go');
        END IF;
        PERFORM job_step(job.lease_id, job.message_id, 'second', to_json(step(id, 'second')));
    END IF;
    PERFORM work(id, 'server') WHERE kind <> 'plain';
    IF kind = 'reject' THEN
        RAISE SQLSTATE 'QL005' USING MESSAGE = 'planned';
    ELSIF kind = 'fail' AND job.attempt = 1 THEN
        RAISE 'planned';
    END IF;
    RETURN id;
END $$;

CREATE FUNCTION handle_batch(jobs qlog_message[]) RETURNS void LANGUAGE sql AS $$
    SELECT work((payload->>'id')::int, 'server') FROM unnest(jobs) $$;

CREATE FUNCTION handle_tick(job qlog_message) RETURNS void LANGUAGE sql AS $$
    INSERT INTO ticked VALUES (job.headers->>'schedule', (job.headers->>'tick')::timestamptz) $$;

-- The queue "ticks" gets ticks from the runners and from the server, and both kinds of worker take them.
-- The handler of "seldom" has a role of its own, so that its process leaves after each job and has to start again.
CREATE ROLE seldom LOGIN SUPERUSER;
CREATE PROCEDURE set_handlers() LANGUAGE sql AS $$
    SELECT handler_set('server', 'handle', workers => 2, outcomes => '4 s');
    SELECT handler_set('server_batch', 'handle_batch', batch => 5);
    SELECT handler_set('ticks', 'handle_tick');
    SELECT schedule_set('ticks', 'server', '1 second', '"server"');
    INSERT INTO first_tick SELECT next_at FROM qlog_schedules;
    SELECT schedule_set('ticks', 'server, by cron', '* * * * *', '"server, by cron"');
    SET LOCAL ROLE seldom;
    SELECT handler_set('seldom', 'handle');
$$;

CREATE FUNCTION one_of(VARIADIC lots text[]) RETURNS text RETURN lots[1 + floor(random() * cardinality(lots))];

-- The kind tells the handler what to do. A job that is `held` or `cancelled` is never due by itself, and a `twice` is pushed twice.
-- `steps` and `waits` are long jobs. The first fails and sleeps between its steps, and the second waits for an event.
CREATE FUNCTION add_job(queue text, kind text, key text DEFAULT NULL, flow uuid DEFAULT NULL) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    id int := nextval('job_id_seq');
    due timestamptz := now() + CASE WHEN kind = 'delayed' THEN random() * interval '3 s' WHEN kind IN ('held', 'cancelled') THEN '1 day' END;
    payload json := json_build_object('id', id, 'kind', kind, 'until', date_part('epoch', now()) + 0.3, 'filler', repeat('x', (random() ^ 3 * 30000)::int));
    message_id uuid;
BEGIN
    IF flow IS NOT NULL THEN
        message_id := flow_push(flow, queue, payload, key, deliver_at => due);
    ELSE
        FOR push IN 1 .. CASE kind WHEN 'twice' THEN 2 ELSE 1 END LOOP
            message_id := queue_push(queue, payload, key, dedup_id => id::text, deliver_at => due);
        END LOOP;
    END IF;
    PERFORM nextval('duplicates') WHERE kind = 'twice';
    INSERT INTO job VALUES (id, queue, key, kind, due, flow, message_id);
END $$;

-- A few keys stay for ever. The others change with the round, so that partitions keep coming and going.
CREATE FUNCTION add_jobs(round int) RETURNS void LANGUAGE sql AS $$
    SELECT add_job(one_of('node', 'python', 'shared'), one_of('plain', 'plain', 'row', 'row', 'twice', 'delayed', 'delayed', 'held', 'fail', 'fail', 'snooze', 'reject'),
                   one_of(NULL, NULL, 'lasting ' || floor(random() * 4), 'passing ' || round / 3))
    FROM generate_series(1, 5);
    SELECT add_job(one_of('node', 'python', 'shared'), one_of('steps', 'steps', 'waits'), one_of(NULL, 'passing ' || round / 3));
    SELECT add_job('batch', 'row', one_of(NULL, 'passing ' || round / 3)) FROM generate_series(1, 2);
    SELECT add_job('server', one_of('plain', 'row', 'twice', 'delayed', 'held', 'fail', 'reject', 'steps', 'waits'), one_of(NULL, 'lasting', 'passing ' || round / 3))
    FROM generate_series(1, 3);
    SELECT add_job('server_batch', 'row', one_of(NULL, 'passing ' || round / 3)) FROM generate_series(1, 3);
    SELECT add_job('seldom', 'row') WHERE round % 15 = 0;
    SELECT add_job('unread', 'unread', one_of(NULL, 'passing ' || round));
    SELECT add_job(one_of('node', 'python'), 'slow') WHERE round % 5 = 0;
$$;

CREATE FUNCTION add_flow(cancelled boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    policy text := one_of('hold', 'continue');
    id uuid := flow_open('after', on_failure => policy, keep => '4 s');
BEGIN
    INSERT INTO flow VALUES (id, cancelled);
    PERFORM add_job(one_of('node', 'python', 'shared', 'server'),
                    CASE WHEN cancelled THEN 'cancelled' ELSE one_of('plain', 'row', 'delayed', 'fail', 'steps', CASE policy WHEN 'hold' THEN 'row' ELSE 'reject' END) END, flow => id)
    FROM generate_series(0, (random() * 5)::int);
END $$;

CREATE FUNCTION cancel_flows() RETURNS void LANGUAGE sql AS $$
    SELECT flow_cancel(flow_id) FROM job_flows WHERE state = 'open' AND (SELECT cancelled FROM flow WHERE flow = flow_id) $$;
CREATE INDEX ON flow (flow);

-- Locks messages in all states that allow it. Then it deletes the dead letters, and half of the jobs that are held or wait for an event.
-- It lets the other half go on.
CREATE FUNCTION lock_and_change() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    message record;
BEGIN
    FOR message IN SELECT queue, message_id, state, payload->>'kind' AS kind, (payload->>'id')::int AS id FROM qlog_messages
                   WHERE queue IN ('node', 'python', 'shared', 'server') AND state <> 'leased' FOR UPDATE SKIP LOCKED
    LOOP
        CONTINUE WHEN message.kind = 'waits' AND message.state <> 'delayed';
        IF message.state = 'dead' OR (message.kind IN ('held', 'waits') AND message.id % 2 = 0) THEN
            WITH gone AS (DELETE FROM qlog_messages WHERE queue = message.queue AND message_id = message.message_id RETURNING message_id)
            INSERT INTO removed SELECT * FROM gone;
        ELSIF message.kind = 'held' AND message.state = 'delayed' THEN
            UPDATE qlog_messages SET visible_at = now() WHERE queue = message.queue AND message_id = message.message_id;
        ELSIF message.kind = 'waits' THEN
            PERFORM job_send(message.queue, message.message_id, 'go', to_json(message.id));
        END IF;
    END LOOP;
END $$;

-- Makes a queue, and leaves something of each sort in it for the drop to free.
CREATE PROCEDURE use_and_drop(queue text) LANGUAGE plpgsql AS $$
BEGIN
    PERFORM queue_create(queue), queue_subscribe(queue, 'one'), queue_subscribe(queue, 'other');
    COMMIT;
    PERFORM handler_set(queue, 'handle', consumer_group => 'one', workers => 0), schedule_set(queue, 'never', '1000 days');
    COMMIT;
    PERFORM queue_push(queue, to_json(n), 'key ' || n, dedup_id => n::text, ttl => '1 h', delay => CASE n WHEN 1 THEN interval '1 min' END) FROM generate_series(1, 6) AS n;
    COMMIT;
    PERFORM queue_ack(lease_id) FROM queue_pop(queue, consumer_group => 'one');
    PERFORM queue_pop(queue, consumer_group => 'other');
    COMMIT;
    PERFORM queue_drop(queue);
END $$;

-- 10,000 jobs sleep for the whole run in the queue "sleepers". Later messages of their partition are finished at once.
CREATE PROCEDURE add_sleepers() LANGUAGE plpgsql AS $$
BEGIN
    PERFORM queue_create('sleepers', '{"compression_level": 0}');
    COMMIT;
    PERFORM queue_push('sleepers', to_json(n)) FROM generate_series(1, 10000) AS n;
    COMMIT;
    PERFORM queue_release(min(lease_id), delay => '300 days') FROM queue_pop('sleepers', 10000);
END $$;

CREATE FUNCTION pass_sleepers() RETURNS void LANGUAGE sql AS $$
    SELECT queue_pop('sleepers', 10, auto_ack => true);
    SELECT queue_push('sleepers', to_json(repeat('x', 100000))) $$;

-- What the counters of each queue must be once all work has ended.
CREATE VIEW twin_counts AS
    SELECT queue, count(*) AS pushed,
        count(*) FILTER (WHERE kind NOT IN ('reject', 'cancelled', 'unread') AND removed.message_id IS NULL) AS acked,
        count(*) FILTER (WHERE kind = 'unread') AS removed_unread
    FROM job LEFT JOIN removed USING (message_id) GROUP BY queue
    UNION ALL SELECT 'after', count(*), count(*), 0 FROM flow WHERE NOT cancelled;
