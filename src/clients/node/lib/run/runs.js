// The runs of one runner. An application may call run() several times, and one stop() ends all.
'use strict';

const { refuseNativeClient } = require('../db/connection');
const { Run } = require('./run');

class Runs {
  /** stop() was called, so no new run begins. */
  isStopped = false;
  /** @type {Set<Run>} */
  #running = new Set();

  /**
   * Starts a run, and returns when it has ended.
   * @param {import('./run').Plan} plan
   * @param {(run: Run) => Promise<void>} [beside] Runs beside the work, and may stop it.
   */
  async start(plan, beside) {
    if (this.isStopped) return;
    refuseNativeClient();
    const run = new Run(plan);
    this.#running.add(run);
    const results = await Promise.allSettled([run.work(), beside?.(run)]);
    this.#running.delete(run);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /**
   * Is there a run, and are all of them healthy?
   * @param {number} patienceMs
   */
  areHealthy(patienceMs) {
    return this.#running.size > 0 && [...this.#running].every((run) => run.isHealthy(patienceMs));
  }

  stop() {
    this.isStopped = true;
    for (const run of this.#running) run.stop();
  }
}

module.exports = { Runs };
