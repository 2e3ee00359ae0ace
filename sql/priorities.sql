-- A job with a higher priority goes first, but never overtakes a job of its own partition.
\pset format unaligned
\pset tuples_only on
\set VERBOSITY terse
CREATE PROCEDURE anew(options jsonb DEFAULT '{}') LANGUAGE plpgsql AS $$
BEGIN
	SET LOCAL client_min_messages = error;
	PERFORM queue_drop('ranked', true);
	COMMIT;
	SET LOCAL client_min_messages = error;
	PERFORM queue_create('ranked', '{"lease": "1 h"}' || options);
END $$;

-- Each word is a job: its name, and optionally ":priority" and "@partition".
CREATE PROCEDURE push(jobs text, delay interval DEFAULT NULL) LANGUAGE plpgsql AS $$
DECLARE
	job text[];
BEGIN
	FOR job IN SELECT regexp_matches(jobs, '(\w+)(?::(-?\d+))?(?:@(\S+))?', 'g') LOOP
		PERFORM queue_push('ranked', to_json(job[1]), job[3], headers => ('{"qlog_priority": ' || job[2] || '}')::json, delay => delay);
	END LOOP;
END $$;

-- Finishes all that can be popped, and returns the names in that order. A bar ends each batch of several.
CREATE PROCEDURE work(batch int DEFAULT 1, reader text DEFAULT NULL, key text DEFAULT NULL, INOUT done text DEFAULT NULL) LANGUAGE plpgsql AS $$
DECLARE
	names text;
