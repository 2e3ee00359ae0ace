-- The history of jobs: each outcome, its fate in a rollback, searches, totals, gaps and privileges.
\pset format unaligned
SET application_name = 'worker 1';
CREATE FUNCTION story(id uuid) RETURNS text LANGUAGE sql AS $$
	SELECT string_agg(concat_ws(' ', nullif(consumer_group, '') || ':', outcome, attempt, '(' || detail || ')'), ', ')
	FROM queue_history(message_id => id) $$;
CREATE PROCEDURE await(id uuid, pattern text) LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN 1..6000 LOOP
		EXIT WHEN story(id) ~ pattern;
		PERFORM pg_sleep(0.01);
	END LOOP;
END $$;

-- A hard life. A release without a delay is no attempt, and an ack that is rolled back is none either.
SELECT queue_create('lives', '{"retry_limit": 3, "retry_delay": 0}');
SELECT queue_push('lives', '1', 'customer-17', 'document 4711') AS id \gset
SELECT queue_release(lease_id) FROM queue_pop('lives');
SELECT queue_nack(lease_id, reason => 'card declined') FROM queue_pop('lives');
SET application_name = 'worker 2';
SELECT queue_fail(lease_id, sqlstate => '40P01', reason => 'deadlock') FROM queue_pop('lives');
SELECT queue_reschedule('lives', ARRAY[:'id'::uuid], now()) = :'id';
SELECT queue_release(lease_id, delay => '1 us') FROM queue_pop('lives');
BEGIN;
SELECT queue_trace('lives', message_id, 'calling the bank'), queue_ack(lease_id) FROM queue_pop('lives', wait => '1 min');
ROLLBACK;
SELECT attempt FROM queue_pop('lives', lease => '1 ms');
CALL await(:'id', 'expired');
SELECT queue_nack(lease_id, reason => 'declined again') FROM queue_pop('lives');
SELECT queue_redrive('lives');
SELECT queue_reject(lease_id, reason => 'hopeless') FROM queue_pop('lives');
UPDATE qlog_messages SET visible_at = now() WHERE queue = 'lives';
SELECT queue_ack(lease_id) FROM queue_pop('lives');
SELECT queue, partition, attempt, worker, role = quote_ident(current_user)::regrole AS me, outcome, detail, erased,
	pushed_at <= popped_at AND popped_at <= ended_at AS in_order FROM queue_history('lives', :'id');

-- Each search finds the same rows. The newest ones, a period and outcomes narrow them.
SELECT count(*) FROM queue_history(dedup_id => 'document 4711') UNION ALL SELECT count(*) FROM queue_history(partition => 'customer-17')
UNION ALL SELECT count(*) FROM queue_history(dedup_id => 'document 4712') UNION ALL SELECT count(*) FROM queue_history('lives', partition => '');
SELECT string_agg(outcome, ', ') FROM queue_history('lives', batch => 2);
SELECT string_agg(detail, ', ') FROM queue_history('lives', outcomes => '{failed, note}');
SELECT ended_at AS at FROM queue_history('lives', outcomes => '{note}') \gset
SELECT string_agg(outcome, ', ') FROM queue_history('lives', until => :'at') UNION ALL
SELECT string_agg(outcome, ', ') FROM queue_history('lives', since => :'at', until => :'at'::timestamptz + '1 us');
SELECT acked, failed, conflict, unavailable, postponed, rolled_back, lease_expired, dead, redriven, expired, deleted, replaced, note,
	held_p50 <= held_p95 AS held, complete FROM queue_history_totals('lives');

-- The other ends.
SELECT queue_create('ends', '{"retry_limit": 0, "dedup_until": "done"}');
SELECT queue_push('ends', '1', ttl => '1 us') AS expired, queue_push('ends', '2', delay => '1 h') AS cancelled,
	queue_push('ends', '3', dedup_id => 'x') AS replaced \gset
