// job.db. To an ORM it is a pool, but all its clients share the job's transaction, which takes a
// connection at the first query. During a step, job.db leads to that step's transaction.
'use strict';

const { EventEmitter } = require('node:events');
const pg = require('pg');
const { OWN_EXTENSION } = require('./extension');

/**
 * What job.db needs of its call.
 * @typedef {object} Owner
 * @property {() => import('./transaction').Transaction} useTransaction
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
  // pg gives a promise only for a query without a callback, so that is called below.
  const hidesCallback = config.callback && !config.submit;
  const query = hidesCallback ? Object.create(config, { callback: { value: undefined } }) : config;
  const run = async () => {
    try {
      // The call may have another transaction by now, and keeps that until the query has ended.
      return await call.useTransaction().query(client, query, values);
    } catch (error) {
      // A query that a cancel has refused or interrupted gets another try, which can only read.
      if (!call.lastReads) throw error;
      return call.lastReads.query(query, values);
    }
  };
  const result = refusal ? Promise.reject(refusal) : queries.inTurn(run);
  // The job waits for all tracked queries, even for those that the handler does not await.
  const promise = queries.track(result);

  // Only a cursor or a stream has submit(). As in pg, that object is returned at once, and learns
  // of a failure through its handleError().
  if (config.submit) {
    if (lastArgument) config.callback ??= lastArgument;
    result.catch((error) =>
      config.handleError(error, call.useTransaction().connection?.connection),
    );
    return config;
  }
  const callback = lastArgument ?? config.callback;
  if (!callback) return promise;
  promise.then((rows) => callback(null, rows), callback);
  return undefined;
}

/** What job.db.connect() returns. */
class JobClient extends EventEmitter {
  /** As in pg.Client. It shows a push that its bytes need no encoding. */
  static Query = pg.Query;
  #call;

  /**
   * @param {Owner} call
   * @param {import('./extension').Extension} extension
   */
  constructor(call, extension) {
    super();
    this.#call = call;
    this[OWN_EXTENSION] = extension;
  }

  /** @param {any[]} args */
  query(...args) {
    return addQuery(this.#call, this, args);
  }

  escapeIdentifier = pg.Client.prototype.escapeIdentifier;
  escapeLiteral = pg.Client.prototype.escapeLiteral;

  /** @type {typeof pg.types.getTypeParser} */
  getTypeParser(/** @type {any} */ oid, /** @type {any} */ format) {
    const { settings, servers } = this.#call.useTransaction().services;
    const { types = pg.types } = Object(settings.configs[servers.primary ?? 0]); // A URL has none.
    return types.getTypeParser(oid, format);
  }

  /** A parser would stay on a connection that other jobs share, and be missing on the next one. */
  setTypeParser() {
    throw new Error(
      "a job cannot set a type parser; pass it as `types` in the runner's config, " +
        'or call pg.types.setTypeParser() for the whole process',
    );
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

  /** @param {Owner} call */
  constructor(call) {
    super();
    this.#call = call;
    // So a push need not look for it.
    this[OWN_EXTENSION] = call.useTransaction().services.servers.extension;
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
    const client = new JobClient(this.#call, this[OWN_EXTENSION]);
    return callback ? callback(undefined, client, client.release) : Promise.resolve(client);
  }
}

module.exports = { JobPool };
