-- Setting, previewing, pausing, running and dropping schedules. No schedule here ticks by itself; the TAP tests have those.
SET TimeZone = 'UTC';
SET DateStyle = 'ISO';
SET IntervalStyle = 'postgres';
CREATE FUNCTION ticks(schedule text, zone text DEFAULT NULL, after timestamptz DEFAULT '2027-01-30 12:00:00.5+00', n int DEFAULT 3) RETURNS text
RETURN (SELECT string_agg(to_char(t AT TIME ZONE 'UTC', 'YYYY-MM-DD Dy HH24:MI:SS'), ', ') FROM schedule_next(schedule, zone, n, after) AS t);

SELECT schedule, ticks(schedule) FROM unnest(ARRAY['* * * * *', '*/20 9-17 * * MON-fri', '0 6 1 * *', '0 0 L * *', '0 0 $ feb *', '0 0 29 2 *',
	'0 22-1 * * *', '10/25 0 * * 7', '0 0 13 * 5', E' 0\t0  1,l * * ', '@hourly', '@Daily', '@weekly', '@monthly', '@yearly',
	'30 seconds', '1 hour 30 min 5 s', '01:00:00', 'PT5M', '@ 2 days']) AS schedule;

-- Other spellings give the same ticks as the plain form.
SELECT spelling, ticks(spelling, n => 20) = ticks(plain, n => 20) AS same FROM (VALUES
	('every 5 minutes', '5 minutes'), (' Every  1 hour 30 min ', '90 min'), ('@every 5m', '5 min'), ('@every 1h30m10s', '5410 s'),
	('every hour', '1 h'), ('Every day ', '24 h'), ('daily', '0 0 * * *'), ('Hourly', '0 * * * *'), ('0 9 * * Monday-FRIDAY', '0 9 * * 1-5'), ('0 9 * * tues,thurs', '0 9 * * 2,4'),
	('0 9 1 january,July *', '0 9 1 1,7 *'), ('0 0 ? * MON', '0 0 * * 1'), ('0 0 15 * ?', '0 0 15 * *')) AS t(spelling, plain);
SELECT ticks('0 6 * * *', E' Asia/Kolkata\r\n') = ticks('0 6 * * *', '+05:30 ') AS same;
BEGIN;
SELECT schedule_set('blanks', 'zone', 'daily', time_zone => ' Europe/London ');
SELECT quote_literal(time_zone) FROM qlog_schedules WHERE queue = 'blanks';
ROLLBACK;

-- A time that summer time skips comes an hour later. One that it repeats comes once, unless the hour is a star.
SELECT schedule, ticks(schedule, 'Europe/London', after, 4) FROM (VALUES ('30 1 * * *', '2027-03-27 00:00+00'::timestamptz),
	('30 1 * * *', '2027-10-30 00:00+00'), ('30 * * * *', '2027-10-30 23:00+00'), ('1 day', '2027-03-27 12:00+00')) AS t(schedule, after);
SELECT zone, ticks('0 6 * * *', zone, n => 1) FROM unnest(ARRAY['asia/kolkata', '+05:30', '-0800', '+02', 'Etc/GMT+3', 'utc']) AS zone;

-- The session's settings change nothing.
SELECT ticks('0 6 1 * *') || ticks('1 2:03:04') AS usual \gset
BEGIN;
SET LOCAL TimeZone = 'Pacific/Auckland';
SET LOCAL DateStyle = 'SQL, DMY';
SET LOCAL IntervalStyle = 'sql_standard';
SELECT ticks('0 6 1 * *') || ticks('1 2:03:04') = :'usual' AS same;
ROLLBACK;
SELECT count(*), min(t) > now() AS from_now FROM schedule_next('@hourly') AS t;

