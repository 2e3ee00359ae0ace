// Which answer the messages of a failed call get, and how a failed batch is divided.
'use strict';

const { Blameless, Reject, Retry, Snooze, StepFailed, Suspension } = require('./errors');
const { Unavailable, lacksExtension, someCause, stateForServer } = require('./errors');

/**
 * @typedef {object} Failure
 * @property {unknown} error What the call has thrown.
 * @property {boolean} isCancelled Its messages are no longer ours.
 * @property {boolean} isBlameless Its transaction has failed through no fault of the job.
 * @property {boolean} [skipsWaits] The run is the drain() of a test.
 */

/** @typedef {{ seconds: number, onlyPartition: boolean }} BackOff What Unavailable asks for. */

/**
 * A release costs no attempt. A nack costs one, and a reject makes a dead letter. After a conflict
 * or a refused push, queue_fail decides: mostly the job waits for free, as after a release.
 * @typedef {{ kind: 'release', cause: 'snooze', delay: string }
 *   | { kind: 'release', cause: 'pause' }
 *   | { kind: 'release', cause: 'unavailable', backOff: BackOff }
 *   | { kind: 'release', cause: 'suspension', suspension: Suspension }
 *   | { kind: 'release', cause: 'conflict', state: string }
 *   | { kind: 'release', cause: 'cancelled' | 'blameless', delay?: string }
 *   | { kind: 'nack' | 'reject', cause: 'error', delay?: string }} Answer
 */

const NACKS_IN_A_ROW_MAX = 3;
const EXTENSION_DELAY = '5 s'; // between two tries of a job that lacks an extension

/**
 * After a StepFailed, each retry of the job would meet the same stored failure.
 * @param {unknown} error
 */
function isFinal(error) {
  return error instanceof Reject || someCause(error, (each) => each instanceof StepFailed);
}

/**
 * @param {Failure} failure
 * @returns {Answer}
 */
function answerFor(failure) {
  const { error, isCancelled, isBlameless, skipsWaits } = failure;
  if (error instanceof Unavailable) {
    // A drain() that skips waits could not end a pause of the whole queue, so it asks for none.
    const { seconds, onlyPartition } = skipsWaits ? { seconds: 0, onlyPartition: true } : error;
    const backOff = { seconds, onlyPartition };
    return { kind: 'release', cause: 'unavailable', backOff };
  }
  if (error instanceof Snooze && /^\s*infinity\s*$/i.test(error.delay)) {
    return { kind: 'release', cause: 'pause' };
  }
  if (error instanceof Snooze) return { kind: 'release', cause: 'snooze', delay: error.delay };
  if (error instanceof Suspension)
    return { kind: 'release', cause: 'suspension', suspension: error };
  // A cancelled handler fails because it was told to stop, and a blameless one through no fault of
  // its own, such as a stop of the runner. Neither costs an attempt.
  if (isCancelled) return { kind: 'release', cause: 'cancelled' };
  if (isBlameless || error instanceof Blameless) return { kind: 'release', cause: 'blameless' };
  if (lacksExtension(error) && !(error instanceof Reject)) {
    return { kind: 'release', cause: 'blameless', delay: EXTENSION_DELAY };
  }
  if (error instanceof Retry && !isFinal(error)) {
    return { kind: 'nack', cause: 'error', delay: error.delay };
  }
  const state = stateForServer(error);
  if (state && !isFinal(error)) return { kind: 'release', cause: 'conflict', state };
  return { kind: isFinal(error) ? 'reject' : 'nack', cause: 'error' };
}

/**
 * Should a failed batch be halved? If several single messages of a batch fail in a row, the cause
 * is probably outside. More halving would then only cost every message an attempt.
 * @param {number} nacksInARow
 */
function isWorthHalving(nacksInARow) {
  return nacksInARow < NACKS_IN_A_ROW_MAX;
}

/**
 * @template T
 * @param {T[]} items
 * @returns {T[][]} The first half and the second, which has the odd one.
 */
function halves(items) {
  const middle = Math.floor(items.length / 2);
  return [items.slice(0, middle), items.slice(middle)];
}

module.exports = { answerFor, halves, isWorthHalving };
