// A connection of a worker. It knows the state of its transaction, and how long the server has left a statement unanswered.
'use strict';

const { randomBytes } = require('node:crypto');
const net = require('node:net');
const pg = require('pg');
const { Prelude } = require('./driver');

const IN_FAILED_TRANSACTION = '25P02';
const COMMENT = /\/\*.*?\*\/|--[^\n]*/gs;
const TO_SAVEPOINT = /\brollback\s+(?:(?:work|transaction)\s+)?to\b/gi;
const CANCEL_REQUEST = 80877102;
const UNANSWERED = ['ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH'];
const READY_MS = 5000;
const GUARD = "set_config('qlog.require_ack', 'on', false)";

/** The worker's own results are text, whatever parsers the application has set. */
const AS_TEXT = { getTypeParser: () => (/** @type {string} */ text) => text };

/**
 * These have the same tag as the rollback of a transaction. What looks like a comment may be part of a string.
 * @type {(sql: string) => number}
 */
const countSavepointRollbacks = (sql) =>
  /rollback/i.test(sql)
    ? Math.max(
        ...[sql, sql.replace(COMMENT, ' ')].map((form) => form.match(TO_SAVEPOINT)?.length ?? 0),
      )
    : 0;

class Connection extends pg.Client {
  /** No further query can succeed. */
  lost = false;
  /** It was given up because the server did not answer. */
  silenced = false;
  /** Another connection to its server was silent, and this one has not been heard since. */
  doubted = false;
  /** A query of the handler has not been sent, because an earlier one is still open, such as a cursor. */
  jammed = false;
  /** How long a statement has been waiting without a byte from the server. */
  quietMs = 0;
  /** Begins the worker's own statements, by which pg_stat_activity shows them even behind a pooler. */
  mark = `/*qlog-pg ${randomBytes(6).toString('hex')}*/`;
  /** The number of own statements under way. */
  marked = 0;
  /** The index of its config. */
  server = 0;
  /** It is working for a Link, whose statements can be repeated. */
  ofLink = false;
  /** @type {import('./servers').Session | undefined} */
  session;
  /** @type {import('./transaction').Transaction | undefined} Follows the queries of a handler that has this very client. */
  borrower;
  /** @type {'session' | 'local' | undefined} How qlog.require_ack is turned on. */
  guard;

