-- qlog_jobs: steps that fail, the wait for the first of several events, kept steps, and the list of long jobs.
\pset format unaligned
\pset tuples_only on
\set SHOW_CONTEXT never
CREATE EXTENSION qlog_jobs;
CALL public.hold_upkeep();
SELECT queue_create('purchases', '{"lease": "1 h", "retry_limit": 5, "retry_delay": "0"}');
PREPARE history(uuid) AS SELECT kind, name, state, result, tries, error_class, error, events, winner, ended_at >= recorded_at
	FROM job_history('purchases', $1);
PREPARE status(uuid) AS SELECT state, attempt, steps, last_step, waits_for, wait_kind FROM job_status('purchases', $1);
PREPARE fail(bigint, uuid, text, int) AS SELECT state, tries, round(extract(epoch FROM deadline - now()) / 3600), error_class, error
	FROM job_fail_step($1, $2, $3, 'Timeout', 'no answer', $4, '1 h', '3 h');
PREPARE hurry(uuid) AS SELECT count(*) FROM queue_reschedule('purchases', ARRAY[$1], now());
\set pop 'SELECT lease_id AS l, message_id AS id, attempt FROM queue_pop(''purchases'', wait => ''20 s'')'

-- Each step has its own tries and its own backoff, and the job waits at no cost.
SELECT queue_push('purchases', '1') \gset
:pop \gset
SET qlog.require_ack = on;
EXECUTE fail(:l, :'id', 'charge', 3);
RESET qlog.require_ack;
SELECT job_suspend(:l, :'id', 'charge');
EXECUTE status(:'id');
EXECUTE hurry(:'id');
:pop \gset
EXECUTE fail(:l, :'id', 'charge', 3);
EXECUTE fail(:l, :'id', 'charge', 3);
SELECT state, tries FROM job_fail_step(:l, :'id', 'charge', NULL, repeat('é', 2000), -1, '0');
SELECT length(error_class), length(error), tries FROM job_records(:l, :'id');
SELECT state, tries FROM job_fail_step(:l, :'id', 'charge', 'Busy', 'later', -1, '10 ms'::text, '10 ms'::interval);
SELECT job_suspend(:l, :'id', 'charge');
:pop \gset
SELECT :attempt, job_step(:l, :'id', 'charge', '7');
EXECUTE fail(:l, :'id', 'charge', 3);
EXECUTE fail(:l, :'id', 'ship', 1);
EXECUTE fail(:l, :'id', 'ship', 1);

-- A stored failure stays, whatever the options are now.
SELECT state, tries, error FROM job_fail_step(:l, :'id', 'ship', 'Other', 'other', 9);
SELECT job_step(:l, :'id', 'ship');
EXECUTE history(:'id');
SELECT name FROM job_steps('purchases', :'id');

-- A worker of 1.4 gets none of it, and even its nack costs no attempt.
SELECT name FROM job_resume(:l, :'id');
SELECT queue_nack(:l);
EXECUTE status(:'id');
EXECUTE hurry(:'id');
:pop \gset

-- A death for another reason, and a job_give_up that is rolled back, leave the failure stored.
BEGIN;
SELECT job_give_up(:l, :'id', 'ship');
ROLLBACK;
SELECT queue_reject(:l);
SELECT queue_redrive('purchases');
:pop \gset
SELECT state FROM job_records(:l, :'id') WHERE name = 'ship';

-- An uncaught failure makes a dead letter, whose redrive gives the step new tries.
SELECT job_give_up(:l, :'id', 'ship');
SELECT state, error FROM job_status('purchases', :'id');
SELECT state, tries FROM job_history('purchases', :'id') WHERE name = 'ship';
SELECT queue_redrive('purchases');
:pop \gset
EXECUTE fail(:l, :'id', 'ship', 1);
EXECUTE fail(:l, :'id', 'ship', 1);

