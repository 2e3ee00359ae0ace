

---- Upkeep: what cannot be done in the transaction of a job
--
-- Each step is a transaction. It does an amount of work that grows with `size`, and returns whether
-- it has more to do.

-- Returns the value of a mark, which is 0 after a crash.
CREATE FUNCTION _qlog_jobs.mark_of(mark regclass) RETURNS bigint
RETURN coalesce(pg_sequence_last_value(mark), 0);

-- These two convert between a time and a mark, which holds milliseconds and rounds down.
CREATE FUNCTION _qlog_jobs.time_to_mark(at timestamptz) RETURNS bigint STABLE
RETURN greatest(floor(date_part('epoch', at) * 1000) - 1, 0);
CREATE FUNCTION _qlog_jobs.mark_to_time(mark bigint) RETURNS timestamptz STABLE
RETURN to_timestamp(mark / 1000::float8);

-- These two convert between an id and a mark, which holds its first 60 bits.
CREATE FUNCTION _qlog_jobs.id_to_mark(id uuid) RETURNS bigint STABLE
RETURN ('x' || left(replace(id::text, '-', ''), 15))::bit(60)::bigint;
CREATE FUNCTION _qlog_jobs.mark_to_id(mark bigint) RETURNS uuid STABLE
RETURN rpad(lpad(to_hex(mark), 15, '0'), 32, '0')::uuid;


---- Steps that find out which flows have changed

-- Goes round the queues, to notice renames, drops and copies. Changes tend to come together.
CREATE FUNCTION _qlog_jobs.visit_queues() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark bigint := mark_of('queues_mark');
    ids int[] := ARRAY(SELECT queue_id FROM known_queues WHERE queue_id > mark
                       ORDER BY queue_id LIMIT 100);
    has_changed boolean;
BEGIN
    -- After the last queue, the next round begins at 0.
    PERFORM setval('queues_mark', coalesce(ids[100], 0));
    has_changed := follow_queues(ids);
    has_changed := note_gone_queues(ids) OR has_changed;
    RETURN has_changed AND ids[100] IS NOT NULL;
END $$;

-- Reads a page of the dead letters between two places, and notes a member of each flow among them.
-- Returns the place from which to go on.
CREATE FUNCTION _qlog_jobs.read_letters(of_queue bigint, first bytea, end_place bytea, most int)
RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    queue_name pg_catalog.text := (live_queue(of_queue)).queue;
    ids pg_catalog.uuid[];
    places pg_catalog.bytea[];
BEGIN
    SELECT array_agg(message_id), array_agg(place) INTO ids, places
    FROM (SELECT message_id, place FROM messages
          WHERE queue = queue_name AND state = 'dead' AND place >= first AND place < end_place
          ORDER BY place LIMIT most) AS page;
    INSERT INTO notes (kind, subject)
    SELECT DISTINCT ON (flow_id) 'letter', message_id
    FROM (SELECT flow_id, message_id, state FROM members WHERE message_id = ANY (ids)
          OFFSET 0) AS m                    -- rules out the index by flow and state
    WHERE state = 'pending'
    ON CONFLICT DO NOTHING;
    IF (live_queue(of_queue)).queue IS DISTINCT FROM queue_name THEN
        RETURN first; -- The queue was renamed, so the scan may have missed it.
    END IF;

    -- After a full page, the next one begins with its last letter again.
    RETURN coalesce(places[most], end_place);
EXCEPTION
    WHEN lock_not_available OR serialization_failure THEN
        RETURN first;
    WHEN data_corrupted THEN
        RETURN end_place; -- The sweep finds the members among the other letters.
END $$;

