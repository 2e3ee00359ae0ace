// Finding a message that may have killed the process of its last worker.
'use strict';

const { isPermanent } = require('../rules/errors');

/** @typedef {import('./popping').Delivery} Delivery */

const EXPIRED = `SELECT message_id FROM qlog.qlog_messages
                 WHERE queue = $1 AND consumer_group = $2 AND message_id = ANY ($3::uuid[]) AND last_error = 'lease expired' LIMIT 1`;

/**
 * Returns the message of a pop that must run alone, if any.
 * @param {import('../db/own_statements').Link} link
 * @param {import('../rules/lease').Queue} queue
 * @param {string} group
 * @param {Delivery[]} messages
 */
async function findSuspect(link, queue, group, messages) {
  // A second attempt is spared unless it is the last, so that one crash does not slow the runner down.
  const late = messages.filter(
    ({ attempt }) => attempt > 2 || (attempt === 2 && queue.isLast(attempt)),
  );
  if (late.length === 0) return undefined;

  // If the connection fails, it is safer to suspect them.
  const [row] = await link
    .once(EXPIRED, [queue.name, group, late.map(({ message_id: id }) => id)])
    .catch((error) => (isPermanent(error) ? [] : late));
  const suspect = late.find(({ message_id: id }) => id === row?.message_id);

  // It must not pass an earlier message of its key.
  return suspect && queue.orders(suspect.partition)
    ? messages.find(({ partition }) => partition === suspect.partition)
    : suspect;
}

module.exports = { findSuspect };
