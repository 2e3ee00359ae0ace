-- What 1.7 can store beyond fill_1_6.sql, in the same session.
-- First the retries after a conflict, beside an ordinary failure.
SELECT pg_temp.make('conflicts');
SELECT queue_push('conflicts', to_json(code), code) FROM unnest(ARRAY['40001', '55P03', '53400', '22012']) code;
SELECT format($$SELECT queue_fail(lease_id, NULL, partition, 'Größe ' || partition) FROM queue_pop('conflicts', partition => %L)$$, code)
FROM unnest(ARRAY['40001', '55P03', '53400', '22012']) code \gexec

-- Dead letters and delayed messages of several partitions, each from one transaction.
SELECT pg_temp.make('keys apart');
SELECT count(queue_push('keys apart', to_json(n), 'key ' || n % 3)) FROM generate_series(1, 3) n;
SELECT queue_reject(min(lease_id)) FROM queue_pop('keys apart', 3);
SELECT count(queue_push('keys apart', to_json(n), 'key ' || n % 3, deliver_at => '2120-01-01+00')) FROM generate_series(7, 12) n;

-- A step that has followed a redrive into another queue.
SELECT pg_temp.make('moved from'), pg_temp.make('moved to');
CREATE TABLE fixture.moved_job AS SELECT queue_push('moved from', '"has a step"') AS id;
SELECT lease_id AS lease, message_id AS id FROM queue_pop('moved from') \gset
SELECT job_step(:lease, :'id', 'before the move', '1');
SELECT queue_reject(:lease);
SELECT queue_redrive('moved from', to_queue => 'moved to');

SELECT schedule_set('ticks', spelling, spelling, '1', paused => true)
FROM unnest(ARRAY['every 5 minutes', '@every 5m', 'daily', '0 9 ? * Monday']) spelling;