-- Reads the new dead letters of up to `size` groups.
CREATE FUNCTION _qlog_jobs.notice_letters(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    side pg_catalog.record;
    reached pg_catalog.bytea;
    has_more boolean := false;
    visited int := 0;
BEGIN
    -- A mark beyond the end is left from another directory of qlog.
    FOR side IN
        SELECT * FROM groups_of(NULL) AS g, coalesce((
            SELECT next_place FROM letter_marks AS m
            WHERE m.side_queue = g.side_queue AND next_place <= end_place), first_place) AS mark
        WHERE mark < end_place
    LOOP
        -- A flow is older than the deaths of its members, so without an open one no letter counts.
        reached := side.end_place;
        IF EXISTS (SELECT FROM flows WHERE state = 'open') THEN
            reached := read_letters(side.qlog_id, side.mark, side.end_place, 64 * size);
        END IF;
        CONTINUE WHEN reached = side.mark;
        INSERT INTO letter_marks VALUES (side.side_queue, reached)
        ON CONFLICT (side_queue) DO UPDATE SET next_place = reached;
        visited := visited + 1;
        has_more := has_more OR reached < side.end_place OR visited = size;
        EXIT WHEN visited = size;
    END LOOP;
    RETURN has_more;
END $$;

-- Notes the flows whose deadline has passed.
CREATE FUNCTION _qlog_jobs.notice_deadlines(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    ids pg_catalog.uuid[] := ARRAY(SELECT flow_id FROM flows WHERE alarm_at <= now()
                        ORDER BY alarm_at LIMIT size FOR NO KEY UPDATE SKIP LOCKED);
BEGIN
    IF ids <> '{}' THEN
        UPDATE flows SET alarm_at = NULL WHERE flow_id = ANY (ids);
        INSERT INTO notes (kind, subject) SELECT 'flow', unnest(ids);
    END IF;
    RETURN cardinality(ids) = size;
END $$;

-- Tries one push into each queue that has refused follow-ups. Only if that works are they noted.
CREATE FUNCTION _qlog_jobs.notice_resumed_queues(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    id int := 0;
    ids pg_catalog.uuid[];
    has_more boolean := false;
BEGIN
    LOOP
        SELECT queue_id INTO id FROM flows
        WHERE error IS NOT NULL AND state <> 'cancelled' AND queue_id > id
        ORDER BY queue_id LIMIT 1;
        EXIT WHEN NOT FOUND;
        CONTINUE WHEN NOT lives_here(id);
        BEGIN
            PERFORM try_push(name_of(id), '0', NULL, NULL);
        EXCEPTION WHEN OTHERS THEN
            CONTINUE; -- Each of the flows has the error already.
        END;

        -- A flow gets one new try in each call of job_upkeep.
        ids := ARRAY(SELECT flow_id FROM flows
                     WHERE error IS NOT NULL AND state <> 'cancelled' AND queue_id = id
                         AND retried_at < statement_timestamp()
                     ORDER BY retried_at LIMIT size FOR NO KEY UPDATE SKIP LOCKED);
        UPDATE flows SET retried_at = statement_timestamp() WHERE flow_id = ANY (ids);
        INSERT INTO notes (kind, subject) SELECT 'flow', unnest(ids);
        has_more := has_more OR cardinality(ids) = size;
    END LOOP;
    RETURN has_more;
END $$;


---- Steps that end flows

-- If a timeout has cut the last call short, the note that was in work goes to the back. Otherwise
-- one flow that takes too long would stop all that follow it.
CREATE FUNCTION _qlog_jobs.put_off_slow_note(first xid8) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    slow bigint := mark_of('subject_mark');
BEGIN
    IF slow = 0 THEN
        RETURN;
    END IF;
    WITH taken AS (
        DELETE FROM notes
        WHERE xact >= first AND subject >= mark_to_id(slow) AND subject < mark_to_id(slow + 1)
        RETURNING kind, subject)
    INSERT INTO notes (kind, subject, put_off_at)
    SELECT replace(kind, 'adding', 'flow'), subject, clock_timestamp() FROM taken
    ON CONFLICT DO NOTHING;
    PERFORM setval('subject_mark', 0);
END $$;

-- Takes the oldest notes, and does what is due for their flows.
CREATE FUNCTION _qlog_jobs.work_off_notes(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark pg_catalog.xid8 := mark_of('notes_mark')::text::xid8;
    first pg_catalog.xid8;
    oldest_running pg_catalog.xid8;
    note pg_catalog.record;
    flow pg_catalog.uuid;
    taken int := 0;
    subjects int := 0;
    has_more boolean := false;
BEGIN
    -- No note can appear below the oldest transaction that is still running.
    SELECT (SELECT xact FROM notes WHERE xact >= mark ORDER BY xact LIMIT 1),
        pg_snapshot_xmin(pg_current_snapshot())
    INTO first, oldest_running;

    -- A transaction that has deleted notes before this call may yet roll back.
    IF pg_current_xact_id_if_assigned() IS NULL THEN
        PERFORM setval('notes_mark', least(first, oldest_running)::text::bigint);
    END IF;
    IF first IS NULL THEN
        RETURN false;
    END IF;
    PERFORM put_off_slow_note(first);

    -- The notes are chosen before the flows are looked at, so that a later change leaves a new one.
    FOR note IN
        SELECT subject, kind IN ('ack', 'letter') AS is_message,
            bool_or(kind = 'letter') AS is_dead, array_agg(ctid) AS addresses
        FROM (SELECT ctid, * FROM notes
              WHERE xact >= first AND (put_off_at IS NULL OR put_off_at < statement_timestamp())
              ORDER BY xact LIMIT 16 * size) AS n
        GROUP BY 1, 2 ORDER BY min(xact) LIMIT size
    LOOP
        PERFORM setval('subject_mark', id_to_mark(note.subject));
        DELETE FROM notes WHERE ctid = ANY (note.addresses);
        IF NOT note.is_message THEN
            has_more := try_flow(note.subject, NULL, 1, 64 * size) OR has_more;
        ELSE
            FOR flow IN SELECT DISTINCT flow_id FROM members
                        WHERE message_id = note.subject AND (state = 'pending') IS TRUE LOOP
                has_more := try_flow(flow, CASE WHEN note.is_dead THEN note.subject END, 1,
                                     64 * size) OR has_more;
            END LOOP;
        END IF;
        subjects := subjects + 1;
        taken := taken + cardinality(note.addresses);

        -- A flow that has used up a whole transaction is not joined by others.
        EXIT WHEN has_more;
    END LOOP;
    PERFORM setval('subject_mark', 0);
    RETURN has_more OR subjects = size OR taken = 16 * size;
END $$;

-- Goes round the open flows, because a member that is deleted or expires leaves no note.
CREATE FUNCTION _qlog_jobs.sweep_flows() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    first pg_catalog.uuid := mark_to_id(mark_of('sweep_mark'));
    flow pg_catalog.record;
BEGIN
    FOR flow IN
        SELECT flow_id, on_failure,
            (SELECT k.missing_since < now() - f.keep FROM known_queues AS k
             WHERE k.queue_id = f.queue_id AND NOT k.is_copy AND k.home = home()) AS is_orphan
        FROM ((SELECT flow_id, queue_id, on_failure, keep FROM flows
               WHERE state = 'open' AND flow_id >= first ORDER BY flow_id LIMIT 10)
              UNION ALL
              (SELECT flow_id, queue_id, on_failure, keep FROM flows
               WHERE state = 'open' AND flow_id < first ORDER BY flow_id LIMIT 10)) AS f
        LIMIT 10
    LOOP
        PERFORM setval('sweep_mark', least(id_to_mark(flow.flow_id) + 1, (1::bigint << 60) - 1));
        IF flow.is_orphan THEN
            -- A flow goes with the queue of its follow-up.
            UPDATE flows SET state = 'cancelled', ended_at = now(), expires_at = now(),
                held_since = NULL
            WHERE flow_id = flow.flow_id AND state = 'open';
        ELSIF EXISTS (SELECT FROM members WHERE flow_id = flow.flow_id) THEN
            -- Without members it takes a note to finish, since a restore may not have loaded them.
            -- A flow that stops at a failure should not wait until its lost member is the oldest.
            PERFORM try_flow(flow.flow_id, NULL,
                             CASE flow.on_failure WHEN 'stop' THEN 16 ELSE 1 END, 64);
        END IF;
    END LOOP;
    RETURN false;
END $$;


---- Steps that free space. They go up to the start of the call, so that this comes to an end.

-- Deletes expired outcomes, with the steps that they have kept.
CREATE FUNCTION _qlog_jobs.expire_outcomes(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark pg_catalog.timestamptz := mark_to_time(mark_of('outcomes_mark'));
    addresses pg_catalog.tid[];
    ids pg_catalog.uuid[];
    first pg_catalog.timestamptz;
    member pg_catalog.record;
BEGIN
    SELECT array_agg(ctid), array_agg(message_id), min(expires_at) INTO addresses, ids, first
    FROM (SELECT ctid, message_id, expires_at FROM outcomes
          WHERE expires_at BETWEEN mark AND statement_timestamp()
          ORDER BY expires_at LIMIT 64 * size) AS expired;

    -- The mark passes only what is known to be gone, since this transaction may yet fail.
    PERFORM setval('outcomes_mark', time_to_mark(coalesce(first, statement_timestamp())));
    IF first IS NULL THEN
        RETURN false;
    END IF;

    -- An ack misses a member that its snapshot does not see. Then the outcome is the only proof
    -- that the member is done.
    FOR member IN
        SELECT m.flow_id, p.*
        FROM members AS m, pending_members(m.flow_id, only_ids => ARRAY[m.message_id]) AS p
        WHERE m.message_id = ANY (ids) AND (m.state = 'pending') IS TRUE AND p.state = 'done'
    LOOP
        PERFORM end_member(member.flow_id, member, 'done');
        INSERT INTO notes (kind, subject) VALUES ('flow', member.flow_id) ON CONFLICT DO NOTHING;
    END LOOP;
    DELETE FROM outcomes WHERE ctid = ANY (addresses);
    RETURN cardinality(ids) = 64 * size;
END $$;

-- Deletes expired flows with their members.
CREATE FUNCTION _qlog_jobs.expire_flows(size int) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    mark pg_catalog.timestamptz := mark_to_time(mark_of('flows_mark'));
    flow pg_catalog.record;
    seen int := 0;
    budget int := 64 * size;
    deleted int;
BEGIN
    FOR flow IN
        SELECT flow_id, queue_id, follow_up_id, expires_at, name_of(queue_id) AS queue FROM flows
        WHERE expires_at BETWEEN mark AND statement_timestamp() ORDER BY expires_at LIMIT size
    LOOP
        IF seen = 0 THEN
            PERFORM setval('flows_mark', time_to_mark(flow.expires_at));
        END IF;
        seen := seen + 1;

        -- The follow-up must find the results however late it runs. A copy may still get it.
        IF NOT lives_here(flow.queue_id)
            OR EXISTS (SELECT FROM moving_queues WHERE queue = flow.queue)
            OR EXISTS (SELECT FROM messages
                       WHERE queue = flow.queue AND message_id = flow.follow_up_id) THEN
            UPDATE flows SET expires_at = now() + keep WHERE flow_id = flow.flow_id;
            CONTINUE;
        END IF;
        DELETE FROM members WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM members WHERE flow_id = flow.flow_id LIMIT budget));
        GET DIAGNOSTICS deleted = ROW_COUNT;
        budget := budget - deleted;
        IF budget = 0 THEN
            RETURN true;
        END IF;
        DELETE FROM flows WHERE flow_id = flow.flow_id;
    END LOOP;
    IF seen = 0 THEN
        PERFORM setval('flows_mark', time_to_mark(statement_timestamp()));
    END IF;
    RETURN seen = size;
END $$;

-- Deletes the reports that are not from the latest attempt of an unfinished job. Those of dead
-- letters may stay for long, so the time to the next look doubles.
CREATE FUNCTION _qlog_jobs.expire_reports() RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = on                     -- An index would make each report dearer.
AS $$
BEGIN
    UPDATE reports AS r SET look_at = now() + least(now() - reported_at, interval '1 h')
    WHERE CASE WHEN coalesce(look_at, reported_at + interval '10 s') < now() THEN (
        SELECT p.state IS NOT NULL FROM reports_to_read AS p
        WHERE p.message_id = r.message_id AND p.queue_id = r.queue_id
            AND p.consumer_group = r.consumer_group) END;
    DELETE FROM reports WHERE coalesce(look_at, reported_at + interval '10 s') < now();
    RETURN false;
END $$;

-- A restore, a subscription or a very late COMMIT can put rows behind the marks. So every ten
-- minutes, each mark goes back to the first row that is there.
CREATE FUNCTION _qlog_jobs.look_back() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- This is the last step, so the others have just deleted what has expired.
    PERFORM forget_gone_queues();
    IF mark_to_time(mark_of('look_back_mark')) BETWEEN now() - interval '10 min' AND now() THEN
        RETURN false;
    END IF;
    PERFORM setval('look_back_mark', time_to_mark(now()));
    PERFORM setval('outcomes_mark', time_to_mark(least(min(expires_at), now()))) FROM outcomes;
    PERFORM setval('flows_mark', time_to_mark(least(min(expires_at), now()))) FROM flows;
    PERFORM setval('notes_mark', least(xact::text::bigint, mark_of('notes_mark')))
    FROM (SELECT xact FROM notes ORDER BY xact LIMIT 1) AS first;
    DELETE FROM letter_marks WHERE side_queue NOT IN (
        SELECT side_queue FROM groups_of(NULL) WHERE side_queue IS NOT NULL);
    RETURN false;
END $$;


---- The call

-- The owner of the extension may have ceased to be a superuser. Upkeep would then take the jobs of
-- a queue that it cannot read for lost, and delete their steps.
CREATE FUNCTION _qlog_jobs.check_owner() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    hidden pg_catalog.text := (SELECT min(queue) FROM queues WHERE NOT may_read);
BEGIN
    IF hidden IS NOT NULL THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('permission denied for queue "%s"', hidden),
            DETAIL = format('job_upkeep acts as the role %I, which owns qlog_jobs and is no '
                            'longer a superuser.', current_user),
            HINT = format('Run queue_grant(%L, %L, ''all'').', hidden, current_user);
    END IF;
END $$;

-- Runs one step of upkeep as the owner of the extension, unless another client is running it.
CREATE FUNCTION _qlog_jobs.upkeep_step(step text, size int) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = _qlog_jobs, pg_temp
SET lock_timeout = '20 ms'                  -- What meets a lock is left to a later call.
SET enable_bitmapscan = off                 -- Only index scans stop early, and skip dead rows.
AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' OR size NOT BETWEEN 1 AND 64 THEN
        RETURN false;
    END IF;

    -- Each step runs in one session at a time. A caller waits for the server, which may begin at
    -- any moment: a test expects the follow-ups to be there when its call of job_upkeep returns.
    IF NOT pg_try_advisory_xact_lock('flows'::regclass::oid::int, hashtext(step)) THEN
        IF EXISTS (
            SELECT FROM pg_locks AS l LEFT JOIN pg_stat_activity AS a ON a.pid = l.pid
            WHERE locktype = 'advisory' AND granted AND classid = 'flows'::regclass::oid
                AND objid = hashtext(step)::oid
                AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
                AND a.backend_type IS DISTINCT FROM 'qlog scheduler') THEN
            RETURN false;
        END IF;
        SET LOCAL lock_timeout = '5 s';
        PERFORM pg_advisory_xact_lock('flows'::regclass::oid::int, hashtext(step));
        SET LOCAL lock_timeout = '20 ms';
    END IF;

    -- A follow-up must not bring a dropped queue back. Only a superuser may change this setting.
    IF (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user) THEN
        SET LOCAL qlog.auto_create = off;
    ELSE
        PERFORM check_owner();
    END IF;
    CASE step
        WHEN 'queues' THEN RETURN visit_queues();
        WHEN 'letters' THEN RETURN notice_letters(size);
        WHEN 'deadlines' THEN RETURN notice_deadlines(size);
        WHEN 'resumed' THEN RETURN notice_resumed_queues(size);
        WHEN 'notes' THEN RETURN work_off_notes(size);
        WHEN 'outcomes' THEN RETURN expire_outcomes(size);
        WHEN 'flows' THEN RETURN expire_flows(size);
        WHEN 'steps' THEN RETURN sweep_steps(size);
        WHEN 'sweep' THEN RETURN sweep_flows();
        WHEN 'reports' THEN RETURN expire_reports();
        WHEN 'look back' THEN RETURN look_back();
    END CASE;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;

-- The steps take turns, and begin small. So each of them makes progress under a statement_timeout,
-- and follow-ups do not wait for a long expiry. src/pg/schedule/jobs_upkeep.c has the same steps.
CREATE PROCEDURE @extschema@.job_upkeep() LANGUAGE plpgsql AS $$
DECLARE
    steps pg_catalog.text[] :=
        '{queues, letters, deadlines, resumed, notes, outcomes, flows, steps}';
    last_steps pg_catalog.text[] := '{sweep, reports, look back}';
    step pg_catalog.text;
    size int := 1;
    has_more boolean;
BEGIN
    LOOP
        has_more := false;
        FOREACH step IN ARRAY steps LOOP
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
            SET LOCAL qlog.require_ack = off;
            has_more := _qlog_jobs.upkeep_step(step, size) OR has_more;
        END LOOP;
        EXIT WHEN steps OPERATOR(pg_catalog.=) last_steps;
        IF has_more THEN
            size := least(size OPERATOR(pg_catalog.*) 4, 64);
        ELSE
            steps := last_steps;
        END IF;
    END LOOP;
    COMMIT;
END $$;
COMMENT ON PROCEDURE @extschema@.job_upkeep() IS
'Pushes the follow-ups that are due, and deletes what has expired.
The server does the same work by itself.
Call it, outside a transaction block, to have that work done at once, as in a test.';
