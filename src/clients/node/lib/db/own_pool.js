// The connections for a runner's own statements. These renew the leases, so on a full server they
// go before those of the handlers.
//
// A server is full if it refuses more connections. A connection is trusted if it is not lost, not
// suspected of silence, and leads to the primary.
'use strict';

const { isFull } = require('../rules/errors');
const { monotonicMs, sleep } = require('../time/clock');

/** @typedef {import('./connection').Connection} Connection */
/** @typedef {{ resolve(connection: Connection): void, reject(error: unknown): void }} Waiter */

/**
 * Where a run gets the connections for its own statements. OwnPool explains the members.
 * @typedef {object} OwnConnections
 * @property {(isUrgent: boolean) => Promise<Connection>} acquire
 * @property {(connection: Connection) => void} release
 * @property {boolean} isStarved
 * @property {boolean} isShared
 * @property {() => Promise<void>} ensureOne
 * @property {() => void} shrink
 */

const SHARE_MS = 5000; // longer than the pause between two tries of the handlers to connect
const PAUSE_MS = 150;
const LAST_TRIES = 5; // The server needs a moment to notice a closed connection.

/**
 * It usually opens a connection for each statement that finds none idle. A full server puts it in
 * one of three other states:
 * - shared: for a while, statements take turns on the connections that it has;
 * - shrinking: it is shared, and also keeps just one connection, so that a handler can get one;
 * - starved: it has none, so the handlers must give one up.
 */
class OwnPool {
  isStarved = false;
  #sharedUntil = 0;
  #isShrinking = false;
  #isOpening = false;
  #servers;
  #handlersPool;
  /** @type {Set<Connection>} */
  #busy = new Set();
  /** @type {Connection[]} */
  #idle = [];
  /** @type {Waiter[]} */
  #waiters = [];

  /**
   * @param {import('./servers').Servers} servers
   * @param {{ readonly size: number, closeIdle(): void }} handlersPool
   */
  constructor(servers, handlersPool) {
    this.#servers = servers;
    this.#handlersPool = handlersPool;
  }

  /** Statements take turns, so none may take long. */
  get isShared() {
    return monotonicMs() < this.#sharedUntil;
  }

  /** It has no connection that can be used. */
  get #isEmpty() {
    return ![...this.#busy, ...this.#idle].some((connection) => this.#servers.trusts(connection));
  }

  /** @returns {Promise<Connection>} */
  acquire() {
    return new Promise((resolve, reject) => {
      this.#waiters.push({ resolve, reject });
      this.#serveWaiters();
    });
  }

  /** @param {Connection} connection */
  release(connection) {
    this.#busy.delete(connection);
    // After shrink(), and until the time of sharing is over, this pool needs just one connection.
    // If it has another, closing this connection lets a handler connect to the full server.
    const isSurplus = this.#isShrinking && this.isShared && !this.#isEmpty;
    if (isSurplus) connection.close();
    else this.#idle.push(connection);
    this.#serveWaiters();
  }

  /** Opens a connection if it has none. */
  async ensureOne() {
    if (this.#isEmpty) this.release(await this.acquire());
  }

  /** Keeps just one connection for a while, to make room for the handlers. */
  shrink() {
    this.#isShrinking = true;
    this.#sharedUntil = monotonicMs() + SHARE_MS;
    for (const connection of this.#idle.splice(0)) this.release(connection);
  }

  /** Hands out idle connections, and opens a new one if somebody still waits. */
  #serveWaiters() {
    while (this.#waiters.length > 0 && this.#idle.length > 0) {
      const connection = /** @type {Connection} */ (this.#idle.pop());
      if (this.#servers.trusts(connection)) {
        this.#busy.add(connection);
        this.#waiters.shift()?.resolve(connection);
      } else {
        connection.close();
      }
    }
    if (this.#waiters.length === 0 || this.#isOpening) return;
    // isShared means that the server has lately refused a connection as too many. The waiters then
    // take turns on the existing connections, unless no usable connection is left.
    if (!this.isShared || this.#isEmpty) this.#openOne();
  }

  /**
   * Opens a connection for the waiters, who may meanwhile get a released connection instead. A
   * failure rejects all waiters, unless the server is only full and they can share a connection.
   */
  async #openOne() {
    this.#isOpening = true;
    try {
      this.#idle.push(await this.#connect());
      // The server had room for a connection, so this pool need no longer close its spare ones.
      this.#isShrinking = false;
    } catch (error) {
      // A full server is no failure as long as there is one connection to take turns on.
      const canShare = isFull(error) && !this.#isEmpty;
      if (canShare) this.#sharedUntil = monotonicMs() + SHARE_MS;
      else for (const { reject } of this.#waiters.splice(0)) reject(error);
    }
    this.#isOpening = false;
    // #connect() sets isStarved while it retries, to make the handlers give up a connection.
    this.isStarved = false;
    this.#serveWaiters();
  }

  /** Connects. If a full server leaves it no connection at all, the handlers must make room. */
  async #connect() {
    let triesLeft = 0;
    for (;;) {
      try {
        return await this.#servers.connect();
      } catch (error) {
        if (!isFull(error) || !this.#isEmpty) throw error;
        // It tries for as long as the handlers have a connection to give up, and a few times more.
        triesLeft = this.#handlersPool.size > 0 ? LAST_TRIES : triesLeft - 1;
        if (triesLeft <= 0) throw error;
      }
      this.isStarved = true;
      this.#handlersPool.closeIdle();
      await sleep(PAUSE_MS);
    }
  }
}

module.exports = { OwnPool };