SELECT queue_push('ends', '4', dedup_id => 'x', on_duplicate => 'replace') AS leased \gset
SELECT queue_cancel('ends', :'cancelled');
SELECT lease_id FROM queue_pop('ends') \gset
SELECT queue_push('ends', '5', dedup_id => 'x', on_duplicate => 'replace') AS letter \gset
SELECT queue_nack(:lease_id, reason => 'outdated');
SELECT queue_nack(lease_id) FROM queue_pop('ends');
SELECT queue_purge_dead('ends', message_ids => ARRAY[:'letter'::uuid]);
SELECT queue_push('ends', '6') AS automatic \gset
SELECT count(*) FROM queue_pop('ends', auto_ack => true);
SELECT queue_push('ends', '7') AS killed \gset
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'ends';
SELECT queue_push('ends', '8', 'p') AS refused \gset
SELECT queue_back_off(lease_id, retry_after => '1 h', reason => 'busy', only_partition => true) FROM queue_pop('ends');
DELETE FROM qlog_messages WHERE queue = 'ends';
SELECT story(id) FROM unnest(ARRAY[:'expired', :'cancelled', :'replaced', :'leased', :'letter', :'automatic', :'killed', :'refused']::uuid[]) AS id;
SELECT string_agg(outcome, ', ') FROM queue_history(dedup_id => 'x');

-- A search for certain jobs shows an expiry before a pop has recorded it, and once afterwards.
SELECT queue_create('stale'), queue_subscribe('stale', 'mail');
SELECT queue_push('stale', '1', 'ann', 'old', ttl => '1 us') AS old, queue_push('stale', '2', 'ann', 'new', ttl => '1 h') AS new \gset
CREATE VIEW expiries AS
	SELECT 'id' AS search, * FROM queue_history('stale', :'old') UNION ALL SELECT 'dedup id', * FROM queue_history('stale', dedup_id => 'old')
	UNION ALL SELECT 'partition', * FROM queue_history('stale', partition => 'ann') UNION ALL SELECT 'all', * FROM queue_history('stale')
	UNION ALL SELECT 'newest', * FROM queue_history('stale', partition => 'ann', batch => 1)
	UNION ALL SELECT 'other id', * FROM queue_history('stale', :'new') UNION ALL SELECT 'other partition', * FROM queue_history('stale', :'old', partition => '')
	UNION ALL SELECT 'other outcome', * FROM queue_history('stale', :'old', outcomes => '{dead}')
	UNION ALL SELECT 'other period', * FROM queue_history('stale', :'old', since => 'tomorrow');
SELECT search, count(*), bool_and(outcome = 'expired' AND message_id = :'old' AND partition = 'ann' AND ended_at BETWEEN pushed_at AND clock_timestamp()) FROM expiries GROUP BY 1 ORDER BY 1;
SELECT payload FROM queue_pop('stale', consumer_group => 'mail');
SELECT search, count(*) FROM expiries GROUP BY 1 ORDER BY 1;
DROP VIEW expiries;
SELECT queue_drop('stale');

-- A death has the last error, also without a dead letter.
SELECT queue_create('unkept', '{"retry_limit": 0, "dead_letters": false}');
SELECT queue_push('unkept', '1') AS id \gset
SELECT queue_nack(lease_id, reason => 'no funds') FROM queue_pop('unkept');
CALL await(:'id', 'dead');
SELECT story(:'id'), queue_drop('unkept');

-- A savepoint takes its answers back. A job that deletes itself and is acknowledged has one row, and a delete overrides a reject.
SELECT queue_push('ends', '1') AS a, queue_push('ends', '2') AS b, queue_push('ends', '3') AS c \gset
SELECT DISTINCT lease_id FROM queue_pop('ends', 3) \gset
\connect
BEGIN;
SAVEPOINT s;
SELECT queue_reject(:lease_id, ARRAY[:'a'::uuid]);
ROLLBACK TO s;
SELECT count(*) FROM queue_delete('ends', ARRAY[:'b'::uuid]);
SELECT queue_ack(:lease_id, ARRAY[:'a', :'b']::uuid[]), queue_reject(:lease_id, ARRAY[:'c'::uuid]);
SELECT count(*) FROM queue_delete('ends', ARRAY[:'c'::uuid]);
SELECT story(:'a') AS before_commit;
COMMIT;
SELECT story(id) FROM unnest(ARRAY[:'a', :'b', :'c']::uuid[]) AS id;
SELECT worker AS who_popped FROM queue_history('ends', :'a');

