// For an application's test: making all messages of a run due, until its queues are empty.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { isPermanent } = require('../rules/errors');

// A delayed push has no position, and can only be changed for all groups at once.
const MAKE_DUE = `UPDATE qlog.qlog_messages SET visible_at = now()
                  WHERE queue = ANY ($1) AND state IN ('delayed', 'retrying') AND visible_at > now() AND (consumer_group = $2 OR position IS NULL)`;

// The role may have the guard on. The name is in two parts, so that it is not taken for one in the extension's schema.
const UNGUARDED = " RETURNING set_config('qlog' || '.require_ack', 'off', true)";
const LEFT =
  "SELECT FROM qlog.qlog_messages WHERE queue = ANY ($1) AND consumer_group = $2 AND state <> 'dead' LIMIT 1";

const POLL_MS = 20;

/**
 * Returns when the queues hold only dead letters, or the run stops.
 * @param {import('./run').Services} services
 * @param {import('../db/own_statements').Link} link
 * @param {{ stopping: AbortSignal, idle: boolean, hasPopped: boolean, accepted: number, recorder: import('./recording').Recorder }} run
 */
async function untilEmpty({ settings, servers }, link, run) {
  const values = [settings.queues.map(([name]) => name), settings.group ?? ''];
  await link.query('', []);
  if (!servers.hasMessagesTable)
    throw new Error('drain() needs the table qlog_messages, which a router and qlog 1.0 lack');
  for (; !run.stopping.aborted; await sleep(POLL_MS)) {
    const { idle, hasPopped, accepted } = run;
    try {
      await run.recorder.upkeep(); // A follow-up may be due.
      await link.query(MAKE_DUE + (servers.hasGuard ? UNGUARDED : ''), values);

      // If a job commits during the scan, that may see its ack, but not its pushes.
      if (
        hasPopped &&
        idle &&
        (await link.query(LEFT, values)).length === 0 &&
        run.accepted === accepted
      )
        return;
    } catch (error) {
      if (isPermanent(error)) throw error;
      if (!run.stopping.aborted) settings.log('trying again:', error);
    }
  }
}

module.exports = { untilEmpty };
