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
 * Does what Client.query does, in all its forms: with a cursor, a callback or a promise. The
 * queries of a job run one after the other.
 * @param {Owner} call
 * @param {object} client Who sends the query.
 * @param {any[]} args Those of Client.query.
 */
function addQuery(call, client, args) {
  const lastArgument = typeof args.at(-1) === 'function' ? args.pop() : undefined;
  const [config, values] = args;
  if (config == null) throw new TypeError('the query is null or undefined');

  // Reading the clock detects whether a handler has just blocked the event loop. If so, the clock
  // starts the overdue renewals of leases now, before another handler can block the loop again.
  const { services, queries } = call.useTransaction();
  services.clock.read();
  const refusal = call.refusalOfQuery();
  const result = refusal
    ? Promise.reject(refusal)
    : queries.inTurn(() => runQuery(call, client, config, values));
  // The job waits for all tracked queries, even for those that the handler does not await.
  const promise = queries.track(result);

  // Only a cursor or a stream has submit(). As in pg, that object is returned at once, and learns
  // of a failure through its handleError().
  if (config.submit) {
    if (lastArgument) config.callback ??= lastArgument;
    result.catch((error) => failSubmittable(config, error, call.useTransaction().connection));
    return config;
  }
  const callback = lastArgument ?? config.callback;
  if (!callback) return promise;
  promise.then((rows) => callback(null, rows), callback);
  return undefined;
}

/**
 * Runs one query, whose turn has come. Meanwhile, the call keeps its transaction.
 * @param {Owner} call
 * @param {object} client
 * @param {any} config
 * @param {unknown[] | undefined} values
 */
async function runQuery(call, client, config, values) {
  const transaction = call.useTransaction();
  const text = config.text ?? config;
  // pg gives a promise only for a query without a callback, which addQuery() calls.
  const query = config.callback
    ? Object.create(config, { callback: { value: undefined } })
    : config;
  try {
    const connection = await readyConnection(transaction);
    // The handler's own BEGIN, COMMIT and ROLLBACK become statements on a savepoint.
    const translated = translate(transaction, client, text);
    // A cursor is not sent again if the job ahead fails, and an empty query would not notice that.
    const mustWait = config.submit || (translated ?? text) === '';
    if (mustWait && connection.ending) await transaction.clear(connection);
    if (translated !== undefined) return await sendTranslated(transaction, connection, translated);
    if (typeof text === 'string')
      transaction.admit(connection, text, values ?? config.values ?? []);
    if (!config.submit) return await transaction.send(connection, query, values);

    // The BEGIN needs an ordinary query to travel with. This one takes no snapshot.
    if (transaction.isAtomic && connection.trace.status === 'I') {
      await connection.beginAndSend('SHOW transaction_isolation', undefined);
    }
    connection.query(config);
    return undefined;
  } catch (error) {
    // A query that a cancel has refused or interrupted gets another try, which can only read.
    if (!call.lastReads) throw error;
    return call.lastReads.query(query, values);
  }
}

/**
 * Returns the job's connection when it can take a query, or throws why it takes none.
 * @param {Transaction} transaction
 */
async function readyConnection(transaction) {
  // The handler has already returned, so probably nobody catches the error.
  if (transaction.refusal === ENDED) {
    transaction.log('a handler has not waited for its query:', ENDED);
  }
  if (transaction.refusal) throw transaction.refusal;
  const connection = transaction.connection ?? (await transaction.borrow());

  // pg rejects a failed query before the server reports the transaction's status, so wait for that
  // report. After a cursor or a stream was opened (trace.streamed), the connection may be busy with
  // that instead, and the wait would be in vain.
  if (connection.busy && !connection.trace.streamed) await connection.settle();

  // The job may have been abandoned during these waits.
  if (transaction.refusal) throw transaction.refusal;
  transaction.verifyNotEnded(connection);
  return connection;
}

/**
 * A text that would break the transaction fails the job, even if the handler catches the error.
 * @param {Transaction} transaction
 * @param {object} client
 * @param {unknown} text
 */
function translate(transaction, client, text) {
  try {
    return transaction.savepoints.translate(client, text);
  } catch (error) {
    throw transaction.refuse(/** @type {Error} */ (error));
  }
}

/**
 * @param {Transaction} transaction
 * @param {Connection} connection
 * @param {string} translated What takes the place of a BEGIN, COMMIT or ROLLBACK.
 */
async function sendTranslated(transaction, connection, translated) {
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

/** What job.db.connect() returns. */
class JobClient extends EventEmitter {
  #call;

  /** @param {Owner} call */
  constructor(call) {
    super();
    this.#call = call;
  }

  /** @param {any[]} args */
  query(...args) {
    return addQuery(this.#call, this, args);
  }

  /** For Drizzle, as in JobPool. */
  get client() {
    return this;
  }

  /** The connection stays with the job until that ends. */
  release() {}
}

class JobPool extends pg.Pool {
  #call;
  #extension;

  /** @param {Owner} call */
  constructor(call) {
    super();
    this.#call = call;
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
    return addQuery(this.#call, this, args);
  }

  /**
   * @param {(error: undefined, client: any, release: () => void) => void} [callback]
   * @returns {any}
   */
  connect(callback) {
    const client = new JobClient(this.#call);
    knownExtensions.set(client, this.#extension);
    return callback ? callback(undefined, client, client.release) : Promise.resolve(client);
  }
}

module.exports = { JobPool };
