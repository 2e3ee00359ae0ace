// The steps, sleeps and waits of one call of a handler. doc/runner.md has the rules.
// The call has one transaction after the other: one for each step, and one for what lies outside.
'use strict';

const { AsyncLocalStorage } = require('node:async_hooks');
const { types } = require('node:util');
const { parse } = require('../db/json');
const { PendingQueries } = require('../db/pending_queries');
const { encode, toResult } = require('../db/results');
const { ENDED } = require('../db/transaction');
const { watching } = require('../db/watching');
const { Reject, SQLSTATE, Suspension } = require('../rules/errors');
const { blameExtension, isConflict, sqlstate } = require('../rules/errors');
const { toInterval } = require('../time/durations');

/** @typedef {import('../db/journal').Entry} Entry */
/** @typedef {import('../db/transaction').Transaction} Transaction */
/** @typedef {'step' | 'sleep' | 'event'} Kind */

const NAME_BYTES_MAX = 200; // as in job_step
const WORDS = { step: 'step', sleep: 'sleep', event: 'wait for' };

/** @typedef {{ steps: Steps, label: string, isOver: boolean }} Origin */

/** @type {AsyncLocalStorage<Origin>} */
const origins = new AsyncLocalStorage();
/** @type {Set<Steps>} While it is enabled, `origins` slows all promises of the process down. */
const usersOfOrigins = new Set();

/**
 * Names a record, in errors and as a key.
 * @param {Kind} kind
 * @param {unknown} name
 */
const labelOf = (kind, name) => `the ${WORDS[kind]} '${String(name)}'`;

/**
 * Throws unless the server will give this name back unchanged.
 * @param {unknown} name
 */
function checkName(name) {
  const bytes = Buffer.from(typeof name === 'string' ? name : '');
  // Half of a surrogate pair does not survive the encoding.
  const isText = bytes.toString() === name && !bytes.includes(0);
  if (isText && bytes.length >= 1 && bytes.length <= NAME_BYTES_MAX) return;
  throw new Reject(
    `the name of a step, a sleep or an event must be a text of 1 to ${NAME_BYTES_MAX} bytes, ` +
      `not '${String(name).slice(0, NAME_BYTES_MAX)}'`,
  );
}

/**
 * Checks a duration as far as can be done here, and rejects the job if it is none.
 * @param {string} what
 * @param {unknown} value
 */
function toDuration(what, value) {
  try {
    const interval = toInterval(what, value);
    if (typeof interval === 'string') return interval;
  } catch (cause) {
    throw new Reject(`${what} is not valid`, { cause });
  }
  throw new Reject(`${what} must be a duration such as '5 min', not ${String(value)}`);
}

/**
 * Waits for the journal. No retry would mend a bad argument (22) or a limit (54), so these reject
 * the job.
 * @template T
 * @param {string} label
 * @param {Promise<T>} storing
 */
function stored(label, storing) {
  return storing.catch((cause) => {
    const isPermanent = /^(22|54)/.test(sqlstate(cause));
    throw isPermanent ? new Reject(`${label} cannot be stored`, { cause }) : cause;
  });
}

class Steps {
  /** @type {Error | undefined} Ends the call, whatever its handler catches or returns. */
  endedBy;
  #call;
  #services;
  #journal;
  /** @type {Map<string, Entry> | undefined} By label. They are read at the first need. */
  #records;
  /** @type {Set<string>} The labels that this call has passed. */
  #passed = new Set();
  /** @type {string | undefined} The label of what is under way. */
  #current;
  /** Like a query, a step counts even if the handler does not await it. */
  #pending = new PendingQueries();
  /**
   * The refusal of a query from a step that was over. It ends the call only if the handler goes on.
   * One that fails anyway, as after the error of a Promise.all(), may be retried.
   * @type {Error | undefined}
   */
  #late;

