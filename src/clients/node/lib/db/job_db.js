// job.db. To an ORM it is a pool, but all its clients share the job's transaction, which takes a connection at the first query.
// A transaction that the handler begins becomes a savepoint, so that its changes still commit with the ack.
'use strict';

const { EventEmitter } = require('node:events');
const pg = require('pg');
const { COMMENT } = require('./connection');
const { remember } = require('./extension');
const { statementsFromEnd, strayEnd } = require('./sql_text');
const { ENDED } = require('./transaction');

const BEGIN = /^\s*(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b([a-z\s,]*);?\s*$/i;
const END = /^\s*(?:(commit|end)|rollback|abort)(?:\s+(?:work|transaction))?\s*;?\s*$/i;
const TO_SAVEPOINT = /^\s*rollback\s/i;
const CONTROL = /^\s*(?:begin|start|commit|end|rollback|abort)\b/i;
const COMMENTED = /^\s*(?:\/\*|--)/;

/** Runs the queries of a job one after the other. */
class Queries {
  #transaction;
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();
  #open = 0; // the handler's transactions that have not ended
  /** @type {object | undefined} The client that made the savepoint. */
  #owner;
  #shared = false; // Since the savepoint, there was work that is not the owner's.

  /** @param {import('./transaction').Transaction} transaction */
  constructor(transaction) {
    this.#transaction = transaction;
  }

  /**
   * Takes the arguments of Client.query.
   * @param {object} client
   * @param {any[]} args
   */
  add(client, args) {
    const callback = typeof args.at(-1) === 'function' ? args.pop() : undefined;
    const [config, values] = args;
    if (config == null) throw new TypeError('the query is null or undefined');
    if (config.submit && callback) config.callback ??= callback;
    this.#transaction.services.clock.read(); // If the handler has blocked the loop, this renews the leases before the next one does.
    const result = this.#last.then(() => this.#run(client, config, values));
    this.#last = result.catch(() => {});
    const outcome = this.#transaction.track(result);
    if (config.submit) {
      result.catch((error) => config.handleError(error, this.#transaction.connection?.connection));
      return config;
    }
    const done = callback ?? config.callback;
    if (!done) return outcome;
    outcome.then((rows) => done(null, rows), done);
    return undefined;
  }

  /** Has the handler begun a transaction without ending it? */
  get unfinished() {
    return this.#open > 0;
  }

  /**
   * @param {object} client
   * @param {any} config
   * @param {unknown} values
   */
  async #run(client, config, values) {
    const transaction = this.#transaction;
    if (transaction.refusal === ENDED)
      transaction.services.settings.log('a handler has not waited for its query:', ENDED);
    if (transaction.refusal) throw transaction.refusal;
    const connection = transaction.connection ?? (await transaction.connect());
    if (connection.busy && !connection.streamed) await connection.settle();
    if (transaction.refusal) throw transaction.refusal;
    transaction.verifyEnd(connection);

    const text = config.text ?? config;
    this.#shared ||= client !== this.#owner;
    const sql =
      typeof text === 'string' && (CONTROL.test(text) || COMMENTED.test(text))
        ? this.#translate(client, text.replace(COMMENT, ' '))
        : undefined;
    if (sql !== undefined) [config, values] = [sql, undefined];
    else if (config.callback && !config.submit)
      config = Object.create(config, { callback: { value: undefined } });

    // A local guard ends with its transaction, and would miss the statements after that.
    if (connection.guard === 'local' && statementsFromEnd(text) > 1)
      throw (transaction.refusal = strayEnd());

    if (config.submit) {
      if (connection.status === 'I')
        await connection.beginAndSend('SHOW transaction_isolation', undefined); // It takes no snapshot.
      return void connection.query(config);
    }
    const opens = connection.status === 'I';
    try {
      const result = await (opens
        ? connection.beginAndSend(config, values)
        : connection.send(config, values));
      return sql !== undefined && Array.isArray(result) ? result.at(-1) : result;
    } catch (error) {
      // A syntax error keeps the BEGIN from running too, but must abort the transaction like any other.
      if (opens && connection.status === 'I' && connection.sqlError === error) {
        transaction.refusal ??= new Error(
          `the handler caught an SQL error, which aborted its transaction: ${connection.sqlError?.message}`,
          { cause: error },
        );
      }
      throw error;
    }
  }

  /**
   * Returns what to send in the place of a statement that begins or ends a transaction.
   * Overlapping transactions share one savepoint, and so none of them can be undone alone.
   * @param {object} client
   * @param {string} text
   */
  #translate(client, text) {
    const modes = BEGIN.exec(text)?.[1].trim();
    if (modes !== undefined) {
      if (this.#open++ > 0) {
        this.#shared = true;
        return modes.replace(/^(?=.)/, 'SET TRANSACTION ');
      }
      this.#owner = client;
      this.#shared = false;

      // The level cannot be set below a savepoint, and READ ONLY must end with it.
      const level = modes.replace(/read\s+(only|write)|,/gi, ' ').trim();
      return `${level && `SET TRANSACTION ${level}; `}SAVEPOINT qlog_handler${/read\s+only/i.test(modes) ? '; SET TRANSACTION READ ONLY' : ''}`;
    }
    const end = END.exec(text);
    if (end?.[1]) return this.#open > 0 && --this.#open === 0 ? 'RELEASE qlog_handler' : '';
    if ((end || TO_SAVEPOINT.test(text)) && this.#open > 0 && this.#shared) {
      throw (this.#transaction.refusal = new Error(
        'a transaction of the handler was rolled back while other queries of the job were using the connection',
      ));
    }
    if (!end && CONTROL.test(text) && !TO_SAVEPOINT.test(text)) {
      throw (this.#transaction.refusal = new Error(
        'in a job, BEGIN, COMMIT and ROLLBACK must be queries of their own, without AND CHAIN',
      ));
    }
    if (!end) return undefined;
    if (this.#open === 0) return 'ROLLBACK';
    this.#open = 0;
    return 'ROLLBACK TO qlog_handler; RELEASE qlog_handler';
  }
}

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

  /** As in JobPool. */
  get client() {
    return this;
  }

  release() {}
}

class JobPool extends pg.Pool {
  #queries;
  #extension;

  /** @param {import('./transaction').Transaction} transaction */
  constructor(transaction) {
    super();
    this.#queries = new Queries(transaction);
    this.#extension = transaction.services.servers.extension;
    remember(this, this.#extension);
  }

  /** Drizzle 1.0 reads its argument as a config, and opens a pool of its own unless that has a client. */
  get client() {
    return this;
  }

  /** @param {JobPool} pool */
  static isUnfinished(pool) {
    return pool.#queries.unfinished;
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
    remember(client, this.#extension);
    return callback ? callback(undefined, client, client.release) : Promise.resolve(client);
  }
}

module.exports = { JobPool };
