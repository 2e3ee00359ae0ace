// Which pushes of a Producer share a statement, and what an error of that statement means for them.
'use strict';

const { sqlstate } = require('./errors');

const GROUP_MAX = 100; // From 128 partitions on, a COMMIT works in steps.
const GROUP_BYTES = 2 ** 20;
const GROUP_LOCK_MS = 50;

// One message or one queue can cause these errors, and they never come after the commit. Severities
// cannot serve for this, because they are translated, and a pooler has errors of its own.
const REFUSALS = /^(0A|22|23|42|54|55|53[124]00|40001|40P01)/;

// These come before the commit too, but would meet each push on the connection.
const REFUSALS_OF_ALL = /^(25|26|3F|57P03|QL)/;

/** The message may or may not be stored. It is not sent again. */
class OutcomeUnknown extends Error {
  name = 'OutcomeUnknown';
  code = '08007';

  /** @param {any} cause */
  constructor(cause) {
    super(`the outcome of the push is unknown: ${cause.message}`, { cause });
  }
}

/** So many bytes wait in a Producer that it has refused the message. */
class ProducerFull extends Error {
  name = 'ProducerFull';
}

/** @type {(error: unknown) => boolean} Nothing is stored, and some of the pushes may succeed. */
const isRefusal = (error) => REFUSALS.test(sqlstate(error));

/** @type {(error: unknown) => boolean} Nothing is stored, and none of the pushes would succeed. */
const isRefusalOfAll = (error) => REFUSALS_OF_ALL.test(sqlstate(error));

/**
 * Returns how long a statement may wait for a lock, or 0 if the session decides.
 * @param {number} limitMs That of the producer, or 0.
 * @param {number} count Of the statement's pushes.
 * @param {number} ageMs Of the first of them.
 */
function lockWaitMs(limitMs, count, ageMs) {
  // Pushes that have stood behind a lock must not wait for it again, one after the other.
  if (limitMs > 0 && ageMs > limitMs) return 1;
  // A group soon gives way, because it is divided until the push that has to wait is alone.
  return count > 1 ? Math.min(GROUP_LOCK_MS, limitMs || Infinity) : limitMs;
}

/**
 * What a push has that decides about its waits.
 * @typedef {object} Waiter
 * @property {number} calledAt
 * @property {string | undefined} dedupKey What its duplicates have in common, if it has a dedup id.
 * @property {boolean} hasMetTwin A statement with it has waited for a dedup id.
 * @property {boolean} hasMetLock Alone, it has waited for another lock.
 */

/**
 * Must the statement give up soon, because it may wait for a dedup id (aside.js)?
 * @param {Waiter[]} group
 */
function givesWay(group) {
  if (group.length === 1 && group[0].hasMetLock) return false;
  return group.some(({ dedupKey }) => dedupKey !== undefined);
}

/**
 * Like lockWaitMs(), with regard to the dedup ids of a group.
 * @param {number} limitMs
 * @param {Waiter[]} group
 * @param {number} nowMs
 */
function statementWaitMs(limitMs, group, nowMs) {
  const ms = lockWaitMs(limitMs, group.length, nowMs - group[0].calledAt);
  if (!givesWay(group)) return ms;
  return group[0].hasMetTwin ? 1 : Math.min(GROUP_LOCK_MS, ms || Infinity);
}

/**
 * Removes the first pushes from those that wait, and returns them. Bytes and JSON need different
 * forms of queue_push, so a group has only one kind.
 * @template {{ isBinary: boolean, size: number }} Push
 * @param {Push[]} waiting
 */
function takeGroup(waiting) {
  const [first] = waiting;
  const most = Math.min(waiting.length, GROUP_MAX);
  let count = 1;
  for (let bytes = first.size; count < most; count++) {
    bytes += waiting[count].size;
    if (bytes > GROUP_BYTES || waiting[count].isBinary !== first.isBinary) break;
  }
  return waiting.splice(0, count);
}

/**
 * Divides a group by its queues, or in the middle if it has only one. Each queue keeps its order.
 * @template {{ queue: unknown }} Push
 * @param {Push[]} group
 */
function halves(group) {
  const queues = [...new Set(group.map(({ queue }) => queue))];
  if (queues.length === 1) {
    const middle = group.length >> 1;
    return [group.slice(0, middle), group.slice(middle)];
  }
  const middle = queues.length >> 1;
  const sides = [queues.slice(0, middle), queues.slice(middle)];
  return sides.map((side) => group.filter(({ queue }) => side.includes(queue)));
}

module.exports = {
  OutcomeUnknown,
  ProducerFull,
  givesWay,
  halves,
  isRefusal,
  isRefusalOfAll,
  lockWaitMs,
  statementWaitMs,
  takeGroup,
};
