// job.db. To an ORM it is a pool, but all its clients share the job's transaction, which takes a
// connection at the first query. During a step, job.db leads to that step's transaction.
//
// The guard is the setting qlog.require_ack, with which the server refuses to commit changes
// without an ack. A refusal is the reason why a transaction takes no more queries.
'use strict';

const { EventEmitter } = require('node:events');
const pg = require('pg');
const { failSubmittable } = require('./driver');
const { knownExtensions } = require('./extension');
const { statementsFromEnd, strayEnd } = require('./sql_text');
const { ENDED, abortedBy } = require('./transaction');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {import('./transaction').Transaction} Transaction */

/**
 * Returns a query for which pg gives a promise. Queries.add() calls the callback.
 * @param {any} config
 */
function withoutCallback(config) {
  return config.callback ? Object.create(config, { callback: { value: undefined } }) : config;
}

/** Runs the queries of a job one after the other. */
class Queries {
  #currentTransaction;
  #refusalOfQuery;

  /**
   * @param {() => Transaction} currentTransaction
   * @param {() => Error | undefined} refusalOfQuery
   */
  constructor(currentTransaction, refusalOfQuery) {
    this.#currentTransaction = currentTransaction;
    this.#refusalOfQuery = refusalOfQuery;
  }

  /** It never changes while a query has its turn. */
  get #transaction() {
    return this.#currentTransaction();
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
    const refusal = this.#refusalOfQuery();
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
    const connection = await this.#readyConnection();
    const text = config.text ?? config;
    // The handler's own BEGIN, COMMIT and ROLLBACK become statements on a savepoint.
    const translated = this.#translate(client, text, connection);
    if (translated !== undefined) return this.#sendTranslated(connection, translated);
    // Behind a pooler, other clients get this session later. So the old value of each setting that
    // this query changes is saved, to be restored at the COMMIT.
    if (!connection.isDirect && typeof text === 'string') {
      await this.#transaction.saveSettings(connection, text, values ?? config.values ?? []);
    }
    if (config.submit) return this.#submit(connection, config);
    return this.#send(connection, withoutCallback(config), values);
  }

  /**
   * @param {Connection} connection
   * @param {string} translated What takes the place of a BEGIN, COMMIT or ROLLBACK.
   */
  async #sendTranslated(connection, translated) {
    const transaction = this.#transaction;
    try {
      const result = await this.#send(connection, translated, undefined);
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
    const connection = transaction.connection ?? (await transaction.connect());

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
   * @param {Connection} connection
   */
  #translate(client, text, connection) {
    try {
      const { savepoints, isAtomic } = this.#transaction;
      const translated = savepoints.translate(client, text);

      // Behind a pooler, the guard (qlog.require_ack) is set with SET LOCAL, and ends with the
      // transaction. A count above 1 means that statements follow a COMMIT or ROLLBACK in this
      // text, and their changes could commit without an ack.
      if (isAtomic && connection.guard === 'local' && statementsFromEnd(text) > 1) throw strayEnd();
      return translated;
    } catch (error) {
      throw this.#transaction.refuse(/** @type {Error} */ (error));
    }
  }

  /**
   * Sends a query, and with the job's first one the BEGIN.
   * @param {Connection} connection
   * @param {any} config
   * @param {unknown} values
   */
  #send(connection, config, values) {
    if (!this.#transaction.mustBegin) return connection.send(config, values);
    return connection.beginAndSend(config, values).catch((error) => {
      // After a syntax error, the server runs nothing of the text, not even the BEGIN, so there is
      // no failed transaction. refuse() makes the job fail as after any other SQL error, even if
      // the handler catches this error.
      if (connection.trace.status === 'I' && connection.trace.sqlError === error) {
        this.#transaction.refuse(abortedBy(error));
      }
      throw error;
    });
  }

  /**
   * Starts a cursor or a stream.
   * @param {Connection} connection
   * @param {import('pg').Submittable} submittable
   */
  async #submit(connection, submittable) {
    // The BEGIN needs an ordinary query to travel with. This one takes no snapshot.
    if (this.#transaction.mustBegin) {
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

  /**
   * @param {() => Transaction} currentTransaction
   * @param {() => Error | undefined} refusalOfQuery Is asked in the context of each query's maker.
   */
  constructor(currentTransaction, refusalOfQuery = () => undefined) {
    super();
    this.#queries = new Queries(currentTransaction, refusalOfQuery);
    this.#extension = currentTransaction().services.servers.extension;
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
