// One call of a handler, with a job or a batch: its argument, its time limit, and its transaction.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { JobPool } = require('../db/job_db');
const { LastReads } = require('../db/last_reads');
const { encode, toResult } = require('../db/results');
const { LockHolder } = require('../db/advisory_locks');
const { ENDED } = require('../db/transaction');
const { Blameless, CancelledError, Reject, TimeoutError } = require('../rules/errors');
const { isDecision, someCause } = require('../rules/errors');
const { monotonicMs, startTimer, stopTimer } = require('../time/clock');
const { Batch, Job } = require('./job');
const { newForgivingController } = require('./listeners');
const { logAbout } = require('./log');
const { Steps } = require('./steps');

/** @typedef {import('../db/transaction').Transaction} Transaction */
/** @typedef {(argument: any) => unknown} Handler */

const TIMER_MIN_MS = 10;

/**
 * Replaces each payload by what the handler's parser makes of it.
 * @param {Job[]} jobs
 * @param {(payload: any) => unknown} parse
 * @param {boolean} retriesInvalid A failure is an ordinary one, and does not reject the job.
 */
async function parsePayloads(jobs, parse, retriesInvalid) {
  for (const job of jobs) {
    try {
      const payload = parse(job.payload);
      job.payload = payload instanceof Promise ? await payload : payload;
    } catch (cause) {
      const Failure = retriesInvalid && !(cause instanceof Reject) ? Error : Reject;
      throw new Failure('the payload is not valid', { cause });
    }
  }
}

/**
 * A call is in one of three phases:
 * - running, until the handler and all its queries have ended;
 * - ended after that, while its slot commits or answers;
 * - abandoned, if the runner has stopped waiting for the handler. What that does later is ignored.
 *
 * A cancel is no phase, and neither is the loss of its connection. Each signals the handler and
 * ends its transaction, but the handler keeps running and keeps its slot.
 */
class Call {
  /** @type {'running' | 'ended' | 'abandoned'} */
  phase = 'running';
  /** @type {Error | undefined} Why it was abandoned. */
  abandonedFor;
  /** @type {Error | undefined} Is set once its messages are no longer ours. */
  cancelledFor;
  /** @type {Transaction | undefined} Exists once the handler has asked for its db or a step. */
  transaction;
  /** @type {LockHolder | undefined} Exists from the first transaction on. */
  lockHolder;
  /** @type {LastReads | undefined} Takes the queries after a cancel. */
  lastReads;
  /** @type {unknown} What the handler has returned. */
  result;
  /** The handler and its steps have ended. A later step would get between its work and the ack. */
  isPastSteps = false;
  /** @type {import('../telemetry').CallSpan | undefined} Exists if telemetry is on. */
  span;
  #services;
  /** @type {Steps | undefined} Exists once the handler has begun a step, a sleep or a wait. */
  #steps;
  /** @type {import('../db/journal').Try | undefined} It was running, and will never commit. */
  #abandonedTry;
  /** @type {Error | undefined} Why its connection has ended. */
  #lostFor;
  /** When its time limit began, by the clock of time limits, plus earlier waits for connections. */
  #limitFrom = 0;
  /** @type {Map<string, string | null> | undefined} The newest progress, by message id. */
  #progress;
  /** @type {Set<string> | undefined} The ids of the messages whose progress is not sent yet. */
  #unsent;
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
   * @param {import('../run/run').Services} services
   * @param {import('../rules/backlog').Lane} lane
   * @param {import('../rules/lease').Message[]} messages
   * @param {number} startedAt On the monotonic clock.
   * @param {import('../run/acking').Acker} acker
   */
  constructor(services, lane, messages, startedAt, acker) {
    this.#services = services;
    this.lane = lane;
    this.messages = messages;
    this.startedAt = startedAt;
    /** When it has started, or has last committed a step. */
    this.advancedAt = startedAt;
    this.acker = acker;
  }

  /** The handler is running, and its messages still seem to be ours. */
  get isActive() {
    return this.phase === 'running' && !this.cancelledFor;
  }

  /** It has gone on from what an earlier call has recorded. */
  get isResumed() {
    return this.#steps?.isReplay ?? false;
  }

  /** The try of a step with retries that has exceeded the time limit, if there is one. */
  get overdueTry() {
    return this.abandonedFor instanceof TimeoutError ? this.#abandonedTry : undefined;
  }

