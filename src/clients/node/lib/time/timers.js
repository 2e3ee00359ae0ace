// The clock and the timers of the package. No other file uses those of Node.js.
'use strict';

/** Milliseconds since the process began. They never run backwards. */
const monotonicMs = () => performance.now();

/** @type {(callback: () => void, ms: number) => NodeJS.Timeout} */
const startTimer = (callback, ms) => setTimeout(callback, ms);

/** @type {(callback: () => void, ms: number) => NodeJS.Timeout} */
const startInterval = (callback, ms) => setInterval(callback, ms);

/** @type {(timer: NodeJS.Timeout | undefined) => void} Also stops an interval. */
const stopTimer = (timer) => clearTimeout(timer);

const { setImmediate: nextTurn } = require('node:timers/promises');

/**
 * @param {number} ms
 * @param {object} [options]
 * @param {AbortSignal} [options.signal] Ends the sleep early, without an error.
 * @param {boolean} [options.ref] If false, the sleep does not keep the process alive.
 * @returns {Promise<void>}
 */
function sleep(ms, { signal, ref = true } = {}) {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = () => {
      stopTimer(timer);
      signal?.removeEventListener('abort', end);
      resolve();
    };
    const timer = startTimer(end, ms);
    if (!ref) timer.unref();
    signal?.addEventListener('abort', end);
  });
}

/**
 * Waits for a promise, and returns false if the time runs out first.
 * @param {Promise<unknown>} promise It must not reject.
 * @param {number | undefined} ms Without them, it waits for ever.
 * @returns {Promise<boolean>}
 */
function endsWithin(promise, ms) {
  return new Promise((resolve) => {
    const timer = ms === undefined ? undefined : startTimer(() => resolve(false), ms);
    promise.then(() => {
      stopTimer(timer);
      resolve(true);
    });
  });
}

module.exports = { monotonicMs, startTimer, startInterval, stopTimer, nextTurn, sleep, endsWithin };
