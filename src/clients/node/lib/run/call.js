// One call of a handler, with a job or a batch: its arguments, its time limit, and its transaction.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { types } = require('node:util');
const { JobPool } = require('../db/job_db');
const { CancelledError, Reject, Snooze, TimeoutError } = require('../rules/errors');
const { encode } = require('./recording');

/** @typedef {import('../rules/backlog').Lane} Lane */
/** @typedef {import('./popping').Delivery} Delivery */

/** Whatever costs time is made at its first use. */
class Job {
  #task;
  /** @type {Date | string} */
  #pushedAt;

  /** @param {Job} job */
  static taskOf(job) {
    return job.#task;
  }

  /**
   * @param {Task} task
   * @param {Delivery} message
   */
  constructor(
    task,
    { message_id, partition, attempt, payload, payload_bytes, headers, dedup_id, pushed_at, error },
  ) {
    if (error) throw error;
    const { lease } = task.lane;
    this.#task = task;
    this.#pushedAt = pushed_at;
    this.queue = lease.queue.name;
    this.message_id = message_id;
    this.partition = partition;
    this.attempt = attempt;
    this.payload = payload ?? null;
    this.payload_bytes =
      typeof payload_bytes === 'string' ? Buffer.from(payload_bytes.slice(2), 'hex') : null;
    this.headers = headers ?? null;
    this.dedup_id = dedup_id ?? null;
    this.lease_id = lease.id;
  }

