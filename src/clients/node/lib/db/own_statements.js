// A series of the run's own statements. Each borrows a connection, and can be repeated if that is
// lost.
//
// These are the pops, answers, renewals and the like. Once a stop has used up the tries to reach
// the server, the series has given up, and all its statements fail.
'use strict';

const { answerPauseMs } = require('../rules/backoff');
const { SQLSTATE, isPermanent, sqlstate } = require('../rules/errors');
const { sleep } = require('../time/clock');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {import('./servers').Servers} Servers */

const TRIES_MAX = 5;

class OwnStatements {
  /** The number of calls of query() that run or wait. */
  pending = 0;
  /** @type {unknown} The error with which a stopping run has given up reconnecting. */
  givenUp;
  #servers;
  #ownPool;
  #isUrgent;
  /** The last statement has failed because it had no connection, or lost it. */
  #wasUnreachable = false;
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();

  /**
   * @param {{ servers: Servers, pool: import('./pool').Pool }} services
   * @param {{ isUrgent: boolean }} options Urgent statements never wait for a handler to end.
   */
  constructor({ servers, pool }, { isUrgent }) {
    this.#servers = servers;
    this.#ownPool = pool.ownPool;
    this.#isUrgent = isUrgent;
  }

  /**
   * Tries a statement once, and returns its rows as text. The caller must not overlap calls.
   * @param {string} sql
   * @param {unknown[]} values
   * @returns {Promise<any[]>}
   */
  async once(sql, values) {
    // This stands if acquire() fails.
    this.#wasUnreachable = true;
    const connection = await this.#ownPool.acquire(this.#isUrgent);
    // The watchdog may cut a connection sooner if its statement will be repeated.
    connection.isRepeatable = true;
    try {
      const result = await connection.own(this.#servers.extension.qualify(sql), values);
      return Array.isArray(result) ? result.flatMap(({ rows }) => rows) : result.rows;
    } catch (error) {
      await this.#closeIfUnfit(connection, error);
      throw error;
    } finally {
      this.#wasUnreachable = connection.lost;
      connection.isRepeatable = false;
      this.#ownPool.release(connection);
    }
  }

  /**
   * After an error, closes the connection if a new one would do better.
   * @param {Connection} connection
   * @param {unknown} error
   */
  async #closeIfUnfit(connection, error) {
    await connection.settle();
    const isNoLongerPrimary = sqlstate(error) === SQLSTATE.readOnly;
    const extensionHasMoved = sqlstate(error) === SQLSTATE.unknownSchema;
    if (isNoLongerPrimary) this.#servers.passOver(connection.server);
    const isIdle = !connection.lost && !connection.busy && connection.trace.status === 'I';
    // A new connection looks for the primary and for the extension's schema again.
    if (!isIdle || isNoLongerPrimary || extensionHasMoved) connection.close();
  }

  /**
   * Runs a statement after the earlier ones, and repeats it while the connection is at fault.
   * @param {string} sql
   * @param {unknown[]} values
   */
  query(sql, values) {
    const rows = this.#last.then(() => this.#repeatUntilReached(sql, values));
    const end = () => {
      this.pending--;
    };
    this.pending++;
    this.#last = rows.then(end, end);
    return rows;
  }

  /**
   * @param {string} sql
   * @param {unknown[]} values
   */
  async #repeatUntilReached(sql, values) {
    let retry;
    while (!this.givenUp) {
      try {
        return await this.once(sql, values);
      } catch (error) {
        // An error of the statement itself is the caller's to handle.
        if (!this.#wasUnreachable || isPermanent(error)) throw error;
        retry ??= this.#servers.retries();
        // retry() pauses, or fails once the run has stopped trying.
        await retry(error).catch(() => {
          this.givenUp = error;
        });
      }
    }
    throw this.givenUp;
  }

  /**
   * No other try of the statement can succeed.
   * @param {unknown} error
   */
  isHopeless(error) {
    return isPermanent(error) || Boolean(this.givenUp);
  }

  /**
   * Tries a statement a few times, or for as long as it meets a lock. Other statements pass it
   * meanwhile.
   * @param {string} sql
   * @param {unknown[]} values
   */
  async queryPatiently(sql, values) {
    let triesLeft = TRIES_MAX;
    for (let failures = 1; ; failures++) {
      try {
        return await this.query(sql, values);
      } catch (error) {
        if (sqlstate(error) !== SQLSTATE.locked) triesLeft--;
        if (triesLeft === 0 || this.isHopeless(error)) throw error;
      }
      await sleep(answerPauseMs(failures));
    }
  }
}

module.exports = { OwnStatements };
