-- What 3.0 can store beyond fill_2_0.sql, in the same session: groups with a pause and limits of their own, a dead letter that
-- an UPDATE has made, and the dedup id of a finished message, which its dumps have too.
SELECT pg_temp.make('group settings');
SELECT queue_subscribe('group settings', name) FROM unnest(ARRAY['paused', 'limited']) name;
SELECT queue_set('group settings', option, value, consumer_group => 'limited')
FROM (VALUES ('retry_limit', '7'), ('concurrency_limit', '500'), ('rate_limit', '100000')) AS setting (option, value);
SELECT queue_pause('group settings', 'pop', consumer_group => 'paused');
SELECT queue_push('group settings', n::text) FROM generate_series(1, 3) n;
SELECT pg_temp.make('made dead');
SELECT queue_push('made dead', n::text, 'key') FROM generate_series(1, 3) n;
UPDATE qlog_messages SET state = 'dead' WHERE queue = 'made dead' AND payload::text = '1';
SELECT pg_temp.make('year of finished ids', '{"dedup_window": "365 days"}');
INSERT INTO fixture.dedup SELECT 'year of finished ids', '', 'finished', queue_push('year of finished ids', '1', dedup_id => 'finished');
SELECT FROM queue_pop('year of finished ids', auto_ack => true);