  get pushed_at() {
    return typeof this.#pushedAt === 'string'
      ? (this.#pushedAt = new Date(this.#pushedAt))
      : this.#pushedAt;
  }

  get is_last_attempt() {
    return this.#task.lane.lease.queue.isLast(this.attempt);
  }

  /** @returns {string | undefined} */
  get flow_id() {
    return Object(this.headers).qlog_flow ?? Object(this.headers).qlog_after_flow;
  }

  /** A getter, so that a handler can destructure its job. */
  get progress() {
    return (/** @type {unknown} */ value) =>
      void (this.#task.progress ??= new Map()).set(this.message_id, encode('the progress', value));
  }

  get db() {
    return this.#task.db;
  }

  get signal() {
    return this.#task.signal;
  }

  toJSON() {
    return { ...this, pushed_at: this.pushed_at };
  }
}

class Batch {
  #task;

  /**
   * @param {Task} task
   * @param {Job[]} jobs
   */
  constructor(task, jobs) {
    this.#task = task;
    this.queue = task.lane.lease.queue.name;
    this.jobs = jobs;
  }

  get db() {
    return this.#task.db;
  }

  get signal() {
    return this.#task.signal;
  }
}

/**
 * Waits for an array of promises too. A generator's code has not run.
 * @param {unknown} result What a handler has returned.
 */
async function finish(result) {
  if (result instanceof Reject || result instanceof Snooze) throw result; // An ack would lose the job.
  const items = Array.isArray(result) ? await Promise.all(result) : [result];
  for (const item of items) {
    if (types.isGeneratorObject(item))
      throw new TypeError('the handler returned a generator, which has not run');
  }
  return Array.isArray(result) ? items : result;
}

const newScope = () => new AsyncResource('qlog');

class Task {
  /** @type {import('../db/transaction').Transaction | undefined} */
  transaction;
  /** @type {Error | undefined} Why the handler was abandoned. */
  interruption;
  /** @type {Error | undefined} Its messages are no longer ours. */
  cancellation;
  /** @type {unknown} What the handler has returned. */
  result;
  /** @type {Map<string, string | null> | undefined} The newest progress of each job, until it is sent. */
  progress;
  #services;
  #ended = false;
  /** @type {JobPool | undefined} */
  #db;
  /** @type {AbortController | undefined} */
  #controller;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {((error: unknown) => void) | undefined} */
  #reject;
  /** @type {((error: unknown) => void) | undefined} Rejects what next() has returned to the hook. */
  #rejectNext;

  /**
   * @param {import('./run').Services} services
   * @param {Lane} lane
   * @param {Delivery[]} messages
   * @param {number} startedAt By performance.now().
   */
  constructor(services, lane, messages, startedAt) {
    this.#services = services;
    this.lane = lane;
    this.messages = messages;
    this.startedAt = startedAt;
  }

  /** The handler has returned, or is abandoned. */
  get ended() {
    return this.#ended;
  }

  get db() {
    return (this.#db ??= new JobPool(this.begin()));
  }

  get signal() {
    this.#controller ??= new AbortController();
    const reason = this.cancellation ?? this.interruption;
    if (reason) this.#controller.abort(reason);
    return this.#controller.signal;
  }

  takeProgress() {
    const reports = this.#ended || this.cancellation ? [] : [...(this.progress ?? [])];
    this.progress = undefined;
    return reports.map(([id, progress]) => ({ queue: this.lane.lease.queue.name, id, progress }));
  }

  begin() {
    this.transaction ??= new this.#services.settings.Transaction(this.#services, this.lane.lease);
    if (this.#ended) this.transaction.seal();
    return this.transaction;
  }

  /**
   * Settles when the handler and its queries have ended, or at once if it is interrupted.
   * @returns {Promise<void>}
   */
  run() {
    return new Promise((resolve, reject) => {
      const { timeout } = this.lane.lease.queue;
      this.#reject = reject;
      if (timeout) this.#limit(timeout, this.#services.clock.read(), timeout);

      // Each task gets a copy of the context in which the run began, so that what it enters in an AsyncLocalStorage ends with it.
      this.#services.scope
        .runInAsyncScope(newScope)
        .runInAsyncScope(this.#perform, this)
        .then(resolve, reject);
    });
  }

  /** Signals the handler, which keeps its slot. */
  cancel() {
    if (this.#ended || this.cancellation) return;
    this.cancellation = new CancelledError('it was deleted or rescheduled, or its lease is lost');
    this.#services.settings.log(
      `message ${this.messages[0].message_id} is cancelled:`,
      this.cancellation,
    );
    this.#controller?.abort(this.cancellation);
  }

  /**
   * Abandons the handler, unless it has ended.
   * @param {Error} error
   */
  interrupt(error) {
    if (this.#ended) return;
    this.#end();
    this.interruption = error;
    if (this.transaction) this.transaction.refusal = error;
    this.#reject?.(error);
    this.#rejectNext?.(error);
    this.#controller?.abort(error);
  }

  #end() {
    this.#ended = true;
    if (this.#timer) clearTimeout(this.#timer);
    this.transaction?.seal();
  }

  /**
   * The wait for a connection does not count, or a full pool would use up the attempts of good jobs.
   * @param {number} limit
   * @param {number} start
   * @param {number} left
   */
  #limit(limit, start, left) {
    this.#timer = setTimeout(() => {
      const rest =
        limit + (this.transaction?.waitedMs ?? 0) - (this.#services.clock.read() - start);
      if (rest > 0) this.#limit(limit, start, Math.max(rest, 10));
      else this.interrupt(new TimeoutError(`the job has exceeded its time limit of ${limit} ms`));
    }, left);
  }

  async #perform() {
    const { handler, batch, parse } = this.lane.lease.queue;
    const { around } = this.#services.settings;
    try {
      let unnoticed;
      try {
        const jobs = this.lane.lease
          .handOut(this.messages)
          .map((message) => new Job(this, message));
        if (parse) await this.#parse(jobs, parse);
        if (this.interruption) return;
        const argument = batch ? new Batch(this, [...jobs]) : jobs[0];
        const result = await (around
          ? this.#surround(around, handler, argument)
          : handler(argument));
        this.result = typeof result === 'object' ? await finish(result) : result;

        // There is no telling which order the results have. The batch is split, and single jobs succeed.
        const hasResults = this.lane.lease.queue.outcomes && result != null && jobs.length > 1;
        if (
          hasResults &&
          argument instanceof Batch &&
          jobs.some((job, index) => job !== argument.jobs[index])
        ) {
          throw new Error('a batch handler that returns results must not reorder batch.jobs');
        }
      } finally {
        if (this.transaction) unnoticed = await this.transaction.drain();
      }
      if (unnoticed) throw unnoticed.error;
      if (this.transaction) await this.transaction.verify();
      if (this.#db && JobPool.isUnfinished(this.#db))
        throw new Error('the handler left a transaction open');
    } finally {
      this.#end();
    }
  }

  /**
   * @param {Job[]} jobs
   * @param {(payload: any) => unknown} parse
   */
  async #parse(jobs, parse) {
    for (const job of jobs) {
      try {
        const payload = parse(job.payload);
        job.payload = payload instanceof Promise ? await payload : payload;
      } catch (cause) {
        throw new Reject('the payload is not valid', { cause });
      }
    }
  }

  /**
   * The job succeeds only if both the hook and the handler do, whatever the hook makes of next().
   * @param {(argument: any, next: () => Promise<unknown>) => unknown} around
   * @param {(argument: any) => unknown} handler
   * @param {Job | Batch} argument
   */
  async #surround(around, handler, argument) {
    /** @type {Promise<unknown> | undefined} */
    let handled;
    const call = async () => {
      if (this.#ended) throw this.interruption ?? new Error('the job has ended');
      const result = await handler(argument);
      await finish(result);
      return result;
    };
    const next = () => {
      if (handled && this.transaction) return handled; // The rows of both calls would commit.
      handled = new Promise((resolve, reject) => {
        this.#rejectNext = reject;
        call().then(resolve, reject);
      });
      handled.catch(() => {});
      return handled;
    };
    try {
      await around(argument, next);
    } finally {
      await handled?.catch(() => {}); // Otherwise a retry could run beside it.
    }
    if (!handled) throw new Error('the hook around has not called next()');
    return handled;
  }
}

module.exports = { Job, Task };