  /**
   * @param {import('../run/run').Services} services
   * @param {import('./call').Call} call
   */
  constructor(services, call) {
    this.#call = call;
    this.#services = services;
    this.#journal = services.mode.newJournal(
      services,
      call.lane.lease,
      call.messages[0].message_id,
    );
  }

  /** There were records before this call. */
  get isReplay() {
    return Boolean(this.#records?.size);
  }

  get #transaction() {
    return this.#call.useTransaction();
  }

  /**
   * @param {string} name
   * @param {() => unknown} work
   */
  step(name, work) {
    return this.#track('step', name, async (label) => {
      if (typeof work !== 'function') {
        throw this.#end(new Reject(`${label} needs a function, not ${typeof work}`));
      }
      const replayed = await this.#afterOutside(label, async (record) => {
        if (record) this.#goOutside();
        else if (this.#services.stopping.aborted) throw new Suspension('stop');
        return record;
      });
      if (replayed) return replayed.result;
      const perform = () => this.#perform(name, label, work);
      return watching.telemetry ? watching.telemetry.step(name, perform) : perform();
    });
  }

  /**
   * @param {string} name
   * @param {unknown} until A duration or a Date.
   */
  sleep(name, until) {
    return this.#trackWait('sleep', name, (transaction) => {
      const isTime = types.isDate(until) && !Number.isNaN(until.getTime());
      const deadline = isTime ? until : toDuration('the delay of a sleep', until);
      return this.#journal.sleep(transaction, name, deadline);
    });
  }

  /**
   * @param {string} name
   * @param {{ timeout?: unknown }} options
   */
  waitFor(name, options = {}) {
    return this.#trackWait('event', name, (transaction) => {
      // A timeout that is passed in another way must not become a wait for ever.
      const { timeout, ...unknown } = options;
      if (typeof options !== 'object' || Object.keys(unknown).length > 0) {
        throw new Reject("waitFor takes only a timeout, as in { timeout: '3 days' }");
      }
      const duration = timeout == null ? undefined : toDuration('the timeout of a wait', timeout);
      return this.#journal.waitFor(transaction, name, duration);
    });
  }

  /** Returns an error if a query made now would commit or roll back with a step not its own. */
  refusalOfQuery() {
    const origin = origins.getStore();
    if (origin?.steps === this) {
      if (!origin.isOver) return undefined;
      this.#late ??= new Reject(
        `a query came from ${origin.label}, which is over; ` +
          'a step must wait for all its work, also if a part of that fails',
      );
      return this.#late;
    }
    if (!this.#current) return undefined;
    return this.#end(
      new Reject(
        `a query came from outside a step, while ${this.#current} was running; await that first`,
      ),
    );
  }

  /** After the handler, waits for what it has left running. Throws unless the job may go on. */
  async settle() {
    const unnoticed = await this.#pending.waitForAll();
    if (this.endedBy) throw this.endedBy;
    if (unnoticed) throw unnoticed.error;
  }

  /** After a handler that has succeeded, sees to it that the ack deletes the records. */
  async finish() {
    if (!this.#transaction.isAtomic) {
      this.#transaction.release();
      this.#call.nextTransaction(true);
    }
    await this.#journal.forgetWithAck(this.#transaction);
    if (this.#late) throw this.#end(this.#late);
  }

  /** The call has ended. */
  close() {
    if (usersOfOrigins.delete(this) && usersOfOrigins.size === 0) origins.disable();
  }

  /**
   * Runs a step, a sleep or a wait, and returns the promise that the handler gets.
   * @param {Kind} kind
   * @param {string} name
   * @param {(label: string) => Promise<string | null>} run Returns the result as JSON.
   */
  #track(kind, name, run) {
    const runAlone = async () => {
      const label = labelOf(kind, name);
      this.#admit(name, label);
      this.#current = label;
      try {
        const json = await run(label);
        this.#passed.add(label);
        if (kind === 'sleep') return undefined;
        // The first run parses the JSON too, so that it sees the same value as a replay.
        return parse(json ?? 'null', this.#services.settings.largeIntegers);
      } finally {
        this.#current = undefined;
      }
    };
    return this.#pending.track(runAlone());
  }

  /**
   * Like #track(), for a sleep or a wait. It suspends the job unless that is over.
   * @param {'sleep' | 'event'} kind
   * @param {string} name
   * @param {(transaction: Transaction) => Promise<Entry>} ask Asks the journal.
   */
  #trackWait(kind, name, ask) {
    return this.#track(kind, name, (label) =>
      this.#afterOutside(label, async (record) => {
        const isOver = record && record.state !== 'waiting';
        const { state, result } = isOver ? record : await stored(label, ask(this.#transaction));
        if (state === 'waiting') throw new Suspension('wait', { waitsFor: name });
        this.#goOutside();
        return result;
      }),
    );
  }

  /**
   * Throws unless the handler may begin this now. A misuse rejects the job.
   * @param {string} name
   * @param {string} label
   */
  #admit(name, label) {
    if (this.endedBy) throw this.endedBy;
    if (this.#call.isPastSteps) {
      this.#call.log(`a handler has not waited for ${label}:`, ENDED);
      throw ENDED;
    }
    try {
      if (this.#late) throw this.#late;
      checkName(name);
      if (this.#call.lane.lease.policy.batch) throw new Reject('a batch handler cannot have steps');
      if (this.#current) {
        throw new Reject(
          `${label} began inside or beside ${this.#current}; await one before the next begins`,
        );
      }
      if (this.#passed.has(label)) {
        throw new Reject(`${label} comes twice in one run; in a loop, put a number into its name`);
      }
    } catch (error) {
      throw this.#end(/** @type {Error} */ (error));
    }
  }

  /**
   * Ends the transaction that lies outside the steps. Then calls an action with the record of this
   * label, in a new transaction.
   * @template T
   * @param {string} label
   * @param {(record: Entry | undefined) => Promise<T>} action
   */
  async #afterOutside(label, action) {
    const unnoticed = await this.#transaction.queries.waitForAll();
    return this.#inTurn(async (outside) => {
      if (unnoticed) throw unnoticed.error;
      if (outside.isInOwnTransaction) {
        throw new Reject(`${label} is inside a transaction or a savepoint of the handler`);
      }
      await outside.verify();
      await this.#journal.endOutside(outside, label);
      this.#call.nextTransaction(true);
      this.#records ??= await this.#readRecords();
      return action(this.#records.get(label));
    });
  }

  async #readRecords() {
    await this.#call.acker.untilEarlierAcked(this.#call.lane);
    const records = await this.#journal.resume(this.#transaction).catch((cause) => {
      // In a queue without retries, the job becomes a dead letter, as programs of 1.4 expect.
      const hasRetries = !this.#call.lane.lease.policy.isLast(1);
      if (hasRetries && cause.message.startsWith('steps need')) blameExtension(cause);
      throw sqlstate(cause) === SQLSTATE.jobHeld ? new Suspension('held', { cause }) : cause;
    });
    return new Map(
      records.map((each) => [labelOf(/** @type {Kind} */ (each.kind), each.name), each]),
    );
  }

  /** Gives the handler the transaction for what follows a step. */
  #goOutside() {
    this.#call.nextTransaction(this.#call.lane.lease.policy.isAtomic);
  }

  /**
   * Calls the function of a step, and commits. Returns the result as JSON.
   * @param {string} name
   * @param {string} label
   * @param {() => unknown} work
   */
  async #perform(name, label, work) {
    const origin = { steps: this, label, isOver: false };
    usersOfOrigins.add(this);
    let value;
    try {
      // The query of an ORM may start only when it is awaited, so that happens inside.
      value = await origins.run(origin, async () => toResult(await work()));
      await this.#call.verifyTransaction(this.#transaction);
    } catch (error) {
      await this.#transaction.queries.waitForAll();
      origin.isOver = true;
      await this.#undo(error);
      throw error;
    }
    origin.isOver = true;
    return this.#inTurn(async (transaction) => {
      if (this.#late) throw this.#late;
      const json = encode(`the result of ${label}`, value);
      try {
        await stored(label, this.#journal.commitStep(transaction, name, json));
      } catch (cause) {
        if (sqlstate(cause) === SQLSTATE.leaseLost) await this.#explainLoss(label);
        throw cause;
      }
      this.#goOutside();
      this.#call.restartTimeLimit();
      return json;
    });
  }

  /**
   * A step has not found its job in the lease. Throws that it is lost, or rejects it if it is back
   * after the rollback: a release costs no attempt, so the step would do the same for ever.
   * @param {string} label
   */
  async #explainLoss(label) {
    await this.#journal.undoStep(this.#transaction);
    this.#call.nextTransaction(true);
    await this.#journal.resume(this.#transaction);
    // With QL001 as its cause, this would count as a lost lease.
    throw new Reject(`${label} has answered or removed its own job; do that after the last step`);
  }

  /**
   * Rolls back a step whose function has failed. Throws if the handler cannot go on.
   * @param {unknown} error
   */
  async #undo(error) {
    await this.#inTurn(async (transaction) => {
      await this.#journal.undoStep(transaction);
      // These are not the step's own failures, so the handler must not take another path for them.
      if (transaction.blameless || isConflict(error)) throw error;
      this.#goOutside();
    });
  }

  /**
   * Runs an action of the runner while no query of the handler does. If it fails, the call ends:
   * a COMMIT, say, may have succeeded although its reply was lost.
   * @template T
   * @param {(transaction: Transaction) => Promise<T>} action
   */
  #inTurn(action) {
    return this.#transaction.queries.inTurn(async () => {
      try {
        this.#call.verifyGoesOn();
        return await action(this.#transaction);
      } catch (error) {
        const ending = this.#end(/** @type {Error} */ (error));
        if (sqlstate(error) === SQLSTATE.leaseLost) this.#call.cancel();
        throw ending;
      }
    });
  }

  /**
   * Remembers why the call ends, and takes its db away. Returns the first such reason.
   * @param {Error} reason
   */
  #end(reason) {
    this.endedBy ??= reason;
    this.#transaction.refuse(this.endedBy);
    return this.endedBy;
  }
}

module.exports = { Steps };
