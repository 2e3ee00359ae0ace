// The class Runner, which checks its arguments and starts a Run. index.d.ts describes its public members.
'use strict';

const { types } = require('node:util');
const { checkUnit, milliseconds } = require('./time/durations');
const { TimeoutError, logToConsole } = require('./rules/errors');
const { checkCount, checkNames, findStrayGroup } = require('./rules/settings');
const { rehearse } = require('./run/rehearsal');
const { Run } = require('./run/run');
const { toSchedules } = require('./schedule');
const { Transaction } = require('./db/transaction');

/** @typedef {string | import('pg').ClientConfig} Config */

const OPTIONS = [
  'concurrency',
  'poolSize',
  'group',
  'lease',
  'fair',
  'timeout',
  'shutdownTimeout',
  'retryDelay',
  'schedules',
  'around',
  'log',
];
const LARGEST_BATCH = 10000;

/** The key of the option with which the class Worker replaces settings. */
const OVERRIDES = Symbol('overrides');

/** @type {Set<{ stop(): void }>} */
const signalled = new Set();

/** Without a listener, the next signal ends the process. */
function onSignal() {
  process.off('SIGTERM', onSignal).off('SIGINT', onSignal);
  for (const worker of signalled) worker.stop();
  signalled.clear();
}

/** @param {{ stop(): void }} worker */
function stopOnSignals(worker) {
  if (signalled.size === 0) process.on('SIGTERM', onSignal).on('SIGINT', onSignal);
  signalled.add(worker);
}

/**
 * @param {string} name
 * @param {unknown} value
 */
function checkFunction(name, value) {
  if (typeof value !== 'function')
    throw new TypeError(`${name} must be a function, not ${typeof value}`);
  if (types.isGeneratorFunction(value))
    throw new TypeError(`${name} is a generator function, so a call would not run it`);
}

/** @param {boolean | string | undefined} outcomes */
function toKeep(outcomes) {
  if (outcomes == null || typeof outcomes === 'boolean') return outcomes ? '1 day' : undefined;
  const seconds = Number(milliseconds('outcomes', outcomes, Infinity)) / 1000;
  if (!(seconds >= 1 && seconds <= 36500 * 86400))
    throw new TypeError(
      `outcomes must be true, or a duration of 1 second to 36,500 days, not '${outcomes}'`,
    );
  return `${seconds} s`;
}

/**
 * @param {string} queue
 * @param {any} given A handler, or an object that has one.
 * @param {number | undefined} defaultTimeout
 * @param {number} slots
 * @returns {import('./run/run').Handling}
 */
function toHandling(queue, given, defaultTimeout, slots) {
  const options = typeof given === 'object' && given !== null ? given : { handler: given };
  const { handler, batch, timeout, payload, concurrency, outcomes } = options;
  const parse = typeof payload?.parse === 'function' ? payload.parse.bind(payload) : payload;
  checkNames(`the handler of queue '${queue}'`, options, [
    'handler',
    'batch',
    'timeout',
    'payload',
    'concurrency',
    'outcomes',
  ]);
  checkFunction(`the handler of queue '${queue}'`, handler);
  if (parse !== undefined) checkFunction('payload', parse);
  return {
    handler,
    parse,
    outcomes: toKeep(outcomes),
    concurrency:
      concurrency == null
        ? undefined
        : checkCount(`the concurrency of queue '${queue}'`, concurrency, slots),
    batch: batch === undefined ? undefined : checkCount('batch', batch, LARGEST_BATCH),
    timeout: timeout === undefined ? defaultTimeout : milliseconds('timeout', timeout),
  };
}

/**
 * A logger that fails must not cost a message its answer.
 * @param {(text: string, error: unknown, level?: 'error') => unknown} log
 * @returns {import('./run/run').Settings['log']}
 */
const harmless =
  (log) =>
  (text, error, ...level) => {
    (async () => log(text, error, ...level))()
      .catch((failure) => console.warn(text, error, '\nThe logger failed:', failure))
      .catch(() => {});
  };

class Runner {
  /** @type {import('./run/run').Settings} */
  #settings;
  #stopped = false;
  /** @type {Set<Run>} */
  #runs = new Set();