-- Once the job has tried or done another step, the failure stays for good. Only the last one gets new tries.
EXECUTE fail(:l, :'id', 'refund', 0);
BEGIN;
SELECT job_give_up(:l, :'id', 'ship');
ROLLBACK;
SELECT job_give_up(:l, :'id', 'refund', 'my own words');
SELECT error FROM job_status('purchases', :'id');
SELECT queue_redrive('purchases');
:pop \gset
SELECT job_step(:l, :'id', 'refund', '"a\u0000 1.0e2"');
SELECT job_give_up(:l, :'id', 'ship');
SELECT queue_redrive('purchases');
:pop \gset
SELECT job_give_up(:l, :'id', 'charge');
SELECT queue_redrive('purchases');
:pop \gset

-- The first event wins, also in a replay. The others stay for later waits.
SELECT * FROM job_wait_for_any(:l, :'id', '{lost, delivered, lost}', '30 days');
SELECT job_suspend(:l, :'id', '{delivered,lost}');
EXECUTE status(:'id');
SELECT steps, last_step_name, wait_kind, wait_names FROM job_long_jobs('purchases', 'refund', 'lost');
SELECT job_send('purchases', :'id', 'other'), (SELECT count(*) FROM queue_pop('purchases'));
SELECT job_send('purchases', :'id', 'lost', '"at sea"');
SELECT job_send('purchases', :'id', 'delivered', '"after all"');
:pop \gset
SELECT * FROM job_wait_for_any(:l, :'id', '{delivered, lost}', '30 days');
SELECT * FROM job_wait_for_any(:l, :'id', '{lost, delivered}');
SELECT * FROM job_wait_for(:l, :'id', 'delivered');
SELECT * FROM job_wait_for_any(:l, :'id', '{delivered, other}', '-1 h');

-- An event that comes while the job is going to sleep is not missed. One that comes too late does not win, and is not lost.
SELECT state, name FROM job_wait_for_any(:l, :'id', '{a, b}') \gset
SELECT job_send('purchases', :'id', 'b');
SELECT job_suspend(:l, :'id', :'name');
:pop \gset
SELECT winner FROM job_wait_for_any(:l, :'id', '{a, b}');
SELECT state FROM job_wait_for(:l, :'id', 'a', '0');
SELECT job_wait_for_any(:l, :'id', '{c, d}', '500 ms') IS NULL;
SELECT pg_sleep_until(deadline) FROM job_history('purchases', :'id') WHERE name = '{c,d}';
SELECT job_send('purchases', :'id', 'c');
SELECT * FROM job_wait_for_any(:l, :'id', '{c, d}', '1 day');
SELECT * FROM job_wait_for(:l, :'id', 'c');
SELECT state, octet_length(name) FROM job_wait_for_any(:l, :'id', ARRAY[repeat('é', 100), 'c']);

-- The records move into the outcome, as they are.
CREATE TABLE before AS SELECT h::text FROM job_history('purchases', :'id') AS h;
SELECT job_keep_steps(:l, :'id');
SELECT queue_ack(:l), job_keep_steps(:l, :'id');
SELECT job_ack(:l, :'id', '"refunded"'), job_keep_steps(:l, :'id');
SELECT ARRAY(TABLE before) = ARRAY(SELECT h::text FROM job_history('purchases', :'id') AS h), (SELECT count(*) FROM _qlog_jobs.steps);
EXECUTE history(:'id');
SELECT count(*) FROM job_steps('purchases', :'id');
\set kept :id
CREATE ROLE regress_stranger;
SELECT queue_create('own'), queue_grant('own', 'regress_stranger', 'all');

