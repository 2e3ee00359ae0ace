-- Message traces: each kind of event, its fate in a rollback, sampling, trace context and privileges.
\pset format unaligned
SET application_name = 'shop';
CREATE FUNCTION story(id uuid) RETURNS text LANGUAGE sql AS $$
	SELECT string_agg(concat_ws(' ', event, attempt, '(' || detail || ')'), ', ') FROM queue_traces(message_id => id) $$;
CREATE PROCEDURE await(id uuid, pattern text) LANGUAGE plpgsql AS $$
BEGIN
	FOR i IN 1..6000 LOOP
		EXIT WHEN story(id) ~ pattern;
		PERFORM pg_sleep(0.01);
	END LOOP;
END $$;

-- Without the two options nothing is recorded.
SELECT events FROM qlog_stat_traces \gset
SELECT queue_create('traced', '{"retry_limit": 2, "history": false}');
CALL retry_at_once('traced');
SELECT queue_trace('traced', queue_push('traced', '0'), 'unheard');
SELECT queue_ack(lease_id) FROM queue_pop('traced');
SELECT events - :events AS events FROM qlog_stat_traces;

-- A hard life.
SELECT queue_set('traced', 'trace_every', '1'), queue_set('traced', 'history', 'on');
SELECT queue_push('traced', '1', 'p', 'once', '{"traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}') AS id \gset
SELECT queue_push('traced', '1', 'p', 'once') = :'id' AS duplicate;
SET application_name = 'worker';
SELECT queue_release(lease_id) FROM queue_pop('traced');
SELECT queue_nack(lease_id, reason => 'card declined') FROM queue_pop('traced');
BEGIN;
SELECT queue_trace('traced', message_id, 'calling the bank'), queue_ack(lease_id) FROM queue_pop('traced');
ROLLBACK;
SELECT attempt FROM queue_pop('traced', lease => '1 ms');
CALL await(:'id', 'dead');
SELECT queue_redrive('traced');
SELECT queue_reject(lease_id, reason => 'hopeless') FROM queue_pop('traced');
SELECT event, consumer_group = '' AS default_group, partition, position, attempt, role = quote_ident(current_user)::regrole AS me,
	pid = pg_backend_pid() AS here, application_name, span_id, detail FROM queue_traces('traced', :'id');
SELECT count(*), count(DISTINCT lease_id) AS leases, min(trace_id) FROM queue_traces(trace_id => '4bf92f3577b34da6a3ce929d0e0e4736');
SELECT count(*) FROM queue_traces(trace_id => '4bf92f3577b34da6a3ce929d0e0e4737');

-- Ranges of time, and the newest events.
SELECT at FROM queue_traces('traced') WHERE event = 'note' \gset
SELECT string_agg(event, ', ') FROM queue_traces('traced', since => :'at', until => 'infinity');
SELECT string_agg(event, ', ') FROM queue_traces('traced', since => '-infinity', until => :'at', batch => 2);

-- Savepoints: a released child goes with its parent.
BEGIN;
SELECT queue_push('traced', '2') AS a \gset
SAVEPOINT parent;
SAVEPOINT child;
SELECT queue_push('traced', '3') AS undone \gset
RELEASE child;
ROLLBACK TO parent;
SELECT queue_push('traced', '4') AS b, queue_push('traced', '5') AS c \gset
SELECT story(:'a') AS before_commit;
COMMIT;
SELECT story(:'a'), story(:'undone'), story(:'b');

-- Each message of a lease has its own answer, also from another session.
SELECT DISTINCT lease_id FROM queue_pop('traced', 3) \gset
\connect
SELECT queue_ack(:lease_id, ARRAY[:'b'::uuid]), queue_nack(:lease_id, ARRAY[:'a'::uuid]);
SELECT queue_renew(:lease_id, '1 ms') IS NOT NULL AS renewed;
CALL await(:'c', 'expired');
SELECT count(*) FROM queue_pop('traced', auto_ack => true) UNION ALL SELECT count(*) FROM queue_pop('traced', auto_ack => true);
SELECT story(id) FROM unnest(ARRAY[:'a', :'b', :'c']::uuid[]) AS id;

-- In a partition a nack takes the later messages along, and the last nack makes a dead letter.
SELECT queue_set('traced', 'retry_limit', '0');
SELECT queue_push('traced', '6', 'p') AS a, queue_push('traced', '7', 'p') AS b, queue_push('traced', '8', 'p') AS c \gset
SELECT DISTINCT lease_id FROM queue_pop('traced', 3) \gset
SELECT queue_nack(:lease_id, ARRAY[:'b'::uuid]), queue_ack(:lease_id);
SELECT queue_cancel('traced', :'c');
SELECT story(id) FROM unnest(ARRAY[:'a', :'b', :'c']::uuid[]) AS id;
SELECT queue_push('traced', '9', ttl => '1 us') AS a, queue_push('traced', '10', ttl => '1 us') AS b \gset
SELECT count(*) FROM queue_pop('traced');
SELECT story(:'a'), story(:'b');

-- A sampled message has its whole trace, and the others cost no event. The bounds are eight standard deviations wide.
SELECT queue_create('sampled', '{"trace_every": 10, "history": false}');
SELECT events FROM qlog_stat_traces \gset
SELECT count(queue_push('sampled', '1')) FROM generate_series(1, 1000);
SELECT sum(queue_ack(lease_id)) FROM generate_series(1, 1000) AS i, queue_pop('sampled', i / i);
SELECT story, count(*) BETWEEN 24 AND 176 AS a_tenth, 3 * count(*) = (SELECT events - :events FROM qlog_stat_traces) AS nothing_else
FROM (SELECT string_agg(event, ', ' ORDER BY at) AS story FROM queue_traces('sampled') GROUP BY message_id) AS s GROUP BY 1;

-- Privileges.
CREATE ROLE regress_qlog_reader;
CREATE FUNCTION seen() RETURNS record LANGUAGE sql SET role = regress_qlog_reader AS $$
	SELECT string_agg(DISTINCT queue, ' '), bool_or(detail IS NOT NULL), bool_or(client IS NOT NULL) FROM queue_traces() $$;
SELECT queue_grant('traced', 'regress_qlog_reader', 'push'), seen();
SELECT queue_grant('traced', 'regress_qlog_reader', 'manage'), seen();
SELECT queue_grant('traced', 'regress_qlog_reader', 'pop'), seen();
SELECT queue_revoke('traced', 'regress_qlog_reader', 'pop');
GRANT pg_monitor TO regress_qlog_reader;
SELECT seen();

-- Bad arguments.
SELECT outcome('SELECT ' || call) FROM unnest(ARRAY[$$queue_traces(trace_id => 'abc')$$, $$queue_traces(trace_id => repeat('0', 32))$$,
	$$queue_traces(batch => 0)$$, $$queue_traces(batch => 100001)$$, $$queue_traces(NULL, NULL, NULL, NULL, NULL, NULL)$$]) AS call;
SELECT left(outcome('SELECT ' || call), 5) FROM unnest(ARRAY[$$queue_traces('no such')$$, $$queue_trace(NULL, gen_random_uuid(), '')$$,
	$$queue_trace('traced', NULL, '')$$, $$queue_trace('traced', gen_random_uuid(), NULL)$$]) AS call;

-- A new queue does not inherit the traces of a dropped one with its name.
SELECT queue_drop('traced'), queue_drop('sampled');
SELECT queue_create('traced');
SELECT count(*) FROM queue_traces();
SELECT queue_drop('traced');
DROP ROUTINE story, await, seen;
DROP ROLE regress_qlog_reader;