  /**
   * @param {Config | Config[]} config
   * @param {Record<string, unknown> | Map<string, unknown>} handlers
   * @param {import('..').RunnerOptions & { [OVERRIDES]?: Partial<import('./run/run').Settings> }} [options]
   */
  constructor(config, handlers, options = {}) {
    const {
      concurrency = 10,
      poolSize = Math.min(concurrency, 10),
      group,
      lease,
      fair,
      timeout,
      shutdownTimeout = '20 s',
      retryDelay = '1 s',
      schedules = [],
      around,
      log = logToConsole,
    } = options;
    checkNames('Runner', options, OPTIONS);
    checkUnit('lease', lease);
    checkUnit('retryDelay', retryDelay);
    if (around !== undefined) checkFunction('around', around);
    if (
      Object(handlers) !== handlers ||
      Array.isArray(handlers) ||
      typeof handlers === 'function'
    ) {
      throw new TypeError('the second argument must be an object with a handler for each queue');
    }
    const defaultTimeout = milliseconds('timeout', timeout);
    const entries = handlers instanceof Map ? [...handlers] : Object.entries(handlers);
    const allOptions = [group == null ? options : {}, ...entries.map(([, given]) => Object(given))];
    this.#settings = {
      configs: [config].flat(),
      concurrency: checkCount('concurrency', concurrency),
      queues: entries.map(([name, given]) => [
        name,
        toHandling(name, given, defaultTimeout, concurrency),
      ]),
      poolSize: checkCount('poolSize', poolSize),
      group,
      lease,
      fair,
      around,
      retryDelay: retryDelay || '0',
      shutdownMs: milliseconds('shutdownTimeout', shutdownTimeout),
      schedules: toSchedules(schedules),
      log: harmless(log),
      strayGroup: allOptions.map((given) => findStrayGroup(given, group)).find(Boolean),
      wait: '1 s',
      isWorker: false,
      renew: true,
      sharesPool: false,
      popLimit: Infinity,
      Transaction,
      ...options[OVERRIDES],
    };
    if (this.#settings.configs.length === 0) this.#settings.configs = [{}];
    if (entries.length + schedules.length === 0 && !options[OVERRIDES])
      throw new TypeError('a Runner needs the handler of at least one queue, or a schedule');
  }

  async run() {
    if (!this.#stopped) await this.#work(this.#settings, async () => {});
  }

  /** @param {{ timeout?: string | null }} [options] */
  async drain({ timeout = '30 s', ...unknown } = {}) {
    checkNames('drain', unknown, ['timeout']);
    const limit = milliseconds('timeout', timeout);
    if (this.#stopped) throw new Error('a runner that was stopped cannot drain its queues');
    if (this.#settings.queues.length === 0) return;
    const settings = { ...this.#settings, schedules: [], wait: '20 ms' };
    await this.#work(
      settings,
      (run) =>
        new Promise((resolve, reject) => {
          const timer =
            limit &&
            setTimeout(() => {
              reject(new TimeoutError(`the queues are not empty after ${timeout}`));
              settings.shutdownMs = 0;
              run.stop();
            }, limit);
          run
            .drain()
            .then(resolve, reject)
            .finally(() => clearTimeout(timer));
        }),
    );
  }

  /**
   * @param {import('./run/run').Settings} settings
   * @param {(run: Run) => Promise<void>} beside Runs beside the work.
   */
  async #work(settings, beside) {
    if (settings.strayGroup)
      throw new TypeError(
        `the unknown option ${settings.strayGroup} may mean a consumer group; write group, in the last argument`,
      );
    const run = new Run(settings);
    this.#runs.add(run);
    const results = await Promise.allSettled([run.work(), beside(run)]);
    this.#runs.delete(run);
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /**
   * @param {unknown} db
   * @param {string} queue
   * @param {unknown} payload
   * @param {import('..').JobOptions} [options]
   */
  runJob(db, queue, payload, options = {}) {
    return rehearse(this.#settings, db, queue, payload, options);
  }

  isHealthy(patience = '1 min') {
    const patienceMs = milliseconds('patience', patience) ?? Infinity;
    return this.#runs.size > 0 && [...this.#runs].every((run) => run.isHealthy(patienceMs));
  }

  stop() {
    this.#stopped = true;
    for (const run of this.#runs) run.stop();
  }

  stopOnSignals() {
    stopOnSignals(this);
  }
}

module.exports = { Runner, OVERRIDES, checkFunction, stopOnSignals };
