// job.db. To an ORM it is a pool, but all its clients share the job's transaction, which takes a
// connection at the first query. During a step, job.db leads to that step's transaction.
'use strict';

const { EventEmitter } = require('node:events');
const pg = require('pg');
const { failSubmittable } = require('./driver');
const { knownExtensions } = require('./extension');
const { ENDED } = require('./transaction');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {import('./transaction').Transaction} Transaction */

/**
 * What job.db needs of its call.
 * @typedef {object} Owner
 * @property {() => Transaction} useTransaction
 * @property {() => Error | undefined} refusalOfQuery
 * @property {import('./last_reads').LastReads | undefined} lastReads
 */

/**
 * Returns a query for which pg gives a promise. Queries.add() calls the callback.
 * @param {any} config
 */
function withoutCallback(config) {
  return config.callback ? Object.create(config, { callback: { value: undefined } }) : config;
}

/** Runs the queries of a job one after the other. */
class Queries {
  #call;

  /** @param {Owner} call */
  constructor(call) {
    this.#call = call;
  }

  /** It never changes while a query has its turn. */
  get #transaction() {
    return this.#call.useTransaction();
  }

  /**
   * Does what Client.query does, in all its forms: with a cursor, a callback or a promise.
   * @param {object} client Who sends the query.
   * @param {any[]} args Those of Client.query.
   */
  add(client, args) {
    const lastArgument = typeof args.at(-1) === 'function' ? args.pop() : undefined;
    const [config, values] = args;
    if (config == null) throw new TypeError('the query is null or undefined');

    // Reading the clock detects whether a handler has just blocked the event loop. If so, the clock
    // starts the overdue renewals of leases now, before another handler can block the loop again.
    const { services, queries } = this.#transaction;
    services.clock.read();
    const refusal = this.#call.refusalOfQuery();
    const result = refusal
      ? Promise.reject(refusal)
      : queries.inTurn(() => this.#run(client, config, values));
    // The job waits for all tracked queries, even for those that the handler does not await.
    const promise = queries.track(result);

    // Only a cursor or a stream has submit(). As in pg, that object is returned at once, and learns
    // of a failure through its handleError().
    if (config.submit) {
      if (lastArgument) config.callback ??= lastArgument;
      result.catch((error) => failSubmittable(config, error, this.#transaction.connection));
      return config;
    }
    const callback = lastArgument ?? config.callback;
    if (!callback) return promise;
    promise.then((rows) => callback(null, rows), callback);
    return undefined;
  }

  /**
   * Runs one query, whose turn has come.
   * @param {object} client
   * @param {any} config
   * @param {unknown[] | undefined} values
   */
  async #run(client, config, values) {
    const transaction = this.#transaction;
    try {
      const connection = await this.#readyConnection();
      const text = config.text ?? config;
      // The handler's own BEGIN, COMMIT and ROLLBACK become statements on a savepoint.
      const translated = this.#translate(client, text);
      // An empty query succeeds even in the failed transaction that the job ahead may leave.
      if ((translated ?? text) === '' && connection.ending) await transaction.clear(connection);
      if (translated !== undefined) return await this.#sendTranslated(connection, translated);
      if (typeof text === 'string')
        transaction.admit(connection, text, values ?? config.values ?? []);
      if (config.submit) return await this.#submit(connection, config);
      return await transaction.send(connection, withoutCallback(config), values);
    } catch (error) {
      // A query that a cancel has refused or interrupted gets another try, which can only read.
      if (!this.#call.lastReads) throw error;
      return this.#call.lastReads.query(withoutCallback(config), values);
    }
  }

  /**
   * @param {Connection} connection
   * @param {string} translated What takes the place of a BEGIN, COMMIT or ROLLBACK.
   */
  async #sendTranslated(connection, translated) {
    const transaction = this.#transaction;
    try {
      const result = await transaction.send(connection, translated, undefined);
      // The translation may have several statements, but the handler expects a single result.
      return Array.isArray(result) ? result.at(-1) : result;
    } catch (error) {
      // A real COMMIT that fails also undoes queries of other clients, which have seen a success.
      const hasUndoneOthers = !transaction.isAtomic && transaction.savepoints.coversOthers;
      if (hasUndoneOthers) transaction.refuse(/** @type {Error} */ (error));
      throw error;
    }
  }

  /** Returns the job's connection when it can take a query, or throws why it takes none. */
  async #readyConnection() {
    const transaction = this.#transaction;
    // `refusal` is the error with which all further queries fail. ENDED means that the handler has
    // already returned, so probably nobody catches the error, and it is logged too.
    if (transaction.refusal === ENDED) {
      transaction.log('a handler has not waited for its query:', ENDED);
    }
    if (transaction.refusal) throw transaction.refusal;
    const connection = transaction.connection ?? (await transaction.borrow());

    // pg rejects a failed query before the server reports the transaction's status, so wait for
    // that report. After a cursor or a stream was opened (trace.streamed), the connection may be
    // busy with that instead, and the wait would be in vain.
    if (connection.busy && !connection.trace.streamed) await connection.settle();

    // The job may have been abandoned during these waits.
    if (transaction.refusal) throw transaction.refusal;
    transaction.verifyNotEnded(connection);
    return connection;
  }

  /**
   * Returns what to send in the place of a BEGIN, COMMIT or ROLLBACK, and else undefined. A text
   * that would break the job's transaction fails the job, even if the handler catches the error.
   * @param {object} client
   * @param {unknown} text
   */
  #translate(client, text) {
    try {
      return this.#transaction.savepoints.translate(client, text);
    } catch (error) {
      throw this.#transaction.refuse(/** @type {Error} */ (error));
    }
  }

  /**
   * Starts a cursor or a stream.
   * @param {Connection} connection
   * @param {import('pg').Submittable} submittable
   */
  async #submit(connection, submittable) {
    const transaction = this.#transaction;
    if (connection.ending) await transaction.clear(connection);
    // The BEGIN needs an ordinary query to travel with. This one takes no snapshot.
    if (transaction.isAtomic && connection.trace.status === 'I') {
      await connection.beginAndSend('SHOW transaction_isolation', undefined);
    }
    connection.query(submittable);
  }
}

/** What job.db.connect() returns. */
class JobClient extends EventEmitter {
  #queries;

  /** @param {Queries} queries */
  constructor(queries) {
    super();
    this.#queries = queries;
  }

  /** @param {any[]} args */
  query(...args) {
    return this.#queries.add(this, args);
  }

  /** For Drizzle, as in JobPool. */
  get client() {
    return this;
  }

  /** The connection stays with the job until that ends. */
  release() {}
}

class JobPool extends pg.Pool {
  #queries;
  #extension;

  /** @param {Owner} call */
  constructor(call) {
    super();
    this.#queries = new Queries(call);
    this.#extension = call.useTransaction().services.servers.extension;
    knownExtensions.set(this, this.#extension); // So a push need not look for it.
  }

  /** Drizzle 1.0 reads its argument as a config, and opens a pool unless that has a client. */
  get client() {
    return this;
  }

  /**
   * @param {any[]} args
   * @returns {any}
   */
  query(...args) {
    return this.#queries.add(this, args);
  }

  /**
   * @param {(error: undefined, client: any, release: () => void) => void} [callback]
   * @returns {any}
   */
  connect(callback) {
    const client = new JobClient(this.#queries);
    knownExtensions.set(client, this.#extension);
    return callback ? callback(undefined, client, client.release) : Promise.resolve(client);
  }
}

module.exports = { JobPool };