-- A job has progressed if it has done a step since its last failed attempt. A sleep or an event changes nothing.
SELECT queue_push('purchases', '2') \gset
:pop \gset
SELECT job_step(:l, :'id', 'one');
SELECT queue_nack(:l);
:pop \gset
SELECT :attempt, job_has_progressed(:l, :'id');
SELECT job_step(:l, :'id', 'two'), (job_wait_for(:l, :'id', 'go')).state, job_sleep(:l, :'id', 'nap', '10 ms') IS NOT NULL;
SELECT job_suspend(:l, :'id', 'nap');
:pop \gset
SELECT :attempt, job_has_progressed(:l, :'id'), job_suspend(:l, :'id', 'go');
SELECT job_send('purchases', :'id', 'go');
:pop \gset
SELECT :attempt, job_has_progressed(:l, :'id'), job_has_progressed(:l, :'kept'), job_has_progressed(0, :'id');
SELECT queue_nack(:l);
:pop \gset
SELECT :attempt, job_has_progressed(:l, :'id');

-- Bad input.
\set VERBOSITY sqlstate
SELECT job_fail_step(:l, :'id', 'x', '', '', -2);
SELECT job_fail_step(:l, :'id', 'x', '', '', NULL);
SELECT job_fail_step(:l, :'id', 'x', '', '', 1, '-1 s');
SELECT job_fail_step(:l, :'id', NULL, '', '');
SELECT job_fail_step(0, :'id', 'x', '', '');
SELECT job_give_up(0, :'id', 'x');
SELECT job_wait_for_any(:l, :'id', NULL);
SELECT job_wait_for_any(:l, :'id', '{}');
SELECT job_wait_for_any(:l, :'id', '{a, NULL}');
SELECT job_wait_for_any(:l, :'id', '{a, ""}');
SELECT job_history('purchases', NULL);

-- Pop on another queue opens nothing.
SET ROLE regress_stranger;
SELECT job_history('purchases', :'id');
SELECT job_long_jobs('purchases');
SELECT job_has_progressed(:l, :'id');
SELECT _qlog_jobs.next_record(1, :'id', '', 'step', 'x', 'done');
SELECT (SELECT count(*) FROM job_history('own', :'id')), (SELECT count(*) FROM job_history('own', :'kept')), (SELECT count(*) FROM job_long_jobs()),
	(SELECT count(*) FROM _qlog_jobs.summaries_to_read);
RESET ROLE;
\set VERBOSITY default
SELECT queue_ack(:l), job_forget_steps(:l, :'id');

-- The list of long jobs has filters and pages.
SELECT count(*) FROM queue_push_batch('purchases', ARRAY(SELECT generate_series(1, 12)::text));
CREATE TABLE running AS SELECT lease_id AS l, message_id AS id, payload::text::int AS n FROM queue_pop('purchases', 12);
SELECT count(job_step(l, id, 'first')), count(job_step(l, id, 'second')) FILTER (WHERE n > 4) FROM running;
SELECT count(job_wait_for(l, id, 'approved')) FROM running WHERE n % 3 = 0;
SELECT count(*) FROM running, job_fail_step(l, id, 'third', 'Timeout', '', 1, '1 h') WHERE n = 11;
SELECT last_step_name, steps, wait_kind, wait_names, tries, error_class, count(*) FROM job_long_jobs(max_rows => NULL) GROUP BY 1, 2, 3, 4, 5, 6 ORDER BY 1, 3;
SELECT array_agg(n ORDER BY n) FROM job_long_jobs('purchases', last_step => 'first') JOIN running ON id = message_id;
SELECT array_agg(n ORDER BY n) FROM job_long_jobs('purchases', 'second', 'approved') JOIN running ON id = message_id;
SELECT message_id AS fifth FROM job_long_jobs(max_rows => 5) ORDER BY 1 DESC LIMIT 1 \gset
SELECT count(*), bool_and(message_id > :'fifth') FROM job_long_jobs(after_id => :'fifth', after_group => '');

