-- Flows in SQL. See doc/reference/jobs.md#flows.
-- Run it with psql in a database that has qlog_jobs. A comment with an arrow shows what a statement returns.

-- Open a flow and push its members in one transaction. The queue and payload of flow_open are those of the follow-up.
BEGIN;
SELECT flow_open('albums', '{"album": 1}') AS flow \gset \\
SELECT flow_push_batch(:'flow', 'thumbnails', ARRAY['{"photo": 8}', '{"photo": 9}']);
COMMIT;

-- Every ack reports its member to the flow, so job_ack is needed only to store a result.
-- The server pushes the follow-up by itself. This script calls job_upkeep only so that it need not wait for that.
SELECT job_ack(lease_id, message_id, payload->>'photo') FROM queue_pop('thumbnails', 2);
CALL job_upkeep();
SELECT state, members, done, failed FROM job_flows WHERE flow_id = :'flow'; -- => finished|2|2|0

-- The follow-up has the id of its flow in a header. To read headers, an SQL handler takes an argument of the type qlog_message.
SELECT json_agg(result) FROM queue_pop('albums'), flow_members((headers->>'qlog_after_flow')::uuid); -- => [8, 9]

-- A second flow shows the other functions. A table keeps its id.
BEGIN;
CREATE TABLE album AS SELECT flow_open('albums', '"summer"') AS flow;
SELECT flow_push(flow, 'photos', '"beach"') FROM album;
COMMIT;

-- An open flow takes further members, one at a time ...
SELECT flow_push(flow, 'photos', '"harbour"', partition => 'ann') FROM album;

-- ... or in a batch.
SELECT count(*) FROM album, flow_push_batch(flow, 'photos', ARRAY['"pier"', '"dune"']); -- => 2

-- Set a deadline in the transaction that opens the flow.
SELECT flow_push(flow_set(flow_open('albums'), deadline => now() + '1 h'), 'photos', '"snow"');

-- The same goes for the headers of the follow-up.
SELECT flow_push(flow_set_headers(flow_open('albums'), jsonb_build_object('user', 7)), 'photos', '"ice"');

-- Count the members in each state.
SELECT state, count(*) FROM album, flow_members(flow) GROUP BY state; -- => ready|4

-- Wait for the end of the flow, outside a transaction.
SELECT flow FROM album \gset \\
CALL flow_wait(:'flow', wait => '10 ms'); -- => open||

-- The same, for a driver that sends the duration as text.
SELECT flow FROM album \gset \\
CALL flow_wait_up_to(:'flow', '10 ms'::text); -- => open||

-- Let the flow finish even if members have failed.
SELECT flow_continue(flow) FROM album; -- => t

-- End the flow without its follow-up, and delete its unfinished members.
SELECT flow_cancel(flow) FROM album; -- => t
