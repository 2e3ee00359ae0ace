// A worker's connection, which can tell whether a handler has run to its end and its work can be acknowledged.
'use strict';

const { setImmediate: nextTurn } = require('node:timers/promises');
const { types } = require('node:util');
const { Client } = require('pg');

const IN_FAILED_TRANSACTION = '25P02';
const COMMENT = /\/\*.*?\*\/|--[^\n]*/gs;
const TO_SAVEPOINT = /\brollback\s+(?:(?:work|transaction)\s+)?to\b/gi;

/**
 * These have the same tag as the rollback of a transaction. What looks like a comment may be part of a string.
 * @type {(sql: string) => number}
 */
const countSavepointRollbacks = (sql) =>
  (/rollback/i.test(sql) ? Math.max(...[sql, sql.replace(COMMENT, ' ')].map((form) => form.match(TO_SAVEPOINT)?.length ?? 0)) : 0);

/**
 * The result of a query. It knows whether anybody has asked for it, because `await` calls then() of a subclass.
 * @extends {Promise<unknown>}
 */
class Outcome extends Promise {
  awaited = false;

  /** @type {Promise<unknown>['then']} */
  then(onResult, onError) {
    this.awaited = true;
    return super.then(onResult, onError);
  }

  static get [Symbol.species]() {
    return Promise;
  }
}

class Connection extends Client {
  /** No further query can succeed. */
  lost = false;
  /** The last handler has committed the transaction that it was given. */
  committed = false;
  #status = 'I'; // I for idle, T in a transaction, E in a failed one
  #ready = true;
  #lastTag = '';
  #rolledBack = false;
  #fullRollbacks = 0; // the tags ROLLBACK, less the rollbacks to savepoints that were asked for
  /** @type {Error | undefined} */
  #sqlError;
  /** @type {Set<Promise<unknown>>} */
  #pending = new Set();
  /** @type {{ outcome: Outcome, error: unknown }[]} */
  #failures = [];

  /** @param {string | import('pg').ClientConfig} config */
  constructor(config) {
    super(config);
    // Without a listener, a lost connection would end the process. The next query fails instead.
    for (const event of /** @type {const} */ (['error', 'end'])) this.on(event, () => { this.lost = true; });

    // Most versions of pg keep the state of the transaction to themselves, so it is taken from the protocol.
    this.connection.on('commandComplete', ({ text }) => {
      this.#lastTag = text;
      this.committed ||= text === 'COMMIT';
      if (text === 'ROLLBACK' && this.#status !== 'I') this.#fullRollbacks++;
    });
    this.connection.on('errorMessage', (error) => {
      this.#ready = false;
      if (error.code !== IN_FAILED_TRANSACTION) this.#sqlError = error;
    });
    this.connection.on('readyForQuery', ({ status }) => {
      this.#rolledBack ||= this.#status !== 'I' && status === 'I' && (this.#lastTag === 'ROLLBACK' || !this.#ready); // or a failed COMMIT
      this.#lastTag = '';
      this.#status = status;
      this.#ready = true;
    });
  }

  /**
   * As in Client, but notes the queries that are under way.
   * @param {any[]} args
   * @returns {any}
   */
  query(...args) {
    const callback = args.at(-1);
    if (typeof callback === 'function' && !args[0]?.submit) {
      this.query(...args.slice(0, -1)).then((/** @type {unknown} */ result) => callback(null, result), callback);
      return undefined;
    }
    this.#fullRollbacks -= countSavepointRollbacks(String(args[0]?.text ?? args[0]));
    const result = Reflect.apply(super.query, this, args);
    if (!(result instanceof Promise)) return result;
    const outcome = new Outcome((resolve) => resolve(result));
    /** @type {Promise<unknown>} */
    const ended = outcome.catch((error) => this.#failures.push({ outcome, error })).then(() => this.#pending.delete(ended));
    outcome.awaited = false;
    this.#pending.add(ended);
    return outcome;
  }

  /**
   * Runs a handler, and the queries that it has not awaited. Throws unless all that has ended well.
   * @param {() => unknown} handler
   * @param {boolean} atomic
   */
  async runToEnd(handler, atomic) {
    this.committed = false;
    this.#rolledBack = false;
    this.#fullRollbacks = 0;
    this.#sqlError = undefined;
    this.#failures = [];
    /** @type {number} */
    let earlyFailures;
    try {
      const result = await handler();
      for (const item of Array.isArray(result) ? await Promise.all(result) : [result]) {
        if (types.isGeneratorObject(item)) throw new TypeError('the handler returned a generator, which has not run');
      }
    } finally {
      earlyFailures = this.#failures.length;
      await this.#drain();
    }
    const unnoticed = this.#failures.find(({ outcome }, index) => index >= earlyFailures || !outcome.awaited);
    if (unnoticed) throw unnoticed.error;

    // pg reports an error before the server has told the state that follows from it.
    if (!this.#ready) await this.query('').catch(() => {});
    const cause = /** @type {Error | undefined} */ (this.#sqlError);
    if (this.#status === 'E') throw new Error(`the handler caught an SQL error, which aborted its transaction: ${cause?.message}`, { cause });
    this.#rolledBack ||= this.#fullRollbacks > 0;
    if (atomic && this.#rolledBack) throw new Error(`the handler rolled its transaction back${cause ? `: ${cause.message}` : ''}`, { cause });
    if (!atomic && this.#status === 'T') throw new Error('the handler left a transaction open');
  }

  /** Waits for the queries under way, and for those that follow from them. */
  async #drain() {
    do {
      await Promise.all(this.#pending);
      await nextTurn();
    } while (this.#pending.size > 0);
  }

  /** Ends whatever transaction is open. If that fails, the connection is given up. */
  async rollBack() {
    if (this.#status !== 'I' || !this.#ready) await this.query('ROLLBACK').catch(() => { this.lost = true; });
  }

  /** Some versions of pg never settle the promise of end() if the connection is already lost. */
  close() {
    this.end().catch(() => {});
  }
}

/**
 * Runs one statement on a connection of its own, and returns its rows.
 * @param {string | import('pg').ClientConfig} config
 * @param {string} sql
 * @param {unknown[]} values
 */
async function queryOnce(config, sql, values) {
  const connection = new Connection(config);
  try {
    await connection.connect();
    return (await connection.query(sql, values)).rows;
  } finally {
    connection.close();
  }
}

module.exports = { Connection, queryOnce };
