// One call of a handler, with a job or a batch: its argument, its time limit, and its transaction.
//
// The runner abandons a call if it stops waiting for the handler, as at the time limit. The hook is
// the application's option `around`.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { types } = require('node:util');
const { JobPool } = require('../db/job_db');
const { encode } = require('../db/results');
const { CancelledError, Reject, Snooze, TimeoutError } = require('../rules/errors');
const { startTimer, stopTimer } = require('../time/clock');
const { Batch, Job } = require('./job');

/** @typedef {import('../db/transaction').Transaction} Transaction */
/** @typedef {(argument: any) => unknown} Handler */

const TIMER_MIN_MS = 10;

/**
 * Completes what a handler has returned: it waits for an array of promises too.
 * @param {unknown} returned
 */
async function toResult(returned) {
  // The handler has meant to throw it, and an ack would lose the job.
  if (returned instanceof Reject || returned instanceof Snooze) throw returned;
  const result = Array.isArray(returned) ? await Promise.all(returned) : returned;
  const items = Array.isArray(result) ? result : [result];
  // A generator runs only when somebody iterates it, so an ack would skip its work.
  if (items.some(types.isGeneratorObject)) {
    throw new TypeError('the handler returned a generator, which has not run');
  }
  return result;
}

/**
 * Replaces each payload by what the handler's parser makes of it. A failure rejects the job.
 * @param {Job[]} jobs
 * @param {(payload: any) => unknown} parse
 */
async function parsePayloads(jobs, parse) {
  for (const job of jobs) {
    try {
      const payload = parse(job.payload);
      job.payload = payload instanceof Promise ? await payload : payload;
    } catch (cause) {
      throw new Reject('the payload is not valid', { cause });
    }
  }
}

const newScope = () => new AsyncResource('qlog');

/**
 * A call is in one of three phases:
 * - running, until the handler and all its queries have ended;
 * - ended after that, while its slot commits or answers;
 * - abandoned, if the runner has stopped waiting for the handler. What that does later is ignored.
 *
 * A cancel is no phase. It only signals the handler, which keeps running and keeps its slot.
 */
class Call {
  /** @type {'running' | 'ended' | 'abandoned'} */
  phase = 'running';
  /** @type {Error | undefined} Why it was abandoned. */
  abandonedFor;
  /** @type {Error | undefined} Is set once its messages are no longer ours. */
  cancelledFor;
  /** @type {Transaction | undefined} Exists once the handler has asked for its db. */
  transaction;
  /** @type {unknown} What the handler has returned. */
  result;
  #services;
  /** @type {Map<string, string | null> | undefined} The unsent progress, by message id. */
  #progress;
  /** @type {JobPool | undefined} */
  #db;
  /** @type {AbortController | undefined} */
  #controller;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {((error: unknown) => void) | undefined} Rejects the promise of run(). */
  #rejectRun;
  /** @type {((error: unknown) => void) | undefined} Rejects the promise of the hook's next(). */
  #rejectNext;

  /**
   * @param {import('./run').Services} services
   * @param {import('../rules/backlog').Lane} lane
   * @param {import('../rules/lease').Message[]} messages
   * @param {number} startedAt On the monotonic clock.
   */
  constructor(services, lane, messages, startedAt) {
    this.#services = services;
    this.lane = lane;
    this.messages = messages;
    this.startedAt = startedAt;
  }

  /** The handler is running, and its messages still seem to be ours. */
  get isActive() {
    return this.phase === 'running' && !this.cancelledFor;
  }

  get db() {
    this.#db ??= new JobPool(this.useTransaction());
    return this.#db;
  }

  /** It is made at its first use, which may come after the reason to abort it. */
  get signal() {
    this.#controller ??= new AbortController();
    const reason = this.cancelledFor ?? this.abandonedFor;
    if (reason) this.#controller.abort(reason);
    return this.#controller.signal;
  }

  /** Returns the transaction, and makes it at the first use. */
  useTransaction() {
    this.transaction ??= this.#services.mode.transaction(this.#services, this.lane.lease);
    // A handler may reach for its db after the call is over. It then takes no queries.
    if (this.phase !== 'running') this.transaction.seal();
    return this.transaction;
  }

  /**
   * Keeps the newest progress of a job until the Recorder takes it.
   * @param {string} id
   * @param {unknown} value
   */
  noteProgress(id, value) {
    this.#progress ??= new Map();
    this.#progress.set(id, encode('the progress', value));
  }

  /** Returns the progress that is still worth sending, and forgets it. */
  takeProgress() {
    const unsent = this.isActive && this.#progress ? [...this.#progress] : [];
    this.#progress = undefined;
    return unsent.map(([id, progress]) => ({ queue: this.lane.lease.policy.name, id, progress }));
  }

