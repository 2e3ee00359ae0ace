// A connection of a run. It knows the state of its transaction, what a handler has done on it, and
// how long the server has left a statement unanswered.
//
// The guard is the setting qlog.require_ack, with which the server refuses to commit changes
// without an ack. The trace follows the server's replies; its status is I for idle, T in a
// transaction, and E in a failed one.
'use strict';

const { randomBytes } = require('node:crypto');
const pg = require('pg');
const { startTimer, stopTimer } = require('../time/clock');
const driver = require('./driver');
const { withJsonParameters } = require('./parameters');
const { GUARD_ON, showSettings } = require('./session');
const { UNANSWERED, requestCancel } = require('./socket');
const { Trace } = require('./trace');
const { untraced } = require('./watching');

const SETTLE_MS = 5000;
const CLOSE_MS = 1000;
const BEGIN = ['BEGIN'];
const BEGIN_WITH_GUARD = ['BEGIN', 'SET LOCAL qlog.require_ack = on'];

/**
 * A connection is idle, or busy with a query, until it is lost. A lost one is never used again.
 * If it was lost because the server did not answer, it is also silenced, and its job is blameless.
 */
class Connection extends pg.Client {
  /** The index of its config. */
  server = 0;
  /** @type {import('./session').Session | undefined} Is set once the server has been greeted. */
  session;
  /** @type {'session' | 'local' | undefined} How qlog.require_ack is turned on. */
  guard;
  /**
   * Follows the queries of a handler that was given this very client.
   * @type {{ track(result: Promise<unknown>): Promise<unknown> } | undefined}
   */
  borrower;
  /** @type {((reason: Error) => void) | undefined} Tells the job that has it of its end. */
  onLost;

  lost = false;
  silenced = false;
  /** Another connection to its server was silent, and this one has not been heard since. */
  doubted = false;
  /** A query of the handler cannot be sent, because an earlier one is open, such as a cursor. */
  jammed = false;
  /** How long a statement has been waiting without a byte from the server. */
  quietMs = 0;
  /** How long its transaction has been open without a statement. */
  idleMs = 0;
  /** Begins the runner's own statements, so that pg_stat_activity shows them behind a pooler. */
  mark = `/*qlog-pg ${randomBytes(6).toString('hex')}*/`;
  /** The number of statements with that mark that are under way. */
  marked = 0;
  /** It runs a statement that will be repeated if the connection is lost. */
  isRepeatable = false;

