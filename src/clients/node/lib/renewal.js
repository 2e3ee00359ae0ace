// Keeping a lease while its messages are handled.
'use strict';

/**
 * Calls renew whenever a third of the lease's time has passed. Returns a function that ends this.
 * @param {number} seconds The time that is left.
 * @param {() => Promise<number | null>} renew Returns the new time that is left, or null if the lease is gone.
 * @param {(error: unknown) => void} report
 */
function keepRenewing(seconds, renew, report) {
  /** @type {NodeJS.Timeout} */
  let timer;
  let done = false;

  /** @param {number} pause In seconds. */
  function plan(pause) {
    if (done) return;
    // A timer of more than 24 days would fire at once.
    timer = setTimeout(() => renew().then((left) => left === null || plan(left / 3), (error) => {
      report(error);
      plan(Math.min(Math.max(pause, 0.1), 1));
    }), 1000 * Math.min(Math.max(pause, 0.01), 86400));
  }
  plan(seconds / 3);
  return () => {
    done = true;
    clearTimeout(timer);
  };
}

module.exports = { keepRenewing };
