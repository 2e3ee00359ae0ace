// Which answer the messages of a failed call get, and how a failed batch is divided.
'use strict';

const { conflictDelayMs } = require('./backoff');
const { Blameless, Reject, Snooze, isConflict } = require('./errors');

/** @typedef {import('./lease').Message} Message */

/**
 * @typedef {object} Failure
 * @property {unknown} error What the call has thrown.
 * @property {boolean} isCancelled Its messages are no longer ours.
 * @property {boolean} isBlameless Its transaction has failed through no fault of the job.
 * @property {number} timesPutOff How often this attempt was already released with a delay.
 */

/**
 * A release costs no attempt. A nack costs one, and a reject makes a dead letter.
 * @typedef {{ kind: 'release', cause: 'snooze', delay: string }
 *   | { kind: 'release', cause: 'conflict', delayMs: number }
 *   | { kind: 'release', cause: 'cancelled' | 'blameless' }
 *   | { kind: 'nack' | 'reject', cause: 'error' }} Answer
 */

const FREE_CONFLICTS = 10;
const OUTAGE_NACKS = 3;
const REMEMBERED = 10000;

/**
 * @param {Failure} failure
 * @param {number} random From 0 up to 1.
 * @returns {Answer}
 */
function answerFor({ error, isCancelled, isBlameless, timesPutOff }, random) {
  if (error instanceof Snooze) return { kind: 'release', cause: 'snooze', delay: error.delay };
  if (isCancelled) return { kind: 'release', cause: 'cancelled' };
  if (isBlameless || error instanceof Blameless) return { kind: 'release', cause: 'blameless' };

  // A job that meets a conflict every time must die in the end, like any other that keeps failing.
  if (isConflict(error) && timesPutOff < FREE_CONFLICTS) {
    return { kind: 'release', cause: 'conflict', delayMs: conflictDelayMs(timesPutOff, random) };
  }
  return { kind: error instanceof Reject ? 'reject' : 'nack', cause: 'error' };
}

/**
 * If several single messages of a batch fail in a row, the cause is probably outside. More halving
 * would then only cost every message an attempt.
 * @param {number} nacksInRow
 */
function looksLikeOutage(nacksInRow) {
  return nacksInRow >= OUTAGE_NACKS;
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

/** @type {(message: Message) => string} */
const attemptKey = (message) => `${message.message_id} ${message.attempt}`;

/** Counts how often each attempt of a message was put off. The server does not count releases. */
class PutOffs {
  /** @type {Map<string, number>} A Map keeps its order, so the oldest entry comes first. */
  #counts = new Map();

  /**
   * Returns the highest count among these messages.
   * @param {Message[]} messages
   */
  most(messages) {
    let most = 0;
    for (const message of messages) {
      most = Math.max(most, this.#counts.get(attemptKey(message)) ?? 0);
    }
    return most;
  }

  /**
   * Counts one more for each message, and forgets the oldest entries if there are too many.
   * @param {Message[]} messages
   */
  add(messages) {
    for (const key of messages.map(attemptKey)) {
      const count = this.#counts.get(key) ?? 0;
      this.#counts.delete(key); // That moves it to the end.
      this.#counts.set(key, count + 1);
    }
    for (const oldest of this.#counts.keys()) {
      if (this.#counts.size <= REMEMBERED) break;
      this.#counts.delete(oldest);
    }
  }

  /** @param {Message} message */
  forget(message) {
    this.#counts.delete(attemptKey(message));
  }
}

module.exports = { PutOffs, answerFor, halves, looksLikeOutage };
