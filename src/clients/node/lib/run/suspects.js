// Finding a message that may have killed the process of its last worker.
//
// Such a suspect has had several attempts, and the last one ended with an expired lease.
'use strict';

const { isPermanent } = require('../rules/errors');
const { idsOf } = require('../rules/lease');

/** @typedef {import('../rules/lease').Message} Message */

const EXPIRED = `
  SELECT message_id FROM qlog.qlog_messages
  WHERE queue = $1 AND consumer_group = $2 AND message_id = ANY ($3::uuid[])
    AND last_error = 'lease expired'
  LIMIT 1`;

/**
 * Returns the message of a pop that must run alone, if any. A message is suspected of crashing its
 * worker if its previous attempt has ended with an expired lease.
 * @param {import('../db/own_statements').OwnStatements} statements
 * @param {import('../rules/lease').Policy} policy
 * @param {string} group
 * @param {Message[]} messages
 */
async function findSuspect(statements, policy, group, messages) {
  // A second attempt is spared unless it is the last, so that one crash does not slow a runner.
  const candidates = messages.filter(
    ({ attempt }) => attempt > 2 || (attempt === 2 && policy.isLast(attempt)),
  );
  if (candidates.length === 0) return undefined;

  let suspect;
  try {
    const [row] = await statements.once(EXPIRED, [policy.name, group, idsOf(candidates)]);
    suspect = candidates.find((message) => message.message_id === row?.message_id);
  } catch (error) {
    // If the connection has failed, it is safer to suspect a message than to trust it.
    if (!isPermanent(error)) suspect = candidates[0];
  }
  if (!suspect || !policy.orders(suspect.partition)) return suspect;

  // It must not overtake an earlier message of its partition, so the first of these runs alone.
  const { partition } = suspect;
  return messages.find((message) => message.partition === partition);
}

module.exports = { findSuspect };