-- Deletes override some of the rejects of several leases.
SELECT count(queue_push('revised', to_json(n))) FROM generate_series(1, 12) AS n;
CREATE TEMP TABLE popped AS SELECT lease_id, message_id, payload::text::int AS n FROM generate_series(1, 4) AS i, queue_pop('revised', 3 + 0 * i);
BEGIN;
SELECT sum(queue_reject(lease_id, ARRAY[message_id])) FROM (SELECT * FROM popped ORDER BY n * 5 % 12) AS shuffled;
SELECT count(*) FROM queue_delete('revised', ARRAY(SELECT message_id FROM popped WHERE n % 4 > 0));
COMMIT;
SELECT outcome, array_agg(n ORDER BY n) FROM queue_history('revised') JOIN popped USING (message_id) GROUP BY 1 ORDER BY 1;
SELECT queue_drop('revised', true);

-- A late ack has no time of a pop. In an ordered partition, only the first message of a nack has failed.
SELECT queue_push('lives', '1') AS late \gset
SELECT lease_id FROM queue_pop('lives', lease => '1 ms') \gset
CALL await(:'late', 'expired');
SELECT queue_ack(:lease_id);
SELECT outcome, popped_at IS NULL AS no_pop FROM queue_history('lives', :'late');
SELECT queue_push('lives', '1', 'p') AS a, queue_push('lives', '2', 'p') AS b \gset
SELECT queue_nack(min(lease_id), reason => 'first') FROM queue_pop('lives', 2);
SELECT story(:'a'), story(:'b');

-- Each group has its own rows.
SELECT queue_create('groups'), queue_subscribe('groups', 'mail'), queue_subscribe('groups', 'search');
SELECT queue_push('groups', '1') AS id \gset
SELECT queue_ack(lease_id) FROM queue_pop('groups', consumer_group => 'mail');
SELECT count(*) FROM queue_delete('groups', ARRAY[:'id'::uuid]);
SELECT consumer_group, outcome FROM queue_history('groups') ORDER BY 1;
SELECT consumer_group, acked, deleted, until - since AS step FROM queue_history_totals('groups', now() - '1 h'::interval, 'infinity', '1 day');

-- What removes many jobs leaves one line among the gaps.
SELECT count(queue_push('groups', '1')) FROM generate_series(1, 5);
SELECT queue_seek('groups', 'mail', to_end => true), queue_purge('groups');
SELECT queue, cause, consumer_group, messages FROM queue_history_gaps('groups') ORDER BY cause;

-- Switched off, a queue records nothing, and its searches say so. They do that until the period is over.
SELECT queue_set('groups', 'history', 'off');
SELECT queue_push('groups', '1') AS id \gset
SELECT queue_trace('groups', message_id, 'unheard'), queue_ack(lease_id) FROM queue_pop('groups', consumer_group => 'mail');
SELECT count(*) FROM queue_history('groups', :'id');
SELECT queue_set('groups', 'history', 'on');
SELECT cause, since, until < now() + '2 s' AS ends FROM queue_history_gaps('groups') WHERE since <> until;
SELECT bool_or(complete) FROM queue_history_totals('groups');
SELECT count(*) FROM queue_history('groups', since => now() + '2 s');
SELECT queue_drop('groups');