-- A filter finds a wait that is not the first of its kind, and no wait that is over. Each job is listed once.
SELECT count(*) FROM queue_push_batch('purchases', '{13, 14, 15, 16}');
INSERT INTO running SELECT lease_id, message_id, payload::text::int FROM queue_pop('purchases', 4);
SELECT count(job_sleep(l, id, 'over', until => '2000-01-01')) FROM running WHERE n IN (1, 2, 13);
SELECT count(job_sleep(l, id, 'nap', '1 day')) FROM running WHERE n IN (2, 13);
SELECT count(job_wait_for_any(l, id, '{left, right}')) FROM running WHERE n IN (4, 14);
SELECT job_send('purchases', id, 'right') FROM running WHERE n IN (14, 15);
SELECT winner, job_wait_for(l, id, 'approved') FROM running, job_wait_for_any(l, id, '{left, right}') WHERE n = 14;
SELECT f.state FROM running, job_fail_step(l, id, 'first', 'Timeout', '', 1, '1 h') AS f WHERE n = 16;
SELECT kind, step, step IS NULL, ARRAY(SELECT n FROM job_long_jobs(last_step => step, kind => kind) JOIN running ON id = message_id ORDER BY n)
FROM unnest('{NULL, event, any, sleep, retry, none}'::text[]) AS kind, unnest('{NULL, "", first}'::text[]) AS step ORDER BY 1, 2;
SELECT count(*) FROM job_long_jobs(kind => 'failure');
SELECT count(*) FROM queue_delete('purchases', ARRAY(SELECT id FROM running));
CALL job_upkeep();
SELECT (SELECT count(*) FROM job_long_jobs()), string_agg(DISTINCT waited_for COLLATE "C", ' ') FROM job_removals;

