// Calling the application's hook onDeath for each message that has become a dead letter.
'use strict';

const { deadJob } = require('../call/job');
const { logAbout } = require('../call/log');

/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../rules/lease').Message} Message */

/** The hooks run beside the jobs, and take no slot. Only the stop waits for them. */
class Deaths {
  #services;
  /** @type {Set<Promise<void>>} */
  #running = new Set();

  /** @param {import('./run').Services} services */
  constructor(services) {
    this.#services = services;
  }

  /**
   * @param {Lease} lease
   * @param {Message} message
   * @param {unknown} error
   */
  report(lease, message, error) {
    const { log, scope, settings } = this.#services;
    const { onDeath } = settings;
    if (!onDeath) return;
    const callHook = async () => {
      try {
        await onDeath(deadJob(lease, message), error);
      } catch (failure) {
        const text = `the hook onDeath has failed for message ${message.message_id}:`;
        logAbout(log, lease, [message])(text, failure);
      }
    };
    const running = scope.runInAsyncScope(callHook);
    this.#running.add(running);
    running.then(() => this.#running.delete(running));
  }

  /** Waits for the hooks that are running now. */
  untilDone() {
    return Promise.all(this.#running);
  }
}

module.exports = { Deaths };
