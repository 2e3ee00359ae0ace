// A series of the worker's own statements. Each borrows a connection, and can be repeated if that is lost.
'use strict';

const { isPermanent, stateOf } = require('../rules/errors');

const MOVED = ['25006', '3F000']; // The server is no longer the primary, or the extension is in another schema.

class Link {
  /** The number of statements that run or wait. */
  load = 0;
  /** @type {unknown} The error with which a stopping worker has given up reconnecting. */
  givenUp;
  #servers;
  #pool;
  #urgent;
  #reserve;
  #unreachable = false; // The last statement has failed with its connection.
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();

  /**
   * The class Worker has just a connection for each handler, so its links borrow those.
   * @param {import('../run/run').Services} services
   * @param {boolean} urgent If they are all in use, it opens another for one statement.
   */
  constructor({ servers, pool, settings }, urgent) {
    this.#servers = servers;
    this.#pool = pool;
    this.#reserve = settings.sharesPool ? undefined : pool.reserve;
    this.#urgent = urgent;
  }

  /**
   * Tries a statement once, and returns its rows as text. The caller must not overlap calls.
   * @param {string} sql
   * @param {unknown[]} values
   * @returns {Promise<any[]>}
   */
  async once(sql, values) {
    const lender = this.#reserve ?? (this.#urgent && this.#pool.exhausted ? undefined : this.#pool);
    this.#unreachable = true;
    const connection = await (lender ? lender.acquire(true) : this.#servers.connect());
    connection.ofLink = true;
    try {
      return (await connection.own(this.#servers.extension.qualify(sql), values)).rows;
    } catch (error) {
      await connection.settle();
      if (stateOf(error) === MOVED[0]) this.#servers.passOver(connection.server);
      if (connection.lost || connection.busy || MOVED.includes(stateOf(error))) connection.close();
      throw error;
    } finally {
      this.#unreachable = connection.lost;
      connection.ofLink = false;
      if (lender) lender.release(connection);
      else connection.close();
    }
  }

  /**
   * Runs a statement after the earlier ones, and repeats it for as long as the connection is at fault.
   * @param {string} sql
   * @param {unknown[]} values
   */
  query(sql, values) {
    const rows = this.#last.then(() => this.#persist(sql, values));
    const end = () => {
      this.load--;
    };
    this.load++;
    this.#last = rows.then(end, end);
    return rows;
  }

  /**
   * @param {string} sql
   * @param {unknown[]} values
   */
  async #persist(sql, values) {
    for (let retry; !this.givenUp;) {
      try {
        return await this.once(sql, values);
      } catch (error) {
        if (!this.#unreachable || isPermanent(error)) throw error;
        retry ??= this.#servers.retries();
        await retry(error).catch(() => {
          this.givenUp = error;
        });
      }
    }
    throw this.givenUp;
  }
}

module.exports = { Link };
