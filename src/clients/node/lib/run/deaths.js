// Telling the log and the application's hook onDeath of each message that becomes a dead letter.
'use strict';

const { deadJob } = require('../call/job');
const { logAbout } = require('../call/log');
const { watching } = require('../db/watching');

// While the dead letters of running hooks take so many bytes, the others stay on the server.
const LETTER_BYTES_MAX = 4_000_000;

/** The hooks run beside the jobs, and take no slot. Only the stop waits for them. */
class Deaths {
  #services;
  /** @type {Set<Promise<void>>} */
  #running = new Set();
  #letterBytes = 0;

  /** @param {import('./run').Services} services */
  constructor(services) {
    this.#services = services;
  }

  get hasRoomForLetters() {
    return this.#letterBytes < LETTER_BYTES_MAX;
  }

  /**
   * @param {import('../rules/lease').Lease} lease
   * @param {import('../rules/lease').Message} message
   * @param {unknown} error
   * @param {string} reason As it is stored.
   * @param {{ isUnseen?: boolean, letterBytes?: number }} options An unseen death is one that no
   *   reply has shown. letterBytes is its size, if it was read from the server.
   */
  report(lease, message, error, reason, { isUnseen = false, letterBytes = 0 } = {}) {
    const { scope, settings } = this.#services;
    const { message_id: id, attempt } = message;
    const log = logAbout(this.#services.log, lease, [message]);
    // The log gets the reason in one line, and without the stack.
    const line = reason.split('\n  at ')[0].replaceAll('\n', ', ');
    const text = `message ${id} is dead: queue "${lease.policy.name}", attempt ${attempt}: ${line}`;
    log(text, error, 'error');

    const { onDeath } = settings;
    if (!onDeath || (isUnseen && !settings.allDeaths)) return;
    const callHook = async () => {
      try {
        await onDeath(deadJob(lease, message), error);
      } catch (failure) {
        log(`the hook onDeath has failed for message ${id}:`, failure);
      }
    };
    const running = scope.runInAsyncScope(
      () => watching.telemetry?.afterFailure(message, callHook) ?? callHook(),
    );
    this.#running.add(running);
    this.#letterBytes += letterBytes;
    running.then(() => {
      this.#running.delete(running);
      this.#letterBytes -= letterBytes;
    });
  }

  /** Waits for the hooks that are running now. */
  untilDone() {
    return Promise.all(this.#running);
  }
}

module.exports = { Deaths };
