// What job.db still does after a cancel. A handler may need a few reads to get to its clean-up.
'use strict';

const { SQLSTATE, sqlstate } = require('../rules/errors');
const { startTimer, stopTimer } = require('../time/clock');
const { textOf } = require('./session');
const { Transaction } = require('./transaction');

const READS_MS = 5000;
const COMMITS = /^\s*(?:commit|end)\b/i;

/** Each query gets a read-only transaction of its own, so that no lock outlasts it. */
class LastReads {
  #services;
  #lease;
  #reason;
  #timer;
  #isOver = false;
  /** @type {Transaction | undefined} That of the running query. */
  #transaction;

  /**
   * @param {import('./transaction').Services} services
   * @param {import('../rules/lease').Lease} lease
   * @param {Error} reason The cancel. It is the error of each query that is refused.
   */
  constructor(services, lease, reason) {
    this.#services = services;
    this.#lease = lease;
    this.#reason = reason;
    this.#timer = startTimer(() => this.end(), READS_MS).unref();
  }

  /** Ends the running query, and refuses all others. */
  end() {
    this.#isOver = true;
    stopTimer(this.#timer);
    this.#transaction?.rollBack(this.#reason);
  }

  /**
   * @param {any} config
   * @param {unknown[] | undefined} values
   */
  async query(config, values) {
    const text = config.text ?? config;
    // A COMMIT would tell the handler that its changes are safe. A cursor would keep its locks.
    if (this.#isOver || config.submit || COMMITS.test(text)) throw this.#reason;
    const transaction = new Transaction(this.#services, this.#lease);
    const beginsOrRollsBack = transaction.savepoints.translate(this, text) !== undefined;
    this.#transaction = transaction;
    try {
      const connection = await transaction.connect();
      await connection.own(`${textOf(connection.begin)}; SET TRANSACTION READ ONLY`);
      connection.trace.reset();
      transaction.admit(connection, text, []);
      const result = await (beginsOrRollsBack
        ? connection.send('', undefined)
        : connection.send(config, values));
      // The next read would lack what this query has set, such as the tenant.
      this.#isOver ||= connection.trace.changed;
      return result;
    } catch (error) {
      throw this.#isOver || sqlstate(error) === SQLSTATE.readOnly ? this.#reason : error;
    } finally {
      this.#transaction = undefined;
      // end() may already be rolling it back.
      if (transaction.refusal !== this.#reason) await transaction.rollBack();
    }
  }
}

module.exports = { LastReads };
