// The pop that a runner sends while a guest runs. See doc/internals/runner.md.
//
// The guest may kill the process at any moment, and a last attempt that is leased then would die.
// So the statement itself gives back a lease that has one, and needs no client for that.
'use strict';

// As queue_next writes a message, whatever the settings of the session are.
// From PostgreSQL 18 on, the name 'UTC' would mean the session's zone if that is like UTC+3.
const MESSAGE = String.raw`json_build_object(
  'queue', queue, 'message_id', message_id, 'partition', partition, 'attempt', attempt,
  'payload', payload, 'payload_bytes', E'\\x' || encode(payload_bytes, 'hex'),
  'headers', headers, 'dedup_id', dedup_id,
  'pushed_at', to_char(pushed_at AT TIME ZONE INTERVAL '0', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'))`;

/**
 * Returns a statement with the result of queue_next, which has the messages even if they are back.
 * Its parameter $7 is JSON with the retry_limit of each queue that has one, and $8 is the delay of
 * the last attempts.
 * @param {string} call Of queue_pop, with a list of queues.
 */
const popBesideGuest = (call) => `
  WITH popped AS MATERIALIZED (SELECT * FROM ${call}),
    released AS MATERIALIZED (
      SELECT qlog.queue_release(lease_id, array_agg(message_id), $8::interval)
        + qlog.queue_release(lease_id)
      FROM popped WHERE attempt > ($7::jsonb ->> queue)::int GROUP BY lease_id)
  SELECT min(lease_id) AS lease_id, json_agg(${MESSAGE}) AS messages,
    (SELECT count(*) FROM released) AS released
  FROM popped`;

module.exports = { popBesideGuest };