  /**
   * Returns the step to which a redrive may give new tries, if this error makes a dead letter.
   * @param {unknown} error
   */
  stepToRenew(error) {
    return this.#steps?.stepToRenew(error);
  }

  /** Its records name the job. */
  get log() {
    return logAbout(this.#services.log, this.lane.lease, this.messages);
  }

  get db() {
    this.#db ??= new JobPool(this);
    return this.#db;
  }

  /** Is asked in the context of each query's maker. */
  refusalOfQuery() {
    return this.phase === 'running' ? this.#steps?.refusalOfQuery() : undefined;
  }

  get steps() {
    this.#steps ??= new Steps(this.#services, this);
    return this.#steps;
  }

  /** Why the handler is told to end, if it is. */
  get #interruption() {
    return this.cancelledFor ?? this.abandonedFor ?? this.#lostFor;
  }

  /** It is made at its first use, which may come after the reason to abort it. */
  get signal() {
    this.#controller ??= newForgivingController(this.log);
    const reason = this.#interruption;
    if (reason) this.#controller.abort(reason);
    return this.#controller.signal;
  }

  /** Returns the transaction, and makes it at the first use. */
  useTransaction() {
    this.transaction ??= this.#newTransaction(this.lane.lease.policy.isAtomic);
    // A handler may reach for its db after the call is over. It then takes no queries.
    if (this.phase !== 'running') this.transaction.refuse(ENDED);
    return this.transaction;
  }