  /**
   * Settles when the handler and its queries have ended, or at once if it is abandoned.
   * @returns {Promise<void>}
   */
  run() {
    return new Promise((resolve, reject) => {
      const { timeoutMs } = this.lane.lease.policy;
      this.#rejectRun = reject;
      if (timeoutMs) this.#startTimeLimit(timeoutMs);

      // Each call gets a copy of the context in which the run began. So whatever the handler enters
      // in an AsyncLocalStorage ends with the call.
      const scope = this.#services.scope.runInAsyncScope(newScope);
      scope.runInAsyncScope(this.#perform, this).then(resolve, reject);
    });
  }

  /** Tells the handler that its messages are no longer ours. */
  cancel() {
    if (!this.isActive) return;
    const reason = new CancelledError('it was deleted or rescheduled, or its lease is lost');
    this.cancelledFor = reason;
    this.#services.log(`message ${this.messages[0].message_id} is cancelled:`, reason);
    this.#controller?.abort(reason);
  }

  /**
   * Stops waiting for the handler, signals it, and takes its db away.
   * @param {Error} reason
   */
  abandon(reason) {
    if (this.phase !== 'running') return;
    this.#enterPhase('abandoned');
    this.abandonedFor = reason;
    // All further queries of the handler fail with this reason.
    if (this.transaction) this.transaction.refusal = reason;
    // Both run() and the hook's next() return now, although the handler goes on.
    this.#rejectRun?.(reason);
    this.#rejectNext?.(reason);
    this.#controller?.abort(reason);
  }

  /** @param {'ended' | 'abandoned'} phase Whichever comes first stays. */
  #enterPhase(phase) {
    if (this.phase !== 'running') return;
    this.phase = phase;
    if (this.#timer) stopTimer(this.#timer);
    this.transaction?.seal();
  }

  /**
   * Abandons the call once it has used up its time. The clock leaves out stalls of the event loop.
   * @param {number} limitMs
   */
  #startTimeLimit(limitMs) {
    const { clock } = this.#services;
    const start = clock.read();
    const check = () => {
      // If the wait for a connection counted, a full pool would use up the attempts of good jobs.
      const usedMs = clock.read() - start - (this.transaction?.waitedMs ?? 0);
      if (usedMs < limitMs) {
        this.#timer = startTimer(check, Math.max(limitMs - usedMs, TIMER_MIN_MS));
      } else {
        this.abandon(new TimeoutError(`the job has exceeded its time limit of ${limitMs} ms`));
      }
    };
    this.#timer = startTimer(check, limitMs);
  }

  /**
   * Parses the payloads, calls the handler, and keeps its result. Throws if the handler fails, or
   * leaves its transaction in a state that cannot commit.
   */
  async #perform() {
    const { handler, batch, parse } = this.lane.lease.policy;
    const { around } = this.#services.settings;
    try {
      const jobs = this.#newJobs();
      if (parse) await parsePayloads(jobs, parse);
      // The time limit may have passed in a slow parser.
      if (this.phase === 'abandoned') return;
      // The batch gets a copy of the array, so that #verifyOrder() can see if the handler reorders
      // it.
      const work = batch ? new Batch(this, [...jobs]) : jobs[0];
      const returned = await (around
        ? this.#callThroughHook(around, handler, work)
        : handler(work));
      // Most handlers return nothing, and are spared the second await.
      this.result = typeof returned === 'object' ? await toResult(returned) : returned;
      if (work instanceof Batch) this.#verifyOrder(jobs, work);
      if (this.transaction) await this.#verifyTransaction(this.transaction);
    } catch (error) {
      await this.transaction?.queries.waitForAll(); // The ROLLBACK must come after them.
      throw error;
    } finally {
      this.#enterPhase('ended');
    }
  }

  #newJobs() {
    // A half of a failed batch gets its payloads anew, as the first try may have changed them.
    const messages = this.lane.lease.originals?.handOut(this.messages) ?? this.messages;
    return messages.map((message) => new Job(this, message));
  }

  /**
   * If a handler has reordered its jobs, there is no telling which result belongs to which. The
   * error makes the runner halve the batch, and single jobs then succeed.
   * @param {Job[]} jobs In the order of the messages.
   * @param {Batch} batch
   */
  #verifyOrder(jobs, batch) {
    const storesResults = this.lane.lease.policy.keepOutcomes && this.result != null;
    if (!storesResults || jobs.length === 1) return;
    if (jobs.some((job, index) => job !== batch.jobs[index])) {
      throw new Error('a batch handler that returns results must not reorder batch.jobs');
    }
  }

  /**
   * Waits for the queries that the handler has left running, and throws unless all may commit.
   * @param {Transaction} transaction
   */
  async #verifyTransaction(transaction) {
    const unnoticed = await transaction.queries.waitForAll();
    // A query has failed, and the handler has never looked at its result.
    if (unnoticed) throw unnoticed.error;
    await transaction.verify();
    if (this.#db && JobPool.hasOpenTransaction(this.#db)) {
      throw new Error('the handler left a transaction open');
    }
  }

  /**
   * Calls the hook, which calls the handler through next(). The job succeeds only if both do,
   * whatever the hook makes of the promise of next().
   * @param {(argument: any, next: () => Promise<unknown>) => unknown} around
   * @param {Handler} handler
   * @param {Job | Batch} work
   */
  async #callThroughHook(around, handler, work) {
    /** @type {Promise<unknown> | undefined} */
    let handled;
    const next = () => {
      // The hook may call next() again to retry the handler. But once job.db is in use, both tries
      // would commit in the same transaction, so next() only returns the earlier try's promise.
      if (handled && this.transaction) return handled;
      handled = new Promise((resolve, reject) => {
        this.#rejectNext = reject;
        this.#callHandler(handler, work).then(resolve, reject);
      });
      handled.catch(() => {}); // If the hook ignores the promise, its error is thrown below.
      return handled;
    };
    try {
      await around(work, next);
    } finally {
      // The hook may end before the handler. If the job failed now, its retry could run while this
      // handler is still at work.
      await handled?.catch(() => {});
    }
    if (!handled) throw new Error('the hook around has not called next()');
    return handled;
  }

  /**
   * Calls the handler for the hook, unless the hook has waited too long. Returns the handler's own
   * value, once that is complete.
   * @param {Handler} handler
   * @param {Job | Batch} work
   */
  async #callHandler(handler, work) {
    if (this.phase !== 'running') throw this.abandonedFor ?? new Error('the job has ended');
    const returned = await handler(work);
    await toResult(returned);
    return returned;
  }
}

module.exports = { Call };