  /** I for idle, T in a transaction, E in a failed one. */
  status = 'I';
  /** Since watch(), a transaction has committed. */
  committed = false;
  /** Since watch(), a setting or the role may have changed. */
  changed = false;
  /** Since watch(), a cursor or a stream was opened. */
  streamed = false;
  /** @type {Error | undefined} Since watch(), the last error of the server. */
  sqlError;
  #rolledBack = false;
  #fullRollbacks = 0; // the tags ROLLBACK, less the rollbacks to savepoints that were asked for
  #failing = false;
  #lastTag = '';
  #waiting = 0;
  #bytesRead = 0;
  /** @type {Error | undefined} */
  #cancelled;
  #prepared = false;
  #prelude = new Prelude(this.connection, () => {
    this.status = 'T';
  });

  /** @param {string | import('pg').ClientConfig} config */
  constructor(config) {
    super(config);
    Object.assign(this, { pipeline: false });

    // Without a listener, a lost connection would end the process. The next query fails instead.
    for (const event of /** @type {const} */ (['error', 'end']))
      this.on(event, () => {
        this.lost = true;
      });

    // While a handler is busy elsewhere, it is the kernel's keepalives that notice the silence.
    this.on('error', (error) => {
      this.silenced ||= UNANSWERED.includes(Reflect.get(error, 'code'));
    });

    // Most versions of pg keep the state of the transaction to themselves, so it is taken from the protocol.
    this.connection.on('commandComplete', ({ text }) => {
      this.#lastTag = text;
      if (text === 'BEGIN') this.status = 'T';
      else if (text === 'COMMIT') this.committed = true;
      else if (text === 'SET' || text === 'RESET') this.changed = true;
      else if (text === 'ROLLBACK' && this.status !== 'I') this.#fullRollbacks++;
    });
    this.connection.on('errorMessage', (error) => {
      this.#failing = true;
      if (error.code !== IN_FAILED_TRANSACTION) this.sqlError = error;
    });
    this.connection.on('readyForQuery', ({ status }) => {
      this.#rolledBack ||=
        this.status !== 'I' && status === 'I' && (this.#lastTag === 'ROLLBACK' || this.#failing); // or a failed COMMIT
      this.#lastTag = '';
      this.#failing = this.doubted = this.jammed = false;
      this.status = status;
      this.quietMs = 0;
    });
  }

  /** Drizzle 1.0 looks for this, as in JobPool. */
  get client() {
    return this;
  }

  /** @returns {net.Socket} */
  get socket() {
    return /** @type {net.Socket} */ (this.connection.stream);
  }

  /** A query is under way, or the server has yet to tell the state that follows from an error. */
  get busy() {
    return !this.lost && !Reflect.get(this, 'readyForQuery');
  }

  /** The server has not closed it, so after a cut of the network its session may go on, perhaps with a transaction. */
  get mayLinger() {
    return !this.socket.readableEnded && (this.silenced || this.status !== 'I');
  }

  /** Since watch(), a transaction was rolled back. */
  get rolledBack() {
    return this.#rolledBack || this.#fullRollbacks > 0;
  }

  /** Lets the server refuse changes that would commit without an ack. Behind a pooler, a session's setting would reach other clients. */
  async requireAcks() {
    this.guard = this.session?.pid ? 'session' : 'local';
    if (!this.session?.pid) return;
    this.session.restore += `, ${GUARD}`;
    await this.own(`SELECT ${GUARD}`);
  }

  /** Forgets what earlier handlers have done. */
  watch() {
    this.committed = this.changed = this.streamed = this.#rolledBack = false;
    this.#fullRollbacks = 0;
    this.sqlError = undefined;
  }

  /**
   * As in Client, for a handler.
   * @param {any[]} args
   * @returns {any}
   */
  query(...args) {
    const [config, values] = args;
    if (config?.submit) {
      this.streamed = true;
      return Reflect.apply(super.query, this, args);
    }
    const callback = args.at(-1);
    if (typeof callback === 'function') {
      this.query(...args.slice(0, -1)).then(
        (/** @type {unknown} */ result) => callback(null, result),
        callback,
      );
      return undefined;
    }
    const result = this.#cancelled ? Promise.reject(this.#cancelled) : this.send(config, values);
    return this.borrower && result instanceof Promise ? this.borrower.track(result) : result;
  }

  /**
   * Sends a query of a handler.
   * @param {any} config
   * @param {any} values
   * @returns {Promise<any>}
   */
  send(config, values) {
    this.#note(config);
    return this.#count(super.query(config, values));
  }

  /**
   * Like send(), after a BEGIN.
   * @param {any} config
   * @param {any} values
   */
  beginAndSend(config, values) {
    return this.#sendAfter(
      this.guard === 'local' ? ['BEGIN', 'SET LOCAL qlog.require_ack = on'] : ['BEGIN'],
      config,
      values,
    );
  }

  /**
   * Runs a query as a prepared statement, commits, and returns the query's row. It needs a direct connection.
   * @param {string} sql The same in each call.
   * @param {string[]} values
   */
  async commitAfter(sql, values) {
    if (!this.#prepared) await this.own(`PREPARE qlog_pg_ack AS ${sql}`);
    this.#prepared = true;
    await this.#sendAfter(
      [{ statement: 'qlog_pg_ack', values }],
      { name: 'qlog_pg_commit', text: 'COMMIT' },
      undefined,
    );
    return /** @type {string[]} */ (this.#prelude.row);
  }

  /**
   * @param {import('./driver').Statement[]} statements
   * @param {any} config
   * @param {any} values
   */
  #sendAfter(statements, config, values) {
    this.#prelude.statements = statements;
    this.socket.cork?.();
    try {
      return this.send(config, values);
    } finally {
      this.socket.uncork?.();
    }
  }

  /**
   * Sends a statement of the worker. Several statements give an array of results.
   * @param {string} sql
   * @param {unknown[]} [values]
   * @returns {Promise<any>}
   */
  async own(sql, values) {
    const client = /** @type {any} */ (this);
    const { binary } = client;
    client.binary = false;
    this.#prelude.statements = undefined; // It is left over if pg has not sent a malformed query.
    const result = this.#count(super.query({ text: this.mark + sql, values, types: AS_TEXT }));
    client.binary = binary;
    this.marked++;
    try {
      return await result;
    } finally {
      this.marked--;
    }
  }

  /** @param {any} config */
  #note(config) {
    const text = String(config?.text ?? config);
    this.#fullRollbacks -= countSavepointRollbacks(text);
    this.changed ||= /set_config/i.test(text);
    this.jammed ||= this.busy && this.#waiting === 0;
  }

  /**
   * @template T
   * @param {Promise<T>} result
   */
  #count(result) {
    if (!result?.then) return result; // The config had a callback.
    const end = () => {
      this.#waiting--;
    };
    this.#waiting++;
    result.then(end, end);
    return result;
  }

  /**
   * Adds to quietMs, unless something is moving. A handler may need long to send a large value.
   * One that has this very client may also queue queries behind a slow stream.
   * @param {number} milliseconds
   */
  listen(milliseconds) {
    const { bytesRead, writableLength } = this.socket;
    const moving =
      bytesRead !== this.#bytesRead ||
      (this.marked === 0 && writableLength > 0) ||
      (this.jammed && this.streamed && this.borrower);
    this.#bytesRead = bytesRead;
    this.quietMs = this.#waiting === 0 || moving ? 0 : this.quietMs + milliseconds;
  }

  /** Waits a while for the connection not to be busy. */
  async settle() {
    if (!this.busy) return;
    const events = /** @type {const} */ (['drain', 'error', 'end']);
    await new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        for (const event of events) this.off(event, end);
        resolve(undefined);
      };
      const timer = setTimeout(end, READY_MS);
      for (const event of events) this.on(event, end);
    });
  }

  /**
   * Fails all queries at once.
   * @param {Error} error
   */
  destroy(error) {
    this.lost = true;
    this.socket.destroy(error);
  }

  /**
   * Like destroy(), but first cancels the running statement, which would otherwise go on and keep its locks.
   * A pooler passes the request on only while this connection is open.
   * @param {Error} error
   */
  async cancelAndDestroy(error) {
    const { remoteAddress: host, remotePort: port } = this.socket;
    const address =
      host && port
        ? { host, port }
        : this.host.startsWith('/') && { path: `${this.host}/.s.PGSQL.${this.port}` };
    this.#cancelled = error;
    if (this.busy && address) {
      const request = Buffer.alloc(16);
      const { processID, secretKey } = /** @type {any} */ (this);
      [16, CANCEL_REQUEST, processID, secretKey].forEach((word, i) =>
        request.writeInt32BE(word, 4 * i),
      );
      const socket = net
        .connect(address)
        .on('error', () => {})
        .resume();
      socket.setTimeout(1000, () => socket.destroy()).write(request);
      await new Promise((resolve) => socket.on('close', resolve));
    }
    this.destroy(error);
  }

  /** Does not wait, because a silent server never confirms the end. */
  close() {
    const { socket } = this;
    this.lost = true;
    this.end().catch(() => {});
    setTimeout(() => socket.destroy(), 1000).unref();
  }
}

module.exports = { COMMENT, Connection };
