// For an application's test: making all messages of a run due, until its queues are empty.
'use strict';

const { OwnStatements } = require('../db/own_statements');
const { GUARD_OFF } = require('../db/session');
const { isPermanent } = require('../rules/errors');
const { monotonicMs, sleep } = require('../time/clock');

/** @typedef {import('../run/run').Run} Run */

// The jobs in $3 wait for an event without a timeout, so only a sender can make them due.
// A delayed push has no position, and can only be changed for all groups at once.
const MAKE_DUE = `
  UPDATE qlog.qlog_messages SET visible_at = now()
  WHERE queue = ANY ($1) AND state IN ('delayed', 'retrying') AND visible_at > now()
    AND (consumer_group = $2 OR position IS NULL) AND message_id <> ALL ($3)
  RETURNING ${GUARD_OFF}`;
// A job of $3 whose wait has met a sender's transaction is back within a second, and must run.
const WAITS_FOR_EVER = "message_id = ANY ($3) AND state = 'delayed' AND visible_at > now() + '1 s'";
// The jobs behind a waiting one in its key cannot run either, if the queue keeps that key in order.
const UNFINISHED = `
  SELECT FROM qlog.qlog_messages
  WHERE queue = ANY ($1) AND consumer_group = $2 AND state <> 'dead'
    AND NOT (${WAITS_FOR_EVER})
    AND (state <> 'ready' OR (queue, partition) NOT IN (
      SELECT queue, partition FROM qlog.qlog_messages JOIN qlog.qlog_queues USING (queue)
      WHERE queue = ANY ($1) AND consumer_group = $2
        AND CASE WHEN partition = '' THEN options ->> 'ordered' = 'true'
                 ELSE coalesce(options ->> 'partition_concurrency', '0') = '0' END
        AND ${WAITS_FOR_EVER}))
  LIMIT 1`;
// drain() skips delays, but no limit. The view tells only the kind of limit that a job waits for.
const HOLDING_LIMITS = `
  SELECT DISTINCT format('%s of queue "%s"', option, queue) AS name
  FROM qlog.qlog_blocked_partitions JOIN qlog.qlog_queues USING (queue)
    JOIN (VALUES ('rate', 'rate_limit'), ('rate', 'partition_rate_limit'),
                 ('concurrency', 'concurrency_limit'), ('concurrency', 'partition_concurrency')
         ) AS limits (reason, option) USING (reason)
  WHERE queue = ANY ($1) AND consumer_group = $2 AND options ->> option <> '0'
  ORDER BY 1`;

const POLL_MS = 20;
const SLOW_POLL_MS = 250;
const SLOW_AFTER_MS = 1000; // in which no pop has brought a job
const LIMITS_EVERY = 5; // polls

/**
 * Makes the waiting messages due. Returns true if only dead letters and endless waits are left.
 * @param {Run} run
 * @param {OwnStatements} statements
 * @param {Set<string>} waiting The messages that wait for an event without a timeout.
 */
async function drainStep({ services, popper, recorder, slots }, statements, waiting) {
  const { settings } = services;
  const values = [settings.queues.map(({ name }) => name), settings.group ?? '', [...waiting]];

  // Until a pop has succeeded (poppedAt > 0), the queues or the consumer group may not exist.
  const wasIdle = popper.poppedAt > 0 && slots.isIdle;
  const acceptedBefore = slots.accepted;
  // This pushes the follow-up jobs of flows that have ended, which must be drained too.
  await recorder.upkeep();
  await statements.query(MAKE_DUE, values);
  // A running job may still push more, so the queues cannot count as empty while one is held.
  if (!wasIdle) return false;

  // If a job commits during this scan, the scan may see its ack, but not its pushes. So an empty
  // result counts only if the slots have accepted no new lease since they were idle.
  const unfinished = await statements.query(UNFINISHED, values);
  return unfinished.length === 0 && slots.accepted === acceptedBefore;
}

/**
 * Names the limits that hold jobs back. This only explains a timeout, so it never fails.
 * @param {Run} run
 * @param {OwnStatements} statements
 */
async function holdingLimits({ services: { settings } }, statements) {
  const values = [settings.queues.map(({ name }) => name), settings.group ?? ''];
  const rows = await statements.query(HOLDING_LIMITS, values).catch(() => []);
  return rows.map(({ name }) => name).join(', ');
}

/**
 * Returns when the queues hold only dead letters and endless waits, or the run stops.
 * @param {Run} run
 * @param {Set<string>} waiting The messages that wait for an event without a timeout.
 * @param {{ limits: string }} seen Gets the limits that held jobs back at the last look.
 */
async function untilEmpty(run, waiting, seen) {
  const { log, servers, stopping } = run.services;
  const statements = new OwnStatements(run.services);
  await statements.query('', []); // That connects, so the features of the server are known.
  if (servers.extension.isRouter) {
    throw new Error('drain() needs the table qlog_messages, which a router lacks');
  }
  let { accepted } = run.slots;
  let activeAt = monotonicMs();
  for (let polls = 1; !stopping.aborted; polls++) {
    try {
      if (await drainStep(run, statements, waiting)) break;
    } catch (error) {
      if (isPermanent(error)) throw error;
      if (!stopping.aborted) log('trying again:', error);
    }
    if (run.slots.accepted !== accepted) activeAt = monotonicMs();
    accepted = run.slots.accepted;
    // Poll slowly while nothing happens here, as the wait for another worker's job may be long.
    const isSlow = monotonicMs() > activeAt + SLOW_AFTER_MS;
    if (isSlow || polls % LIMITS_EVERY === 0) seen.limits = await holdingLimits(run, statements);
    await sleep(isSlow ? SLOW_POLL_MS : POLL_MS, { signal: stopping });
  }
  await run.expired.reportAll(statements);
}

module.exports = { untilEmpty };
