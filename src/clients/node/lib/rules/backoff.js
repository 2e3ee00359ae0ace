// How long to wait before another try. `chance` is a random number from 0 up to 1.
//
// The wait before the retry of a failed job is not here: the server works it out in the nack.
'use strict';

/** @typedef {import('./lease').Message} Message */

const REMEMBERED = 10000; // attempts of messages

/**
 * For the parts of a batch that fail during an outage of something else. They wait as long as a
 * first retry would, and twice as long each time, up to 32 times as long.
 * @param {number} retryDelayMs
 * @param {number} timesPutOff
 */
function outageDelayMs(retryDelayMs, timesPutOff) {
  return retryDelayMs * Math.min(2 ** timesPutOff, 32);
}

/**
 * Before the next try to connect. The pause doubles from 100 ms up to 1.6 s. Up to as much again
 * is added, so that the workers do not all come back at once.
 * @param {number} failures In a row, from 1 on.
 * @param {number} chance
 */
function retryPauseMs(failures, chance) {
  return 50 * 2 ** Math.min(failures, 5) * (1 + chance);
}

/**
 * Before an answer is sent again. The pause doubles from 50 ms up to 1 s.
 * @param {number} failures In a row, from 1 on.
 */
function answerPauseMs(failures) {
  return Math.min(50 * 2 ** (failures - 1), 1000);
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

module.exports = { PutOffs, outageDelayMs, retryPauseMs, answerPauseMs };