-- The rest is refused by name.
SELECT schedule, split_part(outcome(format('SELECT schedule_next(%L)', schedule)), ' | Write five', 1) AS outcome
FROM unnest(ARRAY['', '5', '* * * *', '60 * * * *', '* 24 * * *', '* * 0 * *', '* * * 13 *', '* * * * 8',
	'* * * * mo', '* * * * mondays', '*/0 * * * *', '*/61 * * * *', '1,,2 * * * *', '*-5 * * * *', '99999999999999999999 * * * *', '? 0 * * *', '0 0 15W * *',
	'0 0 * * FRI#2', '0 0 * * 5L', '0 0 1 * +MON', '@reboot', '03:00', '@every', 'every 5', 'every 1 month', '0 0 30 2 *', '0 0 31 4,6 *', 'often', '5 fortnights', '0 s',
	'1500 ms', '1 month', '-1 2:00:00', '1 day ago']) AS schedule;
SELECT schedule, split_part(outcome(format('SELECT schedule_next(%L)', schedule)), ' | ', 2) AS cause
FROM unnest(ARRAY['Mon 09:00', 'Mon 09:00:00', '09:30 mon', 'Mon..Fri 17:45', 'Mon-Fri 6:00', 'Sat,Sun 10:00', 'day 09:00', 'every day at 9:15 pm', 'at 25:00',
	'Mon 12:30 am', 'Mon 12:30 pm', 'Mon 9h', 'every 09:00', 'every 2 days at 9', 'daily 09:00', 'daily at nine',
	'every day at 3am', '9 PM', '0 3 * * * Europe/Berlin', '@daily UTC',
	'0 9, 17 * * *', '0 9 * * MON - FRI', '0 3 * * * /usr/bin/backup', '0 3 * * * # nightly', '@daily backup.sh', '0 0 9 * * MON',
	'CRON_TZ=Europe/Berlin 0 9 * * *', '2027-08-01 09:00:00', '2027-08-01']) AS schedule;

-- Six and seven fields get the equal schedule as a hint.
SELECT schedule, split_part(outcome(format('SELECT schedule_next(%L)', schedule)), ' | ', 3) AS hint
FROM unnest(ARRAY['0 30 9 * * MON-FRI', '0 0 12 * * ?', '0 0 12 ? * 2 *', '30 9 ? * MON *', '30 9 * * ? *', '* * * * * *', '*/15 * * * * *',
	'*/7 * * * * *', '30 0 9 * * *', '0 0 0 * * * 2030', '0 9 * * * 2030', '0 0 25 * * *', '0 0 9 1-7 * MON']) AS schedule;
SELECT zone, outcome(format('SELECT schedule_next(''@daily'', %L)', zone)) FROM unnest(ARRAY['Etc/GMT+02:00', 'etc/gmt-02', 'Etc/GMT+13', 'Etc/GMT2']) AS zone;

-- These keep PostgreSQL's reading. Only those that may be meant otherwise get a warning.
SELECT schedule, ticks(schedule, n => 1) FROM unnest(ARRAY['1h30', '1 min 30 ', '04:30:00', '36:00:00', '1 day 09:00', '1:30 hours', 'PT1H30M', '1h30m']) AS schedule;
SELECT to_json(schedule), ticks(schedule, n => 1) FROM unnest(ARRAY['9:00h', '09:00 hrs', '09:00:00.000', E'\t09:00', '9.30 h', '0930 hrs', '09h', '09h30m',
	'9 h', '1.5 h', '1.75 h', '168 hours', '1440 min', '24:00:00']) AS schedule;
SELECT zone, ticks('0 6 * * *', zone, n => 1) FROM unnest(ARRAY['EST5EDT', 'Etc/GMT-14', 'Etc/GMT0']) AS zone;
SELECT outcome(format('SELECT schedule_next(%L)', repeat('1,', 600) || '1 * * * *'));
SELECT zone, left(outcome(format('SELECT schedule_next(''@daily'', %L)', zone)), 60) FROM unnest(ARRAY['', 'Mars/Olympus', 'UTC+3', '+5', '+24', '+05:60', 'BST']) AS zone;
SELECT outcome(format('SELECT schedule_next(%s)', arguments)) FROM unnest(ARRAY['NULL', $$'@daily', count => -1$$, $$'@daily', after => 'infinity'$$,
	$$'@daily', after => '1900-01-01'$$]) AS arguments;
SELECT count(*) FROM schedule_next('@yearly', count => 10, after => '9997-06-01');