-- A queue keeps its history under another name, and when its replication is switched on.
SELECT queue_create('local', '{"replication": "none"}');
SELECT queue_push('local', '1') AS id \gset
SELECT queue_nack(lease_id) FROM queue_pop('local');
SELECT queue_rename('local', 'moved');
SELECT queue_set('moved', 'replication', 'wal');
SELECT queue_ack(lease_id) FROM queue_pop('moved', wait => '1 min');
SELECT queue, outcome, attempt FROM queue_history(message_id => :'id');
SELECT queue_drop('moved');

-- Privileges.
CREATE ROLE regress_qlog_reader;
CREATE FUNCTION seen() RETURNS record LANGUAGE sql SET role = regress_qlog_reader AS $$
	SELECT string_agg(DISTINCT queue, ' ') AS queues, bool_or(detail IS NOT NULL) AS details,
		(SELECT count(*) > 0 FROM queue_history(dedup_id => 'document 4711')) AS by_dedup_id, (SELECT count(*) FROM queue_history_totals() WHERE queue IN ('lives', 'ends')) AS totals,
		left(outcome($q$SELECT queue_history('lives')$q$), 5), left(outcome($q$SELECT queue_history('lives', dedup_id => 'x')$q$), 5),
		left(outcome($q$SELECT queue_history_gaps('lives')$q$), 5)
	FROM queue_history() WHERE queue IN ('lives', 'ends') $$;
SELECT queue_grant('lives', 'regress_qlog_reader', 'push'), seen();
SELECT queue_grant('lives', 'regress_qlog_reader', 'manage'), seen();
SELECT queue_grant('lives', 'regress_qlog_reader', 'pop'), seen();
BEGIN;
REVOKE SELECT ON qlog_dead_letters FROM PUBLIC;
SELECT seen();
ROLLBACK;
BEGIN;
REVOKE SELECT ON qlog_messages FROM PUBLIC;
SELECT seen();
ROLLBACK;
SELECT queue_revoke('lives', 'regress_qlog_reader', 'pop');
GRANT pg_monitor TO regress_qlog_reader;
SELECT seen();

-- Bad arguments.
SELECT outcome('SELECT ' || call) FROM unnest(ARRAY[$$queue_history(outcomes => '{done}')$$, $$queue_history(outcomes => '{NULL}')$$,
	$$queue_history(batch => 0)$$, $$queue_history(dedup_id => '')$$, $$queue_history_totals(step => '90 min')$$,
	$$queue_history_totals(step => '1 month')$$, $$queue_history_totals(since => 'infinity', until => '-infinity')$$,
	$$queue_history_gaps(since => 'infinity')$$, $$queue_history('no such')$$]) AS call;

-- A replacement ends a redriven message only in its group, and does not hide a death in the same transaction.
SELECT queue_create('twins'), queue_subscribe('twins', 'slow');
SELECT queue_push('twins', '1', dedup_id => 'x') AS redriven \gset
SELECT queue_reject(lease_id) FROM queue_pop('twins');
SELECT queue_redrive('twins');
SELECT queue_push('twins', '2', dedup_id => 'x', on_duplicate => 'replace') AS killed \gset
BEGIN;
UPDATE qlog_messages SET state = 'dead' WHERE message_id = :'killed' AND queue = 'twins' AND consumer_group = 'slow';
SELECT queue_push('twins', '3', dedup_id => 'x', on_duplicate => 'replace') IS NOT NULL;
COMMIT;
SELECT story(:'redriven');
SELECT consumer_group, outcome FROM queue_history('twins', :'killed') ORDER BY 1;
SELECT consumer_group, payload, state FROM qlog_messages WHERE queue = 'twins' ORDER BY 1, payload::text;
SELECT queue_drop('twins');

-- A new queue does not inherit the history of a dropped one with its name.
SELECT queue_drop('lives'), queue_drop('ends');
SELECT queue_create('lives');
SELECT count(*) FROM queue_history() WHERE queue = 'lives' UNION ALL SELECT count(*) FROM queue_history_totals('lives');
SELECT queue_drop('lives');
DROP ROUTINE story, await, seen;
DROP ROLE regress_qlog_reader;
