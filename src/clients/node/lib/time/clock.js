// The clock and the timers of the package. No other file uses those of Node.js.
//
// An application's test may replace them by fakes that stand still. The server's time goes on, so a
// runner keeps to the real ones, which it takes when the package is loaded.
'use strict';

const { performance: realClock } = require('node:perf_hooks');
const timers = require('node:timers');

/**
 * Returns a function of node:timers. If Sinon or Vitest has already replaced it, that fake knows
 * the real one.
 * @template {'setTimeout' | 'setInterval' | 'setImmediate' | 'clearTimeout'} Name
 * @param {Name} name
 * @returns {(typeof timers)[Name]}
 */
function real(name) {
  const found = timers[name];
  return Object(found).clock?.[`_${name}`] ?? found;
}

// A fake may hide now() on the object, but not in its class. Under Bun, only the object has it.
const realNow = Object.getPrototypeOf(realClock)?.now ?? realClock.now;

/** @type {() => number} Milliseconds since the process began. They never run backwards. */
const monotonicMs = realNow.bind(realClock);

const startTimer = real('setTimeout');
const startInterval = real('setInterval');
/** It also stops an interval. */
const stopTimer = real('clearTimeout');
const startImmediate = real('setImmediate');

/** @type {(action: () => void) => void} Runs an action once no promise is left to go on. */
const afterPromises = Object(process.nextTick).clock?._nextTick ?? process.nextTick;

/** @type {() => Promise<void>} Waits for the next turn of the event loop. */
const nextTurn = () => new Promise((resolve) => startImmediate(resolve));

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

module.exports = {
  afterPromises,
  monotonicMs,
  startTimer,
  startInterval,
  stopTimer,
  nextTurn,
  sleep,
  endsWithin,
};