-- A job waits for its children through a flow, also if one of them dies.
SELECT queue_create('parts'), queue_create('joins'), queue_push('purchases', '3') IS NOT NULL;
:pop \gset
SELECT count(*), job_step(:l, :'id', 'fan out') FROM flow_open('joins', to_json(:'id'::text), 'continue') AS f, flow_push_batch(f, 'parts', '{1,2}');
SELECT state FROM job_wait_for(:l, :'id', 'children');
SELECT job_suspend(:l, :'id', 'children');
SELECT job_ack(lease_id, message_id, '"fine"') FROM queue_pop('parts');
SELECT queue_reject(lease_id) FROM queue_pop('parts');
CALL job_upkeep();
SELECT job_send('purchases', (payload #>> '{}')::uuid, 'children',
	(SELECT json_agg(state ORDER BY state) FROM flow_members((headers->>'qlog_after_flow')::uuid))), queue_ack(lease_id) FROM queue_pop('joins');
:pop \gset
SELECT * FROM job_wait_for(:l, :'id', 'children');

-- A handler runs long jobs too. The first order ships, the second is refunded, the third dies, and the fourth has no steps.
CREATE TABLE effects (n int, what text);
CREATE FUNCTION run_order(m qlog_message) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	n int := m.payload::text;
	ship record;
	wait record;
BEGIN
	IF n = 4 THEN
		RETURN 'plain';
	END IF;
	SELECT state, tries INTO ship FROM job_records(m.lease_id, m.message_id) WHERE name = 'ship';
	IF coalesce(ship.state, 'new') NOT IN ('done', 'failed') THEN
		BEGIN
			INSERT INTO effects VALUES (n, 'shipped');
			PERFORM 1 / (((n = 1 AND ship.tries = 1) OR ship.state = 'dead') IS TRUE)::int;
			PERFORM job_step(m.lease_id, m.message_id, 'ship');
		EXCEPTION WHEN division_by_zero THEN
			SELECT state, tries INTO ship FROM job_fail_step(m.lease_id, m.message_id, 'ship', SQLSTATE, SQLERRM, 1, '0');
			IF ship.state = 'retrying' THEN
				RETURN job_suspend(m.lease_id, m.message_id, 'ship');
			END IF;
		END;
	END IF;
	IF ship.state = 'failed' AND n = 3 THEN
		RETURN job_give_up(m.lease_id, m.message_id, 'ship');
	ELSIF ship.state = 'failed' THEN
		INSERT INTO effects VALUES (n, 'refunded');
		PERFORM job_step(m.lease_id, m.message_id, 'refund');
		RETURN 'refunded';
	END IF;
	wait := job_wait_for_any(m.lease_id, m.message_id, '{delivered, lost}');
	IF wait.state = 'waiting' THEN
		RETURN job_suspend(m.lease_id, m.message_id, wait.name);
	ELSIF n = 1 THEN
		PERFORM job_keep_steps(m.lease_id, m.message_id);
	END IF;
	RETURN wait.winner;
END $$;
SELECT queue_create('shop', '{"retry_limit": 0}');
SELECT handler_set('shop', 'run_order', workers => 0);
CREATE TABLE pushed AS SELECT n, queue_push('shop', n::text) AS id FROM unnest('{4, 1, 2, 3, 4}'::int[]) AS n;
PREPARE shop AS SELECT n, state, result, error, waits_for, (SELECT string_agg(name || ' ' || h.state, ', ') FROM job_history('shop', id) AS h),
	(SELECT string_agg(what, ', ') FROM effects WHERE n = p.n) FROM pushed AS p, job_status('shop', id) ORDER BY n;
CALL handler_run('shop');
EXECUTE shop;
SELECT handler_set('shop', 'run_order', workers => 0, outcomes => '1 h');
SELECT queue_redrive('shop');
SELECT job_send('shop', id, 'lost') FROM pushed WHERE n IN (1, 3);
CALL handler_run('shop');
EXECUTE shop;

-- A rollback takes back what the function has asked for. A run without an ack commits no write outside a step.
CREATE FUNCTION run_script(m qlog_message) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	word text;
BEGIN
	PERFORM job_wait_for(m.lease_id, m.message_id, 'go');
	FOREACH word IN ARRAY string_to_array(m.payload #>> '{}', ' ') LOOP
		BEGIN
			BEGIN
				CASE rtrim(word, '!')
					WHEN 'suspend' THEN PERFORM job_suspend(m.lease_id, m.message_id, 'go');
					WHEN 'give_up' THEN PERFORM job_give_up(m.lease_id, m.message_id, 'ship');
					WHEN 'keep' THEN PERFORM job_keep_steps(m.lease_id, m.message_id);
					WHEN 'forget' THEN PERFORM job_forget_steps(m.lease_id, m.message_id);
					WHEN 'step' THEN PERFORM job_step(m.lease_id, m.message_id, 'one');
					WHEN 'write' THEN INSERT INTO effects VALUES (0, m.payload #>> '{}');
					WHEN 'push' THEN PERFORM queue_push('purchases', '1');
					WHEN 'send' THEN PERFORM job_send('scripts', m.message_id, 'other');
				END CASE;
			EXCEPTION WHEN no_data_found THEN NULL;
			END;
			PERFORM 1 / (word NOT LIKE '%!')::int; -- A word with ! is rolled back.
		EXCEPTION WHEN division_by_zero THEN NULL;
		END;
	END LOOP;
END $$;
CREATE TABLE scripts AS SELECT n, script, queue_push('scripts', to_json(script)) AS id FROM unnest(ARRAY[
	'suspend! write', 'give_up! write', 'keep!', 'keep keep!', 'suspend! give_up', 'suspend write!', 'write! push! send suspend',
	'write step suspend', 'write step give_up', 'write suspend', 'step suspend write', 'write step! suspend', 'push suspend',
	'write give_up', 'give_up write', 'suspend step', 'give_up suspend', 'step forget suspend']) WITH ORDINALITY AS s (script, n);
SELECT handler_set('scripts', 'run_script', workers => 0, outcomes => '1 h');
SET client_min_messages = error;
CALL handler_run('scripts');
RESET client_min_messages;
SELECT script, state, (SELECT count(*) FROM effects WHERE what = script), (SELECT count(*) FROM job_history('scripts', id)), error
FROM scripts, job_status('scripts', id) ORDER BY n;
SELECT queue_drop('scripts');
DROP FUNCTION run_script;
DROP TABLE scripts;

-- The records follow a redrive to a group of another name.
CREATE FUNCTION make_queue(queue text, VARIADIC groups text[]) RETURNS void LANGUAGE sql AS $$
	SELECT queue_create(queue);
	SELECT queue_subscribe(queue, g, 'oldest') FROM unnest(groups) AS g WHERE g <> '';
	SELECT queue_unsubscribe(queue, '') WHERE '' <> ALL (groups);
$$;
CREATE FUNCTION step_and_die(queue text, of_group text, step text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	m record := queue_pop(queue, consumer_group => of_group);
	found_steps text := (SELECT string_agg(name, ' ') FROM job_records(m.lease_id, m.message_id));
BEGIN
	PERFORM job_step(m.lease_id, m.message_id, step) WHERE step IS NOT NULL;
	PERFORM queue_reject(m.lease_id);
	RETURN coalesce(found_steps, 'none');
END $$;
SELECT make_queue('r1', 'billing'), make_queue('r2', ''), make_queue('r3', 'mail', 'audit'), make_queue('r4', 'mail', 'audit');
SELECT queue_push('r1', '1') AS id \gset
SELECT step_and_die('r1', 'billing', 'charge');
SELECT job_send('r1', :'id', 'paid', consumer_group => 'billing');
BEGIN;
SELECT queue_redrive('r1', 'billing', to_queue => 'r2');
ROLLBACK;
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT queue_redrive('r1', 'billing', to_queue => 'r2');
ROLLBACK;
SELECT queue_redrive('r1', 'billing', to_queue => 'r2');
SELECT steps, last_step FROM job_status('r2', :'id');
SELECT step_and_die('r2', '', 'refund');

-- No group of several is chosen. The target may be new, and may be renamed.
\set VERBOSITY sqlstate
SELECT queue_redrive('r2', to_queue => 'r3');
SELECT make_queue('new', 'mail'), queue_redrive('r2', to_queue => 'new');
SELECT queue_rename('new', 'r5');
SELECT step_and_die('r5', 'mail', 'write');
SELECT queue_redrive('r5', 'mail', to_queue => 'r3');
SELECT step_and_die('r3', 'mail', 'post');
SELECT step_and_die('r3', 'audit', 'log');

-- Two jobs of one message never share their records, whichever of them has some.
SELECT make_queue('r6', 'audit');
SELECT queue_redrive('r3', 'mail', to_queue => 'r4');
SELECT queue_redrive('r3', 'mail', to_queue => 'r6');
SELECT queue_purge_dead('r3', 'mail'), queue_purge_dead('r3', 'audit');
SELECT queue_push('r3', '2') AS id \gset
SELECT step_and_die('r3', 'mail', 'post');
SELECT queue_redrive('r3', 'mail', to_queue => 'r6');
SELECT step_and_die('r3', 'audit', NULL);
SELECT queue_redrive('r3', 'audit', to_queue => 'r5');

-- An import warns if the job's group is missing.
SELECT queue_redrive('r3', 'mail', only_group => true);
SELECT queue_import('r5', e, NULL) FROM queue_export('r3', consumer_group => 'mail') AS e;
SELECT queue_import('r6', e, NULL) FROM queue_export('r3', consumer_group => 'mail') AS e;
\set VERBOSITY default
SELECT count(queue_drop('r' || n)) FROM generate_series(1, 6) AS n;
DROP FUNCTION make_queue, step_and_die;

SELECT queue_drop('purchases'), queue_drop('own'), queue_drop('parts'), queue_drop('joins'), queue_drop('shop');
DROP FUNCTION run_order;
DROP ROLE regress_stranger;
DROP TABLE before, running, effects, pushed;
DROP EXTENSION qlog_jobs;