BEGIN
	LOOP
		SELECT string_agg(payload #>> '{}', ' ') INTO names FROM queue_pop('ranked', batch, consumer_group => reader, partition => key, auto_ack => true);
		EXIT WHEN names IS NULL;
		done := concat_ws(CASE batch WHEN 1 THEN ' ' ELSE ' | ' END, done, names);
		COMMIT;
	END LOOP;
END $$;

-- Without a partition, each priority is first in, first out.
CALL anew();
CALL push('least:-100 low:-1 plain1 high1:5 plain2:0 top:100 high2:5');
SELECT partitions FROM qlog_queues WHERE queue = 'ranked';
SELECT string_agg(payload #>> '{}', ' ' ORDER BY payload::text) FROM qlog_messages WHERE queue = 'ranked';
CALL work();
CALL push('low:-1 plain1 high1:5 plain2 high2:5');
CALL work(3);
CALL push('low:-1 plain high:5 named:9@ann');
CALL work(key => '');
CALL work();

-- In a partition, a job lends its priority to those before it, and not to those behind it.
CALL anew();
CALL push('b1:1@bob a1:-5@ann a2@ann a3:5@ann a4@ann c1:-1@cy');
CALL work();
CALL push('a1:-5@ann a2@ann a3:-5@ann b1:-1@bob');
CALL work();
CALL push('b1:1@bob a1@ann a2:5@ann a3@ann');
CALL work(10);
CALL anew('{"ordered": true}');
CALL push('b1:1@bob first:-1 second:5 third');
CALL work();

-- fair_partitions deals within each priority.
CALL anew('{"fair_partitions": true, "partition_concurrency": 10}');
CALL push('c1@cy c2@cy c3@cy a1:1@ann a2:1@ann a3:1@ann b1:1@bob b2:1@bob b3:1@bob');
CALL work(4);

-- A job keeps its priority through a delay, a reschedule, a retry, a snooze and a redrive.
CREATE PROCEDURE travel(key text) LANGUAGE plpgsql AS $$
BEGIN
	CALL anew('{"retry_delay": "0"}');
	COMMIT;
	CALL push('plain@bob');
	CALL push('delayed:5' || key, '1 h');
	COMMIT;
	UPDATE qlog_messages SET visible_at = now() WHERE queue = 'ranked' AND state = 'delayed';
	COMMIT;
	PERFORM queue_nack(lease_id) FROM queue_pop('ranked');
	COMMIT;
	PERFORM queue_release(lease_id, delay => '1 h') FROM queue_pop('ranked');
	COMMIT;
	UPDATE qlog_messages SET visible_at = now() WHERE queue = 'ranked' AND payload::text = '"delayed"';
	COMMIT;
	PERFORM queue_reject(lease_id) FROM queue_pop('ranked');
	COMMIT;
	PERFORM queue_redrive('ranked');
	COMMIT;
	CALL push('revised:4' || key, '1 h');
	UPDATE qlog_messages SET visible_at = now() WHERE queue = 'ranked' AND payload::text = '"revised"';
END $$;
CALL travel('');
CALL work();
CALL travel('@ann');
CALL work();

-- Each group obeys the priorities, also after a seek, and however many partitions it has yet to look at.
CALL anew('{"consumed_retention": "1 h"}');
SELECT count(queue_push('ranked', '"many"', n::text)) FROM generate_series(1, 200) n;
CALL push('high:5 named:9@ann');
SELECT queue_subscribe('ranked', 'audit', 'oldest');
SELECT string_agg(payload #>> '{}', ' ') FROM queue_pop('ranked', 3, 'audit', auto_ack => true);
SELECT queue_seek('ranked', 'audit', to_time => '-infinity');
SELECT payload #>> '{}' FROM queue_pop('ranked', 1, 'audit', partition => '', auto_ack => true);
SELECT string_agg(payload #>> '{}', ' ') FROM queue_pop('ranked', 2, 'audit', auto_ack => true);

-- All priorities share the queue's limits, its pause and its dedup ids.
CALL anew('{"concurrency_limit": 1}');
CALL push('low:-1 high:1');
SELECT queue_pause('ranked', 'pop');
SELECT count(*) FROM queue_pop('ranked');
SELECT queue_resume('ranked');
SELECT string_agg(payload #>> '{}', ' ') FROM queue_pop('ranked', 2);
SELECT count(*) FROM queue_pop('ranked');
CALL anew('{"rate_limit": 1, "rate_period": "1 min", "max_bytes": "10kB"}');
CALL push('low:-1 high:1');
SELECT count(*) <= 1 FROM queue_pop('ranked', 2);
SELECT count(queue_push('ranked', to_json(repeat(md5(n::text), 4)), headers => json_build_object('qlog_priority', n))) FROM generate_series(-100, 100) n;
CALL anew();
CALL push('plain');
SELECT queue_push('ranked', '"first"', dedup_id => 'd', headers => '{"qlog_priority": -1}') AS first \gset
SELECT queue_push('ranked', '"twin"', dedup_id => 'd') = :'first', queue_push('ranked', '"twin"', dedup_id => 'd', headers => '{"qlog_priority": 1}') = :'first';
SELECT queue_push('ranked', '"raised"', dedup_id => 'd', headers => '{"qlog_priority": 9}', on_duplicate => 'replace') <> :'first';
CALL work();

-- The views show the jobs without a partition in one row, whatever their priorities.
CALL anew();
CALL push('low:-1 plain high1:5 high2:5 named:1@ann');
SELECT partition, next_position - first_position, ready FROM qlog_stat_partitions WHERE queue = 'ranked' ORDER BY 1;
SELECT runnable FROM qlog_stat_consumer_groups WHERE queue = 'ranked';
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('ranked', max_partitions => 1);
SELECT queue_nack(lease_id, retry_after => '1 h') FROM queue_pop('ranked', max_partitions => 1);
SELECT count(*) FROM qlog_blocked_partitions WHERE queue = 'ranked';
SELECT queue_pause('ranked', 'pop');
SELECT partition, reason, messages FROM qlog_blocked_partitions WHERE queue = 'ranked' ORDER BY 1;
SELECT queue_purge('ranked');

-- The oldest job counts for the ages, even if it starves behind many urgent partitions.
CALL anew();
CALL push('starved:-1');
SELECT clock_timestamp() AS between \gset
SELECT count(queue_push('ranked', '0', n::text, headers => '{"qlog_priority": 1}')) FROM generate_series(1, 200) n;
SELECT clock_timestamp() - :'between' AS age \gset
SELECT behind >= :'age', oldest_unacked_age >= :'age' FROM qlog_stat_backlog JOIN qlog_stat_consumer_groups USING (queue, consumer_group) WHERE queue = 'ranked';
SELECT hint FROM qlog_health(behind => '0 s') WHERE queue = 'ranked' AND finding = 'behind';

-- A queue takes priorities in the transaction that creates it, also after a rollback to a savepoint.
SELECT queue_drop('ranked', true);
BEGIN;
SELECT queue_create('ranked');
SAVEPOINT s;
CALL push('gone:5');
ROLLBACK TO s;
CALL push('a1@ann low:-1 b1:1@bob high:5 c1:-2@cy');
SELECT string_agg(payload #>> '{}' || '@' || partition, ' ' ORDER BY payload::text) FROM qlog_messages WHERE queue = 'ranked';
COMMIT;
CALL work();

-- A bad priority changes nothing. Only the key at the top counts, and of several the last.
CALL anew();
SELECT queue_push('ranked', '0', headers => '{"qlog_priority": 101}');
SELECT queue_push('ranked', '0', headers => '{"qlog_priority": "5"}');
SELECT queue_push('ranked', '0', headers => '{"qlog_priority": 1.5}');
\echo :SQLSTATE
SELECT count(queue_push('ranked', to_json(name), headers => headers::json)) FROM (VALUES
	('null', '{"qlog_priority": null}'), ('nested', '{"a": {"qlog_priority": "x"}, "b": "qlog_priority"}'),
	('last', '{"qlog_priority": -3, "qlog_priority" : 3}')) AS jobs (name, headers);
CALL work();
CALL anew('{"numbered": true}');
CALL push('urgent:1');
\echo :SQLSTATE

-- Among many partitions with many priorities, the age of a group is that of its starving job.
CALL anew();
CALL push('starving:-100@last');
SELECT clock_timestamp() AS after_its_push FROM pg_sleep(0.01) \gset
SELECT count(queue_push('ranked', '1', n::text, priority => n % 200 - 99)) FROM pg_sleep(0.05), generate_series(1, 400) AS n;
SELECT statement_timestamp() - oldest_unacked_age < :'after_its_push' FROM qlog_stat_consumer_groups WHERE queue = 'ranked';

SELECT queue_drop('ranked', true);
DROP PROCEDURE anew, push, work, travel;