-- A schedule commits with its transaction, and creates its queue as a push would.
CREATE VIEW shown AS SELECT name, schedule, time_zone, catch_up, partition, payload, payload_bytes, headers, skip_unfinished, state, missed, held,
	(extract(epoch FROM next_at - now()) / 86400)::int AS in_days FROM qlog_schedules ORDER BY name;
BEGIN;
SELECT schedule_set('ticks', 'undone', '100 days');
ROLLBACK;
SELECT schedule_set('ticks', 'plain', '100 days');
SELECT schedule_set('ticks', 'whole', '200 days', '{"n":  1.0}', 'Europe/London', '1 h', 'key', ' {"a": "}", "tick": 0} ', skip_unfinished => true);
SELECT schedule_set('ticks', 'jsonb', '300 days', '{"n":  1}'::jsonb, catch_up => '10 s'::text, headers => '{ }'::json);
SELECT schedule_set('ticks', 'bytes', '400 days', '\x00ff'::bytea, paused => true);
TABLE shown;

-- What a tick could not push is refused at once, and creates no queue.
SELECT outcome(format('SELECT schedule_set(%s)', arguments)) FROM unnest(ARRAY[$$'no ticks', 'n', '1 day', '{'$$, $$'no ticks', 'n', '1 day', headers => '{'$$,
	$$'no ticks', 'n', '1 day', headers => '[]'$$, $$'no ticks', 'n', '1 day', partition => E'\n'$$, $$'no ticks', 'n', '1 day', catch_up => '-1 s'$$,
	$$'no ticks', '', '1 day'$$, $$'no ticks', repeat('n', 256), '1 day'$$, $$NULL, 'n', '1 day'$$, $$'no ticks', NULL, '1 day'$$, $$'no ticks', 'n'$$,
	$$'no ticks', 'n', paused => true$$, $$'ticks', 'n', paused => true$$, $$'ticks', 'plain', payload => '1', paused => true$$]) AS arguments;
BEGIN;
SET LOCAL qlog.max_message_size = '1kB';
SELECT outcome($$SELECT schedule_set('no ticks', 'n', '1 day', to_json(repeat('x', 1000)))$$);
SET LOCAL qlog.auto_create = off;
SELECT left(outcome($$SELECT schedule_set('no ticks', 'n', '1 day')$$), 50);
ROLLBACK;
BEGIN READ ONLY;
SELECT left(outcome(format('SELECT schedule_%s(''ticks'', ''plain'')', f)), 5) FROM unnest('{set, run, drop}'::text[]) AS f;
ROLLBACK;
SELECT count(*) FROM qlog_queues WHERE queue = 'no ticks';

-- A run pushes a tick now, also of a paused schedule, and leaves the next one alone.
SELECT count(schedule_run(queue, name)) FROM qlog_schedules;
SELECT s.name, m.partition, m.payload, m.payload_bytes, regexp_replace(m.headers::text, '20[-\d]{8}T[:\d]{8}Z', 'TIME') AS headers,
	(m.headers->>'tick')::timestamptz = date_trunc('second', last_at) AS at_its_time
FROM qlog_schedules AS s JOIN qlog_messages AS m ON m.queue = 'ticks' AND m.message_id = s.last_message_id ORDER BY 1;
SELECT name, in_days FROM shown;
SELECT outcome($$SELECT schedule_run('ticks', 'none')$$);

-- The same values change nothing, a new payload keeps the next tick, and new times count from the edit.
CREATE TABLE before AS SELECT name, to_json(s)::jsonb AS whole, next_at FROM qlog_schedules AS s;
SELECT pg_sleep(1);
SELECT schedule_set('ticks', 'plain', '100 days'), schedule_set('ticks', 'jsonb', '300 days', '2'), schedule_set('ticks', 'whole', '50 days');
SELECT name, to_json(s)::jsonb = whole AS unchanged, s.next_at IS NOT DISTINCT FROM b.next_at AS same_tick FROM qlog_schedules AS s JOIN before AS b USING (name) ORDER BY 1;

