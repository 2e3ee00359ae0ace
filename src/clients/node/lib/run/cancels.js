// Finding the running tasks whose messages are no longer ours.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { isPermanent } = require('../rules/errors');

/** @typedef {import('./call').Task} Task */
/** @typedef {import('../db/own_statements').Link} Link */

const HELD =
  'SELECT lease_id, sum(messages) AS count FROM qlog.qlog_leases WHERE lease_id = ANY ($1::bigint[]) GROUP BY 1';
const LEASED =
  "SELECT message_id FROM qlog.qlog_messages WHERE queue = $1 AND consumer_group = $2 AND message_id = ANY ($3::uuid[]) AND state = 'leased'";

const PERIOD_MS = 1000;
const YOUNG_MS = 500; // Quick jobs cost no statement.

/**
 * Only a lease that has shrunk needs a look at its messages.
 * @param {Link} link
 * @param {string} group
 * @param {Task[]} tasks
 */
async function check(link, group, tasks) {
  const expected = new Map(
    tasks.map(({ lane: { lease } }) => [lease, lease.size - lease.answered]),
  );
  const held = new Map(
    (await link.query(HELD, [[...expected.keys()].map(({ id }) => id)])).map((row) => [
      row.lease_id,
      Number(row.count),
    ]),
  );
  for (const [lease, count] of expected) {
    if (!held.has(lease.id)) {
      lease.renewAt = 0; // The renewal finds the loss, and cancels the tasks.
    } else if (Number(held.get(lease.id)) < count) {
      const own = tasks.filter(({ lane }) => lane.lease === lease);
      const ids = own.flatMap(({ messages }) => messages.map(({ message_id: id }) => id));
      const leased = new Set(
        (await link.query(LEASED, [lease.queue.name, group, ids])).map((row) => row.message_id),
      );
      for (const task of own)
        if (!task.messages.some(({ message_id: id }) => leased.has(id))) task.cancel();
    }
  }
}

/**
 * Ends with the run.
 * @param {import('./run').Services} services
 * @param {Link} link
 * @param {{ ended: boolean, tasks: Task[] }} run
 */
async function watchForCancels({ settings, servers }, link, run) {
  for (; !run.ended; await sleep(PERIOD_MS, null, { ref: false })) {
    const now = performance.now();
    const tasks = run.tasks.filter(
      (task) => !task.ended && !task.cancellation && now > task.startedAt + YOUNG_MS,
    );
    try {
      if (tasks.length > 0 && servers.hasMessagesTable)
        await check(link, settings.group ?? '', tasks);
    } catch (error) {
      if (!run.ended) settings.log('could not look for cancelled jobs:', error);
      if (isPermanent(error)) return;
    }
  }
}

module.exports = { watchForCancels };
