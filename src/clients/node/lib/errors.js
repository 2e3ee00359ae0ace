// What a handler may throw.
'use strict';

class Reject extends Error {}

class Snooze extends Error {
  /** @param {string} delay */
  constructor(delay) {
    super(`snoozed for ${delay}`);
    this.delay = delay;
  }
}

module.exports = { Reject, Snooze };