  /** @param {boolean} isAtomic */
  #newTransaction(isAtomic) {
    const { Transaction, Autocommit } = this.#services.mode;
    const transaction = new (isAtomic ? Transaction : Autocommit)(this.#services, this.lane.lease);
    this.lockHolder ??= new LockHolder(this.#services.pool);
    transaction.lockHolder = this.lockHolder;
    transaction.refusal = this.cancelledFor;
    transaction.log = (text, error) => this.log(text, error);
    transaction.onLost = (reason) => this.#noteLoss(reason);
    return transaction;
  }

  /**
   * Replaces a transaction that has ended at the border of a step. job.db follows.
   * @param {boolean} isAtomic
   */
  nextTransaction(isAtomic) {
    this.verifyGoesOn();
    const { queries, waitedMs } = this.useTransaction();
    this.#limitFrom += waitedMs;
    this.transaction = this.#newTransaction(isAtomic);
    this.transaction.queries = queries;
  }

  /** Throws if nothing more of this call may commit. */
  verifyGoesOn() {
    const reason = this.#steps?.endedBy ?? this.#interruption;
    if (reason) throw reason;
    if (this.phase !== 'running') throw ENDED;
  }

  /** Lets the time limit count anew, after a step. */
  restartTimeLimit() {
    this.advancedAt = monotonicMs();
    this.#limitFrom = this.#services.clock.read(this.advancedAt);
  }

  /**
   * Keeps the newest progress of a job until the Recorder takes it.
   * @param {string} id
   * @param {unknown} value
   */
  noteProgress(id, value) {
    this.#progress ??= new Map();
    this.#progress.set(id, encode('the progress', value));
    (this.#unsent ??= new Set()).add(id);
  }

  /** Returns the new progress that is still worth sending, and counts it as sent. */
  takeProgress() {
    const ids = this.isActive && this.#unsent ? [...this.#unsent] : [];
    this.#unsent = undefined;
    return ids.map((id) => this.#reportOf(id, this.#progress?.get(id)));
  }

  /**
   * Returns the reports with which a failed call leaves its jobs.
   * @param {boolean} counts Otherwise the next attempt has the same number, and must find none.
   */
  lastProgress(counts) {
    if (!this.#progress || this.cancelledFor) return [];
    this.#unsent = undefined;
    return [...this.#progress].map(([id, progress]) =>
      this.#reportOf(id, counts ? progress : null),
    );
  }

  /**
   * @param {string} id
   * @param {string | null | undefined} progress
   */
  #reportOf(id, progress) {
    return { queue: this.lane.lease.policy.name, id, progress };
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
      const scope = this.#services.scope.runInAsyncScope(() => new AsyncResource('qlog'));
      const { span } = this;
      const perform = span ? () => span.enter(() => this.#perform()) : this.#perform;
      scope.runInAsyncScope(perform, this).then(resolve, reject);
    });
  }

  /** Tells the handler that its messages are no longer ours, and ends its transaction. */
  cancel() {
    if (!this.isActive) return;
    const reason = new CancelledError(
      'the job was cancelled: it was deleted or rescheduled, or its lease is lost',
    );
    this.cancelledFor = reason;
    this.log(`message ${this.messages[0].message_id} is cancelled:`, reason);
    // The rollback takes the job's settings away. Without them, a read might be another tenant's.
    if (!this.transaction?.connection?.trace.changed) {
      this.lastReads = new LastReads(this.#services, this.lane.lease, reason);
    }
    // Its work can no longer commit, and whoever has cancelled it may be waiting for its locks.
    this.transaction?.rollBack(reason);
    this.lockHolder?.end({ hasSucceeded: false });
    this.#controller?.abort(reason);
  }

  /**
   * Tells the handler that its connection has ended, and with it its transaction.
   * @param {Error} reason
   */
  #noteLoss(reason) {
    if (!this.isActive) return;
    this.#lostFor ??= reason;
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
    // If the call was ending anyway, the step is not to blame.
    if (!this.#lostFor && !this.#steps?.endedBy) this.#abandonedTry = this.#steps?.runningTry;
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
    this.transaction?.refuse(ENDED);
    this.lastReads?.end();
  }

  /**
   * Abandons the call once it has used up its time. The clock leaves out stalls of the event loop.
   * @param {number} limitMs
   */
  #startTimeLimit(limitMs) {
    const { clock, pool } = this.#services;
    this.#limitFrom = clock.read();
    const check = () => {
      // If the wait for a connection counted, a full pool would use up the attempts of good jobs.
      const { waitingSince = clock.read(), waitedMs = 0 } = this.transaction ?? {};
      const usedMs = waitingSince - this.#limitFrom - waitedMs;
      // The COMMIT of the job ahead may be blocked for long. Unless that job has the only
      // connection, this one is given back at its limit, and can then run on another.
      const isHeldUp = this.transaction?.isBehindEnding && (pool.size > 1 || !pool.exhausted);
      const leftMs = limitMs - usedMs - (isHeldUp ? clock.read() - waitingSince : 0);
      if (leftMs > 0) {
        this.#timer = startTimer(check, Math.max(leftMs, TIMER_MIN_MS));
      } else if (isHeldUp) {
        this.abandon(new Blameless("the job has waited too long behind another job's COMMIT"));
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
    const { handler, batch, parse, retriesInvalid } = this.lane.lease.policy;
    const { around } = this.#services.settings;
    try {
      // A half of a failed batch gets its payloads anew, as the first try may have changed them.
      const messages = this.lane.lease.originals?.handOut(this.messages) ?? this.messages;
      const jobs = messages.map((message) => new Job(this, message));
      if (parse) await parsePayloads(jobs, parse, retriesInvalid);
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
      if (this.#steps) await this.#steps.settle();
      this.isPastSteps = true;
      if (this.transaction) await this.verifyTransaction(this.transaction);
      if (this.#steps) await this.#steps.finish();
    } catch (error) {
      await this.#steps?.settle().catch(() => {});
      await this.transaction?.queries.waitForAll(); // The ROLLBACK must come after them.
      throw this.#realCause(error);
    } finally {
      this.#enterPhase('ended');
      this.#steps?.close();
    }
  }

  /**
   * Returns the error that decides the answer. The handler may have thrown another in its place.
   * @param {unknown} error
   */
  #realCause(error) {
    const ending = this.#steps?.endedBy;
    if (ending) return ending;
    if (!this.#lostFor || someCause(error, (each) => each === this.#lostFor)) return error;
    // Any other error may only follow from the loss.
    return isDecision(error) ? error : this.#lostFor;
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
  async verifyTransaction(transaction) {
    const unnoticed = await transaction.queries.waitForAll();
    // A query has failed, and the handler has never looked at its result.
    if (unnoticed) throw unnoticed.error;
    await transaction.verify();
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
    // The hook gets the handler's own value, once that is complete. It may have waited too long.
    const callHandler = async () => {
      if (this.phase !== 'running') throw this.abandonedFor ?? new Error('the job has ended');
      const returned = await handler(work);
      await toResult(returned);
      return returned;
    };
    const next = () => {
      // The hook may call next() again to retry the handler. But once job.db is in use, both tries
      // would commit in the same transaction, so next() only returns the earlier try's promise.
      if (handled && this.transaction) return handled;
      handled = new Promise((resolve, reject) => {
        this.#rejectNext = reject;
        callHandler().then(resolve, reject);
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
}

module.exports = { Call };
