// The class Runner. index.d.ts describes its public members.
'use strict';

const { refuseCallerAsConfig } = require('./orm/caller');
const { TimeoutError } = require('./rules/errors');
const { checkNames } = require('./rules/option_names');
const { checkFlag, toSettings } = require('./rules/settings');
const { untilEmpty } = require('./rehearsal/draining');
const { hurriedMode, throwIfRefused, toEvents } = require('./rehearsal/hurrying');
const { toLog } = require('./call/log');
const { RUNNER_MODE } = require('./run/mode');
const { rehearse } = require('./rehearsal/rehearsal');
const { Runs } = require('./run/runs');
const { stopOnSignals } = require('./run/signals');
const { toSchedules } = require('./schedule');
const { milliseconds } = require('./time/durations');
const { endsWithin } = require('./time/clock');

/** @typedef {import('./rules/settings').Config} Config */

class Runner {
  /** @type {import('./run/run').Plan} */
  #plan;
  #runs = new Runs();
  #onExit;

  /**
   * @param {Config | Config[]} config
   * @param {Record<string, unknown> | Map<string, unknown>} handlers
   * @param {import('..').RunnerOptions} [options]
   */
  constructor(config, handlers, options = {}) {
    // Debian's Node.js lacks this class, and a runner would retry the resulting error for ever.
    if (typeof Iterator === 'undefined') throw new Error('qlog-pg needs Node.js 26');
    refuseCallerAsConfig(config);
    const settings = toSettings(config, handlers, options);
    const schedules = toSchedules(options.schedules ?? []);
    if (settings.queues.length === 0 && schedules.length === 0) {
      throw new TypeError('a Runner needs the handler of at least one queue, or a schedule');
    }
    this.#plan = { settings, schedules, mode: RUNNER_MODE, log: toLog(options.log) };
    this.#onExit = options.onExit;
  }

  /** The application's clean-up, which the command calls. */
  get onExit() {
    return this.#onExit;
  }

  /** Works until stop() is called. */
  run() {
    return this.#runs.start(this.#plan);
  }

  /**
   * Works until no job is running or due, and leaves schedules out.
   * @param {import('..').DrainOptions} [options]
   */
  async drain({ timeout = '30 s', skipWaits = false, events, replay = false, ...unknown } = {}) {
    checkNames('drain', unknown, ['timeout', 'skipWaits', 'events', 'replay']);
    checkFlag('replay', replay);
    if (!checkFlag('skipWaits', skipWaits) && (events != null || replay)) {
      throw new TypeError('events and replay need skipWaits: true');
    }
    const stuck = { waiting: new Set() };
    const mode = skipWaits ? hurriedMode(toEvents(events), stuck, replay) : RUNNER_MODE;
    const limitMs = milliseconds('timeout', timeout) || undefined; // Zero means no limit too.
    if (this.#runs.isStopped) throw new Error('a runner that was stopped cannot drain its queues');
    if (this.#plan.settings.queues.length === 0) return;

    // A short wait for messages lets the run end soon after the last job.
    const settings = { ...this.#plan.settings, wait: '20 ms', isDrain: true };
    await this.#runs.start({ ...this.#plan, settings, mode, schedules: [] }, async (run) => {
      const seen = { limits: '' };
      const drained = untilEmpty(run, stuck, seen).finally(() => run.stop());
      if (await endsWithin(Promise.allSettled([drained]), limitMs)) return drained;
      run.stopAtOnce();
      throwIfRefused(stuck);
      const held = seen.limits && `; jobs are held back by ${seen.limits}`;
      throw new TimeoutError(`the queues are not empty after ${timeout}${held}`);
    });
  }

  /**
   * For tests: calls the handler of a queue once, in the transaction of db.
   * @param {unknown} db
   * @param {import('..').QueueOrName} queue
   * @param {unknown} payload
   * @param {import('..').JobOptions} [options]
   */
  runJob(db, queue, payload, options = {}) {
    return rehearse(this.#plan, db, queue, payload, options);
  }

  /** True if a pop or a job has ended within the patience, or a job is within its time limit. */
  isHealthy(patience = '1 min') {
    return this.#runs.areHealthy(milliseconds('patience', patience) ?? Infinity);
  }

  stop() {
    this.#runs.stop();
  }

  stopOnSignals() {
    stopOnSignals(this);
  }
}

module.exports = { Runner };