  trace = new Trace();
  /** The number of queries that wait for their result. */
  #waiting = 0;
  #bytesRead = 0;
  /** @type {Error | undefined} Fails the handler's further queries while it is being destroyed. */
  #cancelReason;
  /** @type {Set<string>} The names of the runner's prepared statements. */
  #prepared = new Set();
  #prelude = new driver.Prelude(this, () => {
    this.trace.status = 'T';
  });

  /** @param {string | import('pg').ClientConfig} config */
  constructor(config) {
    super(config);
    // The prelude joins BEGIN to the next query, which works only if queries go one at a time.
    driver.turnOffPipeline(this);
    driver.followProtocol(this, {
      onTag: (tag) => this.trace.noteTag(tag),
      onError: (error) => this.trace.noteError(error),
      onReady: (status) => {
        this.trace.noteReady(status);
        // The server has answered. So the watchdog need not suspect this connection of silence
        // (doubted), and no query is stuck behind an open cursor (jammed).
        this.doubted = false;
        this.jammed = false;
        this.quietMs = 0;
      },
    });
    this.on('end', () => {
      this.lost = true;
    });

    // Without a listener, a lost connection would end the process. The next query fails instead.
    this.on('error', (error) => {
      this.lost = true;

      // These codes mean that the kernel has given up on a server that no longer answers.
      // `silenced` records this cause, so that the failure costs the job no attempt.
      if (UNANSWERED.includes(Reflect.get(error, 'code'))) this.silenced = true;
      // pg only says that the socket has closed, while the server may have told why.
      this.onLost?.(this.trace.lastWords ?? error);
    });
  }

  /** Drizzle 1.0 reads its argument as a config, and opens a pool unless that has a client. */
  get client() {
    return this;
  }

  get socket() {
    return driver.socketOf(this);
  }

  /** No pooler is in between, so the session belongs to this connection alone. */
  get isDirect() {
    return Boolean(this.session?.pid);
  }

  /** A query is under way, or the server has yet to tell the state that follows from an error. */
  get busy() {
    return !this.lost && !driver.isReady(this);
  }

  /** The server has not closed it, so after a cut of the network its session may hold locks. */
  get mayLinger() {
    return !this.socket.readableEnded && (this.silenced || this.trace.status !== 'I');
  }

  /**
   * Lets the server refuse changes that would commit without an ack. Behind a pooler, a setting of
   * the session would reach other clients, so there each transaction sets it for itself.
   */
  async turnOnGuard() {
    this.guard = this.isDirect ? 'session' : 'local';
    if (this.isDirect) await this.own(GUARD_ON);
  }

  /**
   * Client.query for a handler, in all its forms: with a cursor, a callback or a promise.
   * @param {any[]} args
   * @returns {any}
   */
  query(...args) {
    const [config, values] = args;
    // Only a cursor or a stream has submit().
    if (config?.submit) {
      this.trace.streamed = true;
      return Reflect.apply(super.query, this, args);
    }
    const callback = args.at(-1);
    if (typeof callback === 'function') {
      const promise = this.query(...args.slice(0, -1));
      promise.then((/** @type {unknown} */ result) => callback(null, result), callback);
      return undefined;
    }
    // cancelAndDestroy() sets #cancelReason. From then on, the handler's queries fail with it.
    const result = this.#cancelReason
      ? Promise.reject(this.#cancelReason)
      : this.send(config, values);
    // The class Worker gives this very client to its handler, and sets `borrower`. That tracks the
    // query, so that the job is not acknowledged before the query has ended.
    return this.borrower && result instanceof Promise ? this.borrower.track(result) : result;
  }

  /**
   * Sends a query of a handler, and notes what its text may do.
   * @param {any} config
   * @param {any} values
   * @returns {Promise<any>}
   */
  send(config, values) {
    this.trace.noteQuery(String(config?.text ?? config));

    // If it is busy although no query waits for a result, a cursor or a stream is open.
    if (this.busy && this.#waiting === 0) this.jammed = true;
    return this.#countWhileWaiting(super.query(...withJsonParameters(config, values)));
  }

  /**
   * Like send(), with a BEGIN in the same round trip.
   * @param {any} config
   * @param {any} values
   */
  beginAndSend(config, values) {
    return this.#sendAfter(this.#begin, config, values);
  }

  get #begin() {
    return this.guard === 'local' ? BEGIN_WITH_GUARD : BEGIN;
  }

  /**
   * Reads settings in the job's transaction, and begins that if need be. Returns their values, or
   * undefined if they cannot be read. That leaves the transaction as it was.
   * @param {string[]} names
   * @returns {Promise<string[] | undefined>}
   */
  async readSettings(names) {
    // A failed transaction (status E) takes no statement. A busy connection has an open cursor,
    // behind which the statement would wait. Status I means that no transaction has begun.
    if (this.trace.status === 'E' || this.busy) return undefined;
    const begin = this.trace.status === 'I' ? this.#begin : [];
    // If a SHOW fails, as for an unknown name, the savepoint keeps the job's transaction alive.
    const reading = ['SAVEPOINT qlog_settings', showSettings(names), 'RELEASE qlog_settings'];
    try {
      /** @type {import('pg').QueryResult[]} */
      const results = await this.own([...begin, ...reading].join('; '));
      const shown = results.filter(({ command }) => command === 'SHOW');
      return shown.map(({ rows }) => String(Object.values(rows[0])[0]));
    } catch (error) {
      if (this.lost) throw error;
      await this.own('ROLLBACK TO qlog_settings; RELEASE qlog_settings');
      return undefined;
    }
  }

  /**
   * Runs an ack or a step as a prepared statement and commits, in one round trip. Returns its row.
   * It needs a direct connection.
   * @param {string} name
   * @param {() => string} makeSql Is called only for the first use of this name.
   * @param {(string | null)[]} values
   */
  async runAndCommit(name, makeSql, values) {
    if (!this.#prepared.has(name)) await this.own(`PREPARE ${name} AS ${makeSql()}`);
    this.#prepared.add(name);
    const begin = this.trace.status === 'I' ? BEGIN : [];
    const statements = [...begin, { statement: name, values }];
    // The statement goes just ahead of the COMMIT, and #prelude keeps its row. With a name, the
    // COMMIT uses the extended protocol, without which no prepared statement can precede it.
    const commit = { name: 'qlog_pg_commit', text: 'COMMIT' };
    await untraced(() => this.#sendAfter(statements, commit, undefined));
    return /** @type {string[]} */ (this.#prelude.row);
  }

  /**
   * Like send(), with other statements before the query. They all leave in one packet.
   * @param {import('./driver').Statement[]} statements
   * @param {any} config
   * @param {any} values
   */
  #sendAfter(statements, config, values) {
    // #prelude writes these statements to the socket when pg writes the next query. cork() holds
    // all writes back until uncork().
    this.#prelude.statements = statements;
    this.socket.cork?.();
    try {
      return this.send(config, values);
    } finally {
      this.socket.uncork?.();
    }
  }

  /**
   * Sends a statement of the runner. Its values come as text. Several statements give an array of
   * results.
   * @param {string} sql
   * @param {unknown[]} [values]
   * @returns {Promise<any>}
   */
  async own(sql, values) {
    // If pg has refused a query of #sendAfter(), the statements that were to precede it, such as a
    // BEGIN, are still waiting. They must not run before this statement.
    this.#prelude.statements = undefined;
    // The mark is an SQL comment by which the watchdog finds the statement in pg_stat_activity.
    // `marked` counts the statements with that comment that are under way.
    const text = this.mark + sql;
    const result = driver.sendForText(this, (types) =>
      untraced(() => super.query({ text, values, types })),
    );
    this.marked++;
    try {
      return await this.#countWhileWaiting(result);
    } finally {
      this.marked--;
    }
  }

  /**
   * Counts a query as waiting until it has its result, and returns that promise.
   * @template T
   * @param {Promise<T>} result
   */
  #countWhileWaiting(result) {
    if (!result?.then) return result; // The config had a callback.
    const end = () => {
      this.#waiting--;
    };
    this.#waiting++;
    result.then(end, end);
    return result;
  }

  /**
   * Adds to quietMs while a query waits and the server sends nothing, and else resets it to 0. The
   * watchdog calls this at each tick, and examines a connection that stays quiet for long.
   * It measures idleMs too.
   * @param {number} elapsedMs
   */
  measureQuiet(elapsedMs) {
    const { bytesRead, writableLength } = this.socket;
    const hasReceived = bytesRead !== this.#bytesRead;
    this.#bytesRead = bytesRead;

    // A handler may need long to send a large value, so unsent bytes excuse the silence. They do
    // not if a statement of the runner is under way, which `marked` counts.
    const isSending = this.marked === 0 && writableLength > 0;

    // A handler of the class Worker (the borrower) may send a query while its cursor or stream is
    // open (streamed). The query then waits in the client (jammed), and the server owes no reply.
    const isBehindStream = this.jammed && this.trace.streamed && this.borrower !== undefined;
    const isQuiet = this.#waiting > 0 && !hasReceived && !isSending && !isBehindStream;
    this.quietMs = isQuiet ? this.quietMs + elapsedMs : 0;

    const isIdle = this.trace.status !== 'I' && !this.busy && !hasReceived;
    this.idleMs = isIdle ? this.idleMs + elapsedMs : 0;
  }

  /**
   * Waits until the server is ready for the next query or the connection is lost, but at most
   * SETTLE_MS. pg rejects a failed query before the server has reported the state of the
   * transaction, so after an error, trace.status is up to date only after this wait.
   */
  async settle() {
    if (!this.busy) return;
    // pg emits 'drain' when the server has answered all queries.
    const events = /** @type {const} */ (['drain', 'error', 'end']);
    await new Promise((resolve) => {
      const end = () => {
        stopTimer(timer);
        for (const event of events) this.off(event, end);
        resolve(undefined);
      };
      const timer = startTimer(end, SETTLE_MS);
      for (const event of events) this.on(event, end);
    });
  }

  /**
   * Cuts the connection, and fails all its queries at once.
   * @param {Error} error
   */
  destroy(error) {
    this.lost = true;
    this.socket.destroy(error);
  }

  /**
   * Like destroy(), but first cancels the running statement, which would otherwise go on and keep
   * its locks. A pooler passes the request on only while this connection is open.
   * @param {Error} error
   */
  async cancelAndDestroy(error) {
    this.#cancelReason = error;
    const { busy } = this;
    this.lost = true; // No other job may get it while the request is on its way.
    if (busy) await requestCancel(this);
    this.destroy(error);
  }

  /** Ends the connection. It does not wait, because a silent server never confirms the end. */
  close() {
    const { socket } = this;
    this.lost = true;
    this.end().catch(() => {});
    startTimer(() => socket.destroy(), CLOSE_MS).unref();
  }
}

module.exports = { Connection };