-- A default that is given, or that the schedule had already, brings no notice.
SELECT schedule_set('ticks', 'plain', '100 days', '1', 'Asia/Tokyo');
SELECT schedule_set('ticks', 'plain', '100 days', 'null', 'UTC');
SELECT schedule_set('ticks', 'plain', '100 days');

-- "paused" stays unless it is given. Given alone, it keeps the definition.
SELECT schedule_set('ticks', 'bytes', '500 days', '3'), schedule_set('ticks', 'jsonb', paused => true);
TABLE shown;
SELECT schedule_set('ticks', 'bytes', '500 days', '3', paused => false), schedule_set('ticks', 'jsonb', paused => false);
SELECT name, payload, state, in_days FROM shown;
SELECT schedule_drop('ticks', name), schedule_drop('ticks', name) AS again FROM unnest('{bytes, jsonb, whole, plain}'::text[]) AS name;

-- A paused queue takes schedules, and one that is not replicated gets a warning.
SELECT queue_pause('ticks', 'push'), queue_create('local ticks', '{"replication": "none"}');
SELECT schedule_set('ticks', 'n', '1 day'), schedule_set('local ticks', 'n', '1 day');
SELECT queue_resume('ticks'), schedule_drop('ticks', 'n'), queue_drop('local ticks');

-- Who may do what with the schedule of another role.
CREATE ROLE regress_qlog_setter;
CREATE ROLE regress_qlog_push;
CREATE ROLE regress_qlog_pop;
CREATE ROLE regress_qlog_manage;
CREATE ROLE regress_qlog_both;
CREATE ROLE regress_qlog_none;
CREATE ROLE regress_qlog_monitor IN ROLE pg_monitor;
SELECT count(queue_grant('ticks', 'regress_qlog_' || role, privilege)) FROM (VALUES ('setter', 'push'), ('push', 'push'), ('pop', 'pop'), ('manage', 'manage'),
	('both', 'push'), ('both', 'manage')) AS g(role, privilege);
SET ROLE regress_qlog_setter;
SELECT schedule_set('ticks', 'mine', '100 days', '"secret"');
RESET ROLE;
CREATE FUNCTION as_role(role text, query text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
	result text;
BEGIN
	EXECUTE format('SET LOCAL ROLE %I', 'regress_qlog_' || role);
	EXECUTE query INTO result;
	RAISE EXCEPTION 'undo';
EXCEPTION
	WHEN raise_exception THEN RETURN coalesce(result, 'nothing');
	WHEN insufficient_privilege THEN RETURN 'no';
END $$;
SELECT role, as_role(role, $$SELECT 'yes', schedule_set('ticks', 'new', '1 day')$$) AS sets_new,
	as_role(role, $$SELECT 'yes', schedule_set('ticks', 'mine', '1 day')$$) AS replaces,
	as_role(role, $$SELECT 'yes', schedule_set('ticks', 'mine', paused => true)$$) AS pauses,
	as_role(role, $$SELECT 'yes', schedule_run('ticks', 'mine')$$) AS runs,
	as_role(role, $$SELECT 'yes', schedule_drop('ticks', 'mine')$$) AS drops,
	as_role(role, $$SELECT coalesce(payload::text, 'the row') FROM qlog_schedules$$) AS sees
FROM unnest('{setter, push, pop, manage, both, none, monitor}'::text[]) AS role;

-- A pause leaves the owner. A new definition makes the caller the owner.
SET ROLE regress_qlog_both;
SELECT schedule_set('ticks', 'mine', paused => true);
SELECT owner, state FROM qlog_schedules;
SELECT schedule_set('ticks', 'mine', '100 days', '"other"');
SELECT owner, state, payload FROM qlog_schedules;
RESET ROLE;

SELECT queue_drop('ticks');
SELECT count(*) FROM qlog_schedules;
DROP TABLE before;
DROP VIEW shown;
DROP FUNCTION ticks, as_role;
DROP ROLE regress_qlog_setter, regress_qlog_push, regress_qlog_pop, regress_qlog_manage, regress_qlog_both, regress_qlog_none, regress_qlog_monitor;
