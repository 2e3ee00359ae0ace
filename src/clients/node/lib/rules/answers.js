// Judging a failed task: which answer its messages get, and whether a batch is tried again in halves.
'use strict';

const { Interruption, Reject, Snooze, failureText, stateOf } = require('./errors');

/**
 * @typedef {import('../run/popping').Delivery} Delivery
 * @typedef {import('./backlog').Lane} Lane
 * @typedef {(messages: Delivery[]) => Promise<unknown>} Attempt Runs a part of a batch in the same slot.
 */

const LEASE_LOST = 'QL001';
const CONFLICTS = ['40001', '40P01'];
const FREE_CONFLICTS = 10;
const OUTAGE_NACKS = 3; // If so many single messages of a batch fail in a row, the cause is probably outside.
const REMEMBERED = 10000;

/** @type {(message: Delivery) => string} */
const keyOf = ({ message_id: id, attempt }) => `${id} ${attempt}`;

class Failures {
  #log;
  #answers;
  #stopping;
  /** @type {Map<string, number>} How often an attempt was put off. The latest comes last. */
  #delays = new Map();

  /**
   * @param {import('../run/run').Settings} settings
   * @param {import('../run/answering').Answers} answers
   * @param {AbortSignal} stopping
   */
  constructor({ log }, answers, stopping) {
    this.#log = log;
    this.#answers = answers;
    this.#stopping = stopping;
  }

  /**
   * @param {import('../run/call').Task} task
   * @param {unknown} error
   * @param {Attempt} attempt
   */
  async answer({ lane, messages, transaction, cancellation }, error, attempt) {
    const { lease } = lane;
    const [message] = messages;
    const state = stateOf(error);
    const subject =
      messages.length > 1
        ? `a batch of ${messages.length} messages`
        : `message ${message.message_id}`;
    const delays = this.#delaysOf(messages);

    if (state === LEASE_LOST) lease.renewAt = 0; // to see whether the whole lease is lost
    if (error instanceof Snooze) {
      await this.#answers.snooze(lease, messages, error.delay);
    } else if (cancellation || error instanceof Interruption || transaction?.blameless) {
      if (!cancellation) this.#log(`${subject} will be delivered again:`, error);
      await this.#answers.release(lease, messages);
    } else if (CONFLICTS.includes(state) && delays < FREE_CONFLICTS) {
      this.#log(`${subject} will be delivered again:`, error);
      await this.#putOff(
        lane,
        messages,
        Math.min(10 * 2 ** delays, 1000) * (1 - Math.random() / 2),
      );
    } else if (messages.length > 1 && lane.nacksInRow >= OUTAGE_NACKS) {
      this.#log(`${subject} failed, and is put off:`, error);
      lane.failedParts?.push(messages);
    } else if (messages.length > 1) {
      this.#log(`${subject} failed, and is tried in halves:`, error);
      return this.#halve(lane, messages, attempt);
    } else {
      this.#log(
        state === LEASE_LOST
          ? `${subject} will be delivered again:`
          : failureText(lease.queue.name, message),
        error,
      );
      this.#delays.delete(keyOf(message)); // A redrive brings the same attempt again.
      if (error instanceof Reject) return this.#answers.reject(lease, message, error);
      lane.nacksInRow++;
      await this.#answers.nack(lease, message, error);
    }
    for (const { partition } of messages)
      if (lease.queue.orders(partition)) (lane.halted ??= new Set()).add(partition);
    return undefined;
  }

  /**
   * @param {Lane} lane
   * @param {Delivery[]} messages
   * @param {Attempt} attempt
   */
  async #halve(lane, messages, attempt) {
    const goesBack = (/** @type {Delivery} */ { partition }) =>
      this.#stopping.aborted || lane.lease.lost || lane.halted?.has(partition);
    const isWhole = !lane.failedParts;
    const parts = (lane.failedParts ??= []);
    for (const half of [
      messages.slice(0, messages.length >> 1),
      messages.slice(messages.length >> 1),
    ]) {
      const rest = half.filter((message) => !goesBack(message));
      await this.#answers.release(lane.lease, half.filter(goesBack));
      if (rest.length > 0) await attempt(rest);
    }

    // The parts go back together, so that they return as one batch.
    const failed = isWhole ? parts.flat() : [];
    await this.#putOff(
      lane,
      failed,
      lane.lease.queue.retryDelayMs * Math.min(2 ** this.#delaysOf(failed), 32),
    );
  }

  /** @param {Delivery[]} messages */
  #delaysOf(messages) {
    return messages.reduce(
      (most, message) => Math.max(most, this.#delays.get(keyOf(message)) ?? 0),
      0,
    );
  }

  /**
   * @param {Lane} lane
   * @param {Delivery[]} messages
   * @param {number} milliseconds
   */
  #putOff({ lease }, messages, milliseconds) {
    for (const key of messages.map(keyOf)) {
      const count = this.#delays.get(key) ?? 0;
      this.#delays.delete(key);
      this.#delays.set(key, count + 1);
    }
    for (const key of this.#delays.keys()) {
      if (this.#delays.size <= REMEMBERED) break;
      this.#delays.delete(key);
    }
    return this.#answers.release(lease, messages, `${Math.ceil(milliseconds)} ms`);
  }
}

module.exports = { Failures };
