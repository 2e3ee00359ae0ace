// The end of drain(), which comes when no job is due. For a test, it makes all jobs due.
'use strict';

const { OwnStatements } = require('../db/own_statements');
const { queuesFor } = require('../db/queue_options');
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

/**
 * The keys whose later jobs cannot run, because they are paused, or in order behind a waiting job.
 * @param {string} waits The condition for that job.
 */
const heldUpKeys = (waits) => `
  SELECT queue, partition FROM qlog.qlog_messages JOIN qlog.qlog_queues USING (queue)
  WHERE queue = ANY ($1) AND consumer_group = $2
    AND (state = 'paused' OR ${waits}
         AND CASE WHEN partition = '' THEN options ->> 'ordered' = 'true'
                  ELSE coalesce(options ->> 'partition_concurrency', '0') = '0' END)`;

// A job that has met a conflict, or whose wait has met its sender, is back within a second.
const IS_FAR = "visible_at > now() + '1 s'";
const WAITS_FOR_EVER = `message_id = ANY ($3) AND state = 'delayed' AND ${IS_FAR}`;
const UNFINISHED = `
  SELECT FROM qlog.qlog_messages
  WHERE queue = ANY ($1) AND consumer_group = $2 AND state NOT IN ('dead', 'paused')
    AND NOT (${WAITS_FOR_EVER})
    AND (state <> 'ready' OR (queue, partition) NOT IN (${heldUpKeys(WAITS_FOR_EVER)}))
  LIMIT 1`;

const IS_NOT_DUE = `state IN ('delayed', 'retrying') AND ${IS_FAR}`;
const DUE = `
  SELECT FROM qlog.qlog_messages
  WHERE queue = ANY (ARRAY(SELECT queue FROM qlog.qlog_queues
                           WHERE queue = ANY ($1) AND coalesce(paused, 'push') = 'push'))
    AND coalesce(consumer_group, $2) = $2 AND state NOT IN ('dead', 'paused')
    AND NOT (${IS_NOT_DUE})
    AND (state <> 'ready' OR (queue, partition) NOT IN (${heldUpKeys(IS_NOT_DUE)}))
  LIMIT 1`;

// The queues in which the group has its own pause.
const PAUSED_FOR_GROUP = `
  SELECT queue FROM qlog.qlog_stat_consumer_groups
  WHERE queue = ANY ($1) AND consumer_group = $2 AND group_paused`;

/**
 * drain() skips no limit. The view tells only the kind of limit that a job waits for.
 * @param {string | undefined} group
 */
const holdingLimitsQuery = (group) => `
  SELECT DISTINCT format('%s of queue "%s"', option, queue) AS name
  FROM qlog.qlog_blocked_partitions JOIN ${queuesFor(group)} USING (queue)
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
 * Returns true if no job is running or due. With skipWaits, it makes the waiting jobs due first.
 * @param {Run} run
 * @param {OwnStatements} statements
 * @param {Set<string>} waiting The messages that wait for an event without a timeout.
 * @param {string[]} ignored Queues whose jobs do not count.
 */
async function drainStep({ services, popper, recorder, slots }, statements, waiting, ignored = []) {
  const { settings, mode } = services;
  const names = settings.queues.map(({ name }) => name).filter((name) => !ignored.includes(name));
  const values = [names, settings.group ?? ''];
  if (mode.skipsWaits) values.push([...waiting]);

  // Until a pop has succeeded (poppedAt > 0), the queues or the consumer group may not exist.
  const wasIdle = popper.poppedAt > 0 && slots.isIdle;
  const acceptedBefore = slots.accepted;
  // This pushes the follow-up jobs of flows that have ended, which must be drained too.
  await recorder.upkeep();
  if (mode.skipsWaits) await statements.query(MAKE_DUE, values);
  // A running job may still push more, so the queues cannot count as empty while one is held.
  if (!wasIdle) return false;

  // If a job commits during this scan, the scan may see its ack, but not its pushes. So an empty
  // result counts only if the slots have accepted no new lease since they were idle.
  const unfinished = await statements.query(mode.skipsWaits ? UNFINISHED : DUE, values);
  return unfinished.length === 0 && slots.accepted === acceptedBefore;
}

/**
 * Returns the queues in which no job is due, because the runner's group is paused there.
 * @param {Run} run
 * @param {OwnStatements} statements
 * @returns {Promise<string[]>}
 */
async function pausedForGroup({ services: { settings, mode }, slots }, statements) {
  // With skipWaits, no pause ends a drain. While a job is held, nothing does.
  if (mode.skipsWaits || !slots.isIdle) return [];
  const values = [settings.queues.map(({ name }) => name), settings.group ?? ''];
  // The role may lack the right to read the view. drainStep() reports a lost connection.
  const rows = await statements.query(PAUSED_FOR_GROUP, values).catch(() => []);
  return rows.map(({ queue }) => queue);
}

/**
 * Names the limits that hold jobs back. This only explains a timeout, so it never fails.
 * @param {Run} run
 * @param {OwnStatements} statements
 */
async function holdingLimits({ services: { settings } }, statements) {
  const values = [settings.queues.map(({ name }) => name), settings.group ?? ''];
  const rows = await statements.query(holdingLimitsQuery(settings.group), values).catch(() => []);
  return rows.map(({ name }) => name).join(', ');
}

/**
 * Returns when no job is running or due, or the run stops.
 * @param {Run} run
 * @param {import('./hurrying').Stuck} stuck
 * @param {{ limits: string }} seen Gets the limits that held jobs back at the last look.
 */
async function untilEmpty(run, stuck, seen) {
  const { log, servers, stopping } = run.services;
  const statements = new OwnStatements(run.services);
  await statements.query('', []); // That connects, so the features of the server are known.
  if (servers.extension.isRouter) {
    throw new Error('drain() needs the table qlog_messages, which a router lacks');
  }
  let { accepted } = run.slots;
  let activeAt = monotonicMs();
  let isSlow = false;
  for (let polls = 1; !stopping.aborted; polls++) {
    // A job that is always refused never ends, so the test gets the refusal and not a timeout.
    if (stuck.refusal) throw stuck.refusal;
    try {
      if (await drainStep(run, statements, stuck.waiting)) break;
      // The view with the pauses of groups costs too much for each poll.
      if (isSlow || polls % LIMITS_EVERY === 0) {
        const paused = await pausedForGroup(run, statements);
        if (paused.length > 0 && (await drainStep(run, statements, stuck.waiting, paused))) break;
      }
    } catch (error) {
      if (isPermanent(error)) throw error;
      if (!stopping.aborted) log('trying again:', error);
    }
    if (run.slots.accepted !== accepted) activeAt = monotonicMs();
    accepted = run.slots.accepted;
    // Poll slowly while nothing happens here, as the wait for another worker's job may be long.
    isSlow = monotonicMs() > activeAt + SLOW_AFTER_MS;
    if (isSlow || polls % LIMITS_EVERY === 0) seen.limits = await holdingLimits(run, statements);
    await sleep(isSlow ? SLOW_POLL_MS : POLL_MS, { signal: stopping });
  }
  await run.expired.reportAll(statements);
}

module.exports = { untilEmpty };
