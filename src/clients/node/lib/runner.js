// The class Runner, which checks its arguments and starts a Run. index.d.ts describes its public members.
'use strict';

const { types } = require('node:util');
const { checkUnit, milliseconds } = require('./durations');
const { logToConsole } = require('./errors');
const { checkCount, checkNames } = require('./options');
const { Run } = require('./run');
const { toSchedules } = require('./schedule');
const { Transaction } = require('./transaction');

/** @typedef {string | import('pg').ClientConfig} Config */

const OPTIONS = ['concurrency', 'poolSize', 'group', 'lease', 'fair', 'timeout', 'shutdownTimeout', 'retryDelay', 'schedules', 'around', 'log'];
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
  if (typeof value !== 'function') throw new TypeError(`${name} must be a function, not ${typeof value}`);
  if (types.isGeneratorFunction(value)) throw new TypeError(`${name} is a generator function, so a call would not run it`);
}

/**
 * @param {string} queue
 * @param {any} given A handler, or an object that has one.
 * @param {number | undefined} defaultTimeout
 * @returns {import('./run').Handling}
 */
function toHandling(queue, given, defaultTimeout) {
  const options = typeof given === 'object' && given !== null ? given : { handler: given };
  const { handler, batch, timeout, payload } = options;
  const parse = typeof payload?.parse === 'function' ? payload.parse.bind(payload) : payload;
  checkNames(`the handler of queue '${queue}'`, options, ['handler', 'batch', 'timeout', 'payload']);
  checkFunction(`the handler of queue '${queue}'`, handler);
  if (parse !== undefined) checkFunction('payload', parse);
  return {
    handler,
    parse,
    batch: batch === undefined ? undefined : checkCount('batch', batch, LARGEST_BATCH),
    timeout: timeout === undefined ? defaultTimeout : milliseconds('timeout', timeout),
  };
}

/**
 * A logger that fails must not cost a message its answer.
 * @param {(text: string, error: unknown) => unknown} log
 * @returns {(text: string, error: unknown) => void}
 */
const harmless = (log) => (text, error) => {
  (async () => log(text, error))().catch((failure) => console.warn(text, error, '\nThe logger failed:', failure)).catch(() => {});
};

class Runner {
  /** @type {import('./run').Settings} */
  #settings;
  #stopped = false;
  /** @type {Set<Run>} */
  #runs = new Set();

  /**
   * @param {Config | Config[]} config
   * @param {Record<string, unknown> | Map<string, unknown>} handlers
   * @param {import('..').RunnerOptions & { [OVERRIDES]?: Partial<import('./run').Settings> }} [options]
   */
  constructor(config, handlers, options = {}) {
    const {
      concurrency = 10, poolSize = Math.min(concurrency, 10), group, lease, fair, timeout, shutdownTimeout = '30 s', retryDelay = '1 s',
      schedules = [], around, log = logToConsole,
    } = options;
    checkNames('Runner', options, OPTIONS);
    checkUnit('lease', lease);
    checkUnit('retryDelay', retryDelay);
    if (around !== undefined) checkFunction('around', around);
    if (Object(handlers) !== handlers || Array.isArray(handlers) || typeof handlers === 'function') {
      throw new TypeError('the second argument must be an object with a handler for each queue');
    }
    const defaultTimeout = milliseconds('timeout', timeout);
    this.#settings = {
      configs: [config].flat(),
      queues: (handlers instanceof Map ? [...handlers] : Object.entries(handlers)).map(([name, given]) => [name, toHandling(name, given, defaultTimeout)]),
      concurrency: checkCount('concurrency', concurrency),
      poolSize: checkCount('poolSize', poolSize),
      group, lease, fair, around,
      retryDelay: retryDelay || '0',
      shutdownMs: milliseconds('shutdownTimeout', shutdownTimeout),
      schedules: toSchedules(schedules),
      log: harmless(log),
      wait: '1 s', renew: true, sharesPool: false, popLimit: Infinity, Transaction,
      ...options[OVERRIDES],
    };
    if (this.#settings.configs.length === 0) this.#settings.configs = [{}];
    if (this.#settings.queues.length === 0 && !options[OVERRIDES]) throw new TypeError('a Runner needs the handler of at least one queue');
  }

  async run() {
    if (this.#stopped) return;
    const run = new Run(this.#settings);
    this.#runs.add(run);
    await run.work().finally(() => this.#runs.delete(run));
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
